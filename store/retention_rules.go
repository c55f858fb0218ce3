package store

import (
	"cmp"
	"math"
	"time"
)

// Rule says which records of a queue outlive their files, or leave before them. The zero Rule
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
	// the others behind, so the queue gets gaps.
	SparseTo int64
	Needed   []int64
}

func (r Rule) heldFrom() int64 {
	if r.Hold {
		return r.From
	}
	return math.MaxInt64
}

func (s *Store) rules() map[QueueID]Rule {
	if s.cfg.Rules == nil {
		return nil
	}
	return s.cfg.Rules()
}

// keptFrom returns the first offset of a queue that a deletion for a reason must not remove.
func (s *Store) keptFrom(q *queue, rule Rule, why DeletionReason) (int64, error) {
	retention := cmp.Or(rule.Retention, s.retention())
	switch {
	case q.isCompacted():
		return rule.heldFrom(), nil
	case why == DeletedForCompaction || why == DeletedForAge && retention < 0:
		return 0, nil
	case why != DeletedForAge || rule.Retention == 0 && q.sparse.Load() == nil: // then its files tell the age
		return rule.heldFrom(), nil
	}
	cutoff := time.UnixMilli(s.cutoff(retention))
	if first, err := s.EarliestStoreTime(q.key.Topic, q.key.ID); err == nil && !first.Before(cutoff) {
		return 0, nil
	}
	young, err := s.OffsetByTime(q.key.Topic, q.key.ID, cutoff, LowerBoundary)
	return min(young, rule.heldFrom()), err
}

// needs returns what a deletion for a reason must leave of the queues.
func (s *Store) needs(queues []*queue, rules map[QueueID]Rule, why DeletionReason) (list []need, _ error) {
	for _, q := range queues {
		e := need{q: q}
		var err error
		rule := rules[q.key]
		if e.from, err = s.keptFrom(q, rule, why); err == nil {
			e.pin, err = q.pinFrom(&s.extents, e.from)
		}
		if err == nil && rule.Hold && rule.SparseTo > rule.From {
			e.needed, rule.From = rule.Needed, rule.SparseTo
			e.sparseTo, err = s.keptFrom(q, rule, why)
		}
		if err != nil && s.queues.get(q.key) == q {
			return nil, s.readError(GetRequest{Topic: q.key.Topic, QueueID: q.key.ID, Offset: e.from}, err)
		}
		if e.pin > 0 {
			list = append(list, e)
		}
	}
	return list, nil
}
