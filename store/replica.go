package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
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
	if s.flusher.backpressure.on.Load() {
		if err := s.flusher.awaitRoom(ctx); err != nil {
			return err
		}
	}
	// Its positions are assigned before its turn, so the write cannot be cancelled.
	write := func(freeing int64) error {
		assign := func() error { return s.appender.assignReceivedLocked(r) }
		return s.appender.exclusiveFreeing(context.WithoutCancel(ctx), freeing, assign, func() error { return s.appender.writeReceived(r) })
	}
	if err = write(0); s.cfg.ReplicateInReserve && errors.Is(err, ErrDiskFull) && r.freeingBytes() > 0 {
		err = s.WithReserve(func() error {
			s.flusher.repairInReserve(ctx.Done())
			return write(r.freeingBytes())
		})
	}
	if err != nil || !s.cfg.SyncFlush {
		return err
	}
	return s.Sync(ctx)
}

// receivedBatch is a validated batch from another store.
type receivedBatch struct {
	LogBatch
	slots []slot
	time  int64 // store time of the last record
}

// freeingBytes returns the size of a batch that adds no message to a queue, or else 0. The master
// may need its acknowledgement to delete files.
func (b *receivedBatch) freeingBytes() (bytes int64) {
	for i, r := range b.slots {
		if !r.silent && r.kind != slotDrop {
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
		if !commitlog.Plausible(rec) || commitlog.IsHeader(rec) {
			return nil, commitlog.Corruptf("received", at, "the entry is not a record")
		}
		place, err := slotOf("received", at, rec)
		if err != nil {
			return nil, err
		}
		if place.isMessage() {
			if err := messageOf(rec).CheckBody(); err != nil {
				return nil, commitlog.Corruptf("received", at, "%v", err)
			}
		}
		r.slots[i], r.time = place, max(r.time, place.time)
	}
	return r, nil
}

// assignReceivedLocked assigns the positions and offsets that a batch's records carry, or none if one does not fit.
func (a *appender) assignReceivedLocked(b *receivedBatch) error {
	if b.First != a.mu.next {
		return fmt.Errorf("store: %s: the log continues at position %d, but the records begin at %d: %w", a.cfg.Dir, a.mu.next, b.First, ErrNoRecord)
	}
	if last := a.log.Epoch(); b.Epoch < last {
		return fmt.Errorf("store: %s: records of epoch %d after epoch %d: %w", a.cfg.Dir, b.Epoch, last, ErrOldEpoch)
	}
	next := make(map[consumequeue.Key]int64)
	recreated := make(map[string]bool) // topics that the batch drops
	follow := func(at place, position int64) error {
		want, ok := next[at.key]
		if q := a.queues.Get(at.key); !ok && q != nil && !recreated[at.key.Topic] {
			want = q.Next
		}
		// The records of a log that does not begin at 1 may begin at any offset.
		if !at.follows(want) && (want > 0 || a.log.First() == 1) {
			return commitlog.Corruptf("received", position, "the record has offset %d in topic %q queue %d, expected %d",
				at.offset, at.key.Topic, at.key.ID, want)
		}
		next[at.key] = at.offset + 1
		return nil
	}
	for i, r := range b.slots {
		switch {
		case r.kind == slotDrop:
			recreated[r.key.Topic] = true
			deleteTopic(next, r.key.Topic)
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
		a.assignStoredLocked(r, b.First+int64(i))
	}
	a.mu.next += int64(len(b.Records))
	a.mu.storeTime = max(a.mu.storeTime, b.time)
	return nil
}

// writeReceived writes the batch. After an error the store is fenced.
func (a *appender) writeReceived(b *receivedBatch) error {
	if err := a.health.fenced.Load(); err != nil {
		return *err
	}
	for i := range b.slots {
		if err := a.format.raise(b.slots[i].format()); err != nil {
			return err
		}
	}
	before := a.log.Active()
	begin := func(now int64) error { return a.beginWrite(now, b.slots[0].rolls()) }
	if b.Epoch > a.log.Epoch() {
		begin = func(now int64) error { return a.log.BeginEpoch(now, b.Epoch) }
	}
	if err := begin(b.slots[0].time); err != nil {
		return a.health.fence(fmt.Errorf("start a file: %w", err))
	}
	synced := a.log.Durable()
	buf := make([]byte, 0, commitlog.Headroom+len(b.Records[0]))
	for i, rec := range b.Records {
		buf = append(buf[:commitlog.Headroom], rec...) // the WAL copies it
		a.log.Add(buf, commitlog.Headroom, len(rec), b.First+int64(i), synced)
	}
	if err := a.log.Commit(); err != nil {
		return a.health.fence(err)
	}
	a.log.Active().Newest.Store(max(b.time, a.log.Active().Newest.Load()))
	if !a.cfg.defersDispatch() {
		if err := a.dispatcher.dispatchReceived(b); err != nil {
			_ = a.health.fence(err) // as after an append
		}
	}
	a.wrote(a.log.Active() != before)
	return nil
}

// LogBatch holds consecutive log entries of one epoch, for replication to another store.
type LogBatch struct {
	First int64 // position of the first record
	Epoch int64
	// Records are the entries as stored, including those for lost records and topic deletions.
	Records [][]byte
}

// Last returns the position of the last record, or First - 1 for an empty batch.
func (b *LogBatch) Last() int64 { return b.First + int64(len(b.Records)) - 1 }

// ReadLog reads the log from a position, including unconfirmed records. It returns at least one
// record, and stops when it has maxBytes or their epoch ends. At the end of the log the batch
// is empty. The records are shared as those of GetResult.Records are. ReadLog may read from
// disk. Java: DefaultMessageStore.getCommitLogData.
//
// Errors: [ErrNoRecord] if from is below the first position or above the last plus one;
// [ErrDamaged] with the file and position; [ErrClosed]; file system errors.
func (s *Store) ReadLog(from int64, maxBytes int) (LogBatch, error) {
	if s.health.closed.Load() {
		return LogBatch{}, ErrClosed
	}
	b, err := s.log.ReadFrom(from, maxBytes)
	if err != nil {
		return LogBatch{}, s.reader.recordError(from, err)
	}
	return LogBatch(b), nil
}

// LoggedAt returns the store time of the entry at a position, confirmed or not, or that of the oldest
// remaining entry if it was deleted. It returns false if the time is unknown. It may read from disk.
func (s *Store) LoggedAt(position int64) (time.Time, bool) {
	b, err := s.ReadLog(max(position, s.log.First()), 1)
	if err != nil || len(b.Records) == 0 {
		return time.Time{}, false
	}
	millis, err := storeTimeOfEntry(b.Records[0])
	return time.UnixMilli(millis), err == nil
}

// BytesBetween estimates the size of the log after position from, up to and including position
// to. The error is less than one file.
func (s *Store) BytesBetween(from, to int64) int64 {
	files := s.log.Files()
	if len(files) == 0 {
		return 0
	}
	return max(0, s.log.BytesUpTo(files, to)-s.log.BytesUpTo(files, from))
}
