package remoting

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/deadline"
	"github.com/pocketmq/pocketmq/protocol"
)

// PocketMQ's own commands, all one-way; see the package documentation. RocketMQ does not
// use these codes and is never sent them.
const (
	// codeOurs tells a client that has sent its name that the server supports codeCancel.
	// It is a frame of its own because the first response may belong to a long poll.
	codeOurs protocol.Code = 31_001
	// codeCancel is sent by either side to cancel its request with the ID in fieldOpaque.
	codeCancel protocol.Code = 31_002
	// codeOtherBroker is a broker's only reaction to a connection whose first request
	// names another broker. The remark identifies the broker.
	codeOtherBroker protocol.Code = 31_000
)

const fieldOpaque = "pmq.opaque"

func ownCommand(code protocol.Code) *Frame {
	return &Frame{Code: int32(code), Flag: FlagOneway, Serialize: Binary, Language: LanguageGo, Version: Version}
}

// serving holds a connection's requests that the peer may cancel. They are kept in lists indexed by
// the low bits of their IDs, because a map would cost every request three times as much.
type serving struct {
	mu    sync.Mutex // guards lists and their entries; leaf
	lists *[64]*cancellable
}

// cancellable is the ctx of a request.
type cancellable struct {
	deadline.Context
	opaque int32
	next   *cancellable
}

func (s *serving) listLocked(opaque int32) **cancellable {
	return &s.lists[uint32(opaque)%uint32(len(s.lists))]
}

// begin derives a request's context from the given one. It also ends when the caller cancels, or at
// until if that is not zero. The result must be passed to end.
func (s *serving) begin(ctx context.Context, opaque int32, until time.Time) *cancellable {
	c := &cancellable{opaque: opaque}
	c.SetCancellable(ctx, until)
	s.mu.Lock()
	if s.lists == nil {
		s.lists = new([64]*cancellable)
	}
	list := s.listLocked(opaque)
	c.next, *list = *list, c
	s.mu.Unlock()
	return c
}

func (s *serving) end(c *cancellable) {
	c.End()
	s.mu.Lock()
	at := s.listLocked(c.opaque)
	for *at != c {
		at = &(*at).next
	}
	*at = c.next
	s.mu.Unlock()
}

// cancel cancels the request that f names, if it is still being served.
func (s *serving) cancel(f *Frame) {
	text, _ := f.Ext.Get(fieldOpaque)
	opaque, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return // f names no request
	}
	s.mu.Lock()
	var c *cancellable
	if s.lists != nil {
		for c = *s.listLocked(int32(opaque)); c != nil && c.opaque != int32(opaque); c = c.next {
		}
	}
	s.mu.Unlock()
	if c != nil {
		c.Cancel()
	}
}

// cancels notifies a client's server of cancelled calls, once the server is known to support that.
type cancels struct {
	link *link

	mu    sync.Mutex // guards the fields below; taken before the link's mu
	ours  bool
	early []int32 // calls cancelled before support was known
}

// maxEarly limits the cancelled calls remembered while the server's support is unknown. For a
// server other than PocketMQ it stays unknown.
const maxEarly = 64

// known records that the server is a PocketMQ server.
func (c *cancels) known() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, opaque := range c.early {
		c.link.sendCancel(opaque)
	}
	c.ours, c.early = true, nil
}

func (c *cancels) cancel(opaque int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.ours:
		c.link.sendCancel(opaque)
	case len(c.early) < maxEarly:
		c.early = append(c.early, opaque)
	}
}

// sendCancel notifies the peer that the caller no longer waits for a response. It does not wait for
// buffer space: the frame is small, and there is at most one per request that had space. It is lost
// only with the connection.
func (l *link) sendCancel(opaque int32) {
	f := ownCommand(codeCancel)
	f.Ext = Fields{{fieldOpaque, strconv.Itoa(int(opaque))}}
	l.mu.Lock()
	_ = l.addLocked(f, f.size(), true)
	l.awake() // the caller holds a lock, so another goroutine writes
}

// serveUntil is cmd.serve for f with the deadline until, if that is not zero. A request that has
// not started by then is dropped.
func serveUntil(ctx context.Context, until time.Time, cmd codec, srv protocol.Handler, at site, f *Frame) *Frame {
	if until.IsZero() {
		return serveAlive(ctx, cmd, srv, at, f)
	}
	var own deadline.Context
	own.Set(ctx, until)
	defer own.End()
	return serveAlive(&own, cmd, srv, at, f)
}

// serveAlive is cmd.serve unless ctx has ended.
func serveAlive(ctx context.Context, cmd codec, srv protocol.Handler, at site, f *Frame) *Frame {
	if ctx.Err() != nil {
		return nil
	}
	return cmd.serve(ctx, srv, at, f)
}
