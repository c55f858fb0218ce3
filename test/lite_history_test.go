package pocketmq_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const (
	liteHistoryRounds = 6
	// liteHistoryInvisible outlasts every fault, so a running handler keeps its lite topic.
	liteHistoryInvisible = 3 * time.Minute
)

// TestLiteHistories has push consumers read many lite topics from a durable broker or a group with
// failover. Brokers lose power and members crash while pops and acknowledgements wait for the disk.
// No lite topic may be in two handlers, or out of order. Every fourth seed only closes members, and
// also checks that nothing is repeated and that only failures use up attempts.
func TestLiteHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(4, 50)), func(t *testing.T, rec *testenv.Run) {
		h := startLiteHistory(t, rec)
		for range liteHistoryRounds {
			var senders sync.WaitGroup
			h.sendBurst(&senders)
			h.awaitCalls(1 + h.rng.IntN(150))
			time.Sleep(time.Duration(h.rng.Int64N(int64(4 * diskTime))))
			h.fault()
			senders.Wait()
		}
		mqtest.WaitConsumed(t, h.c, "G")
		h.check()
	})
}

type liteHistory struct {
	t       *testing.T
	rec     *testenv.Run
	rng     *rand.Rand // of the test's goroutine
	c       *pocketmq.Cluster
	p       *pocketmq.Producer
	brokers int64
	members []*pocketmq.Consumer
	gentle  bool          // no fault loses a request or a response
	called  chan struct{} // unbuffered; a handler call signals a waiting test

	mu         sync.Mutex // guards the rest, and the keys' fields
	handlerRng *rand.Rand
	keys       map[string]*liteKey
}

// liteKey is what the history knows about one lite topic.
type liteKey struct {
	sent     []string // bodies of the acknowledged sends
	running  bool
	repeats  int64 // the offset of the latest call; a lost acknowledgement repeats no earlier one
	next     int64 // the first offset that no handler has finished
	failures int   // of that message
	finished []string
}

func startLiteHistory(t *testing.T, rec *testenv.Run) *liteHistory {
	h := &liteHistory{
		t: t, rec: rec, rng: rand.New(rand.NewPCG(rec.Seed, 0)), handlerRng: rand.New(rand.NewPCG(rec.Seed, 1)),
		gentle: rec.Seed%4 == 0, called: make(chan struct{}), keys: make(map[string]*liteKey),
	}
	cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 2}, Logger: rec.Logger()}
	h.brokers = 1
	if rec.Seed%3 == 0 {
		cfg.Groups, h.brokers = rig.Trio(), 3
	}
	h.c = rig.Run(t, cfg)
	rig.AwaitGroup(t, h.c)
	for id := range h.brokers {
		require.NoError(t, h.c.SlowDisk("broker-a", id, diskTime))
	}
	h.p = rig.Producer(t, h.c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
	for i := range rig.Pick(h.rng, []int{3, 40, 150}) {
		h.keys[fmt.Sprint("key", i)] = new(liteKey)
	}
	for range 1 + h.rng.IntN(3) {
		h.members = append(h.members, h.startMember())
	}
	return h
}

func (h *liteHistory) startMember() *pocketmq.Consumer {
	return rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{
		Group: "G", Subscriptions: rig.All("T"), LiteTopics: true, InvisibleDuration: liteHistoryInvisible, Handler: h.handle,
		Concurrency: rig.Pick(h.rng, []int{1, 2, 8, 20}), BatchSize: rig.Pick(h.rng, []int{1, 1, 4}),
	})
}

// sendBurst sends about 200 messages. Each lite topic has its own sender.
func (h *liteHistory) sendBurst(senders *sync.WaitGroup) {
	burst := h.rng.Uint32()
	for name, k := range h.keys {
		senders.Go(func() {
			for i := range 1 + 200/len(h.keys) {
				m := rig.Text("T", "%d-%d", burst, i)
				m.LiteTopic = name
				_, err := h.p.Send(h.t.Context(), m)
				if err != nil {
					h.rec.Op("send %s to %s: %v", m.Body, name, err)
					return
				}
				h.mu.Lock()
				k.sent = append(k.sent, string(m.Body))
				h.mu.Unlock()
			}
		})
	}
}

// awaitCalls also returns if the lite topics are blocked.
func (h *liteHistory) awaitCalls(calls int) {
	blocked := time.After(10 * time.Second)
	for range calls {
		select {
		case <-h.called:
		case <-blocked:
			return
		}
	}
}

func (h *liteHistory) fault() {
	t, c := h.t, h.c
	member, kind := h.rng.IntN(len(h.members)), h.rng.IntN(5)
	switch {
	case h.gentle:
		h.rec.Op("shut down member %d", member)
		require.NoError(t, h.members[member].Shutdown(t.Context()))
		h.members[member] = h.startMember()
	case kind == 0:
		h.rec.Op("crash member %d", member)
		c.Links().Cut(h.members[member].ClientID(), "*")
		h.rec.Op("close it: %v", h.members[member].Close())
		h.members[member] = h.startMember()
	default:
		id, down := c.Master("broker-a").ID(), time.Duration(h.rng.IntN(3)*h.rng.IntN(6))*time.Second
		h.rec.Op("power off broker %d for %v", id, down)
		require.NoError(t, c.PowerOff("broker-a", id))
		time.Sleep(down)
		require.NoError(t, c.Restart(t.Context(), "broker-a", id))
		rig.AwaitGroup(t, c)
	}
}

// handle is mostly fast, so that the window opens. Some calls outlast a fault, and some fail.
func (h *liteHistory) handle(ctx context.Context, msgs []*pocketmq.MessageExt) error {
	k, outcome := h.begin(msgs)
	select {
	case h.called <- struct{}{}:
	default:
	}
	takes := 20 * time.Microsecond
	if outcome == 0 {
		takes = 8 * time.Second
	}
	select {
	case <-time.After(takes):
	case <-ctx.Done():
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	k.running = false
	if outcome == 1 || ctx.Err() != nil {
		k.failures++
		return pocketmq.RetryIn(rig.ErrTrial, 50*time.Millisecond)
	}
	for _, m := range msgs {
		if m.QueueOffset == k.next {
			k.finished = append(k.finished, string(m.Body))
			k.next, k.failures = k.next+1, 0
		}
	}
	return nil
}

// begin checks a handler call, and draws its outcome.
func (h *liteHistory) begin(msgs []*pocketmq.MessageExt) (_ *liteKey, outcome int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t, name, first := h.t, msgs[0].LiteTopic, msgs[0].QueueOffset
	k, outcome := h.keys[name], h.handlerRng.IntN(150)
	h.rec.Op("handle %d from offset %d of %s with count %d, outcome %d", len(msgs), first, name, msgs[0].ReconsumeTimes, outcome)
	assert.False(t, k.running, "%s is in two handlers", name)
	assert.True(t, k.repeats <= first && first <= k.next, "%s continues at %d, not at %d to %d", name, first, k.repeats, k.next)
	for i, m := range msgs {
		assert.Equal(t, []any{name, first + int64(i)}, []any{m.LiteTopic, m.QueueOffset})
	}
	if h.gentle {
		assert.Equal(t, []any{k.next, k.failures}, []any{first, msgs[0].ReconsumeTimes}, "the offset and count of %s", name)
	}
	k.running, k.repeats = true, first
	return k, outcome
}

func (h *liteHistory) check() {
	assert.Zero(h.t, agreedLag(h.t, h.c, "G"))
	assert.Empty(h.t, mqtest.DeadLetters(h.t, h.c, "G"))
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, k := range h.keys {
		unacknowledged := missing(k.finished, k.sent)
		assert.Equal(h.t, k.sent, missing(k.finished, unacknowledged), "the messages of %s", name)
	}
}
