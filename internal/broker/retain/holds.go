package retain

import (
	"math"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/store"
)

// This file reads no state. It decides on the holds from what Policy.collect has read.

// hold is what must stay of a queue: the offsets, starting at from, that are unfinished and kept.
type hold struct {
	from       int64
	unfinished ranges // the last one has no end, because nobody has finished future messages
	keeps      ranges // nil keeps all
}

// readerClaim is what a reader asks for.
type readerClaim struct {
	key     pop.Key
	hold    hold
	expired bool // it holds nothing
}

// poppedClaim is a group's state of POP in a queue.
type poppedClaim struct {
	key        pop.Key
	from       int64  // the earlier entries are finished, or the group's reader decides on them
	entries    ranges // popped and unfinished, starting at from
	unfinished ranges // also has what is not popped yet
	hasMaxAge  bool
}

// queueHolds has the merged hold of each held queue.
type queueHolds map[store.QueueID]hold

// holds returns what readers and popped messages hold. A popped message stays until it is finished,
// also without a reader. It holds the later ones only if its group's reader keeps them without a limit.
func holds(readers []readerClaim, popped []poppedClaim) queueHolds {
	held := make(queueHolds)
	keepsLater := make(map[pop.Key]bool, len(popped))
	for _, c := range popped {
		keepsLater[c.key] = false
	}
	for _, r := range readers {
		if _, hasPopped := keepsLater[r.key]; hasPopped {
			keepsLater[r.key] = !r.expired && r.hold.keeps == nil
		}
		if !r.expired {
			held.add(queueOf(r.key), r.hold)
		}
	}
	for _, c := range popped {
		h := hold{from: c.from, unfinished: c.unfinished}
		if keepsOnlyPopped := c.hasMaxAge || !keepsLater[c.key]; keepsOnlyPopped {
			if c.entries == nil {
				continue
			}
			h.keeps = c.entries
		}
		held.add(queueOf(c.key), h)
	}
	return held
}

func queueOf(k pop.Key) store.QueueID { return store.QueueID{Topic: k.Topic, ID: k.Queue} }

// add makes a queue hold h as well.
func (held queueHolds) add(q store.QueueID, h hold) {
	if h.keeps != nil {
		h.from = max(h.from, h.keeps[0].Min)
	}
	if other, ok := held[q]; ok {
		h = h.merge(other)
	}
	held[q] = h
}

// merge returns a hold of everything that either one holds.
func (h hold) merge(other hold) hold {
	merged := hold{from: min(h.from, other.from), unfinished: h.unfinished.union(other.unfinished)}
	if h.keeps != nil || other.keeps != nil {
		merged.keeps = h.offsets().union(other.offsets())
	}
	return merged
}

// offsets returns exactly what h holds.
func (h hold) offsets() ranges { return h.span().intersect(h.unfinished) }

// span returns what h would hold if none of its messages were finished.
func (h hold) span() ranges {
	if h.keeps == nil {
		return rangeFrom(h.from)
	}
	return h.keeps.clip(h.from, math.MaxInt64)
}

// toRule returns rule with h as its hold. It is the only place that writes the store's form of a hold.
func (h hold) toRule(rule store.Rule) store.Rule {
	last := len(h.unfinished) - 1
	rule.Hold = true
	rule.From = h.from
	rule.SparseTo = max(h.unfinished[last].Min, h.from)
	rule.Needed = h.unfinished[:last].offsets()
	rule.Within = h.keeps
	return rule
}

// holdIn returns the hold of a rule that has one.
func holdIn(rule store.Rule) hold {
	return hold{from: rule.From, unfinished: offsetsAndFrom(rule.Needed, rule.SparseTo), keeps: rule.Within}
}
