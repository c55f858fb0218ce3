package store

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// Rule defines which records of a queue outlive their files, or leave before them. The zero Rule
// leaves that to the store's settings. See Config.Rules.
type Rule struct {
	// Retention, if not 0, replaces Config.Retention. A negative value means never. It has no
	// effect on a compacted queue.
	Retention time.Duration
	// Hold keeps the records from offset From on, whatever their age, the log's size and the
	// free space. Compaction keeps them too.
	Hold bool
	From int64
	// Below SparseTo, Hold needs only the offsets in Needed, which is sorted. [Store.Carry] leaves
	// the others behind, so the queue gets gaps, and a compaction may remove them.
	SparseTo int64
	Needed   []int64
	// Within, if not nil, limits Hold to these ranges of offsets, which are sorted and disjoint. The
	// records between them follow the retention, or a compaction may remove them. They leave gaps too.
	Within []Range
	// NewReaders is the number of readers of a held light queue for which the owner has yet to store
	// an offset. Sends leave the room for those offsets. In queue 0 of another topic, it is the number
	// of readers that each new lite topic of that parent gets.
	NewReaders int
	// UnadmittedReaders, in queue 0 of a parent, is the number of further readers that hold its lite topics,
	// but store no offset before [Store.AdmitReaders]. Sends leave the room for them, and for one more.
	UnadmittedReaders int
	// PendingBytes is what else the owner's files will grow by when the queue's readers start. Sends leave that room.
	PendingBytes int64
}

func (r Rule) heldFrom() int64 {
	if r.Hold {
		return r.From
	}
	return math.MaxInt64
}

func (rt *retention) rules() map[QueueID]Rule {
	if rt.cfg.Rules == nil {
		return nil
	}
	return rt.cfg.Rules()
}

// keptFrom returns the first offset of a queue that a deletion for a reason must not remove.
func (rt *retention) keptFrom(q *consumequeue.Queue, rule Rule, why DeletionReason) (int64, error) {
	retention := cmp.Or(rule.Retention, rt.period())
	switch {
	case q.IsCompacted():
		return rule.heldFrom(), nil
	case why == DeletedForCompaction || why == DeletedForAge && retention < 0:
		return 0, nil
	case why != DeletedForAge || rule.Retention == 0 && !q.IsSparse(): // then its files show the age
		return rule.heldFrom(), nil
	}
	cutoff := time.UnixMilli(rt.pauses.cutoff(retention))
	if first, err := rt.reader.earliestStoreTime(q.Key.Topic, q.Key.ID); err == nil && !first.Before(cutoff) {
		return 0, nil
	}
	young, err := rt.reader.offsetByTime(q.Key.Topic, q.Key.ID, cutoff, LowerBoundary)
	return min(young, rule.heldFrom()), err
}

// need is the part of a queue that a deletion must not remove.
type need struct {
	q         *consumequeue.Queue
	from, pin int64 // first offset; lowest position
	sparseTo  int64 // below it, only these offsets are copied:
	needed    []int64
	within    []Range // if not nil, no other offset is copied
}

func (e need) includes(offset int64) bool {
	_, found := slices.BinarySearch(e.needed, offset)
	return (found || offset >= e.sparseTo) && e.allows(offset)
}

// listed returns the offsets of a range that are needed singly.
func (e need) listed(first, end int64) []int64 {
	low, _ := slices.BinarySearch(e.needed, first)
	high, _ := slices.BinarySearch(e.needed, min(end, e.sparseTo))
	offsets := e.needed[low:max(low, high)]
	if e.within == nil {
		return offsets
	}
	return slices.DeleteFunc(slices.Clone(offsets), func(offset int64) bool { return !e.allows(offset) })
}

// ruledQueues returns the queues to which a Rule applies. The owner of the store keeps the
// delayed records itself, through Config.KeepFrom and Config.Pins.
func (rt *retention) ruledQueues() []*consumequeue.Queue {
	return slices.DeleteFunc(slices.Clone(rt.queues.All()), func(q *consumequeue.Queue) bool {
		return q.IsVacant() || q.Key.Topic == message.ScheduleTopic || q.IsCompacted()
	})
}

// needs returns what a deletion for a reason must leave of the queues.
func (rt *retention) needs(queues []*consumequeue.Queue, rules map[QueueID]Rule, why DeletionReason) (list []need, _ error) {
	for _, q := range queues {
		e := need{q: q}
		var err error
		rule := rules[QueueID(q.Key)]
		if e.from, err = rt.keptFrom(q, rule, why); err == nil {
			e.pin, err = q.PinFrom(rt.extents, e.from)
		}
		if err == nil && rule.Hold && rule.Within != nil {
			e.within, err = rt.withinFor(q, rule, why)
		}
		if err == nil && rule.Hold && rule.SparseTo > rule.From {
			e.needed, rule.From = rule.Needed, rule.SparseTo
			e.sparseTo, err = rt.keptFrom(q, rule, why)
		}
		if err != nil && rt.queues.Get(q.Key) == q {
			return nil, rt.reader.readError(GetRequest{Topic: q.Key.Topic, QueueID: q.Key.ID, Offset: e.from}, err)
		}
		if e.pin > 0 {
			list = append(list, e)
		}
	}
	return list, nil
}

// surveyForSpace counts what a deletion for space must keep.
func (rt *retention) surveyForSpace() (*space.Survey, error) {
	pins := rt.cfg.pins() // first, or a message that enters its queue meanwhile would be in neither list
	var needs []need
	rules := rt.rules()
	if rt.cfg.SaveRules != nil {
		rt.cfg.SaveRules()
	}
	if len(rules) > 0 {
		var err error
		if needs, err = rt.needs(rt.ruledQueues(), rules, DeletedForSpace); err != nil {
			return nil, err
		}
	}
	return rt.surveyor.count(needs, pins, rules, DeletedForSpace)
}
