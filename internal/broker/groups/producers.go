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

// ProducerGroupPeers scans all sessions, except the given ones, for the peers of a producer group.
func (g *Registry) ProducerGroupPeers(group string, except ...uint64) []protocol.Handler {
	g.mu.RLock()
	defer g.mu.RUnlock()
	var peers []protocol.Handler
	for id, s := range g.sessions {
		if _, ok := s.producers[group]; ok && s.peer != nil && !slices.Contains(except, id) {
			peers = append(peers, s.peer)
		}
	}
	return peers
}

// ProducerKind is what the producers of one connection have in common.
type ProducerKind struct {
	Language string
	Version  int
	GRPC     bool
}

// CountProducers counts each connection once per producer group.
func (g *Registry) CountProducers() map[ProducerKind]int {
	g.mu.RLock()
	defer g.mu.RUnlock()
	counts := make(map[ProducerKind]int)
	for _, s := range g.sessions {
		if len(s.producers) > 0 {
			counts[ProducerKind{s.language, s.version, s.grpc}] += len(s.producers)
		}
	}
	return counts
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
