package pocketmq_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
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

// shopACL has an account for each role. None but root may use the topic "salaries".
func shopACL() *acl.Config {
	type perms = map[string]acl.Perm
	accounts := []acl.Account{
		{AccessKey: "root", Admin: true},
		{AccessKey: "nobody"},
		{AccessKey: "writer", Topics: perms{"orders": acl.Pub, "%LMQ%mine": acl.Pub, "new-*": acl.Pub}},
		{AccessKey: "reader", Topics: perms{"orders": acl.Sub}, Groups: perms{"billing": acl.Sub}},
		{AccessKey: "device", Topics: perms{"%LMQ%mine": acl.Sub}, Groups: perms{"devices": acl.Sub}},
		{AccessKey: "app", DefaultTopic: acl.Pub | acl.Sub, DefaultGroup: acl.Sub, Topics: perms{"salaries": acl.Deny}, Groups: perms{"hr": acl.Deny}},
	}
	for i := range accounts {
		accounts[i].SecretKey = rig.KeyOf(accounts[i].AccessKey).SecretKey
	}
	return &acl.Config{Accounts: accounts}
}

func shop(t *testing.T, over pocketmq.Transport, brokers ...pocketmq.BrokerGroup) *pocketmq.Cluster {
	return rig.Run(t, pocketmq.ClusterConfig{Transport: over, ACL: shopACL(), Groups: brokers, Topics: map[string]int{"orders": 1, "salaries": 1}})
}

// sessionAs opens a session with the first broker.
func sessionAs(t *testing.T, c *pocketmq.Cluster, key acl.Credentials) protocol.Conn {
	conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Node: "probe", Addr: c.Broker("broker-a", 0).Addr(), Credentials: key})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, conn.Close()) })
	return protocol.FromBrokerConn(conn)
}

func positionOf(t *testing.T, sent *pocketmq.SendResult) int64 {
	_, position, err := message.ParseOffsetMsgID(sent.OffsetMsgID)
	require.NoError(t, err)
	return position
}

func TestAccessDenialsAreImmediateAndNameWhatIsMissing(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx, start := shop(t, over, groups("broker-a", "broker-b")...), t.Context(), time.Now()
		wrong := acl.NewCredentials("writer", "guess")
		for _, tc := range []struct {
			key         acl.Credentials
			topic, want string
		}{
			{acl.Credentials{}, "orders", `an unsigned request lacks PUB on topic "orders"`},
			{wrong, "orders", `account "writer" is unknown or its secret key is wrong, so it lacks PUB on topic "orders"`},
			{rig.KeyOf("stranger"), "orders", `account "stranger" is unknown or its secret key is wrong`},
			{rig.KeyOf("reader"), "orders", `account "reader" lacks PUB on topic "orders"`},
			{rig.KeyOf("app"), "salaries", `account "app" lacks PUB on topic "salaries"`},
			{rig.KeyOf("writer"), "absent", `account "writer" lacks PUB or SUB on topic "absent"`},
			{wrong, "new-1", `secret key is wrong`},
		} {
			_, err := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: tc.key}).Send(ctx, rig.Text(tc.topic, "x"))
			require.ErrorIs(t, err, pocketmq.ErrAccessDenied)
			assert.ErrorIs(t, err, pocketmq.ErrNoPermission)
			assert.ErrorContains(t, err, tc.want)
			assert.Equal(t, 1, strings.Count(err.Error(), protocol.RemarkAccessDenied), "one attempt: %v", err)
		}
		assert.Empty(t, mqtest.Messages(t, c, "orders"))
		_, err := c.Admin().Route(ctx, "absent")
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute, "a denied send creates no topic")
		_, err = rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("writer")}).Send(ctx, rig.Text("new-1", "x"))
		assert.NoError(t, err, "an allowed one does")
		assert.Less(t, time.Since(start), time.Second)
	})
}

func TestAccessDeniedConsumersReportIt(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, start := shop(t, over), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var got rig.Inbox
		for _, tc := range []struct {
			key          acl.Credentials
			group, topic string
		}{
			{acl.Credentials{}, "billing", "orders"},
			{acl.NewCredentials("reader", "guess"), "billing", "orders"},
			{acl.NewCredentials("reader", "guess"), "billing", "absent"},
			{rig.KeyOf("reader"), "hr", "orders"},
			{rig.KeyOf("reader"), "billing", "salaries"},
			{rig.KeyOf("reader"), "billing", "absent"},
		} {
			for kind, cfg := range map[string]pocketmq.ConsumerConfig{
				"push": {}, "orderly": {Orderly: true}, "pop": {Pop: true}, "assigned by the broker": {BrokerAssignment: true},
				"broadcast": {Model: pocketmq.Broadcasting, From: pocketmq.FromFirstOffset},
			} {
				cfg.Credentials, cfg.Group, cfg.Subscriptions, cfg.Handler = tc.key, tc.group, rig.All(tc.topic), got.Handler("")
				_, err := c.StartConsumer(ctx, cfg)
				assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "%s consumer, %+v", kind, tc)
			}
			_, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Credentials: tc.key, Group: tc.group, Subscriptions: rig.All(tc.topic)})
			assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "pull consumer, %+v", tc)
			_, err = c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Credentials: tc.key, Group: tc.group, Subscriptions: rig.All(tc.topic)})
			assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "simple consumer, %+v", tc)
			pull, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Credentials: tc.key, Group: tc.group})
			require.NoError(t, err)
			assert.ErrorIs(t, pull.Assign(ctx, rig.Queue(tc.topic, "broker-a", 0)), pocketmq.ErrAccessDenied, "assign, %+v", tc)
			assert.NoError(t, pull.Close())
		}
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "prices", ReadQueues: 1, Compacted: true}))
		_, err := c.StartTable(ctx, pocketmq.TableConfig{Topic: "prices", Credentials: rig.KeyOf("reader")})
		assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "table")
		_, err = c.Admin().Route(ctx, "%RETRY%hr")
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute, "a denied heartbeat creates no group")
		assert.Less(t, time.Since(start), time.Second)

		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Credentials: rig.KeyOf("reader"), Group: "billing", Subscriptions: rig.All("orders"), Handler: got.Handler("")})
		assert.ErrorIs(t, co.Subscribe(ctx, "salaries", pocketmq.Filter{}), pocketmq.ErrAccessDenied)
		time.Sleep(5 * time.Minute) // a broker expires a member whose heartbeats it denies
		mqtest.Publish(t, c, rig.Text("orders", "still"))
		time.Sleep(time.Second)
		assert.Equal(t, []string{"still"}, got.Bodies(), "a denied subscription does not disturb the others")
	})
}

func TestAccessLeastPrivilegeSufficesForEveryWayToConsume(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := shop(t, over)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("writer")})
		for i, cfg := range []pocketmq.ConsumerConfig{
			{}, {Orderly: true}, {Pop: true},
			{Group: "billing", Credentials: rig.KeyOf("reader"), Subscriptions: map[string]pocketmq.Filter{"orders": pocketmq.SQL(`a IS NULL OR a = 'é"\'`)}}, // escaped in JSON
			{Group: "devices", Credentials: rig.KeyOf("device"), Subscriptions: rig.All("%LMQ%mine"), LightParent: "orders"},
		} {
			if cfg.Group == "" {
				cfg.Group, cfg.Credentials, cfg.Subscriptions = "billing", rig.KeyOf("reader"), rig.All("orders")
			}
			var calls atomic.Int32
			cfg.From, cfg.MaxReconsume = pocketmq.FromEnd, 1
			cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { calls.Add(1); return errors.New("failed") }
			before := len(mqtest.DeadLetters(t, c, cfg.Group))
			co := rig.Consumer(t, c, cfg)
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("x"), Delay: time.Second, LightQueues: []string{"%LMQ%mine"}})
			require.NoError(t, err)
			time.Sleep(3 * time.Minute)
			assert.GreaterOrEqual(t, calls.Load(), int32(2), "case %d is retried", i)
			assert.Greater(t, len(mqtest.DeadLetters(t, c, cfg.Group)), before, "case %d", i)
			require.NoError(t, co.Close())
		}
	})
}

func TestAccessIsCheckedWhereARequestReachesAResourceIndirectly(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := shop(t, over), t.Context()
		sent := mqtest.Publish(t, c, rig.Text("orders", "public"), rig.Text("salaries", "private"),
			&pocketmq.Message{Topic: "salaries", Body: []byte("later"), DelayLevel: 18}, &pocketmq.Message{Topic: "salaries", Body: []byte("timer"), Delay: time.Hour})
		order, salary, delayed := positionOf(t, sent[0]), positionOf(t, sent[1]), positionOf(t, sent[2])
		hr := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("root"), Group: "tx", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
		open, err := hr.SendInTransaction(ctx, rig.Text("salaries", "open"), func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
		require.NoError(t, err)
		commit := func(topic string) protocol.Request {
			return &protocol.EndTransactionRequest{Topic: topic, ProducerGroup: "tx", Position: positionOf(t, open), TableIndex: open.QueueOffset, State: protocol.TransactionCommit}
		}
		send := func(topic, properties string) *protocol.SendMessageRequest {
			return &protocol.SendMessageRequest{Topic: topic, Properties: properties, Body: []byte("x")}
		}
		light := message.EncodeProperties(map[string]string{message.PropInnerMultiDispatch: "%LMQ%mine,%LMQ%theirs"})
		both := []message.Queue{rig.Queue("orders", "broker-a", 0), rig.Queue("salaries", "broker-a", 0)}
		receipt := protocol.Receipt{PopTime: time.Now(), Invisible: time.Minute, BrokerName: "broker-a"}
		member := func(group string, topics ...string) protocol.ConsumerData {
			d := protocol.ConsumerData{Group: group}
			for _, topic := range topics {
				d.Subscriptions = append(d.Subscriptions, protocol.SubscriptionOf(topic, "*", nil, nil, 1))
			}
			return d
		}
		pull := func(topic string) protocol.Request {
			return &protocol.PullMessageRequest{Group: "G", Topic: topic, MaxMessages: 1, HasExpression: true, Expression: "*"}
		}
		for account, requests := range map[string][]protocol.Request{
			"app": {
				&protocol.ViewMessageRequest{Position: salary},
				&protocol.ViewMessageRequest{Position: delayed},
				&protocol.QueryMessageRequest{Topic: "salaries", Key: sent[1].MsgID, Unique: true},
				&protocol.ConsumerSendMsgBackRequest{Group: "G", Position: salary},
				&protocol.ConsumerSendMsgBackRequest{Group: "G", Position: salary, Topic: "orders"},
				&protocol.ConsumerSendMsgBackRequest{Group: "hr", Position: order},
				&protocol.ConsumeMessageDirectlyRequest{Group: "G", ClientID: "me", MsgID: sent[1].OffsetMsgID},
				commit(""), commit("orders"),
				&protocol.RecallMessageRequest{Topic: "salaries", Handle: sent[3].RecallHandle},
				&protocol.SendReplyRequest{Message: *send("salaries", "")},
				send("%RETRY%hr", ""), send("%DLQ%hr", ""), send("rmq_sys_x", ""),
				pull("%RETRY%hr"), pull("%DLQ%hr"), pull(message.ScheduleTopic), pull(message.DiscardedTransactionTopic),
				&protocol.HeartbeatRequest{ClientID: "me", Consumers: []protocol.ConsumerData{member("G", "orders"), member("hr", "orders")}},
				&protocol.HeartbeatRequest{ClientID: "me", Consumers: []protocol.ConsumerData{member("G", "orders", "salaries")}},
				&protocol.UnregisterClientRequest{ClientID: "me", ConsumerGroup: "hr"},
				&protocol.LockQueuesRequest{Group: "G", ClientID: "me", Queues: both},
				&protocol.UnlockQueuesRequest{Group: "G", ClientID: "me", Queues: both},
				&protocol.BatchAckRequest{Acks: []protocol.Ack{{Group: "G", Topic: "orders", Receipt: receipt}, {Group: "G", Topic: "salaries", Receipt: receipt}}},
				&protocol.GetConsumeStatsRequest{Group: "hr"},
				&protocol.ReadReplicaRequest{}, &protocol.ReadBackupRequest{}, &protocol.ReadSnapshotRequest{},
				&protocol.GetAllConsumerOffsetRequest{},
				&protocol.DeleteTopicRequest{Topic: "orders"},
			},
			"writer": {
				send("orders", light),
				&protocol.SendMessageRequest{Topic: "orders", Batch: true, Body: message.AppendBatch(message.AppendBatch(nil, 0, []byte("x"), ""), 0, []byte("y"), light)},
				&protocol.SendMessageRequest{Topic: "absent", DefaultTopic: message.AutoCreateTopic, DefaultTopicQueues: 1, Body: []byte("x")},
				&protocol.ViewMessageRequest{Position: order},
			},
		} {
			conn := sessionAs(t, c, rig.KeyOf(account))
			for _, q := range requests {
				_, err := conn.Handle(ctx, q)
				assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "%s: %T%+v", account, q, q)
			}
		}

		// Properties that brokers use to redirect a message do not reach another topic.
		app := sessionAs(t, c, rig.KeyOf("app"))
		for _, extra := range []string{"DELAY\x011\x02", "TIMER_DELAY_SEC\x011\x02", ""} {
			_, _ = app.Handle(ctx, send("orders", "REAL_TOPIC\x01salaries\x02REAL_QID\x010\x02"+extra+"REAL_TOPIC\x01salaries\x02")) // refusing it is fine too
		}
		time.Sleep(5 * time.Second)
		assert.Len(t, mqtest.Messages(t, c, "salaries"), 1)

		_, err = app.Handle(ctx, &protocol.ViewMessageRequest{Position: order})
		assert.NoError(t, err)
		_, err = app.Handle(ctx, &protocol.QueryMessageRequest{Topic: "orders", Key: sent[0].MsgID, Unique: true})
		assert.NoError(t, err)
		_, err = sessionAs(t, c, rig.KeyOf("root")).Handle(ctx, commit(""))
		assert.NoError(t, err)
	})
}

func TestAccessTransactionChecksGoOnlyToProducersOfTheTopic(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := shop(t, over)
		var leaked atomic.Int32
		start := func(account string) *pocketmq.Producer {
			return rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf(account), CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				if account != "root" {
					leaked.Add(1)
				}
				return pocketmq.TransactionCommit, nil
			}})
		}
		_, err := start("writer").Send(t.Context(), rig.Text("orders", "connects"))
		require.NoError(t, err)
		root := start("root")
		for range 20 {
			_, err := root.SendInTransaction(t.Context(), rig.Text("salaries", "x"), func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
			require.NoError(t, err)
		}
		time.Sleep(2*time.Minute + time.Second)
		assert.Zero(t, leaked.Load())
		assert.Len(t, mqtest.Messages(t, c, "salaries"), 20)
	})
}

func TestAccessMembersAuthenticateThemselvesThroughAFailover(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := shop(t, over,
			pocketmq.BrokerGroup{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}},
			pocketmq.BrokerGroup{Name: "broker-b", Slaves: 1, Config: pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("writer"), SendTimeout: time.Minute})
		sendToBoth := func(topic string) {
			for _, broker := range []string{"broker-a", "broker-b"} {
				_, err := p.SendTo(t.Context(), rig.Queue(topic, broker, 0), rig.Text(topic, "x"))
				require.NoError(t, err)
			}
		}
		sendToBoth("orders")
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.AddNameServer(t.Context()))
		time.Sleep(15 * time.Second)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		_, err := p.Send(t.Context(), rig.Text("new-1", "x"))
		require.NoError(t, err)
		time.Sleep(35 * time.Second)
		sendToBoth("orders")
		sendToBoth("new-1")
		assert.Len(t, mqtest.Messages(t, c, "orders"), 4)
		assert.True(t, c.Broker("broker-a", 0).Status().Master.Connected)
	})
}

func TestAccessOnlyAdminAccountsRegisterAndReplicate(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		var log rig.LockedBuffer
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		nameServer := func(cfg pocketmq.NameServerConfig) string {
			cfg.Transport, cfg.Logger = over, logger
			s, err := pocketmq.NewNameServer(cfg)
			require.NoError(t, err)
			require.NoError(t, s.Start(ctx))
			t.Cleanup(func() { assert.NoError(t, s.Close()) })
			return s.Addr()
		}
		secured, open := nameServer(pocketmq.NameServerConfig{ACL: shopACL()}), nameServer(pocketmq.NameServerConfig{Name: "ns-1"})
		broker := func(cfg pocketmq.BrokerConfig) *pocketmq.Broker {
			cfg.Name, cfg.Dir, cfg.Transport, cfg.Logger, cfg.NameServers = "broker-a", t.TempDir(), over, logger, []string{open, secured}
			cfg.Topics, cfg.MinFreeBytes = map[string]int{"orders": 1}, -1
			b, err := pocketmq.NewBroker(cfg)
			require.NoError(t, err)
			require.NoError(t, b.Start(ctx))
			t.Cleanup(func() { assert.NoError(t, b.Close()) })
			return b
		}
		master := broker(pocketmq.BrokerConfig{ACL: shopACL()})
		conn, err := over.DialBroker(ctx, protocol.Dial{Addr: master.Addr(), Credentials: rig.KeyOf("writer")})
		require.NoError(t, err)
		defer conn.Close()
		_, err = conn.SendMessage(ctx, &protocol.SendMessageRequest{Topic: "orders", Body: []byte("x")})
		require.NoError(t, err)

		member := broker(pocketmq.BrokerConfig{ID: 1, ACL: shopACL()})
		denied := []*pocketmq.Broker{ // they find the master at the open name server
			broker(pocketmq.BrokerConfig{ID: 2}),
			broker(pocketmq.BrokerConfig{ID: 3, ACL: shopACL(), Credentials: rig.KeyOf("app")}),
			broker(pocketmq.BrokerConfig{ID: 4, ACL: shopACL(), Credentials: acl.NewCredentials("root", "s3cr3t-guess")}),
		}
		time.Sleep(20 * time.Second)
		assert.Equal(t, master.Status().WrittenPosition, member.Status().WrittenPosition)
		for _, b := range denied {
			assert.Zero(t, b.Status().WrittenPosition, "slave %d", b.ID())
		}
		assert.Len(t, master.Status().Slaves, 1)
		assert.ErrorIs(t, denied[1].Status().Master.Err, pocketmq.ErrAccessDenied)

		ns, err := over.DialNameServer(ctx, protocol.Dial{Addr: secured})
		require.NoError(t, err)
		defer ns.Close()
		route, err := protocol.Call(ctx, protocol.FromNameServerConn(ns), &protocol.GetRouteRequest{Topic: "orders"})
		require.NoError(t, err, "anyone may look up a route")
		assert.Equal(t, map[int64]string{0: master.Addr(), 1: member.Addr()}, route.Route.Brokers[0].Addrs)
		assert.Contains(t, log.String(), "request denied")
		assert.NotContains(t, log.String(), "s3cr3t")
	})
}

func TestAccessTheControllerIgnoresAnonymousStreams(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		var log rig.LockedBuffer
		rig.Run(t, pocketmq.ClusterConfig{
			Transport: over, ACL: shopACL(), Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1, Config: pocketmq.BrokerConfig{Failover: true}}},
		})
		addr := regexp.MustCompile(`controller started.* addr=(\S+)`).FindStringSubmatch(log.String())[1]
		stream, err := over.DialStream(t.Context(), protocol.Dial{Addr: addr})
		require.NoError(t, err)
		defer stream.Close()
		_, err = stream.Write([]byte("PMQAUTH0"))
		require.NoError(t, err)
		start := time.Now()
		answer, _ := io.ReadAll(stream) // a reset is as good as the end
		assert.Empty(t, answer)
		assert.Zero(t, time.Since(start))
	})
}

func TestAccessSecretsAreNeverPrinted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{ACL: shopACL(), Credentials: rig.KeyOf("members")}
		c := rig.Run(t, cfg)
		client := pocketmq.ProducerConfig{Credentials: acl.Credentials{AccessKey: "root", SecretKey: rig.KeyOf("root").SecretKey, SecurityToken: acl.NewSecret("s3cr3t")}}
		admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport(), Credentials: rig.KeyOf("root")})
		require.NoError(t, err)
		settings, err := protocol.Call(t.Context(), sessionAs(t, c, rig.KeyOf("nobody")), &protocol.GetBrokerConfigRequest{})
		require.NoError(t, err)
		hidden := struct{ unexported pocketmq.ProducerConfig }{client}
		for _, v := range []any{cfg, cfg.ACL, client, hidden, admin, c.Credentials(), c.Broker("broker-a", 0).Status(), settings} {
			var out bytes.Buffer
			for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q"} {
				fmt.Fprintf(&out, verb, v)
			}
			_ = json.NewEncoder(&out).Encode(v) // some have functions
			slog.New(slog.NewJSONHandler(&out, nil)).Info("", "v", v)
			assert.NotContains(t, out.String(), "s3cr3t")
		}
	})
}

func TestAccessConfigsAreChecked(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		users := shopACL()
		users.Accounts = slices.DeleteFunc(users.Accounts, func(a acl.Account) bool { return a.Admin })
		cluster := func(cfg pocketmq.ClusterConfig) error { _, err := pocketmq.StartCluster(t.Context(), cfg); return err }
		_, noAdmin := pocketmq.NewBroker(pocketmq.BrokerConfig{ACL: users})
		_, empty := pocketmq.NewNameServer(pocketmq.NameServerConfig{ACL: &acl.Config{}})
		_, noSecret := pocketmq.NewProducer(pocketmq.ProducerConfig{Credentials: acl.Credentials{AccessKey: "app"}})
		_, badNamespace := pocketmq.NewAdmin(pocketmq.AdminConfig{Namespace: "a%b"})
		for want, err := range map[string]error{
			"ACL has no admin account":             noAdmin,
			"Credentials: the secret key is empty": noSecret,
			`Namespace: illegal name: "a%b"`:       badNamespace,
			"there are no accounts":                empty,
			`account "app" of ACL is not an admin`: cluster(pocketmq.ClusterConfig{ACL: users, Credentials: rig.KeyOf("app")}),
			"Config.ACL is set by the cluster":     cluster(pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{ACL: users}}}}),
		} {
			assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
			assert.ErrorContains(t, err, want)
		}
	})
}
