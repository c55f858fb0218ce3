package remoting

import (
	"sync/atomic"
	"time"
)

// States of the right to read a link. Only its holder reads frames.
const (
	rightHeld     int32 = iota // a goroutine of the link has it
	rightFree                  // unheld: the first goroutine to take it has it
	rightLent                  // held by a caller that waits for its response
	rightRecalled              // like rightLent, but the caller must hand it to the link
)

// overdue is how long the right to read may be free or lent.
const overdue = time.Millisecond

// readRight is the exclusive right to read a link. Its holder may release it, do brief
// other work and take it again. If the holder is overdue, another goroutine takes over, so
// a slow request cannot stop the connection from being read or its end from being noticed.
//
// A lone call therefore wakes only its peer: the caller writes and reads, and the server's
// reader serves the request. Waking a goroutine costs as much as the request.
//
// Invariant: while the right is free or lent, the timer or its function is running.
type readRight struct {
	state atomic.Int32
	timer *time.Timer
	lost  bool // the previous holder was overdue and lost it; owned by the current holder
}

// free releases the right.
func (r *readRight) free() {
	r.state.Store(rightFree)
	r.timer.Reset(overdue)
}

// again retakes the right after free. It reports false if another goroutine has it.
func (r *readRight) again() bool { return r.state.CompareAndSwap(rightFree, rightHeld) }

// borrow takes the right for a caller if it is free.
func (r *readRight) borrow() (borrowed bool) {
	if r.state.Load() != rightFree || !r.state.CompareAndSwap(rightFree, rightLent) {
		return false
	}
	r.timer.Reset(overdue)
	return true
}

// release is free for a caller. It reports false if the caller still has the right and must hand it
// to the link.
func (r *readRight) release() bool { return r.state.CompareAndSwap(rightLent, rightFree) }

// recalled reports whether the reader is a caller that must stop reading.
func (r *readRight) recalled() bool { return r.state.Load() == rightRecalled }

// late runs when the right was free, or lent, for too long.
func (l *link) late() {
	for {
		switch l.right.state.Load() {
		case rightFree:
			if l.right.again() {
				l.right.lost = true
				l.flush() // frames that were deferred because more were expected
				l.read(nil, nil)
				return
			}
		case rightLent:
			if l.right.state.CompareAndSwap(rightLent, rightRecalled) {
				_ = l.conn.SetReadDeadline(l.begun) // This interrupts the read, unless the link is closed.
				return
			}
		default:
			return
		}
	}
}

// readAlone is the number of consecutive lone calls with prompt responses after which a caller
// reads its own response. That saves a wake-up by another goroutine.
const readAlone = 8

// lead lets a caller read briefly, until its response arrives, if there is no other reader. A
// server's read limits apply only to its own goroutines.
func (l *link) lead(reply chan *Frame) {
	if l.backlog != nil || len(reply) > 0 || !l.right.borrow() {
		return
	}
	for len(reply) == 0 {
		f, err := l.small()
		if f == nil || err != nil || !f.Response() || l.right.recalled() {
			l.handOver(f, err)
			return
		}
		l.noteFrame()
		l.deliver(f)
	}
	if !l.loneCall || l.in.Buffered() > 0 || !l.right.release() {
		l.handOver(nil, nil)
	}
}

// handOver resumes reading on another goroutine, starting with a frame or error that the caller has
// read.
func (l *link) handOver(f *Frame, err error) {
	if err == errYieldRead {
		err = nil
	}
	l.right.lost = true
	l.right.state.Store(rightHeld)
	go l.read(f, err)
}
