package testenv

import (
	"math/rand/v2"
	"os"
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
