package pop

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestQueueMatchesAModel(t *testing.T) {
	key := Key{"g", "T", 1}
	for seed := range uint64(5) {
		rng, s, model := rand.New(rand.NewPCG(seed, 0)), NewState(), map[int64]entry{}
		next := int64(1)
		for position := int64(1); position < 1000; position++ {
			c := change{Key: key}
			open := slices.Sorted(maps.Keys(model))
			for range rng.IntN(5) {
				e := entry{offset: next, pin: position, popTime: position, deadline: rng.Int64N(20), deliveries: rng.Int32N(3), last: rng.IntN(4) == 0}
				switch op := rng.IntN(5); {
				case len(open) == 0 || op < 2:
					next += 1 + rng.Int64N(2)
				case op == 2:
					e.offset = open[rng.IntN(len(open))]
					e.pin = model[e.offset].pin
				default:
					c.closed = append(c.closed, open[rng.IntN(len(open))])
					continue
				}
				c.leased = append(c.leased, e)
			}
			c.next = next
			if rng.IntN(300) == 0 {
				c.floor = rng.Int64N(next)
			}
			maps.DeleteFunc(model, func(offset int64, _ entry) bool { return offset < c.floor || slices.Contains(c.closed, offset) })
			for _, e := range c.leased {
				model[e.offset] = e
			}
			var decoded change
			(&decoder{rest: c.append(nil)}).change(&decoded)
			s.apply(&decoded, position)
			if position%10 != 0 {
				continue
			}

			now, last := rng.Int64N(20), rng.IntN(2) == 0
			want := slices.DeleteFunc(slices.Collect(maps.Values(model)), func(e entry) bool { return e.last != last || e.deadline > now })
			slices.SortFunc(want, func(a, b entry) int {
				return cmp.Or(cmp.Compare(a.deadline, b.deadline), cmp.Compare(a.offset, b.offset))
			})
			q := s.queues[key]
			got, _ := q.due(last, now, 32)
			for i := range got {
				got[i].changed = false // not part of the model
			}
			require.True(t, slices.Equal(want[:min(len(want), 32)], got), "seed %d, position %d", seed, position)
			require.Equal(t, slices.Min(append(slices.Collect(maps.Keys(model)), next)), q.committed())
			require.LessOrEqual(t, max(len(q.entries), len(q.retries)+len(q.lasts)), 2*len(model)+minStale)
		}
		restored := NewState()
		require.NoError(t, restored.Restore(s.Snapshot()))
		assert.Equal(t, slices.Collect(s.queues[key].all()), restored.queues[key].entries)
		assert.Equal(t, s.Oldest(), restored.Oldest())
	}
}

func twoEntries() *State {
	s := NewState()
	s.apply(&change{Key: Key{"g", "T", 0}, next: 2, leased: []entry{{offset: 0, popTime: 7, deadline: 3000}, {offset: 1, popTime: 7, deadline: 1000}}}, 1)
	return s
}

func TestAdvanceMovesDeadlinesAndKeepsReceipts(t *testing.T) {
	s, now := twoEntries(), time.UnixMilli(500)
	next := s.NextDue(now)
	assert.Equal(t, time.UnixMilli(1000), next)
	s.Advance(time.Second)
	due, _ := s.queues[Key{"g", "T", 0}].due(false, now.UnixMilli(), 32)
	assert.Equal(t, []entry{{offset: 1, pin: 1, popTime: 7}}, due)
	next = s.NextDue(now)
	assert.Equal(t, time.UnixMilli(2000), next)
	assert.Zero(t, s.NextDue(next))
}

func FuzzSnapshot(f *testing.F) {
	f.Add(twoEntries().Snapshot())
	f.Fuzz(func(t *testing.T, snapshot []byte) {
		if s := NewState(); s.Restore(snapshot) == nil {
			require.NoError(t, NewState().Restore(s.Snapshot()))
		}
	})
}
