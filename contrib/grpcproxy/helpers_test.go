package grpcproxy_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

// client calls an endpoint with the raw stubs.
type client struct {
	testing.TB
	*pocketmq.Cluster
	server   *grpcproxy.Server
	listener *bufconn.Listener
	conn     *grpc.ClientConn
	stub     pb.MessagingServiceClient
	ctx      context.Context // has the client's headers
}

// bubble runs a test in virtual time, with an endpoint on an in-memory listener.
func bubble(t *testing.T, cluster pocketmq.ClusterConfig, cfg grpcproxy.Config, test func(c *client)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(connect(t, mqtest.Run(t, cluster), cfg)) })
}

func connect(t testing.TB, cluster *pocketmq.Cluster, cfg grpcproxy.Config) *client {
	listener := bufconn.Listen(64 << 10)
	cfg.Listener = listener
	server, err := grpcproxy.Start(t.Context(), cluster, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, server.Close()) })
	return (&client{TB: t, Cluster: cluster, server: server, listener: listener}).as("client-1").reconnected()
}

// reconnected returns the client on a new connection.
func (c *client) reconnected(options ...grpc.DialOption) *client {
	other := *c
	other.conn = must(grpc.NewClient("passthrough:///memory", append(options, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return c.listener.DialContext(ctx) }))...))
	c.Cleanup(func() { assert.NoError(c, other.conn.Close()) })
	other.stub = pb.NewMessagingServiceClient(other.conn)
	return &other
}

// as returns another client on the same connection.
func (c *client) as(id string, headers ...string) *client {
	other := *c
	other.ctx = metadata.AppendToOutgoingContext(c.Context(), append(headers, "x-mq-client-id", id)...)
	return &other
}

func named(name string) *pb.Resource { return &pb.Resource{Name: name} }

func dialled() *pb.Endpoints {
	return &pb.Endpoints{Scheme: pb.AddressScheme_IPv4, Addresses: []*pb.Address{{Host: "127.0.0.1", Port: 18081}}}
}

type response interface{ GetStatus() *pb.Status }

// is asserts a response's code, and that a failure has a cause.
func (c *client) is(code pb.Code, r response, texts ...string) {
	c.Helper()
	assert.Equal(c, code.String(), r.GetStatus().GetCode().String(), r.GetStatus().GetMessage())
	assert.NotEmpty(c, r.GetStatus().GetMessage())
	for _, text := range texts {
		assert.Contains(c, r.GetStatus().GetMessage(), text)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (c *client) route(topic string) *pb.QueryRouteResponse {
	return must(c.stub.QueryRoute(c.ctx, &pb.QueryRouteRequest{Topic: named(topic), Endpoints: dialled()}))
}

func msg(topic, body string, edits ...func(*pb.SystemProperties)) *pb.Message {
	m := &pb.Message{Topic: named(topic), Body: []byte(body), SystemProperties: &pb.SystemProperties{MessageId: fmt.Sprintf("id-%.20x", body)}}
	for _, edit := range edits {
		edit(m.SystemProperties)
	}
	return m
}

func (c *client) trySend(ms ...*pb.Message) *pb.SendMessageResponse {
	return must(c.stub.SendMessage(c.ctx, &pb.SendMessageRequest{Messages: ms}))
}

func (c *client) send(ms ...*pb.Message) *pb.SendResultEntry {
	c.Helper()
	resp := c.trySend(ms...)
	require.Equal(c, pb.Code_OK, resp.Status.Code, resp.Status.Message)
	return resp.Entries[0]
}

type received struct {
	status   *pb.Status
	messages []*pb.Message
}

func (r received) GetStatus() *pb.Status { return r.status }

func (r received) bodies() (list []string) {
	for _, m := range r.messages {
		list = append(list, string(m.Body))
	}
	return list
}

// receive waits 1 s for messages of topic T in group G, which are invisible for a minute.
func (c *client) receive(edits ...func(*pb.ReceiveMessageRequest)) (r received) {
	q := &pb.ReceiveMessageRequest{
		Group: named("G"), MessageQueue: &pb.MessageQueue{Topic: named("T")}, BatchSize: 100,
		InvisibleDuration: durationpb.New(time.Minute), LongPollingTimeout: durationpb.New(time.Second),
	}
	for _, edit := range edits {
		edit(q)
	}
	for stream := must(c.stub.ReceiveMessage(c.ctx, q)); ; {
		resp, err := stream.Recv()
		if err == io.EOF {
			return r
		}
		r.status = cmp.Or(must(resp, err).GetStatus(), r.status)
		if resp.GetMessage() != nil {
			r.messages = append(r.messages, resp.GetMessage())
		}
	}
}

func (c *client) receiveOne(edits ...func(*pb.ReceiveMessageRequest)) *pb.Message {
	c.Helper()
	r := c.receive(edits...)
	require.Len(c, r.messages, 1, r.status)
	return r.messages[0]
}

func renewing(q *pb.ReceiveMessageRequest) { q.AutoRenew = true }

func waiting(d time.Duration) func(*pb.ReceiveMessageRequest) {
	return func(q *pb.ReceiveMessageRequest) { q.LongPollingTimeout = durationpb.New(d) }
}

func invisible(d time.Duration) func(*pb.ReceiveMessageRequest) {
	return func(q *pb.ReceiveMessageRequest) { q.InvisibleDuration = durationpb.New(d) }
}

func handleOf(m *pb.Message) string { return m.SystemProperties.GetReceiptHandle() }

func (c *client) ack(handles ...string) *pb.AckMessageResponse {
	q := &pb.AckMessageRequest{Group: named("G"), Topic: named("T")}
	for _, h := range handles {
		q.Entries = append(q.Entries, &pb.AckMessageEntry{ReceiptHandle: h})
	}
	return must(c.stub.AckMessage(c.ctx, q))
}

func (c *client) change(handle string, d time.Duration) *pb.ChangeInvisibleDurationResponse {
	return must(c.stub.ChangeInvisibleDuration(c.ctx, &pb.ChangeInvisibleDurationRequest{Group: named("G"), Topic: named("T"), ReceiptHandle: handle, InvisibleDuration: durationpb.New(d)}))
}

func (c *client) forward(handle string) response {
	return must(c.stub.ForwardMessageToDeadLetterQueue(c.ctx, &pb.ForwardMessageToDeadLetterQueueRequest{Group: named("G"), Topic: named("T"), ReceiptHandle: handle}))
}

func (c *client) end(id string, resolution pb.TransactionResolution) response {
	return must(c.stub.EndTransaction(c.ctx, &pb.EndTransactionRequest{Topic: named("T"), TransactionId: id, Resolution: resolution}))
}

// open sends settings on a new telemetry stream, which cancel breaks.
func (c *client) open(set *pb.Settings) (stream pb.MessagingService_TelemetryClient, cancel func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	stream = must(c.stub.Telemetry(ctx))
	_ = stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: set}}) // Recv reports a refusal
	return stream, cancel
}

func (c *client) settings(set *pb.Settings) (*pb.Settings, error) {
	stream, _ := c.open(set)
	reply, err := stream.Recv()
	return reply.GetSettings(), err
}

func producerOf(topic string) *pb.Settings {
	return &pb.Settings{ClientType: new(pb.ClientType_PRODUCER), PubSub: &pb.Settings_Publishing{Publishing: &pb.Publishing{Topics: []*pb.Resource{named(topic)}}}}
}

func consumerOf(group, topic string) *pb.Settings {
	return &pb.Settings{ClientType: new(pb.ClientType_PUSH_CONSUMER), PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{
		Group: named(group), Subscriptions: []*pb.SubscriptionEntry{{Topic: named(topic)}},
	}}}
}

// within returns the client with a deadline.
func (c *client) within(d time.Duration) *client {
	ctx, cancel := context.WithTimeout(c.ctx, d)
	c.Cleanup(cancel)
	other := *c
	other.ctx = ctx
	return &other
}
