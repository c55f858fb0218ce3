package retain

import (
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// Migrations and exports read only a parent's own queues, so these hold what its lite topics hold.

const (
	// maxListed limits the held messages of a parent that are listed singly. Beyond it, the parent
	// holds all messages from the oldest one on.
	maxListed = 1 << 18
	// maxListingBytes limits the records that one call of Rules reads for that list.
	maxListingBytes = 32 << 20
)

// inParent is the place of a lite message in its parent.
type inParent struct {
	queue          int
	offset, stored int64 // stored in Unix milliseconds
}

// inGap, as a queue, stands for an offset that the cleaner has removed from its lite topic.
const inGap = -1

// listing has the places of a lite topic's messages from an offset on. It is immutable.
type listing struct {
	from   int64
	places []inParent
}

// listingKey names one of the held parts of a lite topic.
type listingKey struct {
	queue string
	part  int
}

// liteBacklog is a held part of a lite topic.
type liteBacklog struct {
	listingKey
	from, end, stored int64 // stored is the time of the first, or 0 if it is unknown
}

// parentHolds returns what the parents must hold, so that they have every message that their lite topics hold.
func (p *Policy) parentHolds(ofQueues queueHolds, liteQueues map[string][]string) queueHolds {
	st, ofParents := p.Storage.Store(), make(queueHolds)
	l := lister{store: st, next: make(map[listingKey]listing), bytesToRead: maxListingBytes}
	if known := p.listings.Load(); known != nil {
		l.known = *known
	}
	defer p.listings.Store(&l.next)
	for parent, queues := range liteQueues {
		ends := make([]int64, st.QueueCount(parent)) // first, so that the backlogs cover everything before them
		for id := range ends {
			ends[id] = st.MaxOffset(parent, id)
		}
		var backlogs []liteBacklog
		oldest := int64(math.MaxInt64)
		held := int64(0)
		span := int64(0)
		for _, queue := range queues {
			h, isHeld := ofQueues[store.QueueID{Topic: queue}]
			if !isHeld {
				continue
			}
			for part, r := range h.span().clip(st.MinOffset(queue, 0), st.MaxOffset(queue, 0)) {
				b := liteBacklog{listingKey: listingKey{queue, part}, from: r.Min, end: r.Max}
				stored, _ := st.StoreTime(queue, 0, b.from) // after an error, here and below, everything is held
				b.stored = max(stored.UnixMilli(), 0)
				backlogs = append(backlogs, b)
				oldest = min(oldest, b.stored)
				held += b.end - b.from
			}
		}
		if len(backlogs) == 0 {
			continue
		}
		for id, end := range ends {
			from, err := st.OffsetByTime(parent, id, time.UnixMilli(oldest), store.LowerBoundary)
			if err != nil {
				from = 0
			}
			holdAll := hold{from: from, unfinished: rangeFrom(from)}
			ofParents[store.QueueID{Topic: parent, ID: id}] = holdAll
			span += end - from
		}
		tolerated := held / 4 // finished messages that are not worth a list
		// An outcome must release the record of its message. held also counts gaps, so a full broker cannot rely on it.
		if p.OutcomesWait() || p.refusesSends() {
			tolerated = 0
		}
		if held > maxListed || span <= held+tolerated {
			continue
		}
		if needed, ok := l.offsets(backlogs); ok {
			for id, end := range ends {
				q := store.QueueID{Topic: parent, ID: id}
				ofParents[q] = p.listedHold(ofParents[q].from, end, needed[id])
			}
		}
	}
	return ofParents
}

// listedHold returns the hold of some offsets between from and end, and of all later ones.
func (p *Policy) listedHold(from, end int64, offsets []int64) hold {
	slices.Sort(offsets)
	listed := offsetsAndFrom(offsets, end)
	if p.Meta.KeepsUnconsumed() {
		return hold{from: from, unfinished: listed}
	}
	// Other groups have no holds, and may still read the messages in between, so those must follow the retention.
	return hold{from: from, unfinished: rangeFrom(from), keeps: listed}
}

// lister finds lite messages in their parents. It reads each record only once.
type lister struct {
	store       *store.Store
	known, next map[listingKey]listing // of the previous call of Rules, and of this one
	bytesToRead int
}

// offsets returns those of the backlogs by the parent's queue, unless some are still unknown.
func (l *lister) offsets(backlogs []liteBacklog) (needed map[int][]int64, ok bool) {
	needed, ok = make(map[int][]int64), true
	for _, b := range backlogs {
		places := l.places(b)
		l.next[b.listingKey], ok = listing{b.from, places}, ok && int64(len(places)) >= b.end-b.from
		for _, at := range places {
			if at.queue != inGap {
				needed[at.queue] = append(needed[at.queue], at.offset)
			}
		}
	}
	return needed, ok
}

// places returns those of a prefix of a backlog.
func (l *lister) places(b liteBacklog) (places []inParent) {
	known := l.known[b.listingKey]
	if i := b.from - known.from; i >= 0 && i < int64(len(known.places)) && known.places[i].stored == b.stored { // else the name may have begun again
		places = slices.Clip(known.places[i:])
	}
	next := b.from + int64(len(places))
	skipTo := func(offset int64) {
		for ; next < min(offset, b.end); next++ {
			places = append(places, inParent{queue: inGap})
		}
	}
	for next < b.end {
		units, err := l.store.Units(b.queue, 0, next, int(b.end-next))
		if err != nil || next < l.store.MinOffset(b.queue, 0) {
			return places
		}
		if len(units) == 0 {
			skipTo(b.end)
		}
		for _, u := range units {
			skipTo(u.Offset)
			l.bytesToRead -= u.Size
			if l.bytesToRead < 0 || next == b.end {
				return places
			}
			record, err := l.store.Record(u.Position)
			if err != nil {
				return places
			}
			v := message.View(record)
			places = append(places, inParent{int(v.QueueID()), v.QueueOffset(), v.StoreTime()})
			next++
		}
	}
	return places
}
