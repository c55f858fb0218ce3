package mqtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestFastRetriesShortensRetriesButNoDelayLevel(t *testing.T) {
	for _, pop := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1, "reminders": 1}, Timings: mqtest.FastRetries()})
			mqtest.Publish(t, c,
				&pocketmq.Message{Topic: "reminders", Body: []byte("10 s"), DelayLevel: 3},
				&pocketmq.Message{Topic: "reminders", Body: []byte("30 min"), DelayLevel: 16},
				&pocketmq.Message{Topic: "reminders", Body: []byte("2 h"), DelayLevel: 19})
			bill(t, c, "orders", pocketmq.ConsumerConfig{Pop: pop, MaxReconsume: 2}, fail)
			began := time.Now()
			mqtest.Publish(t, c, order("orders"))
			dead := mqtest.WaitMessages(t, c, "%DLQ%billing", 1)
			assert.InDelta(t, 400, dead[0].StoreTime.Sub(began).Milliseconds(), 50, "retries after 100 ms and 300 ms")
			assert.Empty(t, mqtest.Messages(t, c, "reminders"))

			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			for i, d := range []time.Duration{29 * time.Minute, time.Minute, 90 * time.Minute} {
				mqtest.FastForward(t, c, d)
				assert.Len(t, mqtest.Messages(t, c, "reminders"), i+1)
			}
		})
	}
}

func TestRetryLevelsAreScaledInheritedAndValidated(t *testing.T) {
	own := pocketmq.Timings{RetryLevels: []time.Duration{time.Second}}
	assert.Equal(t, []time.Duration{2 * time.Second}, own.Scaled(2).RetryLevels)
	assert.Equal(t, []time.Duration{time.Second}, own.With(pocketmq.Timings{Rebalance: time.Second}).RetryLevels)
	_, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Timings: pocketmq.Timings{RetryLevels: []time.Duration{0}}})
	assert.ErrorContains(t, err, "Timings.RetryLevels[0] is 0s, must be positive")
}
