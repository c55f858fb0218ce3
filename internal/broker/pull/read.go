package pull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// read reads from the store once, without waiting for messages.
func (h *Handlers) read(ctx context.Context, session *node.Session, q *protocol.PullMessageRequest, sel scan.Filter) (*protocol.PullMessageResponse, error) {
	if err := protocol.ReserveAnswer(ctx, scan.MaxBytes+h.Storage.MaxRecord()); err != nil {
		return nil, err
	}
	st, began := h.Storage.Store(), time.Now()
	got, err := h.get(ctx, st, q, sel)
	h.Stats.ReadTime.Observe(time.Since(began))
	if err != nil {
		return nil, h.readError(err)
	}
	if h.Chaos.On() && (got.Status == store.GetFound || got.Status == store.GetNoMatch) {
		h.holdBack(ctx, session, q, &got)
	}
	if got.Partial && !h.Replica.Role().Master { // the consumer would miss keys that the master has
		got.Status = store.GetTooSmall
		got.Records = nil
		got.Next = q.Offset
	}
	epoch := st.LastEpoch() // after the read, so no record has a later epoch
	at := h.offsetOf(session, q)
	switch end, err := h.Meta.OffsetLimit(at, false); {
	case err != nil:
		return nil, h.Storage.ReadError(err)
	case q.Offset > end && at.Broadcast && at.Member == "" && !q.HasExpression: // it may have been served this far
		return nil, protocol.Errorf(protocol.SubscriptionNotExist, "this connection is not a member of group %s: send a heartbeat first", q.Group)
	case q.Offset > end:
		if q.Suspend <= 0 && q.Epoch == 0 { // consumers that follow a queue long-poll or track epochs
			h.Meta.Warned(at)
		}
		return &protocol.PullMessageResponse{Code: protocol.PullOffsetMoved, NextBeginOffset: end, MinOffset: got.Min, MaxOffset: end, Epoch: epoch}, nil
	case q.Offset > got.Max:
		epoch = 0 // the offset comes from another log
	default:
		h.Meta.Served(at, got.Next)
	}
	if len(got.Records) > 0 {
		h.Stats.Delivered(began, q.Group, q.Topic, got.Records)
	} else {
		h.Stats.Misses.Add(began, 1, 0)
		protocol.ReleaseAnswer(ctx)
	}
	code := responseCode(got.Status, q.Offset)
	if code == protocol.PullOffsetMoved {
		// A slave never moves a consumer: the master may have what the slave lacks.
		// Java: offsetCheckInSlave = false. Nor does a master move one that has read,
		// at a slave, records not yet dispatched here.
		switch slave := !h.Replica.Role().Master; {
		case q.Offset > got.Max && (slave || q.Offset <= h.Storage.Store().NextOffset(q.Topic, q.QueueID)):
			got.Next, code = q.Offset, protocol.PullNotFound
		case slave:
			got.Next, code = q.Offset, protocol.PullRetryImmediately
		}
	}
	h.Pullers.Served(q.Group, q.Topic, q.QueueID, session.ID, got.Next)
	return &protocol.PullMessageResponse{
		Code: code, NextBeginOffset: got.Next, MinOffset: got.Min, MaxOffset: got.Max, Lost: got.Lost,
		Records: got.Records, Private: got.Private, Release: got.Release, Epoch: epoch, SuggestBrokerID: h.suggestBroker(q.Group, got.Records),
	}, nil
}

// holdBack waits while chaos holds a queue, and ends a result where it does so next. A push
// consumer is made to pull again instead, because a hold may wait for its commit.
func (h *Handlers) holdBack(ctx context.Context, session *node.Session, q *protocol.PullMessageRequest, got *store.GetResult) {
	for got.Next > q.Offset {
		if end := h.Chaos.Limit(session, q.Group, q.Topic, q.QueueID, q.Offset, got.Next); end > q.Offset {
			scan.Truncate(got, end)
			return
		}
		if node.Sleep(ctx, chaos.Poll) != nil || q.Suspend > 0 && q.Offset > 0 && !q.HasExpression {
			scan.Truncate(got, q.Offset)
			got.Max = q.Offset
		}
	}
}

// get reads the records of a pull, without those that its group has finished with POP. A
// consumer that can choose its own offsets sends its filter, and gets every message unless it
// says that it resumes.
func (h *Handlers) get(ctx context.Context, st *store.Store, q *protocol.PullMessageRequest, sel scan.Filter) (store.GetResult, error) {
	r := store.GetRequest{Topic: q.Topic, QueueID: q.QueueID, Offset: q.Offset, MaxMessages: max(1, min(q.MaxMessages, h.MaxMessages)), MaxBytes: scan.MaxBytes}
	if !q.HasExpression || q.Resume {
		if got, popped, err := h.Unfinished(q.Group, r, sel); popped && !h.Members.Broadcasts(q.Group) {
			return got, err
		}
	} else if q.Suspend > 0 {
		if floor := h.seekFloor(q); floor > max(q.Offset, 0) {
			return store.GetResult{Status: store.GetTooSmall, Next: floor, Min: floor, Max: st.MaxOffset(q.Topic, q.QueueID)}, nil
		}
		h.Replayed(ctx, q.Group, r)
	}
	r.Reuse = true
	return h.Scanner.Get(st, r, sel)
}

// seekFloor returns the first retry that a consumer gets after a seek, or 0. It could not send an earlier one back.
func (h *Handlers) seekFloor(q *protocol.PullMessageRequest) int64 {
	if !message.IsRetryTopic(q.Topic) {
		return 0
	}
	committed, _ := h.Meta.Offsets.Query(q.Group, q.Topic, q.QueueID)
	if q.Offset >= committed {
		return 0
	}
	return h.ResetFloors(q.Group, q.Topic)[q.QueueID]
}

func (h *Handlers) offsetOf(session *node.Session, q *protocol.PullMessageRequest) metadata.Offset {
	at := metadata.Offset{Session: session.ID, Group: q.Group, Topic: q.Topic, Queue: q.QueueID, Offset: q.Offset, Epoch: q.Epoch}
	if h.Meta.ChecksReaders() && h.Members.Broadcasts(q.Group) {
		at.Broadcast, at.Member = true, cmp.Or(h.Members.ClientID(q.Group, session.ID), session.Node)
	}
	return at
}

// readError converts the error of a read. A consumer that meets corruption waits for an
// absent replica, so it needs to know how many there are.
func (h *Handlers) readError(err error) error {
	if n := h.Replica.GroupSize(); n > 0 && errors.Is(err, store.ErrDamaged) {
		return fmt.Errorf("%w %s%d]", err, remark.Replicas, n)
	}
	return h.Storage.ReadError(err)
}

// suggestBroker returns the broker ID for the next pull: the master's, or a slave's
// if the consumer is far behind. Java: GetMessageResult.suggestPullingFromSlave.
func (h *Handlers) suggestBroker(group string, records [][]byte) int64 {
	if h.SlaveReadBytes <= 0 || len(records) == 0 || !h.Replica.Role().Master {
		return protocol.MasterID
	}
	last := message.View(records[len(records)-1]).Position()
	if h.Storage.Store().BytesBetween(last, h.Storage.Written()) <= h.SlaveReadBytes {
		return protocol.MasterID
	}
	preferred := int64(1)
	if g, ok := h.Meta.Groups.Get(group); ok {
		preferred = g.WhichBrokerWhenConsumeSlowly
	}
	return h.Replica.SlaveBeyond(last, preferred)
}

func responseCode(status store.GetStatus, offset int64) protocol.Code {
	switch status {
	case store.GetFound:
		return protocol.Success
	case store.GetNoQueue, store.GetEmptyQueue:
		if offset == 0 {
			return protocol.PullNotFound
		}
		return protocol.PullOffsetMoved
	case store.GetTooSmall, store.GetOverflowBadly:
		return protocol.PullOffsetMoved
	case store.GetOverflowOne:
		return protocol.PullNotFound
	}
	return protocol.PullRetryImmediately
}
