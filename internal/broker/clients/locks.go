package clients

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/queuelock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleLocks(mux node.Mux) {
	node.Handle(mux, h.lockQueues, access.Lock, node.MasterOnly)
	node.Handle(mux, h.unlockQueues, access.Lock, node.MasterOnly)
}

// lockQueues grants or renews an orderly consumer's locks. The response omits
// queues that another member holds. Java: AdminBrokerProcessor.lockBatchMQ.
// A queue need not exist.
func (h *Handlers) lockQueues(_ context.Context, _ *node.Session, q *protocol.LockQueuesRequest) (*protocol.LockQueuesResponse, error) {
	if err := h.checkLockOwner(q.Group, q.ClientID); err != nil {
		return nil, err
	}
	queues := slices.Compact(slices.SortedFunc(slices.Values(q.Queues), message.Queue.Compare))
	locked := h.Locks.Lock(q.Group, q.ClientID, queues, time.Now())
	h.env.Watch.Changed(q.Group)
	return &protocol.LockQueuesResponse{Locked: locked}, nil
}

func (h *Handlers) unlockQueues(_ context.Context, _ *node.Session, q *protocol.UnlockQueuesRequest) (*protocol.UnlockQueuesResponse, error) {
	if err := h.checkLockOwner(q.Group, q.ClientID); err != nil {
		return nil, err
	}
	h.Locks.Unlock(q.Group, q.ClientID, q.Queues)
	h.env.Watch.Changed(q.Group)
	return &protocol.UnlockQueuesResponse{}, nil
}

func (h *Handlers) checkLockOwner(group, clientID string) error {
	if clientID == "" {
		return protocol.Errorf(protocol.InvalidParameter, "queue locks of group %s: the client id is empty", truncate.Name(group))
	}
	if len(clientID) > queuelock.MaxClientID {
		return protocol.Errorf(protocol.InvalidParameter, "queue locks of group %s: the client id has %d bytes, maximum %d; use a shorter instance name",
			truncate.Name(group), len(clientID), queuelock.MaxClientID)
	}
	return h.Meta.CheckGroupName(group)
}
