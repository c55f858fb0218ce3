package grpcproxy_test

import (
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

const (
	subscribe   = pb.LiteSubscriptionAction_PARTIAL_ADD
	unsubscribe = pb.LiteSubscriptionAction_PARTIAL_REMOVE
	wholeSet    = pb.LiteSubscriptionAction_COMPLETE_ADD
)

// setUpLite creates the parent T, whose lite topics expire after an hour, and binds group G to it.
func (c *client) setUpLite(g pocketmq.LiteGroup) {
	g.Parent = "T"
	require.NoError(c, c.Admin().CreateTopic(c.ctx, pocketmq.TopicConfig{Name: "T", MessageType: pocketmq.MessageTypeLite, LiteExpiration: time.Hour}))
	require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G", Lite: g, MaxReconsume: 1}))
}

func liteMsg(name, body string) *pb.Message {
	return msg("T", body, func(p *pb.SystemProperties) { p.LiteTopic = &name })
}

// sendLite sends each body to the lite topic that its first letter names.
func (c *client) sendLite(bodies ...string) {
	c.Helper()
	for _, body := range bodies {
		c.send(liteMsg(body[:1], body))
	}
}

func (c *client) trySync(action pb.LiteSubscriptionAction, option *pb.OffsetOption, names ...string) response {
	return must(c.stub.SyncLiteSubscription(c.ctx, &pb.SyncLiteSubscriptionRequest{
		Action: action, Topic: named("T"), Group: named("G"), LiteTopicSet: names, OffsetOption: option}))
}

func (c *client) sync(action pb.LiteSubscriptionAction, names ...string) {
	c.Helper()
	c.is(pb.Code_OK, c.trySync(action, nil, names...))
}

// drain acknowledges messages until a receive finds none, and returns their bodies.
func (c *client) drain() (bodies []string) {
	c.Helper()
	for {
		r := c.receive()
		if len(r.messages) == 0 {
			c.is(pb.Code_MESSAGE_NOT_FOUND, r)
			return bodies
		}
		for _, m := range r.messages {
			c.is(pb.Code_OK, c.ack(handleOf(m)))
		}
		bodies = append(bodies, r.bodies()...)
	}
}

func (c *client) lag() (sum int64) {
	for _, q := range must(c.Admin().Lag(c.ctx, "G")) {
		sum += q.Lag
	}
	return sum
}

func litePush() *pb.Settings {
	set := consumerOf("G", "T")
	set.ClientType = new(pb.ClientType_LITE_PUSH_CONSUMER)
	return set
}

func TestLiteConsumerGetsOnlyItsNames(t *testing.T) {
	bubble(t, twoBrokers(), grpcproxy.Config{}, func(c *client) {
		c.sendLite("a1", "b1", "c1", "a2") // this creates the parent, and the sync binds the group
		c.sync(subscribe, "a", "b")
		assert.EqualValues(c, 3, c.lag())
		assert.ElementsMatch(c, []string{"a1", "a2", "b1"}, c.drain())
		mqtest.WaitConsumed(c, c.Cluster, "G")

		c.sync(unsubscribe, "a")
		c.sendLite("a3", "b2")
		assert.Equal(c, []string{"b2"}, c.drain())
		lags := must(c.Admin().LiteLag(c.ctx, "G", 10))
		require.Len(c, lags, 1)
		assert.Equal(c, []any{"a", int64(1)}, []any{lags[0].Name, lags[0].Lag})
		subs := must(c.Admin().Subscriptions(c.ctx, "G"))
		require.Len(c, subs, 1)
		assert.EqualValues(c, 2, subs[0].Backlog, "it includes the name without a subscriber")
		states := map[string]string{}
		for _, m := range mqtest.Messages(c, c.Cluster, "T") {
			states[string(m.Body)] = fmt.Sprint(must(c.Admin().Deliveries(c.ctx, m))[0].State)
		}
		assert.Equal(c, map[string]string{"a1": "consumed", "a2": "consumed", "a3": "waiting", "b1": "consumed", "b2": "consumed", "c1": "waiting"}, states)

		c.sync(wholeSet, "a")
		c.sendLite("b3")
		assert.Equal(c, []string{"a3"}, c.drain())
	})
}

func TestLiteFailureBlocksOnlyItsName(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{})
		c.sync(subscribe, "a", "b")
		c.sendLite("a1")
		c.is(pb.Code_OK, c.change(handleOf(c.receiveOne()), 30*time.Minute))
		c.sendLite("a2", "b1")
		assert.Equal(c, []string{"b1"}, c.drain())
		mqtest.FastForward(c, c.Cluster, 30*time.Minute)
		assert.Equal(c, []string{"a1", "a2"}, c.receive().bodies())
		time.Sleep(time.Minute)
		assert.Equal(c, []string{"a2"}, c.drain())

		dead := mqtest.Messages(c, c.Cluster, "%DLQ%G")
		require.Len(c, dead, 1)
		require.NoError(c, c.Admin().ResendDeadLetter(c.ctx, dead[0]))
		other := c.as("other")
		other.sync(subscribe, "b")
		assert.Empty(c, other.receive(waiting(20*time.Second)).messages)
		again := c.receiveOne(waiting(20 * time.Second))
		assert.Equal(c, "a a1", again.SystemProperties.GetLiteTopic()+" "+string(again.Body))
	})
}

func TestLiteTakeover(t *testing.T) {
	bubble(t, twoBrokers(), grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{Exclusive: true, ResetOnTakeover: true})
		c.sync(subscribe, "a")
		c.sendLite("a1")
		assert.Equal(c, []string{"a1"}, c.drain())
		stream, _ := c.open(litePush())
		must(stream.Recv())
		other := c.as("other")
		other.sync(subscribe, "a")
		assert.Equal(c, "a", must(stream.Recv()).GetNotifyUnsubscribeLiteCommand().GetLiteTopic())
		c.sync(wholeSet, "a")
		assert.Equal(c, "a", must(stream.Recv()).GetNotifyUnsubscribeLiteCommand().GetLiteTopic())
		for _, broker := range []string{"broker-a", "broker-b"} {
			assert.Empty(c, c.receive(func(q *pb.ReceiveMessageRequest) { q.MessageQueue.Broker = &pb.Broker{Name: broker} }).messages)
		}
		assert.Equal(c, []string{"a1"}, other.drain())
	})
}

func TestLiteOffsetOptions(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{})
		c.sendLite("a0", "a1")
		time.Sleep(time.Second)
		later := time.Now()
		c.sendLite("a2")
		for _, tt := range []struct {
			option *pb.OffsetOption
			want   []string
		}{
			{&pb.OffsetOption{OffsetType: &pb.OffsetOption_Policy_{Policy: pb.OffsetOption_MAX}}, nil},
			{&pb.OffsetOption{OffsetType: &pb.OffsetOption_Policy_{Policy: pb.OffsetOption_MIN}}, []string{"a0", "a1", "a2"}},
			{&pb.OffsetOption{OffsetType: &pb.OffsetOption_Policy_{Policy: pb.OffsetOption_LAST}}, nil},
			{&pb.OffsetOption{OffsetType: &pb.OffsetOption_Offset{Offset: 1}}, []string{"a1", "a2"}},
			{&pb.OffsetOption{OffsetType: &pb.OffsetOption_TailN{TailN: 2}}, []string{"a1", "a2"}},
			{&pb.OffsetOption{OffsetType: &pb.OffsetOption_Timestamp{Timestamp: later.UnixMilli()}}, []string{"a2"}},
			{&pb.OffsetOption{OffsetType: &pb.OffsetOption_Offset{Offset: 99}}, nil},
		} {
			c.is(pb.Code_OK, c.trySync(subscribe, tt.option, "a"))
			assert.Equal(c, tt.want, c.drain(), "%v", tt.option)
		}
		c.sendLite("a3")
		assert.Equal(c, []string{"a3"}, c.drain(), "an offset beyond the end skips no later message")

		must(c.Admin().ResetOffsets(c.ctx, "G", "T", later))
		assert.Equal(c, []string{"a2", "a3"}, c.receive().bodies())
		require.NoError(c, c.Admin().SkipBacklog(c.ctx, "G", "T"))
		assert.Zero(c, c.lag())
	})
}

func TestLiteOffsetOptionChangesNothingWithoutAllMasters(t *testing.T) {
	bubble(t, twoBrokers(), grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{Exclusive: true})
		names := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
		c.sync(subscribe, names...)
		c.sendLite(names...)
		for _, broker := range []string{"broker-a", "broker-b"} {
			require.NoError(c, c.Kill(broker, 0))
			end := &pb.OffsetOption{OffsetType: &pb.OffsetOption_Policy_{Policy: pb.OffsetOption_MAX}}
			assert.NotEqual(c, pb.Code_OK, c.as("other").trySync(subscribe, end, names...).GetStatus().Code)
			require.NoError(c, c.Restart(c.ctx, broker, 0))
			time.Sleep(35 * time.Second) // for the routes
		}
		assert.ElementsMatch(c, names, c.drain())
	})
}

func TestLiteRefusedSyncChangesNothing(t *testing.T) {
	bubble(t, twoBrokers(), grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{Quota: 2})
		c.sendLite("a1", "b1", "c1")
		c.sync(subscribe, "a")
		c.is(pb.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED, c.trySync(subscribe, nil, "b", "c"), "2 lite topics")
		c.is(pb.Code_ILLEGAL_LITE_TOPIC, c.trySync(subscribe, nil, "b", "c d"), `"c d"`)
		assert.Equal(c, []string{"a1"}, c.drain())

		require.NoError(c, c.Admin().UpdateGroup(c.ctx, "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T", Wildcard: true}}))
		require.NoError(c, c.Admin().UpdateGroup(c.ctx, "G", pocketmq.GroupUpdate{FIFO: new(true)}))
		assert.ElementsMatch(c, []string{"b1", "c1"}, c.drain(), "new settings apply to a running client")
	})
}

func TestLiteSubscriptionsOfABrokerAreLimited(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{Quota: 200_000})
		names := make([]string, 100_000)
		for i := range names {
			names[i] = strconv.Itoa(i)
		}
		c.as("other").sync(subscribe, "a")
		c.is(pb.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED, c.trySync(wholeSet, nil, names...), "at most 100000")
		c.sync(subscribe, "b")
	})
}

func TestLiteTopicsCountTowardsMaxLightQueues(t *testing.T) {
	cfg, _ := reporting(pocketmq.BrokerConfig{MaxLightQueues: 2})
	cfg.Dir = t.TempDir()
	bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{})
		c.sendLite("a1", "b1", "a2")
		require.NoError(c, c.Kill("broker-a", 0))
		require.NoError(c, c.Restart(c.ctx, "broker-a", 0))
		c.is(pb.Code_LITE_TOPIC_QUOTA_EXCEEDED, c.trySend(liteMsg("c", "c1")), "limit of 2")
		assert.Len(c, mqtest.Messages(c, c.Cluster, "T"), 3)

		p, errs := must(c.StartProducer(c.ctx, pocketmq.ProducerConfig{Group: "P"})), make([]error, 20)
		for i := range errs {
			m := &pocketmq.Message{Topic: "U", Body: []byte("x"), LightQueues: []string{"%LMQ%new"}[:i%2]}
			require.NoError(c, p.SendAsync(c.ctx, m, func(_ *pocketmq.SendResult, err error) { errs[i] = err }))
		}
		require.NoError(c, p.Shutdown(c.ctx))
		for i, err := range errs {
			assert.Equal(c, i%2 == 1, err != nil, "a refusal fails no other message: %v", err)
		}

		require.NoError(c, c.FastForward(c.ctx, time.Hour))
		c.sendLite("c2", "d1")
		c.is(pb.Code_LITE_TOPIC_QUOTA_EXCEEDED, c.trySend(liteMsg("a", "a3")))
	})
}

func TestLiteConsumerDoesNotBindAnOrdinaryGroup(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.sendLite("a1")
		c.drain()
		c.is(pb.Code_ILLEGAL_TOPIC, c.as("lite").trySync(subscribe, nil, "a"), "reads ordinary topics")
		assert.Zero(c, must(c.Admin().GroupConfigs(c.ctx, false))[0].Lite)
	})
}

func TestLiteAccessFollowsTheParent(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{ACL: &acl.Config{Accounts: []acl.Account{
		{AccessKey: "parent", SecretKey: acl.NewSecret("s"), Topics: map[string]acl.Perm{"T": acl.Pub | acl.Sub}, DefaultGroup: acl.Sub},
		{AccessKey: "light", SecretKey: acl.NewSecret("s"), Topics: map[string]acl.Perm{"%LMQ%*": acl.Pub | acl.Sub}, DefaultGroup: acl.Sub},
	}}}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{})
		parent, light := c.signed("parent", "s"), c.signed("light", "s")
		parent.sync(subscribe, "a")
		parent.sendLite("a1")
		handle := handleOf(parent.receiveOne())
		for _, r := range []response{light.trySend(liteMsg("a", "m")), light.trySync(subscribe, nil, "a"), light.receive(), light.ack(handle)} {
			c.is(pb.Code_UNAUTHORIZED, r)
		}
		c.is(pb.Code_OK, parent.forward(handle))
		assert.Zero(c, c.lag())
	})
}

func TestLiteOnlyAnAccountThatMaySendBindsADurableGroup(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1},
		ACL: &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: acl.NewSecret("s"), Admin: true}}},
	}, grpcproxy.Config{}, func(c *client) {
		group := pocketmq.Permission{Resource: "Group:G", Actions: []string{"Sub"}}
		reader := c.account(pocketmq.AccountConfig{Name: "reader"}, group, pocketmq.Permission{Resource: "Topic:T", Actions: []string{"Sub"}})
		writer := c.account(pocketmq.AccountConfig{Name: "writer"}, group, pocketmq.Permission{Resource: "Topic:T", Actions: []string{"Pub", "Sub"}})
		assert.Contains(c, reader.trySync(subscribe, nil, "a").GetStatus().Message, "needs more than SUB")
		writer.sync(subscribe, "a")
	})
}

func TestLiteIdleNamesShareOneLongPoll(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{})
		got := make(chan received)
		go func() { got <- c.receive() }() // Go's SDK receives before its first sync
		synctest.Wait()
		names := make([]string, 2000)
		for i := range names {
			names[i] = fmt.Sprint(i)
		}
		c.sync(wholeSet, names...)
		synctest.Wait()
		assert.Equal(c, 1, c.Broker("broker-a", 0).Status().HeldPulls)
		sent := time.Now()
		c.sendLite("7")
		assert.Equal(c, []string{"7"}, (<-got).bodies())
		assert.Zero(c, time.Since(sent))
	})
}

func twoBrokers() pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}}
}
