package remoting

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestAMalformedReceiptIsRefusedAsInvalid(t *testing.T) {
	for receipt, valid := range map[string]bool{
		"0 1 2 0 0 b 3 4": true, "0 1 2 0 0 b 3": true, "": false, "garbage": false, "0 1 2 0 0 b 3 5": false, "0 1 2 0 0 b 2 4": false,
	} {
		_, err := commandOf[*protocol.AckMessageRequest]().decodeRequest(&Frame{Ext: Fields{
			{"consumerGroup", "G"}, {"topic", "T"}, {"queueId", "3"}, {"offset", "4"}, {"extraInfo", receipt},
		}})
		if valid {
			assert.NoError(t, err, receipt)
		} else {
			assert.ErrorIs(t, err, protocol.ErrInvalidReceipt, receipt)
		}
	}
}

func TestABatchOfAcksIsBounded(t *testing.T) {
	c := commandOf[*protocol.BatchAckRequest]()
	batch := func(offsets ...int64) *protocol.BatchAckRequest {
		q := &protocol.BatchAckRequest{}
		for _, offset := range offsets {
			q.Acks = append(q.Acks, protocol.Ack{Group: "G", Topic: "T", Receipt: protocol.Receipt{PopTime: time.UnixMilli(1), Offset: offset}})
		}
		return q
	}
	f := c.request(batch(1, 1<<40))
	assert.Less(t, len(f.Body), 300, "distant offsets get separate bit sets")
	q, err := c.decodeRequest(f)
	require.NoError(t, err)
	require.Len(t, q.Acks, 2)
	assert.Equal(t, []int64{1, 1 << 40}, []int64{q.Acks[0].Receipt.Offset, q.Acks[1].Receipt.Offset})

	_, err = c.decodeRequest(c.request(batch(make([]int64, protocol.MaxBatchAcks+1)...)))
	assert.ErrorContains(t, err, "split it")
}
