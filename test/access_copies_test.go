package pocketmq_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/msgtrace"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// defaultsCluster has accounts that list no group. None but root may use the topic "salaries".
func defaultsCluster(t *testing.T, over pocketmq.Transport) *pocketmq.Cluster {
	type perms = map[string]acl.Perm
	accounts := []acl.Account{
		{AccessKey: "root", Admin: true},
		{AccessKey: "sample", DefaultTopic: acl.Deny, DefaultGroup: acl.Sub, Topics: perms{"orders": acl.Pub | acl.Sub}},
		{AccessKey: "open", DefaultTopic: acl.Pub | acl.Sub, DefaultGroup: acl.Sub, Topics: perms{"salaries": acl.Deny, "dev%bonus": acl.Deny}},
		{AccessKey: "wildcards", Topics: perms{"*": acl.Pub | acl.Sub, "%*": acl.Pub | acl.Sub, "salaries": acl.Deny}, Groups: perms{"*": acl.Sub}},
		{AccessKey: "device", DefaultGroup: acl.Sub, Topics: perms{"%LMQ%box": acl.Sub}},
		{AccessKey: "auditor", Groups: perms{"pay*": acl.Sub}, Topics: perms{message.TraceTopic: acl.Sub}},
	}
	for i := range accounts {
		accounts[i].SecretKey = rig.KeyOf(accounts[i].AccessKey).SecretKey
	}
	return rig.Run(t, pocketmq.ClusterConfig{
		Transport: over, ACL: &acl.Config{Accounts: accounts}, Topics: map[string]int{"orders": 1, "salaries": 1},
		Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1}),
	})
}

func alwaysFail(context.Context, []*pocketmq.MessageExt) error { return errors.New("failed") }

// spreadSecret leaves a copy or a trace of a message of "salaries" in every place that can hold
// one. Each contains "secret". It returns the topics among those places.
func spreadSecret(t *testing.T, c *pocketmq.Cluster) []string {
	ctx, root := t.Context(), rig.KeyOf("root")
	secret := func(m pocketmq.Message) *pocketmq.Message {
		m.Topic, m.Body, m.Keys = "salaries", []byte("secret"), []string{"secret"}
		return &m
	}
	undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: root, CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		return undecided(ctx)
	}})
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Credentials: root, Group: "payroll", Subscriptions: rig.All("salaries"), MaxReconsume: 1, Handler: alwaysFail})
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Credentials: root, Group: "secret", Subscriptions: rig.All("salaries"), Pop: true, Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		_, _ = p.Reply(ctx, msgs[0], &pocketmq.Message{Body: []byte("secret"), Keys: []string{"secret"}}) // only one is a request
		return nil
	}})
	_, err := p.Request(ctx, secret(pocketmq.Message{}))
	require.NoError(t, err)
	_, err = p.SendInTransaction(ctx, secret(pocketmq.Message{}), undecided)
	require.NoError(t, err)
	mqtest.Publish(t, c, secret(pocketmq.Message{LightQueues: []string{"%LMQ%payslips"}}), secret(pocketmq.Message{DelayLevel: 18}), secret(pocketmq.Message{Delay: time.Hour}),
		&pocketmq.Message{Topic: message.TraceTopic, Keys: []string{"secret"}, Body: []byte("secret")})
	time.Sleep(5 * time.Minute)
	_, err = p.SendInTransaction(ctx, secret(pocketmq.Message{}), undecided)
	require.NoError(t, err)
	return []string{"salaries", "%RETRY%payroll", "%DLQ%payroll", "%LMQ%payslips", "DefaultCluster_REPLY_TOPIC", message.TraceTopic, message.DiscardedTransactionTopic}
}

func TestAccessDefaultsOpenNoCopyOfADeniedTopic(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := defaultsCluster(t, over), t.Context()
		topics := spreadSecret(t, c)
		reads := func(topic, group string) []protocol.Request {
			return []protocol.Request{
				&protocol.PullMessageRequest{Group: group, Topic: topic, MaxMessages: 32, HasExpression: true, Expression: "*"},
				&protocol.PeekMessageRequest{Group: group, Topic: topic, MaxMessages: 32},
				&protocol.PopMessageRequest{Group: group, Topic: topic, MaxMessages: 32, Invisible: time.Minute},
				&protocol.QueryMessageRequest{Topic: topic, Key: "secret", MaxMessages: 32, To: time.Now().Add(time.Hour)},
			}
		}
		leaks := func(resp any) bool { return bytes.Contains(fmt.Appendf(nil, "%s", resp), []byte("secret")) }
		root := sessionAs(t, c, rig.KeyOf("root"))
		for _, topic := range topics {
			resp, err := root.Handle(ctx, reads(topic, "root")[0])
			require.NoError(t, err, topic)
			require.True(t, leaks(resp), "%s holds a copy", topic)
		}
		var positions []int64 // of every record with the secret, pending ones and the broker's own included
		for position := range c.Broker("broker-a", 0).Status().WrittenPosition + 1 {
			if resp, err := root.Handle(ctx, &protocol.ViewMessageRequest{Position: position}); err == nil && leaks(resp) {
				positions = append(positions, position)
			}
		}
		require.Greater(t, len(positions), len(topics))

		for _, account := range []string{"sample", "open", "wildcards", "device"} {
			conn := sessionAs(t, c, rig.KeyOf(account))
			requests := []protocol.Request{&protocol.SendMessageRequest{Topic: "%DLQ%payroll", Body: []byte("x")}}
			if account == "open" || account == "wildcards" { // they have an entry that denies the topic
				requests = append(requests, &protocol.SendMessageRequest{
					Topic: "%RETRY%payroll", Body: []byte("x"), Properties: message.EncodeProperties(map[string]string{message.PropRetryTopic: "salaries"}),
				})
			}
			for _, position := range positions {
				requests = append(requests, &protocol.ViewMessageRequest{Position: position}, &protocol.ConsumerSendMsgBackRequest{Group: account, Position: position})
			}
			for _, q := range requests {
				_, err := conn.Handle(ctx, q)
				assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "%s: %T%+v", account, q, q)
			}
			for _, topic := range append(topics, message.ScheduleTopic) {
				for _, q := range reads(topic, account) {
					resp, _ := conn.Handle(ctx, q)
					assert.False(t, leaks(resp), "%s: %T%+v", account, q, q)
				}
			}
		}

		auditor := sessionAs(t, c, rig.KeyOf("auditor"))
		for _, topic := range []string{"%RETRY%payroll", "%DLQ%payroll", message.TraceTopic} {
			resp, err := auditor.Handle(ctx, reads(topic, "payroll")[0])
			require.NoError(t, err, topic)
			assert.True(t, leaks(resp), "an entry opens %s", topic)
		}
		_, err := auditor.Handle(ctx, &protocol.SendMessageRequest{Topic: "%DLQ%payroll", Body: []byte("x")})
		assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, "a group's entry only reads its dead letters")
	})
}

func TestAccessDefaultsSufficeForRetriesRepliesAndTraces(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := defaultsCluster(t, over), t.Context()
		ways := map[string]pocketmq.ConsumerConfig{
			"push": {}, "orderly": {Orderly: true}, "pop": {Pop: true},
			"light":  {Credentials: rig.KeyOf("open"), Subscriptions: rig.All("%LMQ%box"), LightParent: "orders"},
			"device": {Credentials: rig.KeyOf("device"), Subscriptions: rig.All("%LMQ%box"), LightParent: "orders"},
		}
		for group, cfg := range ways {
			if cfg.Subscriptions == nil {
				cfg.Credentials, cfg.Subscriptions = rig.KeyOf("sample"), rig.All("orders")
			}
			cfg.Group, cfg.MaxReconsume, cfg.Handler = group, 2, alwaysFail
			rig.Consumer(t, c, cfg)
		}
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("x"), LightQueues: []string{"%LMQ%box"}})
		time.Sleep(time.Minute)
		for group := range ways {
			assert.Len(t, mqtest.DeadLetters(t, c, group), 1, group)
		}

		plain := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("open")})
		tracer, err := msgtrace.New(plain, msgtrace.Config{})
		require.NoError(t, err)
		defer tracer.Shutdown(ctx)
		var request *pocketmq.MessageExt
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Credentials: rig.KeyOf("open"), Group: "server", Subscriptions: rig.All("orders"), From: pocketmq.FromEnd,
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				request = msgs[0]
				_, err := plain.Reply(ctx, request, &pocketmq.Message{Body: []byte("answer")})
				return err
			}})
		traced := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("open"), Interceptors: []pocketmq.SendInterceptor{tracer.Send}})
		_, err = traced.Request(ctx, rig.Text("orders", "?"))
		require.NoError(t, err)
		mqtest.WaitMessages(t, c, message.TraceTopic, 1)

		props := map[string]string{message.PropMsgType: "reply", message.PropReplyToClient: request.Property(message.PropReplyToClient)}
		_, err = sessionAs(t, c, rig.KeyOf("sample")).Handle(ctx, &protocol.SendReplyRequest{Message: protocol.SendMessageRequest{Topic: "orders", Properties: message.EncodeProperties(props)}})
		assert.ErrorContains(t, err, `lacks PUB on topic "DefaultCluster_REPLY_TOPIC"`)
	})
}

func TestAccessRetryOfARevokedTopicBlocksNoOthers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := defaultsCluster(t, pocketmq.InMemory())
		cfg := pocketmq.ConsumerConfig{Credentials: rig.KeyOf("root"), Group: "G", Subscriptions: rig.All("salaries"), MaxReconsume: 2, Handler: alwaysFail}
		co := rig.Consumer(t, c, cfg)
		mqtest.Publish(t, c, rig.Text("salaries", "old"))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		cfg.Credentials, cfg.Subscriptions = rig.KeyOf("sample"), rig.All("orders")
		rig.Consumer(t, c, cfg)
		mqtest.Publish(t, c, rig.Text("orders", "new"))
		time.Sleep(2 * time.Minute)
		assert.Len(t, mqtest.DeadLetters(t, c, "G"), 2)
	})
}

func TestAccessDenialHoldsForAMemberAndForARetryWithoutItsNamespace(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := defaultsCluster(t, pocketmq.InMemory())
		for group, origin := range map[string]string{"G": "salaries", "dev%G": "bonus"} {
			_, err := sessionAs(t, c, rig.KeyOf("root")).Handle(t.Context(), &protocol.SendMessageRequest{
				Topic: message.RetryTopic(group), Body: []byte("x"), Properties: message.EncodeProperties(map[string]string{message.PropRetryTopic: origin}),
			})
			require.NoError(t, err)
			var in rig.Inbox
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Credentials: rig.KeyOf("open"), Group: group, Subscriptions: rig.All("orders"), From: pocketmq.FromFirstOffset, Handler: in.Handler("")})
			time.Sleep(time.Minute)
			assert.Len(t, mqtest.Messages(t, c, message.RetryTopic(group)), 1)
			assert.Empty(t, in.Bodies(), group)
		}
	})
}
