package pocketmq_test

import (
	"flag"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
)

var growthLarge = flag.Bool("growth.large", false, "run the TestGrowth tests at their full sizes")

// growthSize returns large with -growth.large, else small.
func growthSize(small, large int) int {
	if *growthLarge {
		return large
	}
	return small
}

// bytesAllocatedBy counts what the whole process allocates during f, so its
// caller must not be a parallel test.
func bytesAllocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// assertLinear checks that ten times the load costs at most 20 times as much.
func assertLinear(t *testing.T, what string, cost, costOfTenTimes uint64) {
	t.Helper()
	t.Logf("%s: %d, and %d at ten times the load", what, cost, costOfTenTimes)
	assert.LessOrEqual(t, costOfTenTimes, 20*cost, what)
}
