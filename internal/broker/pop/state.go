package pop

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// State is the logstate.Machine of popped messages.
type State struct {
	wake   chan struct{}                  // capacity 1: the worker has work sooner than it planned
	wanted atomic.Pointer[store.Deletion] // what retention wants; nil = nothing

	mu            sync.Mutex // guards the rest; taken before the locks of changed
	queues        map[Key]*queue
	topics        map[string]int // the number of queues of each, so that most deletions need no scan
	scratch       change
	plannedWakeAt int64 // the worker wakes by this deadline unasked
	sparedUntil   int64 // no dead letter is made before this time; see reconnectTime
	masterSince   time.Time
	// changed is called after each change of a queue, while the broker is master.
	// committed is -1 if the queue was forgotten.
	changed func(c *change, committed int64)
}

// NewState returns a State without queues.
func NewState() *State {
	return &State{wake: make(chan struct{}, 1), queues: make(map[Key]*queue), topics: make(map[string]int)}
}

// Kind implements logstate.Machine.
func (*State) Kind() statemark.Kind { return statemark.Pop }

// Name implements logstate.Machine.
func (*State) Name() string { return "popped message" }

// Apply implements logstate.Machine.
func (s *State) Apply(v message.View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if statemark.Replaces(v) {
		s.applyReplacement(v)
		return
	}
	if statemark.Closes(v) != 0 {
		s.apply(deadLetterChange(v), v.Position())
		return
	}
	for d := (decoder{rest: v.Body()}); len(d.rest) > 0; {
		d.change(&s.scratch)
		if d.err == nil { // the broker wrote it
			if len(v.Properties()) > 0 && len(s.scratch.leased) == 1 {
				s.scratch.leased[0].failedAt = v.Position()
			}
			s.apply(&s.scratch, v.Position())
		}
	}
}

func (s *State) apply(c *change, position int64) {
	q, committed := s.queues[c.Key], int64(-1)
	switch {
	case c.forget:
		delete(s.queues, c.Key)
		if q != nil {
			s.topics[c.Topic]--
			if s.topics[c.Topic] == 0 {
				delete(s.topics, c.Topic)
			}
		}
	case q == nil && c.next == 0:
		return
	default:
		if q == nil {
			if len(s.queues) == 0 {
				node.Signal(s.wake) // the sweeps begin
			}
			q = new(queue)
			s.queues[c.Key] = q
			s.topics[c.Topic]++
		}
		q.apply(c, position)
		committed = q.committed()
		if e := q.earliest(true); e != nil && e.deadline < s.plannedWakeAt {
			s.plannedWakeAt = e.deadline
			node.Signal(s.wake)
		}
	}
	if s.changed != nil {
		s.changed(c, committed)
	}
}

// DropTopic implements logstate.Machine.
func (s *State) DropTopic(topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.topics[topic] > 0 {
		delete(s.topics, topic)
		maps.DeleteFunc(s.queues, func(k Key, _ *queue) bool { return k.Topic == topic })
	}
}

// Oldest implements logstate.Machine.
func (s *State) Oldest() (position int64) {
	s.each(func(_ Key, q *queue) { position = min(cmp.Or(position, never), q.oldest()) })
	return position
}

// Pin is state that must be written again before the log is deleted up to a position.
type Pin struct{ Position, Bytes int64 }

// Upper estimates of the encoded size of an entry, and of a change without its texts.
const (
	entryBytes  = 16
	changeBytes = 16
)

// Pins returns the state of all queues.
func (s *State) Pins() (pins []Pin) {
	s.each(func(k Key, q *queue) {
		pins = append(pins, Pin{q.position, int64(changeBytes + len(k.Group) + len(k.Topic) + len(q.attempt))})
		for e := range q.all() {
			if last := &pins[len(pins)-1]; last.Position == e.pin {
				last.Bytes += entryBytes
			} else {
				pins = append(pins, Pin{e.pin, entryBytes})
			}
		}
	})
	return pins
}

// Snapshot implements logstate.Machine.
func (s *State) Snapshot() (b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range slices.SortedFunc(maps.Keys(s.queues), compareKeys) {
		q := s.queues[k]
		c := change{Key: k, next: q.next, attempt: q.attempt, closed: q.early, leased: q.entries, snapshot: true}
		b = c.append(binary.AppendVarint(b, q.position))
	}
	return b
}

func compareKeys(a, b Key) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue))
}

// Restore implements logstate.Machine.
func (s *State) Restore(snapshot []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queues, s.topics = make(map[Key]*queue), make(map[string]int)
	d, c := decoder{rest: snapshot}, change{}
	for len(d.rest) > 0 {
		position := d.number()
		d.change(&c)
		s.queues[c.Key] = &queue{early: slices.Clone(c.closed)}
		s.queues[c.Key].apply(&c, position)
		s.topics[c.Topic]++
	}
	return d.err
}

// Release implements logstate.Releaser.
func (s *State) Release(wanted store.Deletion) {
	s.wanted.Store(&wanted)
	node.Signal(s.wake)
}

// Advance moves every deadline earlier by d. Receipts stay valid until their deadlines.
func (s *State) Advance(d time.Duration) {
	s.mu.Lock()
	s.sparedUntil -= d.Milliseconds()
	s.mu.Unlock()
	s.each(func(k Key, q *queue) {
		for i := range q.entries {
			q.entries[i].deadline -= d.Milliseconds()
		}
		q.reindex()
		if s.changed != nil {
			s.changed(&change{Key: k, next: q.next}, q.committed())
		}
	})
	node.Signal(s.wake)
}

// NextDue returns the earliest deadline after now, or the zero time. It is an earlier one
// while a dead letter is due.
func (s *State) NextDue(now time.Time) (next time.Time) {
	s.each(func(_ Key, q *queue) {
		for e := range q.all() {
			if e.deadline = s.expiry(&e); (e.final() || e.deadline > now.UnixMilli()) && (next.IsZero() || e.deadline < next.UnixMilli()) {
				next = time.UnixMilli(e.deadline)
			}
		}
	})
	return next
}

// expiry returns when the receipt of an entry expires. Call it with mu held.
func (s *State) expiry(e *entry) int64 {
	if e.final() && !e.orphaned && s.sparedUntil-e.deadline < maxReconnect.Milliseconds() {
		return max(e.deadline, s.sparedUntil)
	}
	return e.deadline
}

// accepts reports whether the receipt of an entry is valid at a time. That of an orphan lasts until its
// redelivery, because the program may have saved it. Call it with mu held.
func (s *State) accepts(e *entry, at int64) bool { return e.orphaned || s.expiry(e) > at }

// spare gives the consumers of a new master time to reconnect. It delays dead letters if any message is in its last delivery.
func (s *State) spare(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.masterSince = now
	for _, q := range s.queues {
		if q.earliest(true) != nil {
			s.sparedUntil = now.Add(reconnectTime).UnixMilli()
		}
	}
}

// Postponed counts the invisible messages of a queue whose invisible time was changed
// since their delivery, other than by a renewal. ordered reports that they block the queue.
func (s *State) Postponed(group, topic string, queueID int) (n int64, ordered bool) {
	now := time.Now().UnixMilli()
	s.view(Key{group, topic, queueID}, func(q *queue) {
		for e := range q.all() {
			if e.changed && e.deadline > now {
				n++
			}
		}
		ordered = q.ordered || q.loggedOwner() == ownedByPulls
	})
	return n, ordered
}

// Progress counts a group's messages in a queue, from an offset on. inFlight are invisible.
// finished were acknowledged, filtered out or made dead letters.
func (s *State) Progress(group, topic string, queueID int, from int64) (inFlight, finished int64) {
	now := time.Now().UnixMilli()
	s.view(Key{group, topic, queueID}, func(q *queue) {
		finished = max(q.next-from, 0)
		for e := range q.all() {
			if e.offset < from {
				continue
			}
			finished--
			if e.deadline > now && e.deliveries > 0 {
				inFlight++
			}
		}
	})
	return inFlight, finished
}

// Sparse returns the offset below which a group needs only the listed messages, given that it needs
// none below from. The result is from itself unless the group has finished later ones.
func (s *State) Sparse(k Key, from int64) (end int64, unfinished []int64) {
	end = from
	s.view(k, func(q *queue) {
		if q.open == 0 || q.isReadAgain(from) || len(q.early) > 0 {
			return
		}
		end = max(from, q.next)
		for e := range q.all() {
			unfinished = append(unfinished, e.offset)
		}
	})
	return end, unfinished
}

// Unfinished returns the offsets from first and below end that a group has popped and not finished, in order.
func (s *State) Unfinished(k Key, first, end int64) (offsets []int64) {
	s.view(k, func(q *queue) {
		for e := range q.all() {
			if first <= e.offset && e.offset < end {
				offsets = append(offsets, e.offset)
			}
		}
	})
	return offsets
}

// Outstanding returns what a group has not finished in a queue: the listed offsets, in order, and all from next on.
func (s *State) Outstanding(k Key) (offsets []int64, next int64) {
	s.view(k, func(q *queue) {
		next = q.next
		for e := range q.all() {
			offsets = append(offsets, e.offset)
		}
	})
	return offsets, next
}

// InUse returns, for each group and queue, the first offset that retention must spare because
// a consumer has popped it and may still finish it.
func (s *State) InUse() map[Key]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	patience := sweepInterval
	if time.Since(s.masterSince) < sweepInterval { // consumers have not had time to reconnect
		patience = maxReconnect
	}
	first, abandoned := make(map[Key]int64), time.Now().Add(-patience).UnixMilli()
	for k, q := range s.queues {
		for e := range q.all() {
			if e.final() || e.deadline > abandoned {
				first[k] = e.offset
				break
			}
		}
	}
	return first
}

// view calls f with the state of a queue, if it has any.
func (s *State) view(k Key, f func(*queue)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.queues[k]; q != nil {
		f(q)
	}
}

// viewAny is view, but passes an empty state for a queue without any.
func (s *State) viewAny(k Key, f func(*queue)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[k]
	if q == nil {
		q = new(queue)
	}
	f(q)
}

// each calls f for all queues, with mu held.
func (s *State) each(f func(Key, *queue)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k, q := range s.queues {
		f(k, q)
	}
}

// observe sets the changed callback, and calls it for the present queues.
func (s *State) observe(changed func(c *change, committed int64)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = changed
	if changed != nil {
		for k, q := range s.queues {
			changed(&change{Key: k}, q.committed())
		}
	}
}

// exhausted returns the queues with an entry that is due to become a dead letter, and the
// next such deadline of the others. idle reports that there are no queues.
func (s *State) exhausted(now int64) (keys []Key, next int64, idle bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.plannedWakeAt = never
	for k, q := range s.queues {
		switch e := q.earliest(true); {
		case e == nil:
		case s.expiry(e) <= now:
			keys = append(keys, k)
		default:
			s.plannedWakeAt = min(s.plannedWakeAt, s.expiry(e))
		}
	}
	return keys, s.plannedWakeAt, len(s.queues) == 0
}
