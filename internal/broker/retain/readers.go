package retain

import (
	"iter"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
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
	// keeps limits the offsets that it keeps while they are unfinished, and lag counts only those. nil keeps all.
	keeps ranges
	// listed is what it has not finished, if a scan has found that; see lightScanner. If it is nil, next and
	// the state of POP tell. An unfinished message outside keeps may be deleted, and is then reported.
	listed    ranges
	listedTo  int64     // below it, the group's popped messages hold nothing on their own
	expired   bool      // KeepUnconsumed does not spare its messages
	repeated  bool      // another reader counts the same messages
	expiredAt time.Time // of a subscription that still keeps its durable messages up to then
	overAge   int64     // the part of lag that is popped, and so outlasts the topic's maximum age
}

// subscriber returns the reader of a subscription, without its queue.
func (p *Policy) subscriber(group string, record protocol.SubscriptionRecord) reader {
	switch {
	case groups.Keeps(record):
		return reader{group: group}
	case p.Meta.Mark.Any():
		return reader{group: group, expiredAt: time.UnixMilli(record.Version)}
	}
	return reader{group: group, expired: true}
}

// at returns r at its committed offset in a queue.
func (r reader) at(q protocol.ConsumeStats) reader {
	r.queue = store.QueueID{Topic: q.Topic, ID: q.QueueID}
	r.next = max(q.ConsumerOffset, 0)
	r.lag = q.Lag()
	return r
}

// spares reports whether r keeps the message at an offset while that is unfinished.
func (r reader) spares(offset int64) bool {
	isKept := r.keeps == nil || r.keeps.contains(offset)
	isUnfinished := r.listed == nil || r.listed.contains(offset)
	return !r.expired && isKept && isUnfinished
}

// keepsDeadLetters reports whether r stands for the dead letters of its group, which only a deletion finishes.
func (r reader) keepsDeadLetters() bool { return r.queue.Topic == message.DLQTopic(r.group) }

// finisher returns the group whose POP state has what r has finished after next.
func (r reader) finisher() string {
	if r.keepsDeadLetters() {
		return protocol.DeletedLettersGroup
	}
	return r.group
}

// readers yields the queues of each consumer group's subscriptions, its retries and dead letters,
// and what its connected broadcasting members pull. It also yields the queues that await a subscription.
func (p *Policy) readers() iter.Seq[reader] { return p.restricted(p.unrestrictedReaders()) }

func (p *Policy) unrestrictedReaders() iter.Seq[reader] {
	return func(yield func(reader) bool) {
		liteQueues := p.LiteTopics()
		readership := make(readership)
		scanner := p.newLightScanner()
		for s := range p.Scopes() {
			p.noteReadership(readership, s)
			for _, r := range p.readersOf(s, liteQueues, scanner) {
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
			case p.isBeyondReadQueues(readership, q):
				r.next = p.lastCommit(q)
				r.lag = max(stored.Max-max(r.next, stored.Min), 0)
			case !p.awaitsSubscription(readership, q.Topic) && !p.mayHaveUnnamed(readership, q.Topic):
				continue
			case !message.IsLightQueue(q.Topic) && !readership[q.Topic].broadcast && p.Meta.MaxAge(q.Topic) == 0:
				parents[q] = stored
				continue
			}
			scanner.note(r)
			if !yield(r) {
				return
			}
		}
		for q, stored := range parents {
			if !yield(scanner.narrow(reader{queue: q, lag: stored.Max - stored.Min}, stored, readership[q.Topic].subscribed)) {
				return
			}
		}
		p.scans.Store(&scanner.next)
	}
}

func (p *Policy) readersOf(s progress.Scope, liteQueues map[string][]string, scanner *lightScanner) (list []reader) {
	add := func(q protocol.ConsumeStats, r reader) {
		if q.QueueID != protocol.AllQueues { // that is the sum of the lite topics
			list = append(list, r.at(q))
		}
	}
	for _, record := range p.Subscriptions(s) {
		r := p.subscriber(s.Group, record)
		first := len(list)
		for _, q := range p.Backlog(s.Group, record.Topic) {
			add(q, r)
		}
		scanner.narrowParent(list[first:], s, record)
		// The mode is read after the backlog, or a takeover in between could leave the group without any reader.
		if names := liteQueues[record.Topic]; len(names) > 0 && p.Mode(s.Group, record.Topic).CoversLite() {
			r.repeated = !p.Mode(s.Group, record.Topic).ReadsLite()
			readerOf := p.liteReaders(r, record.Topic)
			for _, name := range names {
				list = append(list, readerOf(name))
			}
		}
	}
	for _, q := range p.Backlog(s.Group, message.RetryTopic(s.Group)) {
		if q.BrokerOffset > 0 {
			add(q, reader{group: s.Group})
		}
	}
	if s.Broadcasting {
		for q := range p.Queues(s) {
			if q.QueueID != protocol.AllQueues {
				r := reader{group: s.Group}.at(q)
				r.next = max(p.Pulled(s.Group, q.Topic, q.QueueID), 0)
				list = append(list, r)
			}
		}
	}
	return list
}
