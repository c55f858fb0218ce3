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

// newDurableRig is a retentionRig with Durable. A running group consumes its noise.
func newDurableRig(t *testing.T, change ...func(*pocketmq.ClusterConfig)) *retentionRig {
	r := newRetentionRig(t, pocketmq.BrokerConfig{}, append(change, func(cfg *pocketmq.ClusterConfig) { cfg.Dir, cfg.Durable = t.TempDir(), true })...)
	rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "noise", Subscriptions: rig.All("noise"), Handler: new(rig.Inbox).Handler("")})
	return r
}

func TestDurableKeepsATopicForItsFirstSubscription(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]func(*retentionRig) []string{
		"pulls": func(r *retentionRig) []string { return r.receive("T") },
		"POP":   func(r *retentionRig) []string { return r.consume(pocketmq.ConsumerConfig{Group: "g", Pop: true}) },
		"lite": func(r *retentionRig) []string {
			return r.consume(pocketmq.ConsumerConfig{Group: "g", LiteTopics: true})
		},
		"after a power failure": func(r *retentionRig) []string {
			require.NoError(r.t, r.c.PowerOff("broker-a", 0))
			require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
			return r.receive("T")
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newDurableRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.TopicRetention = map[string]time.Duration{"T": time.Second} })
				for n := range 20 {
					if n == 19 {
						r.outlastRetention()
					}
					r.noise(1)
					require.NoError(t, rig.ErrorOf(r.p.Send(t.Context(), liteMessage("name", n))))
				}
				assert.Contains(t, r.c.Master("broker-a").Status().Kept, pocketmq.KeptMessages{Topic: "T", Messages: 20})
				assert.ElementsMatch(t, rig.Numbers(20), first(r))
				r.outlastRetention()
				assert.Zero(t, r.stored("T"), "consumed messages follow the retention")
				assert.Empty(t, r.lost())
			})
		})
	}
}

func TestDurableStartsANewGroupAtTheOldestMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDurableRig(t)
		r.send("T", 0, 5, 2)
		r.receive("T")
		r.outlastRetention()
		r.send("T", 5, 7, 0)
		time.Sleep(time.Second)
		assert.Equal(t, []string{"5", "6"}, r.consume(pocketmq.ConsumerConfig{Group: "pulls"}))
		assert.Equal(t, []string{"5", "6"}, r.consume(pocketmq.ConsumerConfig{Group: "pops", Pop: true}))
		assert.Empty(t, r.consume(pocketmq.ConsumerConfig{Group: "explicit", From: pocketmq.FromEnd}))
	})
}

func TestDurableKeepsATopicAgainAfterItsLastSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDurableRig(t, rig.WithFailover)
		r.receive("T")
		require.NoError(t, r.c.Admin().DeleteGroup(t.Context(), "g"))
		require.NoError(t, r.c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "broker-b", Config: pocketmq.BrokerConfig{Retention: rig.ShortRetention}}))
		time.Sleep(time.Minute)
		r.send("T", 0, 10, 1)
		require.NoError(t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
		time.Sleep(time.Minute)
		r.outlastRetention()
		assert.ElementsMatch(t, rig.Numbers(10), r.consume(pocketmq.ConsumerConfig{Group: "renamed"}))
	})
}

func TestDurableReleasesTopicsThatGetNoSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDurableRig(t, func(cfg *pocketmq.ClusterConfig) {
			cfg.CompactedTopics, cfg.TopicRetention = map[string]int{"table": 1}, map[string]time.Duration{"T": rig.ShortRetention}
		})
		r.consume(pocketmq.ConsumerConfig{Group: "each", Model: pocketmq.Broadcasting})
		r.send("T", 0, 5, 1)
		for range 5 {
			r.send("table", 0, 1, 1)
		}
		r.outlastRetention()
		assert.Zero(t, r.stored("T"))
		assert.Len(t, mqtest.Messages(t, r.c, "table"), 1)
	})
}

func TestDurableRefusesWhatContradictsIt(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	unclean := pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, ElectUncleanMaster: true}
	for want, cfg := range map[string]pocketmq.ClusterConfig{
		"Durable needs Dir":                    {},
		"needs SyncReplication":                {Dir: dir, Groups: rig.Pair(1, pocketmq.BrokerConfig{Failover: true})},
		"excludes ElectUncleanMaster":          {Dir: dir, Groups: rig.Pair(1, unclean)},
		"Config.Durable is set by the cluster": {Dir: dir, Groups: rig.Pair(0, pocketmq.BrokerConfig{Durable: true})},
	} {
		cfg.Durable = true
		_, err := pocketmq.StartCluster(t.Context(), cfg)
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		assert.ErrorContains(t, err, want)
	}
}
