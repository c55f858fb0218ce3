package testenv

import (
	"flag"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
)

// Long reports whether tests run at their full sizes.
func Long() bool { return os.Getenv("POCKETMQ_LONG") != "" }

// Size returns full in a long run, and quick otherwise.
func Size[T any](quick, full T) T {
	if Long() {
		return full
	}
	return quick
}

// Sample reports whether a sweep tries its next case: always in a long run, and otherwise
// with a probability of 1 in n, so that successive runs cover different cases.
func Sample(n int) bool { return Long() || rand.IntN(n) == 0 }

// CollectLess trades memory for less garbage collection. Call it from TestMain. The tests'
// heaps are small, so the default setting collects hundreds of times per second.
func CollectLess() {
	debug.SetGCPercent(400)
}

// Parallel raises the default of -test.parallel for tests that mostly wait in real time.
// Call it from TestMain.
func Parallel(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(n)); err != nil {
		panic(err)
	}
}
