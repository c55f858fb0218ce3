package full_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestPolledRetryHistories leaves a group with the retries of T and U, and then polls only T.
// Every message of T must arrive, and those of U must be neither lost nor multiplied.
func TestPolledRetryHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(3, 100)), func(t *testing.T, rec *testenv.Run) {
		h := newPollHistory(t, rec)
		h.storeRetries()
		require.NoError(t, h.c.SlowDisk("broker-a", 0, h.mix.Latency))
		h.stopPolling = h.startPolling()
		for range h.rng.IntN(5) {
			rig.Pick(h.rng, []func(){h.restartConsumer, h.toggleMember, h.toggleMember, h.killBroker, h.toggleRetryQueues, h.toggleReadOnly, h.sendOwn})()
			time.Sleep(rig.Pick(h.rng, []time.Duration{0, 7 * time.Second, time.Minute}))
		}
		h.await("T")
		time.Sleep(2 * time.Minute) // further rounds of the retries of U
		h.stopPolling()
		if h.stopSecond != nil {
			h.toggleMember()
		}
		h.drain()
	})
}

// commitStyle is when a polling program commits.
type commitStyle string

const (
	commitByPolling commitStyle = "without ManualCommit"
	commitEachBatch commitStyle = "after each batch"
	commitRarely    commitStyle = "once a minute"
)

type pollMix struct {
	Pollers   int
	Commit    commitStyle
	Work      time.Duration // for a batch
	Deadline  time.Duration // of a Poll
	Latency   time.Duration // of a disk operation
	Full      bool
	BodyBytes int
}

type pollHistory struct {
	t   *testing.T
	rec *testenv.Run
	rng *rand.Rand
	mix pollMix
	c   *pocketmq.Cluster
	p   *pocketmq.Producer

	stopPolling   func()
	stopSecond    func() // nil without a second member
	retryQueues   int
	isReadOnly    bool
	interruptions int // each may double the retries

	mu       sync.Mutex
	owed     map[string]map[string]bool // by topic: the IDs of unfinished messages
	finished map[string]int             // by topic, with duplicates
}

func newPollHistory(t *testing.T, rec *testenv.Run) *pollHistory {
	h := &pollHistory{t: t, rec: rec, rng: rand.New(rand.NewPCG(rec.Seed, 0)), retryQueues: 1}
	h.owed = map[string]map[string]bool{"T": {}, "U": {}}
	h.finished = make(map[string]int)
	h.mix = pollMix{
		Pollers:   1 + h.rng.IntN(4),
		Commit:    rig.Pick(h.rng, []commitStyle{commitByPolling, commitEachBatch, commitRarely}),
		Work:      rig.Pick(h.rng, []time.Duration{0, 200 * time.Millisecond, 15 * time.Second}),
		Deadline:  rig.Pick(h.rng, []time.Duration{time.Hour, time.Hour, 500 * time.Millisecond}),
		Latency:   rig.Pick(h.rng, []time.Duration{0, 200 * time.Millisecond}),
		Full:      h.rng.IntN(2) == 0,
		BodyBytes: rig.Pick(h.rng, []int{20 << 10, 60 << 10}),
	}
	rec.Op("mix %+v", h.mix)
	h.c = rig.Run(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, Logger: rec.Logger(),
		Topics: map[string]int{"T": 2, "U": 2}, Subscriptions: map[string][]string{"G": {"T", "U"}},
	})
	h.p = rig.Producer(t, h.c, pocketmq.ProducerConfig{CompressOver: -1})
	return h
}

func (h *pollHistory) send(topic string) error {
	body := fmt.Appendf(nil, "%016x", h.rng.Uint64())
	h.mu.Lock()
	h.owed[topic][string(body)] = true
	h.mu.Unlock()
	_, err := h.p.Send(h.t.Context(), &pocketmq.Message{Topic: topic, Body: append(body, make([]byte, h.mix.BodyBytes)...)})
	if err != nil {
		h.mu.Lock()
		delete(h.owed[topic], string(body))
		h.mu.Unlock()
	}
	return err
}

func (h *pollHistory) finish(messages []*pocketmq.MessageExt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range messages {
		delete(h.owed[m.Topic], string(m.Body[:16]))
		h.finished[m.Topic]++
	}
}

func (h *pollHistory) unfinished(topic string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.owed[topic])
}

func (h *pollHistory) await(topic string) {
	const patience = time.Hour
	for began := time.Now(); h.unfinished(topic) > 0; time.Sleep(10 * time.Second) {
		require.Less(h.t, time.Since(began), patience, "%d messages of %s are unfinished: %+v", h.unfinished(topic), topic, h.mix)
	}
}

// storeRetries sends a backlog, and fails it until its retries have mixed waits.
func (h *pollHistory) storeRetries() {
	for sent := 0; h.mix.Full || sent < rig.SmallLimit/4; sent += h.mix.BodyBytes {
		if err := h.send(rig.Pick(h.rng, []string{"T", "U", "U"})); err != nil {
			require.ErrorIs(h.t, err, pocketmq.ErrDiskFull)
			break
		}
	}
	failing := rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{
		Group: "G", Subscriptions: rig.All("T", "U"),
		Handler: func(_ context.Context, messages []*pocketmq.MessageExt) error {
			if messages[0].Body[15]%2 == 0 {
				return pocketmq.RetryIn(rig.ErrTrial, 3*time.Minute)
			}
			return pocketmq.RetryIn(rig.ErrTrial, 30*time.Second)
		},
	})
	time.Sleep(20 * time.Second)
	_ = failing.Close() // a full broker may not take its last outcomes
	if h.mix.Full {
		h.interruptions++
	}
	time.Sleep(time.Minute)
}

func (h *pollHistory) startPolling() (stop func()) {
	co, err := h.c.StartPullConsumer(h.t.Context(), pocketmq.PullConsumerConfig{
		Group: "G", Subscriptions: rig.All("T"), ManualCommit: h.mix.Commit != commitByPolling,
	})
	require.NoError(h.t, err)
	ctx, cancel := context.WithCancel(h.t.Context())
	var running sync.WaitGroup
	for range h.mix.Pollers {
		running.Go(func() { h.poll(ctx, co) })
	}
	if h.mix.Commit == commitRarely {
		running.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case <-time.After(time.Minute):
					_ = co.Commit(ctx) // the consumer repeats a failed one
				}
			}
		})
	}
	stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		_ = co.Commit(context.Background()) // a failure only causes duplicates
		_ = co.Close()
	})
	h.t.Cleanup(stop)
	return stop
}

func (h *pollHistory) poll(ctx context.Context, co *pocketmq.PullConsumer) {
	for {
		limited, cancel := context.WithTimeout(ctx, h.mix.Deadline)
		messages, err := co.Poll(limited)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			continue
		}
		if err != nil {
			assert.ErrorIs(h.t, err, context.Canceled)
			return
		}
		time.Sleep(h.mix.Work)
		h.finish(messages)
		if h.mix.Commit == commitEachBatch {
			_ = co.Commit(ctx) // the consumer repeats a failed one
		}
	}
}

func (h *pollHistory) restartConsumer() {
	h.rec.Op("restart the consumer")
	h.stopPolling()
	h.stopPolling = h.startPolling()
}

func (h *pollHistory) toggleMember() {
	h.rec.Op("second member: %v", h.stopSecond == nil)
	h.interruptions++
	if h.stopSecond == nil {
		h.stopSecond = h.startPolling()
		return
	}
	h.stopSecond()
	h.stopSecond = nil
}

func (h *pollHistory) killBroker() {
	h.rec.Op("kill the broker")
	h.interruptions++
	require.NoError(h.t, h.c.Kill("broker-a", 0))
	time.Sleep(rig.Pick(h.rng, []time.Duration{0, 40 * time.Second}))
	require.NoError(h.t, h.c.Restart(h.t.Context(), "broker-a", 0))
}

// toggleRetryQueues must not lose a retry, because no handler fails any more.
func (h *pollHistory) toggleRetryQueues() {
	h.retryQueues = -h.retryQueues
	h.rec.Op("retry queues: %d", h.retryQueues)
	require.NoError(h.t, h.c.Admin().UpdateGroup(h.t.Context(), "G", pocketmq.GroupUpdate{RetryQueues: &h.retryQueues}))
}

func (h *pollHistory) toggleReadOnly() {
	h.isReadOnly = !h.isReadOnly
	h.rec.Op("read-only: %v", h.isReadOnly)
	if h.isReadOnly {
		require.NoError(h.t, h.c.Admin().WipeWritePerm(h.t.Context(), "broker-a"))
	} else {
		require.NoError(h.t, h.c.Admin().AddWritePerm(h.t.Context(), "broker-a"))
	}
}

func (h *pollHistory) sendOwn() { h.rec.Op("send: %v", h.send("T")) }

// drain consumes U too, after which sends must succeed.
func (h *pollHistory) drain() {
	if h.isReadOnly {
		h.toggleReadOnly()
	}
	require.NoError(h.t, h.c.SlowDisk("broker-a", 0, 0))
	sent := h.unfinished("U")
	rig.Consumer(h.t, h.c, pocketmq.ConsumerConfig{
		Group: "G", Subscriptions: rig.All("T", "U"),
		Handler: func(_ context.Context, messages []*pocketmq.MessageExt) error {
			h.finish(messages)
			return nil
		},
	})
	h.await("U")
	time.Sleep(5 * time.Minute)
	require.NoError(h.t, h.send("T"))
	h.mu.Lock()
	defer h.mu.Unlock()
	assert.LessOrEqual(h.t, h.finished["U"], sent<<h.interruptions, "deliveries of %d messages: %+v", sent, h.mix)
}
