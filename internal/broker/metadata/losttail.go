package metadata

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/storage"
)

// A master that has lost the tail of its log reuses offsets. A reader that still holds one
// from the lost tail would skip the new messages below it. A reader that names the epoch of
// its offset is corrected exactly. Official clients and readers of a lone broker name none,
// so the master distrusts the first offset that each session presents for a queue, if it
// is beyond both the surviving log and that reader's progress since. A wrong guess
// repeats messages and skips none. The master remembers a loss until retention passes it.

// reconnectGrace is how long after a loss running consumers are expected back. Until then
// any group may hold a stale offset, because the loss may have taken its registration too.
const reconnectGrace = 2 * time.Minute

// maxReaders limits the readers whose progress is tracked. Further ones get duplicates.
const maxReaders = 1 << 16

// Offset is a queue offset that a client presents, in a pull or a commit.
type Offset struct {
	Session      uint64
	Group, Topic string
	Queue        int
	Offset       int64
	Epoch        int64 // of the log in which Offset was read; 0 or less = unknown

	// In a broadcasting group each member has its own offsets.
	Broadcast bool
	Member    string // client ID, with Broadcast; "" = unknown
}

// reader is the owner of an offset in a queue. Its JSON encoding is part of the storage format.
type reader struct {
	Group  string `json:"group"` // "" = all groups
	Member string `json:"member,omitempty"`
	Topic  string `json:"topic"`
	Queue  int    `json:"queue"`
}

func (o Offset) group() reader  { return reader{o.Group, "", o.Topic, o.Queue} }
func (o Offset) reader() reader { return reader{o.Group, o.Member, o.Topic, o.Queue} }

// lostTail tracks the readers since the latest possible loss.
type lostTail struct {
	first int64     // the first position that it may have reused
	epoch int64     // the last epoch before it
	until time.Time // end of its reconnectGrace

	mu       sync.Mutex       // guards the rest; a leaf
	suspects map[string]int64 // by group, the first position of the oldest lost tail that it may have read
	served   map[reader]int64
	// recent does not count during the grace: before their heartbeats, the members of a
	// broadcasting group look like one reader.
	recent  map[reader]int64
	trusted map[uint64]map[reader]bool // by session; false = for pulls only
	unsaved bool
}

func newLostTail(first, epoch int64, until time.Time) *lostTail {
	return &lostTail{
		first: first, epoch: epoch, until: until, suspects: make(map[string]int64),
		served: make(map[reader]int64), recent: make(map[reader]int64), trusted: make(map[uint64]map[reader]bool),
	}
}

// SuspectLostTail records that the log may have held other records from a position on, in
// epochs up to the given one. PersistLostTail saves the record.
func (m *Metadata) SuspectLostTail(first, epoch int64) {
	m.lostTail.Store(m.nextLostTail(first, epoch))
}

// nextLostTail combines a new loss with the recorded one.
func (m *Metadata) nextLostTail(first, epoch int64) *lostTail {
	t := newLostTail(first, epoch, time.Now().Add(reconnectGrace))
	if old := m.lostTail.Load(); old != nil {
		saved := old.snapshot()
		if !saved.Settled { // the readers of that loss are still expected
			t.first = min(first, old.first)
		}
		for group, position := range saved.Suspects {
			t.suspects[group] = min(position, first)
		}
		for _, s := range saved.Served {
			if survived, err := m.storage.Store().OffsetAt(s.Topic, s.Queue, first); err == nil { // else it gets duplicates
				t.served[s.reader] = min(s.Offset, survived)
			}
		}
	}
	for _, g := range m.Groups.All() {
		t.suspects[g.Name] = cmp.Or(t.suspects[g.Name], t.first)
	}
	t.unsaved = true
	return t
}

// SuspectsEpoch reports whether a loss in or after an epoch is recorded.
func (m *Metadata) SuspectsEpoch(epoch int64) bool {
	t := m.lostTail.Load()
	return t != nil && t.epoch >= epoch
}

// masterLostTail returns nil unless this is a master that may have lost records.
func (m *Metadata) masterLostTail() *lostTail {
	if t := m.lostTail.Load(); t != nil && !m.isSlave() {
		return t
	}
	return nil
}

// OffsetLimit returns the highest offset that means the same in this log as it does to the
// client. Its errors are the store's.
func (m *Metadata) OffsetLimit(o Offset, commit bool) (int64, error) {
	st := m.storage.Store()
	limit, err := storage.EpochEnd(st, o.Topic, o.Queue, o.Epoch)
	t := m.masterLostTail()
	if err != nil || t == nil || o.Epoch > 0 && st.LastEpoch() > t.epoch {
		return limit, err
	}
	first, reached := t.lookup(o, commit)
	if first == 0 {
		return limit, nil
	}
	survived, err := st.OffsetAt(o.Topic, o.Queue, first)
	committed, _ := m.Offsets.Query(o.Group, o.Topic, o.Queue)
	return min(limit, max(survived, committed, reached)), err
}

// lookup returns the first position that the reader may have seen with other records, and
// how far it was served since. first is 0 if the session needs no check.
func (t *lostTail) lookup(o Offset, commit bool) (first, served int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	session := t.trusted[o.Session]
	if fully, ok := session[o.group()]; fully || ok && !commit || session[reader{Topic: o.Topic, Queue: o.Queue}] {
		return 0, math.MaxInt64
	}
	if !t.settleLocked() && t.suspects[o.Group] == 0 {
		t.suspects[o.Group], t.unsaved = t.first, true
	}
	if o.Broadcast && o.Member == "" {
		return t.suspects[o.Group], 0
	}
	return t.suspects[o.Group], t.served[o.reader()]
}

// settleLocked reports whether the grace period has ended.
func (t *lostTail) settleLocked() bool {
	if t.recent != nil && !time.Now().Before(t.until) {
		for at, next := range t.recent {
			t.served[at] = max(t.served[at], next)
		}
		t.recent, t.unsaved = nil, true
	}
	return t.recent == nil
}

// Served records a pull that was within its OffsetLimit and continues at next.
func (m *Metadata) Served(o Offset, next int64) {
	t := m.masterLostTail()
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	progress := t.served
	if !t.settleLocked() {
		progress = t.recent
	} else if t.suspects[o.Group] == 0 {
		return
	}
	t.sessionLocked(o.Session)[o.group()] = true
	if old, known := progress[o.reader()]; next > old && (known || len(progress) < maxReaders) {
		progress[o.reader()], t.unsaved = next, true
	}
}

// Warned records that a caller that chooses its own offsets was told of the limit. It may
// then read where it likes.
func (m *Metadata) Warned(o Offset) {
	if t := m.masterLostTail(); t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.sessionLocked(o.Session)[o.group()] = false
	}
}

// Positioned records that a session has looked up an offset of a queue in this log.
func (m *Metadata) Positioned(session uint64, topic string, queue int) {
	t := m.masterLostTail()
	if t == nil || m.storage.Store().MaxOffset(topic, queue) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sessionLocked(session)[reader{Topic: topic, Queue: queue}] = true
}

// SessionClosed forgets a session.
func (m *Metadata) SessionClosed(session uint64) {
	if t := m.lostTail.Load(); t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.trusted, session)
	}
}

// ChecksReaders reports whether this master may have lost a tail, and so needs Offset.Member.
func (m *Metadata) ChecksReaders() bool { return m.masterLostTail() != nil }

func (t *lostTail) sessionLocked(id uint64) map[reader]bool {
	if t.trusted[id] == nil {
		t.trusted[id] = make(map[reader]bool)
	}
	return t.trusted[id]
}
