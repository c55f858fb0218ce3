package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/message"
)

// RestoreRecord overwrites a corrupt record with another replica's copy, and syncs it. The copy
// must match the stored checksum, so the log's content cannot change and a crash does no
// further harm. An intact record is left unchanged. Appends wait meanwhile.
//
// Errors: [ErrDamaged] if the copy differs or the corruption extends beyond the record;
// [ErrNoRecord]; those of [Store.Append].
func (s *Store) RestoreRecord(ctx context.Context, position int64, record []byte) error {
	err := s.alone(ctx, nil, func() error { return s.log.restoreRecord(position, record) })
	if err != nil {
		return fmt.Errorf("store: repair position %d: %w", position, err)
	}
	return nil
}

func (c *commitLog) restoreRecord(position int64, record []byte) (err error) {
	files := *c.files.Load()
	i := c.search(files, position)
	if i < 0 || position > c.written.Load() {
		return ErrNoRecord
	}
	if files[i].log.Load() != nil {
		return nil // it is read from memory
	}
	sealed, done, err := c.sealed(files, i)
	if err != nil {
		return err
	}
	defer done()
	at, size, err := sealed.locate(position)
	if err != nil {
		return err
	}
	f, err := c.disk.Open(sealed.path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	entry := make([]byte, size)
	if _, err := f.ReadAt(entry, at); err != nil {
		return err
	}
	if _, _, intact := verify(entry, position); intact {
		return nil
	}
	envelope := max(0, size-len(record))
	copy(entry[envelope:], record)
	if rec, _, ok := verify(entry, position); !ok || len(rec) != len(record) {
		return sealed.damaged(position, at)
	}
	if err := c.disk.Overwrite(f, record, at+int64(envelope)); err != nil {
		return err
	}
	return c.disk.SyncFile(f)
}

// locate returns the byte offset and the size of the entry at a position.
func (f *sealedFile) locate(position int64) (at int64, size int, err error) {
	cur := f.cursorAt(position)
	defer f.chain.cursors.drop(&cur)
	for cur.position < position {
		if err := cur.skip(f, 0); err != nil {
			return 0, 0, err
		}
	}
	size, err = cur.measure(f, 0)
	return cur.off, size, err
}

// LostEntry returns a placeholder, like the one that salvage writes, to replicate instead of a
// corrupt record of which no copy exists. It searches every queue.
//
// Errors: [ErrNoRecord] unless the position is in the log and dispatched; those of [Store.Units].
func (s *Store) LostEntry(position int64) ([]byte, error) {
	at := s.Positions()
	if position < at.Min || position > at.Dispatched {
		return nil, s.recordError(position, ErrNoRecord)
	}
	l := lostRecord{position: position, salvaged: nowMillis()}
	for before := position - 1; before >= at.Min; before-- {
		if stored, ok := s.LoggedAt(before); ok {
			l.storeTime = stored.UnixMilli()
			break
		}
	}
	for _, q := range s.queues.all() {
		if q.key.isLight() { // the entry must name the record's own queue
			continue
		}
		offset, err := s.offsetAt(q, position)
		if err != nil {
			return nil, err
		}
		units, err := s.denseUnits(q, offset, 1)
		if err != nil {
			return nil, err
		}
		if len(units) > 0 && units[0].Position == position {
			l.known, l.key, l.offset = true, q.key, offset
			break
		}
	}
	return l.appendTo(nil, l.size()), nil
}

// IsLostEntry reports whether an entry of a [LogBatch] is the placeholder of a lost record.
func IsLostEntry(entry []byte) bool { return len(entry) >= lostFixed && isLost(entry) }

// RecordIn returns an entry of a [LogBatch] as [Store.Get] would for topic, or nil if the entry
// is not a message.
func RecordIn(topic string, entry []byte) []byte {
	if !plausible(entry) || isCopy(entry) && len(entry) < copyFixed+message.MinRecordSize {
		return nil
	}
	v, err := message.ParseView(messageOf(entry))
	if err != nil {
		return nil
	}
	if c := copyOf(entry); isCopy(entry) && c.keepsPosition() {
		v = c.appendOriginal(nil)
	}
	return asLightRecord(v, topic)
}
