package admin

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleCleanup(mux node.Mux) {
	node.Handle(mux, h.deleteExpired, access.Admin, node.NoLease)
	node.Handle(mux, h.cleanUnusedTopics, access.Admin) // tools send it to slaves too
}

func (h *Handlers) deleteExpired(context.Context, *node.Session, *protocol.DeleteExpiredRequest) (*protocol.DeleteExpiredResponse, error) {
	h.Storage.Store().DeleteExpired()
	return &protocol.DeleteExpiredResponse{}, nil
}

// cleanUnusedTopics completes the deletion of topics that have queues and no config. A
// slave has nothing to do: its master's deletions arrive through the log.
func (h *Handlers) cleanUnusedTopics(
	ctx context.Context, session *node.Session, q *protocol.CleanUnusedTopicsRequest,
) (*protocol.CleanUnusedTopicsResponse, error) {
	if !h.Replica.Role().Master {
		return &protocol.CleanUnusedTopicsResponse{}, nil
	}
	if _, err := h.Replica.BeginWrite(q.Info().Code); err != nil {
		return nil, err
	}
	defer h.Replica.EndWrite()
	stored := make(map[string]bool)
	for queue := range h.Storage.Store().Queues() {
		if !message.IsLightQueue(queue.Topic) && !h.isSystem(queue.Topic) {
			stored[queue.Topic] = true
		}
	}
	for topic := range stored {
		if _, ok := h.Meta.Topics.Get(topic); ok {
			continue
		}
		if _, err := h.deleteTopic(ctx, session, &protocol.DeleteTopicRequest{Topic: topic}); err != nil {
			return nil, err
		}
		h.Env.Log.Info("queues of an unknown topic deleted", "topic", topic)
	}
	return &protocol.CleanUnusedTopicsResponse{}, nil
}

func (h *Handlers) isSystem(topic string) bool {
	return message.IsSystemTopic(topic, h.Env.Cluster, h.Env.Name)
}
