package retain

import (
	"math"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/store"
)

// collected is the state from which the rules follow.
type collected struct {
	rules      map[store.QueueID]store.Rule // retentions and reserved room, without holds
	readers    []readerClaim
	popped     []poppedClaim
	ordinary   ordinaryBacklogs
	liteQueues map[string][]string // by parent
}

// collect reads the topics, the offsets and the state of POP. popped has the first popped offset of
// each queue in use, and is overwritten.
func (p *Policy) collect(popped map[pop.Key]int64) collected {
	c := collected{ordinary: make(ordinaryBacklogs), liteQueues: p.LiteTopics()}
	c.rules = p.retentionRules(c.liteQueues)
	if p.Meta.KeepsUnconsumed() {
		for r := range p.readers() {
			claim := readerClaim{key: pop.Key{Group: r.group, Topic: r.queue.Topic, Queue: r.queue.ID}, expired: r.expired}
			if !r.expired {
				claim.hold = p.holdOf(r)
			}
			c.readers = append(c.readers, claim)
			if first, ok := popped[claim.key]; ok { // the group may have finished a lite topic's entries in its parent
				popped[claim.key] = max(first, r.next, r.listedTo)
			}
			p.countFirstOffset(c.rules, r)
			if len(c.liteQueues[r.queue.Topic]) > 0 {
				p.noteOrdinaryBacklog(c.ordinary, r)
			}
		}
		p.countSubscribers(c.rules)
	}
	for k, first := range popped {
		committed, _ := p.Meta.Offsets.Query(k.Group, k.Topic, k.Queue) // pulls have finished the entries below it
		claim := poppedClaim{key: k, from: max(first, committed), hasMaxAge: p.Meta.MaxAge(k.Topic) > 0}
		claim.entries = p.unfinished(k, claim.from, math.MaxInt64)
		claim.unfinished = p.unfinishedFrom(k, claim.from)
		c.popped = append(c.popped, claim)
	}
	return c
}

// retentionRules gives every queue and lite topic the retention of its topic, if that has its own.
func (p *Policy) retentionRules(liteQueues map[string][]string) map[store.QueueID]store.Rule {
	rules := make(map[store.QueueID]store.Rule)
	for topic, retention := range p.Meta.Retentions() {
		for _, queue := range liteQueues[topic] {
			rules[store.QueueID{Topic: queue}] = store.Rule{Retention: retention}
		}
		for id := range p.Storage.Store().QueueCount(topic) {
			rules[store.QueueID{Topic: topic, ID: id}] = store.Rule{Retention: retention}
		}
	}
	return rules
}

// holdOf returns what a reader that has not expired holds of its queue.
func (p *Policy) holdOf(r reader) hold {
	h := hold{from: r.next, unfinished: r.listed, keeps: r.keeps}
	if r.listed == nil {
		h.unfinished = p.unfinishedFrom(pop.Key{Group: r.finisher(), Topic: r.queue.Topic, Queue: r.queue.ID}, r.next)
	}
	return h
}

// unfinishedFrom returns the offsets that a group may still need, if it has finished those before from.
// It omits later finished ones only with KeepUnconsumed. Without that, other groups have no holds, and may still read them.
func (p *Policy) unfinishedFrom(k pop.Key, from int64) ranges {
	if !p.Meta.KeepsUnconsumed() {
		return rangeFrom(from)
	}
	end, offsets := p.Pops.Sparse(k, from)
	return offsetsAndFrom(offsets, end)
}
