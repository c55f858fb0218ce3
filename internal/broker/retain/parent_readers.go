package retain

import (
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A group keeps nothing in a parent's own queues that it has finished in a lite topic, unless it reads those queues.

// narrowParent applies that rule to the readers of a subscription, in place. Its topic has the lite topics of some names.
func (s *lightScanner) narrowParent(readers []reader, subscription protocol.SubscriptionRecord, names []string) {
	p, parent := s.policy, subscription.Topic
	if len(readers) == 0 || !p.Meta.KeepsUnconsumed() || message.IsLightQueue(parent) {
		return
	}
	group := readers[0].group
	liteRead := p.IsBound(group, parent) && p.HasOnlyLiteClients(group, parent)
	var needs func(message.View) bool
	switch {
	case liteRead: // the readers of the lite topics count the other messages
		needs = func(v message.View) bool { return p.IsOnlyInParent(group, v) }
	case !p.Meta.HasOffsets(group, parent) && p.mayHaveReadLite(group, names): // its binding has changed
		needs = func(v message.View) bool {
			return !p.hasFinishedInLiteTopic(group, v) && !p.hasExpiredUnder(subscription, v)
		}
	default:
		return
	}
	for i, r := range readers {
		if r.lag > 0 {
			readers[i] = s.narrowToNeeded(r, liteRead, needs)
		}
	}
}

// narrowToNeeded removes from a group's reader of a parent the messages that it does not need. None may be needed later.
func (s *lightScanner) narrowToNeeded(r reader, liteRead bool, needs func(message.View) bool) reader {
	q, key := r.queue, scanKey{r.group, r.queue}
	first, end := max(r.next, s.store.MinOffset(q.Topic, q.ID)), s.store.MaxOffset(q.Topic, q.ID)
	scan := queueScan{origin: s.policy.originOf(s.store, q), liteRead: liteRead, from: first, end: first}
	known := s.known[key]
	isSameScan := known.origin == scan.origin && known.liteRead == liteRead
	if isSameScan && known.from <= first && known.end <= end {
		scan.end = max(known.end, first)
		scan.kept = slices.DeleteFunc(slices.Clone(known.kept), func(m keptMessage) bool { return m.offset < first })
	}
	poppedTo, popped := s.policy.Pops.Sparse(pop.Key{Group: r.group, Topic: q.Topic, Queue: q.ID}, first)
	s.continueScan(&scan, q, end, maxKeptSingly, func(v message.View) (keptMessage, bool) {
		isUnfinished := selection{popped, poppedTo}.contains(v.QueueOffset())
		return keptMessage{offset: v.QueueOffset()}, isUnfinished && needs(v)
	})
	s.next[key] = scan
	r.listedTo = scan.end
	return r.keepingOnly(scan, end)
}

// mayHaveReadLite reports whether a group has any binding, or an offset in one of some lite topics.
func (p *Policy) mayHaveReadLite(group string, names []string) bool {
	return p.Meta.Groups.Lite(group).Parent != "" || slices.ContainsFunc(names, func(queue string) bool {
		_, hasOffset := p.Meta.Offsets.Query(group, queue, 0)
		return hasOffset
	})
}

// IsOnlyInParent reports whether a group has not got a parent's message from a lite topic, and never would.
func (p *Policy) IsOnlyInParent(group string, v message.View) bool {
	_, named := v.LightOffset(liteQueueOf(v))
	return !named || !p.hasFinishedInLiteTopic(group, v) && p.hasLeftLiteTopic(v)
}

func (p *Policy) hasFinishedInLiteTopic(group string, v message.View) bool {
	queue := liteQueueOf(v)
	offset, named := v.LightOffset(queue)
	committed, _ := p.Meta.Offsets.Query(group, queue, 0)
	return named && offset < committed
}

// hasExpiredUnder reports whether the lite topic of a parent's message has expired during a subscription that covers it.
// The expiry has deleted the group's offset, but LiteGate has found the message finished, or has reported it.
func (p *Policy) hasExpiredUnder(subscription protocol.SubscriptionRecord, v message.View) bool {
	queue := liteQueueOf(v)
	offset, named := v.LightOffset(queue)
	wasSubscribed := subscription.Since > 0 && v.StoreTime() >= subscription.Since
	return named && wasSubscribed && offset >= p.Storage.Store().NextOffset(queue, 0)
}
