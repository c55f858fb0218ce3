package pocketmq_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestGrowthOfCachedBytesEndsAtTheLimit(t *testing.T) {
	queues, size, limit := growthSize(40, 500), growthSize(64<<10, 2<<20), int64(growthSize(512<<10, 256<<20))
	for _, sent := range []string{"before the start", "during long polls"} {
		t.Run(sent, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": queues}})
				p, body := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1}), make([]byte, size)
				_, _ = rand.NewChaCha8([32]byte{}).Read(body) // never fails
				fill := func() {
					for range queues {
						_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body})
						require.NoError(t, err)
					}
				}
				if sent == "before the start" {
					fill()
				}
				var consumed atomic.Int64
				release := make(chan struct{})
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
					Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Concurrency: 1, MaxCachedTotal: limit,
					Handler: func(context.Context, []*pocketmq.MessageExt) error {
						<-release
						consumed.Add(1)
						return nil
					},
				})
				synctest.Wait()
				if sent == "during long polls" {
					fill()
				}
				time.Sleep(time.Second)
				cached := co.Status().Received * int64(size)
				t.Logf("cached %d KiB of %d KiB; heap of the process %d KiB", cached>>10, limit>>10, liveHeap()>>10)
				assert.LessOrEqual(t, cached, limit*3/2)
				assert.GreaterOrEqual(t, cached, limit/2)

				close(release)
				synctest.Wait()
				assert.EqualValues(t, queues, consumed.Load(), "no queue waits for a timer")
				fill()
				synctest.Wait()
				assert.EqualValues(t, 2*queues, consumed.Load(), "nor does a long poll")
			})
		})
	}
}

// liveHeap returns the bytes that the process can reach.
func liveHeap() int64 {
	var mem runtime.MemStats
	runtime.GC()
	runtime.GC() // the second one empties the pools
	runtime.ReadMemStats(&mem)
	return int64(mem.HeapAlloc)
}

// A PullConsumer's limit is fixed, so this test has no small size. It runs in real time
// because of the sockets.
func TestGrowthOfTheHeapOfAStalledConsumer(t *testing.T) {
	if !*growthLarge {
		t.Skip("needs -growth.large")
	}
	const queues, size, limit = 500, 2 << 20, 256 << 20
	kinds := []struct {
		name  string
		start func(t *testing.T, c *pocketmq.Cluster, group string)
	}{
		{"push", func(t *testing.T, c *pocketmq.Cluster, group string) {
			release := make(chan struct{})
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: group, Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Concurrency: 1,
				Handler: func(context.Context, []*pocketmq.MessageExt) error { <-release; return nil },
			})
			t.Cleanup(func() { close(release); assert.NoError(t, co.Close()) })
		}},
		{"pull", func(t *testing.T, c *pocketmq.Cluster, group string) {
			co := puller(t, c, pocketmq.PullConsumerConfig{Group: group, Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
			t.Cleanup(func() { assert.NoError(t, co.Close()) })
		}},
	}
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body) // never fails
	for name, transport := range map[string]func() pocketmq.Transport{"memory": func() pocketmq.Transport { return pocketmq.InMemory() }, "tcp": overTCP} {
		for _, kind := range kinds {
			t.Run(name+"/"+kind.name, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: transport(), Topics: map[string]int{"T": queues}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
				before := liveHeap()
				assertHeap := func(t *testing.T) {
					require.Eventually(t, func() bool { return liveHeap()-before >= limit/2 }, time.Minute, 10*time.Millisecond)
					var peak int64
					for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
						peak = max(peak, liveHeap()-before)
					}
					t.Logf("the heap grew by %d MiB", peak>>20)
					assert.LessOrEqual(t, peak, int64(limit*3/2))
				}
				t.Run("sent during long polls", func(t *testing.T) {
					kind.start(t, c, "early")
					for range queues {
						_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body})
						require.NoError(t, err)
					}
					assertHeap(t)
				})
				t.Run("sent before the start", func(t *testing.T) {
					kind.start(t, c, "late")
					assertHeap(t)
				})
			})
		}
	}
}

func TestGrowthOfAConsumerWithItsTopics(t *testing.T) {
	measure := func(n int) (start, idle, end uint64) {
		synctest.Test(t, func(t *testing.T) {
			topics, subs := make(map[string]int), make(map[string]pocketmq.Filter)
			for i := range n {
				topics[fmt.Sprint("T", i)], subs[fmt.Sprint("T", i)] = 4, pocketmq.Filter{}
			}
			c := rig.Run(t, pocketmq.ClusterConfig{Topics: topics})
			var co *pocketmq.Consumer
			start = bytesAllocatedBy(func() {
				co = rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: subs, Handler: new(rig.Inbox).Handler("")})
				synctest.Wait()
			})
			time.Sleep(6 * time.Second) // start offsets are committed
			idle = bytesAllocatedBy(func() { time.Sleep(30 * time.Second) })
			end = bytesAllocatedBy(func() { require.NoError(t, co.Close()) })
		})
		return start, idle, end
	}
	n := growthSize(15, 200)
	start, idle, end := measure(n)
	start10, idle10, end10 := measure(10 * n)
	assertLinear(t, "bytes allocated by the start", start, start10)
	assertLinear(t, "bytes allocated in 30 idle seconds", idle, idle10)
	assertLinear(t, "bytes allocated by the close", end, end10)
}

func TestGrowthOfJoinsAndDepartures(t *testing.T) {
	assertJoinsAndDeparturesAreLinear(t, func() pocketmq.Transport { return nil })
	if *growthLarge {
		t.Run("frames", func(t *testing.T) {
			assertJoinsAndDeparturesAreLinear(t, func() pocketmq.Transport { return remoting.NewTransport("127.0.0.1", pipenet.New()) })
		})
	}
}

func assertJoinsAndDeparturesAreLinear(t *testing.T, transport func() pocketmq.Transport) {
	measure := func(n int) (join, leave uint64) {
		synctest.Test(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Transport: transport(), Topics: map[string]int{"T": growthSize(64, 256)}})
			members := make([]*pocketmq.Consumer, n)
			join = bytesAllocatedBy(func() {
				for i := range members {
					members[i] = rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Concurrency: 1, Handler: new(rig.Inbox).Handler("")})
					synctest.Wait()
				}
			})
			leave = bytesAllocatedBy(func() {
				for _, co := range members {
					require.NoError(t, co.Close())
					synctest.Wait()
				}
			})
		})
		return join, leave
	}
	n := growthSize(3, 20)
	join, leave := measure(n)
	join10, leave10 := measure(10 * n)
	assertLinear(t, "bytes allocated by the joins", join, join10)
	assertLinear(t, "bytes allocated by the departures", leave, leave10)
}

func TestGrowthOfTheHeapWithTinyCachedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, limit = 100, 8 << 20
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": queues}})
		p, batch := rig.Producer(t, c, pocketmq.ProducerConfig{}), slices.Repeat([]*pocketmq.Message{rig.Text("T", "x")}, 600)
		for range queues {
			_, err := p.SendBatch(t.Context(), batch)
			require.NoError(t, err)
		}
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, MaxCachedTotal: limit,
			Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error { <-ctx.Done(); return ctx.Err() },
		})
		time.Sleep(time.Second)
		stalled := liveHeap()
		require.NoError(t, co.Close())
		held := stalled - liveHeap()
		t.Logf("%.2f times the limit", float64(held)/limit)
		assert.InDelta(t, limit, held, limit/2)
	})
}
