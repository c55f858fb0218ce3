package metrics

import (
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// bounds are the inclusive upper bounds of the buckets. They include those of RocketMQ's
// putMessageDistributeTime.
var bounds = [...]time.Duration{
	10 * time.Microsecond, 25 * time.Microsecond, 50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 3 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2 * time.Second, 3 * time.Second, 4 * time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute,
}

// Histogram counts durations in fixed buckets. The zero value is empty.
type Histogram struct {
	sum, max atomic.Int64
	counts   [len(bounds) + 1]atomic.Int64
}

// Observe adds a duration. It does not allocate or block.
func (h *Histogram) Observe(d time.Duration) {
	d = max(d, 0)
	i := 0
	for i < len(bounds) && d > bounds[i] {
		i++
	}
	for old := h.max.Load(); int64(d) > old && !h.max.CompareAndSwap(old, int64(d)); {
		old = h.max.Load()
	}
	h.sum.Add(int64(d))
	h.counts[i].Add(1)
}

// Distribution is a snapshot of a Histogram. pocketmq.Histogram documents the fields.
type Distribution struct {
	Count    int64
	Sum, Max time.Duration
	Bounds   []time.Duration
	Counts   []int64
}

// Snapshot returns the current counts. Sum and Max may include running observations.
func (h *Histogram) Snapshot() Distribution {
	d := Distribution{Bounds: slices.Clone(bounds[:]), Counts: make([]int64, len(h.counts))}
	for i := range h.counts {
		d.Counts[i] = h.counts[i].Load()
		d.Count += d.Counts[i]
	}
	d.Sum, d.Max = time.Duration(h.sum.Load()), time.Duration(h.max.Load())
	return d
}

// Mean returns the average, or 0 without observations.
func (d Distribution) Mean() time.Duration { return d.Sum / time.Duration(max(d.Count, 1)) }

// AtMost returns the number of observations in the buckets that end by limit.
func (d Distribution) AtMost(limit time.Duration) (n int64) {
	for i, bound := range d.Bounds {
		if bound <= limit {
			n += d.Counts[i]
		}
	}
	return n
}

// Quantile returns an upper bound of the q-quantile: the end of its bucket, or Max if
// that is lower.
func (d Distribution) Quantile(q float64) time.Duration {
	rank := max(int64(math.Ceil(q*float64(d.Count))), 1)
	for i, bound := range d.Bounds {
		rank -= d.Counts[i]
		if rank <= 0 {
			return min(bound, d.Max)
		}
	}
	return d.Max
}
