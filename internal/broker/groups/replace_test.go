package groups

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestASlaveHasItsMastersGroups(t *testing.T) {
	file := filepath.Join(t.TempDir(), "subscriptionGroup.json")
	master, slave := openSettings(t, ""), openSettings(t, file)
	g := protocol.DefaultGroupConfig("g")
	g.RetryMaxTimes, g.Attributes = 3, map[string]string{"a": "b"}
	_, err := master.Put(settingsTime, g)
	require.NoError(t, err)
	_, _, err = master.Ensure(settingsTime, "h")
	require.NoError(t, err)
	for _, name := range []string{"g", "old"} {
		_, _, err = slave.Ensure(settingsTime, name)
		require.NoError(t, err)
	}
	all, version := master.Snapshot()
	changed, err := replaceAndSave(slave, all, version)
	require.NoError(t, err)
	assert.Equal(t, []string{"g", "h", "old"}, changed)
	all[0].Attributes["x"] = "y" // nothing is shared
	for _, s := range []*Settings{slave, openSettings(t, file)} {
		_, ok := s.Get("old")
		assert.False(t, ok)
		got, have := s.Snapshot()
		want, _ := master.Snapshot()
		for i := range want {
			delete(want[i].Attributes, "x")
		}
		assert.Equal(t, want, got)
		assert.Equal(t, version, have)
	}
	require.NoError(t, os.Remove(file))
	all, version = master.Snapshot()
	changed, err = replaceAndSave(slave, all, version)
	require.NoError(t, err)
	assert.Empty(t, changed)
	assert.NoFileExists(t, file, "what has not changed is not saved")
	_, err = master.Delete(settingsTime, "h", time.Time{})
	require.NoError(t, err)
	all, version = master.Snapshot()
	changed, err = replaceAndSave(slave, all, version)
	require.NoError(t, err)
	assert.Equal(t, []string{"h"}, changed)
}

func TestGroupsOfAFormerMasterAreRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "subscriptionGroup.json")
	s := openSettings(t, file)
	former, version := s.Snapshot()
	require.NoError(t, s.SetStateVersion(settingsTime, 2))
	require.NoError(t, s.SetStateVersion(settingsTime, 1))
	_, err := replaceAndSave(s, former, version)
	assert.ErrorIs(t, err, protocol.ErrStaleVersion)
	_, err = s.Put(settingsTime, protocol.DefaultGroupConfig("g"))
	require.NoError(t, err)
	_, version = openSettings(t, file).Snapshot()
	assert.Equal(t, protocol.DataVersion{StateVersion: 2, Timestamp: settingsTime.UnixMilli(), Counter: 2}, version)
}

func TestInvalidGroupsAreNotReplaced(t *testing.T) {
	file := filepath.Join(t.TempDir(), "subscriptionGroup.json")
	s := openSettings(t, file)
	before, version := s.Snapshot()
	wide := protocol.DefaultGroupConfig("wide")
	wide.RetryQueues = MaxRetryQueues + 1
	for _, c := range []protocol.GroupConfig{{Name: "../g"}, {}, wide} {
		_, err := replaceAndSave(s, []protocol.GroupConfig{protocol.DefaultGroupConfig("fine"), c}, protocol.DataVersion{Counter: 9})
		assert.ErrorIs(t, err, &protocol.Error{Code: protocol.InvalidParameter})
	}
	require.NoError(t, os.MkdirAll(filepath.Join(file+".tmp", "x"), 0o755))
	assert.Error(t, s.SetStateVersion(settingsTime, 1))
	after, same := s.Snapshot()
	assert.Equal(t, before, after)
	assert.Equal(t, version, same)
}

func replaceAndSave(s *Settings, all []protocol.GroupConfig, version protocol.DataVersion) (changed []string, err error) {
	diff, err := s.Replace(statefile.Copy[protocol.GroupConfig]{Values: all, Version: version}, s.Revision())
	if err != nil {
		return nil, err
	}
	for _, c := range diff.All() {
		changed = append(changed, c.Name)
	}
	return changed, s.Persist()
}
