package store

import (
	"time"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Assigned returns the last position assigned to an append. It exceeds Positions.Written while
// appends wait for the disk.
func (s *Store) Assigned() int64 { return s.appender.assigned() }

func (a *appender) assigned() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.next - 1
}

// NextOffset returns the offset that the next record appended to a queue gets, or 0 for an unknown
// queue. It exceeds MaxOffset while records await their write, dispatch or confirmation.
func (s *Store) NextOffset(topic string, queueID int) int64 {
	return s.appender.nextOffset(topic, queueID)
}

func (a *appender) nextOffset(topic string, queueID int) int64 {
	q := a.queues.Find(topic, queueID)
	if q == nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if q.Dropped {
		return 0
	}
	return q.Next
}

// assignLocked assigns the batch's position and queue offsets. q is nil if the queue did not exist at the lookup.
func (a *appender) assignLocked(b *Batch, q *consumequeue.Queue, millis int64) Appended {
	a.mu.storeTime = max(a.mu.storeTime, millis)
	b.position, b.storeTime = a.mu.next, a.mu.storeTime
	a.mu.next += int64(len(b.records))
	if b.drop {
		a.dropLocked(b.topic, b.position)
		return Appended{Position: b.position, StoreTime: time.UnixMilli(b.storeTime)}
	}
	if q == nil || q.Dropped {
		q = a.queues.Ensure(b.topic, int(b.queueID))
	}
	b.queue, b.offset = q, q.Next
	q.Next += int64(len(b.records) - b.silent)
	if len(b.light) > 0 {
		a.assignLightLocked(b)
	}
	result := Appended{QueueOffset: b.offset, Position: b.position, StoreTime: time.UnixMilli(b.storeTime)}
	if b.counter != nil {
		b.number = b.counter.Add(1) - 1
	}
	if b.records[0].silent {
		result.QueueOffset = b.number
	}
	return result
}

// assignStoredLocked advances the next offsets past a stored, undispatched record. Open calls it without the lock.
func (a *appender) assignStoredLocked(r slot, position int64) {
	switch {
	case r.kind == slotDrop:
		a.dropLocked(r.key.Topic, position)
	case !r.silent:
		a.queues.Ensure(r.key.Topic, r.key.ID).Next = r.offset + 1
		for _, at := range r.light {
			a.queues.Ensure(at.key.Topic, 0).Next = at.offset + 1
		}
	case r.compacts(): // a later deletion must find the queue that the entry is dispatched to
		a.queues.Ensure(r.key.Topic, r.key.ID)
		for _, s := range r.sharers {
			a.queues.Ensure(s.key.Topic, s.key.ID)
		}
	}
}

// resumeOffsets sets each queue's next offset from the log, after a recovery or a repair. No append may run.
func (a *appender) resumeOffsets() error {
	type place struct {
		slot
		position int64
	}
	var behind []place
	if err := a.dispatcher.unconfirmed(func(r slot, at int64) { behind = append(behind, place{r, at}) }); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.mu.drops) > 0 {
		a.undoDropsLocked(a.dispatcher.dispatched.Load())
	}
	for _, q := range a.queues.All() {
		q.Next = q.Bounds().Max
	}
	for _, p := range behind {
		a.assignStoredLocked(p.slot, p.position)
	}
	return nil
}

// lastStoreTime returns the last assigned store time, in milliseconds.
func (a *appender) lastStoreTime() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.storeTime
}

// nextLocked returns the next offset of every queue, and the next position.
func (a *appender) nextLocked() (offsets map[consumequeue.Key]int64, position int64) {
	offsets = make(map[consumequeue.Key]int64)
	for _, q := range a.queues.All() {
		offsets[q.Key] = q.Next
	}
	return offsets, a.mu.next
}

// freeze stops the assignment of positions until thaw. The caller must not block in between.
func (a *appender) freeze() { a.mu.Lock() }
func (a *appender) thaw()   { a.mu.Unlock() }
