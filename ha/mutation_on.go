//go:build mutate

package ha

import (
	"fmt"
	"sync/atomic"
)

// guards is the set of disabled guards, one bit each.
type guards struct{ gone uint64 }

func (g guards) lacks(one guard) bool { return (g.gone|broken.Load())>>one&1 == 1 }

// broken holds the guards that Break has disabled.
var broken atomic.Uint64

// Break disables the safety check with the given number for every group in this process.
// Checks that are already disabled stay so. It returns an error for an unknown number.
func Break(one int) error {
	if one < 1 || one >= int(guardCount) {
		return fmt.Errorf("ha: no guard %d: use a number from 1 to %d", one, int(guardCount)-1)
	}
	broken.Or(1 << one)
	return nil
}
