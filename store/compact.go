package store

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A queue is compacted from its first record with message.FlagCompacted on. Retention deletes none of its records. A
// compaction finds the latest record of each key, and appends copies of those up to some position. It then appends a
// sweep, which removes all other records up to there. Both are log entries, so replay and replicas reach the same
// queue without knowing any key. Copies without a sweep change nothing for readers.
//
// The sweep counts the copies, and a slave that has fewer serves no pull below the sweep's offset. A compaction starts
// a new log file, and new extent and index files once those have rollBlocks, so that its copies keep no old file.

// Limits of one append of copies.
const (
	maxCopies     = 256
	maxCopiesSize = 1 << 20
)

// compactor rewrites records at the end of the log, for Store.Compact and Store.Carry.
type compactor struct {
	base
	dispatcher *dispatcher
	reader     *reader
	guard      *diskGuard
	flusher    *flusher
	appender   *appender
	pauses     *pauses
	retention  *retention
}

// Compaction describes one run of [Store.Compact].
type Compaction struct {
	Queue QueueID
	// UpTo is the last position to compact. Later records stay, and supersede earlier ones.
	UpTo int64
	// TombstoneRetention is how long a tombstone stays after the older records of its key
	// have been removed.
	TombstoneRetention time.Duration
	// Append passes a batch to [Store.Append] of the same store.
	Append func(context.Context, *Batch) error
}

// CompactedQueues returns the compacted queues.
func (s *Store) CompactedQueues() (list []QueueID) {
	for _, q := range s.dispatcher.compactedQueues() {
		list = append(list, QueueID(q.Key))
	}
	return list
}

// Compact removes the superseded records and expired tombstones of a compacted queue up to
// c.UpTo. It moves the remaining records in that range to the end of the log, with their queue
// offsets and store times. The result is readable once it is dispatched. Compact does nothing
// to a queue that is not compacted.
//
// It reads the whole queue and holds all its keys in memory. Calls must not overlap. Errors:
// those of [Store.Get], [Store.Sync] and c.Append. The queue is then unchanged or compacted.
func (s *Store) Compact(ctx context.Context, c Compaction) error {
	cm := &s.compactor
	q := cm.queues.Get(consumequeue.Key(c.Queue))
	if q == nil || !q.IsCompacted() {
		return nil
	}
	cm.retention.surveyor.tombstoneRetention.Store(int64(c.TombstoneRetention))
	c.UpTo = min(c.UpTo, cm.dispatcher.dispatched.Load())
	run, err := cm.newRun(q, c)
	if err == nil {
		err = run.run(ctx)
	}
	if cm.queues.UnlessDropped(q, err) != nil {
		return fmt.Errorf("store: compact topic %q queue %d: %w", c.Queue.Topic, c.Queue.ID, err)
	}
	return nil
}

func (cm *compactor) newRun(q *consumequeue.Queue, c Compaction) (*compactionRun, error) {
	r := removal{why: DeletedForCompaction, rules: cm.retention.rules(), below: map[*consumequeue.Queue]int64{q: math.MaxInt64}}
	err := cm.retention.admit(&r)
	held := heldOffsets{from: r.below[q]}
	if rule := r.rules[QueueID(q.Key)]; rule.Hold {
		if rule.SparseTo > held.from {
			held = heldOffsets{from: rule.SparseTo, earlier: rule.Needed}
		}
		held.within = rule.Within
	}
	return &compactionRun{Compaction: c, compactor: cm, q: q, now: nowMillis(), held: held}, err
}

// heldOffsets are those of a compacted queue that a Rule keeps.
type heldOffsets struct {
	from    int64
	earlier []int64 // sorted
	within  []Range // see Rule.Within
}

func (h heldOffsets) contains(offset int64) bool {
	_, isListed := slices.BinarySearch(h.earlier, offset)
	return (isListed || offset >= h.from) && need{within: h.within}.allows(offset)
}

func (h heldOffsets) equal(other heldOffsets) bool {
	return h.from == other.from && slices.Equal(h.earlier, other.earlier) && slices.Equal(h.within, other.within)
}

// compactionRun is one Compact.
type compactionRun struct {
	Compaction
	*compactor
	q   *consumequeue.Queue
	now int64 // milliseconds

	held    heldOffsets
	carries bool // it only writes for Store.Carry
	sharers sharers

	keys      map[string]int // index in latest
	latest    []candidate
	survivors int64 // after the sweep
}

// candidate is the latest record of a key.
type candidate struct {
	offset, position int64
	graceFrom        int64 // see copyRecord
	size             int32
}

func (e candidate) isTombstone() bool { return e.graceFrom > 0 }

func (c *compactionRun) run(ctx context.Context) error {
	if pin, err := c.q.Pin(c.extents); err != nil || pin == 0 || pin > c.UpTo {
		return err
	}
	floor, err := c.reader.offsetAt(c.q, c.UpTo+1)
	if err != nil {
		return err
	}
	if err := c.scan(ctx); err != nil {
		return err
	}
	kept := slices.DeleteFunc(c.latest, func(e candidate) bool {
		expiredTombstone := e.isTombstone() && e.graceFrom < c.now && c.now-e.graceFrom >= c.TombstoneRetention.Milliseconds()
		return e.position > c.UpTo || expiredTombstone && !c.held.contains(e.offset)
	})
	slices.SortFunc(kept, func(a, b candidate) int { return cmp.Compare(a.offset, b.offset) })
	c.survivors += int64(len(kept))
	if err := c.copyAll(ctx, withoutUnswept(c.q, kept, c.UpTo)); err != nil {
		return err
	}
	// A replica deletes files after the sweep, and may then truncate what this log loses.
	if err := c.flusher.sync(ctx); err != nil {
		return err
	}
	return c.sweep(ctx, consumequeue.Sweep{Key: c.q.Key, UpTo: c.UpTo, Floor: floor, Survivors: c.survivors})
}

// sweep appends a sweep.
func (c *compactionRun) sweep(ctx context.Context, w consumequeue.Sweep) error {
	b := c.newBatch()
	b.addCompaction(func(dst []byte) []byte { return appendSweep(dst, w) }, 0)
	return c.Append(ctx, b)
}

// scan finds the latest record of each key.
func (c *compactionRun) scan(ctx context.Context) error {
	c.keys = make(map[string]int)
	r := GetRequest{Topic: c.Queue.Topic, QueueID: c.Queue.ID, MaxMessages: maxGroupEntries, MaxBytes: maxCopiesSize}
	for end := c.q.Bounds().Max; r.Offset < end; {
		if err := ctx.Err(); err != nil {
			return err
		}
		res, err := c.reader.getCompacted(c.q, r)
		if err != nil {
			return err
		}
		if res.Status == GetNoQueue {
			return errQueueDropped
		}
		for _, rec := range res.Records {
			c.see(rec)
		}
		r.Offset = res.Next
	}
	return nil
}

// see processes the next record of the queue.
func (c *compactionRun) see(rec []byte) {
	stored := copyOf(rec)
	v := stored.message
	e := candidate{offset: v.QueueOffset(), position: v.Position(), size: int32(len(rec))}
	if isCopy(rec) && e.position > c.UpTo {
		c.survivors++
	}
	if v.SysFlag()&message.FlagCompacted == 0 {
		// The topic was deleted during a send, and created again with another policy.
		if retention := c.retention.period(); retention < 0 || c.held.contains(e.offset) || v.StoreTime() > c.pauses.cutoff(retention) {
			c.latest = append(c.latest, e)
		}
		return
	}
	key, _ := message.PropertyBytes(v.Properties(), message.PropKeys)
	i, older := c.keys[string(key)]
	if value, _ := message.PropertyBytes(v.Properties(), message.PropTombstone); string(value) == "true" {
		// A reader may have just read the older record, and needs time to get here.
		if e.graceFrom = stored.graceFrom; older || e.graceFrom == 0 {
			e.graceFrom = c.now
		}
	}
	if older && !c.held.contains(c.latest[i].offset) {
		c.latest[i] = e
		return
	}
	c.keys[string(key)] = len(c.latest)
	c.latest = append(c.latest, e)
}

// withoutUnswept returns the records that lack a copy for a sweep up to a position. A failure must not cost the
// space of a step, so the next one uses the copies of an unfinished one. Those of tombstones have an outdated time.
func withoutUnswept(q *consumequeue.Queue, kept []candidate, upTo int64) []candidate {
	copiedTo := make(map[int64]int64)
	for _, v := range q.Unswept() {
		copiedTo[v.Offset] = v.Position
	}
	return slices.DeleteFunc(kept, func(e candidate) bool { return copiedTo[e.offset] > upTo && !e.isTombstone() })
}

// copyAll appends copies of the records.
func (c *compactionRun) copyAll(ctx context.Context, kept []candidate) error {
	for len(kept) > 0 {
		n, err := c.copy(ctx, kept)
		if err != nil {
			return err
		}
		kept = kept[n:]
	}
	return nil
}

// copy appends copies of the first records, and returns their number.
func (c *compactionRun) copy(ctx context.Context, kept []candidate) (int, error) {
	var units []consumequeue.Unit
	limit := c.cfg.writeBytes()
	for bytes := 0; len(units) < min(len(kept), maxCopies) && int64(bytes) < limit; {
		e := kept[len(units)]
		units, bytes = append(units, consumequeue.Unit{Position: e.position, Size: e.size}), bytes+int(e.size)
	}
	records, err := c.log.ReadUnordered(units)
	if err != nil {
		return 0, c.reader.readError(GetRequest{Topic: c.Queue.Topic, QueueID: c.Queue.ID, Offset: kept[0].offset}, err)
	}
	b := c.newBatch()
	for i, rec := range records {
		stored := copyOf(rec)
		stored.graceFrom = kept[i].graceFrom
		queues := c.sharers.with(c.q, kept[i].position)
		stored.assign(queues)
		for _, q := range queues {
			b.compacts[q.Key] = q
		}
		if len(queues) > 1 {
			b.format = movedFormat
		}
		before := len(b.hashes)
		if stored.light == 0 {
			b.hashes = stored.appendHashes(b.hashes)
		}
		b.addCompaction(stored.appendTo, len(b.hashes)-before)
	}
	return len(records), c.Append(ctx, b)
}

func (c *compactionRun) newBatch() *Batch {
	b := c.appender.newBatch()
	b.topic = c.Queue.Topic
	b.queueID = int32(c.Queue.ID)
	b.compacts = map[consumequeue.Key]*consumequeue.Queue{c.q.Key: c.q}
	b.format = stateFormat
	b.rolls = !c.carries
	if c.carries {
		b.format = carryFormat
	}
	return b
}

// addCompaction adds a copy or a sweep with the given number of key hashes.
func (b *Batch) addCompaction(appendTo func([]byte) []byte, keys int) {
	at := len(b.buf) + commitlog.Headroom
	b.buf = appendTo(append(b.buf, make([]byte, commitlog.Headroom)...))
	b.records = append(b.records, batchRecord{at: at, size: len(b.buf) - at, keys: keys, silent: true})
	b.bytes += len(b.buf) - at
	b.silent++
}

// errQueueDropped refuses an entry of a compaction after its topic's deletion. A replay
// would add it to the next topic of that name.
var errQueueDropped = fmt.Errorf("store: the topic was deleted during its compaction: %w", ErrBadBatch)
