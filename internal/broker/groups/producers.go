package groups

import (
	"cmp"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// ProducerPeers scans all sessions for producers with a client ID and returns their
// peers, newest first. Java: ProducerManager.findChannel.
func (g *Registry) ProducerPeers(clientID string) []protocol.Handler {
	g.mu.RLock()
	defer g.mu.RUnlock()
	var found []*session
	for _, s := range g.sessions {
		for _, id := range s.producers {
			if id == clientID && s.peer != nil {
				found = append(found, s)
				break
			}
		}
	}
	slices.SortFunc(found, func(a, b *session) int { return cmp.Compare(b.order, a.order) })
	peers := make([]protocol.Handler, len(found))
	for i, s := range found {
		peers[i] = s.peer
	}
	return peers
}

// ProducerGroupPeers scans all sessions for the peers of a producer group.
func (g *Registry) ProducerGroupPeers(group string) []protocol.Handler {
	g.mu.RLock()
	defer g.mu.RUnlock()
	var peers []protocol.Handler
	for _, s := range g.sessions {
		if _, ok := s.producers[group]; ok && s.peer != nil {
			peers = append(peers, s.peer)
		}
	}
	return peers
}

// AllProducers lists the connections of each producer group, sorted by client ID and
// address. Java: ProducerManager.getProducerTable.
func (g *Registry) AllProducers() map[string][]protocol.ProducerConnection {
	g.mu.RLock()
	defer g.mu.RUnlock()
	all := make(map[string][]protocol.ProducerConnection)
	for _, s := range g.sessions {
		for group, id := range s.producers {
			all[group] = append(all[group], protocol.ProducerConnection{
				Connection:    protocol.Connection{ClientID: id, Addr: s.remote.String(), Language: s.language, Version: s.version},
				LastHeartbeat: s.last,
			})
		}
	}
	for _, list := range all {
		slices.SortFunc(list, func(a, b protocol.ProducerConnection) int {
			return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.Addr, b.Addr))
		})
	}
	return all
}
