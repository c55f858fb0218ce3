package pocketmq_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestGrowthOfCachedBytesEndsAtTheLimit(t *testing.T) {
	queues, size, limit := growthSize(40, 500), growthSize(64<<10, 2<<20), int64(growthSize(512<<10, 256<<20))
	for _, sent := range []string{"before the start", "during long polls"} {
		t.Run(sent, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": queues}})
				p, body := producer(t, c, pocketmq.ProducerConfig{CompressOver: -1}), make([]byte, size)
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
				co := consumer(t, c, pocketmq.ConsumerConfig{
					Group: "g", Subscriptions: all("T"), From: pocketmq.FromFirstOffset, Concurrency: 1, MaxCachedTotal: limit,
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
				var mem runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&mem)
				cached := co.Status().Received * int64(size)
				t.Logf("cached %d KiB of %d KiB; heap of the process %d KiB", cached>>10, limit>>10, mem.HeapAlloc>>10)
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

func TestGrowthOfAConsumerWithItsTopics(t *testing.T) {
	measure := func(n int) (start, idle, end uint64) {
		synctest.Test(t, func(t *testing.T) {
			topics, subs := make(map[string]int), make(map[string]pocketmq.Filter)
			for i := range n {
				topics[fmt.Sprint("T", i)], subs[fmt.Sprint("T", i)] = 4, pocketmq.Filter{}
			}
			c := run(t, pocketmq.ClusterConfig{Topics: topics})
			var co *pocketmq.Consumer
			start = bytesAllocatedBy(func() {
				co = consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: subs, Handler: new(inbox).handler("")})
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

// Every member rebalances at each change, so the test counts the cost of one change.
func TestGrowthOfAMembershipChangeWithTheGroup(t *testing.T) {
	measure := func(n int) (join, leave uint64) {
		synctest.Test(t, func(t *testing.T) {
			c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": growthSize(32, 256)}})
			members := make([]*pocketmq.Consumer, n)
			join = bytesAllocatedBy(func() {
				for i := range members {
					members[i] = consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Concurrency: 1, Handler: new(inbox).handler("")})
					synctest.Wait()
				}
			})
			leave = bytesAllocatedBy(func() {
				for _, co := range members {
					require.NoError(t, co.Close())
					synctest.Wait()
				}
			})
			t.Logf("%d members: %d bytes to join, %d to leave", n, join, leave)
		})
		return join / uint64(n), leave / uint64(n)
	}
	n := growthSize(3, 20)
	join, leave := measure(n)
	join10, leave10 := measure(10 * n)
	assertLinear(t, "bytes allocated per join", join, join10)
	assertLinear(t, "bytes allocated per departure", leave, leave10)
}
