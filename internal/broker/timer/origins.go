package timer

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
)

// origins holds where moved timers were first stored, which is the order of their sends. It is
// sorted by position. A moved record carries its origin in the queue offset field.
type origins []moved

type moved struct{ position, origin int64 }

// of returns the origin of the timer at a position.
func (o origins) of(position int64) int64 {
	if i, found := slices.BinarySearchFunc(o, position, func(m moved, position int64) int { return cmp.Compare(m.position, position) }); found {
		return o[i].origin
	}
	return position
}

// open returns the origins of the timers that are open in t.
func (o origins) open(t *logstate.Table) (open origins) {
	for _, m := range o {
		if t.IsOpen(m.position) {
			open = append(open, m)
		}
	}
	return open
}

// In a snapshot the origins precede the table, each after originTag. No topic has that length.
const (
	originTag  = 0xFFFF
	originSize = 18
)

func (o origins) append(b []byte) []byte {
	be := binary.BigEndian
	for _, m := range o {
		b = be.AppendUint64(be.AppendUint64(be.AppendUint16(b, originTag), uint64(m.position)), uint64(m.origin))
	}
	return b
}

func cutOrigins(b []byte) (o origins, rest []byte) {
	be := binary.BigEndian
	for ; len(b) >= originSize && be.Uint16(b) == originTag; b = b[originSize:] {
		o = append(o, moved{int64(be.Uint64(b[2:])), int64(be.Uint64(b[10:]))})
	}
	return o, b
}
