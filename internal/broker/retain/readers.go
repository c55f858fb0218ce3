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
	group string
	queue store.QueueID
	// next is the first unfinished offset, which may have been deleted. lag counts the stored messages.
	next, lag int64
	expired   bool // KeepUnconsumed does not spare its messages
	repeated  bool // another reader counts the same messages
}

// readers yields the queues of each consumer group's subscriptions, its retries and dead letters,
// and what its connected broadcasting members pull.
func (p *Policy) readers() iter.Seq[reader] {
	return func(yield func(reader) bool) {
		liteQueues := p.liteQueues()
		for s := range p.Scopes() {
			for _, r := range p.readersOf(s, liteQueues) {
				if r.queue.Topic != message.DLQTopic(s.Group) && !yield(r) {
					return
				}
			}
		}
		for q, stored := range p.Storage.Store().Queues() {
			if group, ok := strings.CutPrefix(q.Topic, message.DLQPrefix); ok && !yield(reader{group: group, queue: q, lag: stored.Max - stored.Min}) {
				return
			}
		}
	}
}

func (p *Policy) readersOf(s progress.Scope, liteQueues map[string][]string) (list []reader) {
	add := func(q protocol.ConsumeStats, next int64, expired bool) {
		if q.QueueID != protocol.AllQueues { // that is the sum of the lite topics
			repeated := lite.IsQueue(q.Topic) && !p.IsBound(s.Group, lite.Parent(q.Topic))
			list = append(list, reader{s.Group, store.QueueID{Topic: q.Topic, ID: q.QueueID}, max(next, 0), q.Lag(), expired, repeated})
		}
	}
	for _, record := range p.Subscriptions(s) {
		queues := p.Backlog(s.Group, record.Topic)
		if names := liteQueues[record.Topic]; len(names) > 0 && p.coversLite(s.Group, record.Topic) {
			for _, name := range names {
				queues = append(queues, p.Queue(progress.Scope{Group: s.Group}, name, 0))
			}
		}
		for _, q := range queues {
			add(q, q.ConsumerOffset, !groups.Keeps(record))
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
