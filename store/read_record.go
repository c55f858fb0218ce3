package store

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// Record returns the record at a log position, even if it is in no queue. It may read from disk. The
// record is shared as those of GetResult.Records are. Java: DefaultMessageStore.lookMessageByOffset.
// A record that [Store.Carry] has moved is also found at its first position, which is the one that
// [Store.Get] and [Store.QueryKey] report.
//
// Errors: [ErrNoRecord] for a position outside Positions.Min to Positions.Written, a lost record (see
// [PlanSalvage]) or a topic deletion; [ErrDamaged] with the file and position; [ErrClosed]; file system
// errors.
func (s *Store) Record(position int64) ([]byte, error) {
	rec, err := s.reader.messageEntry(position)
	if errors.Is(err, ErrNoRecord) && position < s.log.First() && s.dispatcher.carried.Load() {
		if moved := s.reader.carriedFrom(position, s.reader.messageEntry); moved != nil {
			return moved, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return messageOf(rec), nil
}

// FirstPosition returns the position at which the message at a position was first stored. It differs
// for one that [Store.Carry] or a compaction has moved. Errors: those of [Store.Record].
func (s *Store) FirstPosition(position int64) (int64, error) {
	rec, err := s.reader.messageEntry(position)
	if err != nil {
		return 0, err
	}
	return copyOf(rec).origin, nil
}

// carriedFrom returns the message that was first stored at a position and that Store.Carry has
// kept, as it was there, or nil. read is messageEntry.
func (rd *reader) carriedFrom(origin int64, read func(position int64) ([]byte, error)) (found message.View) {
	copies := keyindex.Query{Hash: originHash(origin), From: math.MinInt64, To: math.MaxInt64, Below: math.MaxInt64, LogStart: rd.log.First}
	visit := func(position int64) bool {
		rec, err := read(position)
		if err == nil && isCopy(rec) && copyOf(rec).origin == origin {
			found = copyOf(rec).appendOriginal(nil)
		}
		return found == nil
	}
	for {
		first := rd.log.First()
		_ = rd.index.SearchUntil(func() error { return nil }, copies, visit) // after an error it is not found
		mayHaveMovedAgain := rd.log.First() != first                         // a search omits the copies that follow its start
		if found != nil || !mayHaveMovedAgain {
			return found
		}
	}
}

// messageEntry is Record, but returns a copy as a log entry.
func (rd *reader) messageEntry(position int64) ([]byte, error) {
	if rd.health.closed.Load() {
		return nil, ErrClosed
	}
	if rd.cfg.defersDispatch() && position > rd.dispatcher.readable() {
		return nil, rd.recordError(position, ErrNoRecord)
	}
	rec, err := rd.log.Record(position)
	if err != nil {
		return nil, rd.recordError(position, err)
	}
	if isLost(rec) {
		return nil, fmt.Errorf("store: position %d: %w: the record was corrupt, and a salvage marked it as lost", position, ErrNoRecord)
	}
	if isDrop(rec) {
		return nil, fmt.Errorf("store: position %d: %w: the entry is a topic deletion", position, ErrNoRecord)
	}
	if isSweep(rec) {
		return nil, fmt.Errorf("store: position %d: %w: the entry is the end of a compaction", position, ErrNoRecord)
	}
	return rec, nil
}

// recordError prepares the error of a read at a position for the caller. Retention may have deleted its file.
func (rd *reader) recordError(position int64, err error) error {
	switch {
	case rd.health.closed.Load():
		return ErrClosed
	case errors.Is(err, ErrNoRecord) || position < rd.log.First():
		return fmt.Errorf("store: position %d: %w: the log holds %d to %d; use a position in that range",
			position, ErrNoRecord, rd.log.First(), rd.log.Written())
	}
	err = fmt.Errorf("store: read position %d: %w", position, err)
	if errors.Is(err, ErrDamaged) {
		rd.health.noteDamage(err)
	}
	return err
}

// StoreTime returns the store time of the record at a queue offset, with millisecond precision.
// It may read from disk. Errors: [ErrNoRecord] if there is no such record, and those of
// [Store.Record] and [Store.Get]. Java: MessageStore.getMessageStoreTimeStamp.
func (s *Store) StoreTime(topic string, queueID int, offset int64) (time.Time, error) {
	if s.health.closed.Load() {
		return time.Time{}, ErrClosed
	}
	q := s.queues.Find(topic, queueID)
	if q == nil {
		return time.Time{}, fmt.Errorf("store: topic %q queue %d offset %d: %w: the queue is unknown", topic, queueID, offset, ErrNoRecord)
	}
	if part, _ := q.SparseFrom(offset, 1); len(part.List) > 0 && part.List[0].Offset == offset {
		return time.UnixMilli(part.List[0].Time), nil
	}
	v := q.View()
	millis, err := s.reader.storeTimeOf(q, &v, offset)
	if err != nil {
		return time.Time{}, err
	}
	return time.UnixMilli(millis), nil
}

// EarliestStoreTime returns the store time of a queue's first record. Errors: [ErrNoRecord] for an
// empty or unknown queue, and those of [Store.StoreTime]. Java: MessageStore.getEarliestMessageTime.
func (s *Store) EarliestStoreTime(topic string, queueID int) (time.Time, error) {
	return s.reader.earliestStoreTime(topic, queueID)
}

func (rd *reader) earliestStoreTime(topic string, queueID int) (time.Time, error) {
	if rd.health.closed.Load() {
		return time.Time{}, ErrClosed
	}
	if q := rd.queues.Find(topic, queueID); q != nil {
		part, _ := q.SparseFrom(0, 1)
		if len(part.List) > 0 {
			return time.UnixMilli(part.List[0].Time), nil
		}
		v := q.View()
		var skip skipper
		for offset := max(part.End, q.Bounds().Min); offset < v.Max(); offset = max(offset+1, q.Bounds().Min) {
			next, err := rd.nextRecord(q, &v, offset, v.Max(), &skip)
			if err != nil {
				return time.Time{}, err
			}
			if offset = next; offset == v.Max() {
				break
			}
			millis, err := rd.storeTimeOf(q, &v, offset)
			if err == nil {
				return time.UnixMilli(millis), nil
			}
			if !errors.Is(err, ErrNoRecord) {
				return time.Time{}, err
			}
		}
	}
	return time.Time{}, fmt.Errorf("store: topic %q queue %d: %w: the queue is empty", topic, queueID, ErrNoRecord)
}

// storeTimeOf reads the store time of the record at an offset of a queue.
func (rd *reader) storeTimeOf(q *consumequeue.Queue, v *consumequeue.View, offset int64) (int64, error) {
	u, err := rd.unitOf(q, v, offset)
	if err != nil {
		return 0, err
	}
	rec, err := rd.log.Record(u.Position)
	if err != nil {
		return 0, rd.recordError(u.Position, err)
	}
	view, err := message.ParseView(rec)
	if err != nil {
		return 0, rd.recordError(u.Position, commitlog.Corruptf(rd.log.Dir, u.Position, "%v", err))
	}
	return view.StoreTime(), nil
}

// unitOf reads the entry at an offset of a queue. A void entry gives [ErrNoRecord].
func (rd *reader) unitOf(q *consumequeue.Queue, v *consumequeue.View, offset int64) (consumequeue.Unit, error) {
	bounds := q.Bounds()
	if offset >= bounds.Min && offset >= v.Base && offset < v.Max() {
		units, err := v.Units(rd.extents, offset)
		if err == nil {
			if u := consumequeue.UnitAt(units, 0); u.Size > 0 {
				return u, nil
			}
		} else if offset >= q.Bounds().Min { // else its block may just have been deleted
			return consumequeue.Unit{}, rd.readError(GetRequest{Topic: q.Key.Topic, QueueID: q.Key.ID, Offset: offset}, err)
		}
	}
	return consumequeue.Unit{}, fmt.Errorf("store: topic %q queue %d offset %d: %w: the queue holds %d to %d",
		q.Key.Topic, q.Key.ID, offset, ErrNoRecord, bounds.Min, bounds.Max-1)
}
