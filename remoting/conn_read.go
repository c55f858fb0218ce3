package remoting

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/protocol"
)

// start serves the link until it ends.
func (l *link) start(s service) {
	l.service = s
	l.right.timer = time.AfterFunc(overdue, l.late)
	l.right.timer.Stop()
	l.loops.Add(1) // stands for the right to read; the reader that sees the close calls Done
	go func() {
		err := l.begin()
		if err == nil {
			l.loops.Go(func() {
				if err := l.write(); !l.stopWriting(err) && !l.linger(err) {
					l.end(err)
				}
			})
		}
		l.read(nil, err)
	}()
}

func (l *link) begin() error {
	if !l.rearm() {
		return os.ErrDeadlineExceeded
	}
	if l.service.begin == nil {
		return nil
	}
	return l.service.begin()
}

// read reads frames until a read fails or another goroutine takes over. It starts with a frame or
// error that was already read. The caller holds the right to read.
func (l *link) read(f *Frame, err error) {
	var taken *lease
	if l.right.lost {
		l.right.lost, l.loneStreak = false, 0
		if l.service.late != nil {
			l.service.late()
		}
	}
	for {
		if f == nil && err == nil {
			f, taken, err = l.next(l.service.charge)
		}
		if err != nil {
			l.end(err)
			l.service.done()
			l.loops.Done()
			return
		}
		l.noteFrame()
		more := true
		if f.Response() && l.faults.LosesIncoming() {
			taken.release()
		} else if f.Response() {
			if l.backlog != nil && len(f.Body) > maxBodyText { // a server has slots for requests, not for responses
				f.Code = int32(protocol.SystemError)
				f.Ext = nil
				f.Body = nil
				f.Remark = fmt.Sprintf("the client's response exceeds the limit of %d bytes", maxBodyText)
			}
			taken.release()
			l.deliver(f)
			if l.loneStreak >= readAlone && l.in.Buffered() == 0 {
				l.right.free() // the next caller reads its own response
				return
			}
		} else {
			more = l.service.request(f, taken)
		}
		if !more {
			return
		}
		f, taken = nil, nil
		l.inTurn++
		if l.in.Buffered() == 0 {
			l.inTurn = 0
		} else if l.inTurn >= turnFrames {
			l.inTurn = 0
			runtime.Gosched()
		}
	}
}

// noteFrame records that a complete frame has arrived.
func (l *link) noteFrame() {
	l.touch()
	if !l.gotFrame.Load() {
		l.gotFrame.Store(true)
	}
}

// errYieldRead interrupts the read of a caller that must give up the right to read.
var errYieldRead = errors.New("read interrupted to hand the connection to its reader")

// responsePiece is a client's first piece. It holds a full pull response.
const responsePiece = 5 * piece

// next reads a frame. It reads only the first piece of a large one until charge allows the rest.
func (l *link) next(charge func(int) (*lease, error)) (f *Frame, taken *lease, err error) {
	first := firstPiece
	if l.gotFrame.Load() {
		first = piece
		if l.backlog == nil {
			first = responsePiece
		}
		if l.in.Size() < readBuffer && l.in.Buffered() == 0 {
			l.in = bufio.NewReaderSize(idleReader{l}, readBuffer)
		}
	}
	if f, err := l.small(); f != nil || err != nil {
		return f, nil, err
	}
	n, err := l.head()
	if err != nil {
		return nil, nil, err
	}
	var buffer *bufpool.Buffer
	grow := growNew
	if l.hasLargeBody(n) {
		grow = func(b []byte, size int) []byte {
			old := buffer
			buffer = l.bodies().Get(size)
			buffer.Bytes = append(buffer.Bytes, b...)[:size]
			if old != nil {
				old.Release()
			}
			return buffer.Bytes
		}
	}
	if _, err := l.in.Discard(4); err != nil {
		return nil, nil, err
	}
	l.inLargeFrame.Store(true)
	b, err := readPieces(l.in, n, first, grow, func() (err error) {
		if charge == nil {
			return nil
		}
		if taken, err = charge(n); err != nil {
			return err
		}
		l.large = taken
		if !l.rearm() {
			return os.ErrDeadlineExceeded
		}
		return nil
	})
	l.large = nil
	l.touch() // the link may have been idle for long
	l.inLargeFrame.Store(false)
	if err == nil {
		f = l.frames.get()
		f.buffer = buffer
		err = f.parse(b, buffer == nil)
	}
	if err != nil {
		taken.release()
		return nil, nil, err
	}
	return f, taken, nil
}

// hasLargeBody reports whether the frame of n bytes that head has seen is worth reusable memory.
func (l *link) hasLargeBody(n int) bool {
	words, _ := l.in.Peek(8)
	_, head, _ := splitHead(words[4:], n)
	return n-head >= bufpool.MinSize
}

func (l *link) bodies() *bufpool.Pool {
	if l.pool == nil {
		l.pool = new(bufpool.Pool)
	}
	return l.pool
}

// head peeks at the first words of a frame and returns the number of bytes after the length.
func (l *link) head() (n int, err error) {
	b, err := l.peek(4)
	if err != nil {
		return 0, err
	}
	if n, err = Length([4]byte(b)); err != nil {
		return 0, err
	}
	if b, err = l.peek(8); err != nil {
		return 0, err
	}
	_, head, err := splitHead(b[4:], n)
	if err == nil && head > maxHeader && l.backlog != nil {
		err = badFrame("a header of %d bytes, at most %d are allowed", head, maxHeader)
	}
	return n, err
}

// small reads a frame that fits the buffer and, on a server, is at most smallFrame. It returns nil
// for a larger frame. It consumes nothing then, or on an error.
func (l *link) small() (*Frame, error) {
	n, err := l.head()
	if err != nil || 4+n > l.in.Size() || l.backlog != nil && n > smallFrame {
		return nil, err
	}
	b, err := l.peek(4 + n)
	if err != nil {
		return nil, err
	}
	f := l.frames.get()
	if err := f.parse(bytes.Clone(b[4:]), true); err != nil {
		return nil, err
	}
	_, err = l.in.Discard(4 + n)
	return f, err
}

// peek returns the next n bytes without consuming them. It returns io.EOF if the stream ends before
// the first.
func (l *link) peek(n int) ([]byte, error) {
	b, err := l.in.Peek(n)
	if err == io.EOF && len(b) > 0 {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}

// idleReader reads from a link's connection. It fails when no complete frame has crossed in either
// direction for the idle limit. Single bytes do not keep a connection open.
type idleReader struct{ l *link }

func (r idleReader) Read(b []byte) (int, error) {
	if r.l.deferredFrames > 0 {
		r.l.flush()
		if r.l.deferredFrames > 1 {
			runtime.Gosched() // a fast sender must not monopolize a processor
		}
		r.l.deferredFrames = 0
	}
	for {
		n, err := r.l.stream.Read(b)
		if n == 0 && err == io.EOF && r.l.faults.LosesIncoming() {
			_, err = r.l.conn.Read(b) // TLS has announced the end, which a silent link holds back
		}
		if slow := r.l.large.arrived(n); slow != nil {
			return n, slow
		}
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if r.l.right.recalled() {
			return 0, errYieldRead
		}
		if r.l.strictDeadline || !r.l.rearm() {
			return 0, err
		}
	}
}

// rearm moves the read deadline to the idle limit, or to the next pace check of a large frame. It
// reports false if the idle limit has passed.
func (l *link) rearm() bool {
	now := time.Now()
	at := l.begun.Add(time.Duration(l.active.Load()) + l.idle)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closeBy.IsZero() && l.closeBy.Before(at) {
		at = l.closeBy
	}
	if !now.Before(at) {
		return false
	}
	if again := now.Add(paceGrace / 4); l.large != nil && again.Before(at) {
		at = again
	}
	return l.conn.SetReadDeadline(at) == nil
}
