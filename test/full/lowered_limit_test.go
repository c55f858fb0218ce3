package full_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The snapshot of the timers is so large that the log under the lower limit never justifies a new one.
// In a long run it exceeds the limit.
func TestDeliveredTimersLeaveTheirRoomUnderALoweredLimit(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		timers := testenv.Size(40_000, 200_000)
		cfg := rig.KeepingConfig(0)
		cfg.Dir = t.TempDir()
		cfg.Topics = map[string]int{"T": 1}
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for range timers {
			require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: 7 * time.Second})))
		}
		state := filepath.Join(c.Master("broker-a").Dir(), "state")
		require.NoError(t, c.Close())
		require.Greater(t, rig.DiskUsage(state), int64(rig.SmallLimit/5))

		cfg.Groups[0].Config.MaxBytes = rig.SmallLimit
		c = rig.Run(t, cfg)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T"), BatchSize: 32,
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
		})
		time.Sleep(2 * time.Minute)
		require.Zero(t, c.Master("broker-a").Status().PendingTimers)
		assert.Less(t, rig.DiskUsage(state), int64(rig.SmallLimit/100))
		p = rig.Producer(t, c, pocketmq.ProducerConfig{})
		assert.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x")})))
	})
}
