package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	unreadLimit = 4 << 20
	unreadBody  = 16 << 10
)

// unreadRig is a durable broker with a small MaxBytes and the topics T and U.
type unreadRig struct {
	t       *testing.T
	c       *pocketmq.Cluster
	p       *pocketmq.Producer
	events  eventLog
	handled atomic.Int64
}

func newUnreadRig(t *testing.T, changes ...func(*pocketmq.BrokerConfig)) *unreadRig {
	r := &unreadRig{t: t}
	broker := pocketmq.BrokerConfig{MaxBytes: unreadLimit}
	for _, change := range changes {
		change(&broker)
	}
	r.c = run(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 2, "U": 1}, OnEvent: r.events.add,
		Groups: pair(0, broker),
	})
	r.p = producer(t, r.c, pocketmq.ProducerConfig{Group: "P",
		CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
	return r
}

// withBody returns m for topic T, with a body that does not compress.
func withBody(m pocketmq.Message) *pocketmq.Message {
	m.Topic, m.Body = "T", make([]byte, unreadBody)
	_, _ = rand.Read(m.Body)
	return &m
}

func (r *unreadRig) send(n int, m pocketmq.Message) {
	for range n {
		require.NoError(r.t, second(r.p.Send(r.t.Context(), withBody(m))))
	}
}

// pass sends more than the limit, at a pace that lets the broker free what is consumed.
func (r *unreadRig) pass(m pocketmq.Message) {
	for range 5 * unreadLimit / 4 / unreadBody {
		r.send(1, m)
		time.Sleep(time.Second)
	}
	assert.Empty(r.t, eventsOf[pocketmq.UnconsumedDeleted](&r.events))
}

func (r *unreadRig) consume(cfg pocketmq.ConsumerConfig) *pocketmq.Consumer {
	if cfg.Subscriptions == nil {
		cfg.Subscriptions = all("T")
	}
	cfg.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
		r.handled.Add(1)
		return nil
	})
	return consumer(r.t, r.c, cfg)
}

func (r *unreadRig) requireConsumed(group string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Minute)
	defer cancel()
	require.NoError(r.t, r.c.WaitConsumed(ctx, group))
}

// drain runs a consumer until its group has no lag, and returns the number of its messages.
func (r *unreadRig) drain(cfg pocketmq.ConsumerConfig) int64 {
	before := r.handled.Load()
	co := r.consume(cfg)
	time.Sleep(10 * time.Second)
	r.requireConsumed(cfg.Group)
	require.NoError(r.t, co.Shutdown(r.t.Context()))
	return r.handled.Load() - before
}

func TestAGroupKeepsOnlyWhatItReadsAfterAChangeOfLiteTopics(t *testing.T) {
	t.Parallel()
	for name, ordinary := range map[string]pocketmq.ConsumerConfig{"pulls": {Group: "G"}, "POP": {Group: "G", Pop: true}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newUnreadRig(t)
				lite, named := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}, pocketmq.Message{LiteTopic: "a"}
				r.send(3, named)
				require.EqualValues(t, 3, r.drain(lite))

				co := r.consume(ordinary)
				r.pass(named)
				r.requireConsumed("G")
				require.NoError(t, co.Shutdown(t.Context()))

				r.send(5, pocketmq.Message{LiteTopic: "waiting"})
				other := r.consume(pocketmq.ConsumerConfig{Group: "other", Subscriptions: all("U")})
				for range 5 * unreadLimit / 4 / unreadBody { // the log moves on
					m := withBody(pocketmq.Message{})
					m.Topic = "U"
					require.NoError(t, second(r.p.Send(t.Context(), m)))
					time.Sleep(time.Second)
				}
				require.NoError(t, other.Shutdown(t.Context()))

				r.handled.Store(0)
				r.consume(lite)
				time.Sleep(10 * time.Second)
				assert.EqualValues(t, 5, r.handled.Load(), "what the ordinary consumer has left")
				r.pass(named)
				r.requireConsumed("G")
			})
		})
	}
}

func TestAGroupThatReturnsToLiteTopicsKeepsItsMessagesWithoutAName(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newUnreadRig(t)
		lite, ordinary := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}, pocketmq.ConsumerConfig{Group: "G"}
		r.send(1, pocketmq.Message{LiteTopic: "a"})
		r.drain(lite)
		r.drain(ordinary)
		r.send(1, pocketmq.Message{})
		co := r.consume(lite)
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Minute}))
		time.Sleep(30 * time.Minute)
		require.NoError(t, co.Shutdown(t.Context()))
		assert.EqualValues(t, 1, r.drain(ordinary))
	})
}

func TestARefusedConsumerLeavesNoSubscription(t *testing.T) {
	t.Parallel()
	lite := pocketmq.ConsumerConfig{Group: "lite", Subscriptions: all("T"), LiteTopics: true, Handler: new(inbox).handler("")}
	for name, refuse := range map[string]func(*unreadRig) error{
		"a message has no name": func(r *unreadRig) error {
			r.send(1, pocketmq.Message{})
			return second(r.c.StartConsumer(r.t.Context(), lite))
		},
		"the group has another parent": func(r *unreadRig) error {
			r.drain(pocketmq.ConsumerConfig{Group: "lite", Subscriptions: all("U"), LiteTopics: true})
			return second(r.c.StartConsumer(r.t.Context(), lite))
		},
		"a filter is refused": func(r *unreadRig) error {
			cfg := pocketmq.ConsumerConfig{Group: "sql", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("a > 1")}, Handler: lite.Handler}
			r.c.Inject(pocketmq.Fault{Code: protocol.CodeCheckClientConfig, Err: protocol.Errorf(protocol.SubscriptionParseFailed, "refused")})
			return second(r.c.StartConsumer(r.t.Context(), cfg))
		},
		"a second topic": func(r *unreadRig) error {
			co := r.consume(pocketmq.ConsumerConfig{Group: "lite", Subscriptions: all("U"), LiteTopics: true})
			return co.Subscribe(r.t.Context(), "T", pocketmq.Filter{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newUnreadRig(t)
				require.Error(t, refuse(r))
				r.consume(pocketmq.ConsumerConfig{Group: "G"})
				r.pass(pocketmq.Message{})
			})
		})
	}
}

func TestALiteConsumerThatOneBrokerRefusesBindsNoOther(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		p := producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, second(p.SendTo(t.Context(), queue("T", "b", 0), text("T", "unnamed"))))
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true, Handler: new(inbox).handler("")}
		require.ErrorContains(t, second(c.StartConsumer(t.Context(), cfg)), "has messages without a lite topic")
		assert.NoError(t, second(p.SendTo(t.Context(), queue("T", "a", 0), text("T", "unnamed"))))
	})
}

func TestAParentKeepsOnlyWhatItsLightQueuesKeep(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newUnreadRig(t)
		const read, unread = "%LMQ%read", "%LMQ%unread"
		r.send(2, pocketmq.Message{Tag: "kept"})
		r.send(3, pocketmq.Message{Tag: "kept", LightQueues: []string{unread}})
		r.send(4, pocketmq.Message{Tag: "kept", LightQueues: []string{read, unread}})
		r.consume(pocketmq.ConsumerConfig{Group: "reader", LightParent: "T", Subscriptions: all(read)})
		r.pass(pocketmq.Message{LightQueues: []string{read}})
		require.NoError(t, r.c.Kill("broker-a", 0))
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		r.pass(pocketmq.Message{LightQueues: []string{read}})

		var in inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "first", Subscriptions: all("T"), Handler: in.handler("")})
		r.requireConsumed("first")
		kept := 0
		for _, a := range in.arrivals() {
			if a.msg.Tag == "kept" {
				kept++
			}
		}
		assert.Equal(t, 9, kept, "for the first subscription of the parent")
		assert.EqualValues(t, 7, r.drain(pocketmq.ConsumerConfig{Group: "late", LightParent: "T", Subscriptions: all(unread)}))
	})
}

func TestFinishedLiteTopicsYieldTheirSpace(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newUnreadRig(t)
		r.consume(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true})
		ballast := filepath.Join(r.c.Master("broker-a").Dir(), "ballast") // it leaves room for about 1,000 names
		require.NoError(t, os.WriteFile(ballast, make([]byte, 2400<<10), 0o600))
		const names = 2000
		refusals := 0
		for sent := 0; sent < names; time.Sleep(10 * time.Millisecond) {
			_, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprintf("order-%032d", sent), Body: []byte("x")})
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
		r.requireConsumed("G")
		assert.EqualValues(t, names, r.handled.Load())
	})
}

func TestAFullBrokerNamesWhatHoldsTheMostBytes(t *testing.T) {
	t.Parallel()
	plain := func(r *unreadRig) error { return second(r.p.Send(r.t.Context(), withBody(pocketmq.Message{}))) }
	failing := func(verdict func() error) func(*unreadRig) {
		return func(r *unreadRig) {
			handler := func(context.Context, []*pocketmq.MessageExt) error { return verdict() }
			consumer(r.t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: handler})
		}
	}
	for name, tc := range map[string]struct {
		prepare       func(*unreadRig)
		send          func(*unreadRig) error
		want, command string
	}{
		"no subscription": {send: plain, command: "pocketmq topic delete", want: `messages of topic T, which has no subscription: .*Admin.DeleteTopic`},
		"a backlog": {
			prepare: func(r *unreadRig) { require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), "G", "T")) },
			send:    plain, command: "pocketmq group reset", want: `messages of topic T for consumer group G, which has no consumer: .*Admin.SkipBacklog`,
		},
		"dead letters": {
			prepare: failing(func() error { return pocketmq.DeadLetter(errTrial) }),
			send:    plain, command: "pocketmq group delete-dead-letters", want: `dead letters of consumer group G: .*Admin.DeleteDeadLetters`,
		},
		"retries": {
			prepare: failing(func() error { return pocketmq.RetryIn(errTrial, time.Hour) }),
			send:    plain, command: "pocketmq group delete", want: `waiting retries of consumer group G, which failed with .*: .*Admin.DeleteGroup`,
		},
		"retries in a delay level": {
			prepare: failing(func() error { return pocketmq.RetryAfter(errTrial, 18) }),
			send:    plain, command: "pocketmq group delete", want: `waiting retries of consumer group G, which failed with .*: .*Admin.DeleteGroup`,
		},
		"timers": {
			send: func(r *unreadRig) error {
				return second(r.p.Send(r.t.Context(), withBody(pocketmq.Message{Delay: time.Hour})))
			},
			command: "pocketmq topic delete", want: `scheduled messages of topic T: .*Admin.DeleteTopic`,
		},
		"delay levels": {
			send: func(r *unreadRig) error {
				return second(r.p.Send(r.t.Context(), withBody(pocketmq.Message{DelayLevel: 18})))
			},
			command: "pocketmq topic delete", want: `scheduled messages of topic T: .*Admin.DeleteTopic`,
		},
		"transactions": {
			send: func(r *unreadRig) error {
				unknown := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
				return second(r.p.SendInTransaction(r.t.Context(), withBody(pocketmq.Message{}), unknown))
			},
			command: "pocketmq query transactions", want: `open transactions of topic T: .*Admin.OpenTransactions`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newUnreadRig(t)
				for range 400 { // more messages than T will hold
					require.NoError(t, second(r.p.Send(t.Context(), text("U", "small"))))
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
