package statemark

import (
	"bytes"

	"github.com/pocketmq/pocketmq/message"
)

// Kind is the top byte of a mark. All but Transaction make the field negative, so a
// positive value has RocketMQ's meaning.
type Kind int8

// The kinds are part of the storage format.
const (
	Transaction Kind = 0
	Timer       Kind = -1
	DelayLevel  Kind = -2
	Metadata    Kind = -3 // a change of topics, groups or offsets; it closes nothing
	Pop         Kind = -4 // a change of popped messages, or the dead letter that closes one
	Shift       Kind = -5 // a fast-forward; it closes nothing
	// Replacement is a retry or a dead letter that takes the room of a message, whose position it names.
	Replacement Kind = -6
)

const positionBits = 56

// Closing returns the mark of a record that closes the entry at a position; 0 = none.
func (k Kind) Closing(position int64) int64 { return int64(k)<<positionBits | position }

// KindOf returns the kind of a state record.
func KindOf(v message.View) Kind {
	if LeavesLevel(v) || Replaces(v) && Opens(v) {
		return Timer
	}
	return markOf(v)
}

func markOf(v message.View) Kind { return Kind(v.PreparedTransactionOffset() >> positionBits) }

// LeavesLevel reports whether v is a timer that closes the message of a delay level.
func LeavesLevel(v message.View) bool { return markOf(v) == DelayLevel && Opens(v) }

// Replaces reports whether v is a replacement. It may be a timer too.
func Replaces(v message.View) bool { return markOf(v) == Replacement }

// ChangedBy reports whether a state record changes the state of this kind.
func (k Kind) ChangedBy(v message.View) bool {
	closesDelayed := k == DelayLevel && LeavesLevel(v)
	marksEntry := k == Pop && Replaces(v)
	return k == KindOf(v) || closesDelayed || marksEntry
}

// Closes returns the position of the entry that v closes, or 0.
func Closes(v message.View) int64 { return v.PreparedTransactionOffset() & (1<<positionBits - 1) }

// ClosedBy is Closes for a record that is not stored yet.
func ClosedBy(r *message.Record) int64 { return r.PreparedTransactionOffset & (1<<positionBits - 1) }

// IsCopy reports whether r holds the message of the record that it closes.
func IsCopy(r *message.Record) bool {
	isEmpty := r.SysFlag&message.FlagTransactionMask == message.FlagTransactionRollback
	return !isEmpty && ClosedBy(r) > 0 && Kind(r.PreparedTransactionOffset>>positionBits) != Pop
}

// Without returns a stored record as RocketMQ would have it: v itself, or a copy whose mark is 0.
func Without(v message.View) message.View {
	if KindOf(v) == Transaction {
		return v
	}
	// The mark is followed by the body, the topic and the properties, each after its length.
	end := len(v) - len(v.Properties()) - 2 - len(v.Topic()) - 1 - len(v.Body()) - 4
	if v.Magic() == message.MagicV2 {
		end--
	}
	v = bytes.Clone(v)
	clear(v[end-8 : end])
	return v
}

// Opens reports whether v opens an entry.
func Opens(v message.View) bool {
	return v.SysFlag()&message.FlagTransactionMask == message.FlagTransactionPrepared
}

// Copy returns a copy of v that closes it and has the given transaction flag. It shares
// v's body.
func (k Kind) Copy(v message.View, flag int32) message.Record {
	return message.Record{
		Topic: string(v.Topic()), QueueID: v.QueueID(), Flag: v.Flag(), SysFlag: v.SysFlag()&^message.FlagTransactionMask | flag,
		BornTime: v.BornTime(), BornHost: v.BornHost(), ReconsumeTimes: v.ReconsumeTimes(),
		PreparedTransactionOffset: k.Closing(v.Position()), Body: v.Body(), Properties: string(v.Properties()), Accepted: true,
	}
}

// Cancel returns an empty record that closes v and enters no queue.
func (k Kind) Cancel(v message.View) message.Record {
	return message.Record{
		Topic: string(v.Topic()), QueueID: v.QueueID(), SysFlag: message.FlagTransactionRollback,
		BornTime: v.BornTime(), BornHost: v.BornHost(), PreparedTransactionOffset: k.Closing(v.Position()),
	}
}
