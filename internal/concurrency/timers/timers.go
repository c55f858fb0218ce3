package timers

import "time"

// After is time.After. Without a positive duration, its channel is ready at once.
func After(d time.Duration) <-chan time.Time {
	if d > 0 {
		return time.After(d)
	}
	ready := make(chan time.Time, 1) // holds the one value
	ready <- time.Now()
	return ready
}

// At is After for a point in time.
func At(t time.Time) <-chan time.Time { return After(time.Until(t)) }
