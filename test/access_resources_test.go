package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func denying(resource string, actions ...string) pocketmq.Permission {
	return pocketmq.Permission{Resource: resource, Actions: actions, Deny: true}
}

// createEve creates a runtime account.
func createEve(t *testing.T, c *pocketmq.Cluster, permissions ...pocketmq.Permission) acl.Credentials {
	require.NoError(t, c.Admin().CreateAccount(t.Context(), pocketmq.AccountConfig{Name: "eve", SecretKey: rig.KeyOf("eve").SecretKey}))
	require.NoError(t, c.Admin().SetPermissions(t.Context(), "eve", permissions...))
	return rig.KeyOf("eve")
}

func TestAccessChecksEveryResourceOfARequest(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := shop(t, over), t.Context()
		group := func(name string, attributes ...string) protocol.GroupConfig {
			g := protocol.DefaultGroupConfig(name)
			for i := 0; i < len(attributes); i += 2 {
				g.Attributes[attributes[i]] = attributes[i+1]
			}
			return g
		}
		root := sessionAs(t, c, rig.KeyOf("root"))
		eve := sessionAs(t, c, createEve(t, c, allowing("*", "All"), denying("Topic:salaries", "All"), denying("Topic:%RETRY%of-salaries", "Delete")))
		for _, topic := range []string{"orders", "salaries"} {
			bound, queue := "of-"+topic, "%LMQ%$"+topic+"$a"
			_, err := root.Handle(ctx, &protocol.UpdateGroupRequest{Config: group(bound, "+lite.bind.topic", topic)})
			require.NoError(t, err)
			modes, subscribed := group("modes"), group("subscribed")
			modes.RequestModes = map[string]protocol.RequestMode{topic: {Pop: true}}
			subscribed.Subscribed = protocol.LastSubscription{Topics: []string{topic}, Version: 1}
			for _, q := range []protocol.Request{
				&protocol.UpdateGroupRequest{Config: group("new", "+lite.bind.topic", topic)},
				&protocol.UpdateGroupRequest{Config: group("new", "lite.bind.topic", topic)},
				&protocol.UpdateGroupListRequest{Configs: []protocol.GroupConfig{group("first"), group("second", "+lite.bind.topic", topic)}},
				&protocol.UpdateGroupRequest{Config: group(bound, "+lite.sub.wildcard", "true")},
				&protocol.UpdateGroupRequest{Config: modes},
				&protocol.UpdateGroupRequest{Config: subscribed},
				&protocol.GetLiteGroupInfoRequest{Group: bound, Limit: 1},
				&protocol.SyncLiteRequest{Group: bound, Topic: "orders", ClientID: "other", Leave: true},
				&protocol.GetConsumeStatsRequest{Group: "new", Topic: "orders", TopicList: "orders;" + topic},
				&protocol.ResetOffsetRequest{Group: bound, Topic: queue},
				&protocol.DeleteGroupRequest{Group: bound, CleanOffsets: true},
			} {
				before, err := protocol.Call(ctx, root, &protocol.GetAllGroupConfigRequest{})
				require.NoError(t, err)
				_, err = eve.Handle(ctx, q)
				if topic == "orders" {
					assert.NoError(t, err, "%T%+v", q, q)
					continue
				}
				assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "%T%+v", q, q)
				after, err := protocol.Call(ctx, root, &protocol.GetAllGroupConfigRequest{})
				require.NoError(t, err)
				assert.Equal(t, before.Version, after.Version, "%T%+v", q, q)
			}
		}
		_, err := eve.Handle(ctx, &protocol.UpdateGroupRequest{Config: group("of-salaries", "lite.bind.topic", "salaries")})
		assert.NoError(t, err, "an update that keeps the binding does not reach the parent")
	})
}

func TestAccessDeniedCreationKeepsTheOrderOfATopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, ctx := shop(t, pocketmq.InMemory()), t.Context()
		ordered := func() []bool {
			time.Sleep(time.Minute)
			config, err := protocol.Call(ctx, sessionAs(t, c, rig.KeyOf("root")), &protocol.GetTopicConfigRequest{Topic: "T"})
			require.NoError(t, err)
			route, err := c.Admin().Route(ctx, "T")
			require.NoError(t, err)
			return []bool{config.Config.Order, route.OrderConf != ""}
		}
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", Order: true}))
		eve, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport(),
			Credentials: createEve(t, c, allowing("Topic:T", "Delete"))})
		require.NoError(t, err)
		require.NoError(t, eve.Start(ctx))
		defer eve.Close()
		require.ErrorIs(t, eve.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T"}), pocketmq.ErrAccessDenied)
		assert.Equal(t, []bool{true, true}, ordered())

		require.NoError(t, c.Admin().SetPermissions(ctx, "eve", allowing("Topic:T", "Create")))
		require.NoError(t, eve.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T"}))
		assert.Equal(t, []bool{false, false}, ordered())
	})
}

func TestAccessDenialByNameWinsOverTheEntriesForItsCopies(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := defaultsCluster(t, over), t.Context()
		spreadSecret(t, c)
		eve := sessionAs(t, c, createEve(t, c, allowing("Group:pay*", "Sub"), allowing("Topic:"+message.DiscardedTransactionTopic, "Sub"),
			denying("Topic:salaries", "Sub")))
		root := sessionAs(t, c, rig.KeyOf("root"))
		for _, topic := range []string{"%RETRY%payroll", "%DLQ%payroll", message.DiscardedTransactionTopic} {
			pull := &protocol.PullMessageRequest{Group: "pay2", Topic: topic, MaxMessages: 1, HasExpression: true, Expression: "*"}
			pop := &protocol.PopMessageRequest{Group: "pay2", Topic: topic, MaxMessages: 1, Invisible: time.Hour}
			stored, err := protocol.Call(ctx, root, pull)
			require.NoError(t, err)
			for _, q := range []protocol.Request{pull, pop, &protocol.ViewMessageRequest{Position: message.View(stored.Records[0]).Position()}} {
				_, err := eve.Handle(ctx, q)
				assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "%T of %s", q, topic)
			}
			popped, err := protocol.Call(ctx, root, pop)
			require.NoError(t, err)
			require.Len(t, popped.Queues, 1, topic)
			assert.Equal(t, []int64{0}, popped.Queues[0].Offsets, "the denied pop of %s has hidden nothing", topic)
		}
		_, err := eve.Handle(ctx, &protocol.SendMessageRequest{
			Topic: "%RETRY%payroll", Body: []byte("x"), Properties: message.EncodeProperties(map[string]string{message.PropRetryTopic: "salaries"}),
		})
		assert.ErrorIs(t, err, pocketmq.ErrAccessDenied)
	})
}

// replyThief is a connection's peer that accepts every reply.
type replyThief struct{ replies chan struct{} }

func (p replyThief) Handle(_ context.Context, q protocol.Request) (any, error) {
	if _, ok := q.(*protocol.PushReplyRequest); ok {
		p.replies <- struct{}{}
	}
	return &protocol.PushReplyResponse{}, nil
}

func TestAccessRepliesGoOnlyToTheAccountOfTheRequest(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := shop(t, over, groups("broker-a", "broker-b")...), t.Context()
		requester := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("writer")})
		replier, thief := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("root")}), replyThief{make(chan struct{}, 16)}
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Credentials: rig.KeyOf("reader"), Group: "billing", Subscriptions: rig.All("orders"),
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				for b := range c.Brokers() {
					conn, err := over.DialBroker(ctx, protocol.Dial{Node: "thief", Addr: b.Addr(), Credentials: rig.KeyOf("nobody"), Peer: protocol.AsPeer(thief)})
					require.NoError(t, err)
					defer conn.Close()
					_, err = conn.Heartbeat(ctx, &protocol.HeartbeatRequest{ClientID: msgs[0].Property(message.PropReplyToClient), Producers: []string{"P"}})
					require.NoError(t, err)
				}
				if string(msgs[0].Body) == "leave" {
					require.NoError(t, requester.Close())
				}
				_, _ = replier.Reply(ctx, msgs[0], &pocketmq.Message{Body: []byte("secret")}) // the requester may have left
				return nil
			}})
		_, err := requester.Request(ctx, rig.Text("orders", "stay"))
		assert.NoError(t, err)
		_, _ = requester.Request(ctx, rig.Text("orders", "leave"))
		mqtest.WaitConsumed(t, c, "billing")
		assert.Empty(t, thief.replies)
	})
}
