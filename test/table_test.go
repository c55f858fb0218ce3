package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// tableCluster starts a cluster with the compacted topic KV.
func tableCluster(t testing.TB, cfg pocketmq.ClusterConfig, queues int) *pocketmq.Cluster {
	t.Helper()
	c := rig.Run(t, cfg)
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: queues, Compacted: true}))
	return c
}

func startTable(t testing.TB, c *pocketmq.Cluster) *pocketmq.Table {
	t.Helper()
	table, err := c.StartTable(t.Context(), pocketmq.TableConfig{Topic: "KV"})
	require.NoError(t, err)
	return table
}

func tableContent(table *pocketmq.Table) map[string]string {
	content := make(map[string]string)
	for key, value := range table.All() {
		content[key] = string(value)
	}
	return content
}

func tablePut(t testing.TB, table *pocketmq.Table, key, value string) {
	t.Helper()
	require.NoError(t, table.Put(t.Context(), key, []byte(value)))
}

func TestATableReadsItsOwnWrites(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := tableCluster(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Transport: over}, 2)
		table := startTable(t, c)
		want := map[string]string{"plain": "1", "two words": "2", "日本語": "3", "empty": "", "dash": "-", "large": strings.Repeat("x", 100<<10)}
		for key, value := range want {
			tablePut(t, table, key, "old")
			tablePut(t, table, key, value)
			got, ok := table.Get(key)
			assert.True(t, ok, key)
			assert.Equal(t, value, string(got), key)
		}
		require.NoError(t, table.Delete(t.Context(), "plain"))
		require.NoError(t, table.Delete(t.Context(), "missing"))
		delete(want, "plain")
		assert.Equal(t, want, tableContent(table))
		assert.Equal(t, len(want), table.Len())
		assert.Equal(t, want, tableContent(startTable(t, c)), "a new table")

		got, _ := table.Get("two words")
		got[0] = 'x'
		assert.Equal(t, want, tableContent(table), "values are copies")
		for _, key := range []string{"", " a", "a ", "a  b", "a\x01", "\xff"} {
			assert.ErrorIs(t, table.Put(t.Context(), key, []byte("v")), pocketmq.ErrIllegalMessage, "%q", key)
		}
		require.NoError(t, table.Close())
		assert.ErrorIs(t, table.Put(t.Context(), "k", nil), pocketmq.ErrClosed)
		assert.Equal(t, want, tableContent(table), "after Close")
	})
}

func TestATableNeedsACompactedTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		_, err := c.StartTable(t.Context(), pocketmq.TableConfig{Topic: "T"})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		_, err = c.StartTable(t.Context(), pocketmq.TableConfig{})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)

		table, err := pocketmq.NewTable(pocketmq.TableConfig{Topic: "KV", NameServers: c.NameServerAddrs(), Transport: c.Transport()})
		require.NoError(t, err)
		defer table.Close()
		assert.ErrorIs(t, table.Sync(t.Context()), pocketmq.ErrNotStarted)
		err = table.Start(t.Context())
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
		assert.ErrorContains(t, err, "TopicConfig.Compacted")
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "KV", Compacted: true}))
		assert.NoError(t, table.Start(t.Context()), "a failed Start may be repeated")
	})
}

func TestWatchGivesValuesThenASignalThenChanges(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{}, 1)
		table, other := startTable(t, c), startTable(t, c)
		tablePut(t, table, "b", "2")
		tablePut(t, table, "a", "1")
		next, stop := iter.Pull2(table.Watch(t.Context()))
		defer stop()
		expect := func(want pocketmq.TableChange) {
			t.Helper()
			got, err, _ := next()
			require.NoError(t, err)
			assert.Equal(t, want, got)
		}
		expect(pocketmq.TableChange{Key: "a", Value: []byte("1")})
		tablePut(t, other, "a", "3")
		require.NoError(t, other.Delete(t.Context(), "b"))
		expect(pocketmq.TableChange{Key: "b", Value: []byte("2")})
		expect(pocketmq.TableChange{CaughtUp: true})
		expect(pocketmq.TableChange{Key: "a", Value: []byte("3")})
		expect(pocketmq.TableChange{Key: "b", Deleted: true})

		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		const writes = 5000
		for first := 0; first < writes; first += 500 {
			batch := make([]*pocketmq.Message, 500)
			for i := range batch {
				batch[i] = rig.Text("KV", "%d", first+i)
				batch[i].Keys = []string{"hot"}
			}
			_, err := p.SendBatch(t.Context(), batch)
			require.NoError(t, err)
		}
		require.NoError(t, table.Sync(t.Context()))
		seen := 0
		for last := ""; last != fmt.Sprint(writes-1); seen++ {
			change, err, _ := next()
			require.NoError(t, err)
			last = string(change.Value)
		}
		assert.Less(t, seen, writes/2, "a lagging watch skips superseded changes")

		require.NoError(t, table.Close())
		_, err, _ := next()
		assert.ErrorIs(t, err, pocketmq.ErrClosed)
	})
}

func TestATablesTopicIsAStream(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{}, 1)
		var got []string
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("KV"), Orderly: true, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			got = append(got, fmt.Sprint(msgs[0].Keys, msgs[0].Tombstone))
			return nil
		}})
		table := startTable(t, c)
		tablePut(t, table, "k", "v")
		require.NoError(t, table.Delete(t.Context(), "k"))
		synctest.Wait()
		assert.Equal(t, []string{"[k] false", "[k] true"}, got)
	})
}

func TestAKeyInSeveralQueuesHasItsNewestValue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{}, 3)
		table, p := startTable(t, c), rig.Producer(t, c, pocketmq.ProducerConfig{})
		for _, id := range []int{2, 0, 1} {
			time.Sleep(time.Millisecond)
			_, err := p.SendTo(t.Context(), rig.Queue("KV", "broker-a", id), &pocketmq.Message{Topic: "KV", Keys: []string{"k"}, Body: fmt.Append(nil, id)})
			require.NoError(t, err)
		}
		require.NoError(t, table.Sync(t.Context()))
		assert.Equal(t, map[string]string{"k": "1"}, tableContent(table))
		tablePut(t, table, "k", "new")
		assert.Equal(t, map[string]string{"k": "new"}, tableContent(startTable(t, c)))
		require.NoError(t, table.Delete(t.Context(), "k"))
		assert.Empty(t, tableContent(table))
		assert.Empty(t, tableContent(startTable(t, c)))
	})
}

func TestATableKeepsItsKeysWhenTheTopicGrows(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{}, 1)
		table, reader, deleter := startTable(t, c), startTable(t, c), startTable(t, c)
		for _, key := range rig.Numbers(20) {
			tablePut(t, table, key, "old")
		}
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: 4, Compacted: true}))
		require.NoError(t, table.Sync(t.Context()))
		want := make(map[string]string)
		for _, key := range rig.Numbers(40) {
			tablePut(t, table, key, "new")
			want[key] = "new"
		}
		for _, key := range rig.Numbers(40)[:20] {
			require.NoError(t, deleter.Delete(t.Context(), key), "with the old route")
			delete(want, key)
		}
		time.Sleep(time.Minute)
		assert.Equal(t, want, tableContent(reader), "without Sync")
	})
}

func TestATableForgetsWhatItsBrokerLost(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{Dir: t.TempDir()}, 1)
		table, idle := startTable(t, c), startTable(t, c)
		tablePut(t, table, "kept", "1")
		time.Sleep(10100 * time.Millisecond) // just after a flush
		tablePut(t, table, "kept", "2")
		tablePut(t, table, "lost", "2")
		synctest.Wait()
		require.NoError(t, c.PowerOff("broker-a", 0))
		assert.ErrorIs(t, table.Sync(t.Context()), pocketmq.ErrNoRoute)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		writer := startTable(t, c)
		for _, key := range rig.Numbers(3) {
			tablePut(t, writer, key, "3")
		}
		tablePut(t, table, "after", "4")
		want := map[string]string{"kept": "1", "0": "3", "1": "3", "2": "3", "after": "4"}
		assert.Equal(t, want, tableContent(table))
		time.Sleep(time.Minute)
		assert.Equal(t, want, tableContent(idle))

		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "KV"))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "KV", ReadQueues: 1, Compacted: true}))
		for _, key := range rig.Numbers(10) {
			tablePut(t, writer, "x", key)
		}
		require.NoError(t, table.Sync(t.Context()))
		assert.Equal(t, map[string]string{"x": "9"}, tableContent(table), "the topic was created again")
	})
}

func TestATableNoticesADeletionThatWasCompactedBeforeItReadIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{Groups: rig.Pair(0, pocketmq.BrokerConfig{TombstoneRetention: time.Second})}, 1)
		network, table, writer := rig.Links(t, c), startTable(t, c), rig.Producer(t, c, pocketmq.ProducerConfig{})
		tablePut(t, table, "deleted", "1")
		tablePut(t, table, "kept", "1")
		synctest.Wait()
		network.Cut(table.ClientID(), "broker-a/0")
		_, err := writer.Send(t.Context(), &pocketmq.Message{Topic: "KV", Keys: []string{"deleted"}, Tombstone: true})
		require.NoError(t, err)
		for range 2 {
			time.Sleep(2 * time.Second)
			require.NoError(t, c.Admin().Compact(t.Context(), "KV"))
		}
		require.Len(t, tableContent(table), 2)
		network.HealAll()
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]string{"kept": "1"}, tableContent(table))
	})
}

func TestATableFailsRatherThanMissABrokerGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{Groups: groups("a", "b")}, 1)
		table := startTable(t, c)
		for _, key := range rig.Numbers(6) {
			tablePut(t, table, key, "old")
		}
		require.NoError(t, c.Kill("a", 0))
		time.Sleep(200 * time.Second)
		_, err := c.StartTable(t.Context(), pocketmq.TableConfig{Topic: "KV"})
		assert.ErrorIs(t, err, pocketmq.ErrUnreachable)
		var errs []error
		for _, key := range rig.Numbers(6) {
			errs = append(errs, table.Put(t.Context(), key, []byte("new")))
			assert.ErrorIs(t, table.Delete(t.Context(), key), pocketmq.ErrUnreachable)
		}
		assert.ErrorIs(t, errors.Join(errs...), pocketmq.ErrUnreachable)
		assert.NotErrorIs(t, errors.Join(errs...), pocketmq.ErrIllegalMessage)
		require.NoError(t, c.Restart(t.Context(), "a", 0))
		assert.Len(t, tableContent(table), 6)
		assert.Equal(t, tableContent(table), tableContent(startTable(t, c)))
	})
}

func TestATablesTopicNeitherShrinksNorIsCreatedByAWrite(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := tableCluster(t, pocketmq.ClusterConfig{}, 5)
		table, p := startTable(t, c), rig.Producer(t, c, pocketmq.ProducerConfig{})
		for range 5 {
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "KV", Keys: []string{"k"}, Body: []byte("scattered")})
			require.NoError(t, err)
		}
		tablePut(t, table, "k", "mine")
		require.NoError(t, table.Sync(t.Context()))
		assert.Equal(t, map[string]string{"k": "mine"}, tableContent(table), "within one millisecond")

		smaller := pocketmq.TopicConfig{Name: "KV", ReadQueues: 1, Compacted: true}
		assert.ErrorIs(t, c.Admin().CreateTopic(t.Context(), smaller), pocketmq.ErrIllegalOperation)
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "KV"))
		assert.ErrorIs(t, table.Put(t.Context(), "other", nil), pocketmq.ErrNoRoute)
		require.NoError(t, c.Admin().CreateTopic(t.Context(), smaller))
		require.NoError(t, table.Sync(t.Context()))
		assert.Empty(t, tableContent(table))
	})
}
