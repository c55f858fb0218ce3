package store

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// dispatcher derives consume-queue entries and key-index entries from the log, in log
// order. It has three sources:
//
//	dispatchBatch    a local append, so that acknowledged records are readable at once
//	confirmRecord    a record that was confirmed or synced, or received from a master
//	dispatchRecord   replay from the checkpoint, when the store opens
type dispatcher struct {
	base
	dropWritten      func(position int64)                                           // hook: appender.dropWritten
	queueBeforeDrop  func(key consumequeue.Key, position int64) *consumequeue.Queue // hook: appender.queueBeforeDrop
	checkpointWanted func() bool                                                    // hook: checkpointer.wanted

	dispatched atomic.Int64 // records up to this position are in their queues
	// dispatching is the position that dispatchUpTo is putting into its queues, or 0. A reader may already have its record.
	dispatching atomic.Int64
	// No checkpoint is written for a position before any of these three. 0 means none.
	dropped     atomic.Int64 // position of the last topic deletion, or a later one
	compactedAt atomic.Int64 // position of the last change to any queue's survivors
	sweptAt     atomic.Int64 // position of the last sweep
	carried     atomic.Bool  // a queue that is not compacted has had survivors or a sweep

	live     bool // false while Open replays, which calls no callbacks
	replayed struct {
		hashes []uint32
		gone   int64 // position of the last lost entry whose queue is unknown
	}
	mu struct { // serializes the dispatch of confirmed, synced and replicated records
		sync.Mutex
		hashes []uint32
		ended  bool // the store is closing
	}
}

// dispatch is the step that all three sources share. Every log entry outside a plain batch passes through it,
// including those that enter no queue; q may be nil for these. With anyStart, an empty queue may begin at any offset.
func (d *dispatcher) dispatch(q *consumequeue.Queue, r *slot, anyStart bool) error {
	if d.cfg.StateChanged != nil && d.live {
		r.report(d.cfg.StateChanged)
	}
	if r.compacts() || r.compacted && !q.IsCompacted() {
		d.dispatchCompaction(q, r, anyStart)
	}
	if r.silent {
		return nil
	}
	u := r.unit
	if r.key.Topic == message.ScheduleTopic && r.kind != slotLost {
		u.Tags = d.dueAt(r.key.ID, r.time)
	}
	var skipErr error
	if isLight(r.key) {
		skipErr = q.SkipTo(d.extents, r.offset, u.Position, anyStart)
	}
	err := cmp.Or(q.Place(d.extents, r.offset, u, anyStart), skipErr)
	if d.cfg.Arrived != nil && !errors.Is(err, ErrDamaged) && d.live {
		d.cfg.Arrived(q.Key.Topic, q.Key.ID, r.offset, u.Tags)
	}
	return err
}

// endsBefore reports whether the queue holds records, all of them before a position.
func (d *dispatcher) endsBefore(q *consumequeue.Queue, position int64) bool {
	v := q.View()
	if v.Min == v.Max() {
		return v.Max() > 0
	}
	units, err := v.Units(d.extents, v.Max()-1)
	return err == nil && consumequeue.UnitAt(units, 0).Position < position
}

// dispatchBatch dispatches a batch that was just written. It continues after an error,
// because the entry is still readable from memory.
func (d *dispatcher) dispatchBatch(b *Batch) error {
	if b.drop {
		d.dropWritten(b.position)
	}
	if d.indexBatch(b) { // first, so that an announced record can be found by key
		d.signals.wakeJanitor()
	}
	if b.isPlain() {
		return d.dispatchPlain(b)
	}
	var errs error
	r := slot{key: consumequeue.Key{Topic: b.topic, ID: int(b.queueID)}, offset: b.offset, time: b.storeTime}
	if b.drop {
		r.kind = slotDrop
	}
	light := b.light
	for i, rec := range b.records {
		if b.compacts != nil {
			entry, err := compactionSlot(d.log.Dir, b.position+int64(i), b.buf[rec.at:rec.at+rec.size])
			errs = errors.Join(errs, err, d.dispatch(b.compacts[entry.key], &entry, false))
			for _, s := range entry.sharers {
				errs = errors.Join(errs, d.dispatch(b.compacts[s.key], &s, false))
			}
			continue
		}
		r.unit = consumequeue.Unit{Position: b.position + int64(i), Size: int32(rec.size), Tags: rec.tags}
		r.silent = rec.silent
		r.state = nil
		r.compacted = rec.compacted
		if rec.state {
			r.state = b.buf[rec.at : rec.at+rec.size]
		}
		if err := d.dispatch(b.queue, &r, false); err != nil {
			errs = errors.Join(errs, err)
		}
		for _, t := range light[:rec.light] {
			l := r.inLightQueue(place{t.queue.Key, t.offset})
			errs = errors.Join(errs, d.dispatch(t.queue, &l, false))
		}
		light = light[rec.light:]
		if !r.silent {
			r.offset++
		}
	}
	return errs
}

// dispatchPlain is dispatch for all records of a plain batch. They become readable together, so
// that a woken reader finds them all.
func (d *dispatcher) dispatchPlain(b *Batch) (err error) {
	q := b.queue
	q.Mu.Lock()
	for i, rec := range b.records {
		u := consumequeue.Unit{Position: b.position + int64(i), Size: int32(rec.size), Tags: rec.tags}
		if failed := q.PlaceLocked(d.extents, b.offset+int64(i), u, false); err == nil {
			err = failed
		}
	}
	q.Mu.Unlock()
	if d.cfg.Arrived == nil || !d.live || errors.Is(err, ErrDamaged) {
		return err
	}
	for i, rec := range b.records {
		if !d.cfg.MergeArrivals || i == len(b.records)-1 || b.records[i+1].tags != rec.tags {
			d.cfg.Arrived(q.Key.Topic, q.Key.ID, b.offset+int64(i), rec.tags)
		}
	}
	return err
}

// confirmRecord dispatches a record whose queue offset is already assigned. The caller holds dispatcher.mu.
func (d *dispatcher) confirmRecord(r slot, position int64, rec []byte) error {
	var q *consumequeue.Queue
	switch {
	case r.kind == slotDrop:
		d.dropWritten(position)
		if d.cfg.Dropped != nil {
			d.cfg.Dropped(r.key.Topic, position)
		}
	case r.sweep != nil || r.kind == slotAlias:
		q = d.queueBefore(r.key, position)
	case r.isIndexed():
		d.mu.hashes = r.appendHashes(d.mu.hashes[:0], rec)
		if d.index.Add(position, r.time, d.mu.hashes) {
			d.signals.wakeJanitor()
		}
		q = d.queueBefore(r.key, position)
	}
	err := d.dispatch(q, &r, d.log.First() > 1)
	for _, at := range r.light {
		l := r.inLightQueue(at)
		err = errors.Join(err, d.dispatch(d.queueBefore(at.key, position), &l, d.log.First() > 1))
	}
	for _, s := range r.sharers {
		err = errors.Join(err, d.dispatch(d.queueBefore(s.key, position), &s, d.log.First() > 1))
	}
	return err
}

// dispatchRecord replays a log entry. It fails when the entry contradicts its position
// or its queue, and then indexes nothing.
func (d *dispatcher) dispatchRecord(e commitlog.Entry) error {
	r, err := slotOf(e.File.Path, e.Position, e.Record)
	var q *consumequeue.Queue
	switch {
	case err != nil:
		return err
	case r.kind == slotDrop:
		d.replayDrop(r.key.Topic, e.Position)
	case r.silent && r.kind == slotLost:
		d.replayed.gone = e.Position
	case r.compacts():
		q = d.queues.Ensure(r.key.Topic, r.key.ID)
	case !r.silent:
		q = d.replayedQueue(r.key, r.offset)
	}
	err = d.dispatch(q, &r, d.log.First() > 1)
	for _, s := range r.sharers {
		err = errors.Join(err, d.dispatch(d.queues.Ensure(s.key.Topic, s.key.ID), &s, d.log.First() > 1))
	}
	if err != nil || !r.isIndexed() {
		return err
	}
	for _, at := range r.light {
		l := r.inLightQueue(at)
		if err := d.dispatch(d.replayedQueue(at.key, at.offset), &l, d.log.First() > 1); err != nil {
			return err
		}
	}
	d.indexRecord(r, e.Record)
	return nil
}

// replayedQueue returns the queue for a replayed record of the given offset. If a salvage has lost the record of a
// topic's deletion, only a later message at offset 0 reveals the deletion. Without one, the old queues return.
func (d *dispatcher) replayedQueue(key consumequeue.Key, offset int64) *consumequeue.Queue {
	q := d.queues.Ensure(key.Topic, key.ID)
	if offset == 0 && d.replayed.gone > 0 && d.endsBefore(q, d.replayed.gone) {
		// The queue restarts, so the lost entry was the deletion of its topic.
		d.replayDrop(key.Topic, d.replayed.gone)
		q = d.queues.Ensure(key.Topic, key.ID)
	}
	return q
}

// dueAt is when a delayed record is due, in milliseconds. Java: ScheduleMessageService.computeDeliverTimestamp.
func (d *dispatcher) dueAt(queueID int, storeTime int64) int64 {
	delay := message.LevelDelay(d.cfg.DelayLevels, queueID+1)
	return storeTime + int64((delay+time.Millisecond-1)/time.Millisecond)
}

// dispatchCompaction applies a copy, a sweep, or the flag of a compacted record. trimmed
// means that the log may lack the beginning of the queue.
func (d *dispatcher) dispatchCompaction(q *consumequeue.Queue, r *slot, trimmed bool) {
	d.compactedAt.Store(r.unit.Position) // first: see checkpointer.fill
	if r.sweep != nil {
		d.sweptAt.Store(r.unit.Position) // first: see retention.limitByCompacted
		if d.live {
			defer d.signals.wakeJanitor()
		}
	}
	q.Mu.Lock()
	defer q.Mu.Unlock()
	if keyed := q.CompactLocked(r.copy, r.sweep, r.unit.Position, r.compacted, trimmed); !keyed {
		d.carried.Store(true)
	}
}

func (d *dispatcher) compactedQueues() (list []*consumequeue.Queue) {
	if d.compactedAt.Load() == 0 {
		return nil
	}
	for _, q := range d.queues.All() {
		if q.IsCompacted() {
			list = append(list, q)
		}
	}
	return list
}

// replayDrop drops a topic while the store opens.
func (d *dispatcher) replayDrop(topic string, position int64) {
	d.dropped.Store(max(position, d.dropped.Load()))
	d.queues.Free(d.queues.Drop(topic))
}
