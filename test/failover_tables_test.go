package pocketmq_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

// Configured topics are in no log record, so a slave learns them only by copying the table.

func configuredDuo(t *testing.T) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{
		Groups: duo(pocketmq.BrokerConfig{}), Dir: t.TempDir(), Transport: pocketmq.InMemory(),
		Topics: map[string]int{"T": 4, "empty": 2}, TopicRetention: map[string]time.Duration{"T": -1},
	}
}

// topicsAt returns a member's configs of the topics of configuredDuo.
func topicsAt(t *testing.T, c *pocketmq.Cluster, id int64) (configs []protocol.TopicConfig) {
	resp, err := dialMember(t, c, "broker-a", id).GetAllTopicConfig(t.Context(), &protocol.GetAllTopicConfigRequest{})
	require.NoError(t, err)
	for _, config := range resp.Topics {
		if config.Name == "T" || config.Name == "empty" {
			configs = append(configs, config)
		}
	}
	return configs
}

func replaceDisk(t *testing.T, c *pocketmq.Cluster, id int64) {
	require.NoError(t, c.Kill("broker-a", id))
	require.NoError(t, os.RemoveAll(c.Broker("broker-a", id).Dir()))
	require.NoError(t, c.Restart(t.Context(), "broker-a", id))
}

func TestASlaveThatReachesNoNameServerHasTheTopicsAtTheStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := configuredDuo(t)
		cfg.Transport.(*pocketmq.MemoryNetwork).Cut("broker-a/1", "ns-0")
		c := run(t, cfg)
		require.Len(t, topicsAt(t, c, 0), 2)
		assert.Equal(t, topicsAt(t, c, 0), topicsAt(t, c, 1))
	})
}

func TestAReplacedSlaveIsElectedOnlyWithTheTopics(t *testing.T) {
	t.Parallel()
	loseRequests := func(c *pocketmq.Cluster) func() {
		return c.Inject(pocketmq.Fault{Code: protocol.CodeGetAllTopicConfig, From: "broker-a/1", Drop: true}).Remove
	}
	for name, tc := range map[string]struct {
		messages int
		impair   func(*pocketmq.Cluster) (heal func())
	}{
		"no name server": {10, func(c *pocketmq.Cluster) func() { c.Links().Cut("broker-a/1", "ns-0"); return c.Links().HealAll }},
		"lost requests":  {10, loseRequests},
		"empty log":      {0, loseRequests},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := run(t, configuredDuo(t))
				replicated(t, producer(t, c, pocketmq.ProducerConfig{}), 0, tc.messages)
				want, heal := topicsAt(t, c, 0), tc.impair(c)
				replaceDisk(t, c, 1)
				sleepUntil(time.Now().Add(10 * time.Second))
				if !c.Broker("broker-a", 0).Status().Slaves[0].InSync {
					heal()
					awaitGroup(t, c)
				}
				require.EqualValues(t, 1, killAndElect(t, c))
				heal()
				assert.Equal(t, want, topicsAt(t, c, 1))
			})
		})
	}
}
