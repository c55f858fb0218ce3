package metadata

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// The first record of a journal has the size and checksum of its file, so the golden files
// fix the bytes of both.
func TestBytesOfTopicAndGroupFilesStayTheSame(t *testing.T) {
	now, dir := time.UnixMilli(1767323045000), t.TempDir()
	topicTable, err := topics.Open(now, topics.Options{Options: statefile.Options{File: filepath.Join(dir, "topics.json"), NoSync: true}, Cluster: "c", Broker: "b", AutoCreate: true})
	require.NoError(t, err)
	groupTable, err := groups.OpenSettings(statefile.Options{File: filepath.Join(dir, "groups.json"), NoSync: true})
	require.NoError(t, err)
	changed := func(changed bool, err error) {
		t.Helper()
		require.NoError(t, err)
		require.True(t, changed)
	}

	var manyTopics []protocol.TopicConfig
	var manyGroups []protocol.GroupConfig
	for i := range 100 {
		name := fmt.Sprintf("%%|%050d", i)
		manyTopics, manyGroups = append(manyTopics, PlainTopic(name, i+1)), append(manyGroups, protocol.DefaultGroupConfig(name))
	}
	changed(topicTable.Put(now, manyTopics...))
	changed(topicTable.Put(now, PlainTopic("z", 2), PlainTopic("a", 1)))
	_, err = topicTable.Update(now, func(tx *statefile.Tx[protocol.TopicConfig]) error {
		tx.Put(PlainTopic("m", 3))
		tx.Delete("z")
		return nil
	})
	require.NoError(t, err)
	require.NoError(t, topicTable.SetStateVersion(now.Add(time.Second), 4))

	_, err = groupTable.Edit(now, manyGroups)
	require.NoError(t, err)
	_, _, err = groupTable.Ensure(now, "used")
	require.NoError(t, err)
	g := protocol.DefaultGroupConfig("g")
	g.Attributes = map[string]string{"k": "<v>"}
	changed(groupTable.Put(now, g))
	changed(groupTable.Delete(now, "used", time.Time{}))
	_, _, err = groupTable.Ensure(now, "later")
	require.NoError(t, err)
	require.NoError(t, groupTable.Persist())
	require.NoError(t, groupTable.SetStateVersion(now.Add(time.Second), 4))

	for _, name := range []string{"topics.json.journal", "groups.json.journal"} {
		got, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		golden := filepath.Join("testdata", name)
		if *update {
			require.NoError(t, os.WriteFile(golden, got, 0o644))
		}
		want, err := os.ReadFile(golden)
		require.NoError(t, err)
		assert.Equal(t, string(want), string(got), name)
	}
}
