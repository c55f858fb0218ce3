package proxy

import (
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// The API does not tell a server whether a response has arrived. A lost one would be renewed for
// hours, so the proxy infers it. A push consumer has one receive per assignment at a time, and
// starts the next at once unless its cache is full. It has thus got a response if it settles one
// of its messages, or starts the next receive before the deadline and without having reconnected.
//
// A reconnect ends or replaces the client's telemetry stream. Another connection alone proves
// nothing, because an HTTP/2 proxy may open one for each call.
//
// Otherwise the response is in doubt. If the client held no other message, only a settlement could
// have made room in its cache, so it has missed the response. That needs a broken or missing stream:
// Python's SDK 5.1.1 starts receives late when its threads are busy. In all other cases the response
// counts as missed once it has been the client's oldest for leaseTime. A wrong guess repeats
// messages, and uses up no attempt.

// assignment identifies the consecutive receives of a push consumer.
type assignment struct {
	group, topic, broker string
	queue                int
}

// response is the result of one receive of a push consumer. leases.mu guards it.
type response struct {
	connection uint64
	deadline   time.Time // of the call; zero = none
	acks       []protocol.Ack
	prefetched bool      // the broker counts no attempt for it, and renewals keep it so
	alone      bool      // the client held no other message
	arrived    bool      // the client has shown that it has it
	cutOff     bool      // the stream ended before the next receive
	followed   time.Time // of the next receive, if that came on another connection
	doubted    time.Time // since when it is in doubt and the oldest; zero = not in doubt
}

func (r *response) inDoubt() bool { return !r.arrived && !r.doubted.IsZero() }

// confirm notes that the client has the response of a message.
func (l *leases) confirm(a protocol.Ack) {
	l.update(a, func(held *lease) bool {
		held.response.arrived = true
		return true
	})
}

// nextReceive judges the previous response of an assignment, and returns its messages if the
// client has missed it.
func (l *leases) nextReceive(at assignment, connection uint64, hasStream bool) (missed []protocol.Ack) {
	l.mu.Lock()
	defer l.mu.Unlock()
	previous, now := l.latest[at], time.Now()
	delete(l.latest, at)
	switch {
	case previous == nil || previous.arrived:
	case previous.cutOff || !previous.deadline.IsZero() && !now.Before(previous.deadline):
		streamUnbroken := hasStream && !previous.cutOff
		if previous.alone && !streamUnbroken {
			return l.takeLocked(previous)
		}
		previous.doubted = now
	case previous.connection == connection:
		previous.arrived = true
	case hasStream:
		previous.followed = now
	default:
		previous.doubted = now
	}
	return nil
}

// streamEnded notes that the client has reconnected, or is about to. Its first receive on the
// new connection can precede the new stream.
func (l *leases) streamEnded() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.latest {
		r.cutOff = true
	}
	now := time.Now()
	for _, held := range l.held {
		if r := held.response; now.Sub(r.followed) < lostDelay {
			r.doubted = now
		}
	}
}

// missed removes and returns the messages of the responses that have been in doubt long enough.
func (l *leases) missed(now time.Time) (missed []protocol.Ack) {
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest, live := now, make(map[*response]bool)
	for _, held := range l.held {
		live[held.response] = true
		if !held.response.inDoubt() && held.since.Before(oldest) {
			oldest = held.since
		}
	}
	maps.DeleteFunc(l.latest, func(_ assignment, r *response) bool { return !live[r] })
	for _, held := range l.held {
		switch r := held.response; {
		case !r.inDoubt():
		case oldest.Before(held.since):
			r.doubted = now
		case now.Sub(r.doubted) >= leaseTime:
			missed = append(missed, l.takeLocked(r)...)
		}
	}
	return missed
}

// takeLocked removes and returns the leases of a response.
func (l *leases) takeLocked(r *response) []protocol.Ack {
	return slices.DeleteFunc(slices.Clone(r.acks), func(a protocol.Ack) bool {
		if l.held[keyOf(a)].response != r {
			return true
		}
		delete(l.held, keyOf(a))
		return false
	})
}
