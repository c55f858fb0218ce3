package pocketmq_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestRetentionHistories runs consumer groups that stop for longer than the retention, under
// kills, power loss and failover. With KeepUnconsumed each group must receive every acknowledged
// message, and every member must keep the dead letters and the backlog of a group that never
// returns. Without it, every member must keep a topic that has a longer retention.
func TestRetentionHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(3, 12)), runRetentionHistory)
}

func runRetentionHistory(t *testing.T, rec *testenv.Run) {
	h := newRetentionHistory(t, rec)
	h.runWorkload(rec.Seed)
	h.check()
	h.checkProgress()
}

type retentionHistory struct {
	stateHistory      // for its faults; its mu guards the maps
	keep         bool // KeepUnconsumed
	readers      []pocketmq.ConsumerConfig

	acked    map[string][]string        // bodies by topic
	received map[string]map[string]bool // bodies by consumer group
	checking bool
}

func newRetentionHistory(t *testing.T, rec *testenv.Run) *retentionHistory {
	seed := rec.Seed
	h := &retentionHistory{
		stateHistory: stateHistory{t: t, rec: rec, members: int64(seed%3) + 1}, keep: seed%4 != 3,
		acked: make(map[string][]string), received: make(map[string]map[string]bool),
	}
	cfg := pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush, CommitLogFileSize: rig.SmallFile, Retention: 15 * time.Second, KeepUnconsumed: h.keep, MinFreeBytes: -1}
	if h.failover = h.members == 3; h.failover {
		cfg.Failover, cfg.Replication = true, pocketmq.SyncReplication
	}
	h.synced = h.members != 2
	retention := map[string]time.Duration{"noise": 5 * time.Second}
	switch {
	case !h.keep:
		retention["T"], cfg.Retention = time.Hour, 40*time.Second
	case seed%4 == 1:
		cfg.Retention, cfg.RetentionBytes, retention = -1, 4*rig.SmallFile, nil
	}
	h.c = rig.Run(t, pocketmq.ClusterConfig{
		Logger: rec.Logger(), Dir: t.TempDir(), Topics: map[string]int{"T": 1, "work": 2, "noise": 1}, TopicRetention: retention, Groups: rig.Pair(int(h.members-1), cfg),
	})
	h.p = rig.Producer(t, h.c, pocketmq.ProducerConfig{Retries: -1})
	for _, r := range []pocketmq.ConsumerConfig{
		{Group: "pull", Subscriptions: rig.All("work")}, {Group: "pop", Subscriptions: rig.All("work"), Pop: true},
		{Group: "light", Subscriptions: rig.All(lightQueueOf(0)), LightParent: "work"}, {Group: "absent", Subscriptions: rig.All("T")},
	} {
		h.received[r.Group] = make(map[string]bool)
		r.From, r.Handler = pocketmq.FromFirstOffset, h.handler(r.Group)
		h.readers = append(h.readers, r)
		h.consume(r, time.Second)
	}
	h.readers = h.readers[:3]
	time.Sleep(10 * time.Second) // slaves without failover copy the subscriptions
	return h
}

// handler makes a dead letter of every tenth message of group pull, and fails as many of group pop until the check.
func (h *retentionHistory) handler(group string) func(context.Context, []*pocketmq.MessageExt) error {
	return func(_ context.Context, msgs []*pocketmq.MessageExt) error {
		h.mu.Lock()
		defer h.mu.Unlock()
		body := string(msgs[0].Body)
		h.rec.Op("group %s receives %s", group, body)
		h.received[group][body] = true
		if group == "pull" && body[len(body)-1] == '0' {
			return pocketmq.DeadLetter(errors.New("bad"))
		}
		if group == "pop" && body[len(body)-1] == '7' && !h.checking { // it stays unfinished while later ones are finished
			delete(h.received[group], body)
			return errors.New("later")
		}
		return nil
	}
}

func (h *retentionHistory) consume(cfg pocketmq.ConsumerConfig, d time.Duration) {
	c, err := h.c.StartConsumer(h.t.Context(), cfg)
	h.rec.Op("run group %s for %v: %v", cfg.Group, d, err)
	if err == nil { // there may be no master
		time.Sleep(d + time.Millisecond)
		_ = c.Close() // likewise
	}
}

// runWorkload acts on a common grid of instants, so that faults interrupt the copying.
func (h *retentionHistory) runWorkload(seed uint64) {
	const tick = 500 * time.Millisecond
	end := time.Now().Add(90 * time.Second)
	var wg sync.WaitGroup
	defer wg.Wait()
	every := func(stream uint64, most int, f func(*rand.Rand)) {
		wg.Go(func() {
			for rng := rand.New(rand.NewPCG(seed, stream)); time.Now().Before(end); f(rng) {
				time.Sleep(time.Until(time.Now().Truncate(tick)) + time.Duration(1+rng.IntN(most))*tick)
			}
		})
	}
	number := 0
	every(1, 2, func(rng *rand.Rand) {
		number++
		m := &pocketmq.Message{Topic: "T", Body: []byte(strconv.Itoa(number))}
		if rng.IntN(3) > 0 {
			m.Topic, m.LightQueues = "work", []string{lightQueueOf(0)}
		}
		_, err := h.p.Send(h.t.Context(), m)
		h.rec.Op("send %s to %s: %v", m.Body, m.Topic, err)
		if err == nil {
			h.acked[m.Topic] = append(h.acked[m.Topic], string(m.Body))
		}
		_, _ = h.p.Send(h.t.Context(), &pocketmq.Message{Topic: "noise", Body: make([]byte, 3000)}) // it only takes space
	})
	for i, r := range h.readers {
		every(uint64(2+i), 120, func(rng *rand.Rand) { h.consume(r, time.Duration(rng.IntN(6))*tick) })
	}
	every(0, 30, h.fault)
}

func (h *retentionHistory) check() {
	t, c := h.t, h.c
	time.Sleep(time.Minute)
	if h.members > 1 { // a new slave has nothing but the copies
		id := (c.Master("broker-a").ID() + 1) % h.members
		require.NoError(t, c.Kill("broker-a", id))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", id).Dir()))
		require.NoError(t, c.Restart(t.Context(), "broker-a", id))
		time.Sleep(10 * time.Second)
		if h.failover {
			require.NoError(t, c.Elect(t.Context(), "broker-a", id))
		}
	}
	var dead []string
	h.mu.Lock()
	h.checking = true
	h.mu.Unlock()
	if h.keep {
		var wg sync.WaitGroup
		for _, r := range h.readers {
			wg.Go(func() { h.consume(r, 3*time.Minute) })
		}
		wg.Wait()
		for _, body := range h.acked["work"] {
			for _, r := range h.readers {
				assert.True(t, h.received[r.Group][body], "group %s has not received message %s", r.Group, body)
			}
			if body[len(body)-1] == '0' {
				dead = append(dead, body)
			}
		}
	}
	time.Sleep(time.Minute)
	for b := range c.Brokers() {
		assert.Subset(t, rig.ContentAt(t, c, b.ID()), h.acked["T"], "member %d", b.ID())
		if len(dead) > 0 {
			assert.Subset(t, rig.BodiesOf(rig.QueueContentAt(t, c, rig.Queue(message.DLQTopic("pull"), "broker-a", 0), b.ID())), dead, "member %d", b.ID())
		}
		assert.Less(t, b.Metrics().Store.LogBytes, int64(80<<10), "member %d keeps the noise", b.ID())
	}
	rig.Check(t, c)
}

// checkProgress also lets the absent group return.
func (h *retentionHistory) checkProgress() {
	const retention = 40 * time.Second
	if !h.keep {
		require.NoError(h.t, h.c.Admin().UpdateTopic(h.t.Context(), "T", pocketmq.TopicUpdate{Retention: retention}))
	}
	absent := pocketmq.ConsumerConfig{Group: "absent", Subscriptions: rig.All("T")}
	rig.ProgressPhase{Cluster: h.c, Readers: append(h.readers, absent), Topic: "work", Retention: retention}.Run(h.t, h.rec)
}

// In this history a member loses power with a checkpoint that is between copies and their sweep.
func TestCopiesSurviveACheckpointBeforeTheirSweep(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, []uint64{50}, runRetentionHistory)
}
