package broker

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/metrics"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Stats returns the broker's instruments.
func (b *Broker) Stats() *stats.Stats { return b.stats }

// Counts returns the numbers of topics and of consumer groups.
func (b *Broker) Counts() (topics, groups int) {
	all, _ := b.meta.Topics.Snapshot()
	return len(all), len(b.meta.Groups.All())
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

// Lag is a consumer group's backlog in a topic. pocketmq.GroupMetrics documents the fields.
type Lag struct {
	Messages, InFlight, Ready int64
	Age, ReadyAge             time.Duration
}

// Lags returns the backlog of every consumer group.
func (b *Broker) Lags() map[metrics.Key]Lag {
	lags, now := make(map[metrics.Key]Lag), time.Now()
	for _, config := range b.meta.Groups.All() {
		members, _ := b.members.Snapshot(config.Name)
		for queue, committed := range b.queuesOf(config.Name, members) {
			if message.IsRetryTopic(queue.Topic) && b.storage.Store().MaxOffset(queue.Topic, queue.Queue) == 0 {
				continue // nothing has failed yet
			}
			k := stats.KeyOf(queue.Topic, config.Name)
			if _, known := lags[k]; !known && len(lags) >= metrics.MaxSeries {
				k = k.Overflow()
			}
			sum, l := lags[k], b.queueLag(now, config.Name, queue, committed)
			lags[k] = Lag{sum.Messages + l.Messages, sum.InFlight + l.InFlight, sum.Ready + l.Ready, max(sum.Age, l.Age), max(sum.ReadyAge, l.ReadyAge)}
		}
	}
	return lags
}

func (b *Broker) queueLag(now time.Time, group string, q offsets.Key, committed int64) (l Lag) {
	st, pulled := b.storage.Store(), b.pull.Offset(group, q.Topic, q.Queue)
	if b.members.Broadcasts(group) {
		committed = pulled // its members commit elsewhere
	}
	first, end := max(committed, st.MinOffset(q.Topic, q.Queue)), st.MaxOffset(q.Topic, q.Queue)
	popped, finished := b.popState.Progress(group, q.Topic, q.Queue, first)
	l.Messages = max(end-first-finished, 0)
	l.InFlight = min(max(popped, pulled-first), l.Messages)
	l.Ready = l.Messages - l.InFlight
	age := func(offset int64) time.Duration {
		stored, err := st.StoreTime(q.Topic, q.Queue, offset)
		if err != nil {
			return 0 // deleted meanwhile, or unreadable
		}
		return max(now.Sub(stored), 0)
	}
	if l.Messages > 0 {
		l.Age = age(first)
	}
	if l.Ready > 0 {
		l.ReadyAge = age(end - l.Ready)
	}
	return l
}

// Clients is a number of connected clients that are alike. pocketmq.ClientMetrics documents the fields.
type Clients struct {
	Group, Language string
	Version         int
	Push            bool
	Count           int
}

// Clients counts the connected producers and consumers.
func (b *Broker) Clients() []Clients {
	counts := make(map[Clients]int)
	for _, producers := range b.members.AllProducers() {
		for _, p := range producers {
			counts[Clients{Language: p.Language, Version: p.Version}]++
		}
	}
	for _, name := range b.members.Names() {
		group, _ := b.members.Snapshot(name)
		for _, m := range group.Members {
			counts[Clients{Group: name, Language: m.Language, Version: m.Version, Push: group.Passive}]++
		}
	}
	list := slices.SortedFunc(maps.Keys(counts), func(a, b Clients) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Language, b.Language), cmp.Compare(a.Version, b.Version))
	})
	for i, c := range list {
		list[i].Count = counts[c]
	}
	return list
}

// Perm returns what clients may do with all topics of the broker.
func (b *Broker) Perm() protocol.Perm { return b.registrar.Perm() }

// queuesOf maps the queues that a group subscribes to or has committed in to their
// committed offsets; -1 = none.
func (b *Broker) queuesOf(name string, members groups.Group) map[offsets.Key]int64 {
	queues := make(map[offsets.Key]int64)
	addTopic := func(topic string) {
		config, _ := b.meta.Topics.Get(topic)
		for id := range config.ReadQueues {
			queues[offsets.Key{Topic: topic, Queue: id}] = -1
		}
	}
	addTopic(message.RetryTopic(name))
	for _, m := range members.Members {
		for _, sub := range m.Subscriptions {
			addTopic(sub.Topic)
		}
	}
	maps.Copy(queues, b.meta.Offsets.Group(name))
	return queues
}
