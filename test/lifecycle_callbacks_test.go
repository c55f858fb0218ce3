package pocketmq_test

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// strategy runs user code inside a rebalance, then shares as Averagely does.
type strategy func()

func (s strategy) Name() string { return "TEST" }

func (s strategy) Allocate(group, self string, queues []pocketmq.MessageQueue, members []string) ([]pocketmq.MessageQueue, error) {
	s()
	return rebalance.Averagely.Allocate(group, self, queues, members)
}

func nothing(context.Context, []*pocketmq.MessageExt) error { return nil }

func TestCloseFromAStrategyInStartDoesNotDeadlock(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var co *pocketmq.Consumer
		var closed error
		co, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{
			Group: "g", NameServers: c.NameServerAddrs(), Transport: c.Transport(), Subscriptions: rig.All("T"), Handler: nothing,
			Strategy: strategy(func() { closed = co.Close() }),
		})
		require.NoError(t, err)
		assert.ErrorIs(t, co.Start(t.Context()), pocketmq.ErrClosed)
		assert.ErrorIs(t, closed, pocketmq.ErrHandlersRunning, "the strategy itself was running")
		assert.NoError(t, co.Close(), "it has returned")
		synctest.Wait()
		g, _ := c.Broker("broker-a", 0).Group("g")
		assert.Empty(t, g.Members)
	})
}

func TestAStrategyThatEndsItsGoroutineInStartIsAFailedStart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var once atomic.Bool
		co, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{
			Group: "g", NameServers: c.NameServerAddrs(), Transport: c.Transport(), Subscriptions: rig.All("T"), Handler: nothing,
			Strategy: strategy(func() {
				if once.CompareAndSwap(false, true) {
					runtime.Goexit()
				}
			}),
		})
		require.NoError(t, err)
		gone := make(chan struct{})
		go func() {
			defer close(gone)
			_ = co.Start(context.Background())
		}()
		<-gone
		require.NoError(t, co.Start(t.Context()), "a failed Start may be repeated")
		assert.Len(t, co.Assignment(), 1)
		require.NoError(t, co.Close())
	})
}

func TestAStrategyThatEndsItsGoroutineLaterStopsNoRebalance(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		var calls atomic.Int64
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: nothing, Strategy: strategy(func() {
			if calls.Add(1) == 2 {
				runtime.Goexit()
			}
		})}
		a := rig.Consumer(t, c, cfg)
		b := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: nothing})
		time.Sleep(2 * time.Second)
		synctest.Wait()
		assert.Len(t, a.Assignment(), 2)
		assert.Len(t, b.Assignment(), 2)
	})
}

func TestOnEventThatPanicsOrEndsItsGoroutineGetsTheNextEvents(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var seen []pocketmq.Event
		n := 0
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, OnEvent: func(e pocketmq.Event) {
			n++
			switch n {
			case 1:
				panic("oops")
			case 2:
				runtime.Goexit()
			}
			seen = append(seen, e)
		}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: nothing})
		synctest.Wait()
		require.NotEmpty(t, seen)
		assert.Positive(t, seen[0].Base().Dropped)
	})
}

func TestACallbackMaySendTheNextMessageAtMaxInFlight(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{MaxInFlight: 2})
		var done atomic.Int64
		var again func(*pocketmq.SendResult, error)
		again = func(_ *pocketmq.SendResult, err error) {
			assert.NoError(t, err)
			if done.Add(1) < 100 {
				assert.NoError(t, p.SendAsync(context.Background(), rig.Text("T", "x"), again))
			}
		}
		for range 2 {
			require.NoError(t, p.SendAsync(t.Context(), rig.Text("T", "x"), again))
		}
		synctest.Wait()
		assert.GreaterOrEqual(t, done.Load(), int64(100))
	})
}

func TestAFailedStartClusterLeavesNoDirectoryOfABroker(t *testing.T) {
	dir := t.TempDir()
	n := pocketmq.InMemory()
	other, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Transport: n})
	require.NoError(t, err)
	defer other.Close()
	taken := other.Broker("broker-a", 0).Addr()
	_, err = rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Name: "A", Dir: dir, Transport: n, Groups: []pocketmq.BrokerGroup{{Name: "broker-b", Addrs: []string{taken}}}})
	require.ErrorContains(t, err, taken)
	_, err = rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Name: "A", Dir: dir, Topics: map[string]int{"TBW102": 1}})
	require.ErrorIs(t, err, pocketmq.ErrIllegalName)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, left)
	c, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Name: "B", Dir: dir, Groups: []pocketmq.BrokerGroup{{Name: "broker-b"}}})
	require.NoError(t, err, "the directory is not locked")
	assert.DirExists(t, filepath.Join(dir, "broker-b-0"))
	require.NoError(t, c.Close())
}

func TestANameServerThatABrokerCannotReachIsNotAdded(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		rig.Links(t, c).Cut("broker-a/0", "ns-1")
		assert.ErrorIs(t, c.AddNameServer(t.Context()), pocketmq.ErrUnreachable)
		assert.Len(t, c.NameServerAddrs(), 1)
		rig.Links(t, c).HealAll()
		require.NoError(t, c.AddNameServer(t.Context()))
		assert.Len(t, c.NameServerAddrs(), 2)
		assert.Len(t, c.NameServer(1).Status().Brokers, 1)
	})
}

func TestASlowNameServerDoesNotStarveHeartbeats(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		topics, subs := map[string]int{}, map[string]pocketmq.Filter{}
		for i := range 70 {
			name := "T" + string(rune('a'+i/26)) + string(rune('a'+i%26))
			topics[name], subs[name] = 1, pocketmq.Filter{}
		}
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: topics})
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: subs, Handler: nothing})
		rig.Links(t, c).Delay(co.ClientID(), "ns-0", time.Second)
		for range 60 {
			time.Sleep(10 * time.Second)
			g, ok := c.Broker("broker-a", 0).Group("g")
			require.True(t, ok)
			require.Len(t, g.Members, 1)
		}
	})
}

func TestOneTimingOfAClientLeavesTheOthersToTheCluster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Timings: pocketmq.Timings{OffsetPersist: 50 * time.Millisecond}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: nothing, Timings: pocketmq.Timings{Rebalance: time.Second}})
		_, err := p.Send(t.Context(), rig.Text("T", "x"))
		require.NoError(t, err)
		time.Sleep(200 * time.Millisecond)
		g, _ := c.Broker("broker-a", 0).Group("g")
		require.NotEmpty(t, g.Queues)
		assert.Equal(t, int64(1), g.Queues[0].Committed)
	})
}

func TestTheLongestTimingsStillDeliver(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("1"), Timings: pocketmq.DefaultTimings().Scaled(1e300)})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		_, err := p.Send(t.Context(), rig.Text("T", "x"))
		require.NoError(t, err)
		synctest.Wait()
		assert.Equal(t, []string{"x"}, in.Bodies())
	})
}

func TestFaultsMatchTheGroupOfAHeartbeat(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		h := c.Inject(pocketmq.Fault{Code: protocol.CodeHeartbeat, Group: "g"})
		other := c.Inject(pocketmq.Fault{Code: protocol.CodeHeartbeat, Group: "h"})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: nothing})
		assert.Positive(t, h.Hits())
		assert.Zero(t, other.Hits())
		h.Remove()
		assert.Error(t, h.Wait(t.Context(), 1), "Wait after Remove")

		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Times: 3, Err: (*pocketmq.Error)(nil)})
		_, err := p.Send(t.Context(), rig.Text("T", "x"))
		assert.Error(t, err)
	})
}
