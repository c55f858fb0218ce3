package pocketmq_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Everything here runs with RocketMQ's intervals, in virtual time, and is
// asserted at the tick that the rules give.

func TestStartAndCloseTakeNoVirtualTime(t *testing.T) {
	t.Parallel()
	rig.SkipUnlessMemory(t, "connections have timers of a millisecond")
	for name, dir := range map[string]bool{"throwaway": false, "real directory": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				begin := time.Now()
				cfg := pocketmq.ClusterConfig{NameServers: 2, Groups: groups("a", "b", "c"), Topics: map[string]int{"T": 4}}
				if dir {
					cfg.Dir = t.TempDir()
				}
				c, err := rig.StartCluster(t.Context(), t, cfg)
				require.NoError(t, err)
				assert.Zero(t, time.Since(begin), "StartCluster")

				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				for range 24 {
					_, err := p.Send(t.Context(), rig.Text("T", "x"))
					require.NoError(t, err)
				}
				synctest.Wait()
				assert.Len(t, in.Arrivals(), 24, "consumed in the instant of sending")
				rig.Check(t, c)
				require.NoError(t, c.Close())
				assert.Zero(t, time.Since(begin), "all of it")
			})
		})
	}
}

func TestTwoBubblesInOneTestBinary(t *testing.T) {
	t.Parallel()
	bodies := map[pocketmq.Compression]string{}
	for _, kind := range []pocketmq.Compression{pocketmq.Zlib, pocketmq.LZ4, pocketmq.Zstd} {
		bodies[kind] = strings.Repeat("compress me ", 1000) + string(rune('a'+kind))
	}
	for range 2 { // pools that outlive the first bubble would break the second
		synctest.Test(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
			var in rig.Inbox
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
			var want []string
			for kind, body := range bodies {
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Compression: kind})
				for range 4 {
					_, err := p.Send(t.Context(), rig.Text("T", "%s", body))
					require.NoError(t, err)
					want = append(want, body)
				}
			}
			time.Sleep(time.Minute)
			assert.ElementsMatch(t, want, in.Bodies())
		})
	}
}

func TestUnresponsiveBrokerExpiresAtTheFirstScanLaterThan120s(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		timings pocketmq.Timings
		want    time.Duration // after the start of the name server
	}{
		// The last registration is that of second 30. Scans at 5, 15, ... 145, 155.
		"defaults": {pocketmq.Timings{}, 155 * time.Second},
		// Scans at 10, 20, ... 150: exactly 120 s is not later than 120 s.
		"a scan at exactly 120 s": {pocketmq.Timings{BrokerScanDelay: 10 * time.Second}, 160 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				start := time.Now()
				c := rig.Run(t, pocketmq.ClusterConfig{
					NameServers: 2, Topics: map[string]int{"T": 1}, Timings: tc.timings, OnEvent: events.Add,
				})
				rig.SleepUntil(start.Add(45 * time.Second))
				rig.Links(t, c).Drop("broker-a/0", "ns-0")

				rig.SleepUntil(start.Add(tc.want - 1))
				assert.Len(t, c.NameServer(0).Status().Brokers, 1, "just before the scan")
				assert.Empty(t, rig.EventsOf[pocketmq.BrokerExpired](&events))

				rig.SleepUntil(start.Add(tc.want))
				assert.Empty(t, c.NameServer(0).Status().Brokers)
				assert.Len(t, c.NameServer(1).Status().Brokers, 1, "the other name server still hears the broker")
				gone := rig.EventsOf[pocketmq.BrokerExpired](&events)
				require.Len(t, gone, 1)
				assert.Equal(t, pocketmq.BrokerExpired{
					EventBase: pocketmq.EventBase{Time: start.Add(tc.want), Node: "ns-0"},
					Broker:    "broker-a", ID: 0, Addr: c.Broker("broker-a", 0).Addr(), Reason: "silent",
				}, gone[0])

				admin := newAdmin(t, c, c.NameServer(0).Addr())
				_, err := admin.Route(t.Context(), "T")
				assert.ErrorIs(t, err, pocketmq.ErrNoRoute)

				// It is back with its next registration.
				rig.Links(t, c).HealAll()
				rig.SleepUntil(start.Add(180*time.Second - 1))
				_, err = admin.Route(t.Context(), "T")
				assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
				rig.SleepUntil(start.Add(180 * time.Second))
				_, err = admin.Route(t.Context(), "T")
				assert.NoError(t, err)
				back := rig.EventsOf[pocketmq.BrokerRegistered](&events)
				assert.Equal(t, start.Add(180*time.Second), back[len(back)-1].Time)
			})
		})
	}
}

// newAdmin starts an Admin that knows only these name servers.
func newAdmin(t testing.TB, c *pocketmq.Cluster, nameServers ...string) *pocketmq.Admin {
	t.Helper()
	a, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: nameServers, Transport: c.Transport()})
	require.NoError(t, err)
	require.NoError(t, a.Start(context.Background()))
	t.Cleanup(func() { assert.NoError(t, a.Close()) })
	return a
}

func TestBrokerWhoseConnectionBreaksIsDroppedAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		start := time.Now()
		c := rig.Run(t, pocketmq.ClusterConfig{OnEvent: events.Add})
		rig.SleepUntil(start.Add(45 * time.Second))
		rig.Links(t, c).Cut("broker-a/0", "ns-0")
		synctest.Wait()
		gone := rig.EventsOf[pocketmq.BrokerExpired](&events)
		require.Len(t, gone, 1)
		assert.Equal(t, start.Add(45*time.Second), gone[0].Time)
		assert.Equal(t, "connection closed", gone[0].Reason)

		rig.Links(t, c).HealAll()
		rig.SleepUntil(start.Add(45*time.Second + 250*time.Millisecond))
		assert.Len(t, c.NameServer(0).Status().Brokers, 1, "the next dial")
	})
}

func TestUnresponsiveMemberLeavesAtTheFirstScanLaterThan120s(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		start := time.Now()
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, OnEvent: events.Add})
		var in rig.Inbox
		rig.SleepUntil(start.Add(3 * time.Second))
		silent := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("silent"), CloseTimeout: time.Second})
		other := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("other")})
		synctest.Wait()
		require.Len(t, other.Assignment(), 2)

		rig.SleepUntil(start.Add(45 * time.Second))
		rig.Links(t, c).Drop(silent.ClientID(), "broker-a/0")
		// Its last heartbeat is that of second 33; the broker scans at 10, 20, ...
		// 150, 160.
		left := start.Add(160 * time.Second)
		rig.SleepUntil(left.Add(-1))
		assert.Len(t, other.Assignment(), 2)
		g, ok := c.Broker("broker-a", 0).Group("g")
		require.True(t, ok)
		for _, m := range g.Members {
			if m.ClientID == silent.ClientID() {
				assert.Equal(t, start.Add(33*time.Second), m.LastHeartbeat)
			}
		}
		assert.Len(t, g.Members, 2)
		assert.Empty(t, rig.EventsOf[pocketmq.MemberLeft](&events))

		rig.SleepUntil(left)
		assert.Equal(t, []pocketmq.MemberLeft{{
			EventBase: pocketmq.EventBase{Time: left, Node: "broker-a/0"},
			Group:     "g", Client: silent.ClientID(), Reason: "silent",
		}}, rig.EventsOf[pocketmq.MemberLeft](&events))
		assert.Len(t, other.Assignment(), 4, "the other one takes over in the same instant")
		re := rig.EventsOf[pocketmq.Rebalanced](&events)
		assert.Equal(t, left, re[len(re)-1].Time)
		assert.Equal(t, "members changed", re[len(re)-1].Reason)
		rig.Links(t, c).HealAll()
	})
}

func TestRebalanceInTheInstantAMemberJoinsOrLeaves(t *testing.T) {
	t.Parallel()
	leave := map[string]func(*testing.T, *pocketmq.Cluster, *pocketmq.Consumer) error{
		"close": func(_ *testing.T, _ *pocketmq.Cluster, co *pocketmq.Consumer) error { return co.Close() },
		"shutdown": func(_ *testing.T, _ *pocketmq.Cluster, co *pocketmq.Consumer) error {
			return co.Shutdown(context.Background())
		},
		"connection lost": func(t *testing.T, c *pocketmq.Cluster, co *pocketmq.Consumer) error {
			n := rig.Links(t, c)
			n.Cut(co.ClientID(), "broker-a/0")
			t.Cleanup(n.HealAll)
			return nil
		},
	}
	for name, leave := range leave {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, OnEvent: events.Add})
				var in rig.Inbox
				first := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("1")})
				assert.Len(t, first.Assignment(), 4, "Start means consuming")
				time.Sleep(7 * time.Second)

				joined := time.Now()
				second := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("2")})
				assert.Len(t, second.Assignment(), 2, "Start means consuming")
				synctest.Wait()
				assert.Len(t, first.Assignment(), 2)
				assert.Equal(t, joined, time.Now())

				time.Sleep(4 * time.Second)
				left := time.Now()
				require.NoError(t, leave(t, c, second))
				synctest.Wait()
				assert.Len(t, first.Assignment(), 4)
				assert.Equal(t, left, time.Now())

				var times []time.Time
				for _, e := range rig.EventsOf[pocketmq.Rebalanced](&events) {
					if e.Client == first.ClientID() {
						times = append(times, e.Time)
					}
				}
				assert.Equal(t, []time.Time{joined.Add(-7 * time.Second), joined, left}, times)
				joins, leaves := rig.EventsOf[pocketmq.MemberJoined](&events), rig.EventsOf[pocketmq.MemberLeft](&events)
				assert.Len(t, joins, 2)
				require.Len(t, leaves, 1)
				assert.Equal(t, left, leaves[0].Time)
				assert.Equal(t, second.ClientID(), leaves[0].Client)
			})
		})
	}
}

func TestLostNotificationIsRepairedAtTheNextRebalanceTick(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, OnEvent: events.Add})
		var in rig.Inbox
		time.Sleep(3 * time.Second)
		start := time.Now()
		first := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("1")})

		rig.SleepUntil(start.Add(5 * time.Second))
		rig.Links(t, c).CutOneWay("broker-a/0", first.ClientID())
		second := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("2")})
		synctest.Wait()
		rig.Links(t, c).HealAll()
		assert.Len(t, second.Assignment(), 2)

		rig.SleepUntil(start.Add(20*time.Second - 1))
		assert.Len(t, first.Assignment(), 4, "it has not heard of the other one")
		rig.SleepUntil(start.Add(20 * time.Second))
		assert.Len(t, first.Assignment(), 2)
		re := rig.EventsOf[pocketmq.Rebalanced](&events)
		last := re[len(re)-1]
		assert.Equal(t, start.Add(20*time.Second), last.Time)
		assert.Equal(t, first.ClientID(), last.Client)
		assert.Equal(t, "periodic", last.Reason)
		assert.Len(t, last.Before, 4)
		assert.Len(t, last.After, 2)
	})
}

func TestRouteChangeIsSeenAtTheNextRouteRefresh(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, OnEvent: events.Add})
		time.Sleep(3 * time.Second)
		start := time.Now()
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("1")})
		rig.SleepUntil(start.Add(11 * time.Second))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 8}))
		assert.Equal(t, start.Add(11*time.Second), time.Now(), "creating takes no time")

		rig.SleepUntil(start.Add(30*time.Second - 1))
		assert.Len(t, co.Assignment(), 4)
		rig.SleepUntil(start.Add(30 * time.Second))
		assert.Len(t, co.Assignment(), 8, "in the instant of the refresh")
		re := rig.EventsOf[pocketmq.Rebalanced](&events)
		assert.Equal(t, start.Add(30*time.Second), re[len(re)-1].Time)
		assert.Equal(t, "route changed", re[len(re)-1].Reason)
	})
}

func TestTopicThatComesLaterIsConsumedWithinRouteRetry(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		var in rig.Inbox
		start := time.Now()
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("later"), Handler: in.Handler("1")})
		assert.Equal(t, start, time.Now(), "a topic without a route does not delay Start")
		rig.SleepUntil(start.Add(1500 * time.Millisecond))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "later", ReadQueues: 2}))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for range 4 {
			_, err := p.Send(t.Context(), rig.Text("later", "x"))
			require.NoError(t, err)
		}
		rig.SleepUntil(start.Add(2 * time.Second))
		assert.Len(t, co.Assignment(), 2)
		assert.Len(t, in.Arrivals(), 4, "what was sent before it was seen is not skipped")
	})
}

func TestPullOnAnEmptyQueueReturnsAfterExactly15s(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		start := time.Now()
		done := make(chan *protocol.PullMessageResponse, 1)
		go func() {
			resp, err := rig.LongPoll(context.Background(), conn, 0, "*")
			assert.NoError(t, err)
			assert.Equal(t, 15*time.Second, time.Since(start))
			done <- resp
		}()
		rig.SleepUntil(start.Add(14 * time.Second))
		assert.Equal(t, 1, c.Broker("broker-a", 0).Status().HeldPulls)
		resp := <-done
		assert.Equal(t, protocol.PullNotFound, resp.Code)
		assert.Empty(t, resp.Records)
		assert.Zero(t, resp.NextBeginOffset)
		assert.Zero(t, c.Broker("broker-a", 0).Status().HeldPulls)
	})
}

func TestMessageWakesALongPollAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		start := time.Now()
		for i := range 3 { // at 4 s, 8 s and 12 s
			woken := make(chan time.Time, 1)
			go func() {
				resp, err := rig.LongPoll(context.Background(), conn, int64(i), "*")
				assert.NoError(t, err)
				assert.Equal(t, protocol.Success, resp.Code)
				assert.Len(t, resp.Records, 1)
				assert.Equal(t, int64(i+1), resp.NextBeginOffset)
				woken <- time.Now()
			}()
			sent := start.Add(time.Duration(i+1) * 4 * time.Second)
			rig.SleepUntil(sent)
			_, err := p.Send(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
			assert.Equal(t, sent, <-woken)
		}
	})
}

func TestLongPollIsNotWokenByAnotherTag(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		start := time.Now()
		done := make(chan *protocol.PullMessageResponse, 1)
		go func() {
			resp, err := rig.LongPoll(context.Background(), conn, 0, "A")
			assert.NoError(t, err)
			assert.Equal(t, 7*time.Second, time.Since(start), "only the matching message ends it")
			done <- resp
		}()
		for at, tag := range map[time.Duration]string{4 * time.Second: "B", 7 * time.Second: "A"} {
			go func() {
				time.Sleep(at)
				m := rig.Text("T", "%s", tag)
				m.Tag = tag
				_, err := p.Send(context.Background(), m)
				assert.NoError(t, err)
			}()
		}
		resp := <-done
		synctest.Wait() // the pull may return before the send does
		require.NotNil(t, resp)
		assert.Equal(t, protocol.Success, resp.Code)
		assert.Len(t, resp.Records, 1)
		assert.Equal(t, int64(2), resp.NextBeginOffset)
	})
}

func TestOffsetsReachTheBrokerAndTheDiskAtTheirTicks(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		begin := time.Now()
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		broker := c.Broker("broker-a", 0)
		file := filepath.Join(broker.Dir(), "config", "consumerOffset.json")
		onDisk := func() string {
			data, err := os.ReadFile(file)
			if !errors.Is(err, os.ErrNotExist) {
				require.NoError(t, err)
			}
			return string(data)
		}
		committed := func() int64 {
			g, ok := broker.Group("billing")
			require.True(t, ok)
			require.Len(t, g.Queues, 1)
			assert.Equal(t, int64(3), g.Queues[0].Max)
			assert.Equal(t, g.Queues[0].Max-max(g.Queues[0].Committed, 0), g.Queues[0].Lag)
			return g.Queues[0].Committed
		}
		rig.SleepUntil(begin.Add(2 * time.Second))
		rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "billing", Subscriptions: rig.All("T"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				time.Sleep(100 * time.Millisecond) // the next pull is in flight before anything can be committed
				return nil
			},
		})
		start := time.Now()
		_, err := rig.Dial(t, c, "broker-a").UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "billing", Topic: "T"})
		require.NoError(t, err)
		assert.Contains(t, onDisk(), `"T@billing":{"0":0}`, "a first commit is saved at once")
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		_, err = p.SendBatch(t.Context(), []*pocketmq.Message{rig.Text("T", "0"), rig.Text("T", "1"), rig.Text("T", "2")})
		require.NoError(t, err)

		rig.SleepUntil(start.Add(5*time.Second - 1))
		assert.Equal(t, int64(0), committed(), "consumed, but not committed yet")
		rig.SleepUntil(start.Add(5 * time.Second))
		assert.Equal(t, int64(3), committed(), "5 s after the consumer's start")

		rig.SleepUntil(begin.Add(10*time.Second - 1))
		assert.Contains(t, onDisk(), `"T@billing":{"0":0}`)
		rig.SleepUntil(begin.Add(10 * time.Second))
		assert.Contains(t, onDisk(), `"T@billing":{"0":3}`, "the broker's next tick of 5 s")
	})
}

func TestOffsetIsCommittedByPullsAndByClose(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Timings: pocketmq.Timings{OffsetPersist: time.Hour}})
		committed := func() int64 {
			g, ok := c.Broker("broker-a", 0).Group("g")
			require.True(t, ok)
			return g.Queues[0].Committed
		}
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "g", Subscriptions: rig.All("T"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { time.Sleep(time.Second); return nil },
		})
		start := time.Now()
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func() {
			_, err := p.Send(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
		}
		send() // ends the long poll; the next one leaves with nothing to commit
		rig.SleepUntil(start.Add(15*time.Second - 1))
		assert.Equal(t, int64(-1), committed())
		rig.SleepUntil(start.Add(15 * time.Second)) // that one returns, the one after it carries the commit
		assert.Equal(t, int64(1), committed())
		send()
		rig.SleepUntil(start.Add(17 * time.Second))
		assert.Equal(t, int64(1), committed())
		require.NoError(t, co.Close())
		assert.Equal(t, int64(2), committed())
	})
}

func TestAsyncFlushSyncsWithinFlushInterval(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		b := c.Broker("broker-a", 0)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		time.Sleep(10*time.Second + 123*time.Millisecond)
		for range 3 {
			sent := time.Now()
			_, err := p.Send(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
			assert.Equal(t, sent, time.Now(), "acknowledged after the write")
			st := b.Status()
			assert.Equal(t, st.SyncedPosition+1, st.WrittenPosition)
			rig.SleepUntil(sent.Add(500 * time.Millisecond))
			st = b.Status()
			assert.Equal(t, st.WrittenPosition, st.SyncedPosition)
		}
	})
}

func TestSyncFlushAcknowledgesWhatIsSynced(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Topics: map[string]int{"T": 1}, Dir: t.TempDir(),
			Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush}}},
		})
		b := c.Broker("broker-a", 0)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 5 {
			begin := time.Now()
			res, err := p.Send(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
			assert.Equal(t, pocketmq.SendOK, res.Status)
			assert.Equal(t, int64(i+1), b.Status().SyncedPosition)
			assert.Equal(t, begin, time.Now(), "a flush takes no virtual time")
		}
		// WAIT=false: acknowledged after the write.
		m := rig.Text("T", "x")
		m.NoWait = true
		_, err := p.Send(t.Context(), m)
		require.NoError(t, err)
		assert.Equal(t, int64(6), b.Status().WrittenPosition)
	})
}
