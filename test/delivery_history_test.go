package pocketmq_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestDeliveryHistories runs sends and admin changes on a lone broker, both kinds of pair
// and a group with failover, under kills, power loss and name-server restarts. Every
// message that is stored in the end must have reached every subscribed reader. A
// changingGroup, a batchGroup, a busyTenant and managedJobs work at the same time. A restartPhase follows.
func TestDeliveryHistories(t *testing.T) {
	t.Parallel()
	synchronous := pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}
	layouts := [][]pocketmq.BrokerGroup{rig.Pair(0, pocketmq.BrokerConfig{}), rig.Pair(1, pocketmq.BrokerConfig{}), rig.Pair(1, synchronous), rig.Trio()}
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(2, 4)), func(t *testing.T, rec *testenv.Run) {
		groups := slices.Clone(layouts[rec.Seed%uint64(len(layouts))])
		groups[0].Config.Retention = deliveryRetention
		if rec.Seed%5 < 2 { // acknowledgements then wait for the fsyncs of other requests
			groups[0].Config.Flush = pocketmq.SyncFlush
		}
		cfg := pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Logger: rec.Logger()}
		if rec.Seed%3 == 1 {
			cfg.Topics = rig.JournaledTopics(cfg.Topics)
		}
		h := &deliveryHistory{t: t, rec: rec, c: rig.Run(t, cfg), group: groups[0], queues: make(map[string]int)}
		h.run(rec.Seed)
		h.check()
		rig.ProgressPhase{Cluster: h.c, Running: []string{"shared"}, Topic: "T", Retention: deliveryRetention}.Run(t, rec)
		runRestartPhase(t, rec, h.c, cfg)
	})
}

// deliveryRetention is longer than a history, whose check reads the whole log.
const deliveryRetention = 6 * time.Minute

type deliveryHistory struct {
	t     *testing.T
	rec   *testenv.Run
	c     *pocketmq.Cluster
	group pocketmq.BrokerGroup

	clustering, broadcasting rig.Inbox
	official                 []string       // what the reader without epochs got
	acked                    []string       // bodies
	queues                   map[string]int // acknowledged queue counts; 0 = deleted
}

func (h *deliveryHistory) run(seed uint64) {
	t, c := h.t, h.c
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "shared", Subscriptions: rig.All("T"), ReuseMessages: seed%2 == 0, Handler: cloning(h.clustering.Handler(""))})
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "each", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), ReuseMessages: seed%2 == 1, Handler: cloning(h.broadcasting.Handler(""))})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	end := time.Now().Add(time.Minute)
	ctx, cancel := context.WithDeadline(t.Context(), end.Add(80*time.Second))
	defer cancel()
	changing := startChangingGroup(t, c, h.rec, end)
	defer changing.check(false)
	defer startBatchGroup(t, c, h.rec, end).check(h.group.Config.Replication == pocketmq.SyncReplication)
	defer startBusyTenant(t, c, h.rec, end).check(h.group.Config.Replication == pocketmq.SyncReplication)
	defer startManagedJobs(t, c, h.rec, end).check(h.group.Config.Replication == pocketmq.SyncReplication)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.readLikeAnOfficialClient(ctx) })
	wg.Go(func() {
		for i := 0; time.Now().Before(end); i++ {
			_, err := p.Send(ctx, rig.Text("T", "%d", i))
			h.rec.Op("send %d to T: %v", i, err)
			if err == nil {
				h.acked = append(h.acked, fmt.Sprint(i))
			}
			time.Sleep(130 * time.Millisecond)
		}
	})
	wg.Go(func() {
		for rng := rand.New(rand.NewPCG(seed, 1)); time.Now().Before(end); time.Sleep(time.Duration(rng.IntN(4000)) * time.Millisecond) {
			h.change(ctx, fmt.Sprint("U", rng.IntN(6)), rng.IntN(4))
		}
	})
	for rng := rand.New(rand.NewPCG(seed, 0)); time.Now().Before(end); {
		time.Sleep(time.Duration(rng.IntN(10_000)) * time.Millisecond)
		changing.during(func() { h.fault(rng) })
	}
}

func (h *deliveryHistory) change(ctx context.Context, topic string, queues int) {
	var err error
	if queues == 0 {
		err = h.c.Admin().DeleteTopic(ctx, topic)
	} else {
		err = h.c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: queues, WriteQueues: queues})
	}
	h.rec.Op("give topic %s %d queues: %v", topic, queues, err)
	h.queues[topic] = queues
	if err != nil {
		delete(h.queues, topic) // the outcome is unknown
	}
}

// fault stops one node at a time, and lets the broker group recover before the next.
func (h *deliveryHistory) fault(rng *rand.Rand) {
	t, c := h.t, h.c
	id, kind, down := rng.Int64N(int64(h.group.Slaves)+1), rng.IntN(5), time.Duration(rng.IntN(8000))*time.Millisecond
	if rng.IntN(2) == 0 {
		id = c.Master("broker-a").ID()
	}
	switch kind {
	case 0:
		h.rec.Op("kill the name server for %v", down)
		require.NoError(t, c.KillNameServer(0))
		time.Sleep(down)
		require.NoError(t, c.RestartNameServer(t.Context(), 0))
		return
	case 1:
		h.rec.Op("kill member %d for %v", id, down)
		require.NoError(t, c.Kill("broker-a", id))
	default:
		h.rec.Op("power off member %d for %v", id, down)
		require.NoError(t, c.PowerOff("broker-a", id))
	}
	time.Sleep(down)
	require.NoError(t, c.Restart(t.Context(), "broker-a", id))
	rig.AwaitGroup(t, c)
}

// readLikeAnOfficialClient keeps its offset across reconnects, and names no epoch.
func (h *deliveryHistory) readLikeAnOfficialClient(ctx context.Context) {
	for next := int64(0); ctx.Err() == nil; time.Sleep(3 * time.Second) {
		master := h.c.Master("broker-a")
		if master == nil {
			continue
		}
		conn, err := h.c.Transport().DialBroker(ctx, protocol.Dial{Node: "official", Addr: master.Addr()})
		if err != nil {
			continue
		}
		for {
			resp, err := conn.PullMessage(ctx, &protocol.PullMessageRequest{
				Group: "official", Topic: "T", Offset: next, MaxMessages: 32, Commit: true, CommitOffset: next, Suspend: 15 * time.Second, HasExpression: true, Expression: "*",
			})
			if err != nil {
				break
			}
			for _, rec := range resp.Records {
				h.official = append(h.official, string(message.View(rec).Body()))
			}
			next = resp.NextBeginOffset
		}
		assert.NoError(h.t, conn.Close())
	}
}

func (h *deliveryHistory) check() {
	t, stored := h.t, rig.AwaitEqualLogs(h.t, h.c, time.Second)
	require.NotEmpty(t, stored)
	assert.Empty(t, missing(stored, h.clustering.Bodies()), "clustering group")
	assert.Empty(t, missing(stored, h.broadcasting.Bodies()), "broadcasting group")
	assert.Empty(t, missing(stored, h.official), "reader without epochs")
	if h.group.Config.Replication == pocketmq.SyncReplication {
		assert.Empty(t, missing(h.acked, stored), "acknowledged messages")
	}
	requireLagViewsAgree(t, h.c, "shared")
	for topic, queues := range h.queues {
		stats, _ := h.c.Admin().TopicStats(t.Context(), topic) // a deleted topic has none
		assert.Len(t, stats, queues, topic)
	}
}

// missing returns the bodies of want that got lacks.
func missing(want, got []string) []string {
	return slices.DeleteFunc(slices.Clone(want), func(body string) bool { return slices.Contains(got, body) })
}
