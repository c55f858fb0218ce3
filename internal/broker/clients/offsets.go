package clients

import (
	"cmp"
	"context"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleOffsets(mux node.Mux) {
	node.Handle(mux, h.queryConsumerOffset, access.DescribeGroup)
	node.Handle(mux, h.updateConsumerOffset, access.Commit, node.MasterOnlyAtShutdown, node.Replicated)
}

// queryConsumerOffset returns a committed offset. A group without one may get its startOffset.
// Java: ConsumerManageProcessor.queryConsumerOffset.
func (h *Handlers) queryConsumerOffset(
	ctx context.Context, session *node.Session, q *protocol.QueryConsumerOffsetRequest,
) (*protocol.QueryConsumerOffsetResponse, error) {
	if err := h.Progress.Replica.AwaitsLog(); err != nil { // a consumer would start at a backup's offset, or at the end
		return nil, err
	}
	member := h.Members.IsMember(q.Group, session.ID)
	if member {
		h.Meta.Offsets.Started(q.Group, q.Topic, q.QueueID)
	}
	st := h.Storage.Store()
	epoch := st.LastEpoch() // read first: too old an epoch repeats messages, too new a one skips them
	var incarnation string
	if q.WithIncarnation {
		incarnation = h.Meta.Incarnation(q.Topic, q.QueueID)
	}
	if offset, ok := h.Meta.Offsets.Query(q.Group, q.Topic, q.QueueID); ok {
		return &protocol.QueryConsumerOffsetResponse{Offset: offset, Epoch: epoch, Incarnation: incarnation}, nil
	}
	if topic, ok := h.Meta.Topics.Get(q.Topic); ok && q.QueueID < topic.ReadQueues {
		if offset, ok := h.startOffset(q, member); ok {
			if member && !h.Members.Broadcasts(q.Group) {
				offset = h.FirstPullOffset(ctx, q.Group, q.Topic, q.QueueID, offset)
			}
			return &protocol.QueryConsumerOffsetResponse{Offset: offset}, nil
		}
	}
	return nil, protocol.Errorf(protocol.QueryNotFound, "group %s has no offset of topic %s queue %d", q.Group, q.Topic, q.QueueID)
}

// startOffset returns where a group without an offset starts, unless its consumer decides that.
// With CommittedOnly the caller is a tool, or a consumer with an explicit start. Only PocketMQ's consumers
// set WithIncarnation, and those with assigned queues are not members.
func (h *Handlers) startOffset(q *protocol.QueryConsumerOffsetRequest, member bool) (offset int64, ok bool) {
	first := h.Storage.Store().MinOffset(q.Topic, q.QueueID)
	if q.CommittedOnly {
		if member && h.Progress.FromStart(q.Group, q.Topic) {
			return first, true
		}
		isConsumer := member || q.WithIncarnation
		return first, isConsumer && h.Progress.AwaitsProgress()
	}
	// Without an offset in an empty queue, clients query its end, and skip what is sent in between.
	if first == 0 && (h.Progress.ChoosesStart(q.Group, q.Topic) || h.Storage.Store().MaxOffset(q.Topic, q.QueueID) > 0) {
		return 0, true
	}
	offset, ok = h.Progress.StartOffset(q.Group, q.Topic, q.QueueID, q.FromLast || member && h.Members.StartsAtEnd(q.Group))
	if ok && member && offset > first { // the member takes it for committed, and a pop would start at first
		_, _ = h.Meta.Advance(metadata.Offset{Group: q.Group, Topic: q.Topic, Queue: q.QueueID, Offset: offset}) // a failure only repeats messages
	}
	return offset, ok
}

func (h *Handlers) updateConsumerOffset(
	ctx context.Context, session *node.Session, q *protocol.UpdateConsumerOffsetRequest,
) (*protocol.UpdateConsumerOffsetResponse, error) {
	if err := h.Meta.CheckGroupName(q.Group); err != nil {
		return nil, err
	}
	topic, topicErr := h.Meta.Topic(q.Topic)
	if topicErr != nil && message.ValidateTopic(q.Topic) != nil {
		return nil, topicErr
	}
	switch err := cmp.Or(h.Meta.RequireGroup(q.Group), topicErr); {
	case err != nil:
		return nil, err
	case q.QueueID < 0 || q.QueueID >= topic.ReadQueues:
		return nil, h.Meta.NoQueue(topic.Name, q.QueueID, topic.ReadQueues)
	case q.Offset < 0 && h.env.Policy.NegativeCommitErases:
		h.Meta.Offsets.Drop(q.Group, q.Topic, q.QueueID)
		h.env.Watch.Changed(q.Group)
		return &protocol.UpdateConsumerOffsetResponse{}, nil
	case q.Offset < 0:
		return nil, protocol.Errorf(protocol.InvalidParameter, "offset %d of topic %s queue %d is negative", q.Offset, q.Topic, q.QueueID)
	case !validWindow(q):
		return nil, protocol.Errorf(protocol.InvalidParameter,
			"the window of topic %s queue %d is invalid: it must have at most %d offsets, from %d to below its end %d",
			q.Topic, q.QueueID, protocol.MaxBatchAcks, q.Offset, q.Window.End)
	case h.Meta.OtherIncarnation(q.Topic, q.QueueID, q.Incarnation):
		return &protocol.UpdateConsumerOffsetResponse{Ignored: true}, nil
	}
	previous, hasOffset := h.Meta.Offsets.Query(q.Group, q.Topic, q.QueueID)
	q = h.limitSeek(q, previous)
	at := metadata.Offset{Session: session.ID, Group: q.Group, Topic: q.Topic, Queue: q.QueueID, Offset: q.Offset, Epoch: q.Epoch}
	if !hasOffset {
		h.Progress.Read(ctx, q.Group, q.Topic)
	}
	if err := h.BeforeCommit(ctx, q, previous); err != nil {
		return nil, err
	}
	stored, err := h.Meta.Commit(at)
	if err != nil {
		return nil, err
	}
	if stored && q.Window != nil && q.Window.End > previous && h.inLog(at, q.Window.End) {
		h.KeepWindow(ctx, q)
	}
	h.Progress.Committed(ctx, q.Group, q.Topic, session.ID)
	if !q.Oneway {
		h.Progress.AwaitConfirmed(ctx, q.Group, q.Topic)
	}
	return &protocol.UpdateConsumerOffsetResponse{Ignored: !stored}, nil
}

// limitSeek returns the commit of a seek without the messages that a reset would treat as deleted.
func (h *Handlers) limitSeek(q *protocol.UpdateConsumerOffsetRequest, previous int64) *protocol.UpdateConsumerOffsetRequest {
	if !q.Replay || q.Offset >= previous {
		return q
	}
	floor := h.ResetFloors(q.Group, q.Topic)[q.QueueID]
	if q.Offset >= floor {
		return q
	}
	h.env.Log.Info("a seek is committed at a later offset: the broker is full, and has reused the room of the finished messages",
		"group", q.Group, "topic", q.Topic, "queue", q.QueueID, "requested", q.Offset, "committed", floor)
	limited := *q
	limited.Offset = floor
	limited.Window = nil
	return &limited
}

func validWindow(q *protocol.UpdateConsumerOffsetRequest) bool {
	if q.Window == nil {
		return true
	}
	for offset := range q.Window.Unfinished {
		if offset < q.Offset || offset >= q.Window.End {
			return false
		}
	}
	return q.Window.End > q.Offset && len(q.Window.Unfinished) <= protocol.MaxBatchAcks
}

// inLog reports whether the messages that a consumer has read below end are those of this log.
func (h *Handlers) inLog(at metadata.Offset, end int64) bool {
	limit, err := h.Meta.OffsetLimit(at, true)
	return err == nil && end <= min(limit, h.Storage.Store().MaxOffset(at.Topic, at.Queue))
}
