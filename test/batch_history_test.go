package pocketmq_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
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

const batchName = "batches" // of the group and its topic

// batchGroup is a workload of the seeded histories. Its handler gives up single messages of a batch,
// and hangs twice for one message. Its consumer has a small cache, and is rewound, or replaced after
// a Shutdown that times out.
type batchGroup struct {
	t             *testing.T
	rec           *testenv.Run
	c             *pocketmq.Cluster
	wg            sync.WaitGroup
	handled, dead rig.Inbox
	acked         []string           // bodies; of the sender
	co            *pocketmq.Consumer // of change

	mu    sync.Mutex // guards hangs
	hangs int
}

// startBatchGroup sends and changes the consumer until end.
func startBatchGroup(t *testing.T, c *pocketmq.Cluster, rec *testenv.Run, end time.Time) *batchGroup {
	g := &batchGroup{t: t, rec: rec, c: c}
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: batchName, ReadQueues: 1}))
	rig.Consumer(t, c, pocketmq.ConsumerConfig{
		Group: "batch-collector", Subscriptions: rig.All(message.DLQTopic(batchName)), From: pocketmq.FromFirstOffset, Handler: g.dead.Handler(""),
	})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
	g.wg.Go(func() {
		for i, rng := 0, rand.New(rand.NewPCG(rec.Seed, 30)); time.Now().Before(end); i++ {
			body := fmt.Sprint([]string{"good ", "good ", "good ", "poison "}[rng.IntN(4)], i)
			if i == 5 {
				body = "hung"
			}
			_, err := p.Send(t.Context(), rig.Text(batchName, "%s", body))
			rec.Op("send %s to %s: %v", body, batchName, err)
			if err == nil {
				g.acked = append(g.acked, body)
			}
			if i%8 == 7 {
				pauseOnGrid(rng, 16)
			}
		}
	})
	g.wg.Go(func() { g.change(rand.New(rand.NewPCG(rec.Seed, 31)), end) })
	return g
}

func (g *batchGroup) change(rng *rand.Rand, end time.Time) {
	ctx := g.t.Context()
	cfg := pocketmq.ConsumerConfig{
		Group: batchName, Subscriptions: rig.All(batchName), From: pocketmq.FromFirstOffset, Pop: rng.IntN(2) == 0, Orderly: rng.IntN(2) == 0,
		Concurrency: 3, BatchSize: 4, MaxCached: 8, MaxReconsume: 1000, ConsumeTimeout: 3 * time.Second,
	}
	if cfg.Pop {
		cfg.InvisibleDuration = 3 * time.Second
	}
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error { return g.handle(ctx, msgs, !cfg.Orderly) }
	for g.co == nil || time.Now().Before(end) {
		switch {
		case g.co == nil:
			var err error
			g.co, err = g.c.StartConsumer(ctx, cfg) // nil after an error
			g.rec.Op("start a consumer of %s with Pop %t, Orderly %t: %v", batchName, cfg.Pop, cfg.Orderly, err)
		case rng.IntN(2) == 0:
			g.rec.Op("rewind %s: %v", batchName, g.c.Admin().SetOffset(ctx, batchName, rig.Queue(batchName, "broker-a", 0), 0))
		default:
			brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			g.rec.Op("shut down the consumer of %s: %v", batchName, g.co.Shutdown(brief))
			cancel()
			assert.NoError(g.t, g.co.Close())
			g.co = nil
			continue
		}
		time.Sleep(time.Duration(1+rng.IntN(25)) * time.Second)
	}
}

func (g *batchGroup) handle(ctx context.Context, msgs []*pocketmq.MessageExt, timesOut bool) error {
	for i, m := range msgs {
		g.rec.Op("handle %s with count %d", m.Body, m.ReconsumeTimes)
		switch body := string(m.Body); {
		case strings.HasPrefix(body, "poison"):
			return pocketmq.Done(i, pocketmq.DeadLetterFirst(rig.ErrTrial))
		case body == "hung" && timesOut && g.takeHang(ctx):
			<-ctx.Done()
			return pocketmq.Done(i, ctx.Err())
		}
		g.handled.Put("", msgs[i:i+1])
	}
	return nil
}

// takeHang lets only a call with a deadline hang second. A rewind can start a second call without one. Neither
// would ever return, and the consumer gives such a message no third worker.
func (g *batchGroup) takeHang(ctx context.Context) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, hasDeadline := ctx.Deadline()
	if g.hangs > 0 && !hasDeadline {
		return false
	}
	g.hangs++
	return g.hangs <= 2
}

// check requires that the group is at rest. With durable, no fault has lost acknowledged writes.
func (g *batchGroup) check(durable bool) {
	t := g.t
	g.wg.Wait()
	assert.NoError(t, g.co.Close())
	dead := g.dead.Bodies()
	for _, body := range dead {
		assert.Contains(t, body, "poison", "a dead letter of %s", batchName)
	}
	if durable {
		assert.Empty(t, missing(g.acked, slices.Concat(g.handled.Bodies(), dead)), "messages of %s", batchName)
	}
	lags, err := g.c.Admin().Lag(t.Context(), batchName)
	require.NoError(t, err)
	for _, q := range lags {
		assert.Zero(t, q.Lag, "%v", q.Queue)
	}
}
