package produce

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestTheCheckQueueIsLimitedInCountAndBytes(t *testing.T) {
	for size, limit := range map[int]int{1: 10_000, 1 << 20: 256} {
		q, record := newCheckQueue(), make([]byte, size)
		add := func(position int) bool {
			return q.add(&check{req: &protocol.CheckTransactionStateRequest{Position: int64(position), Record: record}})
		}
		for i := range limit {
			require.True(t, add(i))
		}
		assert.True(t, add(0), "a repetition needs no room")
		assert.False(t, add(limit))
		q.done(<-q.ready)
		assert.True(t, add(limit))
		assert.Len(t, q.ready, limit)
	}
}

func TestOnlyTheLatestAbortedTransactionsAreRemembered(t *testing.T) {
	all := newTransactions()
	for i := range maxAborted + 1 {
		all.abort(strconv.Itoa(i))
	}
	assert.Len(t, all.aborted, maxAborted)
	assert.NotContains(t, all.aborted, "0")
}
