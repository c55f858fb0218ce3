package grpcproxy

import (
	"errors"
	"net"
	"sync"

	"github.com/pocketmq/pocketmq/internal/listen"
)

// limitedListener accepts up to maxConnections. To make room it closes the longest idle one, whose
// client dials again for its next call.
type limitedListener struct {
	net.Listener
	mu    sync.Mutex // guards conns; a leaf
	conns map[*trackedConn]struct{}
}

type trackedConn struct {
	net.Conn
	listener *limitedListener
	activity *listen.Activity
}

// Accept returns a *trackedConn.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) { // for example, out of file descriptors
				l.makeRoom(0)
			}
			return nil, err
		}
		if !l.makeRoom(maxConnections) {
			_ = conn.Close() // never used
			continue
		}
		c := &trackedConn{conn, l, listen.NewActivity()}
		if shared, ok := conn.(listen.Tracked); ok { // the port has a limit of its own
			c.activity = shared.Activity()
		}
		l.mu.Lock()
		l.conns[c] = struct{}{}
		l.mu.Unlock()
		return c, nil
	}
}

// makeRoom closes an idle connection if limit is reached, and reports false if there is none.
func (l *limitedListener) makeRoom(limit int) bool {
	var idlest *trackedConn
	l.mu.Lock()
	full, longest := len(l.conns) >= limit, listen.EvictRest
	if full {
		for c := range l.conns {
			if idle := c.activity.Idle(); idle >= longest {
				idlest, longest = c, idle
			}
		}
	}
	l.mu.Unlock()
	if idlest != nil {
		_ = idlest.Close() // no call is affected
	}
	return !full || idlest != nil
}

func (c *trackedConn) Close() error {
	c.listener.mu.Lock()
	delete(c.listener.conns, c)
	c.listener.mu.Unlock()
	return c.Conn.Close()
}
