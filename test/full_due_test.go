package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// A full broker stores only a part of what is due in each round. That is progress, so its pauses must not grow.
func TestAFullBrokerDeliversAndCountsTimersThatAreDueTogether(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(0))
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "G", "T"))
		due := time.Now().Add(time.Minute)
		for {
			_, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 4000), DeliverAt: due})
			if err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				break
			}
			r.sent++
		}
		time.Sleep(time.Until(due) + 40*time.Second) // the cleaner needs about 10 s, and growing pauses take 90 s
		var pending, fired int
		for _, topic := range r.c.Master("broker-a").Metrics().Topics {
			pending += topic.PendingTimers
			fired += int(topic.FiredTimers)
		}
		assert.Zero(t, pending)
		assert.Equal(t, r.sent, fired)
	})
}
