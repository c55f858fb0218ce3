package protocol

import "time"

// Request codes for queue and consumer offsets.
const (
	CodeQueryConsumerOffset  Code = 14
	CodeUpdateConsumerOffset Code = 15
	CodeSearchOffset         Code = 29
	CodeGetMaxOffset         Code = 30
	CodeGetMinOffset         Code = 31
	CodeGetEarliestStoreTime Code = 32
	CodeResetOffset          Code = 222
	CodeCloneGroupOffset     Code = 314
)

// QueryConsumerOffsetRequest requests a group's committed offset of a queue.
type QueryConsumerOffsetRequest struct {
	Group   string
	Topic   string
	QueueID int

	// CommittedOnly makes the query fail if the group has no committed offset. By default
	// such a group gets 0 while the queue still has its first message. On the wire:
	// setZeroIfNotFound = false.
	CommittedOnly bool
	// WithIncarnation requests QueryConsumerOffsetResponse.Incarnation. RocketMQ's brokers ignore it.
	WithIncarnation bool
	// FromLast says that without an offset the caller starts at the end of the queue. It then gets the
	// start of the group's subscription, if that is earlier. RocketMQ's brokers ignore it.
	FromLast bool
}

func (*QueryConsumerOffsetRequest) response(*QueryConsumerOffsetResponse) {}
func (q *QueryConsumerOffsetRequest) Info() Info {
	return Info{Code: CodeQueryConsumerOffset, Topic: q.Topic, Group: q.Group}
}

// QueryConsumerOffsetResponse carries the committed offset. A group without
// one gets an *Error of code QueryNotFound instead.
type QueryConsumerOffsetResponse struct {
	Offset int64
	Epoch  int64 // log epoch of Offset, as in PullMessageResponse; 0 = unknown

	Incarnation string // of the queue, as in PullMessageResponse; "" = unknown
}

// UpdateConsumerOffsetRequest commits a consumer offset, which may be lower than the
// current one.
type UpdateConsumerOffsetRequest struct {
	Group   string
	Topic   string
	QueueID int
	Offset  int64
	Oneway  bool
	Epoch   int64 // the PullMessageResponse.Epoch of Offset; 0 = unknown
	// Incarnation is the PullMessageResponse.Incarnation of Offset; "" = unknown.
	Incarnation string
	// Window is set by a consumer that gives up the queue, or whose first message is slow. RocketMQ's broker ignores it.
	Window *Window
	// Replay is set by a consumer that has chosen its offset. The consumer group then reads every
	// message from Offset on, also those that it has finished with POP or in a Window.
	Replay bool
}

// Window is a consumer's progress beyond its committed offset. The broker delivers only its
// unfinished messages again, and adds their failures to ReconsumeTimes.
type Window struct {
	// Position is that of the message at the committed offset. It shows that the window is of this
	// queue, and not of a deleted one with the same name.
	Position int64
	End      int64 // every message below it is finished, except those in Unfinished
	// Unfinished maps an offset to the ReconsumeTimes of its next delivery. It has at most
	// MaxBatchAcks offsets, from the committed one to End - 1.
	Unfinished map[int64]int32
	// Due maps offsets of Unfinished to the time until which POP does not deliver them, which is
	// at most 24 hours ahead. A pull does not wait.
	Due map[int64]time.Time
}

func (*UpdateConsumerOffsetRequest) response(*UpdateConsumerOffsetResponse) {}
func (q *UpdateConsumerOffsetRequest) Info() Info {
	return Info{Code: CodeUpdateConsumerOffset, Topic: q.Topic, Group: q.Group, Oneway: q.Oneway}
}

// UpdateConsumerOffsetResponse acknowledges an UpdateConsumerOffsetRequest.
type UpdateConsumerOffsetResponse struct {
	// Ignored means that the offset predates a reset that the group has not seen yet.
	Ignored bool
}

// GetMaxOffsetRequest requests the end of a queue.
type GetMaxOffsetRequest struct {
	Topic   string
	QueueID int
}

func (*GetMaxOffsetRequest) response(*GetMaxOffsetResponse) {}
func (q *GetMaxOffsetRequest) Info() Info                   { return Info{Code: CodeGetMaxOffset, Topic: q.Topic} }

// GetMaxOffsetResponse carries the offset after the last message, 0 for an
// unknown queue.
type GetMaxOffsetResponse struct{ Offset int64 }

// GetMinOffsetRequest requests the start of a queue.
type GetMinOffsetRequest struct {
	Topic   string
	QueueID int
}

func (*GetMinOffsetRequest) response(*GetMinOffsetResponse) {}
func (q *GetMinOffsetRequest) Info() Info                   { return Info{Code: CodeGetMinOffset, Topic: q.Topic} }

// GetMinOffsetResponse carries the offset of the first retained message.
type GetMinOffsetResponse struct{ Offset int64 }

// Boundary selects the message before or after a time. Java: BoundaryType.
type Boundary int

const (
	// BoundaryLower is the first message stored at or after the time, or the end of the
	// queue if all are older.
	BoundaryLower Boundary = iota
	// BoundaryUpper is the last message stored at or before the time, or the start of the
	// queue if all are newer.
	BoundaryUpper
)

// SearchOffsetRequest finds a queue offset by store time. Java: SearchOffsetRequestHeader.
type SearchOffsetRequest struct {
	Topic    string
	QueueID  int
	Time     time.Time
	Boundary Boundary
}

func (*SearchOffsetRequest) response(*SearchOffsetResponse) {}
func (q *SearchOffsetRequest) Info() Info                   { return Info{Code: CodeSearchOffset, Topic: q.Topic} }

// SearchOffsetResponse carries an offset between the start and the end of the
// queue, both included; 0 for an unknown queue.
type SearchOffsetResponse struct{ Offset int64 }

// GetEarliestStoreTimeRequest requests the oldest store time in a queue.
// Java: GetEarliestMsgStoretimeRequestHeader.
type GetEarliestStoreTimeRequest struct {
	Topic   string
	QueueID int
}

func (*GetEarliestStoreTimeRequest) response(*GetEarliestStoreTimeResponse) {}
func (q *GetEarliestStoreTimeRequest) Info() Info {
	return Info{Code: CodeGetEarliestStoreTime, Topic: q.Topic}
}

// GetEarliestStoreTimeResponse holds the store time of the first retained message, or the
// zero time for an empty queue (on the wire: -1).
type GetEarliestStoreTimeResponse struct{ Time time.Time }

// ResetOffsetRequest resets a consumer group's offsets in a topic on one broker. It takes
// effect immediately, even for connected consumers. Java: ResetOffsetRequestHeader with
// useServerSideResetOffset.
type ResetOffsetRequest struct {
	Group   string
	Topic   string
	QueueID int // below 0: all queues

	// Time selects the first message stored at or after it. Zero selects the end of the
	// queue (on the wire: timestamp -1). It is ignored if Offset is set.
	Time   time.Time
	Offset *int64 // an exact offset; requires QueueID

	// BackwardOnly keeps a reset by Time from skipping messages. It leaves a lower
	// committed offset unchanged, and skips a queue without one (isForce=false).
	BackwardOnly bool
}

func (*ResetOffsetRequest) response(*ResetOffsetResponse) {}
func (q *ResetOffsetRequest) Info() Info {
	return Info{Code: CodeResetOffset, Topic: q.Topic, Group: q.Group}
}

// ResetOffsetResponse holds the new offsets by queue ID.
type ResetOffsetResponse struct{ Offsets map[int]int64 }

// CloneGroupOffsetRequest copies committed offsets between consumer groups on one broker.
// Java: CloneGroupOffsetRequestHeader.
type CloneGroupOffsetRequest struct {
	From, To string
	Topic    string // "" = every topic
}

func (*CloneGroupOffsetRequest) response(*CloneGroupOffsetResponse) {}
func (q *CloneGroupOffsetRequest) Info() Info {
	return Info{Code: CodeCloneGroupOffset, Topic: q.Topic, Group: q.To}
}

// CloneGroupOffsetResponse acknowledges a CloneGroupOffsetRequest.
type CloneGroupOffsetResponse struct{}
