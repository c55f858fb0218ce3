package ha

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// readBytes is the size of a slave's read buffer. It also limits how many bytes of
	// several frames go into one log write.
	readBytes = 256 << 10
	// ackReadBytes is the size of a master's read buffer. It is small because untrusted
	// clients may connect, and hellos and acks are small.
	ackReadBytes = 4 << 10
	// writeBytes is the size of one write to a connection. Each write has its own timeout.
	writeBytes = 64 << 10
	// keepBytes is the largest buffer that an idle connection keeps.
	keepBytes = 1 << 20
	// goodbyeTime is how long the peer has to read a goodbye frame.
	goodbyeTime = time.Second
)

// errIdle reports that no frame arrived before the caller's deadline.
var errIdle = errors.New("idle")

// wire is one end of a replication connection. One goroutine reads, one writes, and any may
// call stop.
type wire struct {
	conn    net.Conn
	silence time.Duration // the Housekeeping timeout
	limit   func(frameKind) int
	why     atomic.Pointer[error] // the first error passed to stop, or nil
	done    chan struct{}         // closed by stop

	// Reader state. Frame bodies point into buf, and buf[r:w] is unread.
	size  int // initial size of buf
	buf   []byte
	r, w  int
	quiet time.Duration // time spent waiting since the last byte

	// Writer state.
	lastWrite time.Time
	torn      bool // a frame is partly written
}

// newWire wraps conn with a read buffer of the given size. limit returns the largest body
// for a kind of frame, or 0 if that kind is not expected. The caller must call close.
func newWire(conn net.Conn, size int, silence time.Duration, limit func(frameKind) int) *wire {
	return &wire{conn: conn, size: size, silence: silence, limit: limit, done: make(chan struct{}), lastWrite: time.Now()}
}

// expecting is the limit of a wire that accepts only goodbyes, and one other kind up to size bytes.
func expecting(kind frameKind, size int) func(frameKind) int {
	return func(k frameKind) int {
		switch k {
		case kind:
			return size
		case kindGoodbye:
			return maxGoodbyeBytes
		}
		return 0
	}
}

// stop makes current and later reads and writes fail with the first error passed to it.
func (w *wire) stop(why error) {
	if w.why.CompareAndSwap(nil, &why) {
		close(w.done)
		_ = w.conn.SetDeadline(time.Unix(1, 0)) // fails only if it is closed
	}
}

// endOf returns the error to stop a connection with when ctx ends. The peer is notified of
// ErrStopped, but not of a custom cause.
func endOf(ctx context.Context) error {
	if cause := context.Cause(ctx); !errors.Is(cause, ctx.Err()) {
		return cause
	}
	return ErrStopped
}

// stopped returns the error passed to stop, or nil.
func (w *wire) stopped() error {
	if why := w.why.Load(); why != nil {
		return *why
	}
	return nil
}

// peer returns the remote address.
func (w *wire) peer() string { return w.conn.RemoteAddr().String() }

// next returns the next frame. Its body stays valid until a later call finds no whole frame
// in the buffer (see ready). It returns errIdle if no frame arrives before until,
// [ErrSilent] if no byte arrives for the Housekeeping timeout, or the error passed to stop.
func (w *wire) next(until time.Time) (frameKind, []byte, error) {
	for {
		kind, body, whole, err := w.take()
		if whole || err != nil {
			return kind, body, err
		}
		if err := w.fill(until); err != nil {
			return 0, nil, err
		}
	}
}

// ready reports whether a whole frame of the given kind is buffered.
func (w *wire) ready(kind frameKind) bool {
	if w.w-w.r < headerBytes {
		return false
	}
	k, size, err := parseHeader(w.buf[w.r:], w.limit)
	return err == nil && k == kind && w.w-w.r >= headerBytes+size
}

// take removes the next frame from the buffer, if it is complete.
func (w *wire) take() (kind frameKind, body []byte, whole bool, err error) {
	frame := w.buf[w.r:w.w]
	if len(frame) < headerBytes {
		return 0, nil, false, nil
	}
	kind, size, err := parseHeader(frame, w.limit)
	if err != nil {
		return 0, nil, false, fmt.Errorf("ha: from %s: %w", w.peer(), err)
	}
	if len(frame) < headerBytes+size {
		return 0, nil, false, nil
	}
	frame = frame[: headerBytes+size : headerBytes+size]
	if !bodyIntact(frame) {
		return 0, nil, false, fmt.Errorf("ha: from %s: %w: wrong checksum in %v frame", w.peer(), ErrBadFrame, kind)
	}
	w.r += len(frame)
	return kind, frame[headerBytes:], true, nil
}

// fill reads once. The buffer grows only when it is full, because the size in a frame
// header is untrusted.
func (w *wire) fill(until time.Time) error {
	switch free := len(w.buf) - w.w; {
	case w.buf == nil:
		w.buf = make([]byte, w.size)
	case w.r > 0 && free < len(w.buf)/2: // the unread bytes are part of one frame
		w.w = copy(w.buf, w.buf[w.r:w.w])
		w.r = 0
	case free == 0:
		larger := make([]byte, 2*len(w.buf))
		copy(larger, w.buf)
		w.buf = larger
	}
	// Only time spent in Read counts towards the timeout: data may have arrived while the
	// caller was busy.
	start := time.Now()
	dead := start.Add(w.silence - w.quiet)
	if until.IsZero() || dead.Before(until) {
		until = dead
	}
	if err := w.conn.SetReadDeadline(until); err != nil {
		return w.lost(err)
	}
	if err := w.stopped(); err != nil { // SetReadDeadline may have overwritten stop's deadline
		return err
	}
	n, err := w.conn.Read(w.buf[w.w:])
	w.w += n
	switch {
	case n > 0:
		w.quiet = 0
		return nil
	case w.stopped() != nil:
		return w.stopped()
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return w.lost(err)
	}
	w.quiet += time.Since(start)
	if w.quiet >= w.silence {
		return fmt.Errorf("ha: received nothing from %s for %v: %w", w.peer(), w.silence, ErrSilent)
	}
	if w.r == w.w && len(w.buf) > keepBytes {
		w.buf = nil
		w.r = 0
		w.w = 0
	}
	return errIdle
}

// write writes frames in pieces. It returns [ErrSilent] if a piece takes longer than
// patience.
func (w *wire) write(b []byte, patience time.Duration) error {
	for len(b) > 0 {
		piece := b[:min(len(b), writeBytes)]
		if err := w.conn.SetWriteDeadline(time.Now().Add(patience)); err != nil {
			return w.lost(err)
		}
		if err := w.stopped(); err != nil {
			return err
		}
		w.torn = true
		if _, err := w.conn.Write(piece); err != nil {
			if why := w.stopped(); why != nil {
				return why
			}
			if errors.Is(err, os.ErrDeadlineExceeded) {
				return fmt.Errorf("ha: %s has read nothing for %v: %w", w.peer(), patience, ErrSilent)
			}
			return w.lost(err)
		}
		b = b[len(piece):]
	}
	w.lastWrite, w.torn = time.Now(), false
	return nil
}

func (w *wire) lost(err error) error {
	return fmt.Errorf("ha: the connection to %s was lost: %w", w.peer(), err)
}

// close closes the connection. It first sends the reason, unless the peer gave that reason,
// the reason has no wire code, or a frame is partly written. The reader and writer must
// have stopped.
func (w *wire) close(why error) {
	defer func() { _ = w.conn.Close() }() // the connection is finished either way
	var refused *RefusedError
	if why == nil || w.torn || errors.As(why, &refused) || reasonOf(why) == reasonOther {
		return
	}
	if w.conn.SetDeadline(time.Now().Add(goodbyeTime)) != nil {
		return
	}
	// Drain the connection meanwhile. A peer that is blocked in a write would not read the
	// goodbye, and TCP resets a connection that is closed with unread data. The peer closes
	// its end after reading the goodbye.
	var rest sync.WaitGroup
	rest.Go(func() {
		b := make([]byte, 4<<10)
		for {
			if _, err := w.conn.Read(b); err != nil {
				return
			}
		}
	})
	_, err := w.conn.Write(appendGoodbye(nil, goodbye{reason: reasonOf(why), text: why.Error()}))
	if half, ok := w.conn.(interface{ CloseWrite() error }); ok && err == nil {
		err = half.CloseWrite()
	}
	if err != nil {
		_ = w.conn.Close() // stops the drain
	}
	rest.Wait()
}
