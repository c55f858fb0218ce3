package store

import (
	"errors"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A replicated log may be truncated, because the next master may lack the last records of the previous one. With
// Config.Confirming, such records enter no queue or key index, so derived data never needs a rollback.
//
//	Append, Replicate   assign offsets and write the log; queues do not change
//	SetConfirmed        dispatches up to a position
//	Open                dispatches what the checkpoint covers; reads only the offsets of later records
//
// With Config.ReadSynced alone, each fsync takes the place of SetConfirmed.
//
// Until its deletion is confirmed, a topic has two sets of queues. Those in the table assign offsets. Those in
// appender.mu.drops receive the records from before the deletion.

// confirmBytes is how much of the log is dispatched at a time.
const confirmBytes = 256 << 10

// SetConfirmed declares that no record up to position will be truncated. With Config.Confirming, it
// returns when those records are readable by offset and by key, and may read from disk. Without it,
// or for a confirmed position, it does nothing. A position beyond the log means its end.
//
// Errors: [ErrClosed]. [ErrDamaged] and file system errors also fence the store.
func (s *Store) SetConfirmed(position int64) error {
	if !s.cfg.Confirming {
		return nil
	}
	return s.dispatcher.dispatchUpTo(position)
}

// dispatchSynced makes the synced records readable if they waited for that.
func (d *dispatcher) dispatchSynced() error {
	if !d.cfg.dispatchesAfterSync() {
		return nil
	}
	return d.dispatchUpTo(d.log.Synced())
}

func (d *dispatcher) dispatchUpTo(position int64) error {
	if position <= d.dispatched.Load() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.ended {
		return ErrClosed
	}
	defer d.dispatching.Store(0)
	position = min(position, d.log.Written())
	for d.dispatched.Load() < position {
		b, err := d.log.ReadFrom(d.dispatched.Load()+1, confirmBytes)
		if err != nil {
			return d.health.fence(err)
		}
		for i, rec := range b.Records {
			at := b.First + int64(i)
			if at > position {
				break
			}
			d.dispatching.Store(at)
			r, err := slotOf(d.log.Dir, at, rec)
			if err == nil {
				err = d.confirmRecord(r, at, rec)
			}
			if err != nil {
				return d.health.fence(err)
			}
			d.dispatched.Store(at)
		}
	}
	if d.checkpointWanted() {
		d.signals.wakeFlusher() // it schedules the checkpoint
	}
	return nil
}

// readable returns the last position that may be in a queue.
func (d *dispatcher) readable() int64 {
	current := d.dispatching.Load() // first: it is reset after dispatched has advanced
	return max(current, d.dispatched.Load())
}

// stop waits for a dispatch in progress and refuses later ones.
func (d *dispatcher) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.ended = true
}

// queueBefore returns the queue of the record at a position. A later topic deletion may have
// removed that queue from the table.
func (d *dispatcher) queueBefore(key consumequeue.Key, position int64) *consumequeue.Queue {
	if d.dropped.Load() > position {
		return d.queueBeforeDrop(key, position)
	}
	return d.queues.Ensure(key.Topic, key.ID)
}

// unconfirmed reads the records that are not yet dispatched.
func (d *dispatcher) unconfirmed(yield func(slot, int64)) error {
	if !d.cfg.defersDispatch() {
		return nil
	}
	return d.log.Scan(d.dispatched.Load()+1, d.log.Written(), func(e commitlog.Entry) error {
		r, err := slotOf(e.File.Path, e.Position, e.Record)
		if err == nil {
			yield(r, e.Position)
		}
		return err
	})
}

func (d *dispatcher) dispatchReceived(b *receivedBatch) error {
	d.mu.Lock() // for its buffer; no dispatch is concurrent
	defer d.mu.Unlock()
	var errs error
	for i, r := range b.slots {
		errs = errors.Join(errs, d.confirmRecord(r, b.First+int64(i), b.Records[i]))
	}
	return errs
}
