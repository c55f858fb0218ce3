package remoting

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/protocol"
)

// localAddrs leads a Transport's dials to its own servers, whose advertised addresses may be
// reachable only from other machines. It knows the servers that have a protocol.Listen.Owner. An
// entry outlasts its listener, so that a dial of a stopped server fails at once.
type localAddrs struct {
	mu   sync.Mutex // guards list; leaf
	list []localAddr
}

type localAddr struct {
	advertised string
	closedAddr
}

// add records a listener, in place of its node's previous one.
func (l *localAddrs) add(advertised string, at closedAddr) {
	if at.owner == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = slices.DeleteFunc(l.list, func(a localAddr) bool {
		return !a.reserved() || a.owner == at.owner && (a.key == at.key || a.advertised == advertised)
	})
	l.list = append(l.list, localAddr{advertised, at})
}

// resolve returns the address to dial for addr. It is addr unless exactly one server advertises it.
func (l *localAddrs) resolve(addr string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var bind netip.AddrPort
	for _, a := range l.list {
		switch {
		case a.advertised != addr || !a.reserved():
		case bind.IsValid():
			return addr
		default:
			bind = a.bind
		}
	}
	switch {
	case !bind.IsValid():
		return addr
	case bind.Addr().IsUnspecified():
		bind = netip.AddrPortFrom(protocol.LoopbackOf(bind.Addr()), bind.Port())
	}
	return bind.String()
}
