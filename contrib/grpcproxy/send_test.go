package grpcproxy_test

import (
	"bytes"
	"compress/gzip"
	"crypto/md5"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

func inGroup(p *pb.SystemProperties)       { p.MessageGroup = new("key") }
func transactional(p *pb.SystemProperties) { p.MessageType = pb.MessageType_TRANSACTION }
func urgent(p *pb.SystemProperties)        { p.Priority = new(int32(5)) }

func after(d time.Duration) func(*pb.SystemProperties) {
	return func(p *pb.SystemProperties) { p.DeliveryTimestamp = timestamppb.New(time.Now().Add(d)) }
}

func TestAMessageKeepsItsFields(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		var zipped bytes.Buffer
		w := gzip.NewWriter(&zipped)
		must(w.Write([]byte("body")))
		require.NoError(c, w.Close())
		born := timestamppb.New(time.Now().Add(-time.Hour))
		sent := &pb.Message{Topic: named("T"), Body: zipped.Bytes(), UserProperties: map[string]string{"region": "欧洲"}, SystemProperties: &pb.SystemProperties{
			MessageId: "id", Tag: new("paid"), Keys: []string{"a", "b"}, MessageGroup: new("key"), TraceContext: new("trace"), BornHost: "shop", BornTimestamp: born, BodyEncoding: pb.Encoding_GZIP,
		}}
		assert.Equal(c, "id", c.send(sent).TransactionId)
		stored, got := mqtest.Messages(c, c.Cluster, "T")[0], c.receiveOne()
		assert.Equal(c, pocketmq.Message{Topic: "T", Tag: "paid", Keys: []string{"a", "b"}, ShardingKey: "key", Properties: sent.UserProperties, Body: []byte("body")}, stored.Message)
		want := proto.CloneOf(sent)
		want.UserProperties["__SHARDINGKEY"] = "key"
		p := want.SystemProperties
		want.Body, p.BodyEncoding, p.MessageType, p.DeliveryAttempt = []byte("body"), pb.Encoding_IDENTITY, pb.MessageType_FIFO, new(int32(1))
		p.BodyDigest = &pb.Digest{Type: pb.DigestType_MD5, Checksum: fmt.Sprintf("%X", md5.Sum(want.Body))}
		p.QueueId, p.QueueOffset, p.StoreHost, p.StoreTimestamp = int32(stored.Queue.QueueID), new(int64(0)), stored.StoreHost.String(), timestamppb.New(stored.StoreTime)
		p.ReceiptHandle, p.InvisibleDuration = new(handleOf(got)), durationpb.New(time.Minute)
		assert.True(c, proto.Equal(want, got), "want %v\ngot  %v", want, got)
	})
}

func TestInvalidSendsGetTheirStatusCode(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{MaxMessageSize: 1000}, func(c *client) {
		type sys = *pb.SystemProperties
		with := func(name, value string) *pb.Message {
			m := msg("T", "m")
			m.UserProperties = map[string]string{name: value}
			return m
		}
		for code, messages := range map[pb.Code][]*pb.Message{
			pb.Code_ILLEGAL_TOPIC:                {{}, msg("a b", "m"), msg("SCHEDULE_TOPIC_XXXX", "m"), msg("TBW102", "m")},
			pb.Code_MESSAGE_BODY_EMPTY:           {msg("T", "")},
			pb.Code_MESSAGE_BODY_TOO_LARGE:       {msg("T", strings.Repeat("x", 1001))},
			pb.Code_MESSAGE_PROPERTIES_TOO_LARGE: {with("p", strings.Repeat("x", 16<<10))},
			pb.Code_ILLEGAL_MESSAGE_PROPERTY_KEY: {with("TAGS", "x"), with("__LITE_TOPIC", "l"), with("INNER_MULTI_DISPATCH", "%LMQ%x"), with("p", "a\x02DELAY\x013"), with("", "x"), with("p", "")},
			pb.Code_ILLEGAL_MESSAGE_TAG:          {msg("T", "m", func(p sys) { p.Tag = new("a|b") }), msg("T", "m", func(p sys) { p.Tag = new(" ") })},
			pb.Code_ILLEGAL_MESSAGE_KEY:          {msg("T", "m", func(p sys) { p.Keys = []string{"a", ""} })},
			pb.Code_ILLEGAL_MESSAGE_GROUP:        {msg("T", "m", func(p sys) { p.MessageGroup = new(strings.Repeat("g", 64)) })},
			pb.Code_ILLEGAL_MESSAGE_ID:           {{Topic: named("T"), Body: []byte("m")}},
			pb.Code_ILLEGAL_DELIVERY_TIME:        {msg("T", "m", after(100*time.Hour)), msg("T", "m", func(p sys) { p.DeliveryTimestamp = &timestamppb.Timestamp{Seconds: 1 << 60} })},
			pb.Code_MESSAGE_CORRUPTED:            {msg("T", "m", func(p sys) { p.BodyEncoding = pb.Encoding_GZIP })},
			pb.Code_ILLEGAL_LITE_TOPIC:           {msg("T", "m", func(p sys) { p.LiteTopic = new("l$") })},
			pb.Code_BAD_REQUEST: {
				msg("T", "m", transactional, after(time.Hour)), msg("T", "m", func(p sys) { p.BornHost = "a\x02" }),
				msg("T", "m", func(p sys) { p.OrphanedTransactionRecoveryDuration = durationpb.New(2 * time.Hour) }),
			},
		} {
			for _, m := range messages {
				c.is(code, c.trySend(m))
			}
		}
		c.is(pb.Code_MESSAGE_CORRUPTED, c.trySend())
		c.is(pb.Code_MESSAGE_CORRUPTED, c.trySend(msg("T", "m"), msg("U", "m")))
		c.is(pb.Code_CLIENT_ID_REQUIRED, c.as("").trySend(msg("T", "m")))
		assert.Empty(c, mqtest.Messages(c, c.Cluster, "T"))
	})
}

func TestARouteCreatesItsTopicAndRepeatsTheDialledAddress(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}, {Name: "broker-b"}}}, grpcproxy.Config{}, func(c *client) {
		queues := c.route("T").MessageQueues
		require.Len(c, queues, 16)
		assert.True(c, proto.Equal(queues[15], &pb.MessageQueue{
			Topic: named("T"), Id: 7, Permission: pb.Permission_READ_WRITE, Broker: &pb.Broker{Name: "broker-b", Endpoints: dialled()},
			AcceptMessageTypes: []pb.MessageType{pb.MessageType_NORMAL, pb.MessageType_FIFO, pb.MessageType_DELAY, pb.MessageType_TRANSACTION},
		}), queues[15])
		c.is(pb.Code_ILLEGAL_ACCESS_POINT, must(c.stub.QueryRoute(c.ctx, &pb.QueryRouteRequest{Topic: named("T")})))

		require.NoError(c, c.Admin().CreateTopic(c.ctx, pocketmq.TopicConfig{Name: "onB", Brokers: []string{"broker-b"}}))
		require.NoError(c, c.Kill("broker-b", 0))
		synctest.Wait()
		c.is(pb.Code_INTERNAL_SERVER_ERROR, c.route("onB"), "down: broker-b")
	})
}

func TestATopicWithATypeRefusesOthers(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		all := []*pb.Message{msg("T", "n"), msg("T", "f", inGroup), msg("T", "d", after(time.Hour)), msg("T", "t", transactional), msg("T", "p", urgent)}
		for _, kind := range []struct {
			name    pocketmq.MessageType
			accepts string
		}{
			{pocketmq.MessageTypeNormal, "n"}, {pocketmq.MessageTypeMixed, "nfdt"}, {pocketmq.MessageTypeFIFO, "f"}, {pocketmq.MessageTypeDelay, "d"},
			{pocketmq.MessageTypeTransaction, "t"}, {pocketmq.MessageTypeUnspecified, "nfdtp"}, {pocketmq.MessageTypePriority, "nfdtp"},
		} {
			require.NoError(c, c.Admin().CreateTopic(c.ctx, pocketmq.TopicConfig{Name: "T", MessageType: kind.name}))
			time.Sleep(5 * time.Second)
			for _, m := range all {
				if strings.Contains(kind.accepts, string(m.Body)) {
					c.send(m)
				} else {
					c.is(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, c.trySend(m), "has type "+string(kind.name), "--type")
				}
			}
		}
		for _, bad := range []pocketmq.TopicConfig{{Name: "T", MessageType: "HEAVY"}, {Name: "T", MessageType: pocketmq.MessageTypeFIFO, Priority: true}} {
			assert.ErrorIs(c, c.Admin().CreateTopic(c.ctx, bad), pocketmq.ErrInvalidConfig)
		}
	})
}

func TestStrictBehavesLikeApachesProxy(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, grpcproxy.Config{Strict: true}, func(c *client) {
		c.is(pb.Code_TOPIC_NOT_FOUND, c.route("U"))
		c.is(pb.Code_TOPIC_NOT_FOUND, c.trySend(msg("U", "m")))
		assert.Equal(c, []pb.MessageType{pb.MessageType_NORMAL}, c.route("T").MessageQueues[0].AcceptMessageTypes)
		assert.True(c, must(c.settings(producerOf("T"))).GetPublishing().ValidateMessageType)
		c.is(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, c.trySend(msg("T", "m", inGroup)))
		c.is(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, c.trySend(msg("T", "m", urgent)))
		c.is(pb.Code_ILLEGAL_DELIVERY_TIME, c.trySend(msg("T", "m", after(25*time.Hour))))
		c.is(pb.Code_ILLEGAL_INVISIBLE_TIME, c.receive(func(q *pb.ReceiveMessageRequest) { q.InvisibleDuration = durationpb.New(9 * time.Second) }))
		began := time.Now()
		c.is(pb.Code_MESSAGE_NOT_FOUND, c.receive())
		assert.Equal(c, 5*time.Second, time.Since(began))
		c.is(pb.Code_ILLEGAL_POLLING_TIME, c.within(4*time.Second).receive())
	})
}

func TestDelayedMessagesArriveOnTimeUnlessRecalled(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		recall := func(topic, handle string) *pb.RecallMessageResponse {
			return must(c.as("other").stub.RecallMessage(c.ctx, &pb.RecallMessageRequest{Topic: named(topic), RecallHandle: handle}))
		}
		due := time.Now().Add(7 * time.Second)
		kept, dropped := c.send(msg("T", "kept", after(7*time.Second))), c.send(msg("T", "dropped", after(time.Second)))
		c.is(pb.Code_BAD_REQUEST, recall("T", "nonsense"))
		c.is(pb.Code_BAD_REQUEST, recall("U", kept.RecallHandle))
		assert.Equal(c, dropped.MessageId, recall("T", dropped.RecallHandle).MessageId)
		m := c.receiveOne(waiting(time.Minute))
		assert.Equal(c, []any{"kept", pb.MessageType_DELAY, due.UTC()}, []any{string(m.Body), m.SystemProperties.MessageType, m.SystemProperties.DeliveryTimestamp.AsTime()})
		assert.WithinDuration(c, due, time.Now(), 10*time.Millisecond)
	})
}

func TestATransactionEndsThroughAnyEndpoint(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		first, second := c.send(msg("T", "first", transactional)), c.send(msg("T", "second", transactional))
		c.is(pb.Code_OK, c.end(first.TransactionId, pb.TransactionResolution_ROLLBACK))
		c.is(pb.Code_BAD_REQUEST, c.end(first.TransactionId, pb.TransactionResolution_COMMIT), "rolled back")
		require.NoError(c, c.server.Close())
		c = connect(c.TB, c.Cluster, grpcproxy.Config{})
		for range 2 {
			c.is(pb.Code_OK, c.end(second.TransactionId, pb.TransactionResolution_COMMIT))
		}
		c.is(pb.Code_INVALID_TRANSACTION_ID, c.end("unknown", pb.TransactionResolution_COMMIT))
		c.is(pb.Code_INVALID_TRANSACTION_ID, c.end(" ", pb.TransactionResolution_COMMIT))
		m := c.receiveOne()
		assert.Equal(c, []any{"second", pb.MessageType_TRANSACTION, map[string]string{"__transactionId__": second.TransactionId}}, []any{string(m.Body), m.SystemProperties.MessageType, m.UserProperties})
		assert.Equal(c, second.TransactionId, mqtest.Messages(c, c.Cluster, "T")[0].Property("__transactionId__"))
	})
}

func TestChecksWaitForAProducerWithAStream(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		stream, cancel := c.open(producerOf("other"))
		must(stream.Recv())
		sent := c.send(msg("T", "m", transactional))
		assert.Equal(c, sent.TransactionId, must(stream.Recv()).GetRecoverOrphanedTransactionCommand().TransactionId, "a send registers an undeclared topic")
		cancel()
		synctest.Wait()
		require.NoError(c, c.FastForward(c.ctx, time.Hour)) // longer than all checks

		c = c.as("successor")
		stream, _ = c.open(producerOf("T"))
		must(stream.Recv())
		check := must(stream.Recv()).GetRecoverOrphanedTransactionCommand()
		assert.Equal(c, "m", string(check.Message.Body))
		c.is(pb.Code_OK, c.end(check.TransactionId, pb.TransactionResolution_COMMIT))
		assert.Equal(c, []string{"m"}, c.receive().bodies())
	})
}

func TestInjectedFaultsReachTheClient(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, grpcproxy.Config{}, func(c *client) {
		for code, want := range map[protocol.Code]pb.Code{
			protocol.SystemBusy: pb.Code_TOO_MANY_REQUESTS, protocol.NoPermission: pb.Code_FORBIDDEN, protocol.SystemError: pb.Code_INTERNAL_SERVER_ERROR,
		} {
			c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, From: "client-1", Times: 1, Err: protocol.Errorf(code, "injected")})
			c.is(want, c.trySend(msg("T", "m")), "injected")
			c.Inject(pocketmq.Fault{Code: protocol.CodePopMessage, Times: 1, Err: protocol.Errorf(code, "injected")})
			c.is(want, c.receive(), "injected")
		}
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Drop: true})
		c.is(pb.Code_PROXY_TIMEOUT, c.within(3*time.Second).trySend(msg("T", "m")), "broker-a")
	})
}

func TestPropertiesAreCountedAsAtApache(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		of := func(value, host, trace int) *pb.Message {
			m := msg("T", "m", func(p *pb.SystemProperties) {
				p.Tag, p.Keys, p.BornHost, p.TraceContext = new("é"), []string{"a", "b"}, strings.Repeat("h", host), new(strings.Repeat("t", trace))
			})
			m.UserProperties = map[string]string{strings.Repeat("n", 8192): strings.Repeat("v", value)}
			return m
		}
		c.send(of(8188, 255, 4096))
		assert.Equal(c, of(8188, 0, 0).UserProperties, c.receiveOne().UserProperties)
		c.is(pb.Code_MESSAGE_PROPERTIES_TOO_LARGE, c.trySend(of(8189, 0, 0)), "16385 bytes")
		c.is(pb.Code_MESSAGE_PROPERTIES_TOO_LARGE, c.trySend(of(1, 255, 16<<10)), "trace context")
	})
}

func TestJumpHashSelectsTheQueuesOfStrictMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queues := func(strict, jump bool) map[string]int {
			c := connect(t, mqtest.Run(t, pocketmq.ClusterConfig{Strict: strict}), grpcproxy.Config{JumpHash: jump})
			require.NoError(t, c.Admin().CreateTopic(c.ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 8, MessageType: pocketmq.MessageTypeFIFO}))
			for i := range 20 {
				c.send(msg("T", fmt.Sprint(i), func(p *pb.SystemProperties) {
					p.MessageType, p.MessageGroup = pb.MessageType_FIFO, new(fmt.Sprint("key", i))
				}))
			}
			byKey := make(map[string]int)
			for _, m := range mqtest.Messages(t, c.Cluster, "T") {
				byKey[m.ShardingKey] = m.Queue.QueueID
			}
			return byKey
		}
		apache := queues(true, false)
		assert.Equal(t, apache, queues(false, true))
		assert.NotEqual(t, apache, queues(false, false))
	})
}
