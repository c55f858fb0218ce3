package full_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The consumed messages fill the disk. Three groups then replay them during an outage.
func TestAReplayOfAFullDiskSurvivesAnOutage(t *testing.T) {
	rig.SkipUnlessLong(t)
	type history struct {
		light          bool
		messages, body int
	}
	histories := map[string]history{
		"light queues":   {light: true, messages: 1000, body: 16 << 10},
		"small messages": {messages: 80_000, body: 1},
	}
	rig.EachInBubble(t, histories, func(t *testing.T, tc history) {
		r := newDeficitRig(t)
		var failing atomic.Bool
		handler := func(context.Context, []*pocketmq.MessageExt) error {
			if failing.Load() {
				return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
			}
			return nil
		}
		topics := make(map[string]string) // by group
		var lightQueues []string
		for i := range 3 {
			cfg := pocketmq.ConsumerConfig{Group: fmt.Sprint("replay", i), Handler: handler, MaxReconsume: 1 << 20}
			topics[cfg.Group] = "T"
			if tc.light {
				cfg.LightParent = "T"
				topics[cfg.Group] = message.LightQueue(cfg.Group)
				lightQueues = append(lightQueues, topics[cfg.Group])
			}
			cfg.Subscriptions = rig.All(topics[cfg.Group])
			rig.Consumer(t, r.c, cfg)
		}
		send := func() error {
			return rig.ErrorOf(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, tc.body), LightQueues: lightQueues}))
		}
		for i := range tc.messages {
			require.NoError(t, send())
			if i%(tc.messages/100) == 0 {
				time.Sleep(10 * time.Second)
			}
		}
		require.Greater(t, r.c.Master("broker-a").Status().MinPosition, int64(1), "the disk limits the history")

		failing.Store(true)
		for group, topic := range topics {
			require.NoError(t, rig.ErrorOf(r.c.Admin().ResetOffsets(t.Context(), group, topic, time.UnixMilli(1))))
		}
		time.Sleep(3 * time.Minute)
		failing.Store(false)
		time.Sleep(10 * time.Minute)
		assert.Empty(t, r.c.Master("broker-a").Status().Kept)
		assert.NoError(t, send())
		assert.NotContains(t, r.log.String(), uncleanableWarning)
	})
}
