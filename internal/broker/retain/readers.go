package retain

import (
	"iter"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// reader is a consumer group's position in a queue. The deletion of what it has not finished is reported.
type reader struct {
	group string // "" stands for the first group that will subscribe; see Policy.awaitsSubscription
	queue store.QueueID
	// next is the first unfinished offset, which may have been deleted. lag counts the stored messages.
	next, lag int64
	expired   bool       // KeepUnconsumed does not spare its messages
	repeated  bool       // another reader counts the same messages
	only      *selection // nil unless it needs only some messages from next on; see lightScanner
}

// finisher returns the group whose POP state has what r has finished after next.
func (r reader) finisher() string {
	if r.queue.Topic == message.DLQTopic(r.group) {
		return protocol.DeletedLettersGroup
	}
	return r.group
}

// readers yields the queues of each consumer group's subscriptions, its retries and dead letters,
// and what its connected broadcasting members pull. It also yields the queues that await a subscription.
func (p *Policy) readers() iter.Seq[reader] {
	return func(yield func(reader) bool) {
		liteQueues, readership, scanner := p.liteQueues(), make(readership), p.newLightScanner()
		for s := range p.Scopes() {
			p.noteReadership(readership, s)
			for _, r := range p.readersOf(s, liteQueues) {
				scanner.note(r)
				if r.queue.Topic != message.DLQTopic(s.Group) && !yield(r) {
					return
				}
			}
		}
		parents := make(map[store.QueueID]store.Range) // they follow their light queues
		for q, stored := range p.Storage.Store().Queues() {
			r := reader{queue: q, lag: stored.Max - stored.Min, repeated: lite.IsQueue(q.Topic)}
			group, dead := strings.CutPrefix(q.Topic, message.DLQPrefix)
			switch {
			case dead:
				r.group, r.next = group, p.Deleted.First(q.Topic, q.ID)
				from := min(max(r.next, stored.Min), stored.Max)
				_, deleted := p.Popped(protocol.DeletedLettersGroup, q.Topic, q.ID, from)
				r.lag = stored.Max - from - deleted
			case !p.awaitsSubscription(readership, q.Topic):
				continue
			case !message.IsLightQueue(q.Topic) && !readership[q.Topic].broadcast:
				parents[q] = stored
				continue
			}
			scanner.note(r)
			if !yield(r) {
				return
			}
		}
		for q, stored := range parents {
			if !yield(scanner.narrow(reader{queue: q, lag: stored.Max - stored.Min}, stored)) {
				return
			}
		}
		p.scans.Store(&scanner.next)
	}
}

func (p *Policy) readersOf(s progress.Scope, liteQueues map[string][]string) (list []reader) {
	add := func(q protocol.ConsumeStats, next int64, expired bool) {
		if q.QueueID != protocol.AllQueues { // that is the sum of the lite topics
			queue := store.QueueID{Topic: q.Topic, ID: q.QueueID}
			list = append(list, reader{group: s.Group, queue: queue, next: max(next, 0), lag: q.Lag(), expired: expired})
		}
	}
	for _, record := range p.Subscriptions(s) {
		for _, q := range p.Backlog(s.Group, record.Topic) {
			add(q, q.ConsumerOffset, !groups.Keeps(record))
		}
		if names := liteQueues[record.Topic]; len(names) > 0 && p.coversLite(s.Group, record.Topic) {
			progressIn, repeated := p.liteProgress(s.Group, record.Topic), !p.ReadsLite(s.Group, record.Topic)
			for _, name := range names {
				q := progressIn(name)
				add(q, q.ConsumerOffset, !groups.Keeps(record))
				list[len(list)-1].repeated = repeated
			}
		}
	}
	for _, q := range p.Backlog(s.Group, message.RetryTopic(s.Group)) {
		if q.BrokerOffset > 0 {
			add(q, q.ConsumerOffset, false)
		}
	}
	if s.Broadcasting {
		for q := range p.Queues(s) {
			add(q, p.Pulled(s.Group, q.Topic, q.QueueID), false)
		}
	}
	return list
}
