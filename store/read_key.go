package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// KeyQuery selects records by key.
type KeyQuery struct {
	// Topic is the records' topic. Key is their unique key or one of their keys.
	Topic, Key string
	// From and To are inclusive limits of the store time, which has millisecond precision. The
	// zero time means no limit.
	From, To time.Time
	// Below selects only records before this position, so that a query can resume where another
	// ended. 0 or less means no limit.
	Below int64
	// Max limits the number of records. 0 or less means one.
	Max int
	// MaxBytes ends the query with the record at which the total size reaches it. 0 or less
	// means no limit.
	MaxBytes int
}

// QueryKey returns the records that match q, newest first. It omits prepared and rolled-back
// transaction records, and returns a record that compaction has moved only once. The records are shared
// as those of GetResult.Records are. It reads from disk once per 65,536 keys in the time range, and
// once per record found. To return any that [Store.Carry] has moved, it reads all records of the key.
// Java: DefaultMessageStore.queryMessage, IndexService.queryOffset.
//
// Errors: [ErrClosed], the error of ctx, file system errors, and [ErrDamaged] with the file and
// position. With ErrDamaged it also returns the readable records.
//
// Differs: RocketMQ returns all records whose key has the same hash, leaves the comparison to the
// caller, and rounds store times to seconds.
func (s *Store) QueryKey(ctx context.Context, q KeyQuery) ([][]byte, error) {
	return s.reader.queryKey(ctx, q)
}

func (rd *reader) queryKey(ctx context.Context, q KeyQuery) ([][]byte, error) {
	if rd.health.closed.Load() {
		return nil, ErrClosed
	}
	search := keySearch{
		reader: rd, ctx: ctx, topic: q.Topic, key: q.Key,
		from: math.MinInt64, to: math.MaxInt64, max: max(1, q.Max), bytes: math.MaxInt,
	}
	if q.MaxBytes > 0 {
		search.bytes = q.MaxBytes
	}
	if !q.From.IsZero() {
		search.from = millisOf(q.From)
		if search.from < math.MaxInt64 && time.UnixMilli(search.from).Before(q.From) {
			search.from++
		}
	}
	if !q.To.IsZero() {
		search.to = millisOf(q.To)
	}
	search.first, search.dispatched = rd.log.First(), rd.dispatcher.dispatched.Load()
	entries := keyindex.Query{
		Hash: keyindex.KeyHash(keyindex.TopicHash(q.Topic), q.Key), From: search.from, To: search.to,
		Below: math.MaxInt64, LogStart: rd.log.First,
	}
	search.below = math.MaxInt64
	if q.Below > 0 {
		search.below = q.Below
	}
	hasCopies := func(c *consumequeue.Queue) bool { return c.Key.Topic == q.Topic && c.IsSparse() }
	compacted := rd.dispatcher.compactedAt.Load() > 0 && slices.ContainsFunc(rd.queues.All(), hasCopies)
	if compacted {
		entries.To = math.MaxInt64 // the index has the times of the copies
	}
	if !compacted || !slices.ContainsFunc(rd.queues.All(), func(c *consumequeue.Queue) bool { return hasCopies(c) && !c.IsCompacted() }) {
		entries.Below = search.below // else it applies to the first positions of the copies
	}
	var failed error
	err := rd.index.Search(ctx, entries, func(position int64) bool {
		failed = search.visit(position)
		return failed == nil && !search.done()
	})
	err = cmp.Or(failed, err)
	if err == nil && compacted && rd.log.First() != search.first { // the original of a skipped copy may have been deleted
		return rd.queryKey(ctx, q)
	}
	err = cmp.Or(err, search.damage)
	for _, v := range search.carried { // they precede the log, and so all other records
		if !search.done() {
			search.add(v)
		}
	}
	switch {
	case err == nil:
		return search.found, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case rd.health.closed.Load():
		return nil, ErrClosed
	}
	err = fmt.Errorf("store: query topic %q for key %q: %w", q.Topic, q.Key, err)
	if errors.Is(err, keyindex.ErrCorrupt) {
		rd.health.noteStale(err)
		rd.health.noteDamage(err)
	}
	if errors.Is(err, ErrDamaged) {
		return search.found, err
	}
	return nil, err
}

// keySearch is one QueryKey.
type keySearch struct {
	reader            *reader
	ctx               context.Context
	topic, key        string
	from, to          int64 // store times of the messages, milliseconds
	max               int
	bytes             int // the remaining limit, which one record may exceed
	below             int64
	found             [][]byte
	carried           []message.View // the newest matches that have their first positions, newest first
	damage            error          // of the first corrupt record
	first, dispatched int64          // positions of the log when the search began
	copies            map[int64]bool // found, by origin
}

func (q *keySearch) done() bool { return len(q.found) >= q.max || q.bytes <= 0 }

// visit adds the record at a position if it matches the query.
func (q *keySearch) visit(position int64) error {
	if err := q.ctx.Err(); err != nil {
		return err
	}
	rec, err := q.reader.messageEntry(position)
	if errors.Is(err, ErrNoRecord) {
		return nil // deleted meanwhile
	}
	var v message.View
	if err == nil {
		if v, err = message.ParseView(messageOf(rec)); err != nil {
			err = q.reader.recordError(position, commitlog.Corruptf(q.reader.log.Dir, position, "%v", err))
		}
	}
	if errors.Is(err, ErrDamaged) {
		q.damage = cmp.Or(q.damage, err)
		return nil
	}
	if err != nil {
		return err
	}
	if isCopy(rec) {
		key, origin := consumequeue.Key{Topic: q.topic, ID: int(v.QueueID())}, copyOf(rec).origin
		if origin >= q.first || q.copies[origin] || !q.reader.holdsCopy(key, v.QueueOffset(), position, q.dispatched) {
			return nil // the original or a later copy is found instead
		}
		if q.copies == nil {
			q.copies = make(map[int64]bool)
		}
		q.copies[origin] = true
	}
	if at := v.StoreTime(); at < q.from || at > q.to || string(v.Topic()) != q.topic || !indexedOf(string(v.Properties())).has(q.key) {
		return nil
	}
	if isCopy(rec) && copyOf(rec).keepsPosition() {
		q.addCarried(copyOf(rec))
	} else if position < q.below {
		q.add(v)
	}
	return nil
}

func (q *keySearch) add(v message.View) {
	q.found = append(q.found, v)
	q.bytes -= len(v)
}

// addCarried sorts a copy in by its first position, and keeps only what fits the limits. The
// index has copies in the order of their moves.
func (q *keySearch) addCarried(c copyRecord) {
	at, _ := slices.BinarySearchFunc(q.carried, c.origin, func(v message.View, origin int64) int { return cmp.Compare(origin, v.Position()) })
	if c.origin >= q.below || at >= q.max {
		return
	}
	q.carried = slices.Insert(q.carried, at, c.appendOriginal(nil))
	n := 0
	for room := q.bytes; n < min(len(q.carried), q.max) && room > 0; n++ {
		room -= len(q.carried[n])
	}
	q.carried = slices.Delete(q.carried, n, len(q.carried))
}

// holdsCopy reports whether the copy at a position is in its queue, or has been replaced by one after position asOf.
func (rd *reader) holdsCopy(key consumequeue.Key, offset, position, asOf int64) bool {
	q := rd.queues.Get(key)
	if q == nil {
		return false
	}
	p, _ := q.SparseFrom(offset, 1)
	return len(p.List) > 0 && p.List[0].Offset == offset && (p.List[0].Position == position || p.List[0].Position > asOf)
}
