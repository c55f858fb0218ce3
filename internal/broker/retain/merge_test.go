package retain

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/store"
)

const mergedOffsets = 40

func drawHold(rng *rand.Rand) store.Rule {
	from := rng.Int64N(mergedOffsets / 2)
	hold := store.Rule{From: from, SparseTo: from + rng.Int64N(mergedOffsets/2), Needed: make([]int64, 0, 2*mergedOffsets)}
	var within []int64
	for offset := from; offset < mergedOffsets; offset++ {
		if offset < hold.SparseTo && rng.IntN(2) == 0 {
			hold.Needed = append(hold.Needed, offset)
		}
		if rng.IntN(3) > 0 {
			within = append(within, offset)
		}
	}
	if rng.IntN(2) == 0 {
		hold.Within = rangesOf(within)
	}
	return hold
}

func isHeld(hold store.Rule, offset int64) bool {
	isNeeded := offset >= hold.SparseTo || slices.Contains(hold.Needed, offset)
	return offset >= hold.From && isNeeded && (hold.Within == nil || ranges(hold.Within).contains(offset))
}

// The result is exact if either hold has ranges.
func TestMergedHoldsKeepWhatEitherOneKeeps(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		a, b := drawHold(rng), drawHold(rng)
		var want []bool
		for offset := range int64(mergedOffsets) {
			want = append(want, isHeld(a, offset) || isHeld(b, offset))
		}
		needed := slices.Clone(a.Needed)
		merged := mergeHolds(a, b)
		for offset, isWanted := range want {
			if isWanted || merged.Within != nil {
				require.Equal(t, isWanted, isHeld(merged, int64(offset)), "seed %d, offset %d", seed, offset)
			}
		}
		require.Equal(t, needed, a.Needed, "seed %d changes its argument", seed)
	}
}
