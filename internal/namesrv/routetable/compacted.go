package routetable

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// KeyedQueues returns an order configuration with all write queues of a compacted topic while
// only some of them are writable, and otherwise "". Without it, producers would hash keys over
// the remaining queues, where a message does not replace its key's earlier ones.
func (t *Table) KeyedQueues(now time.Time, topic string) string {
	t.view.mu.RLock()
	compacted := t.view.compacted[topic]
	t.view.mu.RUnlock()
	if !compacted {
		return "" // without waiting for a registration
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	queues, writable := make(map[string]int), 0
	for name, a := range t.absent {
		if n := a.compacted[topic]; n > 0 && now.Sub(a.since) < absentFor {
			queues[name] = n
		}
	}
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

// compactedLocked returns the write queues that a broker group has of the compacted ones among topics.
func (t *Table) compactedLocked(name string, topics []string) map[string]int {
	queues := make(map[string]int)
	for _, topic := range topics {
		if share := t.topics[topic][name]; share.compacted {
			queues[topic] = share.WriteQueues
		}
	}
	return queues
}
