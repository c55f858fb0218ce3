//go:build unix

package remoting

import (
	"math"
	"syscall"
)

// openFileLimit returns the current RLIMIT_NOFILE, or 0 if it is unknown.
func openFileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}
