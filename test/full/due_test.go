package full_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// A full broker stores only a part of what is due in each round. That is progress, so its pauses must not grow.
func TestAFullBrokerDeliversAndCountsTimersThatAreDueTogether(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		require.NoError(t, r.Cluster.Admin().CreateSubscription(t.Context(), "G", "T"))
		due := time.Now().Add(time.Minute)
		for {
			_, err := r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 4000), DeliverAt: due})
			if err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				break
			}
			r.Sent++
		}
		time.Sleep(time.Until(due) + 40*time.Second) // the cleaner needs about 10 s, and growing pauses take 90 s
		var pending, fired int
		for _, topic := range r.Cluster.Master("broker-a").Metrics().Topics {
			pending += topic.PendingTimers
			fired += int(topic.FiredTimers)
		}
		assert.Zero(t, pending)
		assert.Equal(t, r.Sent, fired)
	})
}
