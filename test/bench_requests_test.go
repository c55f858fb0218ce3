package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The latency is virtual, so the counts do not depend on the machine. A pop of 128 messages, and their
// acknowledgement, are one request and one log record each.
func TestRequestsAndLogWritesPerPoppedMessage(t *testing.T) {
	t.Parallel()
	for _, concurrency := range []int{1, 20} {
		t.Run(fmt.Sprint(concurrency), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				const n = 10_000
				c := backlogOf(t, n, pocketmq.ClusterConfig{})
				c.Links().Delay("*", "broker-a", 100*time.Microsecond)
				before := c.Master("broker-a").Status().WrittenPosition
				got := startBilling(t, c, pocketmq.ConsumerConfig{Concurrency: concurrency})
				time.Sleep(5 * time.Second)
				require.Equal(t, rig.Numbers(n), got.Bodies())
				requests := requestsAt(c, protocol.CodePopMessage, protocol.CodeNotification, protocol.CodeAckMessage, protocol.CodeBatchAck,
					protocol.CodeChangeInvisibleTime)
				writes := c.Master("broker-a").Status().WrittenPosition - before
				t.Logf("per message: %.3f requests, %.3f log writes", float64(requests)/n, float64(writes)/n)
				assert.Less(t, requests, int64(n/32))
				assert.Less(t, writes, int64(n/32))
			})
		})
	}
}
