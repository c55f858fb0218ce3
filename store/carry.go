package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// Carrying writes the copies and sweeps of a compaction, but keeps a queue's records from an
// offset on instead of the latest one of each key. A sweep without copies expires records.

const (
	// maxCarried limits the survivors of carried queues, which take 32 bytes each in memory and
	// in the checkpoint. Beyond it, kept records stay in their files.
	maxCarried = 4 << 20
	// maxCarryStep is the size of the copies after which their old files are deleted.
	maxCarryStep = 32 << 20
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
	queues := s.ruledQueues() // before the rules, which may be those of a deleted topic's successor
	c := carrier{s: s, ctx: ctx, write: write, queues: queues, rules: s.rules()}
	err := c.expire()
	if wanted := s.blocked.Swap(nil); wanted != nil {
		err = errors.Join(err, s.WithReserve(func() error { return c.carry(*wanted) }))
	}
	if !c.moved {
		err = errors.Join(err, c.reclaim())
	}
	if c.swept {
		err = cmp.Or(err, s.Sync(ctx))
		s.wakeJanitor()
	}
	if err != nil {
		return fmt.Errorf("store: apply the retention rules: %w", err)
	}
	return nil
}

// carrier is one Carry.
type carrier struct {
	s            *Store
	ctx          context.Context
	write        func(context.Context, *Batch) error
	queues       []*queue
	rules        map[QueueID]Rule
	swept, moved bool
}

// need is the part of a queue that a deletion must not remove.
type need struct {
	q         *queue
	from, pin int64 // first offset; lowest position
	sparseTo  int64 // below it, only these offsets are copied:
	needed    []int64
}

func (e need) includes(offset int64) bool {
	_, found := slices.BinarySearch(e.needed, offset)
	return found || offset >= e.sparseTo
}

// count returns how many offsets of a range are included.
func (e need) count(first, end int64) int64 {
	low, _ := slices.BinarySearch(e.needed, first)
	high, _ := slices.BinarySearch(e.needed, min(end, e.sparseTo))
	return int64(max(high-low, 0)) + max(end-max(first, e.sparseTo), 0)
}

// expire removes expired records from the queues whose files do not tell their age.
func (c *carrier) expire() error {
	r := removal{why: DeletedForAge, rules: c.rules, below: make(map[*queue]int64)}
	for _, q := range c.queues {
		if part, _ := q.sparseFrom(0, 1); c.rules[q.key].Retention > 0 || len(part.list) > 0 {
			r.below[q] = q.bounds().Max
		}
	}
	errs := c.s.admit(&r)
	for _, q := range c.queues {
		if from := r.below[q]; from > 0 && from > q.readable().Min {
			errs = errors.Join(errs, c.s.unlessDropped(q, c.sweep(q, sweepRecord{floor: from, from: from})))
		}
	}
	return errs
}

// reclaim frees the files that records with a retention of their own have left nearly empty.
func (c *carrier) reclaim() error {
	var last int64
	for _, q := range c.queues {
		if part, _ := q.sparseFrom(0, 0); c.rules[q.key].Retention > 0 {
			units, err := c.s.denseUnits(q, part.end-1, 1)
			if err != nil {
				return c.s.unlessDropped(q, err)
			}
			if len(units) > 0 {
				last = max(last, units[0].Position)
			}
		}
	}
	if last == 0 {
		return nil
	}
	files := *c.s.log.files.Load()
	n := c.s.log.search(files, last) + 1
	if n == len(files) {
		n--
		if files[n].size.Load() >= c.s.cfg.FileSize/4 && last-files[n].base >= c.s.log.written.Load()-last {
			c.s.rollIdle() // a later call frees it
		}
	}
	return c.carry(Deletion{Reason: DeletedForCompaction, Last: files[n].base - 1})
}

// carry makes one step of a deletion possible. The next step follows when its files are gone,
// so copies take little space, and none are made in vain while something else keeps the files.
func (c *carrier) carry(wanted Deletion) error {
	files := *c.s.log.files.Load()
	n := c.s.log.search(files, wanted.Last+1)
	if n <= 0 {
		return nil
	}
	needs, err := c.s.needs(c.queues, c.rules, wanted.Reason)
	if err != nil {
		return err
	}
	compacted, err := c.s.CompactionPin()
	if err != nil {
		return err
	}
	blocks := func(e need) bool { return e.pin < files[1].base }
	if !slices.ContainsFunc(needs, blocks) && (wanted.Reason != DeletedForCompaction || compacted == 0 || compacted >= files[1].base) {
		return nil
	}
	if n, err = c.step(files, n, needs, wanted.Reason); n == 0 {
		return err
	}
	upTo := files[n].base - 1
	if wanted.Reason == DeletedForCompaction && compacted > 0 && compacted <= upTo && c.s.cfg.CompactionDue != nil {
		c.s.cfg.CompactionDue(Deletion{Reason: wanted.Reason, Files: n, First: files[0].base, Last: upTo})
	}
	return c.move(slices.DeleteFunc(needs, func(e need) bool { return e.pin > upTo }), upTo, wanted.Reason)
}

// step returns how many of the first n files to empty now, or 0 if copying is not worth it or
// lacks the space.
func (c *carrier) step(files []*logFile, n int, needs []need, why DeletionReason) (int, error) {
	// At most half of a stretch of the log is copied, which bounds both the copying and the disk
	// use. A tight disk is worth more copying, also for space that lies behind the wanted files.
	stretch, eighths := n, int64(4)
	if why == DeletedForSpace {
		stretch, eighths = len(files)-1, 7
	}
	room := int64(maxCarried)
	for _, q := range c.queues {
		room -= int64(q.survivorCount())
	}
	for ; stretch > 0; stretch /= 2 {
		_, bytes, err := c.s.measure(needs, files[:stretch+1])
		if err != nil {
			return 0, err
		}
		if why == DeletedForCompaction {
			bytes += c.s.CompactedBytes()
		}
		if 8*bytes <= eighths*(files[stretch].header.bytes-files[0].header.bytes) {
			break
		}
	}
	space := int64(math.MaxInt64)
	if free := c.s.usableBytes(); free > 0 { // most of the reserve stays for acknowledgements
		space = max(free-c.s.cfg.MinFreeBytes/8*5, free/8)
	}
	for n = min(n, stretch); n > 0; n /= 2 {
		originals, bytes, err := c.s.measure(needs, files[:n+1])
		if err != nil {
			return 0, err
		}
		if bytes == 0 || originals <= max(room, 0) && bytes <= space && (bytes <= min(maxCarryStep, space/4) || n == 1) {
			break
		}
	}
	return n, nil
}

// measure estimates the log space that it takes to move the needed records out of all files but
// the last, and counts the records that have never been copied. It includes a sweep for each
// file, or a log that holds nothing else would be copied again and again.
func (s *Store) measure(needs []need, files []*logFile) (originals, bytes int64, _ error) {
	upTo := files[len(files)-1].base - 1
	for _, e := range needs {
		if e.pin > upTo {
			continue
		}
		var records int64
		first := e.q.eachSurvivor(e.from, upTo, func(v survivor) {
			if e.includes(v.offset) {
				records, bytes = records+1, bytes+int64(v.size)
			}
		})
		end, err := s.offsetAt(e.q, upTo+1)
		if err != nil {
			return 0, 0, err
		}
		var sampled, size int64
		for at := first; at < end; at += max((end-first)/sizeSamples, 1) {
			units, err := s.denseUnits(e.q, at, int(max((end-first)/sizeSamples, 1)))
			if err != nil {
				return 0, 0, err
			}
			for _, u := range units[:min(int64(len(units)), end-at)] {
				sampled, size = sampled+1, size+int64(u.Size)+copyFixed
			}
		}
		if n := e.count(first, end); sampled > 0 {
			originals, records, bytes = originals+n, records+n, bytes+size/sampled*n
		}
		bytes += records*headroom + min(records, int64(len(files)-1))*int64(headroom+sweepFixed+len(e.q.key.Topic))
	}
	return originals, bytes, nil
}

// move copies the needed records up to a position, and sweeps their queues. A queue that fails
// does not stop the others.
func (c *carrier) move(needs []need, upTo int64, why DeletionReason) (errs error) {
	if len(needs) == 0 {
		return nil
	}
	c.moved = true
	c.s.janitor.roll.Store(true)
	c.s.trimmer.pin()
	defer c.s.unpin()
	floors, below := make(map[*queue]int64), make(map[*queue]int64)
	for _, e := range needs {
		floor, err := c.copy(e, upTo)
		if errs = errors.Join(errs, c.s.unlessDropped(e.q, err)); err == nil {
			floors[e.q], below[e.q] = floor, e.from
		}
	}
	if err := c.s.Sync(c.ctx); err != nil { // see compactor.run
		return errors.Join(errs, err)
	}
	errs = errors.Join(errs, c.s.admit(&removal{why: why, rules: c.s.rules(), below: below}))
	for _, e := range needs {
		floor, copied := floors[e.q]
		from := max(e.from, e.q.readable().Min)
		if copied && from == max(below[e.q], e.q.readable().Min) { // else a rule has begun to keep more than was copied
			errs = errors.Join(errs, c.s.unlessDropped(e.q, c.sweep(e.q, sweepRecord{upTo: upTo, floor: floor, from: from})))
		}
	}
	return errs
}

// copy appends copies of a queue's needed records up to a position. It returns the offset of the
// first original after that position.
func (c *carrier) copy(e need, upTo int64) (floor int64, err error) {
	if floor, err = c.s.offsetAt(e.q, upTo+1); err != nil {
		return 0, err
	}
	var kept []candidate
	at := e.q.eachSurvivor(e.from, upTo, func(v survivor) {
		if e.includes(v.offset) {
			kept = append(kept, candidate{offset: v.offset, position: v.position, size: v.size})
		}
	})
	for at < floor {
		units, err := c.s.denseUnits(e.q, at, int(min(floor-at, blockUnits)))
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
	return floor, c.compactor(e.q).copyAll(c.ctx, kept)
}

func (c *carrier) sweep(q *queue, w sweepRecord) error {
	part, _ := q.sparseFrom(0, 0)
	w.floor = max(w.floor, part.end) // a replay may lack the earlier sweeps
	w.key, w.carries, c.swept = q.key, true, true
	b := c.compactor(q).newBatch()
	b.addCompaction(w.appendTo, 0)
	return c.write(c.ctx, b)
}

func (c *carrier) compactor(q *queue) *compactor {
	return &compactor{Compaction: Compaction{Queue: q.key, Append: c.write}, s: c.s, q: q, carries: true}
}

// ruledQueues returns the queues to which a Rule applies. The owner of the store keeps the
// delayed records itself, through Config.KeepFrom.
func (s *Store) ruledQueues() []*queue {
	return slices.DeleteFunc(slices.Clone(s.queues.all()), func(q *queue) bool {
		return q.isVacant() || q.key.Topic == message.ScheduleTopic || q.isCompacted()
	})
}
