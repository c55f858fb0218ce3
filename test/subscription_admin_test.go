package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func subscriptionsOf(t *testing.T, a *pocketmq.Admin, group string) []pocketmq.Subscription {
	t.Helper()
	list, err := a.Subscriptions(t.Context(), group)
	require.NoError(t, err)
	return list
}

func withSecondGroup(cfg *pocketmq.ClusterConfig) {
	cfg.Groups = append(cfg.Groups, pocketmq.BrokerGroup{Name: "broker-b", Config: cfg.Groups[0].Config})
}

func TestADeclaredSubscriptionKeepsItsTopicBeforeTheFirstConsumer(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"pull": {}, "pop": {Pop: true}, "from the end": {From: pocketmq.FromEnd}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t, withSecondGroup)
				r.send("U", 100, 104, 5)
				r.outlastRetention() // the queues no longer start at 0
				require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "g", "U"))
				r.send("U", 0, 20, 1)
				r.runFor(5*rig.ShortRetention, "T")
				r.outlastRetention()
				assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T"}, {Group: "g", Topic: "U", Backlog: 20, Declared: true}}, subscriptionsOf(t, r.c.Admin(), ""))
				cfg.Group, cfg.Subscriptions = "g", rig.All("U")
				assert.ElementsMatch(t, rig.Numbers(20), r.consume(cfg))
			})
		})
	}
}

func TestAConfigDeclaresSubscriptions(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{DisableAutoCreateGroup: true, Subscriptions: map[string][]string{"g": {"late"}}}, inDir(t), rig.WithFailover,
			func(cfg *pocketmq.ClusterConfig) { cfg.Subscriptions = map[string][]string{"g": {"T"}} })
		r.send("T", 0, 5, 1)
		require.NoError(t, r.c.Elect(t.Context(), "broker-a", 1))
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T", Backlog: 5, Declared: true}, {Group: "g", Topic: "late", Declared: true}}, subscriptionsOf(t, r.c.Admin(), "g"))
		for b := range r.c.Brokers() {
			assert.Equal(t, 6, storageFormat(t, b))
		}
		r.outlastRetention()
		assert.Equal(t, map[string]int64{"g T age": 5}, r.lost(), "without KeepUnconsumed it gets a report")
	})
}

func TestInvalidSubscriptionsAreRefused(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for _, declared := range []map[string][]string{{"g": nil}, {"g": {"a b"}}, {"": {"T"}}, {message.ToolsGroup: {"T"}}, {"g": {message.RetryTopic("g")}}} {
			_, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Subscriptions: declared})
			assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig, "%v", declared)
		}
		a := newRetentionRig(t, pocketmq.BrokerConfig{DisableAutoCreateGroup: true}).c.Admin()
		assert.ErrorIs(t, a.CreateSubscription(t.Context(), "g", "a b"), pocketmq.ErrIllegalName)
		assert.ErrorIs(t, a.CreateSubscription(t.Context(), message.ToolsGroup, "T"), pocketmq.ErrInvalidConfig)
		assert.ErrorIs(t, a.CreateSubscription(t.Context(), "g", "T"), pocketmq.ErrNotFound)
		assert.NoError(t, a.DeleteSubscription(t.Context(), "g", "T"))
		assert.Empty(t, subscriptionsOf(t, a, ""))
	})
}

func TestADeletedSubscriptionStaysDeleted(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*retentionRig) error{
		"subscription": func(r *retentionRig) error { return r.c.Admin().DeleteSubscription(r.t.Context(), "g", "U") },
		"group":        func(r *retentionRig) error { return r.c.Admin().DeleteGroup(r.t.Context(), "g") },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t, withSecondGroup)
				r.send("U", 100, 104, 0)
				require.Len(t, r.receive("U"), 4)
				r.send("U", 0, 20, 1)
				require.NoError(t, end(r))
				rig.CrashAndRestart(t, r.c)
				time.Sleep(testenv.Size(10*time.Minute, 25*time.Hour)) // after a day, unneeded records are removed
				assert.Empty(t, subscriptionsOf(t, r.c.Admin(), ""))
				assert.Zero(t, r.stored("U"))
				assert.Empty(t, r.lost())

				r.receive("U")
				assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "U"}}, subscriptionsOf(t, r.c.Admin(), "g"))
			})
		})
	}
}

func TestASubscriptionWithAMemberCannotBeDeleted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		var in rig.Inbox
		c := rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T", "U"), Handler: in.Handler("c")})
		assert.ErrorIs(t, r.c.Admin().DeleteSubscription(t.Context(), "g", "U"), pocketmq.ErrIllegalOperation)
		require.NoError(t, c.Unsubscribe(t.Context(), "U"))
		require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), "g", "U"))
		time.Sleep(45 * time.Second)
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T"}}, subscriptionsOf(t, r.c.Admin(), "g"))
	})
}

func TestAnUnusedSubscriptionShowsItsTimeAndExpiry(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t, withSecondGroup)
		r.runFor(time.Second, "T", "U")
		r.runFor(41*time.Second, "T")
		assert.Equal(t, pocketmq.Subscription{Group: "g", Topic: "U", Unused: 30 * time.Second}, subscriptionsOf(t, r.c.Admin(), "g")[1], "two masters count it once")
		r.send("U", 0, 4, 0)
		r.runFor(41*time.Second, "T")
		assert.Equal(t, pocketmq.Subscription{Group: "g", Topic: "U", Backlog: 4, Unused: time.Minute, Expired: true}, subscriptionsOf(t, r.c.Admin(), "g")[1])
		assert.Empty(t, r.c.Master("broker-a").Status().Kept)
		r.outlastRetention()
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T"}}, subscriptionsOf(t, r.c.Admin(), "g"))
	})
}

func TestASubscriptionThatBeginsOnAFullDiskIsInForceAndSavedLater(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		r.receive("T")
		require.NoError(t, r.c.FullDisk("broker-a", 0, true))
		r.receive("U")
		assert.Len(t, subscriptionsOf(t, r.c.Admin(), "g"), 2)
		require.NoError(t, r.c.FullDisk("broker-a", 0, false))
		time.Sleep(15 * time.Second)
		rig.CrashAndRestart(t, r.c)
		assert.Len(t, subscriptionsOf(t, r.c.Admin(), "g"), 2)
	})
}

func TestSubscriptionsNeedPermissionsAndStayInTheirNamespace(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := shop(t, over)
		admin := func(cfg pocketmq.AdminConfig) *pocketmq.Admin {
			cfg.NameServers, cfg.Transport = c.NameServerAddrs(), c.Transport()
			a, err := pocketmq.NewAdmin(cfg)
			require.NoError(t, err)
			require.NoError(t, a.Start(t.Context()))
			t.Cleanup(func() { assert.NoError(t, a.Close()) })
			return a
		}
		reader, dev := admin(pocketmq.AdminConfig{Credentials: rig.KeyOf("reader")}), admin(pocketmq.AdminConfig{Credentials: c.Credentials(), Namespace: "dev"})
		require.NoError(t, c.Admin().CreateSubscription(t.Context(), "billing", "orders"))
		require.NoError(t, dev.CreateSubscription(t.Context(), "billing", "other"))
		assert.ErrorIs(t, reader.DeleteSubscription(t.Context(), "billing", "orders"), pocketmq.ErrAccessDenied)
		assert.ErrorIs(t, reader.CreateSubscription(t.Context(), "billing", "orders"), pocketmq.ErrAccessDenied)
		_, err := reader.Subscriptions(t.Context(), "")
		assert.ErrorIs(t, err, pocketmq.ErrAccessDenied)
		assert.Equal(t, []pocketmq.Subscription{{Group: "billing", Topic: "orders", Declared: true}}, subscriptionsOf(t, reader, "billing"))
		assert.Equal(t, []pocketmq.Subscription{{Group: "billing", Topic: "other", Declared: true}}, subscriptionsOf(t, dev, ""))
		assert.Len(t, subscriptionsOf(t, c.Admin(), ""), 2)
	})
}
