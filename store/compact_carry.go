package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Carrying writes the copies and sweeps of a compaction, but keeps a queue's records from an
// offset on instead of the latest one of each key. A sweep without copies expires records.

const (
	// maxCarried limits the survivors of carried queues, which take 32 bytes each in memory and
	// in the checkpoint. Beyond it, kept records stay in their files.
	maxCarried = 4 << 20
	// maxCarryStep is the size of the copies after which their old files are deleted.
	maxCarryStep = 32 << 20
	// carryStepMillis is more than the time between two steps.
	carryStepMillis = 3000
	// sizeSamples is the number of consume-queue blocks from which a size is estimated.
	sizeSamples = 8
)

// Carry applies Config.Rules. It removes the records that have outlived their queue's retention.
// It also moves kept records, with their queue offsets and store times, from the oldest files to
// the end of the log if that frees enough space. Call it after Config.CarryDue, in the store that
// others replicate. write is Compaction.Append.
//
// Calls must not overlap with each other or with [Store.Compact]. Errors: those of Compact. No
// kept record is lost then.
func (s *Store) Carry(ctx context.Context, write func(context.Context, *Batch) error) error {
	cm := &s.compactor
	queues := cm.retention.ruledQueues() // before the rules, which may belong to a new topic of the same name
	c := carrier{compactor: cm, ctx: ctx, write: write, ruled: queues, rules: cm.retention.rules()}
	err := c.expire()
	if wanted := cm.retention.blocked.Swap(nil); wanted != nil {
		err = errors.Join(err, cm.guard.withReserve(func() error { return c.carry(*wanted) }))
	}
	if !c.moved {
		err = errors.Join(err, c.reclaim())
	}
	if c.swept {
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
	files := c.log.Files()
	n := c.log.Search(files, wanted.Last+1)
	if n <= 0 {
		return nil
	}
	needs, err := c.retention.needs(c.ruled, c.rules, wanted.Reason)
	if err != nil {
		return err
	}
	compacted, err := c.reader.compactionPin()
	if err != nil {
		return err
	}
	blocks := func(e need) bool { return e.pin < files[1].Base }
	if !slices.ContainsFunc(needs, blocks) && (wanted.Reason != DeletedForCompaction || compacted == 0 || compacted >= files[1].Base) {
		return nil
	}
	if n, err = c.step(files, n, needs, wanted.Reason); n == 0 {
		return err
	}
	upTo := files[n].Base - 1
	if wanted.Reason == DeletedForCompaction && compacted > 0 && compacted <= upTo && c.cfg.CompactionDue != nil {
		c.cfg.CompactionDue(Deletion{Reason: wanted.Reason, Files: n, First: files[0].Base, Last: upTo})
	}
	return c.move(slices.DeleteFunc(needs, func(e need) bool { return e.pin > upTo }), upTo, wanted.Reason)
}

// step returns how many of the first n files to empty now, or 0 if copying is not worth it or lacks the space.
func (c *carrier) step(files []*commitlog.File, n int, needs []need, why DeletionReason) (int, error) {
	// At most half of a stretch of the log is copied, which limits both the copying and the disk use. A nearly full
	// disk justifies more copying, also to free space after the wanted files. While appends are refused, so does any
	// gain of a fifth of the minimum, or a smaller one that lets POP resume: it stops at half of the minimum.
	free, least, pledged := c.guard.usableBytes(), c.guard.min.Load(), c.guard.pledged.Load()
	refusing := why == DeletedForSpace && free > 0 && free < least+pledged
	stretch, eighths := n, int64(4)
	if why == DeletedForSpace {
		stretch, eighths = len(files)-1, 7
	}
	room := int64(maxCarried)
	for _, q := range c.ruled {
		room -= int64(q.SurvivorCount())
	}
	for ; stretch > 0; stretch /= 2 {
		m, err := c.measure(needs, files[:stretch+1])
		if err != nil {
			return 0, err
		}
		if why == DeletedForCompaction {
			m.bytes += c.reader.compactedBytes()
		}
		size, growth := files[stretch].Header.Bytes-files[0].Header.Bytes, min(m.growth, pledged)
		fits := free == 0 || free-growth >= min(least/8, free/2) // the gain may be in the last file
		gain, lack := size-m.bytes+growth, least/2+pledged-free
		if fits && (8*m.bytes <= eighths*size || refusing && (gain >= least/5 || lack > 0 && gain >= lack+least/32)) {
			break
		}
	}
	space := int64(math.MaxInt64)
	if free > 0 { // the rest stays for acknowledgements
		space = max(free-least/8*5, free/2)
	}
	for n = min(n, stretch); n > 0; n /= 2 {
		m, err := c.measure(needs, files[:n+1])
		if err != nil {
			return 0, err
		}
		if m.bytes == 0 || m.originals <= max(room, 0) && m.bytes <= space && (m.bytes <= min(maxCarryStep, space/4) || n == 1) {
			break
		}
	}
	if refusing && n > 0 {
		c.guard.carriesUntil.Store(nowMillis() + carryStepMillis)
	}
	return n, nil
}

// moving is an estimate of what it takes to move records.
type moving struct {
	originals int64 // records that have never been copied
	bytes     int64 // of the log
	growth    int64 // the part of bytes that the records do not take yet
}

// measure estimates the move of the needed records out of all files but the last. It includes a
// sweep for each file, or a log that holds nothing else would be copied again and again.
func (cm *compactor) measure(needs []need, files []*commitlog.File) (m moving, _ error) {
	upTo := files[len(files)-1].Base - 1
	for _, e := range needs {
		if e.pin > upTo {
			continue
		}
		var copies int64
		first := e.q.EachSurvivor(e.from, upTo, func(v consumequeue.Survivor) {
			if e.includes(v.Offset) {
				copies, m.bytes = copies+1, m.bytes+int64(v.Size)+commitlog.Headroom
			}
		})
		end, err := cm.reader.offsetAt(e.q, upTo+1)
		if err != nil {
			return m, err
		}
		size, err := cm.reader.meanSize(e.q, first, end)
		if err != nil {
			return m, err
		}
		originals, sweep := e.count(first, end), int64(commitlog.Headroom+sweepFixed+len(e.q.Key.Topic))
		bytes, steps := originals*(size+copyFixed+commitlog.Headroom), int64(len(files)-1)
		m.originals, m.bytes = m.originals+originals, m.bytes+bytes+min(originals+copies, steps)*sweep
		if lite.IsQueue(e.q.Key.Topic) { // the original counts for the parent
			m.growth += bytes + min(originals, max(steps-copies, 0))*sweep
		} else {
			m.growth += originals * copyFixed
		}
	}
	return m, nil
}

// meanSize estimates the size of the original records in a range of offsets from samples.
func (rd *reader) meanSize(q *consumequeue.Queue, first, end int64) (int64, error) {
	var sampled, size int64
	for at := first; at < end; {
		units, err := rd.denseUnits(q, at, int(end-at))
		if err != nil {
			return 0, err
		}
		for _, u := range units {
			sampled, size = sampled+1, size+int64(u.Size)
		}
		at += max((end-first)/sizeSamples, int64(len(units)), 1)
	}
	return size / max(sampled, 1), nil
}

// move copies the needed records up to a position, and sweeps their queues. A queue that fails
// does not stop the others.
func (c *carrier) move(needs []need, upTo int64, why DeletionReason) (errs error) {
	if len(needs) == 0 {
		return nil
	}
	c.moved = true
	c.signals.rollDue.Store(true)
	c.retention.pin()
	defer c.retention.unpin()
	floors, below := make(map[*consumequeue.Queue]int64), make(map[*consumequeue.Queue]int64)
	for _, e := range needs {
		floor, err := c.copy(e, upTo)
		if errs = errors.Join(errs, c.queues.UnlessDropped(e.q, err)); err == nil {
			floors[e.q], below[e.q] = floor, e.from
		}
	}
	if err := c.flusher.sync(c.ctx); err != nil { // see compactionRun.run
		return errors.Join(errs, err)
	}
	errs = errors.Join(errs, c.retention.admit(&removal{why: why, rules: c.retention.rules(), below: below}))
	for _, e := range needs {
		floor, copied := floors[e.q]
		from := max(e.from, e.q.Readable().Min)
		if copied && from == max(below[e.q], e.q.Readable().Min) { // else a rule has begun to keep more than was copied
			errs = errors.Join(errs, c.queues.UnlessDropped(e.q, c.sweep(e.q, consumequeue.Sweep{UpTo: upTo, Floor: floor, From: from})))
		}
	}
	return errs
}

// copy appends copies of a queue's needed records up to a position. It returns the offset of the
// first original after that position.
func (c *carrier) copy(e need, upTo int64) (floor int64, err error) {
	if floor, err = c.reader.offsetAt(e.q, upTo+1); err != nil {
		return 0, err
	}
	var kept []candidate
	at := e.q.EachSurvivor(e.from, upTo, func(v consumequeue.Survivor) {
		if e.includes(v.Offset) {
			kept = append(kept, candidate{offset: v.Offset, position: v.Position, size: v.Size})
		}
	})
	for at < floor {
		units, err := c.reader.denseUnits(e.q, at, int(min(floor-at, consumequeue.BlockUnits)))
		if len(units) == 0 {
			return 0, cmp.Or(err, errQueueDropped)
		}
		for _, u := range units {
			if u.Size > 0 && e.includes(u.Offset) { // without a size its record is lost
				kept = append(kept, candidate{offset: u.Offset, position: u.Position, size: int32(u.Size)})
			}
		}
		at += int64(len(units))
	}
	return floor, c.runFor(e.q).copyAll(c.ctx, kept)
}

func (c *carrier) sweep(q *consumequeue.Queue, w consumequeue.Sweep) error {
	part, _ := q.SparseFrom(0, 0)
	w.Floor = max(w.Floor, part.End) // a replay may lack the earlier sweeps
	w.Key, w.Carries, c.swept = q.Key, true, true
	return c.runFor(q).sweep(c.ctx, w)
}

func (c *carrier) runFor(q *consumequeue.Queue) *compactionRun {
	return &compactionRun{Compaction: Compaction{Queue: QueueID(q.Key), Append: c.write}, compactor: c.compactor, q: q, carries: true}
}
