package replication_test

import (
	"bytes"
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// A corrupt record of a light or compacted queue is stored in another form than it is read.
func TestACopyOfACorruptRecordIsReadAsItsQueueHasIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		group := pocketmq.BrokerGroup{Name: "broker-a", Slaves: 1, Config: pocketmq.BrokerConfig{CommitLogFileSize: 4 << 10, CacheBytes: -1}}
		// mqtest would report the corruption.
		c, err := rig.StartCluster(context.Background(), t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{group}})
		require.NoError(t, err)
		defer func() { assert.NoError(t, c.Close()) }()
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "C", ReadQueues: 1, Compacted: true}))
		p, light := rig.Producer(t, c, pocketmq.ProducerConfig{}), message.LightQueue("l")
		send := func(m *pocketmq.Message) {
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
			synctest.Wait()
		}
		bodies := rig.NumberedBodies(0, 60)
		send(&pocketmq.Message{Topic: "C", Keys: []string{"k"}, Body: []byte("old")})
		send(&pocketmq.Message{Topic: "C", Keys: []string{"k"}, Body: []byte(bodies[0])})
		require.NoError(t, c.Admin().Compact(t.Context(), "C"))
		send(&pocketmq.Message{Topic: "T", Body: []byte(bodies[1])})
		for _, body := range bodies[2:] {
			send(&pocketmq.Message{Topic: "T", LightQueues: []string{light}, Body: []byte(body)})
		}
		time.Sleep(30 * time.Second)
		master := c.Master("broker-a")
		corruptAll := func(n int) { // a compaction has left two copies
			for _, path := range rig.LogFiles(t, master.Dir()) {
				data, err := os.ReadFile(path)
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(data, []byte(bodies[n]), bytes.Repeat([]byte("?"), len(bodies[n]))), 0o640))
			}
		}
		corruptAll(0)
		corruptAll(5)
		first := func(topic string, offset int64) message.View {
			resp, err := rig.Dial(t, c, "broker-a").PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "g", Topic: topic, Offset: offset, MaxMessages: 1, HasExpression: true, Expression: "*"})
			require.NoError(t, err)
			require.Len(t, resp.Records, 1)
			return resp.Records[0]
		}
		assert.Equal(t, bodies[0], string(first("C", 0).Body()))
		record := first(light, 3)
		assert.Equal(t, []any{bodies[5], int64(3)}, []any{string(record.Body()), record.QueueOffset()})

		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
		corruptAll(0)
		corruptAll(5)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		rig.AwaitGroup(t, c) // with lost entries
	})
}
