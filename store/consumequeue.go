package store

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
)

const (
	// unitSize is the size of a consume-queue unit: position 8, size 4,
	// tagsCode 8 bytes. Java: ConsumeQueue.CQ_STORE_UNIT_SIZE.
	unitSize = 20
	// blockUnits is the number of units in a block of an extent.
	blockUnits = 204
	unitBytes  = blockUnits * unitSize
	// firstTail is the capacity of the tail of a queue with few records.
	firstTail = 8 * unitSize
)

// unit says where the record at one offset of a queue lies in the commit log.
type unit struct {
	position int64
	size     int32 // of the record
	tags     int64
}

func (u unit) appendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(u.position))
	dst = binary.BigEndian.AppendUint32(dst, uint32(u.size))
	return binary.BigEndian.AppendUint64(dst, uint64(u.tags))
}

// unitAt reads unit i of an array of units.
func unitAt(b []byte, i int) unit {
	b = b[i*unitSize : (i+1)*unitSize]
	return unit{
		position: int64(binary.BigEndian.Uint64(b)),
		size:     int32(binary.BigEndian.Uint32(b[8:])),
		tags:     int64(binary.BigEndian.Uint64(b[12:])),
	}
}

// unitsUpTo is the number of units at the start of b that lie at or below a
// position.
func unitsUpTo(b []byte, position int64) int {
	return sort.Search(len(b)/unitSize, func(i int) bool { return unitAt(b, i).position > position })
}

// QueueID identifies a queue.
type QueueID struct {
	Topic string
	ID    int
}

// Range is the stored offsets of a queue, from Min up to but not including Max.
type Range struct {
	Min, Max int64
}

// queue is the consume queue of one (topic, queue id): full blocks in the
// extents, and a tail in memory.
type queue struct {
	key QueueID
	id  uint32 // index in the table, and owner mark of its blocks

	// next is the next offset to give out; dropped means none, because the queue
	// has left the table. Guarded by Store.mu.
	next    int64
	dropped bool

	// mu guards all below. The arrays behind blocks and tail only grow: what a
	// reader has seen under the lock stays as it is, so it may read on without.
	mu     sync.Mutex
	base   int64    // offset of the first unit of blocks, or of tail
	blocks []uint32 // full blocks in the extents, from base on
	tail   []byte   // the units behind them, fewer than blockUnits
	min    int64    // first offset whose record is kept: base, or a little more
	first  int64    // position of that record; 0 while there is none

	sparse atomic.Pointer[survivors] // nil unless compacted or carried; set once, and may be tested without mu

	reported atomic.Int64 // Config.Removed has had the offsets below it
}

func (q *queue) tailBaseLocked() int64 { return q.base + int64(len(q.blocks))*blockUnits }
func (q *queue) maxLocked() int64      { return q.tailBaseLocked() + int64(len(q.tail)/unitSize) }

func (q *queue) bounds() Range {
	q.mu.Lock()
	defer q.mu.Unlock()
	return Range{Min: q.min, Max: q.maxLocked()}
}

// place appends the unit of an offset. The offset must be the next one of the
// queue, or any one when the queue has never held one and first allows it. An error that
// is an [ErrDamaged] means that nothing was placed; any other, that the unit is
// readable but a full block could not be written to disk yet.
func (q *queue) place(x *extents, offset int64, u unit, first bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.placeLocked(x, offset, u, first)
}

func (q *queue) placeLocked(x *extents, offset int64, u unit, first bool) error {
	if want := q.maxLocked(); offset != want {
		if !first || want > 0 {
			return fmt.Errorf("%w: topic %q queue %d: the record at position %d has queue offset %d, expected %d",
				ErrDamaged, q.key.Topic, q.key.ID, u.position, offset, want)
		}
		q.base, q.min = offset, offset
	}
	if q.min == offset {
		q.first = u.position
	}
	if len(q.tail) == cap(q.tail) {
		q.tail = grownTail(q.tail, len(q.blocks) > 0)
	}
	q.tail = u.appendTo(q.tail)
	if len(q.tail) < unitBytes {
		return nil
	}
	n, err := x.add(q.id, q.tailBaseLocked(), q.tail)
	q.blocks = append(q.blocks, n)
	q.tail = nil // readers may still hold it
	return err
}

// grownTail returns a copy of a tail with room for more. It doubles, so that many small
// queues take little memory, unless the queue has filled a block before.
func grownTail(tail []byte, busy bool) []byte {
	size := min(max(firstTail, 2*len(tail)), unitBytes)
	if busy {
		size = unitBytes
	}
	return append(make([]byte, 0, size), tail...)
}

// view is what a reader took from a queue under its lock.
type view struct {
	id     uint32
	base   int64
	blocks []uint32
	tail   []byte
	min    int64
	first  int64
}

func (q *queue) view() view {
	q.mu.Lock()
	defer q.mu.Unlock()
	return view{id: q.id, base: q.base, blocks: q.blocks, tail: q.tail, min: q.min, first: q.first}
}

func (v *view) tailBase() int64 { return v.base + int64(len(v.blocks))*blockUnits }
func (v *view) max() int64      { return v.tailBase() + int64(len(v.tail)/unitSize) }

// units returns the units from offset on that lie together: the rest of a block
// or of the tail. base <= offset < max. They are read-only.
func (v *view) units(x *extents, offset int64) ([]byte, error) {
	if t := v.tailBase(); offset >= t {
		return v.tail[(offset-t)*unitSize:], nil
	}
	i := (offset - v.base) / blockUnits
	first := v.base + i*blockUnits
	b, err := x.read(v.blocks[i], v.id, first)
	if err != nil {
		return nil, err
	}
	return b[(offset-first)*unitSize:], nil
}

// queueTable holds the queues of a store.
type queueTable struct {
	// mu guards all fields. Queues come and go by the holder of Store.mu, or while
	// the store opens.
	mu      sync.RWMutex
	byKey   map[QueueID]*queue
	byTopic map[string][]*queue
	list    []*queue    // by id; see setLocked
	shared  atomic.Bool // all has returned list; set under the read lock
	vacant  []uint32    // ids that the next queues may have
}

func (t *queueTable) get(key QueueID) *queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byKey[key]
}

// ensure returns the queue and makes it when it is missing.
func (t *queueTable) ensure(topic string, id int) *queue {
	if q := t.get(QueueID{topic, id}); q != nil {
		return q
	}
	key := QueueID{strings.Clone(topic), id}
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.vacant); n > 0 {
		q := &queue{key: key, id: t.vacant[n-1]}
		t.vacant = t.vacant[:n-1]
		t.setLocked(q)
		t.nameLocked(q)
		return q
	}
	q := &queue{key: key, id: uint32(len(t.list))}
	t.addLocked(q)
	return q
}

func (t *queueTable) addLocked(q *queue) {
	if q.isVacant() {
		t.vacant = append(t.vacant, q.id)
	} else {
		t.nameLocked(q)
	}
	t.list = append(t.list, q)
}

// nameLocked enters q in the maps.
func (t *queueTable) nameLocked(q *queue) {
	if t.byKey == nil {
		t.byKey, t.byTopic = make(map[QueueID]*queue), make(map[string][]*queue)
	}
	t.byKey[q.key] = q
	t.byTopic[q.key.Topic] = append(t.byTopic[q.key.Topic], q)
}

// setLocked replaces an element of the list, in a copy if a snapshot refers to the list.
func (t *queueTable) setLocked(q *queue) {
	if t.shared.Swap(false) {
		t.list = slices.Clone(t.list)
	}
	t.list[q.id] = q
}

// all is a snapshot, by their numbers. In the place of a queue whose topic was
// dropped is an empty one without a name, until another one gets its number.
func (t *queueTable) all() []*queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	t.shared.Store(true)
	return slices.Clip(t.list)
}

// replace swaps the whole content, while the store opens.
func (t *queueTable) replace(list []*queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.byKey, t.byTopic, t.list, t.vacant = nil, nil, nil, nil
	for _, q := range list {
		t.addLocked(q)
	}
}

// MinOffset returns the first stored offset of a queue, or 0 for an unknown queue. In a
// compacted queue it is the offset of the first surviving record.
func (s *Store) MinOffset(topic string, queueID int) int64 {
	if q := s.queues.get(QueueID{topic, queueID}); q != nil {
		return q.readable().Min
	}
	return 0
}

// MaxOffset returns the offset after the last readable record of a queue, or 0 for an unknown
// queue. Java: MessageStore.getMaxOffsetInQueue.
func (s *Store) MaxOffset(topic string, queueID int) int64 {
	if q := s.queues.get(QueueID{topic, queueID}); q != nil {
		return q.bounds().Max
	}
	return 0
}

// NextOffset returns the offset that the next record appended to a queue gets, or 0 for an unknown
// queue. It exceeds MaxOffset while records await their write, dispatch or confirmation.
func (s *Store) NextOffset(topic string, queueID int) int64 {
	q := s.queues.get(QueueID{topic, queueID})
	if q == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.dropped {
		return 0
	}
	return q.next
}

// Queues iterates over a snapshot of the list of queues, mostly in the order of their first
// write. It reads each range when the iteration reaches it.
func (s *Store) Queues() iter.Seq2[QueueID, Range] {
	return func(yield func(QueueID, Range) bool) {
		for _, q := range s.queues.all() {
			if !q.isVacant() && !yield(q.key, q.readable()) {
				return
			}
		}
	}
}

// QueueCount returns the highest queue ID of a topic plus one, or 0 if it has no queues.
func (s *Store) QueueCount(topic string) (n int) {
	s.queues.mu.RLock()
	defer s.queues.mu.RUnlock()
	for _, q := range s.queues.byTopic[topic] {
		n = max(n, q.key.ID+1)
	}
	return n
}

// queueTrim describes a queue without the records before some position. It is computed
// concurrently with reads and writes, and applied atomically.
type queueTrim struct {
	q      *queue
	blocks int   // blocks to remove
	min    int64 // first offset kept
	first  int64 // position of its record; 0 when none is kept
}

// planTrim computes the trim that removes records before a position. It may read a few blocks.
func (q *queue) planTrim(x *extents, before int64) (queueTrim, error) {
	v := q.view()
	t := queueTrim{q: q, min: v.min, first: v.first}
	if v.min == v.max() || v.first >= before {
		return t, nil
	}
	var units []byte // of the block, or the tail, of the first kept one
	var failed error
	if len(v.tail) > 0 && unitAt(v.tail, 0).position < before {
		t.blocks = len(v.blocks)
	} else {
		t.blocks = sort.Search(len(v.blocks), func(i int) bool {
			if failed != nil || i < int((v.min-v.base)/blockUnits) {
				return false
			}
			b, err := x.read(v.blocks[i], v.id, v.base+int64(i)*blockUnits)
			if err != nil {
				failed = err
				return false
			}
			return unitAt(b, blockUnits-1).position >= before
		})
	}
	if failed == nil && t.blocks < len(v.blocks) {
		units, failed = x.read(v.blocks[t.blocks], v.id, v.base+int64(t.blocks)*blockUnits)
	} else {
		units = v.tail
	}
	if failed != nil {
		return t, fmt.Errorf("topic %q queue %d: %w", q.key.Topic, q.key.ID, failed)
	}
	n := unitsUpTo(units, before-1)
	t.min, t.first = v.base+int64(t.blocks)*blockUnits+int64(n), 0
	if n < len(units)/unitSize {
		t.first = unitAt(units, n).position
	}
	return t, nil
}

// apply applies the trim. It returns false and does nothing if the trim would have emptied
// the queue but records have arrived since; plan it again then. Trims are not concurrent.
func (t queueTrim) apply() bool {
	q := t.q
	q.mu.Lock()
	defer q.mu.Unlock()
	end := q.maxLocked()
	if t.first == 0 && t.min != end {
		return false
	}
	q.min, q.first = t.min, t.first
	if t.min == end {
		q.base, q.blocks, q.tail = end, nil, nil
		return true
	}
	q.base += int64(t.blocks) * blockUnits
	q.blocks = q.blocks[t.blocks:]
	if t.blocks > len(q.blocks) {
		q.blocks = slices.Clone(q.blocks) // let the longer part go
	}
	return true
}

// trim forgets all units of records before a position.
func (q *queue) trim(x *extents, before int64) error {
	for {
		t, err := q.planTrim(x, before)
		if err != nil || t.apply() {
			return err
		}
	}
}

// lowestBlock returns the lowest block number that any queue uses, or next if there is none.
// Numbers only grow, so lower blocks are never used again.
func (t *queueTable) lowestBlock(next uint32) uint32 {
	for _, q := range t.all() {
		if v := q.view(); len(v.blocks) > 0 {
			next = min(next, v.blocks[0])
		}
	}
	return next
}

// Unit is the consume-queue entry of one record. Java: CqUnit.
type Unit struct {
	Offset   int64
	Position int64 // of the record in the log
	Size     int   // of the record in bytes; 0 if it is lost, see [PlanSalvage]
	TagsCode int64 // hash of the tag; in message.ScheduleTopic, the due time in Unix milliseconds
}

// Units returns up to limit consume-queue entries from an offset, and at least one if any exists. A
// short result does not mean that the queue ends there. The result is empty for an unknown queue or an
// offset out of range. A compacted queue has gaps, and accepts any offset below its end. The caller
// owns the slice. Units reads no records, but may read from disk. Errors: those of [Store.Get].
func (s *Store) Units(topic string, queueID int, offset int64, limit int) ([]Unit, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	q := s.queues.get(QueueID{topic, queueID})
	if q == nil {
		return nil, nil
	}
	if q.sparse.Load() == nil {
		return s.denseUnits(q, offset, limit)
	}
	part, bounds := q.sparseFrom(offset, max(limit, 1))
	if !part.keyed && offset < bounds.Min {
		return nil, nil
	}
	if len(part.list) == 0 {
		return s.denseUnits(q, max(offset, part.end), limit)
	}
	units := make([]Unit, len(part.list))
	for i, e := range part.list {
		units[i] = Unit{Offset: e.offset, Position: e.position, Size: int(e.size) - copyFixed, TagsCode: int64(e.tags)}
	}
	return units, nil
}

// denseUnits is Units without regard to compactions.
func (s *Store) denseUnits(q *queue, offset int64, limit int) ([]Unit, error) {
	v := q.view()
	if offset < v.min || offset >= v.max() {
		return nil, nil
	}
	raw, err := v.units(&s.extents, offset)
	if err != nil {
		if offset < q.bounds().Min { // deleted meanwhile
			return nil, nil
		}
		return nil, s.readError(GetRequest{Topic: q.key.Topic, QueueID: q.key.ID, Offset: offset}, fmt.Errorf("read consume-queue entries: %w", err))
	}
	units := make([]Unit, min(max(limit, 1), len(raw)/unitSize))
	for i := range units {
		u := unitAt(raw, i)
		units[i] = Unit{Offset: offset + int64(i), Position: u.position, Size: int(u.size), TagsCode: u.tags}
	}
	return units, nil
}
