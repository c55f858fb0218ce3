package storage

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Message returns the message at a position that a client names. Its errors are the store's. The
// broker's own state records, which are rolled back and have a mark, are no messages.
func (s *Storage) Message(position int64) (message.View, error) {
	record, err := s.Store().Record(position)
	if hooks := s.hooks.Load(); errors.Is(err, store.ErrNoRecord) && hooks != nil && hooks.Moved != nil {
		return hooks.Moved(position)
	}
	if err != nil {
		return nil, err
	}
	v, err := message.ParseView(record)
	if err == nil && v.SysFlag()&message.FlagTransactionMask == message.FlagTransactionRollback && v.PreparedTransactionOffset() != 0 {
		return nil, fmt.Errorf("position %d: %w: the entry is a change of the broker's state", position, store.ErrNoRecord)
	}
	return v, err
}

// Record is Message with wire errors.
func (s *Storage) Record(position int64) ([]byte, error) {
	record, err := s.Message(position)
	if errors.Is(err, store.ErrNoRecord) {
		return nil, protocol.Errorf(protocol.SystemError, "%s %d", protocol.RemarkNoMessage, position)
	}
	return record, s.ReadError(err)
}

// Messages yields the readable messages of a queue, from an offset to its present end.
func (s *Storage) Messages(topic string, queue int, from int64) iter.Seq[message.View] {
	return func(yield func(message.View) bool) {
		st := s.Store()
		r := store.GetRequest{Topic: topic, QueueID: queue, Offset: max(from, st.MinOffset(topic, queue)), MaxMessages: 1024, MaxBytes: 1 << 20}
		for end := st.MaxOffset(topic, queue); r.Offset < end; {
			got, _ := st.Get(r) // an unreadable record is skipped
			for _, record := range got.Records {
				if !yield(record) {
					return
				}
			}
			r.Offset = max(got.Next, r.Offset+1)
		}
	}
}

// StoreTimeBefore returns the store time of the message before a queue offset,
// or the zero time if there is none.
func (s *Storage) StoreTimeBefore(topic string, queue int, offset int64) (time.Time, error) {
	if offset == 0 {
		return time.Time{}, nil
	}
	stored, err := s.Store().StoreTime(topic, queue, offset-1)
	if errors.Is(err, store.ErrNoRecord) {
		return time.Time{}, nil
	}
	return stored, s.ReadError(err)
}

// EpochEnd returns the highest queue offset that means the same in st as in the
// log of the given epoch. A master that has lost the tail of its log reuses the
// later offsets for other messages. Without an epoch there is no limit.
func EpochEnd(st *store.Store, topic string, queue int, epoch int64) (int64, error) {
	if epoch <= 0 {
		return math.MaxInt64, nil
	}
	return st.EpochEnd(topic, queue, epoch)
}
