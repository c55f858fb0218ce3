package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestPopReadsALightQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: 1}))
		light, sender := message.LightQueue("x"), rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func(body string) {
			_, err := sender.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte(body), LightQueues: []string{light}})
			assert.NoError(t, err)
		}
		sendBodies(t, c, rig.Numbers(9)...)
		p, waiting := rawPopper{t, newRawPopper(t, c).conn, light}, protocol.PopMessageRequest{Poll: 10 * time.Minute}
		time.AfterFunc(time.Second, func() { send("a") })
		assert.Equal(t, []string{"a"}, poppedBodies(p.pop(waiting)))
		send("b")
		got := p.next(32)
		require.Equal(t, []string{"b"}, poppedBodies(got))
		assert.Equal(t, [2]int64{0, 1}, [2]int64{int64(got[0].Receipt.QueueID), got[0].Receipt.Offset})

		rig.CrashAndRestart(t, c)
		p.conn = newRawPopper(t, c).conn
		p.ackAll(got...)
		assert.Equal(t, []string{"a'"}, poppedBodies(p.pop(waiting)))
		assert.Empty(t, p.pop(waiting), "the dead letter does not enter the light queue")
		assert.Equal(t, []string{"a"}, popDeadLetters(t, c))
		assert.Equal(t, [3]int64{2, 0, 0}, popProgress(t, c))
	})
}

func TestPopReadsACompactedTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Topics: map[string]int{"filler": 1}, CompactedTopics: map[string]int{"T": 1},
			Groups: rig.Pair(0, pocketmq.BrokerConfig{CommitLogFileSize: 4 << 10, Retention: time.Minute}),
		})
		sender := rig.Producer(t, c, pocketmq.ProducerConfig{})
		put := func(bodies ...string) {
			for _, body := range bodies {
				_, err := sender.Send(t.Context(), &pocketmq.Message{Topic: "T", Keys: []string{body[:1]}, Body: []byte(body)})
				require.NoError(t, err)
			}
			require.NoError(t, c.Admin().Compact(t.Context(), "T"))
		}
		put("a1", "b1", "a2", "c1", "c2")
		assert.Equal(t, []string{"b1", "a2", "c2"}, poppedBodies(newRawPopper(t, c).next(32)))
		put("a3")
		popped := c.Master("broker-a").Status().SyncedPosition
		rig.FillLog(t, c)
		time.Sleep(10 * time.Minute)
		assert.Greater(t, c.Master("broker-a").Status().MinPosition, max(popped, 10), "retention continues")

		rig.CrashAndRestart(t, c)
		p := newRawPopper(t, c)
		got := p.next(32)
		assert.Equal(t, []string{"b1'", "c2'", "a3"}, poppedBodies(got))
		p.ackAll(got...)
		assert.Equal(t, [3]int64{6, 0, 0}, popProgress(t, c))
	})
}
