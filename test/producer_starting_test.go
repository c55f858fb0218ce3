package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestATransactionWaitsForAStartingBroker(t *testing.T) {
	commit := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionCommit, nil }
	for _, code := range []protocol.Code{protocol.CodeSendMessage, protocol.CodeEndTransaction} {
		t.Run(fmt.Sprint(code), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{
					CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
						return commit(ctx)
					},
				})
				require.NoError(t, err)
				refusals := c.Inject(pocketmq.Fault{Code: code, Times: 4, Err: protocol.Errorf(protocol.SystemError, protocol.RemarkStarting)})

				_, err = p.SendInTransaction(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x")}, commit)
				require.NoError(t, err)
				assert.Equal(t, 4, refusals.Hits())
				assert.Len(t, mqtest.Messages(t, c, "T"), 1)
			})
		})
	}
}
