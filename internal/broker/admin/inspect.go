package admin

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxQueueEntries limits one response of queryConsumeQueue.
const maxQueueEntries = 1024

func (h *Handlers) handleInspection(mux node.Mux) {
	node.Handle(mux, h.getProducers, access.Admin, node.NoLease)
	node.Handle(mux, h.getProducerConnection, access.Admin, node.NoLease)
	node.Handle(mux, h.getSubscription, access.DescribeGroup, node.NoLease)
	node.Handle(mux, h.getBrokerSystemTopics, access.Admin, node.NoLease)
	node.Handle(mux, h.queryConsumeQueue, func(c *access.Caller, q protocol.Request) error {
		if q.Info().Group == "" {
			return access.DescribeTopic(c, q)
		}
		return access.DescribeGroup(c, q)
	})
}

func (h *Handlers) getProducers(context.Context, *node.Session, *protocol.GetProducersRequest) (*protocol.GetProducersResponse, error) {
	return &protocol.GetProducersResponse{Groups: h.Members.AllProducers()}, nil
}

func (h *Handlers) getProducerConnection(
	_ context.Context, _ *node.Session, q *protocol.GetProducerConnectionRequest,
) (*protocol.GetProducerConnectionResponse, error) {
	resp := &protocol.GetProducerConnectionResponse{}
	for _, p := range h.Members.AllProducers()[q.Group] {
		resp.Members = append(resp.Members, p.Connection)
	}
	if len(resp.Members) == 0 {
		return nil, protocol.Errorf(protocol.SystemError, "the producer group[%s] not exist: %s has no heartbeat from it", truncate.Name(q.Group), h.Env.Name)
	}
	return resp, nil
}

func (h *Handlers) getSubscription(_ context.Context, _ *node.Session, q *protocol.GetSubscriptionRequest) (*protocol.GetSubscriptionResponse, error) {
	return &protocol.GetSubscriptionResponse{Subscription: h.subscription(q.Group, q.Topic)}, nil
}

// subscription returns nil unless a connected member subscribes to the topic.
func (h *Handlers) subscription(group, topic string) *protocol.Subscription {
	if sub, ok := h.Members.Subscription(group, topic); ok {
		return &sub
	}
	return nil
}

func (h *Handlers) getBrokerSystemTopics(
	context.Context, *node.Session, *protocol.GetBrokerSystemTopicsRequest,
) (*protocol.GetBrokerSystemTopicsResponse, error) {
	resp := &protocol.GetBrokerSystemTopicsResponse{}
	for _, topic := range h.Meta.Topics.All() {
		if h.isSystem(topic.Name) {
			resp.Topics = append(resp.Topics, topic.Name)
		}
	}
	return resp, nil
}

// queryConsumeQueue returns entries of a consume queue.
//
// Differs: an SQL filter is evaluated on the messages. RocketMQ tests only its Bloom filter.
func (h *Handlers) queryConsumeQueue(_ context.Context, _ *node.Session, q *protocol.QueryConsumeQueueRequest) (*protocol.QueryConsumeQueueResponse, error) {
	topic, err := h.Meta.Topic(q.Topic)
	st := h.Storage.Store()
	resp := &protocol.QueryConsumeQueueResponse{
		MinOffset: st.MinOffset(q.Topic, q.QueueID), MaxOffset: st.MaxOffset(q.Topic, q.QueueID), Subscription: h.subscription(q.Group, q.Topic),
	}
	switch queues := max(topic.ReadQueues, topic.WriteQueues); {
	case err != nil:
		return nil, err
	case q.QueueID < 0 || q.QueueID >= queues:
		return nil, h.Meta.NoQueue(q.Topic, q.QueueID, queues)
	case q.Count < 1 || q.Count > maxQueueEntries:
		return nil, protocol.Errorf(protocol.InvalidParameter, "%d entries requested, must be 1 to %d", q.Count, maxQueueEntries)
	case q.Offset < resp.MinOffset || q.Offset > resp.MaxOffset:
		return nil, protocol.Errorf(protocol.SystemError, "offset %d is outside of topic %s queue %d, whose offsets are %d to %d",
			q.Offset, q.Topic, q.QueueID, resp.MinOffset, resp.MaxOffset)
	}
	var filter scan.Filter
	if resp.Subscription != nil {
		if filter, err = h.Scanner.Filter(*resp.Subscription); err != nil {
			return nil, err
		}
	}
	units, err := st.Units(q.Topic, q.QueueID, q.Offset, q.Count)
	if err != nil {
		return nil, h.Storage.ReadError(err)
	}
	for _, u := range units {
		matches := resp.Subscription != nil && (filter.Tags == nil || filter.Tags(u.TagsCode))
		if matches && filter.SQL != "" {
			record, err := st.Record(u.Position)
			matches = err == nil && h.Scanner.MatchSQL(filter, record) // no consumer gets an unreadable record
		}
		resp.Entries = append(resp.Entries, protocol.QueueEntry{Position: u.Position,
			Size: u.Size + h.Stats.OriginBytes, TagsCode: u.TagsCode, Matches: matches})
	}
	return resp, nil
}
