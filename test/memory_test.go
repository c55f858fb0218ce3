package pocketmq_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// reachableHeap returns the bytes of reachable objects. The second collection empties the pools.
func reachableHeap() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestATableTakesItsDataAnd120BytesPerKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // not parallel: it measures the heap
		keys := testenv.Size(20_000, 1_000_000)
		c := tableCluster(t, pocketmq.ClusterConfig{}, 1)
		p, value := rig.Producer(t, c, pocketmq.ProducerConfig{}), bytes.Repeat([]byte("v"), 100)
		write := func(n int, tombstone bool) {
			for first := 0; first < n; first += 500 {
				batch := make([]*pocketmq.Message, 500)
				for i := range batch {
					batch[i] = &pocketmq.Message{Topic: "KV", Keys: []string{fmt.Sprintf("k%08d", first+i)}, Body: value, Tombstone: tombstone}
				}
				_, err := p.SendBatch(t.Context(), batch)
				require.NoError(t, err)
			}
		}
		heapPerKey := func(table *pocketmq.Table) int64 {
			n := int64(table.Len())
			require.NoError(t, table.Close())
			synctest.Wait() // the broker's background work also frees memory
			with := reachableHeap()
			runtime.KeepAlive(table)
			return (with - reachableHeap()) / n
		}
		start := func() *pocketmq.Table {
			table, err := pocketmq.NewTable(pocketmq.TableConfig{Topic: "KV", NameServers: c.NameServerAddrs(), Transport: c.Transport()})
			require.NoError(t, err)
			require.NoError(t, table.Start(t.Context()))
			return table
		}
		write(keys, false)
		assert.InDelta(t, 109+60, heapPerKey(start()), 60, "after loading")
		table := start()
		write(keys*9/10, true)
		require.NoError(t, table.Sync(t.Context()))
		assert.InDelta(t, 109+60, heapPerKey(table), 60, "after most keys were deleted")
	})
}

func TestDeletedNamesLeaveNothingInTheOffsetsFile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		p, in := rig.Producer(t, c, pocketmq.ProducerConfig{}), new(rig.Inbox)
		stays := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LightParent: "T", Handler: in.Handler("")})
		for i := range 3 {
			name := fmt.Sprint("gone", i)
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: name, ReadQueues: 1}))
			require.NoError(t, stays.Subscribe(t.Context(), name, pocketmq.Filter{}))
			require.NoError(t, stays.Subscribe(t.Context(), "%LMQ%"+name, pocketmq.Filter{}))
			leaves := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: name, Subscriptions: rig.All("T"), Handler: in.Handler("")})
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: name, Body: []byte("x"), LightQueues: []string{"%LMQ%" + name}})
			require.NoError(t, err)
			time.Sleep(10 * time.Second)
			require.NoError(t, leaves.Close())
			require.NoError(t, c.Admin().DeleteGroup(t.Context(), name))
			require.NoError(t, c.Admin().DeleteTopic(t.Context(), name))
			require.NoError(t, c.Admin().DeleteTopic(t.Context(), "%LMQ%"+name))
			time.Sleep(time.Duration(i) * 10 * time.Second)
			require.NoError(t, stays.Unsubscribe(t.Context(), name))
			require.NoError(t, stays.Unsubscribe(t.Context(), "%LMQ%"+name))
		}
		time.Sleep(2 * time.Minute)
		rig.Stop(t, c)
		content, err := os.ReadFile(filepath.Join(dir, "a-0", "config", "consumerOffset.json"))
		require.NoError(t, err)
		assert.NotContains(t, string(content), "gone")
	})
}

func TestAProducerForgetsTheRoutesOfDeletedTopics(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func() {
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "gone"}))
			_, err := p.Send(t.Context(), rig.Text("gone", "x"))
			require.NoError(t, err)
		}
		send()
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "gone"))
		time.Sleep(3 * time.Minute)
		lookups := c.Inject(pocketmq.Fault{Code: protocol.CodeGetRoute, Topic: "gone", Delay: time.Millisecond})
		time.Sleep(time.Minute)
		assert.Zero(t, lookups.Hits())
		send()
		assert.NotZero(t, lookups.Hits())
	})
}

func TestALateCommitLeavesNoOffsetBeyondADeletedLightQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a")})
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G"}))
		broker := rig.Dial(t, c, "a")
		_, err := broker.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "G", Topic: "%LMQ%gone", Offset: 1})
		require.NoError(t, err)
		got, err := broker.QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "G", Topic: "%LMQ%gone"})
		require.NoError(t, err)
		assert.Zero(t, got.Offset)
	})
}
