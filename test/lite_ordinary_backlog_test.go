package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The cleaner moves the backlog of an ordinary group before and after the broker is replaced.
func TestALateLiteGroupGetsAnOrdinaryBacklogFromTheNextBroker(t *testing.T) {
	type replacement struct {
		groups  []pocketmq.BrokerGroup
		replace func(*rig.RemedyBroker, pocketmq.ClusterConfig)
	}
	rig.EachInBubble(t, map[string]replacement{
		"failover": {rig.Trio(), func(r *rig.RemedyBroker, _ pocketmq.ClusterConfig) {
			require.NoError(r.T, r.Cluster.Kill("broker-a", 0))
			time.Sleep(time.Minute)
		}},
		"backup": {nil, func(r *rig.RemedyBroker, cfg pocketmq.ClusterConfig) {
			cfg.Dir = r.T.TempDir()
			require.NoError(r.T, r.Cluster.Backup(r.T.Context(), cfg.Dir))
			rig.Stop(r.T, r.Cluster)
			r.Cluster = rig.Run(r.T, cfg)
			r.Producer = rig.Producer(r.T, r.Cluster, pocketmq.ProducerConfig{CompressOver: -1})
		}},
	}, func(t *testing.T, next replacement) {
		var cfg pocketmq.ClusterConfig
		r := rig.NewRemedyBroker(t, nil, func(c *pocketmq.ClusterConfig) {
			c.Groups = next.groups
			cfg = *c
		})
		co := r.Start(pocketmq.ConsumerConfig{Group: "ordinary"})
		sendToLiteTopics(r, 1)
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		want := sendToLiteTopics(r, 20)
		r.PassOtherTopic(128 << 10)
		next.replace(r, cfg)
		r.PassOtherTopic(128 << 10)

		var got rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", LiteTopics: true, Subscriptions: rig.All("T"), Handler: got.Handler("c")})
		time.Sleep(time.Minute)
		require.ElementsMatch(t, want, got.Bodies())
	})
}

// sendToLiteTopics sends one message to each of n lite topics of T, and returns the bodies.
func sendToLiteTopics(r *rig.RemedyBroker, n int) (bodies []string) {
	for i := range n {
		name := fmt.Sprint("n", i)
		require.NoError(r.T, rig.ErrorOf(r.Producer.Send(r.T.Context(), &pocketmq.Message{Topic: "T", LiteTopic: name, Body: []byte(name)})))
		bodies = append(bodies, name)
	}
	return bodies
}

// The slow disk lets a binding fall between the decision to expire the lite topics and their deletion.
func TestABindingDuringAnExpiryIsRefusedOrKeepsTheBacklog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const (
			backlog    = 4
			expiration = 15 * time.Minute
			cycle      = 16 * time.Minute // a multiple of the interval between two scans
		)
		started := time.Now()
		r := rig.NewRemedyBroker(t, nil)
		admin := r.Cluster.Admin()
		bind := func(to pocketmq.LiteGroup) error {
			return admin.UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &to})
		}
		require.NoError(t, admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: expiration}))
		require.NoError(t, r.Start(pocketmq.ConsumerConfig{Group: "G"}).Close())
		require.NoError(t, r.Cluster.SlowDisk("broker-a", 0, 10*time.Millisecond))

		var bound, refused int
		scan := started
		for shift := -60 * time.Millisecond; shift <= 60*time.Millisecond; shift += 7 * time.Millisecond {
			require.NoError(t, admin.SkipBacklog(t.Context(), "G", "T"))
			sendToLiteTopics(r, backlog)
			scan = scan.Add(cycle)
			time.Sleep(time.Until(scan) + shift)
			if err := bind(pocketmq.LiteGroup{Parent: "T", Wildcard: true}); err != nil {
				require.ErrorContains(t, err, "no longer hold")
				refused++
				continue
			}
			bound++
			time.Sleep(time.Second)
			lags, err := admin.LiteLag(t.Context(), "G", backlog)
			require.NoError(t, err)
			require.Len(t, lags, backlog, "a binding at %v from the scan has lost the backlog", shift)
			require.NoError(t, bind(pocketmq.LiteGroup{}))
		}
		require.Positive(t, bound, "no binding preceded an expiry")
		require.Positive(t, refused, "no binding followed an expiry")
	})
}
