package pocketmq_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// tenants starts a cluster in which "dev" may use only its namespace, so that a name that
// a client fails to wrap is denied.
func tenants(t *testing.T, over pocketmq.Transport) *pocketmq.Cluster {
	cfg := shopACL()
	cfg.Accounts = append(cfg.Accounts, acl.Account{
		AccessKey: "dev", SecretKey: rig.KeyOf("dev").SecretKey,
		Topics: map[string]acl.Perm{"dev%*": acl.Pub | acl.Sub, "%LMQ%dev%*": acl.Pub | acl.Sub, "DefaultCluster_REPLY_TOPIC": acl.Pub},
		Groups: map[string]acl.Perm{"dev%*": acl.Sub, "TOOLS_CONSUMER": acl.Sub},
	})
	return rig.Run(t, pocketmq.ClusterConfig{
		Transport: over, ACL: cfg, Topics: map[string]int{"orders": 1, "dev%orders": 1, "qa%orders": 1, "qa%other": 1}, CompactedTopics: map[string]int{"dev%prices": 1},
	})
}

func TestNamespaceIsAddedForServersAndHiddenFromHandlers(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := tenants(t, over)
		var got rig.Inbox
		kinds := map[string]pocketmq.ConsumerConfig{
			"push": {}, "orderly": {Orderly: true}, "pop": {Pop: true}, "assigned": {BrokerAssignment: true},
			"light": {Subscriptions: rig.All("%LMQ%box"), LightParent: "orders"},
		}
		for group, cfg := range kinds {
			want := "%LMQ%box"
			if cfg.Subscriptions == nil {
				cfg.Subscriptions, want = rig.All("orders"), "orders"
			}
			cfg.Group, cfg.Namespace, cfg.Credentials, cfg.MaxReconsume = group, "dev", rig.KeyOf("dev"), 1
			cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				assert.Contains(t, []string{want, "orders"}, msgs[0].Topic, group)
				assert.Contains(t, []string{want, "%RETRY%" + group}, msgs[0].Queue.Topic, group)
				assert.Equal(t, "dev", string(msgs[0].Body))
				got.Put(group, msgs)
				return errors.New("failed")
			}
			rig.Consumer(t, c, cfg)
		}
		mqtest.Publish(t, c, rig.Text("orders", "none"), rig.Text("qa%orders", "qa"))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: "dev", Credentials: rig.KeyOf("dev")})
		m := &pocketmq.Message{Topic: "orders", Body: []byte("dev"), LightQueues: []string{"%LMQ%box"}}
		sent, err := p.SendBatch(t.Context(), []*pocketmq.Message{m})
		require.NoError(t, err)
		assert.Equal(t, rig.Queue("orders", "broker-a", 0), sent.Queue)
		_, err = p.Send(t.Context(), m)
		require.NoError(t, err)
		time.Sleep(3 * time.Minute)

		assert.Len(t, got.Arrivals(), 2*2*len(kinds))
		assert.Len(t, mqtest.Messages(t, c, "dev%orders"), 2)
		for group := range kinds {
			assert.Len(t, mqtest.DeadLetters(t, c, "dev%"+group), 2, group)
		}
		_, err = p.Send(t.Context(), rig.Text("dev%orders", "x"))
		assert.ErrorIs(t, err, pocketmq.ErrIllegalName)
		assert.ErrorContains(t, err, `repeats the client's namespace: use "orders"`)
	})
}

func TestNamespaceCoversTransactionsTimersRepliesAndTables(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx, key := tenants(t, over), t.Context(), rig.KeyOf("dev")
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: "dev", Credentials: key, CheckTransaction: func(_ context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			assert.Equal(t, "orders", m.Topic)
			return pocketmq.TransactionCommit, nil
		}})
		for _, state := range []pocketmq.TransactionState{pocketmq.TransactionCommit, pocketmq.TransactionUnknown} {
			_, err := p.SendInTransaction(ctx, rig.Text("orders", "%v", state), func(context.Context) (pocketmq.TransactionState, error) { return state, nil })
			require.NoError(t, err)
		}
		timer, err := p.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte("recalled"), Delay: time.Minute})
		require.NoError(t, err)
		_, err = p.Recall(ctx, "orders", timer.RecallHandle)
		require.NoError(t, err)
		time.Sleep(3 * time.Minute)

		simple, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Namespace: "dev", Credentials: key, Group: "G", Subscriptions: rig.All("orders"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		received, err := simple.Receive(ctx, 10, time.Minute)
		require.NoError(t, err)
		require.Len(t, received, 2)
		require.NoError(t, simple.Ack(ctx, received...))
		mqtest.WaitConsumed(t, c, "dev%G")

		_, err = p.Send(ctx, rig.Text("questions", "creates the topic"))
		require.NoError(t, err)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Namespace: "dev", Credentials: key, Group: "server", Subscriptions: rig.All("questions"), From: pocketmq.FromEnd,
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				_, err := p.Reply(ctx, msgs[0], &pocketmq.Message{Body: []byte("answer")})
				return err
			}})
		reply, err := p.Request(ctx, rig.Text("questions", "?"))
		require.NoError(t, err)
		assert.Equal(t, "answer", string(reply.Body))

		table, err := c.StartTable(ctx, pocketmq.TableConfig{Namespace: "dev", Credentials: key, Topic: "prices"})
		require.NoError(t, err)
		require.NoError(t, table.Put(ctx, "tea", []byte("3")))
		value, _ := table.Get("tea")
		assert.Equal(t, "3", string(value))
		assert.Len(t, mqtest.Messages(t, c, "dev%prices"), 1)
	})
}

func TestNamespaceLimitsAnAdminToItsNames(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := tenants(t, over), t.Context()
		admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: over, Namespace: "dev", Credentials: rig.KeyOf("root")})
		require.NoError(t, err)
		require.NoError(t, admin.Start(ctx))
		defer admin.Close()
		require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "steps", ReadQueues: 2, Order: true}))
		require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "G"}))
		route, err := c.Admin().Route(ctx, "dev%steps")
		require.NoError(t, err)
		assert.Equal(t, "broker-a:2", route.OrderConf)
		topics, err := admin.Topics(ctx)
		require.NoError(t, err)
		assert.Subset(t, topics, []string{"orders", "prices", "steps"})
		assert.NotContains(t, topics, "qa%other")

		sent := mqtest.Publish(t, c, &pocketmq.Message{Topic: "dev%orders", Keys: []string{"k"}, Body: []byte("x")})[0]
		byID, err := admin.MessageByID(ctx, sent.OffsetMsgID)
		require.NoError(t, err)
		assert.Equal(t, "orders", byID.Topic)
		byKey, err := admin.MessagesByKey(ctx, "orders", "k", time.Time{}, time.Time{}, 10)
		require.NoError(t, err)
		assert.Len(t, byKey, 1)

		var got rig.Inbox
		q := rig.Queue("orders", "broker-a", 0)
		for _, ns := range []string{"dev", "qa"} { // the same group and client ID
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Namespace: ns, Credentials: rig.KeyOf("root"), Group: "G", InstanceName: "one", Subscriptions: rig.All("orders"), Handler: got.Handler(ns)})
		}
		mqtest.WaitConsumed(t, c, "dev%G")
		members, err := admin.Members(ctx, "G")
		require.NoError(t, err)
		require.Len(t, members, 1)
		status, err := admin.Group(ctx, "G")
		require.NoError(t, err)
		assert.Contains(t, status.Members[0].Assigned, q)
		require.NoError(t, admin.CloneOffsets(ctx, "G", "H", "orders"))
		offsets, err := admin.Offsets(ctx, "H", "orders")
		require.NoError(t, err)
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q: 1}, offsets)
		_, err = admin.ResetOffsets(ctx, "G", "orders", time.Now().Add(-time.Hour))
		require.NoError(t, err)
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"x", "x"}, got.Bodies())
		require.NoError(t, admin.DeleteTopic(ctx, "orders"))
		_, err = c.Admin().Route(ctx, "orders")
		assert.NoError(t, err, "the topic without a namespace stays")
	})
}

func TestNamespacesShareOnlyTheClustersReplyTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const topic = "ORDER_REPLY_TOPIC"
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{topic: 1}})
		got := map[string]*rig.Inbox{"dev": {}, "prod": {}}
		for ns, in := range got {
			_, err := rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: ns}).Send(t.Context(), rig.Text(topic, "%s", ns))
			require.NoError(t, err)
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Namespace: ns, Group: "G", Subscriptions: rig.All(topic), From: pocketmq.FromFirstOffset, Handler: in.Handler("")})
		}
		time.Sleep(time.Minute)
		for ns, in := range got {
			assert.Equal(t, []string{ns}, in.Bodies())
			assert.Len(t, mqtest.Messages(t, c, ns+"%"+topic), 1)
		}
	})
}
