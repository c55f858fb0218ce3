package pocketmq_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestTimerPropertiesAreExactToTheMillisecond(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{MaxDelay: time.Minute})
		in, start := rig.StartReceiving(t, c, "T"), time.Now()
		at := func(ms int64) string { return fmt.Sprint(start.UnixMilli() + ms) }
		cases := map[time.Duration][]string{
			0:                        {message.PropTimerDeliverMs, at(-5)},
			time.Millisecond:         {message.PropTimerDelayMs, "1", message.PropTimerDeliverMs, at(9)},
			time.Second:              {message.PropTimerDelaySec, "7", message.PropDelay, "1"},
			12345 * time.Millisecond: {message.PropTimerDeliverMs, at(12345)},
			time.Minute:              {message.PropTimerDelayMs, "9", message.PropTimerDelaySec, "60"},
		}
		for delay, props := range cases {
			_, err := protocol.Call(t.Context(), rig.MasterConn(t, c), rig.RawMessage("T", delay.String(), props...))
			require.NoError(t, err)
		}
		time.Sleep(2 * time.Minute)
		require.Len(t, in.Arrivals(), len(cases))
		for _, a := range in.Arrivals() {
			assert.Equal(t, string(a.Msg.Body), a.At.Sub(start).String())
			assert.Zero(t, a.Msg.PreparedTransactionOffset)
		}
	})
}

func TestOverdueTimersAreDeliveredInTimeOrder(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const n = 3000 // several rounds and compactions
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p, handles := rig.Producer(t, c, pocketmq.ProducerConfig{}), make([]string, n)
		for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
			res, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: fmt.Append(nil, i), Delay: time.Duration(1+i) * time.Millisecond})
			require.NoError(t, err)
			handles[i] = res.RecallHandle
		}
		for _, handle := range handles[n/2:] {
			_, err := p.Recall(t.Context(), "T", handle)
			require.NoError(t, err)
		}
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(time.Minute)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Millisecond)
		bodies := rig.ContentAt(t, c, 0)
		require.Len(t, bodies, n/2)
		for i, body := range bodies {
			require.Equal(t, fmt.Sprint(i), body)
		}
	})
}

func TestRecallFindsMovedAndResentTimers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{Retention: time.Minute})
		conn := rig.MasterConn(t, c)
		send := func(seconds string) string {
			resp, err := protocol.Call(t.Context(), conn, rig.RawMessage("T", seconds, message.PropUniqKey, "key", message.PropTimerDelaySec, seconds))
			require.NoError(t, err)
			return resp.RecallHandle
		}
		recallRaw := func(topic, handle string) error {
			_, err := protocol.Call(t.Context(), conn, &protocol.RecallMessageRequest{Topic: topic, Handle: handle})
			return err
		}
		handle, _, other := send("150"), send("150"), send("151")
		last := c.Master("broker-a").Status().WrittenPosition
		rig.FillLog(t, c)
		time.Sleep(2 * time.Minute)
		require.Greater(t, c.Master("broker-a").Status().MinPosition, last)
		conn = rig.MasterConn(t, c) // servers close idle connections
		assert.ErrorIs(t, recallRaw("filler", other), pocketmq.ErrIllegalOperation)
		assert.ErrorIs(t, recallRaw("T", "garbage"), pocketmq.ErrIllegalOperation)
		require.NoError(t, recallRaw("T", handle))
		require.NoError(t, recallRaw("T", handle))
		time.Sleep(time.Minute)
		assert.ErrorIs(t, recallRaw("T", other), pocketmq.ErrIllegalOperation)
		assert.Equal(t, []string{"151"}, rig.ContentAt(t, c, 0))
	})
}

func TestTimersSurviveFailedWrites(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
		for _, body := range rig.Numbers(3) {
			sendPlain(t, c, &pocketmq.Message{Topic: "T", Body: []byte(body), Delay: time.Second})
		}
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		time.Sleep(time.Minute)
		assert.Empty(t, rig.ContentAt(t, c, 0))
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		time.Sleep(time.Minute)
		assert.Equal(t, rig.Numbers(3), rig.ContentAt(t, c, 0))
	})
}

func TestTimerOfANewTopicSurvivesFailover(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio()})
		time.Sleep(time.Second)
		sendPlain(t, c, &pocketmq.Message{Topic: "new", Body: []byte("x"), Delay: 20 * time.Second})
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(15 * time.Second)
		in := rig.StartReceiving(t, c, "new")
		time.Sleep(15 * time.Second)
		assert.Equal(t, []string{"x"}, in.Bodies())
	})
}

func TestRetentionKeepsTheOrderOfTimersWithOneDueTime(t *testing.T) {
	t.Parallel()
	for _, restart := range []string{"none", "from the snapshot", "from the log"} {
		t.Run(restart, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(0, pocketmq.BrokerConfig{CommitLogFileSize: 16 << 10, RetentionBytes: 128 << 10}))
				p := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
				due := time.Now().Add(21 * time.Minute)
				for _, body := range rig.NumbersInOrder(20) {
					require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte(body), ShardingKey: "k", DeliverAt: due})))
					require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "filler", Body: make([]byte, 20_000)})))
					time.Sleep(time.Minute)
				}
				b := c.Broker("broker-a", 0)
				require.Greater(t, b.Status().MinPosition, int64(20))
				if restart != "none" {
					require.NoError(t, b.Close())
					if restart == "from the log" {
						require.NoError(t, os.RemoveAll(filepath.Join(b.Dir(), store.StateDir)))
					}
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				}
				rig.SleepUntil(due.Add(time.Second))
				assert.Equal(t, rig.NumbersInOrder(20), rig.ContentAt(t, c, 0))
			})
		})
	}
}
