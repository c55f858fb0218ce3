package pocketmq_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestMembersUseTheirOwnDirsAndHAAddrs(t *testing.T) {
	t.Parallel()
	root, own := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Dir: root, Groups: []pocketmq.BrokerGroup{
			{Name: "a", Slaves: 2, Dirs: []string{"", own}, HAAddrs: []string{"127.0.0.9:7000"}},
		}})
		require.NoError(t, err)
		defer func() { assert.NoError(t, c.Close()) }()
		var dirs []string
		for b := range c.Brokers() {
			dirs = append(dirs, b.Dir())
		}
		assert.Equal(t, []string{filepath.Join(root, "a-0"), own, filepath.Join(root, "a-2")}, dirs)
		assert.Equal(t, "127.0.0.9:7000", c.Broker("a", 1).Status().Master.Addr)
	})
}

func TestMemberDirsAndHAAddrsAreChecked(t *testing.T) {
	for want, g := range map[string]pocketmq.BrokerGroup{
		"Dirs needs ClusterConfig.Dir":                {Dirs: []string{"x"}},
		"HAAddrs is set, but the group has no slaves": {HAAddrs: []string{"127.0.0.1:0"}},
		`HAAddrs "x" is not host:port`:                {Slaves: 1, HAAddrs: []string{"x"}},
		"has 3 entries for 1 master and 1 slaves":     {Slaves: 1, HAAddrs: make([]string, 3)},
	} {
		g.Name = "a"
		_, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{g}})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		assert.ErrorContains(t, err, want)
	}
}
