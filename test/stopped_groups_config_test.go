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

func TestTheConfigOfAStartOverridesAnOlderMissedChange(t *testing.T) {
	for name, miss := range map[string]func(*testing.T, *pocketmq.Admin) error{
		"UpdateTopic": func(t *testing.T, a *pocketmq.Admin) error {
			return a.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Minute})
		},
		"DeleteTopic":        func(t *testing.T, a *pocketmq.Admin) error { return a.DeleteTopic(t.Context(), "T") },
		"DeleteGroup":        func(t *testing.T, a *pocketmq.Admin) error { return a.DeleteGroup(t.Context(), "g") },
		"DeleteSubscription": func(t *testing.T, a *pocketmq.Admin) error { return a.DeleteSubscription(t.Context(), "g", "T") },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups("a", "b"), Topics: map[string]int{"T": 1}}
				c := rig.Run(t, cfg)
				require.NoError(t, c.Admin().CreateSubscription(t.Context(), "g", "T"))
				require.NoError(t, c.Kill("b", 0))
				require.NoError(t, miss(t, c.Admin()))
				rig.Stop(t, c)
				time.Sleep(time.Second)

				cfg.TopicRetention, cfg.Groups[1].Config.Subscriptions = map[string]time.Duration{"T": time.Hour}, map[string][]string{"g": {"T"}}
				c = rig.Run(t, cfg)
				assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, c, "T"))
				assert.Len(t, subscriptionsOf(t, c.Admin(), "g"), 1)
			})
		})
	}
}

func TestAChangeAfterTheStartOverridesTheConfig(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}, TopicRetention: map[string]time.Duration{"T": time.Hour}})
		require.NoError(t, c.Pause("b", 0))
		time.Sleep(3 * time.Minute)
		require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Minute}))
		require.NoError(t, c.Resume("b", 0))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Minute, "b": time.Minute}, rig.RetentionsOf(t, c, "T"))
	})
}

func TestABackupHasTheChangesThatARunningGroupHasMissed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}}
		c := rig.Run(t, cfg)
		c.Links().Cut("b", "ns-0")
		c.Links().Cut("a", "b")
		time.Sleep(time.Second)
		require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Hour}))
		cfg.Dir = t.TempDir()
		require.NoError(t, c.Backup(t.Context(), cfg.Dir))
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, rig.Run(t, cfg), "T"))
	})
}

func TestAGroupThatIsRestoredLaterTakesTheChangesSinceTheRestore(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		require.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).SendTo(t.Context(), rig.Queue("T", "b", 0), rig.Text("T", "x"))))
		require.NoError(t, c.Backup(t.Context(), dir))
		time.Sleep(time.Minute)
		c = rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("a")})
		require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Hour}))
		time.Sleep(time.Minute)
		rig.Stop(t, c)
		c = rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("a", "b")})
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, c, "T"))
	})
}

func TestAClusterWorksWithoutItsRemovedGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
		require.NoError(t, c.Kill("a", 0))
		require.Error(t, c.Backup(ctx, t.TempDir()))
		require.NoError(t, c.Admin().RemoveBroker(ctx, "a"))

		assert.NoError(t, c.Backup(ctx, t.TempDir()))
		copied, _, err := c.Admin().Backup(ctx, t.TempDir(), pocketmq.BackupOptions{})
		assert.NoError(t, err)
		assert.Equal(t, []string{"b"}, copied)
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		assert.NoError(t, c.WaitConsumed(waiting, "g"))

		require.NoError(t, c.Restart(ctx, "a", 0))
		require.NoError(t, c.Kill("a", 0))
		assert.Error(t, c.Backup(ctx, t.TempDir()), "it has returned")
	})
}
