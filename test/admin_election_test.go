package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func adminWithin(t *testing.T, c *pocketmq.Cluster, timeout time.Duration) *pocketmq.Admin {
	return rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport(), Timeout: timeout})
}

func TestAdminCallsWaitOutAnElection(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*pocketmq.Cluster, string, int64) error{"killed": (*pocketmq.Cluster).Kill, "paused": (*pocketmq.Cluster).Pause} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: append(rig.Trio(), groups("broker-b")...), Topics: map[string]int{"T": 1, "old": 1}})
				a, ctx, q := adminWithin(t, c, 30*time.Second), t.Context(), rig.Queue("T", "broker-a", 0)
				require.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).SendTo(ctx, q, rig.Text("T", "x"))))
				require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
				require.NoError(t, a.SetOffset(ctx, "g", q, 1))
				require.NoError(t, fail(c, "broker-a", 0))
				time.Sleep(time.Second)
				calls := map[string]func() error{
					"CreateTopic": func() error { return a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "new"}) },
					"CreateTopic at one": func() error {
						return a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "one", Brokers: []string{"broker-a"}})
					},
					"DeleteTopic":      func() error { return a.DeleteTopic(ctx, "old") },
					"CreateGroup":      func() error { return a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "h"}) },
					"DeleteGroup":      func() error { return a.DeleteGroup(ctx, "gone") },
					"SetConsumeMode":   func() error { return a.SetConsumeMode(ctx, "p", "T", pocketmq.ConsumeMode{Pop: true}) },
					"SetOffset":        func() error { return a.SetOffset(ctx, "g", q, 0) },
					"SkipBacklog":      func() error { return a.SkipBacklog(ctx, "g", "T") },
					"CloneOffsets":     func() error { return a.CloneOffsets(ctx, "g", "copy", "") },
					"Offsets":          func() error { return rig.ErrorOf(a.Offsets(ctx, "g", "T")) },
					"Lag":              func() error { return rig.ErrorOf(a.Lag(ctx, "g")) },
					"Group":            func() error { return rig.ErrorOf(a.Group(ctx, "g")) },
					"Members":          func() error { return rig.ErrorOf(a.Members(ctx, "g")) },
					"Locks":            func() error { return rig.ErrorOf(a.Locks(ctx, "g")) },
					"TopicStats":       func() error { return rig.ErrorOf(a.TopicStats(ctx, "T")) },
					"MessagesByTime":   func() error { return rig.ErrorOf(a.MessagesByTime(ctx, "T", time.Time{}, time.Time{}, 0)) },
					"OpenTransactions": func() error { return rig.ErrorOf(a.OpenTransactions(ctx, "", "")) },
				}
				done := make(chan bool)
				for name, call := range calls {
					go func() { done <- assert.NoError(t, call(), name) }()
				}
				for range calls {
					<-done
				}
				route, err := a.Route(ctx, "new")
				require.NoError(t, err)
				assert.Len(t, route.Queues, 2)
				if name == "paused" {
					require.NoError(t, c.Resume("broker-a", 0))
				}
			})
		})
	}
}

func TestAChangeThatTimesOutDuringAnElectionChangesNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: append(rig.Trio(), groups("broker-b")...), Topics: map[string]int{"T": 1}})
		a, ctx := adminWithin(t, c, time.Second), t.Context()
		require.NoError(t, c.Kill("broker-a", 0))
		assert.ErrorIs(t, a.DeleteTopic(ctx, "T"), pocketmq.ErrUnreachable)
		stats, err := a.TopicStats(ctx, "T")
		assert.ErrorIs(t, err, pocketmq.ErrUnreachable)
		assert.Contains(t, stats, rig.Queue("T", "broker-b", 0))

		require.NoError(t, c.Kill("broker-b", 0))
		for _, broker := range []string{"broker-a", "broker-b"} {
			err := a.SetOffset(ctx, "g", rig.Queue("T", broker, 0), 0)
			assert.ErrorIs(t, err, pocketmq.ErrUnreachable, broker)
			assert.NotErrorIs(t, err, pocketmq.ErrInvalidConfig, broker)
		}
		assert.ErrorIs(t, a.SetOffset(context.Background(), "g", rig.Queue("T", "typo", 0), 0), pocketmq.ErrInvalidConfig)
	})
}

func TestTheClustersAdminOutlastsAnElection(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio()})
		rig.AwaitGroup(t, c)
		require.NoError(t, c.Kill("broker-a", rig.MasterOf(c)))
		assert.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "new"}))
	})
}
