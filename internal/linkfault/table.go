package linkfault

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
)

// Table applies Rules to the listeners and dials of one transport. Safe for concurrent
// use.
type Table struct {
	*Rules

	mu       sync.Mutex         // guards Rules, the fields below and the callers of conns; taken before Conn.mu
	servers  map[string]*server // the node that listens, or listened last, on an address
	conns    map[*Conn]struct{}
	dialling int               // dials in progress
	dialled  map[route]*Caller // callers of connections that are not accepted yet
	unnamed  map[route]*Conn   // accepted during a dial, which may be theirs
	changed  chan struct{}     // closed by the next Update; nil while no dial waits
}

// route identifies a connection at both of its ends.
type route struct{ caller, server string }

// Caller is the dialling end of one connection.
type Caller struct {
	Name   string
	reset  atomic.Bool
	closed atomic.Bool
}

// Reset reports whether a cut has ended the connection. It is true when Cut returns, which may be
// before the socket reports it. It is false for a nil Caller.
func (c *Caller) Reset() bool { return c != nil && c.reset.Load() }

// ClosedByServer reports whether the accepting end has closed its socket, even if the caller has not read
// that yet. It is false while a rule delays the close, and for a nil Caller.
func (c *Caller) ClosedByServer() bool { return c != nil && c.closed.Load() }

// server is a listener's node. Immutable.
type server struct {
	faulttarget.Node
	traffic Traffic
	owner   <-chan struct{}
}

// Traffic is what a listener's connections carry, which decides what a silent link
// does to them.
type Traffic int

const (
	// Requests are lost permanently. The user of the Conn discards them, because only it knows
	// their boundaries: see Conn.LosesIncoming.
	Requests Traffic = iota
	// Stream data is held until the link is healed, as TCP would retransmit it.
	Stream
)

// NewTable returns a Table without rules.
func NewTable() *Table {
	t := &Table{servers: make(map[string]*server), conns: make(map[*Conn]struct{}), dialled: make(map[route]*Caller), unnamed: make(map[route]*Conn)}
	t.Rules = NewRules(t)
	return t
}

// Listen returns ln with the rules applied to its connections, which are of type *Conn.
// Once owner is closed, they close without regard to the rules; see Release.
func (t *Table) Listen(ln net.Listener, node faulttarget.Node, traffic Traffic, owner <-chan struct{}) net.Listener {
	s := &server{node, traffic, owner}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, addr := range node.Addrs {
		t.servers[addr] = s
	}
	t.Observe(node)
	return &listener{ln, t, s}
}

// Dial calls dial as the rules allow, and passes the caller's name to the accepting end. On a
// silent link it waits until ctx ends.
func (t *Table) Dial(ctx context.Context, caller *Caller, addr string, dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	if err := t.handshake(ctx, caller.Name, canonical(addr)); err != nil {
		return nil, err
	}
	t.mu.Lock()
	t.dialling++
	t.mu.Unlock()
	conn, err := dial(ctx, addr)

	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		r := route{conn.LocalAddr().String(), conn.RemoteAddr().String()}
		if c := t.unnamed[r]; c != nil {
			c.dialler = caller
			t.nameLocked(c, caller.Name)
		} else if t.servers[r.server] != nil {
			t.dialled[r] = caller
		}
	}
	t.dialling--
	if t.dialling == 0 {
		for _, c := range t.unnamed {
			t.nameLocked(c, "")
		}
	}
	return conn, err
}

// Update implements Network.
func (t *Table) Update(change func(nameAt func(addr string) string)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(func(addr string) string { return t.serverLocked(addr).Name })
	for _, s := range t.servers {
		t.Observe(s.Node)
	}
	for r, caller := range t.dialled {
		from := t.callerLocked(caller.Name, r.caller)
		t.Observe(from)
		if t.Current().Between(from, t.serverLocked(r.server)).Cut {
			caller.reset.Store(true)
		}
	}
	for c := range t.conns {
		if !c.unnamed.Load() {
			t.applyLocked(c)
		}
	}
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// Release closes the connections of servers whose owner is closed, which a rule may
// have kept open, and joins their goroutines.
func (t *Table) Release() {
	t.mu.Lock()
	conns := slices.Collect(maps.Keys(t.conns))
	t.mu.Unlock()
	for _, c := range conns {
		if c.server.abandoned() {
			_ = c.closeNow() // its user has closed it already
		}
	}
}

// handshake takes the time that a dial takes under the rules.
func (t *Table) handshake(ctx context.Context, caller, addr string) error {
	link, changed := t.linkOfDial(caller, addr)
	var done <-chan time.Time // nil on a silent link: a handshake needs both directions
	switch {
	case link == Link{}:
		return nil
	case !link.SilentTo && !link.SilentBack:
		timer := time.NewTimer(2 * link.Delay)
		defer timer.Stop()
		done = timer.C
	}
	for !link.Cut {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
			link, changed = t.linkOfDial(caller, addr)
		}
	}
	return fmt.Errorf("the link is cut: %w", syscall.ECONNREFUSED)
}

// linkOfDial returns the link of a dial and, unless that is healthy, a channel that
// reports the next change of the rules.
func (t *Table) linkOfDial(caller, addr string) (Link, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	from := t.callerLocked(caller)
	t.Observe(from)
	link := t.Current().Between(from, t.serverLocked(addr))
	if link != (Link{}) && t.changed == nil {
		t.changed = make(chan struct{})
	}
	return link, t.changed
}

func (t *Table) serverLocked(addr string) faulttarget.Node {
	if s := t.servers[addr]; s != nil {
		return s.Node
	}
	return faulttarget.Node{Addrs: []string{addr}}
}

// callerLocked returns a calling node. A server's addresses also name its dials.
func (t *Table) callerLocked(name string, addrs ...string) faulttarget.Node {
	for addr, s := range t.servers {
		if name != "" && s.Name == name {
			addrs = append(addrs, addr)
		}
	}
	return faulttarget.Node{Name: name, Addrs: addrs}
}

// nameLocked sets the caller of c, unless name is "", and applies the rules.
func (t *Table) nameLocked(c *Conn, name string) {
	if name != "" {
		c.caller = name
	}
	delete(t.unnamed, c.route)
	t.applyLocked(c)
	c.unnamed.Store(false) // last: a reader that sees this also sees the link
}

func (t *Table) applyLocked(c *Conn) {
	var link Link
	if t.Current() != nil || t.Waiting() {
		caller, callee := t.callerLocked(c.caller, c.route.caller), faulttarget.Node{Name: c.callee, Addrs: c.server.Addrs}
		t.Observe(caller)
		t.Observe(callee)
		link = t.Current().Between(caller, callee)
	}
	if d := c.dialler; d != nil && (link.Cut || d.Reset()) {
		d.reset.Store(true)
		link.Cut = true // also if the cut came and went before the accept
	}
	c.setLink(link)
}

// remove forgets a connection whose socket is closed, and tells its caller.
func (t *Table) remove(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.dialler != nil {
		c.dialler.closed.Store(true)
	}
	delete(t.conns, c)
	if t.unnamed[c.route] == c {
		delete(t.unnamed, c.route)
	}
}

func (s *server) abandoned() bool {
	select {
	case <-s.owner:
		return true
	default:
		return false
	}
}

type listener struct {
	net.Listener
	table  *Table
	server *server
}

func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	t := l.table
	c := &Conn{Conn: conn, table: t, server: l.server, callee: l.server.Name, route: route{conn.RemoteAddr().String(), conn.LocalAddr().String()}}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.conns[c] = struct{}{}
	switch c.dialler = t.dialled[c.route]; {
	case c.dialler != nil:
		delete(t.dialled, c.route)
		t.nameLocked(c, c.dialler.Name)
	case t.dialling == 0:
		t.nameLocked(c, "")
	default:
		t.unnamed[c.route] = c
		c.unnamed.Store(true)
	}
	return c, nil
}

// Close also forgets the dials that were never accepted.
func (l *listener) Close() error {
	err := l.Listener.Close()
	t := l.table
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.dialled, func(r route, _ *Caller) bool { return t.servers[r.server] == l.server })
	return err
}
