package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// A correct application passes with every seed, whichever way it sends and consumes.
func TestChaosHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(6, 1000)), func(t *testing.T, r *testenv.Run) {
		random := rand.New(rand.NewPCG(r.Seed, 0))
		cfg := pocketmq.ClusterConfig{
			Topics: map[string]int{"orders": 1 + random.IntN(4), "bills": 2}, Strict: random.IntN(3) == 0, Logger: r.Logger(),
			Groups: [][]pocketmq.BrokerGroup{nil, nil, groups("a", "b"), {{Name: "a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}}}[random.IntN(4)],
		}
		if random.IntN(2) == 0 {
			cfg.Transport = remoting.NewTransport("127.0.0.1", pipenet.New())
		}
		c := rig.Run(t, cfg)
		mqtest.Chaos(t, c, fmt.Sprint(r.Seed)+[]string{"", "", ":duplicate,restart,rebalance"}[random.IntN(3)])
		h := &chaosHistory{t: t, c: c, got: make(map[string][]string), restarts: r.Seed%2 == 0}
		h.duplicatesFirst = r.Seed%5 != 0 || c.Chaos().Setting != fmt.Sprint(r.Seed)
		h.p = rig.Producer(t, c, pocketmq.ProducerConfig{CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
		members, work, late := 1+random.IntN(2), time.Duration(random.IntN(3))*40*time.Millisecond, random.IntN(4) == 0
		if !late {
			h.startConsumers(members, work)
		}
		for range 1 + random.IntN(35) {
			way := random.IntN(9)
			if way == 5 && h.restarts {
				way = 8
			}
			r.Op("send %d in way %d", len(h.sent), way)
			h.send(way)
			switch random.IntN(12) {
			case 0:
				mqtest.FastForward(t, c, time.Second)
			case 1:
				mqtest.Messages(t, c, "orders")
			case 2, 3:
				time.Sleep(100 * time.Millisecond)
			}
		}
		h.async.Wait()
		if late {
			h.startConsumers(members, work)
		}
		began := time.Now()
		stalled, err := c.FastForwardAndReport(t.Context(), time.Hour)
		require.NoError(t, err)
		assert.Empty(t, stalled)
		h.check()
		assert.Less(t, time.Since(began), 25*time.Second, "no fault costs an invisible time or a heartbeat interval")
	})
}

type chaosHistory struct {
	t           *testing.T
	c           *pocketmq.Cluster
	p           *pocketmq.Producer
	restarts    bool // it has no queue locks or transactions, which would prevent them
	async       sync.WaitGroup
	sent, keyed []string

	duplicatesFirst bool // the setting duplicates message 1

	mu  sync.Mutex
	got map[string][]string // by consumer group
}

func (h *chaosHistory) consumers() []pocketmq.ConsumerConfig {
	return []pocketmq.ConsumerConfig{
		{Group: "pull"}, {Group: "orderly", Orderly: true, Pop: h.restarts}, {Group: "pop", Pop: true}, {Group: "fifo", Pop: true, Orderly: true},
		{Group: "assigned", BrokerAssignment: true}, {Group: "broadcast", Model: pocketmq.Broadcasting},
	}
}

func (h *chaosHistory) startConsumers(members int, work time.Duration) {
	for _, cfg := range h.consumers() {
		cfg.Subscriptions, cfg.From = rig.All("orders"), pocketmq.FromFirstOffset
		cfg.Handler = pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
			time.Sleep(work)
			h.mu.Lock()
			repeated := slices.Contains(h.got[cfg.Group], string(m.Body))
			h.got[cfg.Group] = append(h.got[cfg.Group], string(m.Body))
			h.mu.Unlock()
			if cfg.Group == "orderly" && !repeated {
				_, err := h.p.Send(context.WithoutCancel(ctx), rig.Text("bills", "%s", m.Body))
				assert.NoError(h.t, err)
			}
			return nil
		})
		for range members {
			rig.Consumer(h.t, h.c, cfg)
		}
	}
}

func (h *chaosHistory) send(way int) {
	next := func() *pocketmq.Message {
		h.sent = append(h.sent, strconv.Itoa(len(h.sent)))
		return rig.Text("orders", "%d", len(h.sent)-1)
	}
	ctx, m := h.t.Context(), next()
	if way < 3 {
		m.ShardingKey, h.keyed = "customer", append(h.keyed, string(m.Body))
	}
	var err error
	switch way {
	case 2, 3:
		h.async.Add(1)
		err = h.p.SendAsync(ctx, m, func(_ *pocketmq.SendResult, err error) {
			assert.NoError(h.t, err)
			h.async.Done()
		})
	case 4:
		_, err = h.p.SendBatch(ctx, []*pocketmq.Message{m, next(), next()})
	case 5:
		for ran := false; !ran && (err == nil || errors.Is(err, pocketmq.ErrUnknownOutcome)); { // it may begin just as a connection breaks
			_, err = h.p.SendInTransaction(ctx, m, func(context.Context) (pocketmq.TransactionState, error) {
				ran = true
				return pocketmq.TransactionCommit, nil
			})
		}
	case 6:
		m.Delay = time.Minute
		_, err = h.p.Send(ctx, m)
	case 7:
		m.DelayLevel = 5
		fallthrough
	default:
		_, err = h.p.Send(ctx, m)
	}
	require.NoError(h.t, err)
}

func (h *chaosHistory) check() {
	t := h.t
	assert.ElementsMatch(t, h.sent, listed(t, h.c, "orders"))
	for _, cfg := range h.consumers() {
		mqtest.WaitConsumed(t, h.c, cfg.Group)
		h.mu.Lock()
		got := slices.Clone(h.got[cfg.Group])
		h.mu.Unlock()
		assert.Subset(t, got, h.sent, cfg.Group)
		if h.duplicatesFirst {
			assert.GreaterOrEqual(t, len(slices.DeleteFunc(slices.Clone(got), func(body string) bool { return body != h.first() })), 2, cfg.Group)
		}
		assert.Empty(t, mqtest.DeadLetters(t, h.c, cfg.Group))
		if !cfg.Orderly {
			continue
		}
		at := -1 // a consumer may go back and repeat, but never skips, and ends with the last message
		for _, body := range got {
			if i := slices.Index(h.keyed, body); i >= 0 {
				require.LessOrEqual(t, i, at+1, "%s got %v of %v", cfg.Group, got, h.keyed)
				at = i
			}
		}
		assert.Equal(t, len(h.keyed)-1, at, cfg.Group)
	}
	assert.ElementsMatch(t, h.sent, listed(t, h.c, "bills"))
}

// first returns the body of message 1. Asynchronous sends reach the broker in any order.
func (h *chaosHistory) first() string {
	for _, f := range h.c.Chaos().Faults {
		var body string
		if _, err := fmt.Sscanf(f.Text, "Message 1 of topic orders (body %q", &body); err == nil {
			return body
		}
	}
	return ""
}

func listed(t testing.TB, c *pocketmq.Cluster, topic string) (bodies []string) {
	for _, m := range mqtest.Messages(t, c, topic) {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}
