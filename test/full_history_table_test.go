package pocketmq_test

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// writeTable puts and deletes keys until it has written the limit's worth, or a few writes are refused.
func (h *fullHistory) writeTable() {
	if h.values == nil {
		h.values = make(map[string]int)
		require.NoError(h.t, h.c.Admin().CreateTopic(h.t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: 2, WriteQueues: 2, Compacted: true}))
	}
	keys := pick(h.rng, []int{10, 100, 400})
	refused := 0
	for bytes := h.room(); bytes > 0 && refused < 3; {
		size := pick(h.rng, []int{0, 100, 20 << 10, 20 << 10, 40 << 10})
		if !h.setValue(fmt.Sprint(h.rng.IntN(keys)), size) {
			refused++
		}
		bytes -= int64(size)
		time.Sleep(30 * time.Millisecond)
	}
	h.rec.Op("the table has %d keys, and %d writes were refused", len(h.values), refused)
	h.checkInvariants()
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
