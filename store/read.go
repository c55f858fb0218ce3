package store

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/internal/bufpool"
)

// minScan is how many bytes of units one Get looks at, at least. Java:
// DefaultMessageStore.getMessage, maxFilterMessageCount.
const minScan = 16000

// GetStatus is the outcome of [Store.Get]. Java: GetMessageStatus.
type GetStatus int

// Statuses of a Get at offset o of a queue that holds [min, max), each with GetResult.Next and
// RocketMQ's name.
//
// Differs: OFFSET_FOUND_NULL and MESSAGE_WAS_REMOVING do not occur, because a queue has no holes
// and does not outlive its records. Get skips the offsets of lost records (see [PlanSalvage]) like
// those that do not match. It also skips offsets that compaction has removed, even below min.
const (
	GetFound         GetStatus = iota // records found; next follows the last entry examined. FOUND
	GetNoQueue                        // the queue is unknown; next 0. NO_MATCHED_LOGIC_QUEUE
	GetEmptyQueue                     // max is 0; next 0. NO_MESSAGE_IN_QUEUE
	GetTooSmall                       // o < min; next min. OFFSET_TOO_SMALL
	GetOverflowOne                    // o = max: no record yet; next o. OFFSET_OVERFLOW_ONE
	GetOverflowBadly                  // o > max; next max. OFFSET_OVERFLOW_BADLY
	GetNoMatch                        // no examined entry matched; next follows them. NO_MATCHED_MESSAGE
)

// String returns RocketMQ's name of the status.
func (s GetStatus) String() string {
	switch s {
	case GetFound:
		return "FOUND"
	case GetNoQueue:
		return "NO_MATCHED_LOGIC_QUEUE"
	case GetEmptyQueue:
		return "NO_MESSAGE_IN_QUEUE"
	case GetTooSmall:
		return "OFFSET_TOO_SMALL"
	case GetOverflowOne:
		return "OFFSET_OVERFLOW_ONE"
	case GetOverflowBadly:
		return "OFFSET_OVERFLOW_BADLY"
	case GetNoMatch:
		return "NO_MATCHED_MESSAGE"
	}
	return "UNKNOWN"
}

// GetRequest selects the records of a queue from an offset.
type GetRequest struct {
	Topic   string
	QueueID int
	Offset  int64
	// MaxMessages limits the number of records. 0 or less means one.
	MaxMessages int
	// MaxBytes limits the total size, but the first record is always included. 0 or less means
	// no limit.
	MaxBytes int
	// Match filters by the hash of the tag. Nil matches all. It is called for each
	// consume-queue entry in order, without locks.
	Match func(tagsCode int64) bool
	// Reuse announces that the caller will call GetResult.Release.
	Reuse bool
}

// GetResult is the result of [Store.Get].
type GetResult struct {
	Status GetStatus
	// Records are the encoded records in offset order. They are read-only and stay valid. They
	// may share memory with the store, so copy those that you keep for long.
	Records [][]byte
	// Private reports that Records share memory only with each other.
	Private bool
	// Release may be set if the request has Reuse. It ends the validity of Records, so that
	// the store can reuse their memory. Call it at most once.
	Release func()
	// Next is the offset for the next Get; see [GetStatus].
	Next int64
	// Min and Max are the queue's [Range].
	Min, Max int64
	// Partial reports that the log lacks records of a compacted or carried queue from this offset on: a
	// replica has not received them yet, or they are lost.
	Partial bool
}

// Get reads records of one queue, from disk if necessary. Finding none is a status, not an error.
// Records of a light queue have that queue's ID and offsets. Java: DefaultMessageStore.getMessage.
//
// Errors: [ErrClosed], file system errors, and [ErrDamaged] with the queue, file and position. A
// corrupt record fails a Get only if it is the first record of the result.
func (s *Store) Get(r GetRequest) (res GetResult, err error) {
	if s.closed.Load() {
		return GetResult{}, ErrClosed
	}
	q := s.queues.get(QueueID{r.Topic, r.QueueID})
	if q == nil {
		return GetResult{Status: GetNoQueue}, nil
	}
	if q.sparse.Load() == nil {
		res, err = s.getDense(q, r)
	} else {
		res, err = s.getCompacted(q, r)
		asMessages(res.Records)
	}
	if q.key.isLight() {
		for i, rec := range res.Records {
			res.Records[i] = asLightRecord(rec, r.Topic)
		}
	}
	return res, err
}

// getDense is Get without regard to compactions.
func (s *Store) getDense(q *queue, r GetRequest) (GetResult, error) {
	v := q.view()
	res := GetResult{Min: v.min, Max: v.max()}
	switch {
	case res.Max == 0:
		res.Status = GetEmptyQueue
		return res, nil
	case r.Offset < res.Min:
		res.Status, res.Next = GetTooSmall, res.Min
		return res, nil
	case r.Offset == res.Max:
		res.Status, res.Next = GetOverflowOne, r.Offset
		return res, nil
	case r.Offset > res.Max:
		res.Status, res.Next = GetOverflowBadly, res.Max
		return res, nil
	}
	chosen := s.chosen.get()
	defer s.chosen.put(chosen)
	next, err := s.choose(&v, r, chosen)
	if err != nil {
		return s.readFailed(q, r, err)
	}
	res.Next = next
	if len(*chosen) == 0 {
		res.Status = GetNoMatch
		return res, nil
	}
	if b := s.bufferFor(q, r, *chosen); b != nil {
		b.Records, res.Private, err = s.log.read(*chosen, slices.Grow(b.Records, len(*chosen)), b)
		res.Records, res.Release = b.Records, b.Release
	} else {
		res.Records, res.Private, err = s.log.read(*chosen, make([][]byte, 0, len(*chosen)), nil)
	}
	if errors.Is(err, ErrDamaged) && len(*chosen) > 1 {
		// Intact records before the corrupt one are served, in ever smaller reads.
		r.MaxMessages = len(*chosen) / 2
		return s.getDense(q, r)
	}
	if err != nil {
		return s.readFailed(q, r, err)
	}
	return res, nil
}

// fewRecords is the longest list of records that is not worth recycling.
const fewRecords = 32

// bufferFor returns reusable memory for the records of units, or nil if they need little.
func (s *Store) bufferFor(q *queue, r GetRequest, units []unit) *bufpool.Buffer {
	if !r.Reuse || q.key.isLight() { // Get replaces the records of a light queue
		return nil
	}
	size := 0
	if s.log.onDisk(units[0].position) {
		for _, u := range units {
			if u.size <= scanBytes { // a larger record is read into its own memory
				size += int(u.size)
			}
		}
	}
	if size >= bufpool.MinSize || size == 0 && len(units) > fewRecords {
		return s.responses.Get(size)
	}
	return nil
}

// readFailed is the result of a Get that could not read something: what it
// wanted may have been deleted meanwhile, with all of the topic or beginning with
// the first record.
func (s *Store) readFailed(q *queue, r GetRequest, err error) (GetResult, error) {
	if s.queues.get(q.key) != q { // the topic was dropped meanwhile
		return GetResult{Status: GetNoQueue}, nil
	}
	if b := q.bounds(); r.Offset < b.Min {
		return GetResult{Status: GetTooSmall, Next: b.Min, Min: b.Min, Max: b.Max}, nil
	}
	return GetResult{}, s.readError(r, err)
}

// choose collects the units that Get returns, and tells where it stopped.
func (s *Store) choose(v *view, r GetRequest, chosen *[]unit) (next int64, err error) {
	messages := max(1, r.MaxMessages)
	window := max(minScan/unitSize, int64(messages))
	bytes := int64(math.MaxInt64)
	if r.MaxBytes > 0 {
		bytes = int64(r.MaxBytes)
	}
	stop := v.max()
	if window < stop-r.Offset {
		stop = r.Offset + window
	}
	for next = r.Offset; next < stop; {
		units, err := v.units(&s.extents, next)
		if err != nil {
			return 0, err
		}
		for i := 0; i < len(units)/unitSize && next < stop; i++ {
			u := unitAt(units, i)
			if u.size > 0 && (r.Match == nil || r.Match(u.tags)) { // else void: its record is lost
				bytes -= int64(u.size)
				if bytes < 0 && len(*chosen) > 0 {
					return next, nil
				}
				*chosen = append(*chosen, u)
				if len(*chosen) == messages {
					return next + 1, nil
				}
			}
			next++
		}
	}
	return next, nil
}

// readError prepares the error of a read for the caller.
func (s *Store) readError(r GetRequest, err error) error {
	if s.closed.Load() {
		return ErrClosed
	}
	err = fmt.Errorf("store: read topic %q queue %d from offset %d: %w", r.Topic, r.QueueID, r.Offset, err)
	if errors.Is(err, ErrDamaged) {
		s.noteStale(err)
		s.noteDamage(err)
	}
	return err
}

// unitPool keeps the arrays in which Get collects units.
type unitPool struct{ pool sync.Pool }

func (p *unitPool) get() *[]unit {
	if u, ok := p.pool.Get().(*[]unit); ok {
		return u
	}
	return new([]unit)
}

func (p *unitPool) put(u *[]unit) {
	if cap(*u) <= maxGroupEntries {
		*u = (*u)[:0]
		p.pool.Put(u)
	}
}

// maxDamages limits how many corrupt locations are remembered and reported.
const maxDamages = 1000

// damages holds the locations at which reads have found corruption.
type damages struct {
	mu    sync.Mutex // guards all below
	seen  map[damagePlace]struct{}
	first error
}

// damagePlace is a record of the log, or the text of an error without a position.
type damagePlace struct {
	path     string
	position int64
}

// add notes an error, and reports whether its place is a new one.
func (d *damages) add(err error) bool {
	place := damagePlace{path: err.Error()}
	var at *damageError
	if errors.As(err, &at) {
		place = damagePlace{at.path, at.position}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.seen[place]; known || len(d.seen) >= maxDamages {
		return false
	}
	if d.seen == nil {
		d.seen, d.first = make(map[damagePlace]struct{}), err
	}
	d.seen[place] = struct{}{}
	return true
}

// noteDamage reports an [ErrDamaged] from a read, once per location.
func (s *Store) noteDamage(err error) {
	if !s.damages.add(err) {
		return
	}
	s.cfg.Logger.Error("store: a read found corrupt data", "dir", s.cfg.Dir, "err", err)
	if s.cfg.Damaged != nil {
		s.cfg.Damaged(err)
	}
}

// Damage returns the first corruption that a read has found since Open, or nil. Unlike the
// errors of [Store.Err], it does not stop writes, and all other data stays readable. The next
// Open rebuilds a corrupt consume queue or key index. For a corrupt log, see [Inspect].
func (s *Store) Damage() error {
	s.damages.mu.Lock()
	defer s.damages.mu.Unlock()
	return s.damages.first
}
