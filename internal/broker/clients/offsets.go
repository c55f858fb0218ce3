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
	node.Handle(mux, h.updateConsumerOffset, access.Consume, node.MasterOnlyAtShutdown, node.Replicated)
}

// queryConsumerOffset returns a committed offset. Unless q.CommittedOnly is set, a
// group without one gets 0 while the queue still starts there.
// Java: ConsumerManageProcessor.queryConsumerOffset.
//
// Differs: RocketMQ returns no offset for an empty queue. Clients then query the
// queue's end, and skip what is sent between the two requests.
func (h *Handlers) queryConsumerOffset(_ context.Context, session *node.Session, q *protocol.QueryConsumerOffsetRequest) (*protocol.QueryConsumerOffsetResponse, error) {
	if h.Members.IsMember(q.Group, session.ID) {
		h.Meta.Offsets.Started(q.Group, q.Topic, q.QueueID)
	}
	st := h.Storage.Store()
	epoch := st.LastEpoch() // read first: too old an epoch repeats messages, too new a one skips them
	if offset, ok := h.Meta.Offsets.Query(q.Group, q.Topic, q.QueueID); ok {
		return &protocol.QueryConsumerOffsetResponse{Offset: offset, Epoch: epoch}, nil
	}
	if topic, ok := h.Meta.Topics.Get(q.Topic); ok && q.QueueID < topic.ReadQueues && !q.CommittedOnly && st.MinOffset(q.Topic, q.QueueID) == 0 {
		return &protocol.QueryConsumerOffsetResponse{Offset: 0}, nil
	}
	return nil, protocol.Errorf(protocol.QueryNotFound, "group %s has no offset of topic %s queue %d", q.Group, q.Topic, q.QueueID)
}

func (h *Handlers) updateConsumerOffset(_ context.Context, session *node.Session, q *protocol.UpdateConsumerOffsetRequest) (*protocol.UpdateConsumerOffsetResponse, error) {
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
	case q.Offset < 0:
		return nil, protocol.Errorf(protocol.InvalidParameter, "offset %d of topic %s queue %d is negative", q.Offset, q.Topic, q.QueueID)
	}
	stored, err := h.Meta.Commit(metadata.Offset{Session: session.ID, Group: q.Group, Topic: q.Topic, Queue: q.QueueID, Offset: q.Offset, Epoch: q.Epoch})
	if err != nil {
		return nil, err
	}
	h.Progress.Committed(q.Group, q.Topic, session.ID)
	return &protocol.UpdateConsumerOffsetResponse{Ignored: !stored}, nil
}
