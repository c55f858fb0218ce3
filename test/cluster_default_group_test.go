package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestABrokerGroupWithoutANameKeepsTheDataOfTheDefaultOne(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}}
		first, err := pocketmq.StartCluster(t.Context(), cfg)
		require.NoError(t, err)
		mqtest.Publish(t, first, rig.Text("T", "kept"))
		require.NoError(t, first.Close())

		cfg.Groups = []pocketmq.BrokerGroup{{Config: pocketmq.BrokerConfig{MaxDelay: time.Hour}}}
		assert.Len(t, mqtest.Messages(t, rig.Run(t, cfg), "T"), 1)
		assert.Empty(t, cfg.Groups[0].Name, "the config is copied")
	})
}
