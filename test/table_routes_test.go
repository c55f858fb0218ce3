package pocketmq_test

import (
	"iter"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// fillTable sets the keys 0 to 19.
func fillTable(t *testing.T, table *pocketmq.Table, value string) map[string]string {
	t.Helper()
	content := make(map[string]string)
	for _, key := range rig.Numbers(20) {
		tablePut(t, table, key, value)
		content[key] = value
	}
	return content
}

func TestATableChangesKeysInQueuesThatAreNoLongerWritable(t *testing.T) {
	wipe := func(t *testing.T, c *pocketmq.Cluster, group string) {
		require.NoError(t, c.Admin().WipeWritePerm(t.Context(), group))
	}
	for name, drain := range map[string]func(*testing.T, *pocketmq.Cluster){
		"one group":  func(t *testing.T, c *pocketmq.Cluster) { wipe(t, c, "b") },
		"all groups": func(t *testing.T, c *pocketmq.Cluster) { wipe(t, c, "a"); wipe(t, c, "b") },
		"fewer write queues": func(t *testing.T, c *pocketmq.Cluster) {
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: 2, WriteQueues: 1, Compacted: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := tableCluster(t, pocketmq.ClusterConfig{Groups: groups("a", "b")}, 2)
				table := startTable(t, c)
				fillTable(t, table, "old")
				drain(t, c)
				time.Sleep(time.Minute)
				assert.Equal(t, fillTable(t, table, "new"), tableContent(startTable(t, c)))
				for _, key := range rig.Numbers(20) {
					require.NoError(t, table.Delete(t.Context(), key))
				}
				assert.Empty(t, tableContent(startTable(t, c)))
			})
		})
	}
}

func TestATableMovesKeysFromAReadOnlyBrokerAndCannotDeleteThem(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{Groups: groups("a", "b")}, 2)
		table := startTable(t, c)
		fillTable(t, table, "old")
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: 2, Compacted: true, Brokers: []string{"a"}, Perm: protocol.PermRead}))
		want := fillTable(t, table, "new")
		assert.Equal(t, want, tableContent(table))
		for _, key := range rig.Numbers(20) {
			if err := table.Delete(t.Context(), key); err == nil {
				delete(want, key)
			} else {
				assert.ErrorContains(t, err, "not writable on a")
			}
		}
		assert.Len(t, want, 10)
		assert.Equal(t, want, tableContent(startTable(t, c)))
	})
}

func TestAKeyOfACompactedTopicStaysOnItsQueue(t *testing.T) {
	for _, change := range []string{"added group", "added group and restart", "drained group", "stopped group", "stopped master"} {
		t.Run(change, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups("a", "b"), CompactedTopics: map[string]int{"KV": 2}}
				if change == "stopped master" {
					cfg.Groups[1].Slaves = 1
				}
				c := rig.Run(t, cfg)
				send := func(tombstone bool) map[string]pocketmq.MessageQueue {
					p, queues := rig.Producer(t, c, pocketmq.ProducerConfig{}), make(map[string]pocketmq.MessageQueue)
					for _, key := range rig.Numbers(12) {
						res, err := p.Send(t.Context(), &pocketmq.Message{Topic: "KV", Keys: []string{key}, ShardingKey: key, Body: []byte("v"), Tombstone: tombstone})
						if err == nil {
							queues[key] = res.Queue
						}
					}
					return queues
				}
				want := send(false)
				require.Len(t, want, 12)
				switch change {
				case "added group":
					require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "c"}))
				case "added group and restart":
					require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "c"}))
					rig.Stop(t, c)
					cfg.Groups = groups("a", "b", "c")
					c = rig.Run(t, cfg)
				case "drained group":
					require.NoError(t, c.Admin().WipeWritePerm(t.Context(), "b"))
				default:
					require.NoError(t, c.Broker("b", 0).Close())
					maps.DeleteFunc(want, func(_ string, q pocketmq.MessageQueue) bool { return q.BrokerName == "b" })
				}
				assert.Equal(t, want, send(true))
			})
		})
	}
}

func deleteKeysWithProducer(t *testing.T, c *pocketmq.Cluster) {
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for _, key := range rig.Numbers(20) {
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "KV", Keys: []string{key}, ShardingKey: key, Tombstone: true})))
	}
}

func TestATablePutsNewKeysWhereProducersDoDuringADrain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{Groups: groups("a", "b")}, 1)
		table := startTable(t, c)
		require.NoError(t, c.Admin().WipeWritePerm(t.Context(), "b"))
		time.Sleep(time.Minute)
		fillTable(t, table, "v")
		deleteKeysWithProducer(t, c)
		require.NoError(t, table.Sync(t.Context()))
		assert.Empty(t, tableContent(table))
	})
}

func TestKeysKeepTheirQueuesInADirectoryWithoutAPlacement(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups("a", "b"), CompactedTopics: map[string]int{"KV": 2}}
		c := rig.Run(t, cfg)
		fillTable(t, startTable(t, c), "v")
		require.NoError(t, c.Close())
		files, _ := filepath.Glob(filepath.Join(cfg.Dir, "compactedTopics.json*"))
		require.NotEmpty(t, files)
		for _, file := range files {
			require.NoError(t, os.Remove(file))
		}
		cfg.Groups = groups("a", "b", "c")
		c = rig.Run(t, cfg)
		deleteKeysWithProducer(t, c)
		assert.Empty(t, tableContent(startTable(t, c)))
	})
}

func TestATableEmptiesWhenItsTopicIsDeleted(t *testing.T) {
	for _, unreachable := range []bool{false, true} {
		t.Run(map[bool]string{false: "connected", true: "created again before the table notices"}[unreachable], func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := tableCluster(t, pocketmq.ClusterConfig{Groups: groups("a", "b")}, 2)
				table := startTable(t, c)
				left := fillTable(t, table, "old")
				next, stop := iter.Pull2(table.Watch(t.Context()))
				defer stop()
				for range len(left) + 1 {
					next()
				}
				create := func() {
					require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: 1, Compacted: true, Brokers: []string{"a"}}))
				}
				if unreachable {
					fault := c.Inject(pocketmq.Fault{Code: protocol.CodePullMessage, Err: pocketmq.ErrUnreachable})
					time.Sleep(time.Minute)
					require.NoError(t, c.Admin().DeleteTopic(t.Context(), "KV"))
					create()
					time.Sleep(2 * time.Minute)
					fault.Remove()
				} else {
					require.NoError(t, c.Admin().DeleteTopic(t.Context(), "KV"))
				}
				time.Sleep(5 * time.Second)
				require.Empty(t, tableContent(table))
				for range len(left) {
					change, err, _ := next()
					require.NoError(t, err)
					assert.True(t, change.Deleted)
					delete(left, change.Key)
				}
				assert.Empty(t, left)
				if !unreachable {
					assert.ErrorIs(t, table.Sync(t.Context()), pocketmq.ErrNoRoute)
					assert.ErrorIs(t, table.Put(t.Context(), "k", nil), pocketmq.ErrNoRoute)
					create()
				}
				want := fillTable(t, table, "new")
				require.NoError(t, table.Sync(t.Context()))
				assert.Equal(t, want, tableContent(table))
			})
		})
	}
}
