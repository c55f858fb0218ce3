package namesrv

import (
	"context"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/namesrv/routetable"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// minIDTimeout limits one notice. Java: RouteInfoManager.notifyMinBrokerIdChanged.
const minIDTimeout = 300 * time.Millisecond

// minIDNotices queues the notices that the smallest broker ID of a group has
// changed. One task sends them and exits when the queue is empty.
type minIDNotices struct {
	mu      sync.Mutex                   // guards the fields below
	pending map[string]*routetable.MinID // the latest per broker group
	running bool
	stopped bool
}

// stop prevents new tasks, so that Close can join the running one.
func (n *minIDNotices) stop() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stopped = true
}

// minIDChanged queues a notice. It does not block.
func (s *Server) minIDChanged(m *routetable.MinID) {
	if m == nil || !s.settings.notifyMinID.Load() {
		return
	}
	n := &s.minIDs
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopped {
		return
	}
	if n.pending == nil {
		n.pending = make(map[string]*routetable.MinID)
	}
	n.pending[m.BrokerName] = m
	if !n.running {
		n.running = true
		s.tasks.Go(s.sendMinIDs)
	}
}

func (s *Server) sendMinIDs(ctx context.Context) {
	n := &s.minIDs
	for {
		n.mu.Lock()
		pending := n.pending
		n.pending, n.running = nil, len(pending) > 0
		n.mu.Unlock()
		if len(pending) == 0 {
			return
		}
		for _, m := range pending {
			_ = s.gate.Pass(ctx) // the calls check ctx
			s.sendMinID(ctx, m)
		}
	}
}

// sendMinID does not retry: a broker also learns the ID when it next registers.
func (s *Server) sendMinID(ctx context.Context, m *routetable.MinID) {
	q := &protocol.NotifyMinBrokerIDRequest{BrokerName: m.BrokerName, MinBrokerID: m.ID,
		MinBrokerAddr: m.Addr, OfflineAddr: m.Offline, HAAddr: m.HAAddr, Oneway: true}
	err := node.Each(m.Tell, func(addr string) error {
		ctx, cancel := context.WithTimeout(ctx, minIDTimeout)
		defer cancel()
		broker, err := s.cfg.Transport.DialBroker(ctx, protocol.Dial{Node: s.cfg.Name, Addr: addr, Broker: m.BrokerName})
		if err != nil {
			return err
		}
		_, err = protocol.Call(ctx, protocol.FromBrokerConn(broker), q)
		_ = broker.Close() // one-way requests sent before Close still arrive
		return err
	})
	if err != nil {
		s.cfg.Log.Debug("cannot notify a broker of the lowest broker ID", "broker", m.BrokerName, "id", m.ID, "err", err)
	}
}
