package timer

import (
	"container/heap"
	"hash/crc32"
	"strconv"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

// State is the logstate.Machine of pending timers.
type State struct {
	wake chan struct{} // capacity 1: the service has work sooner than it planned

	logstate.Guarded         // its Mu guards the rest
	origins          origins // may include closed timers
	// The indexes hold slots of Table, and may include closed ones.
	byDue  dueHeap
	taken  []int32 // removed from byDue by take
	byHash hashIndex
	byKey  keyIndex

	delivering     bool  // a round has taken timers and not yet appended them
	limitFrom      int64 // see beginLimit; 0 = no limit is pending
	advancedMillis int64 // milliseconds of all Advance calls
}

// NewState returns a State without timers.
func NewState() *State {
	s := &State{wake: make(chan struct{}, 1)}
	s.reindex()
	return s
}

// Kind implements logstate.Machine.
func (*State) Kind() statemark.Kind { return statemark.Timer }

// Name implements logstate.Machine.
func (*State) Name() string { return "timer" }

// Apply implements logstate.Machine.
func (s *State) Apply(v message.View) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Table.Close(statemark.Closes(v))
	s.compact()
	if !statemark.Opens(v) {
		return
	}
	key, _ := message.PropertyBytes(v.Properties(), message.PropUniqKey)
	text, _ := message.PropertyBytes(v.Properties(), message.PropTimerOutMs)
	due, _ := strconv.ParseInt(string(text), 10, 64) // the broker wrote it
	slot := int32(len(s.Table.Slots()))
	s.Table.Add(logstate.Entry{Position: v.Position(), Due: due, Hash: crc32.ChecksumIEEE(key)}, v.Topic())
	if origin := v.QueueOffset(); origin > 0 && statemark.Closes(v) > 0 {
		s.origins = append(s.origins, moved{v.Position(), origin})
	}
	s.byHash.extend(s.Table.Slots())
	s.byKey.add(v)
	heap.Push(&s.byDue, slot)
	if s.byDue.slots[0] == slot {
		node.Signal(s.wake)
	}
}

// DropTopic implements logstate.Machine.
func (s *State) DropTopic(topic string) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Table.DropTopic(topic)
	s.compact()
}

// Snapshot implements logstate.Machine.
func (s *State) Snapshot() []byte {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Table.Append(s.origins.open(&s.Table).append(nil))
}

// Restore implements logstate.Machine.
func (s *State) Restore(snapshot []byte) (err error) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.origins, snapshot = cutOrigins(snapshot)
	s.Table, err = logstate.ParseTable(snapshot)
	s.byKey = keyIndex{}
	if slots := s.Table.Slots(); len(slots) > 0 {
		s.byKey.unreadTo = slots[len(slots)-1].Position
	}
	s.reindex()
	return err
}

// Positions returns those of all pending timers.
func (s *State) Positions() (positions []int64) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for e := range s.Table.All() {
		positions = append(positions, e.Position)
	}
	return positions
}

func (s *State) compact() {
	if s.Table.Compact() {
		s.origins = s.origins.open(&s.Table)
		s.reindex()
	}
}

func (s *State) reindex() {
	s.byDue = newDueHeap(&s.Table, &s.origins)
	s.taken = nil
	s.byHash = hashIndex{}
	s.byHash.extend(s.Table.Slots())
	s.byKey.keepOpen(&s.Table)
}

// take returns the position of the earliest timer if it is due, and hides it until
// requeue. Otherwise it returns 0 and the timer's due time, which is 0 without a timer.
func (s *State) take(now int64) (position, due int64) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for s.byDue.Len() > 0 {
		slot := s.byDue.slots[0]
		e := s.Table.Slots()[slot]
		if e.Open() && e.Due > now {
			return 0, e.Due
		}
		heap.Pop(&s.byDue)
		if e.Open() {
			s.taken = append(s.taken, slot)
			return e.Position, e.Due
		}
	}
	return 0, 0
}

// requeue undoes take for the timers that are still open.
func (s *State) requeue() {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for _, slot := range s.taken {
		if s.Table.Slots()[slot].Open() {
			heap.Push(&s.byDue, slot)
		}
	}
	s.taken = nil
}

// candidates returns the positions of the timers that may have a unique key and are due by a time.
func (s *State) candidates(uniqKey string, due int64) (positions []int64) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	hash := crc32.ChecksumIEEE([]byte(uniqKey))
	for slot := range s.byHash.bucket(hash) {
		if e := s.Table.Slots()[slot]; e.Open() && e.Hash == hash && e.Due <= due {
			positions = append(positions, e.Position)
		}
	}
	return positions
}
