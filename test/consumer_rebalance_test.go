package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/rebalance"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// holdings returns each consumer's queues, by client id.
func holdings(cs []*pocketmq.Consumer) map[string][]pocketmq.MessageQueue {
	held := make(map[string][]pocketmq.MessageQueue)
	for _, co := range cs {
		held[co.ClientID()] = co.Assignment()
	}
	return held
}

// sizes are the numbers of queues held, largest first.
func sizes(cs []*pocketmq.Consumer) []int {
	var out []int
	for _, co := range cs {
		out = append(out, len(co.Assignment()))
	}
	slices.Sort(out)
	slices.Reverse(out)
	return out
}

// expected is what Averagely gives each of these consumers of a topic.
func expected(t testing.TB, cs []*pocketmq.Consumer, queues []pocketmq.MessageQueue) map[string][]pocketmq.MessageQueue {
	t.Helper()
	return expectedOf(t, rebalance.Averagely, cs, queues)
}

// expectedOf is what a strategy gives each of these consumers of a topic.
func expectedOf(t testing.TB, s rebalance.Strategy, cs []*pocketmq.Consumer, queues []pocketmq.MessageQueue) map[string][]pocketmq.MessageQueue {
	t.Helper()
	var members []string
	for _, co := range cs {
		members = append(members, co.ClientID())
	}
	rebalance.SortMembers(members)
	want := make(map[string][]pocketmq.MessageQueue)
	for _, self := range members {
		share, err := s.Allocate("g", self, queues, members)
		require.NoError(t, err)
		want[self] = slices.Clone(share)
		slices.SortFunc(want[self], pocketmq.MessageQueue.Compare)
	}
	return want
}

// queuesOf lists n queues of T on each broker, sorted.
func queuesOf(n int, brokers ...string) []pocketmq.MessageQueue {
	var out []pocketmq.MessageQueue
	for _, b := range brokers {
		for id := range n {
			out = append(out, rig.Queue("T", b, id))
		}
	}
	slices.SortFunc(out, pocketmq.MessageQueue.Compare)
	return out
}

func TestLiveAssignmentsAreThoseOfTheReferenceAlgorithm(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		brokers   []string
		queues    int
		consumers int
		sizes     []int
	}{
		"3 consumers on 2 brokers x 4": {[]string{"broker-a", "broker-b"}, 4, 3, []int{3, 3, 2}},
		"11 queues on one broker":      {[]string{"broker-a"}, 11, 3, []int{4, 4, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups(tc.brokers...), Topics: map[string]int{"T": tc.queues}})
				var in rig.Inbox
				var cs []*pocketmq.Consumer
				for i := range tc.consumers {
					cs = append(cs, rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler(fmt.Sprint(i))}))
				}
				synctest.Wait()
				queues := queuesOf(tc.queues, tc.brokers...)
				assert.Equal(t, expected(t, cs, queues), holdings(cs))
				assert.Equal(t, tc.sizes, sizes(cs))

				// By the rule itself: contiguous blocks of the sorted queues to the
				// sorted members, the first ones get one more.
				slices.SortFunc(cs, func(a, b *pocketmq.Consumer) int { return len(a.ClientID()) - len(b.ClientID()) })
				var union []pocketmq.MessageQueue
				for _, held := range holdings(cs) {
					at := slices.Index(queues, held[0])
					assert.Equal(t, queues[at:at+len(held)], held, "contiguous")
					union = append(union, held...)
				}
				assert.ElementsMatch(t, queues, union, "disjoint and complete")
			})
		})
	}
}

func TestMoreConsumersThanQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		var in rig.Inbox
		var cs []*pocketmq.Consumer
		for i := range 6 {
			cs = append(cs, rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler(fmt.Sprint(i))}))
		}
		synctest.Wait()
		assert.Equal(t, []int{1, 1, 1, 1, 0, 0}, sizes(cs))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 40 {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
		}
		synctest.Wait()
		assert.Equal(t, rig.Numbers(40), in.Bodies())

		holder := slices.IndexFunc(cs, func(co *pocketmq.Consumer) bool { return len(co.Assignment()) == 1 })
		require.NoError(t, cs[holder].Shutdown(t.Context()))
		cs = slices.Delete(cs, holder, holder+1)
		synctest.Wait()
		assert.Equal(t, []int{1, 1, 1, 1, 0}, sizes(cs), "a spare takes the queue at once")
		var held []pocketmq.MessageQueue
		for _, co := range cs {
			held = append(held, co.Assignment()...)
		}
		assert.ElementsMatch(t, queuesOf(4, "broker-a"), held)
	})
}

func TestTwoDefaultConsumersOfOneProcessAreTwoMembers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		var in rig.Inbox
		a := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("a")})
		b := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("b")})
		synctest.Wait()
		assert.NotEqual(t, a.ClientID(), b.ClientID())
		assert.Len(t, a.Assignment(), 2)
		assert.Len(t, b.Assignment(), 2)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 100 {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
		}
		synctest.Wait()
		assert.Equal(t, rig.Numbers(100), in.Bodies(), "once each")
	})
}

func TestEqualInstanceNamesOfOneGroupAreRefused(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", InstanceName: "one", Subscriptions: rig.All("T"), Handler: in.Handler("a")}
		first := rig.Consumer(t, c, cfg)
		assert.Equal(t, "127.0.0.1@one", first.ClientID())

		_, err := c.StartConsumer(t.Context(), cfg)
		assert.ErrorIs(t, err, pocketmq.ErrDuplicateClient)
		assert.ErrorContains(t, err, "InstanceName", "the error names the fix")
		synctest.Wait()
		assert.Len(t, first.Assignment(), 4, "the first one is not disturbed")

		other := cfg
		other.Group = "h"
		rig.Consumer(t, c, other) // another group may have the name

		require.NoError(t, first.Close())
		again := rig.Consumer(t, c, cfg) // and the group again once it is free
		assert.Len(t, again.Assignment(), 4)

		_, err = c.StartProducer(t.Context(), pocketmq.ProducerConfig{Group: "p", InstanceName: "one"})
		require.NoError(t, err)
		_, err = c.StartProducer(t.Context(), pocketmq.ProducerConfig{Group: "p", InstanceName: "one"})
		assert.ErrorIs(t, err, pocketmq.ErrDuplicateClient)
	})
}

// firstLetters takes the first letter of a broker and of an instance for its room.
type firstLetters struct{}

func (firstLetters) BrokerRoom(q pocketmq.MessageQueue) string { return q.BrokerName[:1] }
func (firstLetters) ConsumerRoom(clientID string) string {
	_, name, _ := strings.Cut(clientID, "@")
	return name[:1]
}

func TestLiveAssignmentOfEveryStrategyEqualsItsPureResult(t *testing.T) {
	t.Parallel()
	for _, s := range []rebalance.Strategy{
		rebalance.AveragelyByCircle,
		rebalance.ConsistentHash(rebalance.DefaultVirtualNodes),
		rebalance.MachineRoomNearby(rebalance.Averagely, firstLetters{}),
	} {
		t.Run(s.Name(), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("r-a", "s-a", "t-a"), Topics: map[string]int{"T": 5}})
				var in rig.Inbox
				var cs []*pocketmq.Consumer
				for _, name := range []string{"r1", "r2", "s1"} {
					cs = append(cs, rig.Consumer(t, c, pocketmq.ConsumerConfig{
						Group: "g", InstanceName: name, Subscriptions: rig.All("T"), Strategy: s, Handler: in.Handler(name),
					}))
				}
				synctest.Wait()
				queues := queuesOf(5, "r-a", "s-a", "t-a")
				assert.Equal(t, expectedOf(t, s, cs, queues), holdings(cs))

				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				for i := range 60 {
					_, err := p.SendTo(t.Context(), queues[i%len(queues)], rig.Text("T", "%d", i))
					require.NoError(t, err)
				}
				synctest.Wait()
				assert.Equal(t, rig.Numbers(60), in.Bodies(), "once each")

				require.NoError(t, cs[2].Shutdown(t.Context()))
				cs = cs[:2]
				synctest.Wait()
				assert.Equal(t, expectedOf(t, s, cs, queues), holdings(cs))
			})
		})
	}
}

func TestByConfigConsumersHoldTheirListsAndConsumeThem(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4, "U": 1}})
		var in rig.Inbox
		lists := [][]pocketmq.MessageQueue{
			{rig.Queue("T", "broker-a", 0), rig.Queue("T", "broker-a", 3), rig.Queue("U", "broker-a", 0)},
			{rig.Queue("T", "broker-a", 1), rig.Queue("T", "broker-a", 2)},
		}
		for i, list := range lists {
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: "g", Subscriptions: rig.All("T", "U"), Strategy: rebalance.ByConfig(list...), Handler: in.Handler(fmt.Sprint(i)),
			})
			assert.Equal(t, list, co.Assignment())
		}
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 40 {
			_, err := p.Send(t.Context(), rig.Text([]string{"T", "T", "T", "U"}[i%4], "%d", i))
			require.NoError(t, err)
		}
		synctest.Wait()
		assert.Equal(t, rig.Numbers(40), in.Bodies())
	})
}

func TestQueuesAndBrokersAddedAtRunTimeAreConsumed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a")})
		admin := c.Admin()
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 4}))
		var in rig.Inbox
		cs := []*pocketmq.Consumer{
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("1")}),
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("2")}),
		}
		var want []string
		sendToEach := func(step string) {
			t.Helper()
			p := rig.Producer(t, c, pocketmq.ProducerConfig{}) // with a fresh route
			queues, err := p.Queues(t.Context(), "T")
			require.NoError(t, err)
			for _, q := range queues {
				body := step + " " + q.String()
				_, err := p.SendTo(t.Context(), q, rig.Text("T", "%s", body))
				require.NoError(t, err)
				want = append(want, body)
			}
			require.NoError(t, p.Close())
		}
		consumed := func() {
			t.Helper()
			slices.Sort(want)
			assert.Equal(t, want, in.Bodies())
		}
		synctest.Wait() // the first one has given up its half
		sendToEach("4 queues")
		synctest.Wait()
		consumed()

		time.Sleep(7 * time.Second)
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 8}))
		sendToEach("8 queues") // before any consumer knows
		time.Sleep(30*time.Second + 20*time.Second)
		synctest.Wait()
		consumed()
		assert.Equal(t, expected(t, cs, queuesOf(8, "broker-a")), holdings(cs))

		time.Sleep(7 * time.Second)
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "broker-b"}))
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 8, Brokers: []string{"broker-b"}}))
		sendToEach("16 queues")
		time.Sleep(30*time.Second + 20*time.Second)
		synctest.Wait()
		consumed()
		assert.Equal(t, expected(t, cs, queuesOf(8, "broker-a", "broker-b")), holdings(cs))
		assert.Equal(t, []int{8, 8}, sizes(cs))
	})
}

// Churn must not lose anything, and after quiet each queue has one owner.
func TestNothingIsLostWhileMembersJoinAndLeave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 4}})
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("x")}
		cs := []*pocketmq.Consumer{rig.Consumer(t, c, cfg), rig.Consumer(t, c, cfg)}
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		const n = 2000
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			for i := range n {
				_, err := p.Send(context.Background(), rig.Text("T", "%d", i))
				assert.NoError(t, err)
				time.Sleep(time.Millisecond)
			}
		}()
		for i := range 20 {
			time.Sleep(50 * time.Millisecond)
			extra := rig.Consumer(t, c, cfg)
			time.Sleep(50 * time.Millisecond)
			if i%2 == 0 {
				require.NoError(t, extra.Close())
			} else {
				require.NoError(t, extra.Shutdown(t.Context()))
			}
		}
		<-sent
		time.Sleep(time.Minute)
		synctest.Wait()
		got := in.Bodies()
		assert.Equal(t, rig.Numbers(n), slices.Compact(got), "duplicates are allowed, gaps are not")
		assert.Equal(t, expected(t, cs, queuesOf(4, "broker-a", "broker-b")), holdings(cs))
		for b := range c.Brokers() {
			g, ok := b.Group("g")
			require.True(t, ok)
			for _, q := range g.Queues {
				assert.Equal(t, q.Max, q.Committed, "%v", q.Queue)
				assert.Zero(t, q.Lag)
			}
		}
	})
}
