package pull

import (
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// redirect returns the response to a pull whose offset does not count, or nil. That is so if a
// reset is pending, or if the offset is of another incarnation of the queue.
func (h *Handlers) redirect(session *node.Session, q *protocol.PullMessageRequest) *protocol.PullMessageResponse {
	st := h.Storage.Store()
	other := q.Offset > 0 && h.Meta.OtherIncarnation(q.Topic, q.QueueID, q.Incarnation)
	if other && !h.Replica.Role().Master { // the slave may be the one that is behind
		return &protocol.PullMessageResponse{Code: protocol.PullRetryImmediately, NextBeginOffset: q.Offset, MaxOffset: q.Offset}
	}
	next, toStart, reset := h.Meta.Offsets.TakeReset(q.Group, q.Topic, q.QueueID)
	if !reset && !other {
		return nil
	}
	first := st.MinOffset(q.Topic, q.QueueID)
	if toStart || !reset {
		next = first
		if q.Offset == first && !other {
			return nil // the consumer is already there
		}
	}
	h.Pullers.Served(q.Group, q.Topic, q.QueueID, session.ID, next)
	return &protocol.PullMessageResponse{Code: protocol.PullOffsetMoved, NextBeginOffset: next, MinOffset: first, MaxOffset: st.MaxOffset(q.Topic, q.QueueID)}
}

// withIncarnation adds the queue's incarnation to a response if the caller has another one. began
// is the incarnation when the pull arrived.
func (h *Handlers) withIncarnation(q *protocol.PullMessageRequest, resp *protocol.PullMessageResponse, began string) *protocol.PullMessageResponse {
	if q.Incarnation == "" {
		return resp
	}
	other := h.Meta.OtherIncarnation(q.Topic, q.QueueID, q.Incarnation)
	asks := q.Incarnation == protocol.AskIncarnation || q.Incarnation == metadata.Unrecorded && !other // a light queue gets one with its first message
	if !asks && !other {
		return resp
	}
	now := h.Meta.Incarnation(q.Topic, q.QueueID)
	switch same := now == began || now != "" && began != "" && !h.Meta.OtherIncarnation(q.Topic, q.QueueID, began); {
	case now == q.Incarnation:
	case resp.Code == protocol.PullOffsetMoved, same && (asks || q.Offset == 0):
		resp.Incarnation = now
	case !same: // the records may be of either queue
		return &protocol.PullMessageResponse{Code: protocol.PullRetryImmediately, NextBeginOffset: q.Offset, MaxOffset: q.Offset}
	}
	return resp
}
