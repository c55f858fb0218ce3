package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestPopOrderOfPrioritiesAndRetries(t *testing.T) {
	for name, tc := range map[string]struct {
		strict bool
		broker pocketmq.BrokerConfig
		want   []string
	}{
		"default":               {want: []string{"2", "1'", "1", "0"}},
		"strict":                {strict: true, want: []string{"2", "1", "0", "1'"}},
		"retries last":          {broker: pocketmq.BrokerConfig{PriorityRetryPercent: -1}, want: []string{"2", "1", "0", "1'"}},
		"retries first":         {broker: pocketmq.BrokerConfig{PriorityRetryPercent: 100}, want: []string{"1'", "2", "1", "0"}},
		"strict, retries first": {strict: true, broker: pocketmq.BrokerConfig{PriorityRetryPercent: 100}, want: []string{"1'", "2", "1", "0"}},
		"reversed":              {broker: pocketmq.BrokerConfig{ReversePriorities: true}, want: []string{"0", "1'", "1", "2"}},
		"strict, reversed":      {strict: true, broker: pocketmq.BrokerConfig{ReversePriorities: true}, want: []string{"0", "1", "2", "1'"}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Strict: tc.strict, Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: tc.broker}}})
				require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 3, MessageType: pocketmq.MessageTypePriority}))
				p, sender := newRawPopper(t, c), rig.Producer(t, c, pocketmq.ProducerConfig{})
				send := func(priorities ...string) {
					for _, priority := range priorities {
						_, err := sender.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte(priority), Properties: map[string]string{"_SYS_MSG_PRIORITY_": priority}})
						require.NoError(t, err)
					}
				}
				for _, size := range []int{1, 3, 32} {
					send("1")
					require.Len(t, p.next(1), 1)
					time.Sleep(time.Minute)
					send("0", "1", "2")
					var got []poppedMessage
					for range (4 + size - 1) / size {
						got = append(got, p.next(size)...)
					}
					assert.Equal(t, tc.want, poppedBodies(got), "pops of %d", size)
					p.ackAll(got...)
				}
				mqtest.WaitConsumed(t, c, "g")
			})
		})
	}
}

func TestStrictOrderedPopUsesUpTheAttemptsOfUntriedMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Strict: true, Dir: t.TempDir(), Topics: map[string]int{"T": 1}})
		sendBodies(t, c, "a", "b", "c", "d")
		q := protocol.PopMessageRequest{Order: true, MaxMessages: 3, MaxReconsumeTimes: new(int32(2))}
		p := newRawPopper(t, c)
		assert.Equal(t, []string{"a", "b", "c"}, poppedBodies(p.pop(q)))
		time.Sleep(time.Minute)
		second := p.pop(q)
		require.Equal(t, []string{"a'", "b'", "c'"}, poppedBodies(second))
		require.NoError(t, p.ack(second[2]))

		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"a''", "b''", "c''"}, poppedBodies(p.pop(q)))
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"d"}, poppedBodies(p.pop(q)))
		assert.Len(t, mqtest.DeadLetters(t, c, "g"), 3)
	})
}
