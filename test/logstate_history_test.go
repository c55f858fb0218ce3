package pocketmq_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/fastforward"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/timer"
	"github.com/pocketmq/pocketmq/internal/broker/txn"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestLogStateHistories is the suite of all state derived from the log. Each seed sends
// transactions, timers and delay levels, and pops, under kills, power loss, failover and
// retention. It then checks the deliveries, and that live, replayed, restored and slave state agree.
func TestLogStateHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(1, 3)), func(t *testing.T, rec *testenv.Run) {
		h := newStateHistory(t, rec, pocketmq.SyncFlush)
		h.runWorkload(rec.Seed)
		h.checkDeliveries()
		h.checkProgress()
		h.checkStates()
	})
}

// expectation is what a history knows about one message.
type expectation struct {
	min, max  int // deliveries; they differ after an unknown outcome
	notBefore time.Time
	decision  pocketmq.TransactionState
}

type stateHistory struct {
	t        *testing.T
	rec      *testenv.Run
	cfg      pocketmq.ClusterConfig
	c        *pocketmq.Cluster
	p        *pocketmq.Producer
	events   rig.EventLog
	members  int64
	failover bool
	synced   bool // a power loss takes nothing back

	next      int64 // offset up to which delivered is complete
	delivered map[string][]time.Time

	mu       sync.Mutex // guards expected
	expected map[string]expectation
}

func newStateHistory(t *testing.T, rec *testenv.Run, flush pocketmq.FlushMode) *stateHistory {
	h := &stateHistory{t: t, rec: rec, synced: flush == pocketmq.SyncFlush, members: int64(rec.Seed%3) + 1, delivered: map[string][]time.Time{}, expected: map[string]expectation{}}
	cfg := pocketmq.BrokerConfig{Flush: flush, CommitLogFileSize: 8 << 10, Retention: stateHistoryRetention, MinFreeBytes: -1, TransactionMaxChecks: 1000}
	if h.failover = h.members == 3; h.failover {
		cfg.Failover, cfg.Replication = true, pocketmq.SyncReplication
	}
	h.cfg = pocketmq.ClusterConfig{
		Logger: rec.Logger(), OnEvent: h.events.Add, Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1, "popped": 2}, Groups: rig.Pair(int(h.members-1), cfg),
		Timings: pocketmq.Timings{TransactionScan: 3 * time.Second, TransactionImmunity: 2 * time.Second, DelayLevels: []time.Duration{time.Second, 5 * time.Second, time.Minute, time.Hour}},
	}
	h.c = rig.Run(t, h.cfg)
	h.p = rig.Producer(t, h.c, pocketmq.ProducerConfig{Group: "shop", Retries: -1, CheckTransaction: func(_ context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.expected[string(m.Body)].decision, nil
	}})
	return h
}

func (h *stateHistory) expect(id string, e expectation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.expected[id] = e
	h.rec.Op("expect %d to %d deliveries of %s from %s, decision %v", e.min, e.max, id, e.notBefore.Format(time.StampMilli), e.decision)
}

const (
	historyTick           = 500 * time.Millisecond
	stateHistoryRetention = 40 * time.Second
)

// pauseOnGrid makes all actors use the same instants, so that faults interrupt requests.
func pauseOnGrid(rng *rand.Rand, most int) {
	time.Sleep(time.Until(time.Now().Truncate(historyTick)) + time.Duration(1+rng.IntN(most))*historyTick)
}

func (h *stateHistory) runWorkload(seed uint64) {
	end := time.Now().Add(time.Minute)
	defer startPopHistory(h, seed, end).check(false)
	var wg sync.WaitGroup
	defer wg.Wait()
	for w := range uint64(2) {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(seed, 1+w))
			for i := 0; time.Now().Before(end); i++ {
				h.send(rng, fmt.Sprintf("%d-%d", w, i), &wg)
				pauseOnGrid(rng, 3)
			}
		})
	}
	for rng := rand.New(rand.NewPCG(seed, 0)); time.Now().Before(end); h.read() {
		pauseOnGrid(rng, 16)
		h.read()
		h.fault(rng)
	}
	for range 16 {
		time.Sleep(10 * time.Second)
		h.read()
	}
}

func (h *stateHistory) send(rng *rand.Rand, id string, recalls *sync.WaitGroup) {
	ctx, m := h.t.Context(), rig.Text("T", "%s", id)
	e := expectation{max: 1}
	switch rng.IntN(6) {
	case 0:
		_, _ = h.p.Send(ctx, &pocketmq.Message{Topic: "filler", Body: make([]byte, 3000)}) // makes timers worth moving
		return
	case 1, 2:
		h.transact(rng, m)
		return
	case 3:
		m.DelayLevel = 1 + rng.IntN(3)
		e.notBefore = time.Now().Add([]time.Duration{time.Second, 5 * time.Second, time.Minute}[m.DelayLevel-1])
	default:
		m.Delay = time.Duration(1+rng.IntN(1+rng.IntN(200))) * 500 * time.Millisecond
		e.notBefore = time.Now().Add(m.Delay)
	}
	res, err := h.p.Send(ctx, m)
	h.rec.Op("send %s with delay %v, level %d: %v", id, m.Delay, m.DelayLevel, err)
	if err == nil {
		e.min = 1
	}
	h.expect(id, e)
	if wait := m.Delay * time.Duration(rng.IntN(12)) / 4; err == nil && m.Delay > 0 && wait <= m.Delay {
		recalls.Go(func() {
			time.Sleep(wait)
			_, err := h.p.Recall(ctx, "T", res.RecallHandle)
			h.rec.Op("recall %s: %v", id, err)
			switch {
			case err == nil:
				e.min, e.max = 0, 0
			case !errors.Is(err, pocketmq.ErrIllegalOperation):
				e.min = 0
			}
			h.expect(id, e)
		})
	}
}

func (h *stateHistory) transact(rng *rand.Rand, m *pocketmq.Message) {
	id, e := string(m.Body), expectation{decision: pocketmq.TransactionRollback}
	// An error changes nothing: the checks must carry out the local decision.
	_, err := h.p.SendInTransaction(h.t.Context(), m, func(context.Context) (pocketmq.TransactionState, error) {
		time.Sleep(time.Duration(rng.IntN(3)) * 500 * time.Millisecond)
		if rng.IntN(3) > 0 {
			e = expectation{min: 1, max: 1, notBefore: time.Now(), decision: pocketmq.TransactionCommit}
		}
		h.expect(id, e)
		if rng.IntN(3) == 0 {
			return pocketmq.TransactionUnknown, nil
		}
		return e.decision, nil
	})
	h.rec.Op("send %s in a transaction: %v", id, err)
	h.expect(id, e)
}

func (h *stateHistory) fault(rng *rand.Rand) {
	t, c, id := h.t, h.c, rng.Int64N(h.members)
	kind, down := rng.IntN(6), time.Duration(rng.IntN(3)*rng.IntN(5))*time.Second
	if h.failover && kind == 0 {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		h.rec.Op("elect member %d: %v", id, c.Elect(ctx, "broker-a", id)) // refused unless it is in sync
		return
	}
	if master := c.Master("broker-a"); rng.IntN(2) == 0 && master != nil {
		id = master.ID()
	}
	switch {
	case kind == 1:
		h.rec.Op("pause member %d for %v", id, down)
		require.NoError(t, c.Pause("broker-a", id))
		time.Sleep(down)
		require.NoError(t, c.Resume("broker-a", id))
		return
	case kind == 2:
		h.rec.Op("close member %d for %v", id, down)
		require.NoError(t, c.Broker("broker-a", id).Close())
	case (kind == 3 || kind == 4) && h.synced:
		h.rec.Op("power off member %d for %v", id, down)
		require.NoError(t, c.PowerOff("broker-a", id))
	default:
		h.rec.Op("kill member %d for %v", id, down)
		require.NoError(t, c.Kill("broker-a", id))
	}
	time.Sleep(down)
	require.NoError(t, c.Restart(t.Context(), "broker-a", id))
}

// read records the deliveries that no fault can take back any more.
func (h *stateHistory) read() {
	for b := range h.c.Brokers() {
		if !h.failover && b.ID() != 0 {
			continue
		}
		conn, synced := rig.DialMember(h.t, h.c, "broker-a", b.ID()), b.Status().SyncedPosition
		for more := true; more; {
			resp, err := conn.PullMessage(h.t.Context(), &protocol.PullMessageRequest{Group: "probe", Topic: "T", Offset: h.next, MaxMessages: 32, HasExpression: true, Expression: "*"})
			if err != nil || resp.Code != protocol.Success {
				break
			}
			for _, rec := range resp.Records {
				if v := message.View(rec); v.Position() <= synced {
					h.delivered[string(v.Body())] = append(h.delivered[string(v.Body())], time.UnixMilli(v.StoreTime()))
					h.next++
				} else {
					more = false
				}
			}
		}
	}
}

func (h *stateHistory) checkDeliveries() {
	require.NotEmpty(h.t, h.delivered)
	for id, e := range h.expected {
		times := h.delivered[id]
		assert.True(h.t, e.min <= len(times) && len(times) <= e.max, "message %s was delivered at %v, expected %+v", id, times, e)
		for _, at := range times {
			assert.False(h.t, at.Before(e.notBefore.Truncate(time.Millisecond)), "message %s was early", id)
		}
	}
	for b := range h.c.Brokers() {
		assert.Greater(h.t, b.Status().MinPosition, int64(1), "retention ran")
		assert.Zero(h.t, b.Status().PinnedPosition, "pinned by %s", b.Status().PinnedBy)
	}
}

// checkProgress continues the group of a popHistory.
func (h *stateHistory) checkProgress() {
	reader := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("popped"), Pop: true, Orderly: popsInOrder(h.rec.Seed)}
	rig.ProgressPhase{Cluster: h.c, Readers: []pocketmq.ConsumerConfig{reader}, Topic: "popped", Retention: stateHistoryRetention}.Run(h.t, h.rec)
}

// checkStates leaves entries of every machine open and closed, and compares the members.
func (h *stateHistory) checkStates() {
	t, older := h.t, map[int64][]byte{}
	for round := range 2 {
		for i, m := range []pocketmq.Message{{Delay: time.Hour}, {Delay: time.Second}, {DelayLevel: 4}, {DelayLevel: 3}, {DelayLevel: 2}, {DelayLevel: 1}} {
			m.Topic, m.Body = "T", []byte("last")
			_, err := h.p.Send(t.Context(), &m)
			require.NoError(t, err)
			_, err = h.p.SendInTransaction(t.Context(), rig.Text("T", "last"), func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionState(i % 3), nil })
			require.NoError(t, err)
		}
		for range 6 {
			_, err := h.p.Send(t.Context(), rig.Text("popped", "last"))
			require.NoError(t, err)
		}
		p := rawPopper{t, newRawPopper(t, h.c).conn, "popped"}
		popped := p.pop(protocol.PopMessageRequest{Invisible: time.Hour})
		p.ackAll(popped[0], popped[4])
		_, err := p.change(popped[2], 2*time.Hour)
		require.NoError(t, err)
		for id := range h.members * int64(1-round) {
			time.Sleep(10 * time.Second)
			require.NoError(t, h.c.Broker("broker-a", id).Close())
			older[id] = readSnapshot(t, h.c.Broker("broker-a", id).Dir())
			require.NoError(t, h.c.Restart(t.Context(), "broker-a", id))
		}
		time.Sleep(45 * time.Second)
	}
	members := slices.Collect(h.c.Brokers())
	for _, b := range members {
		assert.Equal(t, 4, b.Status().OpenTransactions)
		assert.Equal(t, members[0].Status().PendingTimers, b.Status().PendingTimers)
	}
	ofTimers := 0 // the messages of delay levels may have become timers too
	for m, err := range h.c.Scheduled(t.Context()) {
		require.NoError(t, err)
		if m.Property(message.PropDelay) == "" {
			ofTimers++
		}
	}
	assert.Equal(t, 2, ofTimers)
	rig.Stop(t, h.c)
	want := loadState(t, members[0], nil)
	for _, b := range members {
		live := readSnapshot(t, b.Dir())
		for _, machine := range want {
			assert.True(t, bytes.Contains(live, machine), "live state of member %d", b.ID())
		}
		damaged := bytes.Clone(live)
		damaged[len(damaged)/2] ^= 1
		for name, snapshot := range map[string][]byte{"restored": live, "older": older[b.ID()], "damaged": damaged} {
			assert.Equal(t, want, loadState(t, b, snapshot), "%s snapshot of member %d", name, b.ID())
		}
	}
}

func snapshotPath(dir string) string { return filepath.Join(dir, store.StateDir, "snapshot") }

func readSnapshot(t *testing.T, dir string) []byte {
	data, err := os.ReadFile(snapshotPath(dir))
	require.NoError(t, err)
	return data
}

// loadState returns the machines' states that a snapshot and a stopped broker's log give.
func loadState(t *testing.T, b *pocketmq.Broker, snapshot []byte) (states [][]byte) {
	cfg := store.Config{Dir: b.Dir(), Cluster: "DefaultCluster", Broker: b.Name(), ID: b.ID(), Retention: -1, MinFreeBytes: -1, Logger: slog.New(slog.DiscardHandler)}
	st, err := store.Open(cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, st.Kill()) }()
	cfg.Dir = t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(cfg.Dir, store.StateDir), 0o750))
	require.NoError(t, os.WriteFile(snapshotPath(cfg.Dir), snapshot, 0o640))
	machines := []logstate.Machine{new(txn.State), timer.NewState(), delay.NewState(nil, nil), pop.NewState(), new(fastforward.State)}
	r := logstate.NewRunner(cfg, machines...)
	r.Load(t.Context(), st)
	require.NoError(t, r.Err())
	for _, m := range machines {
		states = append(states, m.Snapshot())
	}
	return states
}
