package grpcproxy_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/grpctest"
	"github.com/pocketmq/pocketmq/contrib/prometheus"
	"github.com/pocketmq/pocketmq/internal/transport/tlscert"
	"github.com/pocketmq/pocketmq/mqtest"
)

// heartbeat makes one call over TCP.
func heartbeat(t *testing.T, addr string, secure bool) (pb.Code, error) {
	creds := insecure.NewCredentials()
	if secure {
		creds = credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})
	}
	conn := must(grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(creds), grpc.WithNoProxy()))
	defer conn.Close()
	resp, err := pb.NewMessagingServiceClient(conn).Heartbeat(metadata.AppendToOutgoingContext(t.Context(), "x-mq-client-id", "c"), &pb.HeartbeatRequest{})
	return resp.GetStatus().GetCode(), err
}

func TestOnePortServesTLSAndPlaintext(t *testing.T) {
	t.Parallel()
	c := mqtest.Run(t, pocketmq.ClusterConfig{})
	for mode, want := range map[pocketmq.TLSMode][2]bool{pocketmq.TLSPermissive: {true, true}, pocketmq.TLSEnforcing: {false, true}, pocketmq.TLSDisabled: {true, false}} {
		s := must(grpcproxy.Start(t.Context(), c, grpcproxy.Config{TLS: mode}))
		plain, _ := heartbeat(t, s.Addr(), false)
		secure, _ := heartbeat(t, s.Addr(), true)
		assert.Equal(t, want, [2]bool{plain == pb.Code_OK, secure == pb.Code_OK}, mode)
	}
}

type syncLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *syncLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func TestARemotingPortLogsItsFirstGRPCClient(t *testing.T) {
	t.Parallel()
	var log syncLog
	c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	for addr, secure := range map[string]bool{c.NameServerAddrs()[0]: true, c.Broker("broker-a", 0).Addr(): false} {
		for range 2 {
			_, err := heartbeat(t, addr, secure)
			assert.Equal(t, codes.Unavailable, status.Code(err))
		}
	}
	require.NoError(t, c.Close())
	assert.Equal(t, 2, strings.Count(log.text.String(), "serve -grpc"), log.text.String())
}

func (c *client) signed(key, secret string) *client {
	const date = "20260131T235959Z"
	mac := hmac.New(sha1.New, []byte(secret))
	mac.Write([]byte(date))
	return c.as("client-1", "authorization", "stale", "x-mq-date-time", date,
		"authorization", fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s//Rocketmq, SignedHeaders=x-mq-date-time, Signature=%X", key, mac.Sum(nil)))
}

// The brokers trust the endpoint's address. Its in-memory clients have none.
func TestTheEndpointsAddressMakesNoClientTrusted(t *testing.T) {
	t.Parallel()
	cluster := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), ACL: &acl.Config{TrustedAddrs: []string{"127.0.0.1"}, Accounts: []acl.Account{
		{AccessKey: "writer", SecretKey: acl.NewSecret("w"), TrustedAddrs: []string{"127.0.0.1"}, Topics: map[string]acl.Perm{"T": acl.Pub, "x%T": acl.Pub}},
		{AccessKey: "reader", SecretKey: acl.NewSecret("r"), Topics: map[string]acl.Perm{"T": acl.Sub}, Groups: map[string]acl.Perm{"G": acl.Sub}},
		{AccessKey: "wide", SecretKey: acl.NewSecret("w"), DefaultTopic: acl.Sub, DefaultGroup: acl.Sub, Topics: map[string]acl.Perm{"T": acl.Deny}},
	}}})
	c := connect(t, cluster, grpcproxy.Config{})
	writer, reader := c.signed("writer", "w"), c.signed("reader", "r")
	for _, stranger := range []*client{c, c.signed("writer", "wrong"), c.signed("nobody", "w")} {
		c.is(pb.Code_UNAUTHORIZED, stranger.route("T"))
		c.is(pb.Code_UNAUTHORIZED, stranger.trySend(msg("T", "m")))
	}
	writer.send(msg("x%T", "private"))
	open := writer.send(msg("T", "m"), msg("T", "t", transactional))
	handle := handleOf(reader.receiveOne())
	private := mqtest.Messages(t, cluster, "x%T")[0].CommitLogOffset
	for _, r := range []response{
		writer.route("U"), writer.trySend(msg("U", "m")), writer.receive(), writer.ack(handle), writer.change(handle, 0), writer.forward(handle),
		reader.trySend(msg("T", "m")), reader.end(open.TransactionId, pb.TransactionResolution_COMMIT),
		reader.receive(func(q *pb.ReceiveMessageRequest) { q.Group = named("H") }),
		must(reader.stub.RecallMessage(reader.ctx, &pb.RecallMessageRequest{Topic: named("T")})),
		must(writer.stub.QueryAssignment(writer.ctx, &pb.QueryAssignmentRequest{Topic: named("T"), Group: named("G"), Endpoints: dialled()})),
		reader.forward(fmt.Sprint(handle[:strings.LastIndex(handle, " ")+1], private)),
	} {
		c.is(pb.Code_UNAUTHORIZED, r, "lacks")
	}
	for _, own := range []string{"DefaultCluster_REPLY_TOPIC", "broker-a"} {
		c.is(pb.Code_FORBIDDEN, c.signed("wide", "w").receive(func(q *pb.ReceiveMessageRequest) { q.MessageQueue.Topic = named(own) }), "system topic")
	}
	_, err := reader.settings(producerOf("T"))
	assert.Equal(t, codes.PermissionDenied, status.Code(err))
	assert.NotContains(t, must(cluster.Admin().Topics(t.Context())), "U")
	c.is(pb.Code_OK, reader.forward(handle))
	require.NoError(t, cluster.Admin().ResendDeadLetter(t.Context(), mqtest.DeadLetters(t, cluster, "G")[0]))
	mqtest.WaitMessages(t, cluster, "%RETRY%G", 1)
	c.is(pb.Code_UNAUTHORIZED, c.signed("wide", "w").receive(func(q *pb.ReceiveMessageRequest) { q.Group, q.MessageQueue.Topic = named("H"), named("%RETRY%G") }))
	assert.Equal(t, pb.Code_OK, must(heartbeat(t, grpctest.Endpoint(t, cluster), false)), "the client's own address is trusted")
}

func TestAnEndpointServesRemoteServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		accounts := &acl.Config{Accounts: []acl.Account{
			{AccessKey: "root", SecretKey: acl.NewSecret("r"), Admin: true},
			{AccessKey: "shop", SecretKey: acl.NewSecret("s"), DefaultTopic: acl.Pub | acl.Sub, DefaultGroup: acl.Sub},
		}}
		cluster := mqtest.Run(t, pocketmq.ClusterConfig{ACL: accounts})
		c := connect(t, nil, grpcproxy.Config{Remote: &grpcproxy.Remote{NameServers: cluster.NameServerAddrs(), Transport: cluster.Transport(), ACL: accounts}}).signed("shop", "s")
		c.send(msg("T", "m"))
		c.is(pb.Code_OK, c.ack(handleOf(c.receiveOne())))
	})
}

func TestStartRefusesABadConfig(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		remote := grpcproxy.Remote{NameServers: c.NameServerAddrs(), Transport: c.Transport()}
		for _, cfg := range []grpcproxy.Config{{MaxMessageSize: -1}, {TLS: 7}, {Remote: &remote}} {
			_, err := grpcproxy.Start(c.ctx, c.Cluster, cfg)
			assert.ErrorIs(c, err, pocketmq.ErrInvalidConfig)
		}
		remote.Credentials = acl.NewCredentials("root", "r")
		for _, cfg := range []grpcproxy.Config{{}, {Remote: &grpcproxy.Remote{}}, {Remote: &remote}} {
			_, err := grpcproxy.Start(c.ctx, nil, cfg)
			assert.ErrorIs(c, err, pocketmq.ErrInvalidConfig)
		}
	})
}

func TestClosingTheClusterEndsPollsAndStreams(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		stream, _ := c.open(consumerOf("G", "T"))
		must(stream.Recv())
		polled := make(chan received)
		go func() { polled <- c.receive(waiting(time.Minute)) }()
		synctest.Wait()
		began := time.Now()
		require.NoError(c, c.Close())
		c.is(pb.Code_INTERNAL_SERVER_ERROR, <-polled, "closing")
		_, err := stream.Recv()
		assert.Equal(c, codes.Unavailable, status.Code(err))
		assert.LessOrEqual(c, time.Since(began), time.Second)
		_, err = grpcproxy.Start(context.WithoutCancel(c.ctx), c.Cluster, grpcproxy.Config{})
		assert.ErrorIs(c, err, pocketmq.ErrClosed)
	})
}

func TestAClientHasLimits(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{MaxMessageSize: 10}, func(c *client) {
		c.is(pb.Code_BAD_REQUEST, c.ack(make([]string, 1025)...), "1 to 1024")
		set := consumerOf("G", "T")
		for i := range 1024 {
			set.GetSubscription().Subscriptions = append(set.GetSubscription().Subscriptions, &pb.SubscriptionEntry{Topic: named(fmt.Sprint("T", i))})
		}
		_, err := c.settings(set)
		assert.Equal(c, codes.ResourceExhausted, status.Code(err), err)
		c.send(msg("T", "m"))
		c.receiveOne()
		_, err = c.stub.SendMessage(c.ctx, &pb.SendMessageRequest{Messages: []*pb.Message{{Body: make([]byte, 13<<20)}}})
		assert.Equal(c, codes.ResourceExhausted, status.Code(err))
	})
}

func TestUnfinishedRequestsHoldUpOnlyTheirConnection(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		for range 16 {
			must(c.conn.NewStream(c.within(time.Minute).ctx, &grpc.StreamDesc{ClientStreams: true}, pb.MessagingService_SendMessage_FullMethodName))
		}
		synctest.Wait()
		began := time.Now()
		c.reconnected().send(msg("T", "m"))
		assert.Zero(c, time.Since(began))
		c.send(msg("T", "m"))
		assert.Equal(c, time.Minute, time.Since(began))
	})
}

func TestTheNumberOfClientsIsLimited(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		beat := func(i int) response { return must(c.stub.Heartbeat(c.as(fmt.Sprint(i)).ctx, &pb.HeartbeatRequest{})) }
		for i := range 4096 {
			if i%1000 == 0 {
				c = c.reconnected()
			}
			must(c.as(fmt.Sprint(i)).settings(&pb.Settings{PubSub: &pb.Settings_Publishing{Publishing: new(pb.Publishing)}}))
		}
		c.is(pb.Code_TOO_MANY_REQUESTS, beat(4096), "4096 clients")
		must(c.stub.NotifyClientTermination(c.as("0").ctx, &pb.NotifyClientTerminationRequest{}))
		c.is(pb.Code_OK, beat(4096))
	})
}

func TestIdleClientsMakeRoomForNewOnes(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.send(msg("T", "held"))
		held, streaming := c.receiveOne(renewing), c.as("streaming")
		must(streaming.settings(consumerOf("G", "T")))
		for i := range 4200 {
			page := c.as(fmt.Sprint("page", i))
			time.Sleep(time.Millisecond)
			if i < 4000 {
				require.Equal(c, pb.Code_OK, must(c.stub.Heartbeat(page.ctx, &pb.HeartbeatRequest{})).Status.Code)
			} else {
				page.send(msg("U", "m"))
			}
		}
		time.Sleep(90 * time.Second) // longer than a message stays invisible without renewal
		assert.Len(c, must(c.Admin().Members(c.ctx, "G")), 2)
		c.is(pb.Code_OK, c.ack(handleOf(held)))
	})
}

func TestBrokersListAClientWithItsProtocolAndAddress(t *testing.T) {
	t.Parallel()
	cluster := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1")})
	require.NoError(t, cluster.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", FIFO: true}))
	socket := must(net.Dial("tcp", grpctest.Endpoint(t, cluster)))
	conn := must(grpc.NewClient("passthrough:///socket", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return socket, nil })))
	defer conn.Close()
	c := &client{TB: t, Cluster: cluster, stub: pb.NewMessagingServiceClient(conn)}
	must(c.as("consumer", "x-mq-language", "JAVA").settings(consumerOf("G", "T")))
	must(c.as("producer", "x-mq-language", "PYTHON").settings(producerOf("T")))

	assert.Equal(t, socket.LocalAddr().String(), must(cluster.Admin().Members(t.Context(), "G"))[0].Addr)
	scrape := httptest.NewRecorder()
	prometheus.Handler(cluster).ServeHTTP(scrape, httptest.NewRequest("GET", "/metrics", nil))
	assert.Regexp(t, `rocketmq_consumer_connections{.*protocol_type="grpc"`, scrape.Body.String())
	assert.Regexp(t, `rocketmq_producer_connections{.*protocol_type="grpc"`, scrape.Body.String())
	c = c.as("consumer")
	c.send(msg("T", "m"))
	c.receiveOne(renewing)
	page := httptest.NewRecorder()
	must(console.New(cluster, console.Config{})).ServeHTTP(page, httptest.NewRequest("GET", "http://localhost/api/groups/G", nil))
	assert.Contains(t, page.Body.String(), `"orderly":true`)
}

func TestAPushConsumerHoldsALimitedNumberOfMessages(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		p := must(c.StartProducer(c.ctx, pocketmq.ProducerConfig{}))
		for range 17 {
			must(p.SendBatch(c.ctx, slices.Repeat([]*pocketmq.Message{{Topic: "T", Body: []byte("m")}}, 1024)))
		}
		var last received
		for range 16384 / 32 {
			last = c.receive(renewing)
			require.Len(c, last.messages, 32)
		}
		c.is(pb.Code_TOO_MANY_REQUESTS, c.receive(renewing), "16384")
		c.is(pb.Code_OK, c.ack(handleOf(last.messages[0])))
		c.is(pb.Code_OK, c.receive(renewing))
	})
}

func TestTheEndpointOfAStrictClusterIsStrict(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Strict: true}, grpcproxy.Config{}, func(c *client) {
		c.is(pb.Code_TOPIC_NOT_FOUND, c.route("T"))
	})
}

func TestTheEndpointTakesTLSFromTheTransportOfItsCluster(t *testing.T) {
	t.Parallel()
	certificate := must(tlscert.SelfSigned())
	c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCPWith(pocketmq.TCPConfig{
		Host: "127.0.0.1", TLS: pocketmq.TLSEnforcing, ServerTLS: &tls.Config{Certificates: []tls.Certificate{*certificate}},
	})})
	for _, own := range []*tls.Config{nil, {}} {
		s := must(grpcproxy.Start(t.Context(), c, grpcproxy.Config{ServerTLS: own}))
		plain, _ := heartbeat(t, s.Addr(), false)
		secure, _ := heartbeat(t, s.Addr(), true)
		conn := must(tls.Dial("tcp", s.Addr(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}))
		shared := slices.Equal(certificate.Certificate[0], conn.ConnectionState().PeerCertificates[0].Raw)
		assert.NoError(t, conn.Close())
		assert.Equal(t, []bool{own != nil, true, own == nil}, []bool{plain == pb.Code_OK, secure == pb.Code_OK, shared})
	}
}
