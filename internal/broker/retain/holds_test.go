package retain

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/store"
)

func TestHolds(t *testing.T) {
	const noEnd = math.MaxInt64
	a, b := pop.Key{Group: "a", Topic: "t"}, pop.Key{Group: "b", Topic: "t"}
	at := func(k pop.Key, next int64) readerClaim {
		return readerClaim{key: k, hold: hold{from: next, unfinished: rangeFrom(next)}}
	}
	withGaps := func(k pop.Key, end int64, offsets ...int64) readerClaim {
		return readerClaim{key: k, hold: hold{from: offsets[0], unfinished: offsetsAndFrom(offsets, end)}}
	}
	keeping := func(r readerClaim, first, end int64) readerClaim {
		r.hold.keeps = ranges{{Min: first, Max: end}}
		return r
	}
	// Group a has popped up to 10, and has finished all but 3 and 5.
	popped := poppedClaim{key: a, from: 3, entries: rangesOf([]int64{3, 5}), unfinished: offsetsAndFrom([]int64{3, 5}, 10)}
	poppedWithMaxAge := popped
	poppedWithMaxAge.hasMaxAge = true
	onlyPopped := store.Rule{Hold: true, From: 3, SparseTo: 10, Needed: []int64{3, 5}, Within: []store.Range{{Min: 3, Max: 4}, {Min: 5, Max: 6}}}

	for name, c := range map[string]struct {
		readers []readerClaim
		popped  []poppedClaim
		want    store.Rule
	}{
		"no reader":         {},
		"an expired reader": {readers: []readerClaim{{key: a, expired: true}}},
		"the slower reader decides": {
			readers: []readerClaim{at(a, 7), at(b, 4)},
			want:    store.Rule{Hold: true, From: 4, SparseTo: 4},
		},
		"finished messages leave gaps": {
			readers: []readerClaim{withGaps(a, 10, 3, 5)},
			want:    store.Rule{Hold: true, From: 3, SparseTo: 10, Needed: []int64{3, 5}},
		},
		"a gap needs every reader": {
			readers: []readerClaim{withGaps(a, 10, 3, 5), withGaps(b, 8, 1, 5)},
			want:    store.Rule{Hold: true, From: 1, SparseTo: 8, Needed: []int64{1, 3, 5}},
		},
		"a limit moves the start": {
			readers: []readerClaim{keeping(at(a, 0), 6, 9)},
			want:    store.Rule{Hold: true, From: 6, SparseTo: 6, Within: []store.Range{{Min: 6, Max: 9}}},
		},
		"a limit does not bind another reader": {
			readers: []readerClaim{keeping(at(a, 0), 2, 4), at(b, 8)},
			want:    store.Rule{Hold: true, From: 2, SparseTo: 2, Within: []store.Range{{Min: 2, Max: 4}, {Min: 8, Max: noEnd}}},
		},
		"a limited reader does not fill the gaps of another": {
			readers: []readerClaim{keeping(at(a, 0), 12, noEnd), withGaps(b, 10, 3)},
			want:    store.Rule{Hold: true, From: 3, SparseTo: 3, Within: []store.Range{{Min: 3, Max: 4}, {Min: 10, Max: noEnd}}},
		},
		"popped messages stay without a reader": {popped: []poppedClaim{popped}, want: onlyPopped},
		"popped messages outlast their reader": {
			readers: []readerClaim{{key: a, expired: true}},
			popped:  []poppedClaim{popped},
			want:    onlyPopped,
		},
		"finished pops hold nothing": {popped: []poppedClaim{{key: a, from: 10, unfinished: rangeFrom(10)}}},
		"pops hold the later messages for their reader": {
			readers: []readerClaim{at(a, 20)},
			popped:  []poppedClaim{popped},
			want:    store.Rule{Hold: true, From: 3, SparseTo: 10, Needed: []int64{3, 5}},
		},
		"pops hold no later messages for another group": {
			readers: []readerClaim{at(b, 20)},
			popped:  []poppedClaim{popped},
			want:    withLater(onlyPopped, 20),
		},
		"pops hold no later messages for a limited reader": {
			readers: []readerClaim{keeping(at(a, 3), 20, noEnd)},
			popped:  []poppedClaim{popped},
			want:    store.Rule{Hold: true, From: 3, SparseTo: 3, Within: withLater(onlyPopped, 20).Within},
		},
		"pops hold no later messages with a maximum age": {
			readers: []readerClaim{at(a, 20)},
			popped:  []poppedClaim{poppedWithMaxAge},
			want:    withLater(onlyPopped, 20),
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got store.Rule
			for q, h := range holds(c.readers, c.popped) {
				require.Equal(t, store.QueueID{Topic: "t"}, q)
				got = h.toRule(got)
			}
			require.Equal(t, c.want, got)
		})
	}
}

// withLater returns a limited rule that also holds all offsets from first on.
func withLater(rule store.Rule, first int64) store.Rule {
	rule.Within = ranges(rule.Within).union(rangeFrom(first))
	return rule
}

func TestAHoldLeavesTheRestOfItsRule(t *testing.T) {
	want := store.Rule{Retention: 1, NewReaders: 2, UnadmittedReaders: 3, PendingBytes: 4}
	got := hold{unfinished: rangeFrom(0)}.toRule(want)
	want.Hold = true
	require.Equal(t, want, got)
}

const mergedOffsets = 40

func drawHold(rng *rand.Rand) hold {
	from := rng.Int64N(mergedOffsets / 2)
	end := from + rng.Int64N(mergedOffsets/2)
	var unfinished, kept []int64
	for offset := from; offset < mergedOffsets; offset++ {
		if offset < end && rng.IntN(2) == 0 {
			unfinished = append(unfinished, offset)
		}
		if rng.IntN(3) > 0 {
			kept = append(kept, offset)
		}
	}
	h := hold{from: from, unfinished: offsetsAndFrom(unfinished, end)}
	if rng.IntN(2) == 0 {
		h.keeps = rangesOf(kept)
	}
	return h
}

// isHeld reads a rule as the store does.
func isHeld(rule store.Rule, offset int64) bool {
	isNeeded := offset >= rule.SparseTo || slices.Contains(rule.Needed, offset)
	return offset >= rule.From && isNeeded && (rule.Within == nil || ranges(rule.Within).contains(offset))
}

func TestMergedHoldsKeepWhatEitherOneKeeps(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		a, b := drawHold(rng), drawHold(rng)
		unfinished := slices.Clone(a.unfinished)
		merged := a.merge(b).toRule(store.Rule{})
		for offset := range int64(mergedOffsets) {
			want := isHeld(a.toRule(store.Rule{}), offset) || isHeld(b.toRule(store.Rule{}), offset)
			require.Equal(t, want, isHeld(merged, offset), "seed %d, offset %d", seed, offset)
			require.Equal(t, want, holdIn(merged).offsets().contains(offset), "seed %d, offset %d", seed, offset)
		}
		require.Equal(t, unfinished, a.unfinished, "seed %d changes its argument", seed)
	}
}
