package timer

import (
	"context"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/recall"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// recall cancels a pending timer. Java: RecallMessageProcessor.
//
// Differs: success means that the message will not be delivered. In RocketMQ it means
// that a cancellation was stored.
func (s *Service) recall(ctx context.Context, _ *node.Session, q *protocol.RecallMessageRequest) (*protocol.RecallMessageResponse, error) {
	if env := s.log.Env; !env.Warnings.Use(env.Policy.Recall, apache.Recall(), q.Topic) {
		return nil, protocol.Errorf(protocol.NoPermission, "recall failed, operation is forbidden: set %s=true", apache.KeyRecall)
	}
	if _, err := s.log.Meta.Topic(q.Topic); err != nil {
		return nil, err
	}
	h, err := recall.Parse(q.Handle)
	switch {
	case err != nil:
		return nil, protocol.Errorf(protocol.IllegalOperation, "recall failed: %v", err)
	case h.Topic != q.Topic || h.Broker != s.log.Env.Name:
		return nil, protocol.Errorf(protocol.IllegalOperation, "recall failed: the handle is for topic %q on %q, not %s on %s",
			truncate.Name(h.Topic), truncate.Name(h.Broker), q.Topic, s.log.Env.Name)
	}
	if err := s.Exclusively(ctx, func() error { return s.cancel(ctx, h) }); err != nil {
		return nil, err
	}
	if err := s.log.Replica.AwaitDurable(ctx); err != nil {
		return nil, err
	}
	return &protocol.RecallMessageResponse{MsgID: h.UniqKey}, nil
}

// cancel closes the timers of a handle. Earlier attempts of a retried send may have stored
// copies that are due sooner. If none is pending, an earlier recall has closed them.
func (s *Service) cancel(ctx context.Context, h recall.Handle) error {
	if due := time.UnixMilli(h.Due); !time.Now().Before(due) {
		return protocol.Errorf(protocol.IllegalOperation, "recall failed: the message was due at %s", due.UTC().Format(time.RFC3339Nano))
	}
	var records []message.Record
	for _, position := range s.state.candidates(h.UniqKey, h.Due) {
		v, err := s.log.Read(position)
		if err != nil {
			return s.log.Storage.ReadError(err)
		}
		if key, _ := message.PropertyBytes(v.Properties(), message.PropUniqKey); string(key) == h.UniqKey && string(v.Topic()) == h.Topic {
			records = append(records, statemark.Timer.Cancel(v))
		}
	}
	if len(records) == 0 && h.Due-s.state.advancedBy() <= time.Now().UnixMilli() {
		return protocol.Errorf(protocol.IllegalOperation, "recall failed: the message is not pending, and a fast-forward may have delivered it")
	}
	if len(records) == 0 {
		return s.checkUndelivered(ctx, h)
	}
	return s.log.Append(records...)
}

// checkUndelivered fails if DeliverNow has delivered the timer of a handle.
func (s *Service) checkUndelivered(ctx context.Context, h recall.Handle) error {
	stored, err := s.log.Storage.Store().QueryKey(ctx, store.KeyQuery{Topic: h.Topic, Key: h.UniqKey})
	if err != nil || len(stored) == 0 {
		return nil // an unreadable record must not fail a repeated recall
	}
	due, _ := message.PropertyBytes(message.View(stored[0]).Properties(), message.PropTimerOutMs)
	if string(due) == strconv.FormatInt(h.Due, 10) {
		return protocol.Errorf(protocol.IllegalOperation, "recall failed: the message was delivered before its time")
	}
	return nil
}
