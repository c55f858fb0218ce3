package txn

import (
	"context"
	"errors"
	"strconv"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/discarded"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// discard closes a transaction with a copy in message.DiscardedTransactionTopic.
func (s *Service) discard(ctx context.Context, v message.View, reason string) error {
	if _, err := s.Log.Replica.BeginWrite(protocol.CodeEndTransaction); err != nil {
		return err
	}
	defer s.Log.Replica.EndWrite()
	if err := s.Log.Meta.CreateSystemTopics(metadata.PlainTopic(message.DiscardedTransactionTopic, 1)); err != nil {
		return err
	}
	t := s.describe(v)
	rec := statemark.Transaction.Copy(v, 0)
	props := discarded.WithoutProperties(rec.Properties)
	props = message.AppendProperty(props, message.PropRealTopic, t.Topic)
	props = message.AppendProperty(props, message.PropRealQueueID, strconv.Itoa(t.QueueID))
	props = message.AppendProperty(props, message.PropTransactionCheckTimes, strconv.Itoa(t.Checks))
	rec.Topic = message.DiscardedTransactionTopic
	rec.QueueID = 0
	rec.Properties = string(props)
	return s.locked(ctx, t.Position, func() error {
		if !s.State.isOpen(t.Position) {
			return nil
		}
		if err := s.Log.Append(rec); err != nil {
			return err
		}
		s.Log.Env.Log.Warn("unresolved transaction moved to "+rec.Topic, "topic", t.Topic,
			"group", t.ProducerGroup, "id", truncate.Name(t.TransactionID), "reason", reason, risk.Stalled())
		s.Events.TransactionDiscarded(t, reason)
		return nil
	})
}

// resume opens a new transaction for a discarded message.
// Java: AdminBrokerProcessor.resumeCheckHalfMessage.
func (s *Service) resume(ctx context.Context, _ *node.Session, q *protocol.ResumeCheckHalfMessageRequest) (*protocol.ResumeCheckHalfMessageResponse, error) {
	if err := s.Log.CatchUp(ctx); err != nil {
		return nil, err
	}
	rec, err := s.preparedAgain(q.MsgID)
	if err != nil {
		return nil, err
	}
	_, position, _ := message.ParseOffsetMsgID(q.MsgID) // preparedAgain has checked it
	if err := s.appendResumed(ctx, &rec, position); err != nil {
		return nil, err
	}
	if err := s.Log.Replica.AwaitDurable(ctx); err != nil {
		return nil, err
	}
	return &protocol.ResumeCheckHalfMessageResponse{}, nil
}

// appendResumed stores the new transaction of the discarded one at a position. If that lacks space,
// it is stored as a delivery, one at a time: it is a second copy, and the share of deliveries holds only one.
// Its topic must then have neither an open transaction nor a backlog.
func (s *Service) appendResumed(ctx context.Context, rec *message.Record, position int64) error {
	write := func(purpose store.Purpose) error {
		batch := s.Log.Storage.Store().NewBatch()
		batch.Number(&s.State.NextIndex)
		if err := batch.Add(rec); err != nil {
			return err
		}
		// It serves no record: a group may keep the discarded one for long.
		_, err := s.Log.Replica.Append(ctx, batch, replication.Options{Wait: replication.NoWait, Purpose: purpose})
		return err
	}
	err := write(store.ForReplacement)
	if !errors.Is(err, protocol.ErrDiskFull) {
		return err
	}
	if group := s.GroupBehind(position); group != "" {
		return s.refuseResume("group " + group + " has finished the earlier ones")
	}
	if !s.resumesAlone.CompareAndSwap(false, true) {
		return s.refuseForBacklog(rec.Topic)
	}
	defer s.resumesAlone.Store(false)
	if err := s.Log.CatchUp(ctx); err != nil {
		return err
	}
	if s.State.Summary(0).ByTopic[rec.Topic] > 0 {
		return s.refuseForBacklog(rec.Topic)
	}
	if topic := s.BacklogAhead(rec, position); topic != "" {
		return s.refuseForBacklog(topic)
	}
	return write(store.ForDelivery)
}

func (s *Service) refuseForBacklog(topic string) error {
	return s.refuseResume("the messages of topic " + topic + " are committed and consumed")
}

func (s *Service) refuseResume(until string) error {
	return protocol.Errorf(protocol.ServiceNotAvailable, "%s %s is full, and resumes one transaction at a time: "+
		"try again when %s, or give it more space", protocol.RemarkDiskFull, s.Log.Env.Name, until)
}

// preparedAgain returns the prepared record for the offset message ID of a discarded one.
func (s *Service) preparedAgain(id string) (rec message.Record, _ error) {
	host, position, err := message.ParseOffsetMsgID(id)
	if err != nil {
		return rec, protocol.Errorf(protocol.SystemError, "%v", err)
	}
	raw, err := s.Log.Storage.Record(position)
	if err != nil {
		return rec, err
	}
	v := message.View(raw)
	t, ok := discarded.Of(v)
	if !ok || v.StoreHost() != host {
		return rec, protocol.Errorf(protocol.SystemError, "message %s is not a discarded transaction of %s: use the offset message ID of a message in topic %s",
			id, s.Log.Env.Name, message.DiscardedTransactionTopic)
	}
	rec = statemark.Transaction.Copy(v, message.FlagTransactionPrepared)
	rec.Topic, rec.QueueID = t.Topic, int32(t.QueueID)
	rec.ReconsumeTimes = 0
	rec.StoreHost, rec.PreparedTransactionOffset, rec.Properties = s.Log.Addr, 0, t.Properties
	s.Log.Meta.Mark.Inherit(&rec, v)
	_, err = s.Log.Meta.Topic(rec.Topic)
	return rec, err
}
