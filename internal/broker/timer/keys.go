package timer

import (
	"context"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
)

// keyIndex finds timers by the keys of their messages, which the store does not index.
type keyIndex struct {
	keys   []logstate.Entry // the position and hash of each; may include those of closed timers
	byHash hashIndex
	// A snapshot has no keys, so the timers above unreadFrom and up to unreadTo are missing.
	unreadFrom, unreadTo int64
}

func (x *keyIndex) add(v message.View) {
	keys, _ := message.PropertyBytes(v.Properties(), message.PropKeys)
	for key := range strings.FieldsFuncSeq(string(keys), func(r rune) bool { return r == ' ' }) {
		x.keys = append(x.keys, logstate.Entry{Position: v.Position(), Hash: crc32.ChecksumIEEE([]byte(key))})
	}
	x.byHash.extend(x.keys)
}

// keepOpen removes the keys of closed timers.
func (x *keyIndex) keepOpen(t *logstate.Table) {
	x.keys = slices.Clone(slices.DeleteFunc(x.keys, func(e logstate.Entry) bool { return !t.IsOpen(e.Position) }))
	x.byHash = hashIndex{}
	x.byHash.extend(x.keys)
}

// ReadKeys indexes the timers that a snapshot has restored. It reads each once, and needs no lock.
func (s *Service) ReadKeys(ctx context.Context) error {
	for position := s.state.nextUnread(); position > 0; position = s.state.nextUnread() {
		if err := ctx.Err(); err != nil {
			return err
		}
		v, err := s.log.Read(position)
		isGone := s.log.Replica.IsLost(position, err) || !s.state.isOpen(position)
		if err != nil && !isGone {
			return s.log.Storage.ReadError(err)
		}
		s.state.noteRead(position, v)
	}
	return nil
}

// nextUnread returns the position of the first timer whose keys are missing, or 0.
func (s *State) nextUnread() int64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	x := &s.byKey
	if x.unreadFrom >= x.unreadTo {
		return 0
	}
	next := s.Table.After(x.unreadFrom, 1)
	if len(next) == 0 || next[0].Position > x.unreadTo {
		x.unreadFrom = x.unreadTo
		return 0
	}
	return next[0].Position
}

// noteRead indexes a restored timer, unless a concurrent call has. v is nil if it is gone.
func (s *State) noteRead(position int64, v message.View) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if position > s.byKey.unreadFrom && v != nil {
		s.byKey.add(v)
	}
	s.byKey.unreadFrom = max(s.byKey.unreadFrom, position)
}

func (s *State) isOpen(position int64) bool {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Table.IsOpen(position)
}

// WithKey returns the pending timers that may have a key or unique key. Call Service.ReadKeys first.
func (s *State) WithKey(key string) (timers []logstate.Entry) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	hash := crc32.ChecksumIEEE([]byte(key))
	var positions []int64
	collect := func(x *hashIndex, entries []logstate.Entry) {
		for slot := range x.bucket(hash) {
			if e := entries[slot]; e.Hash == hash && s.Table.IsOpen(e.Position) {
				positions = append(positions, e.Position)
			}
		}
	}
	collect(&s.byHash, s.Table.Slots())
	collect(&s.byKey.byHash, s.byKey.keys)
	slices.Sort(positions)
	for _, position := range slices.Compact(positions) {
		timers = append(timers, s.Table.After(position-1, 1)...)
	}
	return timers
}

// DeliverNow delivers the timer at a position before its time, if it is still there. It does not wait for durability.
func (s *Service) DeliverNow(ctx context.Context, position int64) error {
	return s.closeWith(ctx, position, s.delivery)
}

// Cancel closes the timer at a position, if it is still there. It does not wait for durability.
func (s *Service) Cancel(ctx context.Context, position int64) error {
	return s.closeWith(ctx, position, func(v message.View) (message.Record, error) { return statemark.Timer.Cancel(v), nil })
}

func (s *Service) closeWith(ctx context.Context, position int64, closing func(message.View) (message.Record, error)) error {
	return s.Exclusively(ctx, func() error {
		if !s.state.isOpen(position) {
			return nil
		}
		v, err := s.log.Read(position)
		if err != nil {
			return s.log.Storage.ReadError(err)
		}
		rec, err := closing(v)
		if err != nil {
			return err
		}
		return s.log.Append(rec)
	})
}
