package store

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A compaction writes two kinds of log entries; docs/internals/file-formats.md has their
// layouts. Neither takes a queue offset.
const (
	copyFixed   = 40 // bytes before the message record
	sharerBytes = 2  // after it, for each further queue that shares the copy
	sweepFixed  = 54 // bytes before the topic
)

func isCopy(rec []byte) bool  { return binary.BigEndian.Uint32(rec[4:]) == commitlog.MagicCopy }
func isSweep(rec []byte) bool { return binary.BigEndian.Uint32(rec[4:]) == commitlog.MagicSweep }

// copyRecord is a surviving message at a new position. The message keeps its queue offset and store time.
type copyRecord struct {
	origin int64 // the position at which the message was first stored
	// graceFrom is, for a tombstone, when a compaction last saw an older record of its key
	// or first saw the tombstone, in milliseconds. It is 0 in other records.
	graceFrom int64
	// light is 0, or n if the copy is for the nth light queue of the message and not for its
	// own queue. It is stored as a negative graceFrom.
	light   int64
	message message.View
	// sharers has the numbers of the further light queues that the copy is for, as they are stored.
	sharers []byte
}

// copyOf reads a verified message record or copy.
func copyOf(rec []byte) copyRecord {
	if !isCopy(rec) {
		return copyRecord{origin: message.View(rec).Position(), message: rec}
	}
	be := binary.BigEndian
	grace := int64(be.Uint64(rec[32:]))
	v := messageOf(rec)
	return copyRecord{origin: int64(be.Uint64(rec[24:])), graceFrom: max(grace, 0), light: max(-grace, 0), message: v, sharers: rec[copyFixed+len(v):]}
}

// messageOf returns the message of a verified message record or copy.
func messageOf(rec []byte) message.View {
	if !isCopy(rec) {
		return rec
	}
	rest := rec[copyFixed:]
	size := min(int64(binary.BigEndian.Uint32(rest)), int64(len(rest)))
	return rest[:size:size]
}

// assign makes c the copy for some queues of its message.
func (c *copyRecord) assign(queues []*consumequeue.Queue) {
	c.light, c.sharers = 0, nil
	if len(queues) == 1 && queues[0].Key.Topic == string(c.message.Topic()) {
		return
	}
	byName := make(map[string]uint16) // the message's own queue has number 0
	for i, at := range lightPlaces(c.message) {
		byName[at.key.Topic] = uint16(i + 1)
	}
	numbers := make([]uint16, len(queues))
	for i, q := range queues {
		numbers[i] = byName[q.Key.Topic]
	}
	slices.Sort(numbers)
	c.light = int64(numbers[0])
	for _, n := range numbers[1:] {
		c.sharers = binary.BigEndian.AppendUint16(c.sharers, n)
	}
}

// lightNumbers returns the numbers of all light queues that the copy is for, from 1 on.
func (c copyRecord) lightNumbers() (numbers []int64) {
	if c.light > 0 {
		numbers = append(numbers, c.light)
	}
	for stored := range slices.Chunk(c.sharers, sharerBytes) {
		numbers = append(numbers, int64(binary.BigEndian.Uint16(stored)))
	}
	return numbers
}

// keepsPosition reports whether readers get the message with its first position. That holds for
// a carried message, which the key index finds by that position after any number of moves.
func (c copyRecord) keepsPosition() bool {
	return c.light == 0 && !isCompacted(c.message.SysFlag(), string(c.message.Topic()))
}

// appendOriginal appends the message as it was first stored.
func (c copyRecord) appendOriginal(dst []byte) []byte {
	dst = append(dst, c.message...)
	binary.BigEndian.PutUint64(dst[len(dst)-len(c.message)+recordPositionAt:], uint64(c.origin))
	return dst
}

// asMessages replaces verified message records and copies by the messages that readers get.
func asMessages(records [][]byte) {
	size := 0
	for _, rec := range records {
		if isCopy(rec) && copyOf(rec).keepsPosition() {
			size += len(rec) - copyFixed
		}
	}
	own := make([]byte, 0, size) // the records are shared
	for i, rec := range records {
		records[i] = messageOf(rec)
		if size > 0 && isCopy(rec) && copyOf(rec).keepsPosition() {
			at := len(own)
			own = copyOf(rec).appendOriginal(own)
			records[i] = slices.Clip(own[at:])
		}
	}
}

func (c copyRecord) appendTo(dst []byte) []byte {
	be := binary.BigEndian
	dst = appendEntryHead(dst, copyFixed+len(c.message)+len(c.sharers), commitlog.MagicCopy)
	dst = be.AppendUint64(dst, uint64(c.origin))
	dst = be.AppendUint64(dst, uint64(c.graceFrom-c.light))
	dst = append(dst, c.message...)
	return append(dst, c.sharers...)
}

// sweepCount returns the one field that stores these three: negative if it carries.
func sweepCount(carries bool, survivors, from int64) int64 {
	if carries {
		return ^from
	}
	return survivors
}

func parseSweepCount(n int64) (carries bool, survivors, from int64) {
	return n < 0, max(n, 0), max(^n, 0)
}

func appendSweep(dst []byte, w consumequeue.Sweep) []byte {
	be := binary.BigEndian
	dst = appendEntryHead(dst, sweepFixed+len(w.Key.Topic), commitlog.MagicSweep)
	dst = be.AppendUint64(dst, uint64(w.UpTo))
	dst = be.AppendUint64(dst, uint64(w.Floor))
	dst = be.AppendUint64(dst, uint64(sweepCount(w.Carries, w.Survivors, w.From)))
	dst = be.AppendUint32(dst, uint32(w.Key.ID))
	dst = be.AppendUint16(dst, uint16(len(w.Key.Topic)))
	return append(dst, w.Key.Topic...)
}

// appendEntryHead leaves position and store time to patchCompaction.
func appendEntryHead(dst []byte, size int, magic uint32) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(size))
	dst = binary.BigEndian.AppendUint32(dst, magic)
	return append(dst, make([]byte, 16)...)
}

// patchCompaction fills in what an append assigns.
func patchCompaction(rec []byte, position, storeTime int64) {
	binary.BigEndian.PutUint64(rec[8:], uint64(position))
	binary.BigEndian.PutUint64(rec[16:], uint64(storeTime))
	if isCopy(rec) {
		binary.BigEndian.PutUint64(rec[copyFixed+recordPositionAt:], uint64(position))
	}
}

// compactionTime is the store time of a copy or sweep, in milliseconds.
func compactionTime(rec []byte) int64 { return int64(binary.BigEndian.Uint64(rec[16:])) }

// compactionSlot is slotOf for a copy or sweep.
func compactionSlot(path string, position int64, rec []byte) (slot, error) {
	be := binary.BigEndian
	r := slot{unit: consumequeue.Unit{Position: position}, time: compactionTime(rec), silent: true}
	if at := int64(be.Uint64(rec[8:])); at != position || r.time < 0 {
		return slot{}, commitlog.Corruptf(path, position, "the compaction entry has position %d", at)
	}
	if isCopy(rec) {
		return copySlot(path, r, rec)
	}
	if len(rec) <= sweepFixed || int(be.Uint16(rec[52:])) != len(rec)-sweepFixed || be.Uint32(rec[48:]) > math.MaxInt32 {
		return slot{}, commitlog.Corruptf(path, position, "the end of a compaction is malformed")
	}
	r.key = consumequeue.Key{Topic: string(rec[sweepFixed:]), ID: int(be.Uint32(rec[48:]))}
	r.sweep = &consumequeue.Sweep{Key: r.key, UpTo: int64(be.Uint64(rec[24:])), Floor: int64(be.Uint64(rec[32:]))}
	r.sweep.Carries, r.sweep.Survivors, r.sweep.From = parseSweepCount(int64(be.Uint64(rec[40:])))
	if r.sweep.UpTo >= position || r.sweep.Floor < 0 {
		return slot{}, commitlog.Corruptf(path, position, "the compaction covers position %d and offset %d", r.sweep.UpTo, r.sweep.Floor)
	}
	return r, nil
}

// copySlot completes the slot of a copy.
func copySlot(path string, r slot, rec []byte) (slot, error) {
	position := r.unit.Position
	v, err := message.ParseView(rec[copyFixed:])
	if err != nil || (len(rec)-copyFixed-len(v))%sharerBytes != 0 || v.Position() != position || v.QueueID() < 0 || v.QueueOffset() < 0 {
		return slot{}, commitlog.Corruptf(path, position, "the copy of a compacted message is malformed")
	}
	in := func(at place, kind slotKind) slot {
		s := r
		s.key, s.kind = at.key, kind
		s.copy = &consumequeue.Survivor{Offset: at.offset, Position: position, Time: v.StoreTime(), Size: int32(len(rec)), Tags: int32(v.TagsCode())}
		s.compacted = isCompacted(v.SysFlag(), at.key.Topic)
		return s
	}
	stored := copyOf(rec)
	var slots []slot
	if stored.light == 0 {
		own := place{consumequeue.Key{Topic: string(v.Topic()), ID: int(v.QueueID())}, v.QueueOffset()}
		slots = append(slots, in(own, slotOrdinary))
	}
	if numbers := stored.lightNumbers(); len(numbers) > 0 {
		places := lightPlaces(v)
		for _, n := range numbers {
			if n < 1 || n > int64(len(places)) {
				return slot{}, commitlog.Corruptf(path, position, "the copy is for light queue %d of %d", n, len(places))
			}
			slots = append(slots, in(places[n-1], slotAlias))
		}
	}
	first := slots[0]
	first.sharers = slots[1:]
	return first, nil
}
