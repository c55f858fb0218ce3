package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// hanging is a member of group billing whose handlers consume 300 messages quickly, and then block.
type hanging struct {
	*pocketmq.Consumer
	calls atomic.Int64
	got   rig.Inbox // also the blocked calls
}

func startHanging(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig) *hanging {
	h := new(hanging)
	cfg.Group, cfg.Subscriptions, cfg.Pop, cfg.Concurrency = "billing", rig.All("orders"), true, 2
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		h.got.Put("", msgs)
		if h.calls.Add(1) > 300 {
			<-ctx.Done()
		}
		time.Sleep(time.Microsecond) // virtual time then waits for the other worker's pop, which fills the window
		return ctx.Err()
	}
	h.Consumer = rig.Consumer(t, c, cfg)
	time.Sleep(20 * time.Millisecond)
	require.EqualValues(t, 302, h.calls.Load())
	return h
}

// waiting returns how many messages the member has prefetched.
func (h *hanging) waiting() int64 { return h.Status().Received - h.calls.Load() }

func startBilling(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig) *rig.Inbox {
	got := new(rig.Inbox)
	cfg.Group, cfg.Subscriptions, cfg.Pop, cfg.Handler = "billing", rig.All("orders"), true, got.Handler("")
	rig.Consumer(t, c, cfg)
	return got
}

func backlogOf(t *testing.T, n int, cfg pocketmq.ClusterConfig) *pocketmq.Cluster {
	cfg.Topics = map[string]int{"orders": 4}
	c := rig.Run(t, cfg)
	publishNumbers(t, c, n)
	return c
}

func requestsAt(c *pocketmq.Cluster, codes ...protocol.Code) (n int64) {
	for _, r := range c.Master("broker-a").Metrics().Requests {
		if slices.Contains(codes, r.Code) {
			n += r.Time.Count
		}
	}
	return n
}

func TestAMemberHandsBackWhatItHasPrefetched(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		act    func(*testing.T, *hanging)
		within time.Duration
	}{
		"it hangs": {func(*testing.T, *hanging) {}, 130 * time.Millisecond}, // after startHanging's 20 ms
		"Pause":    {func(_ *testing.T, h *hanging) { h.Pause() }, 10 * time.Millisecond},
		"Shutdown": {func(t *testing.T, h *hanging) { go func() { _ = h.Shutdown(context.WithoutCancel(t.Context())) }() }, 10 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := backlogOf(t, 1000, pocketmq.ClusterConfig{Transport: over})
				h := startHanging(t, c, pocketmq.ConsumerConfig{})
				require.Greater(t, h.waiting(), int64(32))
				other := startBilling(t, c, pocketmq.ConsumerConfig{})
				tt.act(t, h)
				time.Sleep(tt.within)
				assert.ElementsMatch(t, rig.Numbers(1000), append(h.got.Bodies(), other.Bodies()...))
				for _, a := range other.Arrivals() {
					require.Zero(t, a.Msg.ReconsumeTimes)
				}
				assert.LessOrEqual(t, requestsAt(c, protocol.CodeChangeInvisibleTime), int64(16), "in batches")
			})
		})
	}
}

// Pops of one millisecond have the same pop time, so that does not tell them apart.
func TestAHandBackCoversOnlyTheMembersOwnPops(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}})
		publishNumbers(t, c, 2000)
		conn := protocol.FromBrokerConn(rig.Dial(t, c, "broker-a"))
		var calls, held atomic.Int64
		member := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Pop: true, Concurrency: 2,
			Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error {
				if calls.Add(1) > 500 {
					<-ctx.Done()
					return ctx.Err()
				}
				// Another member takes a message between any two pops of this one.
				resp, err := protocol.Call(ctx, conn, &protocol.PopMessageRequest{Group: "billing", Topic: "orders", MaxMessages: 1, Invisible: time.Hour})
				if assert.NoError(t, err) {
					held.Add(int64(len(resp.Records)))
				}
				time.Sleep(time.Microsecond) // as in startHanging
				return nil
			}})
		time.Sleep(20 * time.Millisecond)
		require.Greater(t, member.Status().Received-calls.Load(), int64(32))
		member.Pause()
		other := startBilling(t, c, pocketmq.ConsumerConfig{})
		time.Sleep(time.Second)
		assert.EqualValues(t, 2000-calls.Load()-held.Load(), len(other.Bodies()))
	})
}

func TestACrashMakesNoDeadLetterOfAPrefetchedMessage(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("the broker restarts: ", restart), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, cfg := backlogOf(t, 1000, pocketmq.ClusterConfig{}), pocketmq.ConsumerConfig{MaxReconsume: pocketmq.NoRetries}
				h := startHanging(t, c, cfg)
				require.Greater(t, h.waiting(), int64(32))
				c.Links().Cut(h.ClientID(), "broker-a")
				if restart {
					require.NoError(t, c.Kill("broker-a", 0))
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				}
				other := startBilling(t, c, cfg)
				time.Sleep(2 * time.Minute)
				assert.Equal(t, rig.Numbers(1000), slices.Compact(slices.Sorted(slices.Values(append(h.got.Bodies(), other.Bodies()...)))))
			})
		})
	}
}

func TestAMessageThatCrashesEveryConsumerBecomesADeadLetter(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := backlogOf(t, 400, pocketmq.ClusterConfig{})
		conn := protocol.FromBrokerConn(rig.Dial(t, c, "broker-a"))
		pop := func() *protocol.PopMessageResponse { // never acknowledged
			resp, err := protocol.Call(t.Context(), conn, &protocol.PopMessageRequest{
				Group: "billing", Topic: "orders", MaxMessages: 1, Prefetch: 4, Invisible: time.Second, MaxReconsumeTimes: new(int32(0)),
			})
			require.NoError(t, err)
			return resp
		}
		require.Len(t, pop().Records, 5)
		time.Sleep(2 * time.Second)
		for range 5 {
			again := pop()
			assert.Len(t, again.Records, 1)
			assert.Zero(t, again.MaxPrefetch)
		}
		time.Sleep(time.Minute)
		letters, err := c.Admin().DeadLetters(t.Context(), "billing", pocketmq.Query{})
		require.NoError(t, err)
		assert.Len(t, letters, 5)
	})
}

func TestTheWindowHasLimits(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		cfg    pocketmq.ConsumerConfig
		strict bool
		topic  pocketmq.TopicConfig
		size   int
		most   int64
	}{
		"messages":        {most: 256 + 2},
		"inflated bytes":  {size: 256 << 10, most: 16 + 2},
		"MaxCachedBytes":  {cfg: pocketmq.ConsumerConfig{MaxCachedBytes: 1 << 20}, size: 256 << 10, most: 4 + 2},
		"PullBatchSize 1": {cfg: pocketmq.ConsumerConfig{PullBatchSize: 1}},
		"strict mode":     {strict: true},
		"priorities":      {topic: pocketmq.TopicConfig{MessageType: pocketmq.MessageTypePriority}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Strict: tt.strict})
				tt.topic.Name, tt.topic.ReadQueues = "orders", 4
				require.NoError(t, c.Admin().CreateTopic(t.Context(), tt.topic))
				mqtest.Publish(t, c, slices.Repeat([]*pocketmq.Message{{Topic: "orders", Body: make([]byte, tt.size+1)}}, 350+int(tt.most))...)
				assert.LessOrEqual(t, startHanging(t, c, tt.cfg).waiting(), tt.most)
			})
		})
	}
}

func TestMembersWithSlowHandlersPrefetchNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := backlogOf(t, 0, pocketmq.ClusterConfig{})
		var members []*pocketmq.Consumer
		for range 2 {
			members = append(members, rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Pop: true,
				Handler: func(context.Context, []*pocketmq.MessageExt) error { time.Sleep(100 * time.Millisecond); return nil }}))
		}
		publishNumbers(t, c, 400)
		time.Sleep(1050 * time.Millisecond)
		for _, m := range members {
			assert.EqualValues(t, []int64{200, 200}, []int64{m.Status().Received, m.Status().Consumed})
		}
	})
}

func TestSlowAcknowledgementsSlowThePops(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := backlogOf(t, 5000, pocketmq.ClusterConfig{})
		got := new(rig.Inbox)
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Pop: true, Concurrency: 4,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				time.Sleep(10 * time.Microsecond)
				got.Put("", msgs)
				return nil
			}})
		time.Sleep(2 * time.Millisecond)
		before := co.Status().Consumed
		require.Positive(t, before)
		slow := c.Inject(pocketmq.Fault{Code: protocol.CodeBatchAck, Delay: time.Second})
		time.Sleep(900 * time.Millisecond)
		assert.Less(t, co.Status().Received-before, int64(1200))
		slow.Remove()
		time.Sleep(2 * time.Second)
		assert.Equal(t, rig.Numbers(5000), got.Bodies())
	})
}

func TestRetriesAndPulledQueuesKeepTheirTurnBesideAWindow(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4, "pulled": 1}})
		require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "billing", "orders", pocketmq.ConsumeMode{Pop: true}))
		got := new(rig.Inbox)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders", "pulled"), BrokerAssignment: true, Concurrency: 4,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				time.Sleep(100 * time.Microsecond)
				got.Put("", msgs)
				if string(msgs[0].Body) == "1000" && msgs[0].ReconsumeTimes == 0 {
					return pocketmq.RetryIn(rig.ErrTrial, 10*time.Millisecond)
				}
				return nil
			}})
		time.Sleep(time.Second)
		publishNumbers(t, c, 5000)
		time.Sleep(30 * time.Millisecond)
		mqtest.Publish(t, c, rig.Text("pulled", "x"))
		time.Sleep(30 * time.Millisecond)
		bodies := got.Bodies()
		require.Less(t, len(bodies), 4000, "the backlog lasts")
		assert.Contains(t, bodies, "x")
		assert.Len(t, slices.DeleteFunc(bodies, func(body string) bool { return body != "1000" }), 2)
	})
}

func TestARefusedHandBackIsRepeated(t *testing.T) {
	t.Parallel()
	for name, refuse := range map[string]func(*testing.T, *pocketmq.Cluster){
		"busy": func(_ *testing.T, c *pocketmq.Cluster) {
			c.Inject(pocketmq.Fault{Code: protocol.CodeChangeInvisibleTime, Times: 1, Err: protocol.Errorf(protocol.SystemBusy, "busy")})
		},
		"full disk": func(t *testing.T, c *pocketmq.Cluster) { require.NoError(t, c.FullDisk("broker-a", 0, true)) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := backlogOf(t, 1000, pocketmq.ClusterConfig{})
				h := startHanging(t, c, pocketmq.ConsumerConfig{})
				refuse(t, c)
				time.Sleep(time.Second)
				require.NoError(t, c.FullDisk("broker-a", 0, false))
				other := startBilling(t, c, pocketmq.ConsumerConfig{})
				time.Sleep(15 * time.Second)
				assert.ElementsMatch(t, rig.Numbers(1000), append(h.got.Bodies(), other.Bodies()...))
			})
		})
	}
}

func TestAnAcknowledgementIsRepeatedWhileTheBrokerIsBusy(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := backlogOf(t, 1000, pocketmq.ClusterConfig{})
		c.Inject(pocketmq.Fault{Code: protocol.CodeBatchAck, Times: 3, Err: protocol.Errorf(protocol.SystemBusy, "busy")})
		got := startBilling(t, c, pocketmq.ConsumerConfig{})
		time.Sleep(2 * time.Minute)
		assert.Equal(t, rig.Numbers(1000), got.Bodies())
	})
}

// startFast starts a member whose one worker takes 10 µs per message, and returns with its window open.
func startFast(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, got *rig.Inbox) *pocketmq.Consumer {
	cfg.Group, cfg.Subscriptions, cfg.Concurrency = "billing", rig.All("orders"), 1
	cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
		got.Put("", msgs)
		time.Sleep(10 * time.Microsecond)
		return nil
	}
	co := rig.Consumer(t, c, cfg)
	for status := co.Status(); status.Received < 300 || status.Received-status.Consumed < 120; status = co.Status() {
		require.Less(t, status.Received, int64(2000))
		time.Sleep(100 * time.Microsecond)
	}
	return co
}

func TestANewFilterAppliesToPrefetchedMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, got := backlogOf(t, 2000, pocketmq.ClusterConfig{}), new(rig.Inbox)
		co := startFast(t, c, pocketmq.ConsumerConfig{Pop: true}, got)
		require.NoError(t, co.Subscribe(t.Context(), "orders", pocketmq.Tags("none")))
		before := len(got.Bodies())
		time.Sleep(2 * time.Minute)
		assert.LessOrEqual(t, len(got.Bodies())-before, 1)
	})
}

func TestAChangeToPullsRepeatsNoPrefetchedMessage(t *testing.T) {
	t.Parallel()
	for members := 1; members <= 2; members++ {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, got := backlogOf(t, 4000, pocketmq.ClusterConfig{}), new(rig.Inbox)
				require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "billing", "orders", pocketmq.ConsumeMode{Pop: true}))
				for range members {
					startFast(t, c, pocketmq.ConsumerConfig{BrokerAssignment: true}, got)
				}
				require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "billing", "orders", pocketmq.ConsumeMode{}))
				time.Sleep(time.Second)
				assert.Len(t, slices.Compact(got.Bodies()), 4000)
				assert.Len(t, got.Bodies(), 4000)
			})
		})
	}
}

func TestAnUnsubscribeThatTimesOutHandsBackTheRunningMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, cfg := backlogOf(t, 1000, pocketmq.ClusterConfig{}), pocketmq.ConsumerConfig{MaxReconsume: pocketmq.NoRetries}
		h := startHanging(t, c, cfg)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, h.Unsubscribe(ctx, "orders"), pocketmq.ErrHandlersRunning)
		other := startBilling(t, c, cfg)
		time.Sleep(time.Second)
		assert.Len(t, other.Bodies(), 700)
	})
}

func TestBatchesOfOtherQueuesDoNotWaitForABusyWorker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for id := range 4 {
			require.NoError(t, rig.ErrorOf(p.SendTo(t.Context(), rig.Queue("orders", "broker-a", id), rig.Text("orders", "%d", id))))
		}
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Pop: true, Concurrency: 1, BatchSize: 4,
			Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error { <-ctx.Done(); return ctx.Err() }})
		time.Sleep(time.Millisecond)
		other := startBilling(t, c, pocketmq.ConsumerConfig{})
		time.Sleep(149 * time.Millisecond)
		require.Len(t, other.Bodies(), 3)
		assert.Zero(t, other.Arrivals()[0].Msg.ReconsumeTimes)
	})
}

func TestShutdownRepeatsARefusedAcknowledgement(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := backlogOf(t, 1, pocketmq.ClusterConfig{})
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Pop: true,
			Handler: func(context.Context, []*pocketmq.MessageExt) error { time.Sleep(time.Second); return nil }})
		time.Sleep(time.Millisecond)
		c.Inject(pocketmq.Fault{Code: protocol.CodeAckMessage, Times: 1, Err: protocol.Errorf(protocol.SystemBusy, "busy")})
		require.NoError(t, co.Shutdown(t.Context()))
		other := startBilling(t, c, pocketmq.ConsumerConfig{})
		time.Sleep(2 * time.Minute)
		assert.Empty(t, other.Bodies())
	})
}
