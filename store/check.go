package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// maxProblems limits the problems that one Check reports.
const maxProblems = 20

// checker compares the log with the consume queues and the key index.
type checker struct {
	extents    *consumequeue.Extents
	health     *health
	dispatcher *dispatcher

	ctx         context.Context
	first       int64 // first and last checked position
	end         int64
	problems    []error
	queues      map[consumequeue.Key]*checkedQueue
	keys        *keyindex.Walker
	keysCorrupt bool     // a run cannot be read; already reported
	hashes      []uint32 // of one record

	// survivors are those that the log gives each queue, and held those that the queues
	// have. held is nil if a compaction after end may have changed them.
	survivors, held map[consumequeue.Key]*consumequeue.Survivors

	past    map[consumequeue.Key]pastQueue // queues of topics that the log will drop
	orphans map[string][]error             // by topic: problems, unless the log later drops the topic
	gone    int64                          // position of the last lost entry whose queue is not known
}

// pastQueue is the progress of the check in a queue that has left the table.
type pastQueue struct {
	next, last int64 // offset that the next record must have; position of the last
}

// checkedQueue is the progress of the check in a queue.
type checkedQueue struct {
	view  consumequeue.View
	next  int64  // offset that the next record must have
	units []byte // from offset at on
	at    int64
	bad   bool // its entries cannot be read; already reported
}

// errTooManyProblems ends a check at maxProblems.
var errTooManyProblems = errors.New("too many problems")

// Check verifies all data stored before the call. Every checksum must match, positions and queue
// offsets must be consecutive, and the consume queues and key index must match the log exactly. Check
// reads the whole log and index from disk. Appends continue meanwhile, but retention deletes no file.
//
// It reports up to 20 problems in one error that matches [ErrDamaged], including the reason why a store
// opened read-only. Other errors: that of ctx, [ErrClosed] and transient read errors.
func (s *Store) Check(ctx context.Context) error {
	return s.checkWithProgress(ctx, func(_, _ int64) {})
}

// checkWithProgress is Check with a callback for the records read.
func (s *Store) checkWithProgress(ctx context.Context, progress func(done, total int64)) error {
	if s.health.closed.Load() {
		return ErrClosed
	}
	s.retention.pin()
	defer s.retention.unpin()
	c := checker{extents: &s.extents, health: &s.health, dispatcher: &s.dispatcher, ctx: ctx}
	c.end, c.queues = s.dispatcher.dispatched.Load(), make(map[consumequeue.Key]*checkedQueue)
	if s.health.readOnly != nil {
		c.problems = append(c.problems, s.health.readOnly)
	}
	c.first = s.log.First()
	// This follows the read of end, so the queues and the index cover every record up to end.
	c.keys = s.index.Walk(s.log.First)
	for _, q := range s.queues.All() {
		v := q.View()
		c.queues[q.Key] = &checkedQueue{view: v, next: v.Min, at: v.Min}
	}
	c.survivors, c.held = make(map[consumequeue.Key]*consumequeue.Survivors), make(map[consumequeue.Key]*consumequeue.Survivors)
	for _, q := range s.queues.All() {
		if kept := q.CloneSurvivors(); kept != nil {
			c.held[q.Key] = kept
		}
	}
	if max(s.dispatcher.compactedAt.Load(), s.dispatcher.dropped.Load()) > c.end {
		c.held = nil
	}
	err := s.log.Scan(c.first, c.end, func(e commitlog.Entry) error {
		progress(e.Position-c.first+1, c.end-c.first+1)
		return c.record(e)
	})
	if err == nil {
		err = c.indexRest()
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case s.health.closed.Load():
		return ErrClosed
	case err != nil && !errors.Is(err, errTooManyProblems) && !errors.Is(err, ErrDamaged) && !errors.Is(err, fs.ErrNotExist):
		// A transient read error is no evidence of corruption.
		return fmt.Errorf("store: check of %s up to position %d stopped at a read error: %w", s.cfg.Dir, c.end, errors.Join(append(c.problems, err)...))
	case err != nil && !errors.Is(err, errTooManyProblems):
		c.problems = append(c.problems, err)
	case err == nil:
		c.rest()
	}
	if len(c.problems) == 0 {
		return nil
	}
	return fmt.Errorf("store: check of %s up to position %d: %w: %w", s.cfg.Dir, c.end, ErrDamaged, errors.Join(c.problems...))
}

// problem records one problem. It returns errTooManyProblems when the check must stop.
func (c *checker) problem(format string, args ...any) error {
	c.problems = append(c.problems, fmt.Errorf(format, args...))
	if len(c.problems) >= maxProblems {
		return errTooManyProblems
	}
	return nil
}

// record compares one record of the log with its queue entry.
func (c *checker) record(e commitlog.Entry) error {
	if err := c.ctx.Err(); err != nil {
		return err
	}
	r, err := slotOf(e.File.Path, e.Position, e.Record)
	if err != nil {
		return c.problem("position %d in %s: %v", e.Position, e.File.Path, err)
	}
	if r.isMessage() {
		if err := messageOf(e.Record).CheckBody(); err != nil {
			return c.problem("position %d in %s: %v", e.Position, e.File.Path, err)
		}
	}
	switch {
	case r.kind == slotDrop:
		return c.drop(r.key.Topic, e.Position)
	case r.compacts():
		return c.compaction(e, r)
	case r.silent:
		if r.kind == slotLost {
			c.gone = e.Position
		}
		return nil
	}
	if err := c.index(e, r); err != nil {
		return err
	}
	for _, at := range r.light {
		if err := c.queued(e.Position, r.inLightQueue(at)); err != nil {
			return err
		}
	}
	return c.queued(e.Position, r)
}

// compaction applies a copy or a sweep to the expected survivors.
func (c *checker) compaction(e commitlog.Entry, r slot) error {
	if r.sweep != nil {
		c.survivorsOf(r.key).Sweep(r.sweep, e.Position)
		return nil
	}
	c.survivorsOf(r.key).Add(*r.copy)
	for _, s := range r.sharers {
		c.survivorsOf(s.key).Add(*s.copy)
	}
	if r.kind == slotAlias {
		return nil
	}
	return c.index(e, r)
}

func (c *checker) survivorsOf(key consumequeue.Key) *consumequeue.Survivors {
	if c.survivors[key] == nil {
		c.survivors[key] = new(consumequeue.Survivors)
	}
	return c.survivors[key]
}

// compareSurvivors reports the queues whose survivors are not those of the log.
func (c *checker) compareSurvivors() error {
	if c.held == nil {
		return nil
	}
	for key := range c.queues {
		want, got := cmp.Or(c.survivors[key], new(consumequeue.Survivors)), cmp.Or(c.held[key], new(consumequeue.Survivors))
		if !slices.Equal(want.All(), got.All()) || want.SweptAt > 0 && got.Floor > want.Floor {
			err := c.problem("topic %q queue %d: the queue has %d compacted records below offset %d, but the log has %d below offset %d",
				key.Topic, key.ID, len(got.List), got.Floor, len(want.List), want.Floor)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// queued compares a record with its entry in the queue of r.
func (c *checker) queued(position int64, r slot) error {
	key, offset := r.key, r.offset
	q := c.queues[key]
	if q == nil || q.view.First == 0 || position < q.view.First {
		return c.pastRecord(position, r, q)
	}
	if past, ok := c.past[key]; ok && offset == 0 && past.last < c.gone {
		// The topic's drop entry is among the lost entries in between.
		if err := c.drop(key.Topic, position); err != nil {
			return err
		}
	}
	if !(place{key, offset}).follows(q.next) {
		err := c.problem("position %d: topic %q queue %d: queue offset %d follows %d", position, key.Topic, key.ID, offset, q.next-1)
		if err != nil {
			return err
		}
	}
	q.next = offset + 1
	if q.bad {
		return nil
	}
	if offset < q.view.Min || offset >= q.view.Max() {
		return c.problem("position %d: topic %q queue %d has no consume-queue entry at offset %d; it holds %d up to %d",
			position, key.Topic, key.ID, offset, q.view.Min, q.view.Max())
	}
	got, err := q.unit(c.extents, offset)
	if err != nil {
		q.bad = true
		c.health.noteStale(err)
		return c.problem("topic %q queue %d: %w", key.Topic, key.ID, err)
	}
	want := r.unit
	if key.Topic == message.ScheduleTopic && got.Tags >= r.time {
		want.Tags = got.Tags // the due time, computed from the delay levels of that time
	}
	if got != want {
		return c.problem("topic %q queue %d offset %d: the consume-queue entry has position %d size %d tagsCode %d, but the log has %d, %d, %d",
			key.Topic, key.ID, offset, got.Position, got.Size, got.Tags, want.Position, want.Size, want.Tags)
	}
	return nil
}

// pastRecord follows a queue that is not in the table or starts after the record. A later drop makes that valid.
func (c *checker) pastRecord(position int64, r slot, q *checkedQueue) error {
	key := r.key
	if c.past == nil {
		c.past, c.orphans = make(map[consumequeue.Key]pastQueue), make(map[string][]error)
	}
	past, ok := c.past[key]
	if ok && r.offset == 0 && past.last < c.gone {
		if err := c.drop(key.Topic, position); err != nil {
			return err
		}
		ok = false
	}
	c.past[key] = pastQueue{next: r.offset + 1, last: position}
	if ok && !(place{key, r.offset}).follows(past.next) {
		return c.problem("position %d: topic %q queue %d: queue offset %d follows %d", position, key.Topic, key.ID, r.offset, past.next-1)
	}
	if len(c.orphans[key.Topic]) >= maxProblems {
		return nil
	}
	err := fmt.Errorf("position %d: topic %q queue %d is not in the queue table", position, key.Topic, key.ID)
	if q != nil {
		err = fmt.Errorf("position %d: topic %q queue %d has no consume-queue entry at offset %d; it holds %d up to %d",
			position, key.Topic, key.ID, r.offset, q.view.Min, q.view.Max())
	}
	c.orphans[key.Topic] = append(c.orphans[key.Topic], err)
	return nil
}

// drop applies a topic's drop entry.
func (c *checker) drop(topic string, position int64) error {
	delete(c.orphans, topic)
	deleteTopic(c.survivors, topic)
	deleteTopic(c.past, topic)
	for _, key := range keysOfTopic(c.queues, topic) {
		if q := c.queues[key]; q.view.First != 0 && q.view.First < position {
			const text = "position %d: topic %q was deleted there, but its queue %d still holds the record at position %d"
			if err := c.problem(text, position, topic, key.ID, q.view.First); err != nil {
				return err
			}
		}
	}
	return nil
}

// unit reads the queue entry at an offset, and caches the following ones.
func (q *checkedQueue) unit(x *consumequeue.Extents, offset int64) (consumequeue.Unit, error) {
	if i := offset - q.at; i < 0 || i >= int64(len(q.units)/consumequeue.UnitSize) {
		units, err := q.view.Units(x, offset)
		if err != nil {
			return consumequeue.Unit{}, err
		}
		q.units, q.at = units, offset
	}
	return consumequeue.UnitAt(q.units, int(offset-q.at)), nil
}

// rest checks the remaining queue entries, which must point past the end of the check.
func (c *checker) rest() {
	if c.compareSurvivors() != nil {
		return
	}
	if c.dispatcher.dropped.Load() <= c.end { // else their drop entry may follow the end
		for _, topic := range slices.Sorted(maps.Keys(c.orphans)) {
			for _, err := range c.orphans[topic] {
				if c.problem("%w", err) != nil {
					return
				}
			}
		}
	}
	for key, q := range c.queues {
		if q.bad || q.next >= q.view.Max() {
			continue
		}
		u, err := q.unit(c.extents, q.next)
		switch {
		case err != nil:
			c.health.noteStale(err)
			err = c.problem("topic %q queue %d: %w", key.Topic, key.ID, err)
		case u.Position <= c.end:
			err = c.problem("topic %q queue %d offset %d: the consume-queue entry points at position %d, which holds no record of this queue",
				key.Topic, key.ID, q.next, u.Position)
		}
		if err != nil {
			return
		}
	}
}

// index compares one record of the log with its key-index entries.
func (c *checker) index(e commitlog.Entry, r slot) error {
	w := c.keys
	if c.keysCorrupt {
		return nil
	}
	var got []uint32
	want := r.appendHashes(c.hashes[:0], e.Record)
	c.hashes = want
	slices.Sort(want)
	for {
		position, time, ok, err := w.Peek()
		if err != nil {
			return c.badIndex(err)
		}
		if !ok || position > e.Position {
			break
		}
		if hash := w.Next(); position < e.Position {
			if position >= c.first {
				err = c.problem("%w: an entry points at position %d, which holds no indexed record", keyindex.ErrCorrupt, position)
			}
		} else {
			got = append(got, hash)
			if time != r.time {
				err = c.problem("%w: position %d: the entry has store time %d, but the record has %d", keyindex.ErrCorrupt, position, time, r.time)
			}
		}
		if err != nil {
			return err
		}
	}
	if !slices.Equal(got, want) {
		return c.problem("%w: position %d: topic %q queue %d: the index has key hashes %x, expected %x",
			keyindex.ErrCorrupt, e.Position, r.key.Topic, r.key.ID, got, want)
	}
	return nil
}

// badIndex reports corruption in the key index.
func (c *checker) badIndex(err error) error {
	if !errors.Is(err, keyindex.ErrCorrupt) {
		return err
	}
	c.keysCorrupt = true
	c.health.noteStale(err)
	return c.problem("%w", err)
}

// indexRest checks the index entries that follow those of the checked records.
func (c *checker) indexRest() error {
	if c.keysCorrupt {
		return nil
	}
	position, _, ok, err := c.keys.Peek()
	for ; ok && position < c.first; position, _, ok, err = c.keys.Peek() {
		c.keys.Next()
	}
	switch {
	case err != nil:
		return c.badIndex(err)
	case ok && position <= c.end:
		return c.problem("%w: an entry points at position %d, which holds no indexed record", keyindex.ErrCorrupt, position)
	}
	return nil
}
