package protocol_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const receiptText = "3 1700000000123 60000 7 1 broker-a 2 5"

func TestReceiptHasRocketMQsTextForm(t *testing.T) {
	want := protocol.Receipt{3, time.UnixMilli(1700000000123), time.Minute, 7, protocol.FromRetry, "broker-a", 2, 5}
	assert.Equal(t, receiptText, want.String())
	for _, text := range []string{receiptText, receiptText + " 4711"} {
		got, err := protocol.ParseReceipt(text)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
	for _, text := range []string{"", "0 1 2 3 0 b 4", "0 1 2 3 3 b 4 5", "0 1 2 3 0 b -1 5", "0 x 2 3 0 b 4 5", "0 1 9223372036855 3 0 b 4 5"} {
		_, err := protocol.ParseReceipt(text)
		assert.ErrorIs(t, err, protocol.ErrInvalidReceipt, text)
	}
}

func FuzzReceipt(f *testing.F) {
	f.Add(receiptText)
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := protocol.ParseReceipt(text); err == nil {
			again, err := protocol.ParseReceipt(r.String())
			require.NoError(t, err)
			require.Equal(t, r, again)
		}
	})
}

func TestResolveReadsTheResponsesOfRocketMQ(t *testing.T) {
	resp := &protocol.PopMessageResponse{PopTime: time.UnixMilli(9), Invisible: time.Second, ReviveQueueID: 1, Queues: []protocol.PoppedQueue{
		{QueueID: 2, StartOffset: 4, Offsets: []int64{4, 5}, Redeliveries: []int{0, 3}},
		{Source: protocol.FromRetryV2, QueueID: 2, StartOffset: 5, Offsets: []int64{5}},
		{QueueID: 0, StartOffset: 7, Offsets: []int64{8}},
	}}
	light := map[string]string{message.PropInnerMultiDispatch: "%LMQ%a,%LMQ%b", message.PropInnerMultiQueueOffset: "1,8"}
	for _, c := range []struct {
		popped, stored string
		properties     map[string]string
		want           string
		failed         int
	}{
		{"T", "T", nil, "4 9 1000 1 0 b 2 5", 3},
		{"T", "T", light, "4 9 1000 1 0 b 2 5", 3},
		{"T", "%RETRY%g+T", nil, "5 9 1000 1 2 b 2 5", 0},
		{"T", "T", map[string]string{message.PropPopCK: receiptText}, receiptText, 0},
		{"%LMQ%b", "T", light, "7 9 1000 1 0 b 0 8", 0},
		{"%LMQ%a", "T", light, "", 0},
	} {
		record, err := message.AppendRecord(nil, &message.Record{Topic: c.stored, QueueID: 2, QueueOffset: 5, Properties: message.EncodeProperties(c.properties)})
		require.NoError(t, err)
		m, err := new(message.Codec).DecodeExt(record, "b", c.popped)
		require.NoError(t, err)
		got, err := resp.Resolve(c.popped, m)
		if c.want == "" {
			assert.ErrorIs(t, err, protocol.ErrInvalidReceipt)
			continue
		}
		require.NoError(t, err)
		assert.Equal(t, []any{c.want, c.popped, c.failed}, []any{got.String(), m.Topic, m.ReconsumeTimes})
	}
}
