package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// readable returns how many messages of queue 0 of T each read path shows at the master.
func readable(t *testing.T, conn protocol.BrokerConn, position int64) map[string]int64 {
	t.Helper()
	end, err := conn.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
	require.NoError(t, err)
	pulled, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "probe", Topic: "T", MaxMessages: 32, HasExpression: true, Expression: "*"})
	require.NoError(t, err)
	n := map[string]int64{"max offset": end.Offset, "pull": int64(len(pulled.Records)), "position": 0}
	if _, err := conn.ViewMessage(t.Context(), &protocol.ViewMessageRequest{Position: position}); err == nil {
		n["position"] = 1
	}
	return n
}

func TestSyncFlushShowsAMessageOnlyAfterItsFsync(t *testing.T) {
	t.Parallel()
	for name, noWait := range map[string]bool{"waiting": false, "NoWait": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(0, pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush}), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
				p, conn := rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Dial(t, c, "broker-a")
				require.NoError(t, c.SlowDisk("broker-a", 0, 100*time.Millisecond))
				m := rig.Text("T", "0")
				m.NoWait = noWait
				require.NoError(t, p.SendAsync(t.Context(), m, func(_ *pocketmq.SendResult, err error) { assert.NoError(t, err) }))
				time.Sleep(150 * time.Millisecond)
				require.Equal(t, int64(1), c.Broker("broker-a", 0).Status().WrittenPosition)
				assert.Equal(t, map[string]int64{"max offset": 0, "pull": 0, "position": 0}, readable(t, conn, 1))
				time.Sleep(300 * time.Millisecond) // less than FlushInterval
				assert.Equal(t, map[string]int64{"max offset": 1, "pull": 1, "position": 1}, readable(t, conn, 1))
			})
		})
	}
}

func TestPowerOffAbandonsWhatASlowDiskDelays(t *testing.T) {
	t.Parallel()
	for name, after := range map[string]time.Duration{"write": 50 * time.Millisecond, "fsync": 150 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(0, pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush}), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
				rig.SendNumbers(t, p, 0, 1)
				require.NoError(t, c.SlowDisk("broker-a", 0, 100*time.Millisecond))
				require.NoError(t, p.SendAsync(t.Context(), rig.Text("T", "lost"), func(_ *pocketmq.SendResult, err error) { assert.Error(t, err) }))
				time.Sleep(after)
				require.NoError(t, c.PowerOff("broker-a", 0))
				require.NoError(t, c.SlowDisk("broker-a", 0, 0))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				rig.SendUntilStored(t, p, 1)
				time.Sleep(time.Minute)
				assert.Equal(t, rig.NumbersInOrder(2), rig.ContentAt(t, c, 0))
				assert.Equal(t, rig.NumbersInOrder(2), in.Bodies())
			})
		})
	}
}

func TestAnAcknowledgedMessageIsReadableAtOnceWithFailover(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		p, conn := rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Dial(t, c, "broker-a")
		for i := range rig.Rounds(1500) {
			rig.SendNumbers(t, p, i, 1)
			end, err := conn.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
			require.NoError(t, err)
			require.Equal(t, int64(i+1), end.Offset)
		}
	})
}
