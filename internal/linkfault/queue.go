package linkfault

import (
	"bytes"
	"time"
)

// How many bytes may be in transit in one direction before the sender waits. That of
// requests holds the largest frame, so that a delay applies to it once.
const (
	streamWindow  = 64 << 10
	requestWindow = 32 << 20
)

// queue holds what is in transit in one direction of a Conn.
type queue struct {
	traffic         Traffic
	silent, unheard bool // this direction, and that of its acknowledgements
	delay           time.Duration

	segments []segment
	bytes    int // in segments
	unacked  int // delivered while unheard
}

// segment is data or, if end is set, the end of a direction.
type segment struct {
	data []byte
	end  error
	due  time.Time // zero while a silent link holds it
}

// set changes the link, and lets held segments depart if it is no longer silent.
func (q *queue) set(traffic Traffic, silent, unheard bool, delay time.Duration) {
	q.traffic = traffic
	q.silent = silent
	q.unheard = unheard
	q.delay = delay
	if !unheard {
		q.unacked = 0
	}
	for i := range q.segments {
		q.depart(&q.segments[i])
	}
}

// push adds a copy of data.
func (q *queue) push(data []byte) {
	q.bytes += len(data)
	q.add(segment{data: bytes.Clone(data)})
}

func (q *queue) add(s segment) {
	q.depart(&s)
	q.segments = append(q.segments, s)
}

func (q *queue) depart(s *segment) {
	switch {
	case !s.due.IsZero() || q.silent && (q.traffic == Stream || s.end != nil):
	case s.end != nil:
		s.due = time.Now() // it still follows the data
	default:
		s.due = time.Now().Add(q.delay)
	}
}

// due returns when the first segment arrives, or zero if none has departed.
func (q *queue) due() time.Time {
	if len(q.segments) == 0 {
		return time.Time{}
	}
	return q.segments[0].due
}

// take removes up to n bytes of the first segment, and the segment once it is empty.
func (q *queue) take(n int) []byte {
	s := &q.segments[0]
	n = min(n, len(s.data))
	data := s.data[:n]
	if s.data = s.data[n:]; len(s.data) == 0 {
		*s = segment{}
		q.segments = q.segments[1:]
	}
	q.bytes -= n
	if q.unheard && q.traffic == Stream {
		q.unacked += n
	}
	return data
}

// room returns how many more bytes may be pushed.
func (q *queue) room() int {
	if q.traffic == Stream {
		return max(0, streamWindow-q.bytes-q.unacked)
	}
	return max(0, requestWindow-q.bytes)
}

// ended reports whether the last segment is an end.
func (q *queue) ended() bool { return len(q.segments) > 0 && q.segments[len(q.segments)-1].end != nil }
