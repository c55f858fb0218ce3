package full_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// writeTable puts and deletes keys until it has written the limit's worth, or a few writes are refused.
func (h *fullHistory) writeTable() {
	h.createTable()
	keys := rig.Pick(h.rng, []int{10, 100, 400})
	refused := 0
	for bytes := h.room(); bytes > 0 && refused < 3; {
		size := rig.Pick(h.rng, []int{0, 100, 20 << 10, 20 << 10, 40 << 10})
		if !h.setValue(fmt.Sprint(h.rng.IntN(keys)), size) {
			refused++
		}
		bytes -= int64(size)
		time.Sleep(30 * time.Millisecond)
	}
	h.rec.Op("the table has %d keys, and %d writes were refused", len(h.values), refused)
	h.checkInvariants()
}

func (h *fullHistory) createTable() {
	if h.values == nil {
		h.values = make(map[string]int)
		require.NoError(h.t, h.c.Admin().CreateTopic(h.t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: 2, WriteQueues: 2, Compacted: true}))
	}
}

// passWaitingValue overwrites the table while a further group holds one of its values, which must come back.
func (h *fullHistory) passWaitingValue() {
	if lacksDisk := h.taken.Load() > 0; lacksDisk { // the group could not be saved
		return
	}
	h.createTable()
	pops := h.rng.IntN(2) == 0
	h.rec.Op("a value waits for a group, Pop: %v", pops)
	var held atomic.Pointer[string] // its MsgID
	var finished atomic.Bool
	due := time.Now().Add(time.Minute)
	cfg := pocketmq.ConsumerConfig{
		Group: retiredGroup + "-table", Subscriptions: rig.All("KV"), Pop: pops,
		Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
			held.CompareAndSwap(nil, new(strings.Clone(m.MsgID)))
			switch {
			case *held.Load() != m.MsgID:
				return nil
			case !time.Now().Before(due):
				finished.Store(true)
				return nil
			case pops:
				return pocketmq.RetryIn(rig.ErrTrial, time.Until(due))
			}
			<-ctx.Done()
			return ctx.Err()
		}),
	}
	co := rig.Consumer(h.t, h.c, cfg)
	h.writeTable()
	if h.mix.has(killBroker) {
		h.kill()
	}
	h.writeTable()
	_ = co.Close() // a full broker may not take its last outcomes
	h.sleep(max(time.Until(due), 0))
	co = rig.Consumer(h.t, h.c, cfg)
	for began := time.Now(); held.Load() != nil && !finished.Load(); h.sleep(5 * time.Second) { // within one run, which co needs
		if time.Since(began) >= longestWait {
			h.t.Fatalf("the value that waited is not delivered again within %v", longestWait)
		}
	}
	_ = co.Close()
	require.NoError(h.t, h.c.Admin().DeleteGroup(h.t.Context(), cfg.Group))
}

// setValue reports whether the broker has accepted a value. A size of 0 deletes the key.
func (h *fullHistory) setValue(key string, size int) bool {
	m := &pocketmq.Message{Topic: "KV", Keys: []string{key}, ShardingKey: key, Body: fullBodies[:size], Tombstone: size == 0}
	_, err := h.p.Send(h.t.Context(), m)
	switch {
	case err != nil:
		require.ErrorIs(h.t, err, pocketmq.ErrDiskFull)
		h.refusal = err
	case size == 0:
		delete(h.values, key)
	default:
		h.values[key] = size
	}
	return err == nil
}

func (h *fullHistory) checkTable() {
	if h.values == nil {
		return
	}
	table, err := h.c.StartTable(h.t.Context(), pocketmq.TableConfig{Topic: "KV"})
	require.NoError(h.t, err)
	defer table.Close()
	sizes := make(map[string]int)
	for key, value := range table.All() {
		sizes[key] = len(value)
	}
	require.Equal(h.t, h.values, sizes)
}

// emptyTable deletes keys until a deletion is refused, and reports whether none is left.
func (h *fullHistory) emptyTable() bool {
	for _, key := range slices.Sorted(maps.Keys(h.values)) {
		if !h.setValue(key, 0) {
			return false
		}
	}
	return true
}
