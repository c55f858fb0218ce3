package retain

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A reader keeps only some ranges of its queue if the directory is no longer durable, if its
// subscription has expired, or if its topic has a maximum age. See docs/internals/durable.md.

// durableScan is the durable messages in a part of a queue. It is immutable.
type durableScan struct {
	origin    scanOrigin
	until     time.Time // of the metadata.DurableMark
	from, end int64
	last      int64 // position of the message before end. A light queue has no incarnation.
	found     ranges
}

// possible returns the offsets that are durable or have not been read.
func (s durableScan) possible() ranges { return s.found.union(rangeFrom(s.end)) }

func (p *Policy) lastDurableScan(q store.QueueID) durableScan {
	if known := p.durableScans.Load(); known != nil {
		return (*known)[q]
	}
	return durableScan{}
}

// scanDurable finds the durable messages of a queue from an offset on. It reads only the messages
// that were stored without Durable, and that the last scan has not read. It ends at an error.
func (p *Policy) scanDurable(q store.QueueID, from int64) durableScan {
	st := p.Storage.Store()
	from = max(from, st.MinOffset(q.Topic, q.ID))
	end := st.MaxOffset(q.Topic, q.ID)
	s := durableScan{origin: p.originOf(st, q), until: p.Meta.Mark.Until(), from: from, end: from}
	if from >= end || s.until.IsZero() {
		return s
	}
	known := p.lastDurableScan(q)
	continues := known.origin == s.origin && known.until.Equal(s.until) && known.from <= from && from < known.end
	if continues && known.last > 0 && known.last == positionAt(st, q, known.end-1) {
		s.end, s.found = known.end, known.found.clip(from, known.end)
	} else {
		later, err := st.OffsetByTime(q.Topic, q.ID, s.until.Add(time.Millisecond), store.LowerBoundary)
		if err != nil {
			return s
		}
		s.end = max(from, later)
		s.found = rangeFrom(from).clip(from, endOfStored(st, q, from, s.end))
	}
	for s.end < end && p.Env.Tasks.Context().Err() == nil {
		got, err := st.Get(store.GetRequest{Topic: q.Topic, QueueID: q.ID, Offset: s.end, MaxMessages: 1024, MaxBytes: 1 << 20})
		if err != nil || got.Next <= s.end {
			break
		}
		for _, record := range got.Records {
			if p.Meta.Mark.Covers(record) {
				offset := offsetIn(q, record)
				s.found = s.found.plus(store.Range{Min: offset, Max: offset + 1})
			}
		}
		s.end = got.Next
	}
	s.last = positionAt(st, q, s.end-1)
	return s
}

func offsetIn(q store.QueueID, v message.View) int64 {
	if offset, ok := v.LightOffset(q.Topic); ok {
		return offset
	}
	return v.QueueOffset()
}

// positionAt returns the position of a stored message, or 0.
func positionAt(st *store.Store, q store.QueueID, offset int64) int64 {
	units, _ := st.Units(q.Topic, q.ID, offset, 1) // the scan then starts again
	if len(units) == 0 {
		return 0
	}
	return units[0].Position
}

// endOfStored returns the end of a range of offsets without the gap at its end.
func endOfStored(st *store.Store, q store.QueueID, first, end int64) int64 {
	return first + int64(sort.Search(int(end-first), func(i int) bool {
		offset := max(first+int64(i), st.MinOffset(q.Topic, q.ID))
		units, err := st.Units(q.Topic, q.ID, offset, 1)
		deletedMeanwhile := offset < st.MinOffset(q.Topic, q.ID)
		return err == nil && !deletedMeanwhile && (len(units) == 0 || units[0].Offset >= end)
	}))
}

// keepsOnlyDurable reports whether the config would not keep a reader's messages.
func (p *Policy) keepsOnlyDurable(r reader) bool {
	configured := p.Meta.KeepsNewMessages() && r.group != "" && r.expiredAt.IsZero()
	return p.Meta.Mark.Partial() && !r.expired && !configured
}

// restricted applies restrict to readers. It scans each queue once.
func (p *Policy) restricted(readers iter.Seq[reader]) iter.Seq[reader] {
	scans := make(map[store.QueueID]durableScan)
	if p.Meta.Mark.Partial() {
		list := slices.SortedFunc(readers, func(a, b reader) int { return cmp.Compare(a.next, b.next) })
		for _, r := range list {
			_, scanned := scans[r.queue]
			if !scanned && p.keepsOnlyDurable(r) {
				scans[r.queue] = p.scanDurable(r.queue, r.next)
			}
		}
		readers = slices.Values(list)
	}
	p.durableScans.Store(&scans)
	return func(yield func(reader) bool) {
		for r := range readers {
			if !yield(p.restrict(r, scans[r.queue])) {
				return
			}
		}
	}
}

// restrict limits what a reader keeps to durable messages, to those from before its subscription
// expired, and to those that are popped or within the maximum age, as far as each applies.
func (p *Policy) restrict(r reader, scan durableScan) reader {
	onlyDurable, maxAge := p.keepsOnlyDurable(r), p.Meta.MaxAge(r.queue.Topic)
	if r.expired || !onlyDurable && r.expiredAt.IsZero() && maxAge == 0 {
		return r
	}
	st, q := p.Storage.Store(), r.queue
	kept, end := rangeFrom(0), int64(math.MaxInt64)
	if onlyDurable {
		kept = scan.possible()
	}
	if r.keeps != nil {
		kept = kept.intersect(r.keeps)
		r.keeps = nil
	}
	if !r.expiredAt.IsZero() {
		if later, err := st.OffsetByTime(q.Topic, q.ID, r.expiredAt.Add(time.Millisecond), store.LowerBoundary); err == nil {
			end = endOfStored(st, q, min(r.next, later), later)
		}
	}
	first := max(r.next, st.MinOffset(q.Topic, q.ID))
	var popped ranges
	if maxAge > 0 && r.lag > 0 {
		young, _ := st.OffsetByTime(q.Topic, q.ID, time.Now().Add(-maxAge), store.LowerBoundary) // 0 after an error
		popped = p.unfinished(pop.Key{Group: r.group, Topic: q.Topic, Queue: q.ID}, first, min(young, end))
		first = max(first, young)
	}
	for _, part := range popped {
		r.keeps = append(r.keeps, kept.clip(part.Min, part.Max)...)
	}
	r.overAge = min(r.keeps.count(), r.lag)
	r.keeps = r.keeps.union(kept.clip(first, end))
	r.expired = len(r.keeps) == 0
	stored := r.keeps.clip(0, st.MaxOffset(q.Topic, q.ID))
	r.lag = min(r.lag, stored.count())
	if r.listed != nil {
		r.lag = min(r.lag, r.listed.intersect(stored).count())
	}
	return r
}

// keepsAny reports whether a reader that readers has not yielded keeps a stored message.
func (p *Policy) keepsAny(r reader) bool {
	if r.expired || r.lag == 0 || !p.Meta.KeepsUnconsumed() {
		return false
	}
	return p.restrict(r, p.scanDurable(r.queue, r.next)).lag > 0
}

// hasDurable reports whether a queue may have a durable message from an offset on.
func (p *Policy) hasDurable(q store.QueueID, from int64) bool {
	end := p.Storage.Store().MaxOffset(q.Topic, q.ID)
	return p.Meta.Mark.Any() && len(p.scanDurable(q, from).possible().clip(0, end)) > 0
}

// StoresDurable is the tracker's hook HasDurable. It reads no message that all subscriptions have finished.
func (p *Policy) StoresDurable(q store.QueueID) bool {
	st, known := p.Storage.Store(), p.lastDurableScan(q)
	oldest, err := st.StoreTime(q.Topic, q.ID, st.MinOffset(q.Topic, q.ID))
	if err == nil && !oldest.After(p.Meta.Mark.Until()) {
		return true
	}
	return p.hasDurable(q, known.from)
}

// KeepsDurable reports whether any queue keeps a durable message.
func (p *Policy) KeepsDurable() bool {
	return p.KeepsDurableIn(func(store.QueueID) bool { return true })
}

// KeepsDurableIn is KeepsDurable for the matching queues.
func (p *Policy) KeepsDurableIn(matches func(store.QueueID) bool) bool {
	if !p.Meta.Mark.Any() {
		return false
	}
	for r := range p.readers() {
		if matches(r.queue) && !r.expired && r.lag > 0 && p.hasDurable(r.queue, r.next) {
			return true
		}
	}
	return false
}
