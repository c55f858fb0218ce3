package grpcproxy_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestAGroupMustExistIfBrokersCreateNone(t *testing.T) {
	groups := []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{DisableAutoCreateGroup: true}}}
	bubble(t, pocketmq.ClusterConfig{Groups: groups}, grpcproxy.Config{}, func(c *client) {
		c.send(msg("T", "x"))
		c.is(pb.Code_CONSUMER_GROUP_NOT_FOUND, c.receive(), "autoCreateSubscriptionGroup")
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G"}))
		assert.Equal(c, []string{"x"}, c.receive().bodies())
	})
}

func TestSettingsComeFromTheGroup(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		assignments := func(group string) []*pb.Assignment {
			return must(c.stub.QueryAssignment(c.ctx, &pb.QueryAssignmentRequest{Topic: named("T"), Group: named(group), Endpoints: dialled()})).Assignments
		}
		set := must(c.settings(consumerOf("G", "T")))
		assert.Equal(c, []any{int32(17), 18, false}, []any{set.BackoffPolicy.MaxAttempts, len(set.BackoffPolicy.GetCustomizedBackoff().Next), set.GetSubscription().GetFifo()})
		require.Len(c, assignments("G"), 1)
		assert.EqualValues(c, -1, assignments("G")[0].MessageQueue.Id)

		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "F", FIFO: true, MaxReconsume: 2, RetryPolicy: &pocketmq.RetryPolicy{Initial: time.Second}}))
		require.NoError(c, errors.Join(c.Kill("broker-a", 0), c.Restart(c.ctx, "broker-a", 0)))
		set = must(c.settings(consumerOf("F", "T")))
		e := set.BackoffPolicy.GetExponentialBackoff()
		assert.Equal(c, []any{int32(3), time.Second, 2 * time.Hour, float32(2), true}, []any{set.BackoffPolicy.MaxAttempts, e.Initial.AsDuration(), e.Max.AsDuration(), e.Multiplier, set.GetSubscription().GetFifo()})
		assert.Len(c, assignments("F"), 8)

		for _, bad := range []pocketmq.RetryPolicy{{Delays: []time.Duration{}}, {Delays: []time.Duration{13 * time.Hour}}, {Delays: []time.Duration{time.Second}, Max: time.Hour}, {Multiplier: -1}, {Max: time.Second}} {
			assert.ErrorIs(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "F", RetryPolicy: &bad}), pocketmq.ErrInvalidConfig)
		}
		for set, code := range map[*pb.Settings]codes.Code{{}: codes.InvalidArgument, consumerOf("a b", "T"): codes.InvalidArgument, producerOf(""): codes.InvalidArgument} {
			_, err := c.settings(set)
			assert.Equal(c, code, status.Code(err), err)
		}
	})
}

func TestInvalidReceivesGetTheirStatusCode(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		type request = *pb.ReceiveMessageRequest
		for code, edit := range map[pb.Code]func(request){
			pb.Code_ILLEGAL_TOPIC:             func(q request) { q.MessageQueue = nil },
			pb.Code_ILLEGAL_CONSUMER_GROUP:    func(q request) { q.Group = named("CID_RMQ_SYS_TRANS") },
			pb.Code_ILLEGAL_FILTER_EXPRESSION: func(q request) { q.FilterExpression = &pb.FilterExpression{Type: pb.FilterType_SQL, Expression: "a >"} },
			pb.Code_ILLEGAL_INVISIBLE_TIME:    func(q request) { q.InvisibleDuration = durationpb.New(13 * time.Hour) },
			pb.Code_ILLEGAL_POLLING_TIME:      waiting(-time.Second),
			pb.Code_BAD_REQUEST:               func(q request) { q.BatchSize = 0 },
		} {
			c.is(code, c.receive(edit))
		}
	})
}

func TestAReceiveEndsBeforeItsDeadline(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		began := time.Now()
		c.is(pb.Code_MESSAGE_NOT_FOUND, c.within(40*time.Second).receive(waiting(40*time.Second)))
		assert.Equal(c, 39*time.Second, time.Since(began))
		c.is(pb.Code_MESSAGE_NOT_FOUND, c.within(8*time.Second).receive(func(q *pb.ReceiveMessageRequest) { q.LongPollingTimeout = nil }))
		assert.Equal(c, 44*time.Second, time.Since(began))
	})
}

func TestOnlyTheLatestHandleWorks(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.send(msg("T", "m"))
		expired := handleOf(c.receiveOne())
		time.Sleep(time.Minute)
		m := c.receiveOne()
		assert.EqualValues(c, 2, m.SystemProperties.GetDeliveryAttempt())
		tooLong := c.change(handleOf(m), 13*time.Hour)
		c.is(pb.Code_ILLEGAL_INVISIBLE_TIME, tooLong)
		assert.Equal(c, handleOf(m), tooLong.ReceiptHandle)
		latest := c.change(handleOf(m), time.Hour).ReceiptHandle
		for _, h := range []string{expired, handleOf(m), "", "nonsense", latest + " 1", strings.Replace(latest, "broker-a", "broker-z", 1)} {
			for _, r := range []response{c.ack(h), c.change(h, time.Second), c.forward(h)} {
				c.is(pb.Code_INVALID_RECEIPT_HANDLE, r)
			}
		}
		c = connect(c.TB, c.Cluster, grpcproxy.Config{})
		both := c.ack(latest, expired)
		c.is(pb.Code_MULTIPLE_RESULTS, both)
		c.is(pb.Code_OK, both.Entries[0])
		mqtest.WaitConsumed(c, c.Cluster, "G")
		groups := c.Broker("broker-a", 0).Metrics().Groups
		assert.Contains(c, func() (acked []int64) {
			for _, g := range groups {
				acked = append(acked, g.Acked)
			}
			return acked
		}(), int64(1))

		c.send(msg("T", "m"))
		deleted := handleOf(c.receiveOne())
		require.NoError(c, c.Admin().DeleteTopic(c.ctx, "T"))
		c.is(pb.Code_INVALID_RECEIPT_HANDLE, c.ack(deleted))
	})
}

func TestAPushConsumersMessagesAreRenewed(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.send(msg("T", "m"))
		m := c.receiveOne(renewing)
		for range 4 {
			c.is(pb.Code_MESSAGE_NOT_FOUND, c.receive(renewing, waiting(50*time.Second)))
		}
		c.is(pb.Code_OK, c.change(handleOf(m), 10*time.Second))
		began := time.Now()
		m = c.receiveOne(renewing, waiting(time.Minute))
		assert.WithinDuration(c, began.Add(10*time.Second), time.Now(), 10*time.Millisecond, "a change ends the renewal")
		c.is(pb.Code_OK, c.ack(handleOf(m)))
	})
}

func TestAPushConsumerThatLeavesGivesItsMessagesBack(t *testing.T) {
	for name, leave := range map[string]struct {
		how     func(c *client, breakStream func())
		after   time.Duration
		attempt int32
	}{
		"termination": {func(c *client, _ func()) {
			c.is(pb.Code_OK, must(c.stub.NotifyClientTermination(c.ctx, &pb.NotifyClientTerminationRequest{})))
		}, time.Second, 1},
		"close":   {func(c *client, _ func()) { require.NoError(c, c.server.Close()) }, time.Second, 1},
		"crash":   {func(_ *client, breakStream func()) { breakStream() }, 10 * time.Second, 2},
		"silence": {func(*client, func()) {}, 126 * time.Second, 2},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
				stream, cancel := c.open(consumerOf("G", "T"))
				must(stream.Recv())
				c.send(msg("T", "m"))
				c.receiveOne(renewing)
				assert.Equal(c, "client-1", must(c.Admin().Members(c.ctx, "G"))[0].ClientID)
				began := time.Now()
				leave.how(c, cancel)
				other := connect(c.TB, c.Cluster, grpcproxy.Config{}).as("client-2")
				assert.Equal(c, leave.attempt, other.receiveOne(waiting(3*time.Minute)).SystemProperties.GetDeliveryAttempt())
				assert.WithinDuration(c, began.Add(leave.after), time.Now(), 100*time.Millisecond)
				time.Sleep(30 * time.Second)
				members := must(c.Admin().Members(c.ctx, "G"))
				require.Len(c, members, 1)
				assert.Equal(c, "client-2", members[0].ClientID)
			})
		})
	}
}

func TestAFIFOGroupWaitsForItsOldestMessage(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G", FIFO: true}))
		c.send(msg("T", "1", inGroup), msg("T", "2", inGroup), msg("T", "3", inGroup))
		first := c.as("go", "x-mq-language", "GO").receiveOne(renewing)
		c.is(pb.Code_MESSAGE_NOT_FOUND, c.receive())
		c.is(pb.Code_OK, c.forward(handleOf(first)))
		c.is(pb.Code_INVALID_RECEIPT_HANDLE, c.forward(handleOf(first)))
		assert.Equal(c, []string{"2", "3"}, c.receive().bodies())
		dead := c.receiveOne(func(q *pb.ReceiveMessageRequest) { q.Group, q.MessageQueue.Topic = named("audit"), named("%DLQ%G") })
		assert.Equal(c, []string{"1", "%DLQ%G", "T"}, []string{string(dead.Body), dead.Topic.Name, dead.SystemProperties.DeadLetterQueue.GetTopic()})
	})
}

func TestAResentDeadLetterReachesASubscriberOfItsTopic(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G", MaxReconsume: 1}))
		c.send(msg("T", "m"))
		for range 2 {
			c.is(pb.Code_OK, c.change(handleOf(c.receiveOne()), 0))
		}
		c.is(pb.Code_MESSAGE_NOT_FOUND, c.receive())
		require.NoError(c, c.Admin().ResendDeadLetter(c.ctx, mqtest.DeadLetters(c, c.Cluster, "G")[0]))
		c.is(pb.Code_MESSAGE_NOT_FOUND, c.as("other").receive(waiting(10*time.Second), func(q *pb.ReceiveMessageRequest) { q.MessageQueue.Topic = named("U") }))
		m := c.receiveOne(waiting(time.Minute))
		assert.Equal(c, "T", m.Topic.Name)
		c.is(pb.Code_OK, c.ack(handleOf(m)))
		mqtest.WaitConsumed(c, c.Cluster, "G")
	})
}

func TestAResetReachesAConnectedConsumer(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.send(msg("T", "m"))
		c.is(pb.Code_OK, c.ack(handleOf(c.receiveOne())))
		must(c.Admin().ResetOffsets(c.ctx, "G", "T", time.Now().Add(-time.Hour)))
		assert.Equal(c, []string{"m"}, c.receive().bodies())
	})
}

func TestCallsFollowAFailover(t *testing.T) {
	groups := []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}}}
	bubble(t, pocketmq.ClusterConfig{Groups: groups}, grpcproxy.Config{}, func(c *client) {
		master := must(c.WaitInSync(c.ctx, "broker-a"))
		c.send(msg("T", "held"))
		held, open := c.receiveOne(renewing), c.send(msg("T", "prepared", transactional))
		polled := make(chan received)
		go func() { polled <- c.receive(waiting(time.Minute)) }()
		time.Sleep(time.Second)
		require.NoError(c, c.Kill("broker-a", master.ID()))
		synctest.Wait()
		assert.Len(c, c.route("T").MessageQueues, 8)
		c.is(pb.Code_OK, c.ack(handleOf(held)))
		c.is(pb.Code_OK, c.end(open.TransactionId, pb.TransactionResolution_COMMIT))
		assert.Equal(c, []string{"prepared"}, (<-polled).bodies())
		c.send(msg("T", "later"))
		assert.Equal(c, []string{"later"}, c.receive().bodies())
	})
}

func TestADeletedTopicReturnsWithItsNextUse(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.send(msg("T", "old"))
		c.receiveOne(renewing)
		require.NoError(c, c.Admin().DeleteTopic(c.ctx, "T"))
		time.Sleep(10 * time.Second)
		c.send(msg("T", "new"))
		assert.Equal(c, []string{"new"}, c.receive().bodies())
	})
}

// A strict endpoint refuses a handle by its time, which a renewal does not change.
func TestAStrictEndpointAcceptsARenewedHandle(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: true}, grpcproxy.Config{}, func(c *client) {
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G"}))
		must(c.settings(consumerOf("G", "T")))
		c.send(msg("T", "m"))
		m := c.receiveOne(renewing)
		time.Sleep(100 * time.Second)
		c.is(pb.Code_OK, c.ack(handleOf(m)))
		mqtest.WaitConsumed(c, c.Cluster, "G")
	})
}
