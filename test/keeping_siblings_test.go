package pocketmq_test

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// slowStart is a log handler that delays the start of some nodes, when they create their loggers.
type slowStart struct {
	nodes []string
	delay time.Duration
}

func (slowStart) Enabled(context.Context, slog.Level) bool  { return false }
func (slowStart) Handle(context.Context, slog.Record) error { return nil }
func (s slowStart) WithGroup(string) slog.Handler           { return s }

func (s slowStart) WithAttrs(attrs []slog.Attr) slog.Handler {
	if slices.ContainsFunc(attrs, func(a slog.Attr) bool { return a.Key == "node" && slices.Contains(s.nodes, a.Value.String()) }) {
		time.Sleep(s.delay)
	}
	return s
}

func TestARestoredBrokerDeletesNothingWhileAnotherGroupHasOnlyEmptyMembers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := expiringGroups(t.TempDir(), false, "a", "b")
		for i := range cfg.Groups {
			cfg.Groups[i].Config.KeepUnconsumed = true
		}
		rig.WithFailover(&cfg)
		c := rig.Run(t, cfg)
		declare := &protocol.UpdateSubscriptionRequest{Group: "g", Topic: "T", State: protocol.SubscriptionDeclared}
		require.NoError(t, rig.CallAs(t, c.Transport(), c.Master("a"), acl.Credentials{}, declare))
		fillLogFiles(t, c, "b")
		cfg.Dir = t.TempDir()
		require.NoError(t, c.Backup(t.Context(), cfg.Dir)) // before b has copied the subscription
		rig.Stop(t, c)

		cfg.Logger = slog.New(slowStart{nodes: []string{"a/0"}, delay: 2 * rig.PastRetention})
		stats, err := rig.Run(t, cfg).Admin().TopicStats(t.Context(), "T")
		require.NoError(t, err)
		kept := stats[rig.Queue("T", "b", 0)]
		assert.EqualValues(t, 20, kept.MaxOffset-kept.MinOffset)
	})
}

func TestNoOutdatedBrokerBringsBackADeletedGroup(t *testing.T) {
	type outage struct {
		failover      bool
		before, after []int64  // the members of a that stop before and after the deletion
		slow          []string // if set, the whole cluster restarts, and these nodes start late
	}
	rig.EachInBubble(t, map[string]outage{
		"a slave without its master":   {before: []int64{1}, after: []int64{0}},
		"a stopped broker group":       {before: []int64{1, 0}},
		"the member that starts first": {failover: true, before: []int64{2}, slow: []string{"a/0", "a/1"}},
	}, func(t *testing.T, tc outage) {
		cfg := expiringGroups(t.TempDir(), true, "a", "b")
		cfg.Groups[0].Slaves = 1
		if tc.failover {
			rig.WithFailover(&cfg)
		}
		c := rig.Run(t, cfg)
		kill := func(ids []int64) {
			time.Sleep(20 * time.Second)
			for _, id := range ids {
				require.NoError(t, c.Kill("a", id))
			}
			time.Sleep(20 * time.Second)
		}
		require.NoError(t, rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")}).Close())
		kill(tc.before)
		require.NoError(t, c.Admin().DeleteGroup(t.Context(), "g"))
		kill(tc.after)
		if tc.slow != nil {
			rig.Stop(t, c)
			cfg.Logger = slog.New(slowStart{nodes: tc.slow, delay: 20 * time.Second})
			c = rig.Run(t, cfg)
		} else {
			require.NoError(t, c.Kill("b", 0))
			require.NoError(t, c.Restart(t.Context(), "b", 0))
			require.NoError(t, c.Restart(t.Context(), "a", 1))
			time.Sleep(time.Minute)
			require.NoError(t, c.Restart(t.Context(), "a", 0))
		}
		time.Sleep(time.Minute)
		assert.Empty(t, subscriptionsOf(t, c.Admin(), ""))
	})
}
