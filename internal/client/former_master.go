package client

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// A call waits for a slow master, but not for a broker that has lost that role. While a broker is
// unresponsive, the client therefore refreshes its routes.
const (
	stallCheck  = 100 * time.Millisecond // between two checks of a session with calls in flight
	stallChecks = 5                      // without a response, after which a broker is unresponsive
)

// isFormerMaster reports whether the routes list a broker group, and addr is not its master.
func (c *Client) isFormerMaster(brokerName, addr string) bool {
	b, listed := c.addresses.get(brokerName)
	return listed && b.Addrs[protocol.MasterID] != addr
}

// AwaitMaster is Broker for the master of a broker group. It repeats a dial that times out, until
// ctx ends or addr is no longer the master.
func (c *Client) AwaitMaster(ctx context.Context, brokerName, addr string) (protocol.Conn, error) {
	if conn, ok := c.brokers.held(addr); ok {
		return conn, nil
	}
	for {
		conn, err := c.waitForDial(ctx, addr)
		if contextError(err) == nil || ctx.Err() != nil {
			return conn, err
		}
		if c.isFormerMaster(brokerName, addr) {
			return nil, unreachable(nil, "%s: no session, and it is no longer the master of %s", addr, brokerName)
		}
		c.Suspect()
	}
}

// waitForDial is Broker with a short wait. A dial that outlasts the wait continues, and one that
// times out uses all of it.
func (c *Client) waitForDial(ctx context.Context, addr string) (protocol.Conn, error) {
	wait, cancel := context.WithCancel(ctx) // a deadline would limit the dial too
	defer cancel()
	timer := time.AfterFunc(stallChecks*stallCheck, cancel)
	defer timer.Stop()
	conn, err := c.Broker(wait, addr)
	if contextError(err) == nil {
		return conn, err
	}
	<-wait.Done()
	if ctx.Err() != nil {
		return nil, unreachable(ctx.Err(), "%s: no session: %v", addr, ctx.Err())
	}
	return nil, err
}

// stallWatch closes the session with an unresponsive former master, which ends its calls. It has
// one timer for all calls, and none while the session is idle. A nil one does nothing.
type stallWatch struct {
	c       *Client
	addr    string
	session *session

	running   atomic.Bool // a check is scheduled
	responded atomic.Bool // since the last check
}

func (w *stallWatch) begin() {
	if w != nil && !w.running.Load() && w.running.CompareAndSwap(false, true) {
		w.schedule(0)
	}
}

func (w *stallWatch) end(err error) {
	if w != nil && !w.responded.Load() && (err == nil || IsServerError(err)) {
		w.responded.Store(true)
	}
}

// schedule sets the timer of the next check. silent counts the checks since the last response.
func (w *stallWatch) schedule(silent int) {
	time.AfterFunc(stallCheck, func() { w.check(silent + 1) })
}

func (w *stallWatch) check(silent int) {
	if w.responded.Swap(false) {
		silent = 0
	}
	if w.session.calls.Load() == 0 {
		w.running.Store(false)
		if w.session.calls.Load() > 0 { // it may have found the watch running
			w.begin()
		}
		return
	}
	switch {
	case w.c.life.Err() != nil:
	case silent < stallChecks:
		w.schedule(silent)
	case w.c.isFormerMaster(w.session.owner.group, w.addr):
		w.c.brokers.drop(w.addr, w.session)
	default:
		w.c.Suspect()
		w.schedule(silent)
	}
}
