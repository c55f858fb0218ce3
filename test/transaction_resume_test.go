package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// A consumer's own copy of a message lacks the properties of its transaction.
func TestAFailedSendBackLosesNoDiscardedTransaction(t *testing.T) {
	faults := map[string]pocketmq.Fault{"lost": {Drop: true}, "refused": {Err: rig.ErrTrial}}
	rig.EachInBubble(t, faults, func(t *testing.T, fault pocketmq.Fault) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{TransactionMaxChecks: 1})
		checkedProducer(t, c, pocketmq.TransactionUnknown)
		rig.PrepareRaw(t, c, "T", "order")
		fault.Code, fault.Times = protocol.CodeConsumerSendMsgBack, 1
		resumed := make(chan error, 1)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: rig.All(message.DiscardedTransactionTopic), From: pocketmq.FromFirstOffset,
			Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
				if m.ReconsumeTimes == 1 {
					c.Inject(fault)
				}
				if m.ReconsumeTimes < 2 {
					return pocketmq.RetryIn(rig.ErrTrial, time.Second)
				}
				resumed <- c.Admin().ResumeTransaction(ctx, m)
				return nil
			})})

		if fault.Err != nil {
			assert.ErrorContains(t, <-resumed, "is not a discarded transaction")
			return
		}
		require.NoError(t, <-resumed)
		open, err := c.Admin().OpenTransactions(t.Context(), "T", "shop")
		require.NoError(t, err)
		assert.Len(t, open, 1)
	})
}
