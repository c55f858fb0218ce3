package pop

import (
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// window is what a pulling consumer reports with a commit.
type window struct {
	*protocol.Window
	from int64 // the committed offset
	// stored describes the messages of Unfinished. One that is missing has been deleted.
	stored map[int64]storedMessage
}

// storedMessage is what an entry needs from the record of its message.
type storedMessage struct {
	pin            int64
	reconsumeTimes int32 // its failures before it was stored in this queue
}

// oldState is a copy of the state of a queue, which a window is merged into.
type oldState struct {
	owner     owner // ownedByPops or ownedByPulls: who has made the entries
	committed int64
	next      int64
	entries   []entry // the open ones, by offset
}

// isPopped reports whether a consumer may hold a receipt for an entry. Only that consumer decides its outcome.
func (old oldState) isPopped(e entry, now int64) bool {
	return old.owner == ownedByPops && e.deadline > now
}

// unfinished returns the entries whose failures and deadline the window decides, by offset, as they are
// before the merge. It omits a message that another member has finished or has popped.
func (old oldState) unfinished(w window, now int64) (entries []entry) {
	for _, offset := range slices.Sorted(maps.Keys(w.Unfinished)) {
		slot, isOpen := slices.BinarySearchFunc(old.entries, offset, compareOffset)
		switch {
		case offset >= old.next:
			entries = append(entries, entry{offset: offset})
		case isOpen && !old.isPopped(old.entries[slot], now):
			entries = append(entries, old.entries[slot])
		}
	}
	return entries
}

// mergeWindow returns the change, without its key and attempt, after which a message is finished if the state or
// the window has it as finished. A popped message stays with its consumer, unless the commit has passed it.
// Failures never decrease. isNew is false if the change is not worth a record. now is in Unix milliseconds.
func mergeWindow(old oldState, w window, now int64) (c change, isNew bool) {
	c = change{floor: w.from, next: max(old.next, w.End)}
	for _, e := range old.entries {
		_, isUnfinished := w.Unfinished[e.offset]
		isInWindow := w.from <= e.offset && e.offset < w.End
		if isInWindow && !isUnfinished && !old.isPopped(e, now) {
			c.closed = append(c.closed, e.offset)
		}
	}
	isNew = c.next > old.next || w.from > old.committed || len(c.closed) > 0
	for _, e := range old.unfinished(w, now) {
		stored, isStored := w.stored[e.offset]
		if !isStored {
			continue
		}
		failures := max(e.failures(now), w.Unfinished[e.offset]-stored.reconsumeTimes)
		deadline := min(max(now, w.Due[e.offset].UnixMilli()), now+protocol.MaxRetryWait.Milliseconds())
		waits := deadline > now || e.deadline > now
		changesEntry := failures != e.deliveries || waits || e.final()
		isNew = isNew || changesEntry
		c.leased = append(c.leased, entry{offset: e.offset, pin: stored.pin, popTime: e.popTime,
			deadline: deadline, deliveries: failures, changed: deadline > now, replaced: e.replaced})
	}
	return c, isNew
}
