package delay

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sort"
	"strconv"
	"sync"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
)

// State is the logstate.Machine of the delay levels. It knows the last message that each
// level has delivered, which may be later than the saved Progress.
type State struct {
	log      Log
	progress *Progress

	mu        sync.Mutex    // guards delivered; a leaf
	delivered map[int]int64 // level -> position of the delayed record
}

// NewState returns a State without deliveries.
func NewState(log Log, progress *Progress) *State {
	return &State{log: log, progress: progress, delivered: make(map[int]int64)}
}

// Kind implements logstate.Machine.
func (*State) Kind() statemark.Kind { return statemark.DelayLevel }

// Name implements logstate.Machine.
func (*State) Name() string { return "delay level" }

// Apply implements logstate.Machine. A delivery whose properties had no room for its
// level is recorded by Progress alone.
func (s *State) Apply(v message.View) {
	text, _ := message.PropertyBytes(v.Properties(), message.PropDelay)
	if level, err := strconv.Atoi(string(text)); err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.delivered[level-1] = statemark.Closes(v)
	}
}

// DropTopic implements logstate.Machine. Service.Delete has recorded the deletion in Progress.
func (*State) DropTopic(string) {}

// Oldest implements logstate.Machine. It may block for reads from disk.
func (s *State) Oldest() (oldest int64) {
	for level := range s.log.Levels() {
		if next, end := s.Pending(level); next < end {
			position, err := s.log.Position(level, next)
			if err != nil {
				return 1 // unknown: keep everything
			}
			oldest = min(cmp.Or(oldest, position), position)
		}
	}
	return oldest
}

// Pending returns the range of a level's offsets that are not delivered yet.
func (s *State) Pending(level int) (next, end int64) {
	next = s.next(level)
	first, end := s.log.Bounds(level)
	return min(max(next, first), end), end
}

// next returns a level's first undelivered offset. It may be beyond the level's queue. The saved
// progress may precede the queue, because retention does not wait for a save.
func (s *State) next(level int) int64 {
	s.mu.Lock()
	delivered := s.delivered[level]
	s.mu.Unlock()
	first, end := s.log.Bounds(level)
	first = max(first, s.progress.Offset(level))
	if delivered == 0 || first >= end {
		return first
	}
	return first + int64(sort.Search(int(end-first), func(i int) bool {
		position, err := s.log.Position(level, first+int64(i))
		return err != nil || position > delivered // in doubt, deliver again
	}))
}

// Snapshot implements logstate.Machine.
func (s *State) Snapshot() (b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, level := range slices.Sorted(maps.Keys(s.delivered)) {
		b = binary.BigEndian.AppendUint32(b, uint32(level))
		b = binary.BigEndian.AppendUint64(b, uint64(s.delivered[level]))
	}
	return b
}

// Restore implements logstate.Machine.
func (s *State) Restore(snapshot []byte) error {
	const entrySize = 12
	if len(snapshot)%entrySize != 0 {
		return errors.New("malformed snapshot of the delay levels")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.delivered)
	for b := range slices.Chunk(snapshot, entrySize) {
		s.delivered[int(binary.BigEndian.Uint32(b))] = int64(binary.BigEndian.Uint64(b[4:]))
	}
	return nil
}
