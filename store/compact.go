package store

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// A queue is compacted from its first record with message.FlagCompacted on. Retention
// deletes none of its records. A compaction reads the queue to find the latest record of
// each key, appends copies of those that lie up to some position, and then a sweep, which
// removes everything else up to there. Both are log entries, so replay and replicas reach
// the same queue without knowing any key. Copies without a sweep change nothing for readers.

// Limits of one append of copies.
const (
	maxCopies     = 256
	maxCopiesSize = 1 << 20
)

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
	for _, q := range s.compactedQueues() {
		list = append(list, q.key)
	}
	return list
}

func (s *Store) compactedQueues() (list []*queue) {
	if s.compactedAt.Load() == 0 {
		return nil
	}
	for _, q := range s.queues.all() {
		if q.isCompacted() {
			list = append(list, q)
		}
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
	q := s.queues.get(c.Queue)
	if q == nil || !q.isCompacted() {
		return nil
	}
	c.UpTo = min(c.UpTo, s.dispatched.Load())
	r := removal{why: DeletedForCompaction, rules: s.rules(), below: map[*queue]int64{q: math.MaxInt64}}
	err := s.admit(&r)
	if err == nil {
		err = (&compactor{Compaction: c, s: s, q: q, now: nowMillis(), held: r.below[q]}).run(ctx)
	}
	if s.unlessDropped(q, err) != nil {
		return fmt.Errorf("store: compact topic %q queue %d: %w", c.Queue.Topic, c.Queue.ID, err)
	}
	return nil
}

// compactor is one Compact.
type compactor struct {
	Compaction
	s   *Store
	q   *queue
	now int64 // milliseconds

	held    int64 // the records from this offset on stay
	carries bool  // it only writes for Store.Carry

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

func (c *compactor) run(ctx context.Context) error {
	if pin, err := c.q.pin(&c.s.extents); err != nil || pin == 0 || pin > c.UpTo {
		return err
	}
	floor, err := c.s.offsetAt(c.q, c.UpTo+1)
	if err != nil {
		return err
	}
	if err := c.scan(ctx); err != nil {
		return err
	}
	kept := slices.DeleteFunc(c.latest, func(e candidate) bool {
		return e.position > c.UpTo || e.offset < c.held && e.graceFrom > 0 && e.graceFrom < c.now && c.now-e.graceFrom >= c.TombstoneRetention.Milliseconds()
	})
	slices.SortFunc(kept, func(a, b candidate) int { return cmp.Compare(a.offset, b.offset) })
	c.survivors += int64(len(kept))
	if err := c.copyAll(ctx, kept); err != nil {
		return err
	}
	// A replica deletes files after the sweep, and may then truncate what this log loses.
	if err := c.s.Sync(ctx); err != nil {
		return err
	}
	b := c.newBatch()
	b.addCompaction(sweepRecord{key: c.Queue, upTo: c.UpTo, floor: floor, survivors: c.survivors}.appendTo, 0)
	return c.Append(ctx, b)
}

// scan finds the latest record of each key.
func (c *compactor) scan(ctx context.Context) error {
	c.keys = make(map[string]int)
	r := GetRequest{Topic: c.Queue.Topic, QueueID: c.Queue.ID, MaxMessages: maxGroupEntries, MaxBytes: maxCopiesSize}
	for end := c.q.bounds().Max; r.Offset < end; {
		if err := ctx.Err(); err != nil {
			return err
		}
		res, err := c.s.getCompacted(c.q, r)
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

// see takes the next record of the queue.
func (c *compactor) see(rec []byte) {
	stored := copyOf(rec)
	v := stored.message
	e := candidate{offset: v.QueueOffset(), position: v.Position(), size: int32(len(rec))}
	if isCopy(rec) && e.position > c.UpTo {
		c.survivors++
	}
	if v.SysFlag()&message.FlagCompacted == 0 {
		// The topic was deleted during a send, and created again with another policy.
		if retention := c.s.retention(); retention < 0 || e.offset >= c.held || v.StoreTime() > c.s.cutoff(retention) {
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
	if older && c.latest[i].offset < c.held {
		c.latest[i] = e
		return
	}
	c.keys[string(key)] = len(c.latest)
	c.latest = append(c.latest, e)
}

// copyAll appends copies of the records.
func (c *compactor) copyAll(ctx context.Context, kept []candidate) error {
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
func (c *compactor) copy(ctx context.Context, kept []candidate) (int, error) {
	var units []unit
	for bytes := 0; len(units) < min(len(kept), maxCopies) && bytes < maxCopiesSize; {
		e := kept[len(units)]
		units, bytes = append(units, unit{position: e.position, size: e.size}), bytes+int(e.size)
	}
	records, err := c.s.log.readUnordered(units)
	if err != nil {
		return 0, c.s.readError(GetRequest{Topic: c.Queue.Topic, QueueID: c.Queue.ID, Offset: kept[0].offset}, err)
	}
	b := c.newBatch()
	for i, rec := range records {
		stored := copyOf(rec)
		stored.graceFrom = kept[i].graceFrom
		before := len(b.hashes)
		if string(stored.message.Topic()) == c.Queue.Topic {
			b.hashes = stored.appendHashes(b.hashes)
		} else {
			stored.light = 1 + int64(slices.IndexFunc(lightPlaces(stored.message), func(p place) bool { return p.key == c.Queue }))
		}
		b.addCompaction(stored.appendTo, len(b.hashes)-before)
	}
	return len(records), c.Append(ctx, b)
}

func (c *compactor) newBatch() *Batch {
	b := c.s.NewBatch()
	b.topic, b.queueID, b.compacts, b.format = c.Queue.Topic, int32(c.Queue.ID), c.q, stateFormat
	if b.rolls = !c.carries; c.carries {
		b.format = carryFormat
	}
	return b
}

// addCompaction adds a copy or a sweep with the given number of key hashes.
func (b *Batch) addCompaction(appendTo func([]byte) []byte, keys int) {
	at := len(b.buf) + headroom
	b.buf = appendTo(append(b.buf, make([]byte, headroom)...))
	b.records = append(b.records, batchRecord{at: at, size: len(b.buf) - at, keys: keys, silent: true})
	b.bytes += len(b.buf) - at
	b.silent++
}

// errQueueDropped refuses an entry of a compaction after its topic's deletion. A replay
// would add it to the next topic of that name.
var errQueueDropped = fmt.Errorf("store: the topic was deleted during its compaction: %w", ErrBadBatch)
