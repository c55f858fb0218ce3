package store

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// reader serves reads by offset, position, time and key. It has no lock of its own.
type reader struct {
	base
	dispatcher *dispatcher

	chosen    unitPool
	responses bufpool.Pool

	lightCopies lightCopies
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
	// Lost are the offsets before Next that Get has skipped because their records are lost; see [PlanSalvage].
	Lost []int64
}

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

// Get reads records of one queue, from disk if necessary. Finding none is a status, not an error.
// Records of a light queue have that queue's ID and offsets. Java: DefaultMessageStore.getMessage.
//
// Errors: [ErrClosed], file system errors, and [ErrDamaged] with the queue, file and position. A
// corrupt record fails a Get only if it is the first record of the result.
func (s *Store) Get(r GetRequest) (res GetResult, err error) {
	if s.health.closed.Load() {
		return GetResult{}, ErrClosed
	}
	q := s.queues.Find(r.Topic, r.QueueID)
	if q == nil {
		return GetResult{Status: GetNoQueue}, nil
	}
	isSparse := q.IsSparse()
	if !isSparse {
		res, err = s.reader.getDense(q, r)
		isSparse = res.Status == GetTooSmall && q.IsSparse() // its records have moved meanwhile
	}
	if isSparse {
		res, err = s.reader.getCompacted(q, r)
		asMessages(res.Records)
	}
	if isLight(q.Key) {
		for i, rec := range res.Records {
			res.Records[i] = asLightRecord(rec, r.Topic)
		}
	}
	return res, err
}

// getDense is Get without regard to compactions.
func (rd *reader) getDense(q *consumequeue.Queue, r GetRequest) (GetResult, error) {
	v := q.View()
	res := GetResult{Min: v.Min, Max: v.Max()}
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
	chosen := rd.chosen.get()
	defer rd.chosen.put(chosen)
	next, err := rd.choose(&v, r, chosen, &res.Lost)
	if err != nil {
		return rd.readFailed(q, r, err)
	}
	res.Next = next
	if len(*chosen) == 0 {
		res.Status = GetNoMatch
		return res, nil
	}
	if b := rd.bufferFor(q, r, *chosen); b != nil {
		b.Records, res.Private, err = rd.log.Read(*chosen, slices.Grow(b.Records, len(*chosen)), b)
		res.Records, res.Release = b.Records, b.Release
	} else {
		res.Records, res.Private, err = rd.log.Read(*chosen, make([][]byte, 0, len(*chosen)), nil)
	}
	if errors.Is(err, ErrDamaged) && len(*chosen) > 1 {
		// Intact records before the corrupt one are served, in ever smaller reads.
		r.MaxMessages = len(*chosen) / 2
		return rd.getDense(q, r)
	}
	if err != nil {
		return rd.readFailed(q, r, err)
	}
	return res, nil
}

// minScan is the number of bytes of queue entries that one Get may always scan. Java: DefaultMessageStore.getMessage,
// maxFilterMessageCount.
const minScan = 16000

// choose collects the queue entries that Get returns, and returns the offset at which it stopped.
func (rd *reader) choose(v *consumequeue.View, r GetRequest, chosen *[]consumequeue.Unit, lost *[]int64) (next int64, err error) {
	messages := max(1, r.MaxMessages)
	window := max(minScan/consumequeue.UnitSize, int64(messages))
	bytes := int64(math.MaxInt64)
	if r.MaxBytes > 0 {
		bytes = int64(r.MaxBytes)
	}
	stop := v.Max()
	if window < stop-r.Offset {
		stop = r.Offset + window
	}
	for next = r.Offset; next < stop; {
		units, err := v.Units(rd.extents, next)
		if err != nil {
			return 0, err
		}
		for i := 0; i < len(units)/consumequeue.UnitSize && next < stop; i++ {
			u := consumequeue.UnitAt(units, i)
			if u.Size == 0 {
				*lost = append(*lost, next)
			} else if r.Match == nil || r.Match(u.Tags) {
				bytes -= int64(u.Size)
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

// fewRecords is the longest list of records that is not worth recycling.
const fewRecords = 32

// bufferFor returns reusable memory for the records of units, or nil if they need little.
func (rd *reader) bufferFor(q *consumequeue.Queue, r GetRequest, units []consumequeue.Unit) *bufpool.Buffer {
	if !r.Reuse || isLight(q.Key) { // Get replaces the records of a light queue
		return nil
	}
	size := 0
	if rd.log.OnDisk(units[0].Position) {
		for _, u := range units {
			if u.Size <= commitlog.ScanBytes { // a larger record is read into its own memory
				size += int(u.Size)
			}
		}
	}
	if size >= bufpool.MinSize || size == 0 && len(units) > fewRecords {
		return rd.responses.Get(size)
	}
	return nil
}

// readFailed returns the result of a Get after a read error. Its first records or its topic may have been deleted.
func (rd *reader) readFailed(q *consumequeue.Queue, r GetRequest, err error) (GetResult, error) {
	if rd.queues.Get(q.Key) != q { // the topic was dropped meanwhile
		return GetResult{Status: GetNoQueue}, nil
	}
	if b := q.Bounds(); r.Offset < b.Min {
		return GetResult{Status: GetTooSmall, Next: b.Min, Min: b.Min, Max: b.Max}, nil
	}
	return GetResult{}, rd.readError(r, err)
}

// readError prepares the error of a read for the caller.
func (rd *reader) readError(r GetRequest, err error) error {
	if rd.health.closed.Load() {
		return ErrClosed
	}
	err = fmt.Errorf("store: read topic %q queue %d from offset %d: %w", r.Topic, r.QueueID, r.Offset, err)
	if errors.Is(err, ErrDamaged) {
		rd.health.noteStale(err)
		rd.health.noteDamage(err)
	}
	return err
}

// unitPool keeps the arrays in which Get collects queue entries.
type unitPool struct{ pool sync.Pool }

func (p *unitPool) get() *[]consumequeue.Unit {
	if u, ok := p.pool.Get().(*[]consumequeue.Unit); ok {
		return u
	}
	return new([]consumequeue.Unit)
}

func (p *unitPool) put(u *[]consumequeue.Unit) {
	if cap(*u) <= maxGroupEntries {
		*u = (*u)[:0]
		p.pool.Put(u)
	}
}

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
