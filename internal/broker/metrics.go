package broker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Stats returns the broker's instruments.
func (b *Broker) Stats() *stats.Stats { return b.stats }

// Counts returns the numbers of topics and of consumer groups.
func (b *Broker) Counts() (topics, groups int) {
	return len(b.meta.Topics.All()), len(b.meta.Groups.All())
}

// Backlog returns the pending transactions, timers and delayed messages.
func (b *Broker) Backlog() stats.Backlog {
	now := time.Now().UnixMilli()
	timers := b.timerState.Summary(now)
	backlog := stats.Backlog{Transactions: b.transactions.State.Summary(now).ByTopic, Timers: timers.ByTopic, OverdueTimers: timers.Due}
	if timers.Due > 0 {
		backlog.TimerLag = time.Duration(now-timers.Earliest) * time.Millisecond
	}
	for level := range b.delays.log.Levels() {
		next, end := b.delays.state.Pending(level)
		backlog.Levels = append(backlog.Levels, stats.Level{Next: next, End: end})
	}
	return backlog
}

// PruneStats removes the series of topics and groups that no longer exist. A slave learns
// of deletions only through its tables, and a request may outlast one.
func (b *Broker) PruneStats() {
	gone := func(k metrics.Key) bool {
		_, topic := b.meta.Topics.Get(k.Topic)
		_, group := b.meta.Groups.Get(k.Group)
		return !topic && k.Topic != message.LightQueuePrefix || k.Group != "" && !group
	}
	b.stats.Topics.DeleteFunc(gone)
	b.stats.Groups.DeleteFunc(gone)
}

// Clients is a number of connected clients that are alike. pocketmq.ClientMetrics documents the fields.
type Clients struct {
	Group, Language string
	Version         int
	Push            bool
	Count           int
	GRPC            bool
}

// Clients counts the connected producers and consumers.
func (b *Broker) Clients() []Clients {
	counts := make(map[Clients]int)
	for kind, n := range b.members.CountProducers() {
		counts[Clients{Language: kind.Language, Version: kind.Version, GRPC: kind.GRPC}] = n
	}
	for _, name := range b.members.Names() {
		group, _ := b.members.Snapshot(name)
		for _, m := range group.Members {
			counts[Clients{Group: name, Language: m.Language, Version: m.Version, Push: group.Passive, GRPC: m.GRPC}]++
		}
	}
	list := slices.SortedFunc(maps.Keys(counts), func(a, b Clients) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Language, b.Language), cmp.Compare(a.Version, b.Version),
			cmp.Compare(strconv.FormatBool(a.GRPC), strconv.FormatBool(b.GRPC)))
	})
	for i, c := range list {
		list[i].Count = counts[c]
	}
	return list
}

// Perm returns what clients may do with all topics of the broker.
func (b *Broker) Perm() protocol.Perm { return b.registrar.Perm() }
