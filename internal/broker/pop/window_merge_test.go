package pop

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestMergeWindow(t *testing.T) {
	const now, earlier, later = 1000, 500, 2000
	type unfinished = map[int64]int32
	state := func(owner owner, next int64, entries ...entry) oldState {
		return oldState{owner: owner, committed: entries[0].offset, next: next, entries: entries}
	}
	// pulled returns a window whose messages are stored at 100 plus their offset.
	pulled := func(from, end int64, failures unfinished) window {
		w := window{Window: &protocol.Window{End: end, Unfinished: failures}, from: from, stored: map[int64]storedMessage{}}
		for offset := range failures {
			w.stored[offset] = storedMessage{pin: 100 + offset}
		}
		return w
	}
	due := func(w window, at int64) window {
		w.Due = map[int64]time.Time{w.from: time.UnixMilli(at)}
		return w
	}
	storing := func(w window, stored map[int64]storedMessage) window {
		w.stored = stored
		return w
	}
	visible := func(offset int64, failures int32) entry {
		return entry{offset: offset, pin: 100 + offset, deadline: now, deliveries: failures}
	}
	none := oldState{owner: ownedByPulls}
	running := entry{offset: 2, deadline: later, deliveries: 1}

	for name, tc := range map[string]struct {
		old     oldState
		window  window
		want    change
		isKnown bool
	}{
		"the first window opens its unfinished messages": {
			old: none, window: pulled(1, 5, unfinished{1: 2, 3: 0}),
			want: change{floor: 1, next: 5, leased: []entry{visible(1, 2), visible(3, 0)}},
		},
		"the same window again is known": {
			old: state(ownedByPulls, 5, visible(1, 2)), window: pulled(1, 5, unfinished{1: 2}),
			want: change{floor: 1, next: 5, leased: []entry{visible(1, 2)}}, isKnown: true,
		},
		"a longer window is new": {
			old: state(ownedByPulls, 5, visible(1, 0)), window: pulled(1, 6, unfinished{1: 0}),
			want: change{floor: 1, next: 6, leased: []entry{visible(1, 0)}},
		},
		"a shorter window leaves later entries open": {
			old: state(ownedByPulls, 5, visible(1, 0), visible(3, 0)), window: pulled(1, 3, unfinished{1: 0}),
			want: change{floor: 1, next: 5, leased: []entry{visible(1, 0)}}, isKnown: true,
		},
		"the floor closes what the commit has passed": {
			old: state(ownedByPops, 5, running, visible(3, 0)), window: pulled(3, 5, unfinished{3: 0}),
			want: change{floor: 3, next: 5, leased: []entry{visible(3, 0)}},
		},
		"a finished message is not opened again": {
			old: state(ownedByPulls, 5, visible(1, 0)), window: pulled(1, 5, unfinished{1: 0, 4: 1}),
			want: change{floor: 1, next: 5, leased: []entry{visible(1, 0)}}, isKnown: true,
		},
		"the first offset after the state is opened": {
			old: state(ownedByPops, 2, visible(1, 0)), window: pulled(1, 3, unfinished{1: 0, 2: 0}),
			want: change{floor: 1, next: 3, leased: []entry{visible(1, 0), visible(2, 0)}},
		},
		"pulls finish an expired pop": {
			old: state(ownedByPops, 5, visible(1, 0), visible(2, 1)), window: pulled(1, 5, unfinished{1: 0}),
			want: change{floor: 1, next: 5, closed: []int64{2}, leased: []entry{visible(1, 0)}},
		},
		"pulls neither finish nor change a popped message": {
			old: state(ownedByPops, 5, running, entry{offset: 3, deadline: later}), window: pulled(2, 5, unfinished{2: 7}),
			want: change{floor: 2, next: 5}, isKnown: true,
		},
		"pulls finish and change their own waiting retries": {
			old: state(ownedByPulls, 5, running, entry{offset: 3, deadline: later}), window: pulled(2, 5, unfinished{2: 7}),
			want: change{floor: 2, next: 5, closed: []int64{3}, leased: []entry{visible(2, 7)}},
		},
		"the end of a wait is new": {
			old: state(ownedByPulls, 5, entry{offset: 1, deadline: later, deliveries: 1, changed: true}), window: pulled(1, 5, unfinished{1: 1}),
			want: change{floor: 1, next: 5, leased: []entry{visible(1, 1)}},
		},
		"a further failure is new": {
			old: state(ownedByPulls, 5, visible(1, 1)), window: pulled(1, 5, unfinished{1: 2}),
			want: change{floor: 1, next: 5, leased: []entry{visible(1, 2)}},
		},
		"failures, the receipt and the replacement are kept": {
			old:    state(ownedByPops, 5, entry{offset: 1, popTime: 7, deadline: earlier, deliveries: 3, replaced: true}),
			window: pulled(1, 5, unfinished{1: 1}), isKnown: true,
			want: change{floor: 1, next: 5, leased: []entry{{offset: 1, pin: 101, popTime: 7, deadline: now, deliveries: 3, replaced: true}}},
		},
		"a last delivery no longer becomes a dead letter": {
			old: state(ownedByPops, 5, entry{offset: 1, deadline: earlier, deliveries: 3, last: true}), window: pulled(1, 5, unfinished{1: 3}),
			want: change{floor: 1, next: 5, leased: []entry{visible(1, 3)}},
		},
		"failures before a retry was stored do not count twice": {
			old: none, window: storing(pulled(1, 2, unfinished{1: 5}), map[int64]storedMessage{1: {pin: 101, reconsumeTimes: 3}}),
			want: change{floor: 1, next: 2, leased: []entry{visible(1, 2)}},
		},
		"a deleted message gets no entry": {
			old: none, window: storing(pulled(1, 3, unfinished{1: 0, 2: 0}), map[int64]storedMessage{1: {pin: 101}}),
			want: change{floor: 1, next: 3, leased: []entry{visible(1, 0)}},
		},
		"a retry waits until it is due": {
			old: state(ownedByPulls, 2, visible(1, 1)), window: due(pulled(1, 2, unfinished{1: 1}), later),
			want: change{floor: 1, next: 2, leased: []entry{{offset: 1, pin: 101, deadline: later, deliveries: 1, changed: true}}},
		},
		"the wait of a retry is limited": {
			old: none, window: due(pulled(1, 2, unfinished{1: 1}), 2*protocol.MaxRetryWait.Milliseconds()),
			want: change{floor: 1, next: 2, leased: []entry{
				{offset: 1, pin: 101, deadline: now + protocol.MaxRetryWait.Milliseconds(), deliveries: 1, changed: true}}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, isNew := mergeWindow(tc.old, tc.window, now)
			assert.Equal(t, tc.want, got)
			assert.Equal(t, !tc.isKnown, isNew)
		})
	}
}

func TestOnlyTheLoggedOwnerSurvivesASnapshot(t *testing.T) {
	k := Key{"g", "T", 0}
	for attempt, want := range map[string]owner{"": ownedByPops, "ordered": ownedByPops, "\x00": ownedByPulls} {
		s := NewState()
		s.apply(&change{Key: k, next: 1, attempt: attempt}, 1)
		assert.Equal(t, want, s.queues[k].owner())

		s.queues[k].replayed = true
		assert.Equal(t, ownedByReplay, s.queues[k].owner())
		assert.Equal(t, want, s.queues[k].loggedOwner())

		restored := NewState()
		require.NoError(t, restored.Restore(s.Snapshot()))
		assert.Equal(t, want, restored.queues[k].owner())
	}
}
