package migrate_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestSubscriptionsAreCarried(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1, "other": 1}}), start(t, configured(pocketmq.BrokerConfig{KeepUnconsumed: true}))
		subscriptions := func(c cluster) []pocketmq.Subscription {
			list, err := c.Admin().Subscriptions(t.Context(), "")
			require.NoError(t, err)
			return list
		}
		from.send(0, 2)
		from.consume(group("g"), time.Second)
		from.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"early": {}}}, time.Second)
		from.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"other": {}}}, time.Second)
		require.NoError(t, from.Admin().CreateSubscription(t.Context(), "audit", "orders"))
		from.send(2, 4)
		from.moveTo(to)
		require.Len(t, subscriptions(from), 4)
		assert.Equal(t, subscriptions(from), subscriptions(to))

		require.NoError(t, from.Admin().DeleteSubscription(t.Context(), "g", "orders"))
		from.moveTo(to)
		assert.Len(t, subscriptions(to), 4, "a later run ends nothing that the target has")
	})
}

func TestATargetThatKeepsLessIsAWarning(t *testing.T) {
	bubble(t, func(t *testing.T) {
		keeping := configured(pocketmq.BrokerConfig{KeepUnconsumed: true})
		from := start(t, keeping)
		assert.Empty(t, from.moveTo(start(t, keeping)).Warnings)
		assert.Regexp(t, "source has KeepUnconsumed", from.moveTo(start(t, pocketmq.ClusterConfig{})).Warnings)
	})
}
