package pocketmq_test

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func pushConsumerKinds() map[string]pocketmq.ConsumerConfig {
	return map[string]pocketmq.ConsumerConfig{
		"pulls":       {},
		"orderly":     {Orderly: true},
		"POP":         {Pop: true},
		"ordered POP": {Pop: true, Orderly: true},
		"lite":        {LiteTopics: true},
	}
}

func handlerVerdicts() map[string]func() error {
	return map[string]func() error{
		"nil":        func() error { return nil },
		"error":      func() error { return rig.ErrTrial },
		"RetryIn":    func() error { return pocketmq.RetryIn(rig.ErrTrial, 2*time.Second) },
		"DeadLetter": func() error { return pocketmq.DeadLetter(rig.ErrTrial) },
	}
}

// outcomeRig has a backlog in topic T for group G, whose handler gives one verdict for each first delivery.
type outcomeRig struct {
	t    *testing.T
	c    *pocketmq.Cluster
	kind pocketmq.ConsumerConfig
	sent int

	mu    sync.Mutex
	calls map[string]int // by body
}

func newOutcomeRig(t *testing.T, kind pocketmq.ConsumerConfig, messages int) *outcomeRig {
	r := &outcomeRig{t: t, kind: kind, sent: messages, calls: make(map[string]int)}
	broker := pocketmq.BrokerGroup{Name: "broker-a", Config: pocketmq.BrokerConfig{UpdatableKeys: []string{"brokerPermission"}}}
	r.c = rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{broker}, Topics: map[string]int{"T": 1}})
	p := rig.Producer(t, r.c, pocketmq.ProducerConfig{})
	for i := range messages {
		m := rig.Text("T", "%d", i)
		if kind.LiteTopics {
			m.LiteTopic = fmt.Sprint("name", i%2)
		}
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), m)))
	}
	return r
}

func (r *outcomeRig) consume(verdict func() error) {
	cfg := r.kind
	cfg.Group, cfg.Subscriptions = "G", rig.All("T")
	cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
		r.mu.Lock()
		for _, m := range msgs {
			r.calls[string(m.Body)]++
		}
		first := r.calls[string(msgs[0].Body)] == 1
		r.mu.Unlock()
		if first {
			return verdict()
		}
		return nil
	}
	rig.Consumer(r.t, r.c, cfg)
}

// mostCalls returns the largest number of handler calls for one message.
func (r *outcomeRig) mostCalls() (most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for n := range maps.Values(r.calls) {
		most = max(most, n)
	}
	return most
}

// requireFinished expects every message to end as its verdict demands.
func (r *outcomeRig) requireFinished(verdict string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Minute)
	defer cancel()
	require.NoError(r.t, r.c.WaitConsumed(ctx, "G"))
	time.Sleep(5 * time.Minute)
	calls := 1
	if verdict == "error" || verdict == "RetryIn" {
		calls = 2
	}
	want := make(map[string]int)
	for _, body := range rig.Numbers(r.sent) {
		want[body] = calls
	}
	r.mu.Lock()
	assert.Equal(r.t, want, r.calls)
	r.mu.Unlock()
	if verdict == "DeadLetter" {
		assert.ElementsMatch(r.t, rig.Numbers(r.sent), rig.BodiesOf(rig.QueueContent(r.t, r.c, rig.Queue("%DLQ%G", "broker-a", 0))))
	}
}

func (r *outcomeRig) refuse(code protocol.Code, err error) *pocketmq.FaultHandle {
	return r.c.Inject(pocketmq.Fault{Code: code, Err: err})
}

func forEachKindAndVerdict(t *testing.T, f func(t *testing.T, kind pocketmq.ConsumerConfig, name string, verdict func() error)) {
	for kindName, kind := range pushConsumerKinds() {
		for name, verdict := range handlerVerdicts() {
			t.Run(kindName+"/"+name, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) { f(t, kind, name, verdict) })
			})
		}
	}
}

// The disk refuses renewals too, so the receipts of POP expire meanwhile.
func TestAnOutcomeWaitsForAFullDisk(t *testing.T) {
	t.Parallel()
	forEachKindAndVerdict(t, func(t *testing.T, kind pocketmq.ConsumerConfig, name string, verdict func() error) {
		r := newOutcomeRig(t, kind, 6)
		var fill sync.Once
		r.consume(func() error {
			time.Sleep(time.Second)
			fill.Do(func() { assert.NoError(t, r.c.FullDisk("broker-a", 0, true)) })
			return verdict()
		})
		time.Sleep(5 * time.Minute)
		if retriesLocally := kind.Orderly && !kind.Pop && name != "DeadLetter"; !retriesLocally {
			assert.Equal(t, 1, r.mostCalls())
		}
		require.NoError(t, r.c.FullDisk("broker-a", 0, false))
		r.requireFinished(name)
	})
}

func TestARefusedDeadLetterNeverReturnsToAHandler(t *testing.T) {
	t.Parallel()
	for cause, refusal := range map[string]error{"no space": rig.NoSpace(), "another cause": protocol.Errorf(protocol.NoPermission, "refused")} {
		for name, kind := range pushConsumerKinds() {
			t.Run(cause+"/"+name, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					kind.BatchSize = 2
					r := newOutcomeRig(t, kind, 6)
					backs := r.refuse(protocol.CodeConsumerSendMsgBack, refusal)
					sends := r.refuse(protocol.CodeSendMessage, refusal)
					r.consume(handlerVerdicts()["DeadLetter"])
					if kind.Pop { // only renewals keep the messages from another member
						r.consume(handlerVerdicts()["DeadLetter"])
					}
					time.Sleep(10 * time.Minute)
					assert.Equal(t, 1, r.mostCalls())
					backs.Remove()
					sends.Remove()
					r.requireFinished("DeadLetter")
				})
			})
		}
	}
}

func TestWaitingOutcomesProbeAFullBrokerOncePerSecond(t *testing.T) {
	t.Parallel()
	for name, kind := range pushConsumerKinds() {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				if kind.Orderly {
					kind.Timings.OrderlySuspend = 10 * time.Millisecond
				}
				r := newOutcomeRig(t, kind, 300)
				backs := r.refuse(protocol.CodeConsumerSendMsgBack, rig.NoSpace())
				sends := r.refuse(protocol.CodeSendMessage, rig.NoSpace())
				r.consume(handlerVerdicts()["DeadLetter"])
				time.Sleep(10 * time.Second)
				before := backs.Hits()
				time.Sleep(time.Minute)
				assert.InDelta(t, 90, backs.Hits()-before, 35, "for one queue, or two lite topics")
				assert.Zero(t, sends.Hits(), "the body would not fit either")
				backs.Remove()
				time.Sleep(2 * time.Second)
				assert.Len(t, rig.QueueContent(t, r.c, rig.Queue("%DLQ%G", "broker-a", 0)), r.sent)
				r.requireFinished("DeadLetter")
			})
		})
	}
}

func TestWaitingOutcomesLeaveRoomForOtherQueues(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]pocketmq.ConsumerConfig{"pulls": {}, "orderly": {Orderly: true}, "POP": {Pop: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"bad": 1, "good": 1}})
				c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: rig.NoSpace()})
				c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Topic: "%RETRY%G", Err: rig.NoSpace()})
				var consumed atomic.Int64
				kind.Group, kind.Subscriptions, kind.Concurrency, kind.MaxCachedTotal = "G", rig.All("bad", "good"), 1, 64<<10
				kind.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
					if m.Topic == "bad" {
						return pocketmq.DeadLetter(rig.ErrTrial)
					}
					consumed.Add(1)
					return nil
				})
				rig.Consumer(t, c, kind)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				for _, topic := range []string{"bad", "good"} {
					for range 200 {
						require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text(topic, "%s", strings.Repeat("x", 1000)))))
					}
					time.Sleep(5 * time.Second)
				}
				assert.EqualValues(t, 200, consumed.Load())
			})
		})
	}
}

func TestWaitingOutcomesSlowThePopsOfTheirQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newOutcomeRig(t, pocketmq.ConsumerConfig{Pop: true, Concurrency: 2, MaxCached: 40}, 500)
		backs := r.refuse(protocol.CodeConsumerSendMsgBack, rig.NoSpace())
		r.refuse(protocol.CodeSendMessage, rig.NoSpace())
		var calls atomic.Int64
		r.consume(func() error {
			calls.Add(1)
			return pocketmq.DeadLetter(rig.ErrTrial)
		})
		time.Sleep(20 * time.Second)
		assert.InDelta(t, 70, calls.Load(), 20, "MaxCached, and then one pop per second")
		backs.Remove()
		r.requireFinished("DeadLetter")
	})
}

func TestAReadOnlyBrokerStoresTheOutcomesOfItsMessages(t *testing.T) {
	t.Parallel()
	forEachKindAndVerdict(t, func(t *testing.T, kind pocketmq.ConsumerConfig, name string, verdict func() error) {
		r := newOutcomeRig(t, kind, 3)
		require.NoError(t, r.c.Admin().UpdateBrokerSettings(t.Context(), r.c.Master("broker-a").Addr(), map[string]string{"brokerPermission": "4"}))
		backs := r.c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack})
		r.consume(verdict)
		r.requireFinished(name)
		assert.LessOrEqual(t, backs.Hits(), r.sent)
		if pulls := !kind.Pop && !kind.Orderly && !kind.LiteTopics; pulls && name == "error" {
			assert.Len(t, rig.QueueContent(t, r.c, rig.Queue("%RETRY%G", "broker-a", 0)), r.sent)
		}
	})
}
