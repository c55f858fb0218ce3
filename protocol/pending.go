package protocol

import "time"

// Request codes for what a broker holds besides its queues and committed offsets.
const (
	CodeListScheduled  Code = 31_030 // PocketMQ only
	CodeListUnfinished Code = 31_031 // PocketMQ only

	CodeDeleteDeadLetters Code = 31_032 // PocketMQ only
	CodeListLightQueues   Code = 31_033 // PocketMQ only
)

// ListScheduledRequest requests one page of the messages that wait for a timer or a delay
// level, retries included. Timers come first, in the order of their records. A timer that
// retention moves during the listing may appear twice. It needs admin permission.
type ListScheduledRequest struct {
	Topic string // "" = any
	After int64  // 0, or the previous page's Next
}

func (*ListScheduledRequest) response(*ListScheduledResponse) {}
func (q *ListScheduledRequest) Info() Info                    { return Info{Code: CodeListScheduled, Topic: q.Topic} }

// ListScheduledResponse is one page of about 1 MiB. It may be empty before the last.
type ListScheduledResponse struct {
	Messages []ScheduledRecord
	Next     int64 // opaque; 0 on the last page
}

// ScheduledRecord is a message that is not due yet.
type ScheduledRecord struct {
	Topic  string // which it will enter
	Due    time.Time
	Record []byte // in the stored format, with the topic and queue that it will enter; read-only
}

// ListUnfinishedRequest requests one page of a consumer group's progress beyond its committed
// offset in a queue, which comes from POP or from a Window. It changes nothing.
type ListUnfinishedRequest struct {
	Group, Topic string
	QueueID      int
	From         int64 // 0, or the previous page's Next
	Max          int   // of the page; 0 = MaxBatchAcks. Earlier releases return a full page
}

func (*ListUnfinishedRequest) response(*ListUnfinishedResponse) {}
func (q *ListUnfinishedRequest) Info() Info {
	return Info{Code: CodeListUnfinished, Topic: q.Topic, Group: q.Group}
}

// ListUnfinishedResponse has up to MaxBatchAcks messages, by offset.
type ListUnfinishedResponse struct {
	End      int64 // every message below it is finished, except those listed; 0 = no such progress
	Popped   bool  // the group pops the queue
	Messages []UnfinishedMessage
	Next     int64 // 0 on the last page
}

// UnfinishedMessage was delivered to a consumer group and not acknowledged.
type UnfinishedMessage struct {
	Offset   int64
	Failures int32     // attempts that are used up at Due, besides the record's ReconsumeTimes
	Due      time.Time // when it is visible again
}

// DeleteDeadLettersRequest deletes up to MaxBatchAcks messages of a queue of %DLQ%<Group>. No read
// returns them afterwards.
type DeleteDeadLettersRequest struct {
	Group   string
	QueueID int
	Letters []StoredLetter
}

// DeletedLettersGroup is the system group that has finished exactly the deleted dead letters.
const DeletedLettersGroup = "CID_RMQ_SYS_DLQ_DELETED"

// StoredLetter names a dead letter. It names none if its offset holds a message of another position.
type StoredLetter struct {
	Offset, Position int64 // its Ext.QueueOffset and Ext.CommitLogOffset
}

func (*DeleteDeadLettersRequest) response(*DeleteDeadLettersResponse) {}
func (q *DeleteDeadLettersRequest) Info() Info {
	return Info{Code: CodeDeleteDeadLetters, Group: q.Group}
}

// DeleteDeadLettersResponse confirms that the deletion is durable.
type DeleteDeadLettersResponse struct{}

// ListLightQueuesRequest requests one page of the names of a broker's light queues, lite topics
// and empty ones included. It needs admin permission.
type ListLightQueuesRequest struct {
	After string // "", or the previous page's Next
}

func (*ListLightQueuesRequest) response(*ListLightQueuesResponse) {}
func (*ListLightQueuesRequest) Info() Info                        { return Info{Code: CodeListLightQueues} }

// ListLightQueuesResponse is one page of names.
type ListLightQueuesResponse struct {
	Topics []string // sorted
	Next   string   // opaque; "" on the last page
}
