package delay

import (
	"math"
	"time"
)

// never is the check time of an empty level.
const never = math.MaxInt64

// A level's first and longest backoff after an error. Java: DELAY_FOR_A_WHILE,
// DELAY_FOR_A_PERIOD.
const (
	firstPause = 100 * time.Millisecond
	maxPause   = 10 * time.Second
)

// Schedule computes which level to check next, and when. It has no clock: times are Unix
// milliseconds. Levels count from 0, like their queues. It is not safe for concurrent use.
type Schedule struct {
	levels []level
}

// level is the state of one level's queue. Invariants: every message below next is
// delivered. checkAt is no later than the next message's due time, and is never only if
// there is no such message.
type level struct {
	delay   int64 // ms
	next    int64 // first undelivered offset
	end     int64 // one past the last known message
	checkAt int64

	pause time.Duration // current backoff; 0 without an error
	// ahead caps due times that are too late for this level because the clock went back.
	ahead int64
}

// NewSchedule returns a schedule with every level due for a check. delays and next are
// each level's delay and first undelivered offset.
func NewSchedule(delays []time.Duration, next []int64) *Schedule {
	s := &Schedule{levels: make([]level, len(delays))}
	for i, d := range delays {
		s.levels[i] = level{delay: millis(d), next: next[i], ahead: never}
	}
	return s
}

// millis rounds up: a delay is never shorter than requested.
func millis(d time.Duration) int64 { return int64((d + time.Millisecond - 1) / time.Millisecond) }

// Next returns the next level to check and when, or false if there is none.
func (s *Schedule) Next() (level int, at int64, any bool) {
	level, at = -1, never
	for i := range s.levels {
		if s.levels[i].checkAt < at {
			level, at = i, s.levels[i].checkAt
		}
	}
	return level, at, level >= 0
}

// Offset returns a level's first undelivered offset.
func (s *Schedule) Offset(level int) int64 { return s.levels[level].next }

// Clamp limits a level's offset to its queue's range and reports whether it changed.
func (s *Schedule) Clamp(level int, first, end int64) (moved bool) {
	l := &s.levels[level]
	next := max(first, min(l.next, end))
	moved = next != l.next
	l.next, l.end = next, max(l.end, end)
	return moved
}

// Arrived records a message and reports whether Next has become earlier.
func (s *Schedule) Arrived(level int, offset, due, now int64) (earlier bool) {
	l := &s.levels[level]
	l.end = max(l.end, offset+1)
	if l.checkAt != never {
		return false // an earlier message is already scheduled
	}
	l.checkAt = l.due(due, now)
	return true
}

// due returns a message's delivery time. If the clock went back, the message waits at most
// the level's delay from its first check.
//
// Differs: RocketMQ delivers such a message immediately, but its store times follow the
// clock. Ours never decrease, so a small clock step would cancel a delay of hours.
func (l *level) due(due, now int64) int64 {
	if due <= now+l.delay {
		l.ahead = never
		return due
	}
	l.ahead = min(l.ahead, now+l.delay)
	return l.ahead
}

// Ready takes the due times of the messages from Offset on, in queue order. It returns how
// many are due, and when the next one is, or now if all are due.
func (s *Schedule) Ready(level int, due []int64, now int64) (n int, then int64) {
	l := &s.levels[level]
	for i, d := range due {
		if at := l.due(d, now); at > now {
			return i, at
		}
	}
	return len(due), now
}

// Delivered records that every message below next is delivered.
func (s *Schedule) Delivered(level int, next int64) {
	l := &s.levels[level]
	l.next, l.end, l.pause = next, max(l.end, next), 0
}

// Settle ends a check. If messages remain, the next check is at then, from Ready.
func (s *Schedule) Settle(level int, then int64) {
	l := &s.levels[level]
	l.checkAt = then
	if l.next >= l.end {
		l.checkAt, l.ahead = never, never
	}
}

// Failed schedules a retry of the message at Offset, with exponential backoff.
func (s *Schedule) Failed(level int, now int64) {
	l := &s.levels[level]
	l.pause = min(max(2*l.pause, firstPause), maxPause)
	l.checkAt = now + millis(l.pause)
}

// Hurry ends all backoffs.
func (s *Schedule) Hurry(now int64) {
	for i := range s.levels {
		if l := &s.levels[i]; l.pause > 0 {
			l.checkAt = min(l.checkAt, now)
		}
	}
}
