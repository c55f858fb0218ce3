package timer

import (
	"container/heap"
	"iter"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
)

// dueHeap orders a table's slots by due time, and then by origin.
type dueHeap struct {
	table   *logstate.Table
	origins *origins
	slots   []int32
}

func newDueHeap(t *logstate.Table, o *origins) dueHeap {
	h := dueHeap{t, o, make([]int32, len(t.Slots()))}
	for i := range h.slots {
		h.slots[i] = int32(i)
	}
	heap.Init(&h)
	return h
}

func (h *dueHeap) Len() int      { return len(h.slots) }
func (h *dueHeap) Swap(i, j int) { h.slots[i], h.slots[j] = h.slots[j], h.slots[i] }
func (h *dueHeap) Push(slot any) { h.slots = append(h.slots, slot.(int32)) }

func (h *dueHeap) Pop() any {
	h.slots = h.slots[:len(h.slots)-1]
	return nil // callers read slots[0] first, which saves an allocation
}

func (h *dueHeap) Less(i, j int) bool {
	a, b := h.table.Slots()[h.slots[i]], h.table.Slots()[h.slots[j]]
	return a.Due < b.Due || a.Due == b.Due && h.origins.of(a.Position) < h.origins.of(b.Position)
}

// hashIndex is a chained hash table of slots. It takes at most 8 bytes per timer; a map
// would take more than the timers themselves. Links are slots plus 1, and 0 ends a chain.
type hashIndex struct {
	heads []int32 // by bucket
	next  []int32 // by slot
}

// extend adds the slots that are new since the last call.
func (x *hashIndex) extend(slots []logstate.Entry) {
	if len(slots) >= 4*len(x.heads) {
		x.heads, x.next = make([]int32, len(slots)+1), slices.Grow(x.next[:0], len(slots))
	}
	for _, e := range slots[len(x.next):] {
		head := &x.heads[e.Hash%uint32(len(x.heads))]
		x.next = append(x.next, *head)
		*head = int32(len(x.next))
	}
}

// bucket yields the slots that may have a hash.
func (x *hashIndex) bucket(hash uint32) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		link := x.heads[hash%uint32(len(x.heads))]
		for link != 0 && yield(link-1) {
			link = x.next[link-1]
		}
	}
}
