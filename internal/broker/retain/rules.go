package retain

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/store"
)

// Events receives the losses. Its method must not block.
type Events interface {
	UnconsumedDeleted(group, topic string, messages int64, reason string)
}

// Policy is the retention of one broker. Safe for concurrent use.
type Policy struct {
	*progress.Tracker
	Pops    *pop.State
	Deleted pop.Deleted
	Stats   *stats.Stats
	Events  Events

	replacements replacements
	lossLog      lossLog

	listings     atomic.Pointer[map[listingKey]listing] // see lister
	scans        atomic.Pointer[map[scanKey]queueScan]  // see lightScanner
	durableScans atomic.Pointer[map[store.QueueID]durableScan]
	refusedAt    atomic.Pointer[time.Time] // when a write was last refused for space
	decided      atomic.Bool               // the last KeepFrom did not follow a master
	stuckAt      atomic.Pointer[time.Time] // since when the broker has had a full disk and no role
}

// Backlog is a number of messages of a topic that a consumer group has not finished.
// pocketmq.KeptMessages documents the fields.
type Backlog struct {
	Group, Topic string
	Messages     int64
}

// HasRetentions is the store's hook of that name. It saves most calls of Rules, which visits every lite topic.
func (p *Policy) HasRetentions() bool { return len(p.Meta.Retentions()) > 0 }

// Rules is the store's hook of that name.
func (p *Policy) Rules() map[store.QueueID]store.Rule {
	popped := p.PoppedInUse()
	if !p.Meta.Carries() && len(popped) == 0 {
		return nil
	}
	rules, liteQueues := make(map[store.QueueID]store.Rule), p.LiteTopics()
	for topic, retention := range p.Meta.Retentions() {
		for _, queue := range liteQueues[topic] {
			rules[store.QueueID{Topic: queue}] = store.Rule{Retention: retention}
		}
		for id := range p.Storage.Store().QueueCount(topic) {
			rules[store.QueueID{Topic: topic, ID: id}] = store.Rule{Retention: retention}
		}
	}
	add := func(q store.QueueID, hold store.Rule) {
		rule := rules[q]
		slices.Sort(hold.Needed)
		if hold.Within != nil {
			hold.From = max(hold.From, hold.Within[0].Min)
			hold.SparseTo = max(hold.SparseTo, hold.From) // so that it does not fill the gaps of another hold
		}
		if rule.Hold {
			hold = mergeHolds(hold, rule)
		}
		hold.Retention, hold.Hold, hold.Needed = rule.Retention, true, slices.Compact(hold.Needed)
		hold.NewReaders = rule.NewReaders
		hold.UnadmittedReaders = rule.UnadmittedReaders
		hold.PendingBytes = rule.PendingBytes
		rules[q] = hold
	}
	hold := func(group string, q store.QueueID, from int64, within ranges) {
		rule := store.Rule{From: from, SparseTo: from, Within: within}
		if p.Meta.KeepsUnconsumed() { // else other groups have no holds, and may still read the messages in a gap
			rule.SparseTo, rule.Needed = p.Pops.Sparse(pop.Key{Group: group, Topic: q.Topic, Queue: q.ID}, from)
		}
		add(q, rule)
	}
	keepsLater := make(map[pop.Key]bool) // a reader of the group keeps the messages after the popped ones
	ordinary := make(ordinaryBacklogs)
	if p.Meta.KeepsUnconsumed() {
		for r := range p.readers() {
			k := pop.Key{Group: r.group, Topic: r.queue.Topic, Queue: r.queue.ID}
			if from, ok := popped[k]; ok { // the group may have finished a lite topic's entries in its parent
				popped[k] = max(from, r.next, r.listedTo)
				keepsLater[k] = !r.expired && r.within == nil
			}
			switch {
			case r.expired: // it holds nothing
			case r.only != nil:
				add(r.queue, store.Rule{From: r.next, SparseTo: r.only.end, Needed: r.only.offsets, Within: r.within})
			default:
				hold(r.finisher(), r.queue, r.next, r.within)
			}
			p.countFirstOffset(rules, r)
			if len(liteQueues[r.queue.Topic]) > 0 {
				p.noteOrdinaryBacklog(ordinary, r)
			}
		}
		p.countSubscribers(rules)
	}
	for k, from := range popped {
		committed, _ := p.Meta.Offsets.Query(k.Group, k.Topic, k.Queue) // pulls have finished the entries below it
		from = max(from, committed)
		q, unfinished := store.QueueID{Topic: k.Topic, ID: k.Queue}, ranges(nil)
		keepsOnlyPopped := p.Meta.MaxAge(k.Topic) > 0 || !keepsLater[k]
		if keepsOnlyPopped {
			unfinished = p.unfinished(k, from, math.MaxInt64)
			if unfinished == nil {
				continue
			}
		}
		hold(k.Group, q, from, unfinished)
	}
	for q, rule := range p.parentHolds(rules, liteQueues) {
		add(q, rule)
	}
	for r := range p.inLiteTopics(ordinary, liteQueues) { // last, because their parents hold these already
		hold(r.group, r.queue, r.next, r.within)
	}
	return rules
}

// PoppedInUse returns the first popped message of each queue that must outlast its file. A backlog that was
// given up has none. Nor has a compacted topic without KeepUnconsumed, where only a later value removes a message.
func (p *Policy) PoppedInUse() map[pop.Key]int64 {
	popped := p.Pops.InUse()
	maps.DeleteFunc(popped, func(k pop.Key, _ int64) bool {
		config, _ := p.Meta.Topics.Get(k.Topic)
		return p.Meta.HasGivenUp(k.Group, k.Topic) || topics.IsCompacted(config.Attributes) && !p.Meta.KeepsUnconsumed()
	})
	return popped
}

// SaveRules is the store's hook of that name. Commits release messages before the periodic task saves them.
func (p *Policy) SaveRules() {
	if p.Meta.KeepsUnconsumed() {
		_ = p.Meta.Offsets.Persist() // a disk that cannot save must still drain, and the periodic save reports the error
	}
}

// unfinished returns the offsets from first and below end that a group has popped and not finished. Only
// those outlast retention, so the store reports the messages between them as deleted.
func (p *Policy) unfinished(k pop.Key, first, end int64) ranges {
	return rangesOf(p.Pops.Unfinished(k, first, end))
}

// mergeHolds returns a hold of everything that either one holds.
func mergeHolds(a, b store.Rule) store.Rule {
	merged := store.Rule{From: min(a.From, b.From), SparseTo: min(a.SparseTo, b.SparseTo), Needed: slices.Concat(a.Needed, b.Needed)}
	slices.Sort(merged.Needed)
	if a.Within != nil || b.Within != nil {
		merged.Within = neededRanges(a).union(neededRanges(b))
	}
	return merged
}

// neededRanges is heldRanges without the gaps below SparseTo.
func neededRanges(hold store.Rule) ranges {
	needed := rangesOf(hold.Needed).union(rangeFrom(hold.SparseTo))
	if hold.Within == nil {
		return needed.clip(hold.From, math.MaxInt64)
	}
	return needed.intersect(hold.Within)
}

func heldRanges(hold store.Rule) ranges {
	if hold.Within == nil {
		return rangeFrom(hold.From)
	}
	return hold.Within
}

// Kept returns what KeepUnconsumed spares, the largest backlog first.
func (p *Policy) Kept() []Backlog {
	if !p.Meta.KeepsUnconsumed() {
		return nil
	}
	return p.sum(func(r reader) int64 {
		if r.expired {
			return 0
		}
		return r.lag
	})
}

// Describe returns the first entries of Kept as text, for operators' tools.
func (p *Policy) Describe() string {
	kept := p.Kept()
	texts := make([]string, min(len(kept), 10))
	for i := range texts {
		texts[i] = fmt.Sprintf("%d of topic %s", kept[i].Messages, kept[i].Topic)
		if kept[i].Group != "" {
			texts[i] += " for group " + kept[i].Group
		}
	}
	return strings.Join(texts, ", ")
}

// sum adds up a count of messages by group and topic, the largest first.
func (p *Policy) sum(count func(reader) int64) []Backlog {
	return total(func(yield func(Backlog) bool) {
		for r := range p.readers() {
			if n := count(r); n > 0 && !r.repeated && !yield(Backlog{r.group, lite.Topic(r.queue.Topic).Owner(), n}) {
				return
			}
		}
	})
}

func total(parts iter.Seq[Backlog]) (list []Backlog) {
	sums := make(map[Backlog]int64)
	for part := range parts {
		sums[Backlog{Group: part.Group, Topic: part.Topic}] += part.Messages
	}
	for b, n := range sums {
		list = append(list, Backlog{b.Group, b.Topic, n})
	}
	slices.SortFunc(list, func(a, b Backlog) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
	return list
}
