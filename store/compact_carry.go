package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// Carrying writes the copies and sweeps of a compaction, but keeps a queue's records from an
// offset on instead of the latest one of each key. A sweep without copies expires records.
//
// An offset reset can make a master keep records that a slave has deleted. The slave gets them back with the next copies.

const (
	// maxCarried limits the survivors of carried queues, which take 32 bytes each in memory and
	// in the checkpoint. Beyond it, kept records stay in their files until their space is needed.
	maxCarried = 4 << 20
)

// Carry applies Config.Rules. It removes the records that have outlived their queue's retention.
// It also moves kept records, with their queue offsets and store times, from the oldest files to
// the end of the log if that frees enough space, and calls Config.MovePins for those files. Call it after Config.CarryDue, in the store that
// others replicate. write is Compaction.Append.
//
// It does nothing while Config.BeginRemoval refuses.
// Calls must not overlap with each other or with [Store.Compact]. Errors: those of Compact. No
// kept record is lost then.
func (s *Store) Carry(ctx context.Context, write func(context.Context, *Batch) error) error {
	end, allowed := s.cfg.beginRemoval()
	if !allowed {
		return nil
	}
	defer end()
	cm := &s.compactor
	queues := cm.retention.ruledQueues() // before the rules, which may belong to a new topic of the same name
	c := carrier{compactor: cm, ctx: ctx, write: write, ruled: queues, rules: cm.retention.rules()}
	err := c.expire()
	if c.swept { // a step reads the queues that the sweeps change
		err = cmp.Or(err, cm.flusher.sync(ctx))
	}
	if cm.guard.ledger.state().Plan.ReadsKeys {
		found, readErr := cm.findLatest(ctx)
		err = errors.Join(err, readErr)
		if found {
			cm.signals.wakeJanitor()
		}
	}
	if wanted := cm.retention.blocked.Swap(nil); wanted != nil {
		err = errors.Join(err, cm.guard.withReserve(func() error { return c.carry(*wanted) }))
	}
	if !c.moved {
		err = errors.Join(err, c.reclaim())
	}
	if c.swept || c.moved {
		err = cmp.Or(err, cm.flusher.sync(ctx))
		cm.signals.wakeJanitor()
	}
	if err != nil {
		return fmt.Errorf("store: apply the retention rules: %w", err)
	}
	return nil
}

// carrier is one Carry.
type carrier struct {
	*compactor
	ctx          context.Context
	write        func(context.Context, *Batch) error
	ruled        []*consumequeue.Queue
	rules        map[QueueID]Rule
	swept, moved bool
}

// expire removes expired records from the queues whose age cannot be read from their files.
func (c *carrier) expire() error {
	r := removal{why: DeletedForAge, rules: c.rules, below: make(map[*consumequeue.Queue]int64)}
	for _, q := range c.ruled {
		if part, _ := q.SparseFrom(0, 1); c.rules[QueueID(q.Key)].Retention > 0 || len(part.List) > 0 {
			r.below[q] = q.Bounds().Max
		}
	}
	errs := c.retention.admit(&r)
	for _, q := range c.ruled {
		if from := r.below[q]; from > 0 && from > q.Readable().Min {
			errs = errors.Join(errs, c.queues.UnlessDropped(q, c.sweep(q, consumequeue.Sweep{Floor: from, From: from})))
		}
	}
	return errs
}

// reclaim frees the files that records with a retention of their own have left nearly empty.
func (c *carrier) reclaim() error {
	var last int64
	for _, q := range c.ruled {
		if part, _ := q.SparseFrom(0, 0); c.rules[QueueID(q.Key)].Retention > 0 {
			units, err := c.reader.denseUnits(q, part.End-1, 1)
			if err != nil {
				return c.queues.UnlessDropped(q, err)
			}
			if len(units) > 0 {
				last = max(last, units[0].Position)
			}
		}
	}
	if last == 0 {
		return nil
	}
	files := c.log.Files()
	n := c.log.Search(files, last) + 1
	if n == len(files) {
		n--
		if files[n].Bytes() >= c.cfg.FileSize/4 && last-files[n].Base >= c.log.Written()-last {
			c.appender.rollIdle() // a later call frees it
		}
	}
	return c.carry(Deletion{Reason: DeletedForCompaction, Last: files[n].Base - 1})
}

// carry enables one step of a deletion. The next step waits until these files are deleted, so copies take little
// space, and none are wasted while something else keeps the files.
func (c *carrier) carry(wanted Deletion) error {
	files, plan := c.log.Files(), c.guard.ledger.state().Plan
	if plan.Least > 0 && plan.Files > 0 { // appends wait for space, whatever else wants the files
		wanted.Reason = DeletedForSpace
	}
	if c.log.Search(files, wanted.Last+1) <= 0 || wanted.Reason == DeletedForSpace && plan.Files == 0 {
		return nil
	}
	needs, err := c.retention.needs(c.ruled, c.rules, wanted.Reason)
	if err != nil {
		return err
	}
	var compacted int64
	if wanted.Reason == DeletedForCompaction || wanted.Reason == DeletedForSpace {
		if compacted, err = c.reader.compactionPin(); err != nil {
			return err
		}
	}
	pins := c.cfg.pins()
	oldest := oldestOf(needs, pins)
	if oldest >= files[1].Base && (compacted == 0 || compacted >= files[1].Base) {
		return nil
	}
	s, err := c.retention.surveyor.count(needs, pins, c.rules, wanted.Reason)
	if err != nil {
		return err
	}
	n := c.step(s, wanted, plan)
	defer c.guard.ledger.endCopying()
	if n == 0 {
		return nil
	}
	upTo := s.Files[n].Base - 1
	if compacted > 0 && compacted <= upTo && c.cfg.CompactionDue != nil {
		c.cfg.CompactionDue(Deletion{Reason: DeletedForCompaction, Files: n, First: s.Files[0].Base, Last: upTo})
	}
	if oldestOf(nil, pins) <= upTo {
		c.moved = true
		if err := c.cfg.MovePins(c.ctx, upTo); err != nil {
			return err
		}
	}
	return c.move(slices.DeleteFunc(needs, func(e need) bool { return e.pin > upTo }), upTo, wanted.Reason)
}

// oldestOf returns the position of the oldest record that a step would move.
func oldestOf(needs []need, pins []pin) int64 {
	oldest := int64(math.MaxInt64)
	for _, e := range needs {
		oldest = min(oldest, e.pin)
	}
	for _, p := range pins {
		if p.isRecord() {
			oldest = min(oldest, p.position)
		}
	}
	return oldest
}

// step returns how many files to empty now, or 0 if copying is not worth it or lacks the space.
func (c *carrier) step(s *space.Survey, wanted Deletion, plan space.Plan) int {
	n := s.FilesBefore(wanted.Last + 1)
	reach := s.Reach(c.guard.ledger.state().Usable)
	if wanted.Reason == DeletedForSpace { // the gain may be after the wanted files
		n = min(n, plan.Stretch(s, reach))
	} else { // copying at most half limits both the copying and the disk use
		n = s.StretchWithin(space.FourEighths, min(n, reach))
	}
	if n == 0 {
		return 0
	}
	step := c.guard.ledger.beginStep(s, n)
	survivors := step.Originals
	for _, q := range c.ruled {
		survivors += int64(q.SurvivorCount())
	}
	if step.Originals > 0 && survivors > maxCarried && wanted.Reason != DeletedForSpace {
		return 0
	}
	return step.Files
}

// move copies the needed records up to a position, and sweeps their queues. A queue that fails
// does not stop the others.
func (c *carrier) move(needs []need, upTo int64, why DeletionReason) error {
	if len(needs) == 0 {
		return nil
	}
	c.moved = true
	c.signals.rollDue.Store(true)
	c.retention.pin()
	defer c.retention.unpin()
	floors, errs := c.copyNeeds(needs, upTo)
	below := make(map[*consumequeue.Queue]int64)
	for _, e := range needs {
		if _, copied := floors[e.q]; copied {
			below[e.q] = e.from
		}
	}
	if err := c.flusher.sync(c.ctx); err != nil { // see compactionRun.run
		return errors.Join(errs, err)
	}
	r := &removal{why: why, rules: c.retention.rules(), below: below}
	errs = errors.Join(errs, c.retention.admit(r))
	needs = slices.DeleteFunc(needs, func(e need) bool {
		_, copied := floors[e.q]
		keepsMoreThanCopied := max(below[e.q], e.q.Readable().Min) < e.from // its rule has changed
		return !copied || keepsMoreThanCopied
	})
	if !c.retention.reportGaps(r, needs, upTo, floors) {
		return errs // the next step uses the copies
	}
	for _, e := range needs {
		sweep := consumequeue.Sweep{UpTo: upTo, Floor: floors[e.q], From: max(e.from, e.q.Readable().Min)}
		errs = errors.Join(errs, c.queues.UnlessDropped(e.q, c.sweep(e.q, sweep)))
	}
	return errs
}

func (c *carrier) sweep(q *consumequeue.Queue, w consumequeue.Sweep) error {
	part, _ := q.SparseFrom(0, 0)
	w.Floor = max(w.Floor, part.End) // a replay may lack the earlier sweeps
	w.Key = q.Key
	w.Carries = true
	c.swept = true
	return c.runFor(q).sweep(c.ctx, w)
}

func (c *carrier) runFor(q *consumequeue.Queue) *compactionRun {
	return &compactionRun{Compaction: Compaction{Queue: QueueID(q.Key), Append: c.write}, compactor: c.compactor, q: q, carries: true}
}
