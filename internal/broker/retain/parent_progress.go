package retain

import (
	"slices"
	"sort"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// parentProgress is what a group has finished in a parent's own queues.
type parentProgress struct {
	store   *store.Store
	next    map[int32]int64    // by queue of the parent: the earlier messages are finished, or waiting
	waiting map[string][]int64 // by lite topic: the offsets there of popped, unfinished messages
}

func (p *Policy) progressInParent(group, parent string) parentProgress {
	pp := parentProgress{store: p.Storage.Store(), next: make(map[int32]int64), waiting: make(map[string][]int64)}
	for id := range pp.store.QueueCount(parent) {
		next := p.Queue(progress.Scope{Group: group}, parent, id).Next()
		end, popped := p.Pops.Sparse(pop.Key{Group: group, Topic: parent, Queue: id}, next)
		isMostlyFinished := end-next > 2*int64(len(popped)) // else a list is not worth its reads
		if isMostlyFinished && pp.listWaiting(store.QueueID{Topic: parent, ID: id}, popped) {
			next = end
		}
		pp.next[int32(id)] = next
	}
	return pp
}

// read returns the first stored message of a queue from an offset on, as it is in its parent, or nil if there is none.
func (pp parentProgress) read(q store.QueueID, offset int64) (message.View, error) {
	units, err := pp.store.Units(q.Topic, q.ID, offset, 1)
	switch {
	case err != nil:
		return nil, err
	case len(units) > 0:
		return pp.store.Record(units[0].Position)
	case offset < pp.store.MinOffset(q.Topic, q.ID): // deleted meanwhile, and later ones may exist
		return nil, store.ErrNoRecord
	}
	return nil, nil
}

// listWaiting adds some messages of a parent's queue to waiting, and reports whether it could read all.
func (pp parentProgress) listWaiting(q store.QueueID, offsets []int64) bool {
	bytesToRead := maxListingBytes
	for _, offset := range offsets {
		v, _ := pp.read(q, offset)
		bytesToRead -= len(v)
		if v == nil || bytesToRead < 0 {
			return false
		}
		for place, at := range placesOf(v) {
			if lite.IsQueue(place.Topic) {
				pp.waiting[place.Topic] = append(pp.waiting[place.Topic], at)
			}
		}
	}
	return true
}

// narrow removes from the reader of a lite topic what its group has finished in the parent.
func (pp parentProgress) narrow(r reader) reader {
	if r.lag == 0 {
		return r
	}
	first, end := max(r.next, pp.store.MinOffset(r.queue.Topic, 0)), pp.store.MaxOffset(r.queue.Topic, 0)
	unread := pp.firstUnread(r.queue, first, end)
	if unread == first {
		return r
	}
	waiting := rangesOf(slices.Sorted(slices.Values(pp.waiting[r.queue.Topic]))).clip(first, unread)
	r.next = unread
	r.listedTo = unread
	r.lag = waiting.count() + end - unread
	if len(waiting) > 0 {
		r.next = waiting[0].Min
		r.keeps = waiting.union(rangeFrom(unread))
	}
	return r
}

// firstUnread returns the first offset of a lite topic, from first to end, whose message is not below next. The
// messages of a name are in one queue of the parent until its number of queues changes, so it searches each such run.
func (pp parentProgress) firstUnread(q store.QueueID, first, end int64) int64 {
	for first < end {
		head, err := pp.read(q, first)
		switch {
		case err != nil:
			return first
		case head == nil:
			return end
		}
		queue := head.QueueID()
		endsRun := func(i int) bool {
			v, err := pp.read(q, first+int64(i))
			return err != nil || v == nil || v.QueueID() != queue || v.QueueOffset() >= pp.next[queue]
		}
		n := int(end - first)
		switch {
		case head.QueueOffset() >= pp.next[queue]:
			return first
		case !endsRun(n - 1):
			return end
		}
		first += int64(max(sort.Search(n, endsRun), 1))
	}
	return end
}
