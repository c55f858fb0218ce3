package store

import (
	"slices"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Each record is reported once, before it leaves its queue: at the queue's start, or in a gap between kept records.
// The functions here return whether the owner allows the removal; see Config.RemovedRanges.

// losses is the offsets that queues are about to lose. The ranges of a queue are sorted and disjoint.
type losses map[*consumequeue.Queue][]Range

func (c *Config) reportsRemovals() bool { return c.Removed != nil || c.RemovedRanges != nil }

// reportStarts reports what the queues lose when they start at the given offsets. It omits what it
// has reported for an earlier attempt, and the superseded records of compacted queues.
func (rt *retention) reportStarts(r *removal, starts map[*consumequeue.Queue]int64) (allowed bool) {
	if !rt.cfg.reportsRemovals() {
		return true
	}
	lost := make(losses)
	for q, start := range starts {
		if q.IsCompacted() || rt.queues.Get(q.Key) != q {
			continue
		}
		for _, stored := range q.ReadableIn(q.Reported.Load(), start) {
			lost[q] = append(lost[q], Range(stored))
		}
	}
	if !rt.report(r, lost) {
		return false
	}
	for q, gone := range lost {
		q.Reported.Store(gone[len(gone)-1].Max)
	}
	return true
}

// reportGaps reports the gaps that sweeps up to a position leave. floors are those of the sweeps.
func (rt *retention) reportGaps(r *removal, needs []need, upTo int64, floors map[*consumequeue.Queue]int64) (allowed bool) {
	if !rt.cfg.reportsRemovals() {
		return true
	}
	lost := make(losses)
	for _, e := range needs {
		if gaps := e.gaps(upTo, floors[e.q]); len(gaps) > 0 {
			lost[e.q] = gaps
		}
	}
	return rt.report(r, lost)
}

// report calls the hooks. The reason for records that have outlived their queue's own retention is their age.
func (rt *retention) report(r *removal, lost losses) (allowed bool) {
	byReason := map[DeletionReason]map[QueueID][]Range{DeletedForAge: {}, r.why: {}}
	for q, gone := range lost {
		id := QueueID(q.Key)
		young := rt.firstUnexpired(q, r)
		for _, part := range gone {
			if part.Min < young {
				byReason[DeletedForAge][id] = append(byReason[DeletedForAge][id], Range{part.Min, min(part.Max, young)})
			}
			if part.Max > young {
				byReason[r.why][id] = append(byReason[r.why][id], Range{max(part.Min, young), part.Max})
			}
		}
	}
	for _, reason := range slices.Compact([]DeletionReason{DeletedForAge, r.why}) {
		if len(byReason[reason]) > 0 && !rt.cfg.notifyRemoved(reason, byReason[reason]) {
			return false
		}
	}
	return true
}

// firstUnexpired returns the offset from which a queue loses records for the reason of r, and not for its own retention.
func (rt *retention) firstUnexpired(q *consumequeue.Queue, r *removal) int64 {
	own := r.rules[QueueID(q.Key)].Retention
	if own <= 0 || r.why == DeletedForAge {
		return 0
	}
	young, err := rt.keptFrom(q, Rule{Retention: own}, DeletedForAge)
	if err != nil { // all count as unexpired
		return 0
	}
	return max(young, q.Readable().Min) // a sweep may have removed the old ones meanwhile
}

func (c *Config) notifyRemoved(why DeletionReason, queues map[QueueID][]Range) (allowed bool) {
	if c.RemovedRanges != nil && !c.RemovedRanges(why, queues) {
		return false
	}
	if c.Removed != nil {
		for _, call := range oneRangeEach(queues) {
			c.Removed(why, call)
		}
	}
	return true
}

// oneRangeEach divides the ranges into calls of Config.Removed, which takes one of each queue.
func oneRangeEach(queues map[QueueID][]Range) (calls []map[QueueID]Range) {
	for q, gone := range queues {
		for i, part := range gone {
			if i == len(calls) {
				calls = append(calls, make(map[QueueID]Range))
			}
			calls[i][q] = part
		}
	}
	return calls
}
