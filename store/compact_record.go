package store

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// A compaction writes two kinds of log entries; docs/internals/file-formats.md has their
// layouts. Neither takes a queue offset.
const (
	magicCopy  = 0xDAA320F4
	magicSweep = 0xDAA320F5

	copyFixed  = 40 // bytes before the message record
	sweepFixed = 54 // bytes before the topic
)

func isCopy(rec []byte) bool  { return binary.BigEndian.Uint32(rec[4:]) == magicCopy }
func isSweep(rec []byte) bool { return binary.BigEndian.Uint32(rec[4:]) == magicSweep }

// copyRecord is a surviving message at a new position. The message keeps its queue offset
// and store time.
type copyRecord struct {
	origin int64 // the position at which the message was first stored
	// graceFrom is, for a tombstone, when a compaction last saw an older record of its key
	// or first saw the tombstone, in milliseconds. It is 0 in other records.
	graceFrom int64
	// light is 0, or n if the copy is for the nth light queue of the message and not for its
	// own queue. It is stored as a negative graceFrom.
	light   int64
	message message.View
}

// copyOf reads a verified message record or copy.
func copyOf(rec []byte) copyRecord {
	if !isCopy(rec) {
		return copyRecord{origin: message.View(rec).Position(), message: rec}
	}
	be := binary.BigEndian
	grace := int64(be.Uint64(rec[32:]))
	return copyRecord{origin: int64(be.Uint64(rec[24:])), graceFrom: max(grace, 0), light: max(-grace, 0), message: rec[copyFixed:]}
}

// messageOf returns the message of a verified message record or copy.
func messageOf(rec []byte) message.View {
	if isCopy(rec) {
		return rec[copyFixed:]
	}
	return rec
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
		if records[i] = messageOf(rec); size > 0 && isCopy(rec) && copyOf(rec).keepsPosition() {
			at := len(own)
			own = copyOf(rec).appendOriginal(own)
			records[i] = slices.Clip(own[at:])
		}
	}
}

func (c copyRecord) appendTo(dst []byte) []byte {
	be := binary.BigEndian
	dst = appendEntryHead(dst, copyFixed+len(c.message), magicCopy)
	dst = be.AppendUint64(dst, uint64(c.origin))
	dst = be.AppendUint64(dst, uint64(c.graceFrom-c.light))
	return append(dst, c.message...)
}

// sweepRecord ends a compaction of one queue.
type sweepRecord struct {
	key       QueueID
	upTo      int64 // copies up to this position leave the queue
	floor     int64 // so do the original records below this offset
	survivors int64 // copies that must remain

	carries bool  // it is a sweep of Store.Carry, and has from instead of survivors
	from    int64 // copies below this offset leave the queue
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

func (w sweepRecord) appendTo(dst []byte) []byte {
	be := binary.BigEndian
	dst = appendEntryHead(dst, sweepFixed+len(w.key.Topic), magicSweep)
	dst = be.AppendUint64(dst, uint64(w.upTo))
	dst = be.AppendUint64(dst, uint64(w.floor))
	dst = be.AppendUint64(dst, uint64(sweepCount(w.carries, w.survivors, w.from)))
	dst = be.AppendUint32(dst, uint32(w.key.ID))
	dst = be.AppendUint16(dst, uint16(len(w.key.Topic)))
	return append(dst, w.key.Topic...)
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
	r := slot{unit: unit{position: position}, time: compactionTime(rec), silent: true}
	if at := int64(be.Uint64(rec[8:])); at != position || r.time < 0 {
		return slot{}, damagef(path, position, "the compaction entry has position %d", at)
	}
	if isCopy(rec) {
		v, err := message.ParseView(rec[copyFixed:])
		if err != nil || v.Size() != len(rec)-copyFixed || v.Position() != position || v.QueueID() < 0 || v.QueueOffset() < 0 {
			return slot{}, damagef(path, position, "the copy of a compacted message is malformed")
		}
		r.key = QueueID{string(v.Topic()), int(v.QueueID())}
		r.copy = &survivor{offset: v.QueueOffset(), position: position, time: v.StoreTime(), size: int32(len(rec)), tags: int32(v.TagsCode())}
		if n := copyOf(rec).light; n > 0 {
			places := lightPlaces(v)
			if n > int64(len(places)) {
				return slot{}, damagef(path, position, "the copy is for light queue %d of %d", n, len(places))
			}
			r.key, r.copy.offset, r.alias = places[n-1].key, places[n-1].offset, true
		}
		r.compacted = isCompacted(v.SysFlag(), r.key.Topic)
		return r, nil
	}
	if len(rec) <= sweepFixed || int(be.Uint16(rec[52:])) != len(rec)-sweepFixed || be.Uint32(rec[48:]) > math.MaxInt32 {
		return slot{}, damagef(path, position, "the end of a compaction is malformed")
	}
	r.key = QueueID{string(rec[sweepFixed:]), int(be.Uint32(rec[48:]))}
	r.sweep = &sweepRecord{key: r.key, upTo: int64(be.Uint64(rec[24:])), floor: int64(be.Uint64(rec[32:]))}
	r.sweep.carries, r.sweep.survivors, r.sweep.from = parseSweepCount(int64(be.Uint64(rec[40:])))
	if r.sweep.upTo >= position || r.sweep.floor < 0 {
		return slot{}, damagef(path, position, "the compaction covers position %d and offset %d", r.sweep.upTo, r.sweep.floor)
	}
	return r, nil
}
