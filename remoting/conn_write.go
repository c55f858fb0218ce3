package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"os"
	"runtime"
	"slices"
	"time"
)

// send queues a frame for writing. It waits for room until ctx or the link ends.
func (l *link) send(ctx context.Context, f *Frame) error { return l.add(ctx, f, false, nil) }

// add is send with options. later, which only the reader may set, defers the write until there is
// nothing more to read, so that frames are batched. made is released once the frame is counted.
func (l *link) add(ctx context.Context, f *Frame, later bool, made *reservation) error {
	defer made.Release()
	size := f.size()
	l.mu.Lock()
	if err := l.roomLocked(ctx, size, made); err != nil {
		l.mu.Unlock()
		return err
	}
	return l.addLocked(f, size, later)
}

// roomLocked unlocks and waits until there is room for a frame or writing has stopped. Meanwhile
// the caller's size bytes count as backlog, and made is released.
func (l *link) roomLocked(ctx context.Context, size int, made *reservation) error {
	for !l.closed && !l.closeAfterWrite && !l.writeFailed.Load() && len(l.out) > maxPending {
		if l.room == nil {
			l.room = make(chan struct{})
		}
		room := l.room
		l.blockedBytes += size
		much := l.countLocked()
		l.mu.Unlock()
		made.Release()
		l.awake() // some queued frames may be deferred
		if much {
			l.backlog.relieve()
		}
		var err error
		select {
		case <-room:
		case <-l.ctx.Done():
		case <-ctx.Done():
			err = ctx.Err()
		}
		l.mu.Lock()
		l.blockedBytes -= size
		if err != nil {
			l.countLocked()
			return err
		}
	}
	return nil
}

// awaitRoom waits until a response could be queued without blocking, or the link closes. It fails
// if ctx ends first.
func (l *link) awaitRoom(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.roomLocked(ctx, 0, nil)
}

// errNotRead closes the connection of a peer that does not read its responses.
var errNotRead = errors.New("the peer is not reading: too many bytes are queued")

// trySend is a non-blocking send, for frames that may be dropped.
func (l *link) trySend(f *Frame) error {
	l.mu.Lock()
	if len(l.out) > maxPending {
		l.mu.Unlock()
		return errLinkEnded
	}
	return l.addLocked(f, f.size(), false)
}

// addLocked queues a frame of roughly the given size, and unlocks.
func (l *link) addLocked(f *Frame, size int, later bool) (err error) {
	if len(l.out) == 0 && size > maxSpare && size <= maxPooled {
		if b, ok := l.largeBuffers.Get().(*[]byte); ok {
			l.out = *b
		}
	}
	switch {
	case l.closed || l.closeAfterWrite || l.writeFailed.Load():
		err = errLinkEnded
	case l.faults.LosesOutgoing() && (f.Response() || f.Code != int32(codeOurs)): // codeOurs is never repeated
		l.mu.Unlock()
		return nil
	case l.greeting != nil && !f.Response():
		f.Ext = append(f.Ext, l.greeting...)
		if l.out, err = f.Append(slices.Grow(l.out, size)); err == nil {
			l.greeting = nil
		}
	default:
		l.out, err = f.Append(slices.Grow(l.out, size))
	}
	var mine []byte // to be written by this goroutine
	signal := false
	if err == nil {
		l.outFrames++
		switch {
		case l.writing > 0: // the current writer checks again
			l.single = 0
		case later && len(l.out) <= maxSpare:
		case l.direct != nil && l.single >= writeAlone && l.outFrames == 1:
			mine = l.takeLocked()
		default:
			signal = true
		}
	}
	much := l.countLocked()
	l.mu.Unlock()
	if much {
		l.backlog.relieve()
	}
	switch {
	case mine != nil:
		l.writeDirect(mine)
	case signal:
		l.awake()
	}
	return err
}

// awake wakes the writer goroutine.
func (l *link) awake() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// countLocked updates the backlog with the link's unwritten bytes. It reports whether the backlog
// exceeds its limit.
func (l *link) countLocked() bool {
	if l.backlog == nil {
		return false
	}
	waits := 0
	if !l.closed {
		waits = max(0, len(l.out)+l.writing+l.blockedBytes-freeBacklog)
	}
	more := waits - l.chargedBytes
	if more == 0 {
		return false
	}
	l.chargedBytes = waits
	return l.backlog.add(more)
}

// takeLocked takes the queued bytes. The caller is the only writer until it calls wroteLocked.
func (l *link) takeLocked() []byte {
	b := l.out
	l.out, l.spare = l.spare, nil
	if l.outFrames == 1 {
		l.single++
	} else {
		l.single = 0
	}
	l.outFrames = 0
	l.writing, l.since = len(b), time.Now()
	if l.room != nil {
		close(l.room)
		l.room = nil
	}
	return b
}

// wroteLocked completes takeLocked after the first n bytes of b were written. It reports whether
// more work remains.
func (l *link) wroteLocked(b []byte, n int) (more bool) {
	l.writing = 0
	if rest := b[n:]; len(rest) > 0 && !l.closed && !l.writeFailed.Load() {
		l.out = append(rest, l.out...)
		l.outFrames++
	} else if cap(b) <= maxSpare {
		l.spare = b[:0]
	} else if cap(b) <= maxPooled {
		l.largeBuffers.Put(new(b[:0]))
	}
	l.countLocked()
	return len(l.out) > 0 || l.closeAfterWrite
}

// write writes the queued frames in batches until the link closes.
func (l *link) write() error {
	for {
		select {
		case <-l.wake:
		case <-l.ctx.Done():
			return nil
		}
		for more := true; more; {
			runtime.Gosched() // concurrent calls add their frames and share one write
			l.mu.Lock()
			if l.writing > 0 || len(l.out) == 0 && !l.closeAfterWrite { // the current writer wakes this goroutine again
				l.mu.Unlock()
				break
			}
			b, last := l.takeLocked(), l.closeAfterWrite
			var err error
			if len(b) > 0 && !last {
				err = l.conn.SetWriteDeadline(l.since.Add(l.idle))
			}
			l.mu.Unlock()
			n := 0
			if len(b) > 0 {
				if err == nil {
					n, err = l.stream.Write(b)
				}
				l.touch()
			}
			if err != nil || last {
				n = len(b) // the unwritten rest is dropped
			}
			l.mu.Lock()
			more = l.wroteLocked(b, n)
			l.mu.Unlock()
			if err != nil || last {
				return l.farewell(err)
			}
		}
	}
}

// farewell sends the TLS close alert, if the connection uses TLS. Only a graceful close
// does so, because the write can block on a peer that does not read.
func (l *link) farewell(err error) error {
	if secured, ok := l.stream.(*tls.Conn); ok && err == nil && !l.faults.LosesOutgoing() {
		err = secured.CloseWrite()
	}
	return err
}

// readOnlyLimit is how long a client keeps reading after it can no longer write. The data has
// already arrived, so reading it is fast.
const readOnlyLimit = time.Second

// stopWriting keeps the link reading after a write failed because the peer closed the connection,
// since the peer's earlier frames are still buffered. A server serves those that change state, and
// a client takes its responses. The reader then sees the close. stopWriting reports false if the
// link must close now, for example because the peer is only slow.
func (l *link) stopWriting(cause error) bool {
	if cause == nil || errors.Is(cause, os.ErrDeadlineExceeded) {
		return false
	}
	l.deafen() // before senders that wait for room resume
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.backlog == nil {
		if l.closeBy.IsZero() {
			l.closeBy = time.Now().Add(readOnlyLimit)
		}
		if l.closed || l.conn.SetReadDeadline(l.closeBy) != nil {
			return false
		}
	}
	l.writeFailed.Store(true)
	l.out = nil
	if l.room != nil {
		close(l.room)
		l.room = nil
	}
	l.countLocked()
	return true
}

// linger half-closes the connection and keeps reading until the peer closes it, within the
// limit of finish. Closing a socket with unread data would reset it and discard sent data
// that has not arrived. linger reports false for a client that expects no response, and
// for a connection that cannot be half-closed.
func (l *link) linger(cause error) bool {
	l.mu.Lock()
	outstanding, closeBy := l.outstanding, l.closeBy
	l.mu.Unlock()
	half, ok := l.conn.(interface{ CloseWrite() error })
	nothingPending := l.backlog == nil && outstanding <= 0
	if cause != nil || closeBy.IsZero() || nothingPending || !ok {
		return false
	}
	return half.CloseWrite() == nil && l.conn.SetReadDeadline(closeBy) == nil
}

// nonblocking writes as much as a connection takes without waiting. An error means
// that the connection is broken or needs a new write deadline.
type nonblocking interface {
	write(b []byte) (n int, err error)
}

// writeAlone is the number of consecutive single-frame writes after which senders
// write directly, because waking the writer goroutine costs more than the write. Under
// load that goroutine batches frames.
const writeAlone = 8

// writeDirect writes as much of the taken buffer b as it can without waiting. The
// writer goroutine writes the rest and handles errors.
func (l *link) writeDirect(b []byte) {
	n, err := l.direct.write(b)
	if err == nil && n == len(b) {
		l.touch()
	}
	l.mu.Lock()
	more := l.wroteLocked(b, n)
	l.mu.Unlock()
	if more {
		l.awake()
	}
}

// flush writes the deferred frames.
func (l *link) flush() {
	l.mu.Lock()
	if l.writing > 0 || len(l.out) == 0 { // the current writer checks again
		l.mu.Unlock()
		return
	}
	if l.direct == nil || l.closeAfterWrite {
		l.mu.Unlock()
		l.awake()
		return
	}
	b := l.takeLocked()
	l.mu.Unlock()
	l.writeDirect(b)
}
