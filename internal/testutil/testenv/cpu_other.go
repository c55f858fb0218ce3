//go:build !unix

package testenv

import "time"

// cpuTime returns 0, which turns the watchdog of Bubble off.
func cpuTime() time.Duration { return 0 }
