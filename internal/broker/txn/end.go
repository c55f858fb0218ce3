package txn

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// mayEnd needs PUB on the topic of the prepared message. Older clients name no topic.
func (s *Service) mayEnd(c *access.Caller, q *protocol.EndTransactionRequest) error {
	if !c.Known() || q.Topic != "" {
		if err := access.Publish(c, q); err != nil {
			return err
		}
	}
	if q.State == protocol.TransactionUnknown {
		return nil // it has no effect
	}
	v, err := s.prepared(q)
	if errors.Is(err, errCommitted) {
		return nil // the request has named its topic
	} else if err != nil {
		return err
	}
	return c.Topic(string(v.Topic()), acl.Pub)
}

// end commits or rolls back a transaction. The first decision is final: repeating it
// succeeds without effect, and the opposite one fails.
func (s *Service) end(ctx context.Context, _ *node.Session, q *protocol.EndTransactionRequest) (*protocol.EndTransactionResponse, error) {
	if q.FromCheck {
		defer s.answered.Add(1)
	}
	switch q.State {
	case protocol.TransactionUnknown:
		return &protocol.EndTransactionResponse{}, nil
	case protocol.TransactionCommit, protocol.TransactionRollback:
	default:
		return nil, protocol.Errorf(protocol.SystemError, "transaction state %d is not commit, rollback or unknown", q.State)
	}
	err := s.locked(ctx, q.Position, func() error { return s.decide(ctx, q) })
	switch {
	case err == nil && !q.Oneway:
		err = s.Log.Replica.AwaitDurable(ctx)
	case q.FromCheck && errors.Is(err, protocol.ErrDiskFull):
		s.awaitSpace(*q)
	case err != nil && q.Oneway:
		s.Log.Env.Log.Warn("one-way END_TRANSACTION failed", "group", truncate.Name(q.ProducerGroup), "position", q.Position, "err", err)
	}
	if err != nil {
		return nil, err
	}
	return &protocol.EndTransactionResponse{}, nil
}

func (s *Service) decide(ctx context.Context, q *protocol.EndTransactionRequest) error {
	v, err := s.prepared(q)
	commit := q.State == protocol.TransactionCommit
	switch {
	case errors.Is(err, errCommitted):
		return compareDecisions(cmp.Or(q.TransactionID, q.MsgID), true, commit)
	case err != nil:
		return err
	case !s.State.isOpen(q.Position):
		return s.checkRepeated(ctx, v, commit)
	case !q.FromCheck && s.isLate(v):
		if s.Log.Env.Policy.RefuseLateDecision {
			return protocol.Errorf(protocol.IllegalOperation, "the transaction is older than its %s, so only a check decides it", message.PropCheckImmunityTime)
		}
		s.Log.Env.Warnings.Warn(apache.LateDecision(), string(v.Topic()))
	}
	if !commit {
		if err = s.Log.Append(statemark.Transaction.Cancel(v)); err == nil {
			s.Log.Stats.Topic(string(v.Topic())).RolledBack.Add(1)
		}
		return err
	}
	rec, err := s.Log.Delivery(v, message.FlagTransactionCommit)
	if err != nil {
		return err
	}
	if err = s.Log.Append(rec); err == nil {
		s.Log.Stats.Topic(rec.Topic).Committed.Add(1)
	}
	return err
}

// isLate reports whether a transaction is older than its own immunity time, if it has one, and
// than the broker's. Java: EndTransactionProcessor.rejectCommitOrRollback.
func (s *Service) isLate(v message.View) bool {
	own, ok := ownImmunity(v)
	least := apache.PolicyOf(true, nil).TransactionImmunity
	if s.Log.Env.Policy.RefuseLateDecision {
		least = s.Immunity.Get()
	}
	return ok && time.Since(time.UnixMilli(v.BornTime())) > max(own, least)
}

// errCommitted means that a prepared record is deleted, but its committed copy is not. That is
// usual for a transaction that has moved.
var errCommitted = errors.New("the transaction is committed")

// prepared returns the record that a request names. The remarks begin like RocketMQ's.
func (s *Service) prepared(q *protocol.EndTransactionRequest) (message.View, error) {
	v, err := s.read(q.Position)
	if q.Position < s.Log.Storage.Store().Positions().Min && errors.Is(err, store.ErrNoRecord) {
		key := store.KeyQuery{Topic: q.Topic, Key: cmp.Or(q.TransactionID, q.MsgID)}
		if committed, _ := s.wasCommitted(s.Log.Env.Tasks.Context(), key, q.Position); committed { // else it is not found
			return nil, errCommitted
		}
	}
	switch {
	case err != nil && !errors.Is(err, store.ErrNoRecord):
		return nil, s.Log.Storage.ReadError(err)
	case err != nil || !statemark.Opens(v) || v.PreparedTransactionOffset() != 0:
		return nil, protocol.Errorf(protocol.SystemError, "Find prepared transaction message failed: %s has none at position %d", s.Log.Env.Name, q.Position)
	case string(property(v, message.PropProducerGroup)) != q.ProducerGroup:
		return nil, protocol.Errorf(protocol.SystemError, "The producer group wrong: group %q did not prepare the message at position %d",
			truncate.Name(q.ProducerGroup), q.Position)
	case v.QueueOffset() != q.TableIndex:
		return nil, protocol.Errorf(protocol.SystemError, "The transaction state table offset wrong: the message at position %d has %d, not %d",
			q.Position, v.QueueOffset(), q.TableIndex)
	case !identifies(q, v):
		return nil, protocol.Errorf(protocol.SystemError,
			"The commit log offset wrong: another transaction is at position %d; the end of the log may have been lost", q.Position)
	}
	return v, nil
}

// identifies reports whether the IDs of a request, if it has any, are those of v.
// Positions and indexes are reused after the end of the log is lost.
func identifies(q *protocol.EndTransactionRequest, v message.View) bool {
	if key := property(v, message.PropUniqKey); q.MsgID == string(key) || q.TransactionID == string(key) {
		return true
	}
	return q.TransactionID == "" && (q.MsgID == "" || q.MsgID == message.OffsetMsgID(v.StoreHost(), v.Position()))
}

// checkRepeated compares a decision with the one that closed v.
func (s *Service) checkRepeated(ctx context.Context, v message.View, commit bool) error {
	key := store.KeyQuery{Topic: string(v.Topic()), Key: string(property(v, message.PropUniqKey)), From: time.UnixMilli(v.StoreTime())}
	committed, err := s.wasCommitted(ctx, key, v.Position())
	if err != nil {
		return s.Log.Storage.ReadError(err)
	}
	return compareDecisions(key.Key, committed, commit)
}

func compareDecisions(id string, committed, commit bool) error {
	id = truncate.Name(id)
	switch {
	case committed == commit:
		return nil
	case committed:
		return protocol.Errorf(protocol.IllegalOperation, "cannot roll back transaction %q: it was committed", id)
	}
	return protocol.Errorf(protocol.IllegalOperation,
		"cannot commit transaction %q: it was rolled back or discarded, or its topic was deleted; send the message again", id)
}

// wasCommitted searches the key index for the committed copy of the transaction at a position, so
// that the table need not keep closed entries. Retention deletes the prepared record before the copy.
func (s *Service) wasCommitted(ctx context.Context, q store.KeyQuery, position int64) (bool, error) {
	for {
		found, err := s.Log.Storage.Store().QueryKey(ctx, q)
		if len(found) == 0 {
			return false, err
		}
		later := message.View(found[0])
		if later.PreparedTransactionOffset() == statemark.Transaction.Closing(position) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		q.Below = later.Position()
	}
}
