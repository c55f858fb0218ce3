package logstate

import "time"

const (
	firstBackoff = 100 * time.Millisecond
	maxBackoff   = 10 * time.Second
)

// Backoff spaces out the rounds of a worker whose appends fail. Assign the zero value after a
// round without an error. It is not safe for concurrent use.
type Backoff struct {
	pause   time.Duration
	failing bool
}

// Progressed follows a successful append. A full broker accepts only a part of each round, and
// frees space between them, so such rounds must not lengthen the pause.
func (b *Backoff) Progressed() { b.pause = 0 }

// Failed returns the pause after a failed round, and whether the round before had succeeded.
func (b *Backoff) Failed() (pause time.Duration, isFirst bool) {
	isFirst = !b.failing
	b.failing = true
	b.pause = min(max(2*b.pause, firstBackoff), maxBackoff)
	return b.pause, isFirst
}
