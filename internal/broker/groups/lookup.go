package groups

import (
	"cmp"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// groupLocked returns a consumer group for reading. An unknown one has no members and no view.
func (g *Registry) groupLocked(name string) *group { return cmp.Or(g.consumers[name], &g.unknown) }

// IsMember reports whether a session has registered in a consumer group.
func (g *Registry) IsMember(name string, sessionID uint64) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.groupLocked(name).registrations[sessionID] != nil
}

// Subscribes reports whether a session subscribes to a topic other than the group's retry topic.
func (g *Registry) Subscribes(name string, sessionID uint64) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	reg := g.groupLocked(name).registrations[sessionID]
	return reg != nil && slices.ContainsFunc(reg.subscriptions, func(s protocol.Subscription) bool { return !message.IsRetryTopic(s.Topic) })
}

// StartsAtEnd reports whether a group's last heartbeat names the end of the queues as its start.
func (g *Registry) StartsAtEnd(name string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	gr := g.consumers[name]
	return gr != nil && gr.from == protocol.ConsumeFromLast
}

// ClientID returns the ID under which a session has registered in a consumer group, or "".
func (g *Registry) ClientID(name string, sessionID uint64) string {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if reg := g.groupLocked(name).registrations[sessionID]; reg != nil {
		return reg.clientID
	}
	return ""
}

// Connections is Members with a client ID once for each of its sessions, which shifts every
// assignment. Java: ConsumerGroupInfo.getAllClientId.
func (g *Registry) Connections(name string) (ids []string) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	gr := g.groupLocked(name)
	for _, id := range gr.ids {
		ids = append(ids, slices.Repeat([]string{id}, gr.clients[id])...)
	}
	return ids
}

// Superseded describes the newer session with the same client ID, or returns nil. A client that
// has reconnected no longer uses its older session.
func (g *Registry) Superseded(name string, sessionID uint64) *Duplicate {
	g.mu.RLock()
	defer g.mu.RUnlock()
	gr := g.groupLocked(name)
	reg := gr.registrations[sessionID]
	if reg == nil || gr.clients[reg.clientID] == 1 {
		return nil
	}
	if newest := gr.registrations[gr.members()[reg.clientID]]; newest != reg {
		return &Duplicate{ClientID: reg.clientID, Older: reg.remote, Newer: newest.remote}
	}
	return nil
}

// MemberTopics lists, sorted, the topics to which any member of a consumer group subscribes.
func (g *Registry) MemberTopics(name string) (topics []string) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	var last kind
	for _, reg := range g.groupLocked(name).byAge {
		if reg.kind.known && reg.kind == last {
			continue
		}
		last = reg.kind
		for i := range reg.subscriptions {
			topics = append(topics, reg.subscriptions[i].Topic)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// Names lists the consumer groups that have members, sorted.
func (g *Registry) Names() []string {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return slices.Sorted(maps.Keys(g.consumers))
}

// Peers returns the peer of each member's newest session in a consumer group, by client ID.
// Java: ConsumerManager.findChannel.
func (g *Registry) Peers(name string) map[string]protocol.Handler {
	g.mu.RLock()
	defer g.mu.RUnlock()
	gr := g.groupLocked(name)
	peers := make(map[string]protocol.Handler, len(gr.clients))
	for id, at := range gr.members() {
		if peer := gr.registrations[at].peer; peer != nil {
			peers[id] = peer
		}
	}
	return peers
}
