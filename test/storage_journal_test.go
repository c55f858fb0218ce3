package pocketmq_test

import (
	"fmt"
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

func TestChangesOfLargeTablesSurviveALossOfPowerAndAreCompactedOnClose(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: growthTopics(150), Groups: syncFlush()})
		for i := range 60 {
			require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: fmt.Sprintf("%0100d", i)}))
		}
		for _, name := range []string{"kept", "deleted"} {
			require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: name, ReadQueues: 3}))
			require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: name}))
		}
		require.NoError(t, c.Admin().DeleteTopic(ctx, "deleted"))
		require.NoError(t, c.Admin().DeleteGroup(ctx, "deleted"))
		tables := func() []any {
			conn := rig.Dial(t, c, "broker-a")
			topics, err := conn.GetAllTopicConfig(ctx, &protocol.GetAllTopicConfigRequest{})
			require.NoError(t, err)
			groups, err := conn.GetAllGroupConfig(ctx, &protocol.GetAllGroupConfigRequest{})
			require.NoError(t, err)
			return []any{topics.Topics, groups.Groups}
		}
		want, dir := tables(), filepath.Join(c.Broker("broker-a", 0).Dir(), "config")
		files := []string{filepath.Join(dir, "topics.json"), filepath.Join(dir, "subscriptionGroup.json")}
		require.NoError(t, c.PowerOff("broker-a", 0))
		for _, file := range files {
			require.FileExists(t, file+".journal")
		}
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		assert.Equal(t, want, tables())

		require.NoError(t, c.Close())
		for _, file := range files {
			assert.NoFileExists(t, file+".journal")
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			assert.Contains(t, string(data), `"kept"`)
			assert.NotContains(t, string(data), `"deleted"`)
		}
	})
}

func TestTheChangesOfALostJournalAreRestoredFromTheSlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: rig.JournaledTopics(map[string]int{"T": 1}), Dir: t.TempDir()})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		rig.Configure(t, c)
		time.Sleep(10 * time.Second)
		file := filepath.Join(c.Broker("broker-a", 0).Dir(), "config", "topics.json")
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, os.Truncate(file+".journal", 0))
		require.NoError(t, os.Truncate(file+".journal.bak", 0))
		require.ErrorContains(t, c.Restart(t.Context(), "broker-a", 0), "move both and topics.json away")
		for _, suffix := range []string{".journal", ".journal.bak", ""} {
			require.NoError(t, os.Remove(file+suffix))
		}
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		rig.AwaitGroup(t, c)
		time.Sleep(10 * time.Second)
		rig.RequireConfigured(t, c)
	})
}
