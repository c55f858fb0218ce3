package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAGroupKeepsOnlyWhatItReadsAfterAChangeOfLiteTopics(t *testing.T) {
	t.Parallel()
	for name, ordinary := range map[string]pocketmq.ConsumerConfig{"pulls": {Group: "G"}, "POP": {Group: "G", Pop: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewUnreadBroker(t)
				lite, named := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}, pocketmq.Message{LiteTopic: "a"}
				r.Send(3, named)
				require.EqualValues(t, 3, r.Drain(lite))

				co := r.Consume(ordinary)
				r.Pass(named)
				r.RequireConsumed("G")
				require.NoError(t, co.Shutdown(t.Context()))

				r.Send(5, pocketmq.Message{LiteTopic: "waiting"})
				other := r.Consume(pocketmq.ConsumerConfig{Group: "other", Subscriptions: rig.All("U")})
				for range 5 * rig.UnreadLimit / 4 / rig.UnreadBody { // the log moves on
					m := rig.WithBody(pocketmq.Message{})
					m.Topic = "U"
					require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), m)))
					time.Sleep(time.Second)
				}
				require.NoError(t, other.Shutdown(t.Context()))

				r.Handled.Store(0)
				r.Consume(lite)
				time.Sleep(10 * time.Second)
				assert.EqualValues(t, 5, r.Handled.Load(), "what the ordinary consumer has left")
				r.Pass(named)
				r.RequireConsumed("G")
			})
		})
	}
}

func TestAGroupThatReturnsToLiteTopicsKeepsItsMessagesWithoutAName(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		lite, ordinary := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}, pocketmq.ConsumerConfig{Group: "G"}
		r.Send(1, pocketmq.Message{LiteTopic: "a"})
		r.Drain(lite)
		r.Drain(ordinary)
		r.Send(1, pocketmq.Message{})
		co := r.Consume(lite)
		require.NoError(t, r.Cluster.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Minute}))
		time.Sleep(30 * time.Minute)
		require.NoError(t, co.Shutdown(t.Context()))
		assert.EqualValues(t, 1, r.Drain(ordinary))
	})
}

func TestARefusedConsumerLeavesNoSubscription(t *testing.T) {
	t.Parallel()
	lite := pocketmq.ConsumerConfig{Group: "lite", Subscriptions: rig.All("T"), LiteTopics: true, Handler: new(rig.Inbox).Handler("")}
	for name, refuse := range map[string]func(*rig.UnreadBroker) error{
		"a message has no name": func(r *rig.UnreadBroker) error {
			r.Send(1, pocketmq.Message{})
			return rig.ErrorOf(r.Cluster.StartConsumer(r.T.Context(), lite))
		},
		"the group has another parent": func(r *rig.UnreadBroker) error {
			r.Drain(pocketmq.ConsumerConfig{Group: "lite", Subscriptions: rig.All("U"), LiteTopics: true})
			return rig.ErrorOf(r.Cluster.StartConsumer(r.T.Context(), lite))
		},
		"a filter is refused": func(r *rig.UnreadBroker) error {
			cfg := pocketmq.ConsumerConfig{Group: "sql", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("a > 1")}, Handler: lite.Handler}
			r.Cluster.Inject(pocketmq.Fault{Code: protocol.CodeCheckClientConfig, Err: protocol.Errorf(protocol.SubscriptionParseFailed, "refused")})
			return rig.ErrorOf(r.Cluster.StartConsumer(r.T.Context(), cfg))
		},
		"a second topic": func(r *rig.UnreadBroker) error {
			co := r.Consume(pocketmq.ConsumerConfig{Group: "lite", Subscriptions: rig.All("U"), LiteTopics: true})
			return co.Subscribe(r.T.Context(), "T", pocketmq.Filter{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewUnreadBroker(t)
				require.Error(t, refuse(r))
				r.Consume(pocketmq.ConsumerConfig{Group: "G"})
				r.Pass(pocketmq.Message{})
			})
		})
	}
}

func TestALiteConsumerThatOneBrokerRefusesBindsNoOther(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, rig.ErrorOf(p.SendTo(t.Context(), rig.Queue("T", "b", 0), rig.Text("T", "unnamed"))))
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true, Handler: new(rig.Inbox).Handler("")}
		require.ErrorContains(t, rig.ErrorOf(c.StartConsumer(t.Context(), cfg)), "has messages without a lite topic")
		assert.NoError(t, rig.ErrorOf(p.SendTo(t.Context(), rig.Queue("T", "a", 0), rig.Text("T", "unnamed"))))
	})
}

func TestAParentKeepsOnlyWhatItsLightQueuesKeep(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		const read, unread = "%LMQ%read", "%LMQ%unread"
		r.Send(2, pocketmq.Message{Tag: "kept"})
		r.Send(3, pocketmq.Message{Tag: "kept", LightQueues: []string{unread}})
		r.Send(4, pocketmq.Message{Tag: "kept", LightQueues: []string{read, unread}})
		r.Consume(pocketmq.ConsumerConfig{Group: "reader", LightParent: "T", Subscriptions: rig.All(read)})
		r.Pass(pocketmq.Message{LightQueues: []string{read}})
		require.NoError(t, r.Cluster.Kill("broker-a", 0))
		require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		r.Pass(pocketmq.Message{LightQueues: []string{read}})

		var in rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "first", Subscriptions: rig.All("T"), Handler: in.Handler("")})
		r.RequireConsumed("first")
		kept := 0
		for _, a := range in.Arrivals() {
			if a.Msg.Tag == "kept" {
				kept++
			}
		}
		assert.Equal(t, 9, kept, "for the first subscription of the parent")
		assert.EqualValues(t, 7, r.Drain(pocketmq.ConsumerConfig{Group: "late", LightParent: "T", Subscriptions: rig.All(unread)}))
	})
}

func TestFinishedLiteTopicsYieldTheirSpace(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		r.Consume(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		ballast := filepath.Join(r.Cluster.Master("broker-a").Dir(), "ballast") // it leaves room for about 1,000 names
		require.NoError(t, os.WriteFile(ballast, make([]byte, 2400<<10), 0o600))
		const names = 2000
		refusals := 0
		for sent := 0; sent < names; time.Sleep(10 * time.Millisecond) {
			_, err := r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprintf("order-%032d", sent), Body: []byte("x")})
			if err == nil {
				sent++
				continue
			}
			require.ErrorIs(t, err, pocketmq.ErrDiskFull)
			assert.ErrorContains(t, err, "LiteExpiration")
			refusals++
			require.Less(t, refusals, 60, "after %d names: %v", sent, err)
			time.Sleep(time.Second)
		}
		r.RequireConsumed("G")
		assert.EqualValues(t, names, r.Handled.Load())
	})
}

func TestAFullBrokerNamesWhatHoldsTheMostBytes(t *testing.T) {
	t.Parallel()
	plain := func(r *rig.UnreadBroker) error {
		return rig.ErrorOf(r.Producer.Send(r.T.Context(), rig.WithBody(pocketmq.Message{})))
	}
	failing := func(verdict func() error) func(*rig.UnreadBroker) {
		return func(r *rig.UnreadBroker) {
			handler := func(context.Context, []*pocketmq.MessageExt) error { return verdict() }
			rig.Consumer(r.T, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: handler})
		}
	}
	for name, tc := range map[string]struct {
		prepare       func(*rig.UnreadBroker)
		send          func(*rig.UnreadBroker) error
		want, command string
	}{
		"no subscription": {send: plain, command: "pocketmq topic delete", want: `messages of topic T, which has no subscription: .*Admin.DeleteTopic`},
		"a backlog": {
			prepare: func(r *rig.UnreadBroker) {
				require.NoError(r.T, r.Cluster.Admin().CreateSubscription(r.T.Context(), "G", "T"))
			},
			send: plain, command: "pocketmq group reset", want: `messages of topic T for consumer group G, which has no consumer: .*Admin.SkipBacklog`,
		},
		"dead letters": {
			prepare: failing(func() error { return pocketmq.DeadLetter(rig.ErrTrial) }),
			send:    plain, command: "pocketmq group delete-dead-letters", want: `dead letters of consumer group G: .*Admin.DeleteDeadLetters`,
		},
		"retries": {
			prepare: failing(func() error { return pocketmq.RetryIn(rig.ErrTrial, time.Hour) }),
			send:    plain, command: "pocketmq group delete", want: `waiting retries of consumer group G, which failed with .*: .*Admin.DeleteGroup`,
		},
		"retries in a delay level": {
			prepare: failing(func() error { return pocketmq.RetryAfter(rig.ErrTrial, 18) }),
			send:    plain, command: "pocketmq group delete", want: `waiting retries of consumer group G, which failed with .*: .*Admin.DeleteGroup`,
		},
		"timers": {
			send: func(r *rig.UnreadBroker) error {
				return rig.ErrorOf(r.Producer.Send(r.T.Context(), rig.WithBody(pocketmq.Message{Delay: time.Hour})))
			},
			command: "pocketmq topic delete", want: `scheduled messages of topic T: .*Admin.DeleteTopic`,
		},
		"delay levels": {
			send: func(r *rig.UnreadBroker) error {
				return rig.ErrorOf(r.Producer.Send(r.T.Context(), rig.WithBody(pocketmq.Message{DelayLevel: 18})))
			},
			command: "pocketmq topic delete", want: `scheduled messages of topic T: .*Admin.DeleteTopic`,
		},
		"transactions": {
			send: func(r *rig.UnreadBroker) error {
				unknown := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
				return rig.ErrorOf(r.Producer.SendInTransaction(r.T.Context(), rig.WithBody(pocketmq.Message{}), unknown))
			},
			command: "pocketmq query transactions", want: `open transactions of topic T: .*Admin.OpenTransactions`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewUnreadBroker(t)
				for range 400 { // more messages than T will hold
					require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), rig.Text("U", "small"))))
				}
				if tc.prepare != nil {
					tc.prepare(r)
				}
				var err error
				for ; err == nil; time.Sleep(500 * time.Millisecond) {
					err = tc.send(r)
				}
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				assert.Regexp(t, tc.want, err.Error())
				assert.Contains(t, advice.ReplaceGoNames(err.Error()), tc.command)
				assert.InDelta(t, 2000, offeredKiB(t, err.Error()), 1500)
			})
		})
	}
}
