package retain

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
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

// HasRetentions implements store.Config.HasRetentions: it reports whether any topic has a retention of its own.
// If none has, the store's periodic check can skip Rules, which is slow because it visits every lite topic.
func (p *Policy) HasRetentions() bool { return len(p.Meta.Retentions()) > 0 }

// Rules tells the store what must outlive its log files in each queue, and what room sends must leave.
func (p *Policy) Rules() map[store.QueueID]store.Rule {
	popped := p.PoppedInUse()
	if !p.Meta.Carries() && len(popped) == 0 {
		return nil
	}
	c := p.collect(popped)
	held := holds(c.readers, c.popped)
	for q, h := range p.parentHolds(held, c.liteQueues) {
		held.add(q, h)
	}
	// Keep the backlog of an ordinary group in the lite topics too, in case the group changes to lite consumers.
	// This follows parentHolds, which need not look up these messages: the group already keeps them in the parent.
	for r := range p.inLiteTopics(c.ordinary, c.liteQueues) {
		held.add(r.queue, p.holdOf(r))
	}
	for q, h := range held {
		c.rules[q] = h.toRule(c.rules[q])
	}
	return c.rules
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

// SaveRules implements store.Config.SaveRules: it saves the consumer offsets before the store gives the space of
// consumed messages to new sends. Offsets are otherwise saved only periodically, so a crash could make
// those messages unconsumed again, with no space left to deliver them.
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
