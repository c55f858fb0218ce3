package client

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Lost replaces conn after a transport error or a timeout. If conn is still the session with addr,
// the next use dials again. The broker may only be slow, so conn stays open for the calls in flight
// that have time left. A nil conn is ignored. It does not block.
func (c *Client) Lost(addr string, conn protocol.Conn) {
	s, ok := conn.(*session)
	if !ok || !alive(s) {
		c.brokers.drop(addr, conn)
		return
	}
	c.brokers.forget(addr, s)
	draining, drained := context.WithCancel(c.life)
	if !s.drained.CompareAndSwap(nil, &drained) {
		drained()
		return
	}
	closeSession := func() {
		drained()
		_ = s.Close() // It is replaced because it has already failed.
	}
	if s.calls.Load() == 0 || !c.begin() {
		closeSession()
		return
	}
	go func() {
		defer c.running.Done()
		defer closeSession()
		for draining.Err() == nil && !c.isDead(draining, addr, s) {
			_ = node.Sleep(draining, c.cfg.RouteRetry) // the loop checks the context
		}
	}()
}

// isDead reports whether the broker at addr responds on a new session, but not on s.
func (c *Client) isDead(ctx context.Context, addr string, s *session) bool {
	current, err := c.Broker(ctx, addr)
	return err == nil && responds(ctx, current.(*session).Conn) && !responds(ctx, s.Conn)
}

// responds probes a connection. A heartbeat would move the client's registration to it.
func responds(ctx context.Context, conn protocol.Conn) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := protocol.Call(ctx, conn, &protocol.GetMinOffsetRequest{Topic: message.AutoCreateTopic})
	return err == nil || IsServerError(err)
}

// Handle implements protocol.Conn, and counts the calls for which Lost waits. Those exclude long
// polls, which a new session repeats, and calls without a deadline, which might never end.
func (s *session) Handle(ctx context.Context, q protocol.Request) (any, error) {
	switch q.(type) {
	case *protocol.PullMessageRequest, *protocol.PopMessageRequest:
		return s.Conn.Handle(ctx, q)
	}
	if _, limited := ctx.Deadline(); !limited {
		return s.Conn.Handle(ctx, q)
	}
	s.calls.Add(1)
	defer s.endCall()
	s.watch.begin()
	resp, err := s.Conn.Handle(ctx, q)
	s.watch.end(err)
	return resp, err
}

func (s *session) endCall() {
	if s.calls.Add(-1) > 0 {
		return
	}
	if drained := s.drained.Load(); drained != nil {
		(*drained)()
	}
}
