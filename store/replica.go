package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// Replicate appends a batch from another store's [Store.ReadLog], with the same positions, queue
// offsets, store times and epoch. It returns when the records are written or, with Config.SyncFlush,
// synced. They are dispatched like appended records. A store that replicates must not also call Append.
//
// It writes nothing of a batch that it refuses. Errors: [ErrNoRecord] unless the batch directly follows
// the last record; [ErrOldEpoch] if its epoch is older than the log's; [ErrDamaged] for a record that
// is invalid at its position or whose offset is not the next in its queue; those of [Store.Append].
func (s *Store) Replicate(ctx context.Context, b LogBatch) error {
	if len(b.Records) == 0 {
		return fmt.Errorf("store: replicate an empty batch: %w", ErrBadBatch)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	r, err := received(b)
	if err != nil {
		return fmt.Errorf("store: %s: replicate: %w", s.cfg.Dir, err)
	}
	if s.backpressure.on.Load() {
		if err := s.awaitRoom(ctx); err != nil {
			return err
		}
	}
	// Its positions are given out before its turn comes, so it takes the turn.
	write := func(freeing int64) error {
		return s.aloneFreeing(context.WithoutCancel(ctx), freeing, func() error { return s.giveOutReceivedLocked(r) }, func() error { return s.writeReceived(r) })
	}
	if err = write(0); s.cfg.ReplicateInReserve && errors.Is(err, ErrDiskFull) && r.freeingBytes() > 0 {
		err = s.WithReserve(func() error {
			s.repairInReserve(ctx.Done())
			return write(r.freeingBytes())
		})
	}
	if err != nil || !s.cfg.SyncFlush {
		return err
	}
	return s.Sync(ctx)
}

// receivedBatch is a batch of another store that was looked at.
type receivedBatch struct {
	LogBatch
	slots []slot
	time  int64 // store time of the last record
}

// freeingBytes returns the size of a batch that adds no message to a queue, or else 0. The master
// may need its acknowledgement to delete files.
func (b *receivedBatch) freeingBytes() (bytes int64) {
	for i, r := range b.slots {
		if !r.silent && !r.drop {
			return 0
		}
		bytes += int64(len(b.Records[i]))
	}
	return bytes
}

func received(b LogBatch) (*receivedBatch, error) {
	r := &receivedBatch{LogBatch: b, slots: make([]slot, len(b.Records))}
	for i, rec := range b.Records {
		at := b.First + int64(i)
		if !plausible(rec) || isHeader(rec) {
			return nil, damagef("received", at, "the entry is not a record")
		}
		place, err := slotOf("received", at, rec)
		if err != nil {
			return nil, err
		}
		if place.isMessage() {
			if err := messageOf(rec).CheckBody(); err != nil {
				return nil, damagef("received", at, "%v", err)
			}
		}
		r.slots[i], r.time = place, max(r.time, place.time)
	}
	return r, nil
}

// giveOutReceivedLocked gives out what the records of a batch say that they have. It
// changes nothing when one of them does not fit. It holds Store.mu.
func (s *Store) giveOutReceivedLocked(b *receivedBatch) error {
	if b.First != s.mu.next {
		return fmt.Errorf("store: %s: the log continues at position %d, but the records begin at %d: %w", s.cfg.Dir, s.mu.next, b.First, ErrNoRecord)
	}
	if last := s.log.epoch.Load(); b.Epoch < last {
		return fmt.Errorf("store: %s: records of epoch %d after epoch %d: %w", s.cfg.Dir, b.Epoch, last, ErrOldEpoch)
	}
	next := make(map[QueueID]int64)
	anew := make(map[string]bool) // topics that are dropped by the batch
	follow := func(at place, position int64) error {
		want, ok := next[at.key]
		if q := s.queues.get(at.key); !ok && q != nil && !anew[at.key.Topic] {
			want = q.next
		}
		// The records of a log that does not begin at 1 may begin at any offset.
		if !at.follows(want) && (want > 0 || s.log.min() == 1) {
			return damagef("received", position, "the record has offset %d in topic %q queue %d, expected %d", at.offset, at.key.Topic, at.key.ID, want)
		}
		next[at.key] = at.offset + 1
		return nil
	}
	for i, r := range b.slots {
		switch {
		case r.drop:
			anew[r.key.Topic] = true
			for key := range next {
				if key.Topic == r.key.Topic {
					delete(next, key)
				}
			}
		case !r.silent:
			err := follow(place{r.key, r.offset}, b.First+int64(i))
			for _, at := range r.light {
				err = cmp.Or(err, follow(at, b.First+int64(i)))
			}
			if err != nil {
				return err
			}
		}
	}
	for i, r := range b.slots {
		s.giveOutLocked(r, b.First+int64(i))
	}
	s.mu.next += int64(len(b.Records))
	s.mu.storeTime = max(s.mu.storeTime, b.time)
	return nil
}

// writeReceived writes the batch. After an error the store is fenced.
func (s *Store) writeReceived(b *receivedBatch) error {
	if err := s.fenced.Load(); err != nil {
		return *err
	}
	for i := range b.slots {
		if err := s.raiseFormat(b.slots[i].format()); err != nil {
			return err
		}
	}
	before := s.log.active
	begin := func(now int64) error { return s.beginWrite(now, b.slots[0].rolls()) }
	if b.Epoch > s.log.epoch.Load() {
		begin = func(now int64) error { return s.log.beginEpoch(now, b.Epoch) }
	}
	if err := begin(b.slots[0].time); err != nil {
		return s.fence(fmt.Errorf("start a file: %w", err))
	}
	synced := s.log.proven.Load()
	buf := make([]byte, 0, headroom+len(b.Records[0]))
	for i, rec := range b.Records {
		buf = append(buf[:headroom], rec...) // the wal copies it
		s.log.add(buf, headroom, len(rec), b.First+int64(i), synced)
	}
	if err := s.log.commit(); err != nil {
		return s.fence(err)
	}
	s.log.active.newest.Store(max(b.time, s.log.active.newest.Load()))
	if !s.cfg.defersDispatch() {
		if err := s.dispatchReceived(b); err != nil {
			_ = s.fence(err) // as after an append
		}
	}
	s.wrote(s.log.active != before)
	return nil
}

func (s *Store) dispatchReceived(b *receivedBatch) error {
	s.confirm.mu.Lock() // for its memory: nobody else dispatches
	defer s.confirm.mu.Unlock()
	var errs error
	for i, r := range b.slots {
		errs = errors.Join(errs, s.confirmRecord(r, b.First+int64(i), b.Records[i]))
	}
	return errs
}
