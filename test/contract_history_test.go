package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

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
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const (
	changingName    = "changing" // of the group and its topic
	changingRetries = 2
)

// changingGroup is a workload of the seeded histories. Its handlers fail or outlast their
// invisible time, while its consumers are closed, replaced, and change their filter and mode.
type changingGroup struct {
	t    *testing.T
	rec  *testenv.Run
	c    *pocketmq.Cluster
	wg   sync.WaitGroup
	dead rig.Inbox

	faults [][2]time.Time // start and end; of the test's goroutine

	mu       sync.Mutex // guards the rest
	rng      *rand.Rand // of the handlers
	messages map[string]*changingMessage
}

type changingMessage struct {
	sent                time.Time
	due                 bool                     // it matches every filter and was acknowledged
	retried             bool                     // a handler saw it as a retry
	inPlace             bool                     // an orderly consumer on pulls has failed it
	local               bool                     // a concurrent consumer on pulls has retried it itself, because its send-back failed
	pulledBy            *pocketmq.ConsumerConfig // that last pulled it from the topic
	firstFailure        time.Time
	failures, successes int
}

// startChangingGroup sends and changes the consumers until end. The last one keeps running.
func startChangingGroup(t *testing.T, c *pocketmq.Cluster, rec *testenv.Run, end time.Time) *changingGroup {
	g := &changingGroup{t: t, rec: rec, c: c, rng: rand.New(rand.NewPCG(rec.Seed, 20)), messages: map[string]*changingMessage{}}
	dlq := message.DLQTopic(changingName)
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: changingName, ReadQueues: 2}))
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "collector", Subscriptions: rig.All(dlq), From: pocketmq.FromFirstOffset, Handler: g.dead.Handler("")})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
	g.wg.Go(func() {
		for i, rng := 0, rand.New(rand.NewPCG(rec.Seed, 21)); time.Now().Before(end); i++ {
			m, body, tag := &changingMessage{sent: time.Now()}, fmt.Sprint(i), []string{"all", "all", "some"}[i%3]
			g.mu.Lock()
			g.messages[body] = m
			g.mu.Unlock()
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: changingName, Tag: tag, Body: []byte(body)})
			rec.Op("send %s to %s with tag %s: %v", body, changingName, tag, err)
			g.mu.Lock()
			m.due = m.due || err == nil && tag == "all"
			g.mu.Unlock()
			pauseOnGrid(rng, 8)
		}
	})
	g.wg.Go(func() { g.change(rand.New(rand.NewPCG(rec.Seed, 22)), end) })
	return g
}

func (g *changingGroup) change(rng *rand.Rand, end time.Time) {
	ctx := g.t.Context()
	filter := func() pocketmq.Filter {
		return []pocketmq.Filter{{}, pocketmq.Tags("all"), pocketmq.SQL("TAGS = 'all'")}[rng.IntN(3)]
	}
	var co *pocketmq.Consumer
	for co == nil || time.Now().Before(end) {
		switch kind := rng.IntN(4); {
		case co != nil && kind == 0:
			f := filter()
			g.rec.Op("subscribe with %v: %v", f, co.Subscribe(ctx, changingName, f)) // after an error the old filter stays
		case co != nil && kind == 1:
			mode := pocketmq.ConsumeMode{Pop: rng.IntN(2) == 0}
			g.rec.Op("set the mode %+v: %v", mode, g.c.Admin().SetConsumeMode(ctx, changingName, changingName, mode)) // so does the mode
		default:
			if co != nil {
				assert.NoError(g.t, co.Close())
			}
			cfg := []pocketmq.ConsumerConfig{{}, {Pop: true}, {Pop: true, Orderly: true}, {BrokerAssignment: true}, {BrokerAssignment: true}, {Orderly: true}}[rng.IntN(6)]
			if cfg.Pop || cfg.BrokerAssignment {
				cfg.InvisibleDuration = 3 * time.Second
			}
			cfg.Group, cfg.Subscriptions, cfg.From = changingName, map[string]pocketmq.Filter{changingName: filter()}, pocketmq.FromFirstOffset
			cfg.MaxReconsume, cfg.Handler = changingRetries, func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				return g.handle(ctx, msgs, &cfg)
			}
			var err error
			co, err = g.c.StartConsumer(ctx, cfg) // nil after an error
			g.rec.Op("replace the consumer with Pop %t, Orderly %t, BrokerAssignment %t, %v: %v", cfg.Pop, cfg.Orderly, cfg.BrokerAssignment, cfg.Subscriptions, err)
		}
		pauseOnGrid(rng, 12)
	}
}

func (g *changingGroup) handle(ctx context.Context, msgs []*pocketmq.MessageExt, by *pocketmq.ConsumerConfig) error {
	inPlace := by.Orderly && !by.Pop
	g.mu.Lock()
	m, takes, fails := g.messages[string(msgs[0].Body)], time.Duration(g.rng.IntN(4)/3*4)*time.Second, g.rng.IntN(2) == 0
	m.retried = m.retried || msgs[0].ReconsumeTimes > 0
	if popped := msgs[0].Property(message.PropPopCK) != ""; !popped && !inPlace && msgs[0].Queue.Topic == changingName {
		m.local, m.pulledBy = m.local || m.pulledBy == by && msgs[0].ReconsumeTimes > 0, by
	}
	g.mu.Unlock()
	g.rec.Op("handle %s with count %d for %v, failing: %t", msgs[0].Body, msgs[0].ReconsumeTimes, takes, fails)
	if err := succeedAfter(takes)(ctx, ""); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if fails {
		m.inPlace = m.inPlace || inPlace
		m.failures++
		if m.failures == 1 {
			m.firstFailure = time.Now()
		}
		if wait := time.Duration(g.rng.IntN(6)) * 700 * time.Millisecond; wait > 0 {
			return pocketmq.RetryIn(rig.ErrTrial, wait)
		}
		return pocketmq.RetryAfter(rig.ErrTrial, 1)
	}
	m.successes++
	return nil
}

// during runs a fault, which may make one delivery of each unfinished message expire.
func (g *changingGroup) during(fault func()) {
	began := time.Now()
	fault()
	g.faults = append(g.faults, [2]time.Time{began, time.Now()})
}

// check requires that the group is at rest. With durable, no fault has lost acknowledged writes.
func (g *changingGroup) check(durable bool) {
	t := g.t
	g.wg.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	dead := g.dead.Bodies()
	for _, a := range g.dead.Arrivals() {
		m, expiries := g.messages[string(a.Msg.Body)], 0
		for _, f := range g.faults {
			if !f[1].Before(m.sent) && !f[0].After(a.Msg.StoreTime) {
				expiries++
			}
		}
		assert.Greater(t, m.failures+expiries, changingRetries, "message %s is a dead letter after %d failures", a.Msg.Body, m.failures)
		assert.True(t, expiries > 0 || a.Msg.LastError() == rig.ErrTrial.Error(), "dead letter %s has the error %q", a.Msg.Body, a.Msg.LastError())
	}
	for body, m := range g.messages {
		// A failure is local until the consumer has the broker's route again, and with orderly pulls. If the consumer gives up
		// its queue during a fault, no broker learns of it, and a successor's filter may skip the message.
		local := m.local || slices.ContainsFunc(g.faults, func(f [2]time.Time) bool {
			return (m.inPlace || !m.firstFailure.Before(f[0])) && !m.firstFailure.After(f[1])
		})
		due := m.due || m.retried && !local
		assert.True(t, !durable || !due || m.successes > 0 || slices.Contains(dead, body), "message %s is lost after %d failures", body, m.failures)
	}
	lags, err := g.c.Admin().Lag(t.Context(), changingName)
	require.NoError(t, err)
	for _, q := range lags {
		assert.Zero(t, q.Lag, "%v", q.Queue)
	}
	requireLagViewsAgree(t, g.c, changingName)
}
