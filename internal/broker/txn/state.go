package txn

import (
	"encoding/binary"
	"hash/crc32"
	"iter"
	"maps"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
)

// State is the logstate.Machine of the transaction state table. An entry's Hash is that
// of its producer group, and Due is the end of the message's own immunity.
type State struct {
	// NextIndex numbers prepared records as they are appended.
	NextIndex atomic.Int64

	logstate.Guarded       // its Mu guards the rest
	nextIndex        int64 // after the applied records
	moved            moves
}

func property(v message.View, name string) []byte {
	value, _ := message.PropertyBytes(v.Properties(), name)
	return value
}

// ownImmunity returns the immunity that a message sets in place of the broker's. A negative one is not set.
func ownImmunity(v message.View) (time.Duration, bool) {
	text := property(v, message.PropCheckImmunityTime)
	if len(text) == 0 {
		return 0, false
	}
	seconds, err := strconv.ParseInt(string(text), 10, 64) // limited by the send
	return time.Duration(seconds) * time.Second, err == nil && seconds >= 0
}

// Kind implements logstate.Machine.
func (*State) Kind() statemark.Kind { return statemark.Transaction }

// Name implements logstate.Machine.
func (*State) Name() string { return "transaction" }

// Apply implements logstate.Machine.
func (s *State) Apply(v message.View) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if !statemark.Opens(v) {
		s.Table.Close(statemark.Closes(v))
		delete(s.moved, statemark.Closes(v))
		s.Table.Compact()
		return
	}
	stored, _ := firstStored(v)
	e := logstate.Entry{Position: v.Position(), Due: stored, Hash: crc32.ChecksumIEEE(property(v, message.PropProducerGroup))}
	if immunity, ok := ownImmunity(v); ok {
		e.Due += immunity.Milliseconds()
	}
	if first := statemark.Closes(v); first == 0 {
		s.Table.Add(e, v.Topic())
		s.nextIndex = v.QueueOffset() + 1
	} else {
		if s.moved == nil {
			s.moved = make(moves)
		}
		e.Position, s.moved[first] = first, v.Position()
		s.Table.Put(e, v.Topic())
		s.nextIndex = max(s.nextIndex, v.QueueOffset()+1)
	}
	if s.NextIndex.Load() < s.nextIndex { // a replayed or replicated record, so no append is running
		s.NextIndex.Store(s.nextIndex)
	}
}

// DropTopic implements logstate.Machine.
func (s *State) DropTopic(topic string) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Table.DropTopic(topic)
	maps.DeleteFunc(s.moved, func(first, _ int64) bool { return !s.Table.IsOpen(first) })
	s.Table.Compact()
}

// Snapshot implements logstate.Machine.
func (s *State) Snapshot() []byte {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Table.Append(s.moved.append(binary.BigEndian.AppendUint64(nil, uint64(s.nextIndex))))
}

// Restore implements logstate.Machine.
func (s *State) Restore(snapshot []byte) (err error) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.nextIndex = 0
	if len(snapshot) >= 8 {
		s.nextIndex, snapshot = int64(binary.BigEndian.Uint64(snapshot)), snapshot[8:]
	}
	s.NextIndex.Store(s.nextIndex)
	s.moved, snapshot = cutMoves(snapshot)
	s.Table, err = logstate.ParseTable(snapshot)
	return err
}

func (s *State) isOpen(position int64) bool {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Table.IsOpen(position)
}

// after yields the open entries after a position. It holds no lock while it yields.
func (s *State) after(position int64) iter.Seq[logstate.Entry] {
	return func(yield func(logstate.Entry) bool) {
		for {
			next := s.After(position, 1)
			if len(next) == 0 || !yield(next[0]) {
				return
			}
			position = next[0].Position
		}
	}
}
