//go:build !race && !yield

package pocketmq_test

import (
	"context"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// costRound is the number of messages with which a path is warmed up, and then measured.
const costRound = 4096

// cost is that of one message of 128 bytes, for client and broker together.
type cost struct{ allocations, bytes float64 }

// A costPath prepares a cluster, and returns a function that passes costRound messages.
type costPath func(*testing.T, *pocketmq.Cluster) func()

// The figures repeat on a busy machine because virtual time stops all periodic work, one thread
// runs, no collection empties the pools, and consumers advance in fixed steps. -v prints them.
func TestCostPerMessageDoesNotRise(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	// On one thread, sends in memory overlap and share requests only if one is preempted. The limits are those without.
	unsharedInMemory := map[string]costPath{"64 senders": sending(sendFrom64Singly), "ordinary 64 senders": sendingOrdinary(sendFrom64Singly)}
	for _, tc := range []struct {
		name           string
		path           costPath
		slaves         int
		memory, frames cost
		logBytes       float64
	}{
		{"Send", sendingOneByOne, 0, cost{6.2, 590}, cost{19.2, 1920}, 271},
		{"64 senders", sendingConcurrently, 0, cost{7.3, 700}, cost{5.1, 700}, 271},
		{"Send with a slave", sendingOneByOne, 1, cost{27.2, 2190}, cost{36.2, 3420}, 271},
		{"SendBatch", sendingBatches, 0, cost{0.2, 150}, cost{0.3, 190}, 271},
		{"SendAsync", sendingAsync, 0, cost{2.3, 320}, cost{2.3, 360}, 271},
		{"ordinary Send", sendingOrdinary(sendInTurn), 0, cost{6.2, 660}, cost{19.2, 2050}, 348},
		{"ordinary 64 senders", sendingOrdinary(sendFrom64), 0, cost{7.3, 760}, cost{8.5, 1350}, 348},
		{"ordinary SendAsync", sendingOrdinary(sendWithCallbacks), 0, cost{3, 400}, cost{3.4, 1700}, 348},
		{"default consumer", consuming(pocketmq.ConsumerConfig{}), 0, cost{4.2, 840}, cost{4.3, 850}, 0},
		{"ReuseMessages", consuming(pocketmq.ConsumerConfig{ReuseMessages: true}), 0, cost{0.3, 180}, cost{0.3, 200}, 0},
		// Twenty blocked handlers would hold most of the cache, and leave room only for small pulls.
		{"batches of 32", consuming(pocketmq.ConsumerConfig{BatchSize: 32, Concurrency: 4}), 0, cost{0.4, 890}, cost{0.4, 900}, 0},
		{"batches of 32, reused", consuming(pocketmq.ConsumerConfig{BatchSize: 32, Concurrency: 4, ReuseMessages: true}), 0, cost{0.3, 180}, cost{0.3, 200}, 0},
		{"push consumer on POP", poppingForHandlers, 0, cost{35, 3800}, cost{20, 3900}, 160},
		{"POP", popping, 0, cost{1.7, 1830}, cost{4.3, 2610}, 14},
	} {
		for name, limit := range map[string]cost{"memory": tc.memory, "frames": tc.frames} {
			t.Run(tc.name+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cfg := pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "orders": 8}, Groups: groups("broker-a")}
					if tc.slaves > 0 {
						cfg.Groups[0].Slaves, cfg.Groups[0].Config.Replication = tc.slaves, pocketmq.SyncReplication
					}
					if name == "frames" {
						cfg.Transport = remoting.NewTransport("127.0.0.1", pipenet.New())
					}
					c := mqtest.Run(t, cfg)
					path := tc.path
					if unshared, ok := unsharedInMemory[tc.name]; ok && name == "memory" {
						path = unshared
					}
					got, logBytes := measureCost(c, path(t, c))
					t.Logf("%.2f allocations, %.0f bytes allocated, %.2f bytes of log", got.allocations, got.bytes, logBytes)
					assert.LessOrEqual(t, got.allocations, limit.allocations, "allocations per message")
					assert.LessOrEqual(t, got.bytes, limit.bytes, "allocated bytes per message")
					assert.LessOrEqual(t, logBytes, tc.logBytes, "stored bytes per message")
				})
			})
		}
	}
}

// measureCost returns the least cost of three rounds, which leaves out buffers that grow.
func measureCost(c *pocketmq.Cluster, round func()) (_ cost, logBytes float64) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var allocations, bytes, stored []float64
	for range 3 {
		var before, after runtime.MemStats
		log := c.Master("broker-a").Metrics().Store.LogBytes
		runtime.ReadMemStats(&before)
		round()
		synctest.Wait()
		runtime.ReadMemStats(&after)
		allocations = append(allocations, float64(after.Mallocs-before.Mallocs)/costRound)
		bytes = append(bytes, float64(after.TotalAlloc-before.TotalAlloc)/costRound)
		stored = append(stored, float64(c.Master("broker-a").Metrics().Store.LogBytes-log)/costRound)
	}
	return cost{slices.Min(allocations), slices.Min(bytes)}, slices.Min(stored)
}

// sending returns a path that calls send with the same 256 messages until a round is complete.
func sending(send func(context.Context, *pocketmq.Producer, []*pocketmq.Message) error) costPath {
	return sendingAs(false, send)
}

// sendingOrdinary is sending with 8 queues, a tag, a key, two properties, sharding keys and a
// cancellable context.
func sendingOrdinary(send func(context.Context, *pocketmq.Producer, []*pocketmq.Message) error) costPath {
	return sendingAs(true, send)
}

func sendingAs(ordinary bool, send func(context.Context, *pocketmq.Producer, []*pocketmq.Message) error) costPath {
	return func(t *testing.T, c *pocketmq.Cluster) func() {
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		msgs := slices.Repeat([]*pocketmq.Message{{Topic: "T", Body: make([]byte, 128)}}, 256)
		ctx := context.Background()
		if ordinary {
			ctx = t.Context()
			for i, id := range rig.Numbers(len(msgs)) {
				msgs[i] = &pocketmq.Message{
					Topic: "orders", Body: msgs[i].Body, Tag: "created", Keys: []string{"order-" + id}, ShardingKey: id,
					Properties: map[string]string{"region": "eu", "source": "checkout"},
				}
			}
		}
		round := func() {
			for range costRound / len(msgs) {
				require.NoError(t, send(ctx, p, msgs))
			}
		}
		for range 4 { // the second log file has its memory from the start
			round()
		}
		return round
	}
}

var sendingOneByOne = sending(sendInTurn)

func sendInTurn(ctx context.Context, p *pocketmq.Producer, msgs []*pocketmq.Message) error {
	for _, m := range msgs {
		if _, err := p.Send(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

var sendingConcurrently = sending(sendFrom64)

func sendFrom64(ctx context.Context, p *pocketmq.Producer, msgs []*pocketmq.Message) error {
	var senders errgroup.Group
	for own := range slices.Chunk(msgs, len(msgs)/64) {
		senders.Go(func() error { return sendInTurn(ctx, p, own) })
	}
	return senders.Wait()
}

func sendFrom64Singly(ctx context.Context, p *pocketmq.Producer, msgs []*pocketmq.Message) error {
	var senders errgroup.Group
	senders.SetLimit(1)
	for own := range slices.Chunk(msgs, len(msgs)/64) {
		senders.Go(func() error { return sendInTurn(ctx, p, own) })
	}
	return senders.Wait()
}

var sendingBatches = sending(func(ctx context.Context, p *pocketmq.Producer, msgs []*pocketmq.Message) error {
	_, err := p.SendBatch(ctx, msgs)
	return err
})

var sendingAsync = sending(sendWithCallbacks)

func sendWithCallbacks(ctx context.Context, p *pocketmq.Producer, msgs []*pocketmq.Message) error {
	var pending sync.WaitGroup
	defer pending.Wait()
	done := func(*pocketmq.SendResult, error) { pending.Done() }
	for _, m := range msgs {
		pending.Add(1)
		if err := p.SendAsync(ctx, m, done); err != nil {
			pending.Done()
			return err
		}
	}
	return nil
}

// consuming returns a path in which a consumer handles the next messages of a backlog. One handler
// call returns at a time, and all that it causes ends before the next. Otherwise preemption
// decides how large the pulls are, and each new size takes another buffer.
func consuming(cfg pocketmq.ConsumerConfig) costPath {
	return func(t *testing.T, c *pocketmq.Cluster) func() {
		sendingBatches(t, c)
		finish, cfg := make(chan int), cfg
		cfg.Group, cfg.Subscriptions, cfg.From = "g", rig.All("T"), pocketmq.FromFirstOffset
		cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			select {
			case finish <- len(msgs):
			case <-t.Context().Done():
			}
			return nil
		}
		rig.Consumer(t, c, cfg)
		return func() {
			for handled := 0; handled < costRound; handled += <-finish {
				synctest.Wait()
			}
		}
	}
}

// poppingForHandlers is consuming on POP. The handlers return together, so they share acknowledgements.
func poppingForHandlers(t *testing.T, c *pocketmq.Cluster) func() {
	const workers = 16
	sendingBatches(t, c)
	finish := make(chan struct{})
	rig.Consumer(t, c, pocketmq.ConsumerConfig{
		Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Pop: true, Concurrency: workers,
		Handler: func(context.Context, []*pocketmq.MessageExt) error {
			select {
			case <-finish:
			case <-t.Context().Done():
			}
			return nil
		},
	})
	return func() {
		for range costRound / workers {
			synctest.Wait()
			for range workers {
				finish <- struct{}{}
			}
		}
	}
}

func popping(t *testing.T, c *pocketmq.Cluster) func() {
	sendingBatches(t, c)
	ctx := t.Context()
	s, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
	require.NoError(t, err)
	return func() {
		for range costRound / 32 {
			msgs, err := s.Receive(ctx, 32, 0)
			require.NoError(t, err)
			require.Equal(t, 32, len(msgs))
			require.NoError(t, s.Ack(ctx, msgs...))
		}
	}
}
