package fastforward

import (
	"encoding/binary"
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
)

// step is one fast-forward.
type step struct {
	position int64
	before   int64 // State.total before it
}

// State is the logstate.Machine of fast-forwards.
type State struct {
	// Applied runs for each fast-forward, also during a replay. It must not block.
	Applied func(time.Duration)
	// LogStart returns the first position of the log.
	LogStart func() int64

	mu    sync.Mutex // guards the rest; a leaf
	steps []step     // in log order
	total int64      // of all fast-forwards, in milliseconds
}

// Record returns the record of a fast-forward by d, which it rounds up to milliseconds.
// The mark holds the milliseconds in place of a position.
func Record(broker string, d time.Duration) message.Record {
	return message.Record{
		Topic: broker, SysFlag: message.FlagTransactionRollback, BornTime: time.Now().UnixMilli(),
		PreparedTransactionOffset: statemark.Shift.Closing((d - 1).Milliseconds() + 1),
	}
}

// Kind implements logstate.Machine.
func (*State) Kind() statemark.Kind { return statemark.Shift }

// Name implements logstate.Machine.
func (*State) Name() string { return "fast-forward" }

// Apply implements logstate.Machine.
func (s *State) Apply(v message.View) {
	ms, start := statemark.Closes(v), s.LogStart()
	s.mu.Lock()
	s.steps = append(s.steps[s.firstAfterLocked(start):], step{v.Position(), s.total})
	s.total += ms
	s.mu.Unlock()
	s.Applied(time.Duration(ms) * time.Millisecond)
}

func (s *State) firstAfterLocked(position int64) int {
	return sort.Search(len(s.steps), func(i int) bool { return s.steps[i].position > position })
}

// Since returns by how many milliseconds the record at a position has been moved forward.
func (s *State) Since(position int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.firstAfterLocked(position); i < len(s.steps) {
		return s.total - s.steps[i].before
	}
	return 0
}

// DropTopic implements logstate.Machine.
func (*State) DropTopic(string) {}

// Oldest implements logstate.Machine. A fast-forward matters only to earlier records,
// whose pins keep it too.
func (*State) Oldest() int64 { return 0 }

// Snapshot implements logstate.Machine.
func (s *State) Snapshot() (b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, st := range s.steps {
		after := s.total
		if i+1 < len(s.steps) {
			after = s.steps[i+1].before
		}
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(st.position)), uint64(after-st.before))
	}
	return b
}

// Restore implements logstate.Machine.
func (s *State) Restore(snapshot []byte) error {
	const stepSize = 16
	if len(snapshot)%stepSize != 0 {
		return errors.New("malformed snapshot of the fast-forwards")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps, s.total = nil, 0
	for b := range slices.Chunk(snapshot, stepSize) {
		s.steps = append(s.steps, step{int64(binary.BigEndian.Uint64(b)), s.total})
		s.total += int64(binary.BigEndian.Uint64(b[8:]))
	}
	return nil
}
