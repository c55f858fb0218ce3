package store

import (
	"encoding/binary"
	"math"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A lost entry replaces an unreadable record, so that positions have no gaps and all other records keep theirs. Only
// a salvage writes it. Its record:
//
//	 0  u32  TOTALSIZE
//	 4  u32  MAGIC 0xDAA320F2
//	 8  u64  position
//	16  u64  store time of the last readable record before it, milliseconds; 0: none
//	24  u64  when it was written, milliseconds
//	32  u64  queue offset of the lost record
//	40  u32  its queue id; 0xFFFFFFFF: the queue is not known
//	44  u16  length of its topic
//	46       the topic, then zeros up to TOTALSIZE
//
// The zeros pad it to the length of what it replaces, where possible. Later entries then keep their byte offsets, and
// the file keeps the size that the next header records. There is always room, because a record holds its topic and
// more.
//
// A lost entry with a known queue is dispatched as a void queue entry: its position, size 0 and tag hash 0. The
// queue's offsets thus have no gaps, and Get skips void entries like messages that do not match. Any other lost entry
// is in no queue. It replaces a record of an uncommitted transaction, or the last record of a queue, of which no
// evidence remains.

const noQueue = math.MaxUint32

// lostRecord is the content of a lost entry.
type lostRecord struct {
	position   int64
	storeTime  int64 // milliseconds; not later than that of any following record
	salvagedAt int64 // milliseconds
	known      bool  // key and offset are known
	key        consumequeue.Key
	offset     int64
}

// size returns the minimum length of its record.
func (l *lostRecord) size() int {
	if !l.known {
		return commitlog.LostFixed
	}
	return commitlog.LostFixed + len(l.key.Topic)
}

// appendTo appends the lost record with a length of size bytes, which is at least l.size().
func (l *lostRecord) appendTo(dst []byte, size int) []byte {
	be := binary.BigEndian
	end := len(dst) + size
	dst = be.AppendUint32(dst, uint32(size))
	dst = be.AppendUint32(dst, commitlog.MagicLost)
	dst = be.AppendUint64(dst, uint64(l.position))
	dst = be.AppendUint64(dst, uint64(l.storeTime))
	dst = be.AppendUint64(dst, uint64(l.salvagedAt))
	if l.known {
		dst = be.AppendUint64(dst, uint64(l.offset))
		dst = be.AppendUint32(dst, uint32(l.key.ID))
		dst = be.AppendUint16(dst, uint16(len(l.key.Topic)))
		dst = append(dst, l.key.Topic...)
	} else {
		dst = be.AppendUint64(dst, 0)
		dst = be.AppendUint32(dst, noQueue)
		dst = be.AppendUint16(dst, 0)
	}
	return append(dst, make([]byte, end-len(dst))...)
}

func isLost(rec []byte) bool { return binary.BigEndian.Uint32(rec[4:]) == commitlog.MagicLost }

// parseLost reads a record for which isLost is true.
func parseLost(rec []byte) (l lostRecord, ok bool) {
	if len(rec) < commitlog.LostFixed {
		return lostRecord{}, false
	}
	be := binary.BigEndian
	l = lostRecord{
		position:   int64(be.Uint64(rec[8:])),
		storeTime:  int64(be.Uint64(rec[16:])),
		salvagedAt: int64(be.Uint64(rec[24:])),
	}
	id, topic := be.Uint32(rec[40:]), int(be.Uint16(rec[44:]))
	if l.position < 1 || l.storeTime < 0 || l.salvagedAt < 0 || topic > len(rec)-commitlog.LostFixed {
		return lostRecord{}, false
	}
	if id == noQueue {
		return l, topic == 0
	}
	l.known, l.offset = true, int64(be.Uint64(rec[32:]))
	l.key = consumequeue.Key{Topic: string(rec[commitlog.LostFixed : commitlog.LostFixed+topic]), ID: int(id)}
	return l, id <= math.MaxInt32 && l.offset >= 0 && l.offset < math.MaxInt64
}
