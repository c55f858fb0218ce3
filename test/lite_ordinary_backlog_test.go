package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// The cleaner moves the backlog of an ordinary group before and after the broker is replaced.
func TestALateLiteGroupGetsAnOrdinaryBacklogFromTheNextBroker(t *testing.T) {
	type replacement struct {
		groups  []pocketmq.BrokerGroup
		replace func(*remedyRig, pocketmq.ClusterConfig)
	}
	eachInBubble(t, map[string]replacement{
		"failover": {trio(), func(r *remedyRig, _ pocketmq.ClusterConfig) {
			require.NoError(r.t, r.c.Kill("broker-a", 0))
			time.Sleep(time.Minute)
		}},
		"backup": {nil, func(r *remedyRig, cfg pocketmq.ClusterConfig) {
			cfg.Dir = r.t.TempDir()
			require.NoError(r.t, r.c.Backup(r.t.Context(), cfg.Dir))
			stop(r.t, r.c)
			r.c = run(r.t, cfg)
			r.p = producer(r.t, r.c, pocketmq.ProducerConfig{CompressOver: -1})
		}},
	}, func(t *testing.T, next replacement) {
		var cfg pocketmq.ClusterConfig
		r := newRemedyRig(t, nil, func(c *pocketmq.ClusterConfig) {
			c.Groups = next.groups
			cfg = *c
		})
		co := r.start(pocketmq.ConsumerConfig{Group: "ordinary"})
		r.sendToLiteTopics(1)
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		want := r.sendToLiteTopics(20)
		r.passOtherTopic(128 << 10)
		next.replace(r, cfg)
		r.passOtherTopic(128 << 10)

		var got inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", LiteTopics: true, Subscriptions: all("T"), Handler: got.handler("c")})
		time.Sleep(time.Minute)
		require.ElementsMatch(t, want, got.bodies())
	})
}

// sendToLiteTopics sends one message to each of n lite topics of T, and returns the bodies.
func (r *remedyRig) sendToLiteTopics(n int) (bodies []string) {
	for i := range n {
		name := fmt.Sprint("n", i)
		require.NoError(r.t, second(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: name, Body: []byte(name)})))
		bodies = append(bodies, name)
	}
	return bodies
}

// The slow disk lets a binding fall between the decision to expire the lite topics and their deletion.
func TestABindingDuringAnExpiryIsRefusedOrKeepsTheBacklog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const (
			backlog    = 4
			expiration = 15 * time.Minute
			cycle      = 16 * time.Minute // a multiple of the interval between two scans
		)
		started := time.Now()
		r := newRemedyRig(t, nil)
		admin := r.c.Admin()
		bind := func(to pocketmq.LiteGroup) error {
			return admin.UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{Lite: &to})
		}
		require.NoError(t, admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: expiration}))
		require.NoError(t, r.start(pocketmq.ConsumerConfig{Group: "G"}).Close())
		require.NoError(t, r.c.SlowDisk("broker-a", 0, 10*time.Millisecond))

		var bound, refused int
		scan := started
		for shift := -60 * time.Millisecond; shift <= 60*time.Millisecond; shift += 7 * time.Millisecond {
			require.NoError(t, admin.SkipBacklog(t.Context(), "G", "T"))
			r.sendToLiteTopics(backlog)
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
