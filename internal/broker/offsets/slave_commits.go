package offsets

import (
	"errors"
	"slices"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// A slave's table is a recent copy of its master's. Consumers commit to a slave only while
// they cannot reach the master. Such an offset is the slave's own until the master has it.
//
// Replace, on the slave, and Merge, on the master, reconcile an own offset with the
// master's by the same rule:
//
//   - If the master has since reset the queue or deleted its topic or group (moves.since),
//     the own offset is dropped.
//   - Otherwise the higher offset wins, because clocks cannot order them. No offset
//     decreases. At worst a consumer's deliberate rewind is lost.
//   - In that case a reset pending on the master also ends. The consumer must have seen
//     it, because a slave also ignores commits while a reset is pending.

// ErrFollowing reports a master-only operation on a slave's table.
var ErrFollowing = errors.New("the offset table is a slave's")

// Follow switches to the slave role, in which commits are own offsets and Replace brings
// the master's. Only a master should reset or delete: the next Replace undoes local ones.
// Follow is idempotent.
func (t *Table) Follow() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.following = true
	clear(t.unlogged)
}

// Lead switches to the master role, which is the role after Open. Own offsets become
// ordinary ones. state is the broker group's epoch, from 0 to 2^30. An older epoch is
// ignored. Lead is idempotent.
func (t *Table) Lead(state int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.following = false
	if t.unlogged == nil {
		t.unlogged = make(map[groupQueue]int64)
	}
	for at := range t.own {
		delete(t.own, at)
		t.changedLocked(at)
	}
	if state > t.state {
		t.state, t.moves.count = state, max(t.moves.count, state<<statefile.EpochShift)
		t.dirty.Store(true)
	}
}

// ownLocked marks a queue's offset as the slave's own.
func (t *Table) ownLocked(at groupQueue) {
	if !t.following {
		return
	}
	if known, own := t.own[at]; !own || known != t.moves.count {
		t.own[at] = t.moves.count
		t.changedLocked(at)
	}
}

// Own returns a sorted copy of the own offsets. Pass them to the master's
// Merge, and to Given after it responds.
func (t *Table) Own() []protocol.OwnOffset {
	t.mu.RLock()
	own := make([]protocol.OwnOffset, 0, len(t.own))
	for at, known := range t.own {
		if cell := t.cells[at]; cell != nil {
			own = append(own, protocol.OwnOffset{GroupOffset: at.with(cell.Load()), Moved: known})
		}
	}
	t.mu.RUnlock()
	slices.SortFunc(own, func(a, b protocol.OwnOffset) int { return compare(a.GroupOffset, b.GroupOffset) })
	return own
}

// Given unmarks own offsets that the master has accepted or rejected, unless they have
// changed since Own.
func (t *Table) Given(own []protocol.OwnOffset) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range own {
		at := groupQueueOf(o.GroupOffset)
		known, ok := t.own[at]
		if cell := t.cells[at]; ok && known == o.Moved && cell != nil && cell.Load() == o.Offset {
			delete(t.own, at)
			t.changedLocked(at)
		}
	}
}

// Merge applies a slave's own offsets by the rule above. It returns the offsets that
// advanced or ended a pending reset. It is idempotent and order-independent.
//
// limit returns the end of a queue, since a slave's log may have been longer. A negative
// limit means an unknown queue, which is skipped. It runs without a lock.
//
// Call Persist before responding, because the slave then forgets the offsets. On a slave,
// Merge returns ErrFollowing.
func (t *Table) Merge(own []protocol.OwnOffset, limit func(topic string, queue int) int64) (taken []protocol.GroupOffset, err error) {
	ends := make([]int64, len(own))
	for i, o := range own {
		ends[i] = limit(o.Topic, o.QueueID)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.following {
		return nil, ErrFollowing
	}
	for i, o := range own {
		at := groupQueueOf(o.GroupOffset)
		if at.queue < 0 || o.Offset < 0 || ends[i] < 0 || t.moves.since(at, o.Moved) {
			continue
		}
		_, waits := t.resets[at]
		cell := t.cellLocked(at)
		before := cell.Load()
		t.raiseLocked(at, cell, min(o.Offset, ends[i]))
		if waits {
			delete(t.resets, at)
			t.changedLocked(at)
		}
		if now := cell.Load(); waits || now != before {
			taken = append(taken, at.with(now))
		}
	}
	return taken, nil
}
