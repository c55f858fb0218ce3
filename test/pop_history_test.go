package pocketmq_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestPopHistories runs the POP workload of TestLogStateHistories. Every fourth seed has no
// faults. Another fourth flushes synchronously, and has power loss besides the other faults. Every
// fifth pops in order. A changingGroup, a busyTenant and managedJobs work at the same time.
// A restartPhase follows.
func TestPopHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(2, 4)), func(t *testing.T, rec *testenv.Run) {
		flush := pocketmq.AsyncFlush
		if rec.Seed%4 == 2 {
			flush = pocketmq.SyncFlush
		}
		h, seed := newStateHistory(t, rec, flush), rec.Seed
		end := time.Now().Add(time.Minute)
		pops, changing, tenant := startPopHistory(h, seed, end), startChangingGroup(t, h.c, rec, end), startBusyTenant(t, h.c, rec, end)
		managed := startManagedJobs(t, h.c, rec, end)
		for rng := rand.New(rand.NewPCG(seed, 0)); seed%4 != 0 && time.Now().Before(end); {
			pauseOnGrid(rng, 16)
			changing.during(func() { h.fault(rng) })
		}
		pops.check(seed%4 == 0)
		changing.check(true)
		tenant.check(true)
		managed.check(true)
		h.checkProgress()
		runRestartPhase(t, rec, h.c, h.cfg)
	})
}

const popHistoryRetries = 2

// popDelivery is what a consumer knows about one delivery.
type popDelivery struct {
	failed          int
	at, hiddenUntil time.Time
	expiring        bool // the message was older than the retention time, which may delete it at any moment
	early           bool // of an ordered queue: an earlier message of the pop was not acknowledged
	acked, mayBe    bool // mayBe: an acknowledgement had an unknown outcome
}

// popHistory is a sender and consumers that acknowledge, postpone or forget what they pop.
type popHistory struct {
	*stateHistory
	ordered bool
	wg      sync.WaitGroup

	mu         sync.Mutex // guards the rest
	sent       []string
	deliveries map[string][]*popDelivery
	dead       map[string][]int64 // offsets in the dead-letter queue
}

func popsInOrder(seed uint64) bool { return seed%5 == 0 }

// startPopHistory sends until end, and consumes for another 100 s.
func startPopHistory(s *stateHistory, seed uint64, end time.Time) *popHistory {
	h := &popHistory{stateHistory: s, ordered: popsInOrder(seed), deliveries: map[string][]*popDelivery{}, dead: map[string][]int64{}}
	require.NoError(h.t, h.c.Admin().CreateGroup(h.t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: popHistoryRetries}))
	h.wg.Go(func() {
		rng := rand.New(rand.NewPCG(seed, 10))
		for i := 0; time.Now().Before(end); i++ {
			_, err := h.p.Send(h.t.Context(), rig.Text("popped", "%d", i))
			h.rec.Op("send %d to popped: %v", i, err)
			if err == nil {
				h.sent = append(h.sent, fmt.Sprint(i))
			}
			if h.ordered {
				pauseOnGrid(rng, 6) // or retention would overtake the consumers
			} else if rng.IntN(2) == 0 {
				pauseOnGrid(rng, 3)
			}
		}
	})
	last := end.Add(100 * time.Second)
	for w := range uint64(3) {
		rng := rand.New(rand.NewPCG(seed, 11+w))
		h.wg.Go(func() { h.atMaster("popped", last, func(p rawPopper) error { return h.consume(p, rng) }) })
	}
	h.wg.Go(func() { h.atMaster(message.DLQTopic("g"), last, h.collectDeadLetters) })
	return h
}

// atMaster repeats f until a time, and reconnects after an error.
func (h *popHistory) atMaster(topic string, until time.Time, f func(rawPopper) error) {
	for ; time.Now().Before(until); time.Sleep(historyTick) {
		master := h.c.Master("broker-a")
		if master == nil {
			continue
		}
		conn, err := h.c.Transport().DialBroker(h.t.Context(), protocol.Dial{Node: "probe", Addr: master.Addr()})
		if err != nil {
			continue
		}
		for time.Now().Before(until) && f(rawPopper{h.t, protocol.FromBrokerConn(conn), topic}) == nil {
		}
		assert.NoError(h.t, conn.Close())
	}
}

func (h *popHistory) consume(p rawPopper, rng *rand.Rand) error {
	ctx, cancel := context.WithTimeout(h.t.Context(), 15*time.Second)
	defer cancel()
	ticks := func(n int) time.Duration { return time.Duration(rng.IntN(n)) * historyTick }
	msgs, err := p.tryPop(ctx, protocol.PopMessageRequest{MaxMessages: 1 + rng.IntN(4), Invisible: historyTick + ticks(6), Poll: 10 * time.Second, Order: h.ordered})
	received := time.Now()
	waits := map[int]bool{} // by queue
	for _, m := range msgs {
		d := &popDelivery{early: waits[m.Receipt.QueueID], failed: m.ReconsumeTimes, at: m.Receipt.PopTime, hiddenUntil: hiddenUntil(m.Receipt, received)}
		h.rec.Op("pop %s with count %d, invisible until %s", m.Body, d.failed, d.hiddenUntil.Format(time.StampMilli))
		d.expiring = received.Sub(m.StoreTime) > stateHistoryRetention
		h.mu.Lock()
		h.deliveries[string(m.Body)] = append(h.deliveries[string(m.Body)], d)
		h.mu.Unlock()
		time.Sleep(ticks(2))
		if invisible, asked := ticks(5), time.Now(); rng.IntN(3) == 0 {
			h.rec.Op("hide %s for %v", m.Body, invisible)
			switch m, err = p.change(m, invisible); {
			case err == nil:
				d.hiddenUntil = hiddenUntil(m.Receipt, time.Now())
			case !errors.Is(err, protocol.ErrInvalidReceipt) && asked.Add(invisible).Before(d.hiddenUntil):
				d.hiddenUntil = asked.Add(invisible)
			}
		}
		if rng.IntN(3) > 0 {
			err := p.ack(m)
			h.rec.Op("acknowledge %s: %v", m.Body, err)
			d.acked, d.mayBe = err == nil, !errors.Is(err, protocol.ErrInvalidReceipt)
		}
		waits[m.Receipt.QueueID] = h.ordered && (d.early || !d.acked)
	}
	return err
}

// hiddenUntil returns the earliest deadline that a receipt may have. Its pop time is a
// millisecond ahead for each receipt that it has replaced at the same instant, so after a
// delayed response the instant is known only roughly.
func hiddenUntil(r protocol.Receipt, received time.Time) time.Time {
	if received.After(r.PopTime) {
		received = r.PopTime.Truncate(10 * time.Millisecond)
	}
	return received.Add(r.Invisible)
}

func (h *popHistory) collectDeadLetters(p rawPopper) error {
	msgs, err := p.tryPop(h.t.Context(), protocol.PopMessageRequest{Invisible: 5 * time.Second, Poll: 10 * time.Second})
	for _, m := range msgs {
		if id := string(m.Body); !slices.Contains(h.dead[id], m.QueueOffset) {
			h.dead[id] = append(h.dead[id], m.QueueOffset)
		}
		err = cmp.Or(err, p.ack(m))
	}
	return err
}

// check waits for the workload. With everySeen, no response was lost.
func (h *popHistory) check(everySeen bool) {
	t := h.t
	h.wg.Wait()
	require.NotEmpty(t, h.sent)
	var undelivered []string
	for _, id := range h.sent {
		all := h.deliveries[id]
		slices.SortFunc(all, func(a, b *popDelivery) int { return a.at.Compare(b.at) })
		// In an ordered queue, an early delivery uses up no attempt, and its acknowledgement lasts
		// only if the earlier message is not delivered again.
		var acked, mayBe bool
		var attempts int
		for i, d := range all {
			assert.LessOrEqual(t, d.failed, popHistoryRetries, "message %s", id)
			if i > 0 && all[i-1].early && all[i-1].mayBe {
				attempts = d.failed
			} else if i > 0 {
				assert.False(t, acked, "message %s was redelivered after its acknowledgement", id)
				assert.True(t, d.failed > all[i-1].failed || all[i-1].early, "message %s", id)
				assert.False(t, d.at.Before(all[i-1].hiddenUntil), "message %s came at %v while it was invisible until %v", id, d.at, all[i-1].hiddenUntil)
			}
			assert.True(t, !everySeen || d.failed == attempts, "delivery %d of message %s has the count %d after %d attempts", i, id, d.failed, attempts)
			acked, mayBe = d.acked, mayBe || d.mayBe
			if !d.early {
				attempts++
			}
		}
		switch dead := len(h.dead[id]); {
		case acked && (everySeen || !all[len(all)-1].early):
			assert.Zero(t, dead, "message %s was acknowledged and is a dead letter", id)
		case !everySeen && (mayBe || len(all) > 0 && all[0].expiring):
			assert.LessOrEqual(t, dead, 1, "dead letters of message %s", id)
		case !everySeen && h.ordered && dead == 0 && len(all) == 0:
			undelivered = append(undelivered, id) // restarts can block the queue for the whole retention time
		default:
			assert.Equal(t, 1, dead, "dead letters of unacknowledged message %s", id)
			assert.True(t, !everySeen || attempts == 1+popHistoryRetries, "message %s is a dead letter after %d attempts", id, attempts)
		}
	}
	var reported int64
	for _, e := range rig.EventsOf[pocketmq.UnconsumedDeleted](&h.events) {
		if e.Group == "g" && e.Topic == "popped" {
			reported += e.Messages
		}
	}
	assert.LessOrEqual(t, int64(len(undelivered)), reported, "messages %v were neither delivered nor reported as deleted", undelivered)
	lags, err := h.c.Admin().Lag(t.Context(), "g")
	require.NoError(t, err)
	for _, q := range lags {
		assert.Equal(t, [3]int64{q.Max, 0, 0}, [3]int64{q.Committed, q.Lag, q.InFlight}, "%v", q.Queue)
	}
	requireLagViewsAgree(t, h.c, "g")
	for _, job := range listedJobs(t, h.c.Admin()) {
		assert.Regexp(t, "^dead ", job)
	}
}
