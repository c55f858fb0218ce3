package pocketmq_test

import (
	"context"
	"log/slog"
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

// durableShop is shop with Durable. The account "reader" also has the group "audit".
func durableShop(t *testing.T, change func(*pocketmq.ClusterConfig)) *pocketmq.Cluster {
	cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, ACL: shopACL(), Topics: map[string]int{"orders": 1, "salaries": 1}}
	for _, account := range cfg.ACL.Accounts {
		if account.AccessKey == "reader" {
			account.Groups["audit"] = acl.Sub
		}
	}
	if change != nil {
		change(&cfg)
	}
	return rig.Run(t, cfg)
}

// consumeBriefly runs a consumer of the topic "orders" for a second, and returns the error of its start.
func consumeBriefly(t *testing.T, c *pocketmq.Cluster, account string, cfg pocketmq.ConsumerConfig) error {
	cfg.Credentials = rig.KeyOf(account)
	cfg.Subscriptions = rig.All("orders")
	cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return nil }
	co, err := c.StartConsumer(t.Context(), cfg)
	if err != nil {
		return err
	}
	time.Sleep(time.Second)
	require.NoError(t, co.Shutdown(t.Context()))
	return nil
}

func sendOrdinaryOrder(t *testing.T, c *pocketmq.Cluster) error {
	return rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("writer")}).Send(t.Context(), rig.Text("orders", "x")))
}

func TestAccessAReaderCannotMakeSendsNeedALiteTopic(t *testing.T) {
	lite := pocketmq.ConsumerConfig{Group: "billing", LiteTopics: true}
	rig.EachInBubble(t, map[string]func(*testing.T, *pocketmq.Cluster) error{
		"a new group": func(t *testing.T, c *pocketmq.Cluster) error {
			err := consumeBriefly(t, c, "reader", lite)
			subscriptions, listErr := c.Admin().Subscriptions(t.Context(), "")
			require.NoError(t, listErr)
			assert.Empty(t, subscriptions, "a refused start keeps no messages")
			return err
		},
		"the only ordinary group": func(t *testing.T, c *pocketmq.Cluster) error {
			require.NoError(t, consumeBriefly(t, c, "reader", pocketmq.ConsumerConfig{Group: "billing"}))
			return consumeBriefly(t, c, "reader", lite)
		},
		"beside its broadcasting consumer": func(t *testing.T, c *pocketmq.Cluster) error {
			var got rig.Inbox
			other := rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Credentials: rig.KeyOf("reader"), Group: "audit", Model: pocketmq.Broadcasting, Subscriptions: rig.All("orders"), Handler: got.Handler(""),
			})
			defer func() { require.NoError(t, other.Close()) }()
			return consumeBriefly(t, c, "reader", lite)
		},
		"two groups in turn": func(t *testing.T, c *pocketmq.Cluster) error {
			require.NoError(t, consumeBriefly(t, c, "reader", pocketmq.ConsumerConfig{Group: "billing"}))
			require.NoError(t, consumeBriefly(t, c, "reader", pocketmq.ConsumerConfig{Group: "audit", LiteTopics: true}))
			require.NoError(t, consumeBriefly(t, c, "reader", pocketmq.ConsumerConfig{Group: "audit"}))
			err := consumeBriefly(t, c, "reader", lite)
			require.NoError(t, consumeBriefly(t, c, "reader", pocketmq.ConsumerConfig{Group: "audit", LiteTopics: true}))
			return err
		},
		"two declared groups": func(t *testing.T, c *pocketmq.Cluster) error {
			require.NoError(t, c.Admin().CreateSubscription(t.Context(), "audit", "orders"))
			require.NoError(t, c.Admin().CreateSubscription(t.Context(), "billing", "orders"))
			require.NoError(t, consumeBriefly(t, c, "reader", pocketmq.ConsumerConfig{Group: "audit", LiteTopics: true}))
			return consumeBriefly(t, c, "reader", lite)
		},
		"an update of its own group": func(t *testing.T, c *pocketmq.Cluster) error {
			eve := createEve(t, c, allowing("Topic:orders", "Sub"), allowing("Group:billing", "All"))
			config := protocol.GroupConfig{Name: "billing", Attributes: map[string]string{"+lite.bind.topic": "orders"}}
			return rig.ErrorOf(sessionAs(t, c, eve).Handle(t.Context(), &protocol.UpdateGroupRequest{Config: config}))
		},
		"the gRPC endpoint, which signs for runtime accounts as an admin": func(t *testing.T, c *pocketmq.Cluster) error {
			sync := &protocol.SyncLiteRequest{Group: "billing", Topic: "orders", ClientID: "sdk", Replace: true, ForReader: true}
			return rig.ErrorOf(sessionAs(t, c, c.Credentials()).Handle(t.Context(), sync))
		},
	}, func(t *testing.T, bind func(*testing.T, *pocketmq.Cluster) error) {
		c := durableShop(t, nil)
		assert.ErrorContains(t, bind(t, c), "binding group billing to topic orders could stop the sends that have no lite topic")
		time.Sleep(time.Minute)
		assert.NoError(t, sendOrdinaryOrder(t, c))
	})
}

func TestAccessAllowsTheOtherBindings(t *testing.T) {
	type scenario struct {
		account string
		config  func(*pocketmq.ClusterConfig)
		prepare func(*testing.T, *pocketmq.Admin)
	}
	boundBy := func(group string) func(*testing.T, *pocketmq.Admin) {
		return func(t *testing.T, a *pocketmq.Admin) {
			require.NoError(t, a.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group}))
			require.NoError(t, a.UpdateGroup(t.Context(), group, pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "orders", Wildcard: true}}))
		}
	}
	rig.EachInBubble(t, map[string]scenario{
		"an admin":               {account: "root"},
		"a sender":               {account: "app"},
		"without access control": {account: "reader", config: func(cfg *pocketmq.ClusterConfig) { cfg.ACL = nil }},
		"without Durable":        {account: "reader", config: func(cfg *pocketmq.ClusterConfig) { cfg.Durable = false }},
		"beside an ordinary group": {account: "reader", config: func(cfg *pocketmq.ClusterConfig) {
			cfg.Subscriptions = map[string][]string{"hr": {"orders"}}
		}},
		"an admin has bound the group":     {account: "reader", prepare: boundBy("billing")},
		"an admin has bound another group": {account: "reader", prepare: boundBy("hr")},
		"a topic of type LITE": {account: "reader", prepare: func(t *testing.T, a *pocketmq.Admin) {
			require.NoError(t, a.DeleteTopic(t.Context(), "orders"))
			require.NoError(t, a.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "orders", MessageType: "LITE"}))
		}},
	}, func(t *testing.T, s scenario) {
		c := durableShop(t, s.config)
		if s.prepare != nil {
			s.prepare(t, c.Admin())
		}
		assert.NoError(t, consumeBriefly(t, c, s.account, pocketmq.ConsumerConfig{Group: "billing", LiteTopics: true}))
	})
}

func TestAccessAFullBrokerNamesTheHolderOnlyToAdmins(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		const holder = "messages of topic T for consumer group accountants"
		var log rig.LockedBuffer
		r := rig.NewRemedyBroker(t, map[string][]string{"accountants": {"T"}}, func(cfg *pocketmq.ClusterConfig) {
			cfg.Transport = over
			cfg.ACL = shopACL()
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			cfg.Topics["orders"] = 1
		})
		send := func(key acl.Credentials, bytes int) error {
			p := rig.Producer(t, r.Cluster, pocketmq.ProducerConfig{Credentials: key, CompressOver: -1})
			return rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: make([]byte, bytes)}))
		}
		assert.Contains(t, rig.RemarkOf(t, send(rig.KeyOf("writer"), 2<<20)), "send less at once", "waiting would not help")
		assert.Contains(t, rig.RemarkOf(t, r.Fill()), holder)
		assert.Contains(t, log.String(), holder)

		for _, key := range []acl.Credentials{rig.KeyOf("writer"), createEve(t, r.Cluster, allowing("Topic:orders", "Pub"))} {
			err := send(key, 64<<10)
			assert.Equal(t, "the broker is full: try again later, or have an admin read the cause in its log or status", rig.RemarkOf(t, err))
		}
	})
}

func TestAccessAGroupReadsAndResendsItsDeadLetters(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := shop(t, over), t.Context()
		giveUp := func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(assert.AnError) }
		for _, group := range []string{"billing", "hr"} {
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Credentials: rig.KeyOf("root"), Group: group, Subscriptions: rig.All("orders"), Handler: giveUp})
		}
		require.NoError(t, sendOrdinaryOrder(t, c))
		require.NoError(t, c.WaitConsumed(ctx, "billing"))
		require.NoError(t, c.WaitConsumed(ctx, "hr"))
		adminAs := func(key acl.Credentials) *pocketmq.Admin {
			a, err := pocketmq.NewAdmin(pocketmq.AdminConfig{Transport: c.Transport(), NameServers: c.NameServerAddrs(), Credentials: key})
			require.NoError(t, err)
			require.NoError(t, a.Start(ctx))
			t.Cleanup(func() { assert.NoError(t, a.Close()) })
			return a
		}

		for _, key := range []acl.Credentials{rig.KeyOf("reader"), createEve(t, c, allowing("Topic:orders", "Sub"), allowing("Group:billing", "Sub"))} {
			a := adminAs(key)
			letters, err := a.DeadLetters(ctx, "billing", pocketmq.Query{})
			require.NoError(t, err)
			require.NotEmpty(t, letters)
			assert.NoError(t, rig.ErrorOf(a.MessageAt(ctx, letters[0].Queue, 0)))
			resent, err := a.ResendDeadLetters(ctx, "billing", nil)
			assert.NoError(t, err)
			assert.Len(t, resent, 1)

			assert.ErrorIs(t, rig.ErrorOf(a.DeadLetters(ctx, "hr", pocketmq.Query{})), pocketmq.ErrAccessDenied)
			for _, pull := range []*protocol.PullMessageRequest{
				{Group: message.ToolsGroup, Topic: message.DLQTopic("hr")},
				{Group: message.ToolsGroup, Topic: message.DLQTopic("billing"), Commit: true, CommitOffset: 1},
				{Group: message.ToolsGroup, Topic: "orders"},
				{Group: "hr", Topic: message.DLQTopic("billing")},
			} {
				assert.ErrorIs(t, rig.ErrorOf(sessionAs(t, c, key).Handle(ctx, pull)), pocketmq.ErrAccessDenied, "%+v", pull)
			}
		}
		assert.ErrorIs(t, rig.ErrorOf(adminAs(rig.KeyOf("app")).DeadLetters(ctx, "billing", pocketmq.Query{})), pocketmq.ErrAccessDenied, "a default does not suffice")
		assert.Len(t, mqtest.DeadLetters(t, c, "hr"), 1)
	})
}

func TestAMemberCannotBeginALineOfAnAdminsError(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}})
		member := &protocol.HeartbeatRequest{ClientID: "a\nb", Consumers: []protocol.ConsumerData{{Group: "billing"}}}
		conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Addr: c.Broker("broker-a", 0).Addr(), Peer: protocol.AsPeer(failingMember{})})
		require.NoError(t, err)
		defer func() { assert.NoError(t, conn.Close()) }()
		require.NoError(t, rig.ErrorOf(protocol.FromBrokerConn(conn).Handle(t.Context(), member)))

		_, err = c.Admin().Group(t.Context(), "billing")
		require.ErrorContains(t, err, `member "a\nb": `)
		assert.NotContains(t, err.Error(), "\nb")
	})
}

type failingMember struct{}

func (failingMember) Handle(context.Context, protocol.Request) (any, error) {
	return nil, protocol.Errorf(protocol.SystemError, "consumer a\nb is not running")
}
