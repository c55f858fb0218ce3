package pocketmq_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestCleanShutdownLogsNoLostPeer(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*pocketmq.Cluster, context.Context) error{
		"Shutdown": (*pocketmq.Cluster).Shutdown,
		"Close":    func(c *pocketmq.Cluster, _ context.Context) error { return c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				var log rig.WarningLines
				level := new(slog.LevelVar)
				level.Set(slog.LevelError)
				c, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{
					Transport: over, Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: level})),
					Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 1}, {Name: "b", Slaves: 1, Config: pocketmq.BrokerConfig{Failover: true}}},
				})
				require.NoError(t, err)
				level.Set(slog.LevelInfo)
				require.NoError(t, stop(c, t.Context()))
				assert.Contains(t, log.String(), "broker closed")
				assert.NotContains(t, log.String(), "broker dropped")
				assert.NotContains(t, log.String(), "connection closed")
				assert.NotContains(t, log.String(), "controller unreachable")
			})
		})
	}
}
