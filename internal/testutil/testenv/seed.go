package testenv

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// Random, as the first seed, draws a new one for each run of the tests.
const Random = 0

// Seeds returns n consecutive seeds from first. POCKETMQ_SEED replaces first, and selects that
// seed alone unless POCKETMQ_SEEDS is set too. POCKETMQ_SEEDS replaces n.
func Seeds(first uint64, n int) []uint64 {
	if seed, ok := number("POCKETMQ_SEED"); ok {
		first, n = seed, 1
	} else if first == Random {
		first = 1 + rand.Uint64N(1<<40)
	}
	if count, ok := number("POCKETMQ_SEEDS"); ok {
		if count == 0 || count > 1<<24 {
			panic(fmt.Sprintf("POCKETMQ_SEEDS is %d, must be 1 to %d", count, 1<<24))
		}
		n = int(count)
	}
	seeds := make([]uint64, n)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	return seeds
}

// Seed returns a new seed, or POCKETMQ_SEED, and records it for a test without operations to keep.
func Seed(t testing.TB) uint64 {
	t.Helper()
	return Record(t, Seeds(Random, 1)[0]).Seed
}

// Histories runs f once for each seed, in parallel subtests and in a [Bubble].
func Histories(t *testing.T, seeds []uint64, f func(*testing.T, *Run)) {
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			run := Record(t, seed) // outside the bubble, whose end may fail the test
			Bubble(t, run, func(t *testing.T) { f(t, run) })
		})
	}
}

func number(variable string) (_ uint64, set bool) {
	text := os.Getenv(variable)
	n, err := strconv.ParseUint(text, 10, 64)
	if text != "" && err != nil {
		panic(fmt.Sprintf("%s is %q, must be a decimal number", variable, text))
	}
	return n, text != ""
}
