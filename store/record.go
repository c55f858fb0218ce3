package store

import (
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// storeTimeOfEntry returns a verified record's store time in milliseconds. A lost entry's is between its neighbours'.
func storeTimeOfEntry(rec []byte) (int64, error) {
	if isLost(rec) {
		l, ok := parseLost(rec)
		if !ok {
			return 0, message.ErrBadRecord
		}
		return l.storeTime, nil
	}
	if isDrop(rec) {
		d, ok := parseDrop(rec)
		if !ok {
			return 0, message.ErrBadRecord
		}
		return d.storeTime, nil
	}
	if isCopy(rec) || isSweep(rec) {
		return compactionTime(rec), nil
	}
	v, err := message.ParseView(rec)
	if err != nil {
		return 0, err
	}
	return v.StoreTime(), nil
}

// slot describes where a verified log entry belongs.
type slot struct {
	key    consumequeue.Key
	offset int64
	unit   consumequeue.Unit
	time   int64 // store time, milliseconds
	silent bool  // it is in no queue
	kind   slotKind
	state  message.View // the record, if it is a state record

	light     []place                // in its light queues
	compacted bool                   // it makes its queue a compacted one
	copy      *consumequeue.Survivor // of a compaction; it is silent
	sweep     *consumequeue.Sweep    // likewise
	sharers   []slot                 // of the same copy in further light queues
}

// slotKind marks the log entries that need special handling.
type slotKind uint8

const (
	slotOrdinary slotKind = iota
	slotLost              // the placeholder of a lost record
	slotDrop              // it drops the topic of key, and is silent
	slotAlias             // a compaction's copy for a light queue of its message
)

// isMessage reports whether the entry holds a message.
func (r *slot) isMessage() bool { return r.kind != slotLost && r.kind != slotDrop && r.sweep == nil }

// isIndexed reports whether the keys of the entry are in the key index.
func (r *slot) isIndexed() bool { return !r.silent || r.copy != nil && r.kind != slotAlias }

// rolls reports whether the entry starts a log file; see appender.beginWrite.
func (r *slot) rolls() bool {
	return r.copy != nil && r.compacted || r.sweep != nil && !r.sweep.Carries
}

// compacts reports whether the entry was written by a compaction or by Store.Carry.
func (r *slot) compacts() bool { return r.copy != nil || r.sweep != nil }

// format returns the first format whose builds read the entry correctly.
func (r *slot) format() int {
	switch {
	case len(r.sharers) > 0:
		return movedFormat
	case r.compacts() && !r.rolls():
		return carryFormat
	case r.state != nil || r.light != nil || r.compacted || r.compacts():
		return stateFormat
	}
	return baseFormat
}

// slotOf decodes a verified entry. It fails if the entry contradicts its position.
func slotOf(path string, position int64, rec []byte) (slot, error) {
	if isLost(rec) {
		l, ok := parseLost(rec)
		if !ok || l.position != position {
			return slot{}, commitlog.Corruptf(path, position, "the placeholder of a lost record has position %d", l.position)
		}
		return slot{
			key: l.key, offset: l.offset, unit: consumequeue.Unit{Position: position}, time: l.storeTime,
			silent: !l.known, kind: slotLost,
		}, nil
	}
	if isDrop(rec) {
		d, ok := parseDrop(rec)
		if !ok || d.position != position {
			return slot{}, commitlog.Corruptf(path, position, "the topic deletion has position %d", d.position)
		}
		return slot{key: consumequeue.Key{Topic: d.topic}, unit: consumequeue.Unit{Position: position}, time: d.storeTime, silent: true, kind: slotDrop}, nil
	}
	if isCopy(rec) || isSweep(rec) {
		return compactionSlot(path, position, rec)
	}
	v, err := message.ParseView(rec)
	switch {
	case err != nil:
		return slot{}, commitlog.Corruptf(path, position, "%v", err)
	case v.Size() != len(rec):
		return slot{}, commitlog.Corruptf(path, position, "the record has %d bytes, but its size field is %d", len(rec), v.Size())
	case v.Position() != position:
		return slot{}, commitlog.Corruptf(path, position, "the record's position field is %d", v.Position())
	case v.QueueID() < 0:
		return slot{}, commitlog.Corruptf(path, position, "the record has queue id %d", v.QueueID())
	}
	s := slot{time: v.StoreTime(), silent: undispatched(v.SysFlag())}
	if isStateRecord(v.SysFlag(), v.PreparedTransactionOffset()) {
		s.state, s.unit.Position = v, position
	}
	if !s.silent {
		s.key = consumequeue.Key{Topic: string(v.Topic()), ID: int(v.QueueID())}
		s.offset = v.QueueOffset()
		s.unit = consumequeue.Unit{Position: position, Size: int32(len(rec)), Tags: v.TagsCode()}
		s.compacted = isCompacted(v.SysFlag(), s.key.Topic)
		if v.SysFlag()&message.FlagLightQueues != 0 {
			s.light = lightPlaces(v)
		}
	}
	return s, nil
}

// nowMillis is the wall clock in milliseconds.
func nowMillis() int64 { return time.Now().UnixMilli() }
