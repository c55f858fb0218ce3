package pocketmq

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/message"
)

// OpenTransaction is a prepared message that is neither committed nor rolled back.
type OpenTransaction struct {
	Queue         MessageQueue // receives the message after a commit
	ProducerGroup string
	TransactionID string // SendResult.TransactionID
	OffsetMsgID   string // of the prepared record; see Admin.MessageByID
	StoreTime     time.Time
	Checks        int // check requests sent to producers so far
}

// OpenTransactions lists the open transactions of a topic and a producer group on all
// masters, oldest first. "" matches any topic or group. If some masters fail, the
// results of the others are returned with an error that names the failed ones.
// The result takes about 300 bytes per transaction.
//
// Errors: ErrNotSupported from RocketMQ's brokers; ErrNoRoute, ErrIllegalName,
// ErrUnreachable, ErrTimeout.
func (a *Admin) OpenTransactions(ctx context.Context, topic, producerGroup string) ([]OpenTransaction, error) {
	found, err := resultWithin(ctx, a, "list open transactions", func(ctx context.Context) ([]admin.Transaction, error) {
		return a.impl.OpenTransactions(ctx, topic, producerGroup)
	})
	open := slices.Grow([]OpenTransaction(nil), len(found))
	for _, t := range found {
		open = append(open, OpenTransaction{
			Queue:         MessageQueue{Topic: t.Topic, BrokerName: t.BrokerName, QueueID: t.QueueID},
			ProducerGroup: t.ProducerGroup, TransactionID: t.TransactionID, OffsetMsgID: t.OffsetMsgID, StoreTime: t.StoreTime, Checks: t.Checks,
		})
	}
	return open, err
}

// ResumeTransaction reopens a transaction that a broker discarded.
// discarded is its copy, consumed from the topic TRANS_CHECK_MAX_TIME_TOPIC, or a retry or
// dead letter of that. Resuming a copy twice can deliver the message twice.
//
// Errors: ErrInvalidConfig for any other message, or if its broker group is unknown;
// ErrDiskFull after 20 s at a full broker, until the earlier messages of its topic are committed and consumed;
// ErrUnreachable, ErrTimeout. Java: resumeCheckHalfMessage.
func (a *Admin) ResumeTransaction(ctx context.Context, discarded *MessageExt) error {
	_, err := callWithin(ctx, a, perRequest, "resume transaction", func(ctx context.Context) (none struct{}, _ error) {
		if !isDiscarded(discarded) {
			return none, fmt.Errorf("%w: ResumeTransaction needs a message of topic %s", ErrInvalidConfig, message.DiscardedTransactionTopic)
		}
		return none, a.impl.ResumeTransaction(ctx, discarded)
	})
	return err
}

func isDiscarded(m *MessageExt) bool {
	const topic = message.DiscardedTransactionTopic
	return m != nil && (m.Queue.Topic == topic || m.Property(message.PropRetryTopic) == topic)
}
