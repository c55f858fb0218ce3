package pocketmq_test

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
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

// TestCompactionHistories updates and deletes keys of two queues under kills, power loss,
// failover, compaction and retention. Every member must end with a map's content.
func TestCompactionHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(1, 3)), func(t *testing.T, rec *testenv.Run) {
		h := newCompactionHistory(t, rec)
		h.runWorkload(rec.Seed)
		h.check()
	})
}

// keyUpdate is a send. Its number is the message's Flag.
type keyUpdate struct {
	number    int32
	tombstone bool
	offset    int64 // -1 if the send failed, and may have been stored nevertheless
}

type compactionHistory struct {
	stateHistory // for its faults
	// possible holds, per queue and key, the last acknowledged update and all failed ones.
	possible [2]map[string][]keyUpdate
	light    bool // each queue's messages also enter a light queue
}

func newCompactionHistory(t *testing.T, rec *testenv.Run) *compactionHistory {
	h := &compactionHistory{stateHistory: stateHistory{t: t, rec: rec, members: int64(rec.Seed%3) + 1}, light: rec.Seed%2 == 0}
	cfg := pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush, CommitLogFileSize: 4 << 10, Retention: 30 * time.Second, TombstoneRetention: 10 * time.Second, MinFreeBytes: -1}
	if h.failover = h.members == 3; h.failover {
		cfg.Failover, cfg.Replication = true, pocketmq.SyncReplication
	}
	h.c = rig.Run(t, pocketmq.ClusterConfig{
		Logger: rec.Logger(), Dir: t.TempDir(), CompactedTopics: map[string]int{"T": 2}, Groups: rig.Pair(int(h.members-1), cfg),
		Timings: pocketmq.Timings{Compaction: 7 * time.Second},
	})
	h.p = rig.Producer(t, h.c, pocketmq.ProducerConfig{Retries: -1})
	return h
}

// runWorkload acts on a common grid of instants, so that faults interrupt compactions.
func (h *compactionHistory) runWorkload(seed uint64) {
	const tick = 500 * time.Millisecond
	end := time.Now().Add(time.Minute)
	every := func(stream uint64, most int, f func(*rand.Rand)) {
		for rng := rand.New(rand.NewPCG(seed, stream)); time.Now().Before(end); f(rng) {
			time.Sleep(time.Until(time.Now().Truncate(tick)) + time.Duration(1+rng.IntN(most))*tick)
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for id := range h.possible {
		h.possible[id] = make(map[string][]keyUpdate)
		number := int32(0)
		wg.Go(func() {
			every(uint64(2+id), 2, func(rng *rand.Rand) {
				number++
				h.update(rng, id, number)
			})
		})
	}
	wg.Go(func() {
		every(1, 12, func(*rand.Rand) {
			ctx, cancel := context.WithTimeout(h.t.Context(), 2*time.Second)
			defer cancel()
			h.rec.Op("compact: %v", h.c.Admin().Compact(ctx, "T")) // there may be no master
		})
	})
	every(0, 16, h.fault)
}

func lightQueueOf(id int) string { return message.LightQueue(strconv.Itoa(id)) }

func (h *compactionHistory) update(rng *rand.Rand, id int, number int32) {
	key, u := strconv.Itoa(rng.IntN(1+rng.IntN(30))), keyUpdate{number: number, tombstone: rng.IntN(4) == 0, offset: -1}
	m := &pocketmq.Message{Topic: "T", Keys: []string{key}, Flag: number, Tombstone: u.tombstone, Body: make([]byte, 200)}
	if h.light {
		m.LightQueues = []string{lightQueueOf(id)}
	}
	if res, err := h.p.SendTo(h.t.Context(), rig.Queue("T", "broker-a", id), m); err == nil {
		u.offset = res.QueueOffset
		h.possible[id][key] = slices.DeleteFunc(h.possible[id][key], func(u keyUpdate) bool { return u.offset >= 0 })
	}
	h.rec.Op("update key %s of queue %d: %+v", key, id, u)
	h.possible[id][key] = append(h.possible[id][key], u)
}

func (h *compactionHistory) check() {
	t, c := h.t, h.c
	time.Sleep(20 * time.Second)
	h.checkMaps()
	time.Sleep(time.Minute)
	if h.members > 1 { // a new slave has nothing but the copies
		id := (c.Master("broker-a").ID() + 1) % h.members
		require.NoError(t, c.Kill("broker-a", id))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", id).Dir()))
		require.NoError(t, c.Restart(t.Context(), "broker-a", id))
	}
	time.Sleep(10 * time.Second)
	require.NoError(t, c.Admin().Compact(t.Context(), "T"))
	time.Sleep(time.Second)
	for _, content := range h.checkMaps() {
		assert.Len(t, content, len(latestByKey(content)), "a key is left twice")
		assert.False(t, slices.ContainsFunc(content, func(m *pocketmq.MessageExt) bool { return m.Tombstone }), "a tombstone is left")
	}
	for b := range c.Brokers() {
		assert.Greater(t, b.Status().MinPosition, int64(1), "files were deleted")
	}
}

func latestByKey(content []*pocketmq.MessageExt) map[string]*pocketmq.MessageExt {
	latest := make(map[string]*pocketmq.MessageExt)
	for _, m := range content {
		latest[m.Keys[0]] = m
	}
	return latest
}

// checkMaps compares each queue of each member with the model, and returns their contents.
func (h *compactionHistory) checkMaps() (contents [][]*pocketmq.MessageExt) {
	t := h.t
	for b := range h.c.Brokers() {
		conn := rig.DialMember(t, h.c, "broker-a", b.ID())
		for id, possible := range h.possible {
			content := readCompacted(t, conn, id)
			contents = append(contents, content)
			latest := latestByKey(content)
			for key, updates := range possible {
				m, acked := latest[key], slices.IndexFunc(updates, func(u keyUpdate) bool { return u.offset >= 0 })
				ok := m == nil && acked < 0 || slices.ContainsFunc(updates, func(u keyUpdate) bool {
					if m == nil {
						return u.tombstone
					}
					return m.Flag == u.number && (m.QueueOffset == u.offset || u.offset < 0 && (acked < 0 || m.QueueOffset > updates[acked].offset))
				})
				assert.True(t, ok, "member %d queue %d key %s is %+v, expected one of %+v", b.ID(), id, key, m, updates)
			}
			end, err := conn.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T", QueueID: id})
			require.NoError(t, err)
			lightEnd, err := conn.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: lightQueueOf(id)})
			require.NoError(t, err)
			if h.light {
				assert.Equal(t, end.Offset, lightEnd.Offset, "member %d: the light queue has every message of queue %d", b.ID(), id)
			}
		}
	}
	return contents
}
