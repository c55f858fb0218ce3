package groups

import "sync"

// Leftovers are the consumers that were running at a reset of the cluster, and have not
// unregistered since. A nil *Leftovers is empty. It is safe for concurrent use.
type Leftovers struct {
	set sync.Map // of leftover
}

type leftover struct{ group, clientID string }

// Add adds a broker's members and its earlier leftovers, which may not have registered again yet.
func (l *Leftovers) Add(members *Registry, earlier *Leftovers) {
	for _, group := range members.Names() {
		for _, id := range members.Members(group) {
			l.set.Store(leftover{group, id}, nil)
		}
	}
	if earlier != nil {
		for key := range earlier.set.Range {
			l.set.Store(key, nil)
		}
	}
}

// Remove forgets a consumer, because a new one may reuse its client ID.
func (l *Leftovers) Remove(group, clientID string) {
	if l != nil {
		l.set.Delete(leftover{group, clientID})
	}
}

// Competing returns the client IDs of the leftovers that share a group's messages with a newer consumer.
func (l *Leftovers) Competing(members *Registry, group string) (ids []string) {
	if l == nil || members.Broadcasts(group) {
		return nil
	}
	all := members.Members(group)
	for _, id := range all {
		if _, ok := l.set.Load(leftover{group, id}); ok {
			ids = append(ids, id)
		}
	}
	if len(ids) == len(all) {
		return nil
	}
	return ids
}
