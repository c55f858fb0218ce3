package retain

import (
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A parent's own queues keep nothing that a group has finished in a lite topic, unless an ordinary consumer of that group runs.

// parentNeed is which of its unfinished messages in a parent's own queues a group needs there.
type parentNeed int

const (
	needsAll              parentNeed = iota
	needsOnlyInParent                // the readers of the lite topics count the others; see Policy.IsOnlyInParent
	needsUnfinishedInLite            // or without a lite topic
	needsStoredInLite                // the same, but the lite topics have kept the backlog since the subscription began
)

// needInParent chooses what a parent's own queues keep for a group, so that messages that it has
// finished in the lite topics do not fill the disk.
func (p *Policy) needInParent(s progress.Scope, parent string) parentNeed {
	if !p.Meta.KeepsUnconsumed() {
		return needsAll
	}
	switch p.Mode(s.Group, parent) {
	case progress.ModeLite:
		if p.HasOnlyLiteClients(s.Group, parent) {
			return needsOnlyInParent
		}
		return needsStoredInLite
	case progress.ModeBecomingLite:
		return needsOnlyInParent
	case progress.ModeFormerLite:
		return needsStoredInLite
	case progress.ModeOrdinary, progress.ModeBoundElsewhere, progress.ModeBoundOrdinary, progress.ModeMixed:
		isStopped := !s.CommitsIn(parent)
		if isStopped && p.Meta.Offsets.HasLite(s.Group, parent) {
			return needsUnfinishedInLite
		}
	}
	return needsAll
}

// narrowParent removes from the readers of a subscription, in place, what their group does not need.
func (s *lightScanner) narrowParent(readers []reader, scope progress.Scope, subscription protocol.SubscriptionRecord) {
	need := s.policy.needInParent(scope, subscription.Topic)
	for i, r := range readers {
		if need != needsAll && r.lag > 0 {
			readers[i] = s.narrowToNeed(r, need, subscription.Since)
		}
	}
}

// narrowToNeed continues the scan for a reader whose subscription began at a time, in Unix milliseconds.
func (s *lightScanner) narrowToNeed(r reader, need parentNeed, since int64) reader {
	p, q, key := s.policy, r.queue, scanKey{r.group, r.queue}
	first, end := max(r.next, s.store.MinOffset(q.Topic, q.ID)), s.store.MaxOffset(q.Topic, q.ID)
	scan := queueScan{origin: p.originOf(s.store, q), need: need, lastMove: p.Meta.Offsets.LastMove(r.group, q.Topic, q.ID), from: first, end: first}
	known := s.known[key]
	isSameScan := known.origin == scan.origin && known.need == need && known.lastMove == scan.lastMove
	if isSameScan && known.from <= first && known.end <= end {
		scan.end = max(known.end, first)
		scan.kept = slices.DeleteFunc(slices.Clone(known.kept), func(m keptMessage) bool { return m.offset < first })
	}
	poppedTo, popped := p.Pops.Sparse(pop.Key{Group: r.group, Topic: q.Topic, Queue: q.ID}, first)
	unfinished := offsetsAndFrom(popped, poppedTo)
	s.continueScan(&scan, q, end, maxKeptSingly, func(v message.View) (keptMessage, bool) {
		isUnfinished := unfinished.contains(v.QueueOffset())
		return keptMessage{offset: v.QueueOffset()}, isUnfinished && p.isNeeded(r.group, v, need, since)
	})
	s.next[key] = scan
	r.listedTo = scan.end
	return r.keepingOnly(scan, end)
}

func (p *Policy) isNeeded(group string, v message.View, need parentNeed, since int64) bool {
	switch {
	case need == needsOnlyInParent:
		return p.IsOnlyInParent(group, v)
	case p.hasFinishedInLiteTopic(group, v):
		return false
	}
	wasKeptInLite := need == needsStoredInLite && since > 0 && v.StoreTime() >= since
	return !wasKeptInLite || p.isEnteringLiteTopic(v) || !p.hasLeftLiteTopic(v)
}

// isEnteringLiteTopic reports whether a message that is readable in its parent is not yet readable in its lite topic.
func (p *Policy) isEnteringLiteTopic(v message.View) bool {
	st, queue := p.Storage.Store(), liteQueueOf(v)
	offset, named := v.LightOffset(queue)
	return named && offset >= st.MaxOffset(queue, 0) && offset < st.NextOffset(queue, 0)
}

// IsOnlyInParent reports whether a group has not got a parent's message from a lite topic, and never would.
func (p *Policy) IsOnlyInParent(group string, v message.View) bool {
	_, named := v.LightOffset(liteQueueOf(v))
	return !named || p.MissesInLiteTopic(group, v)
}

// MissesInLiteTopic reports whether a parent's message has left its lite topic before a group has finished it there.
func (p *Policy) MissesInLiteTopic(group string, v message.View) bool {
	return !p.hasFinishedInLiteTopic(group, v) && p.hasLeftLiteTopic(v)
}

func (p *Policy) hasFinishedInLiteTopic(group string, v message.View) bool {
	queue := liteQueueOf(v)
	offset, named := v.LightOffset(queue)
	committed, _ := p.Meta.Offsets.Query(group, queue, 0)
	return named && offset < committed
}
