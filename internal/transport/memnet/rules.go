package memnet

import (
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
	"github.com/pocketmq/pocketmq/internal/linkfault"
)

// link is the effect of one version of the rules on one session. It is immutable.
type link struct {
	linkfault.Link
	set *linkfault.Set
}

// Update implements linkfault.Network. After a cut, calls in flight fail with
// protocol.ErrUnknownOutcome and dials with protocol.ErrUnreachable.
func (n *Network) Update(change func(nameAt func(addr string) string)) {
	n.mu.Lock()
	change(func(addr string) string { return n.book.byAddr[addr].target().Name })
	if n.Waiting() {
		for _, nd := range n.book.byAddr {
			n.Observe(nd.target())
		}
		for s := range n.sessions {
			n.Observe(s.caller())
		}
	}
	ends := n.reviewLocked()
	n.mu.Unlock()
	finish(ends)
}

// reviewLocked checks all sessions after the rules, or the addresses that they match, have changed.
// A link may now be cut, one side may see the other's close, or a stream may deliver bytes that it
// held back.
func (n *Network) reviewLocked() []ending {
	var ends []ending
	for s := range n.sessions {
		if n.linkLocked(s).Cut {
			s.clientGone = true
			s.serverGone = true
			s.reset = true
		}
		if s.clientGone || s.serverGone || s.stream != nil {
			ends = append(ends, n.verdictLocked(s))
		}
	}
	return ends
}

// linkLocked resolves the present rules for s.
func (n *Network) linkLocked(s *session) *link {
	set := n.Current()
	if l := s.link.Load(); l != nil && l.set == set {
		return l
	}
	l := &link{set: set}
	if set != nil {
		l.Link = set.Between(s.caller(), s.callee())
	}
	s.link.Store(l)
	return l
}

// caller returns the dialling node with all its addresses. It needs Network.mu.
func (s *session) caller() faulttarget.Node {
	n := s.client.node.target()
	n.Addrs = append(n.Addrs, s.client.addr)
	return n
}

// callee returns the server with the addresses of this listener only, so that two servers of one
// name can be distinguished. It needs Network.mu.
func (s *session) callee() faulttarget.Node {
	n := faulttarget.Node{Name: s.server.node.target().Name, Addrs: []string{s.server.addr}}
	if s.lis != nil {
		n.Addrs = append(n.Addrs, s.lis.bound...)
	}
	return n
}

// target returns nd, which may be nil, as rules see it.
func (nd *node) target() faulttarget.Node {
	if nd == nil {
		return faulttarget.Node{}
	}
	return faulttarget.Node{Name: nd.name, Addrs: slices.Collect(maps.Keys(nd.addrs))}
}
