package routetable

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

// KeyedQueues returns an order configuration with all write queues of a compacted topic while
// only some of them are writable, and otherwise "". Without it, producers would hash keys over
// the remaining queues, where a message does not replace its key's earlier ones. stopped returns
// the write queues of the broker groups that have left the route.
func (t *Table) KeyedQueues(topic string, stopped func() map[string]int) string {
	t.view.mu.RLock()
	compacted := t.view.compacted[topic]
	t.view.mu.RUnlock()
	if !compacted {
		return "" // without waiting for a registration
	}
	queues, writable := stopped(), 0
	t.mu.RLock()
	defer t.mu.RUnlock()
	for name, share := range t.topics[topic] {
		if share.WriteQueues == 0 {
			continue
		}
		queues[name] = share.WriteQueues
		if g := t.brokers[name]; g != nil && g.addrs[protocol.MasterID] != "" && share.Perm&protocol.PermWrite != 0 {
			writable++
		}
	}
	if writable == 0 || writable == len(queues) {
		return ""
	}
	var entries []string
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		entries = append(entries, fmt.Sprintf("%s:%d", name, queues[name]))
	}
	return strings.Join(entries, ";")
}

// Compacted returns the write queues of a broker group's compacted topics.
func (t *Table) Compacted(name string) map[string]int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.view.compacted) == 0 {
		return nil
	}
	queues := make(map[string]int)
	for topic := range t.view.compacted {
		if share := t.topics[topic][name]; share.compacted {
			queues[topic] = share.WriteQueues
		}
	}
	return queues
}
