package store

import (
	"math"
	"sort"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A Rule with Within or SparseTo leaves gaps in its queue.

// allows reports whether Rule.Within lets the need have an offset.
func (e need) allows(offset int64) bool {
	i := sort.Search(len(e.within), func(i int) bool { return e.within[i].Max > offset })
	return e.within == nil || i < len(e.within) && e.within[i].Min <= offset
}

// allowed returns the parts of a range of offsets that allows accepts.
func (e need) allowed(first, end int64) (parts []Range) {
	if e.within == nil {
		return []Range{{first, end}}
	}
	for _, r := range e.within {
		part := Range{max(r.Min, first), min(r.Max, end)}
		if part.Min < part.Max {
			parts = append(parts, part)
		}
	}
	return parts
}

// withinFor returns Rule.Within, and the offsets that are too young for a deletion for a reason.
func (rt *retention) withinFor(q *consumequeue.Queue, rule Rule, why DeletionReason) ([]Range, error) {
	young, err := rt.keptFrom(q, Rule{Retention: rule.Retention}, why)
	return append(need{within: rule.Within}.allowed(0, young), Range{young, math.MaxInt64}), err
}

// gaps returns the offsets that a sweep removes from e.from on, because the need does not include them.
func (e need) gaps(upTo, floor int64) (gaps []Range) {
	add := func(first, end int64) {
		last := len(gaps) - 1
		if last >= 0 && gaps[last].Max == first {
			gaps[last].Max = end
		} else if first < end {
			gaps = append(gaps, Range{first, end})
		}
	}
	next := e.q.EachSurvivor(e.from, upTo, func(v consumequeue.Survivor) {
		if !e.includes(v.Offset) {
			add(v.Offset, v.Offset+1)
		}
	})
	for _, offset := range e.listed(next, floor) {
		add(next, offset)
		next = offset + 1
	}
	for _, part := range e.allowed(max(next, min(e.sparseTo, floor)), floor) {
		add(next, part.Min)
		next = part.Max
	}
	add(next, max(next, floor))
	return gaps
}
