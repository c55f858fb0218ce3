package store

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// RestoreRecord overwrites a corrupt record with another replica's copy, and syncs it. The copy
// must match the stored checksum, so the log's content cannot change and a crash does no
// further harm. An intact record is left unchanged. Appends wait meanwhile.
//
// Errors: [ErrDamaged] if the copy differs or the corruption extends beyond the record;
// [ErrNoRecord]; those of [Store.Append].
func (s *Store) RestoreRecord(ctx context.Context, position int64, record []byte) error {
	err := s.appender.exclusive(ctx, nil, func() error { return s.log.RestoreRecord(position, record) })
	if err != nil {
		return fmt.Errorf("store: repair position %d: %w", position, err)
	}
	return nil
}

// LostEntry returns a placeholder, like the one that salvage writes, to replicate instead of a
// corrupt record of which no copy exists. It searches every queue.
//
// Errors: [ErrNoRecord] unless the position is in the log and dispatched; those of [Store.Units].
func (s *Store) LostEntry(position int64) ([]byte, error) {
	at := s.Positions()
	if position < at.Min || position > at.Dispatched {
		return nil, s.reader.recordError(position, ErrNoRecord)
	}
	l := lostRecord{position: position, salvagedAt: nowMillis()}
	for before := position - 1; before >= at.Min; before-- {
		if stored, ok := s.LoggedAt(before); ok {
			l.storeTime = stored.UnixMilli()
			break
		}
	}
	for _, q := range s.queues.All() {
		if isLight(q.Key) { // the entry must name the record's own queue
			continue
		}
		offset, err := s.reader.offsetAt(q, position)
		if err != nil {
			return nil, err
		}
		units, err := s.reader.denseUnits(q, offset, 1)
		if err != nil {
			return nil, err
		}
		if len(units) > 0 && units[0].Position == position {
			l.known = true
			l.key = q.Key
			l.offset = offset
			break
		}
	}
	return l.appendTo(nil, l.size()), nil
}

// IsLostEntry reports whether an entry of a [LogBatch] is the placeholder of a lost record.
func IsLostEntry(entry []byte) bool { return len(entry) >= commitlog.LostFixed && isLost(entry) }

// RecordIn returns an entry of a [LogBatch] as [Store.Get] would for topic, or nil if the entry
// is not a message.
func RecordIn(topic string, entry []byte) []byte {
	if !commitlog.Plausible(entry) || isCopy(entry) && len(entry) < copyFixed+message.MinRecordSize {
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
