package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/keyindex"
	"github.com/pocketmq/pocketmq/message"
)

// KeyQuery asks for the records that have a key.
type KeyQuery struct {
	// Topic is the topic that the records lie in, and Key what is looked for:
	// their unique key, or one of their keys.
	Topic, Key string
	// From and To bound the store times, both included; the zero time is no
	// bound. Store times count milliseconds.
	From, To time.Time
	// Below is a position that all records lie below, so that a query can go on
	// where another one ended; 0 or less is no bound.
	Below int64
	// Max bounds the number of records; 0 or less asks for one.
	Max int
	// MaxBytes ends the query with the record that takes the size of all to it; 0
	// or less is no bound.
	MaxBytes int
}

// QueryKey returns the records of a topic whose unique key is q.Key, or among
// whose keys it is, the newest first. The records are read-only, stay valid and
// may share memory with the store: keep copies of what is kept for long.
// Records of prepared and rolled back transactions are not found. A record that a
// compaction has moved is found once.
//
// Errors: [ErrClosed], the error of ctx, [ErrDamaged] with file and position, and
// those of the file system. Beside ErrDamaged it returns what can be read: a
// damaged record does not hide others. It reads from disk once per 64 Ki keys stored
// within the times, and per record found. Safe for concurrent use. Java:
// DefaultMessageStore.queryMessage, IndexService.queryOffset.
//
// Differs: RocketMQ takes all whose key has the same hash, leaves the
// comparison to who asked, and rounds store times to seconds.
func (s *Store) QueryKey(ctx context.Context, q KeyQuery) ([][]byte, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	search := keySearch{
		s: s, ctx: ctx, topic: q.Topic, key: q.Key,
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
	search.first, search.dispatched = s.log.min(), s.dispatched.Load()
	entries := keyindex.Query{
		Hash: keyindex.KeyHash(keyindex.TopicHash(q.Topic), q.Key), From: search.from, To: search.to,
		Below: math.MaxInt64, LogStart: s.log.min,
	}
	if q.Below > 0 {
		entries.Below = q.Below
	}
	compacted := slices.ContainsFunc(s.compactedQueues(), func(c *queue) bool { return c.key.Topic == q.Topic })
	if compacted {
		entries.To = math.MaxInt64 // the index has the times of the copies
	}
	var failed error
	err := s.index.Search(ctx, entries, func(position int64) bool {
		failed = search.look(position)
		return failed == nil && !search.done()
	})
	err = cmp.Or(failed, err)
	if err == nil && compacted && s.log.min() != search.first { // an original may be gone whose copy was skipped
		return s.QueryKey(ctx, q)
	}
	if err == nil {
		err = search.damage
	}
	switch {
	case err == nil:
		return search.found, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case s.closed.Load():
		return nil, ErrClosed
	}
	err = fmt.Errorf("store: query topic %q for key %q: %w", q.Topic, q.Key, err)
	if errors.Is(err, keyindex.ErrCorrupt) {
		s.noteStale(err)
		s.noteDamage(err)
	}
	if errors.Is(err, ErrDamaged) {
		return search.found, err
	}
	return nil, err
}

// keySearch is one QueryKey.
type keySearch struct {
	s                 *Store
	ctx               context.Context
	topic, key        string
	from, to          int64 // store times of the messages, milliseconds
	max               int
	bytes             int // what may still be added, and then one more
	found             [][]byte
	damage            error          // of the first record that is damaged
	first, dispatched int64          // positions of the log when the search began
	copies            map[int64]bool // found, by origin
}

func (q *keySearch) done() bool { return len(q.found) >= q.max || q.bytes <= 0 }

// look adds the record at a position if it matches the query.
func (q *keySearch) look(position int64) error {
	if err := q.ctx.Err(); err != nil {
		return err
	}
	rec, err := q.s.messageEntry(position)
	if errors.Is(err, ErrNoRecord) {
		return nil // deleted meanwhile
	}
	var v message.View
	if err == nil {
		if v, err = message.ParseView(messageOf(rec)); err != nil {
			err = q.s.recordError(position, damagef(q.s.log.dir, position, "%v", err))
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
		key, origin := QueueID{q.topic, int(v.QueueID())}, copyOf(rec).origin
		if origin >= q.first || q.copies[origin] || !q.s.holdsCopy(key, v.QueueOffset(), position, q.dispatched) {
			return nil // the original or a later copy is found instead
		}
		if q.copies == nil {
			q.copies = make(map[int64]bool)
		}
		q.copies[origin] = true
	}
	if at := v.StoreTime(); at >= q.from && at <= q.to && string(v.Topic()) == q.topic && indexedOf(string(v.Properties())).has(q.key) {
		q.found = append(q.found, v)
		q.bytes -= len(v)
	}
	return nil
}
