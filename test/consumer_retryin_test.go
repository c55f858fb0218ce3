package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var litePush = way{name: "push on lite topics", push: true, pop: true, orderly: true}

// waitRig is group G on topic T with one worker. Message "0" fails with RetryIn until it has had `failures`.
type waitRig struct {
	t        *testing.T
	cfg      pocketmq.ClusterConfig
	c        *pocketmq.Cluster
	co       *pocketmq.Consumer
	way      way
	wait     time.Duration
	failures int
	limit    int
	failing  func() // runs before the handler returns a failure
	calls    rig.Inbox
}

func eachWaitingWay(t *testing.T, groups []pocketmq.BrokerGroup, f func(*testing.T, *waitRig)) {
	for _, w := range append(slices.Clip(pushWays), litePush) {
		t.Run(w.name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := &waitRig{t: t, way: w, wait: 47 * time.Second, failures: 1}
				r.cfg = pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}, Groups: groups}
				r.c = rig.Run(t, r.cfg)
				f(t, r)
			})
		})
	}
}

func (r *waitRig) start() {
	r.co = rig.Consumer(r.t, r.c, pocketmq.ConsumerConfig{
		Group: "G", Subscriptions: rig.All("T"), Concurrency: 1, Pop: r.way.pop, Orderly: r.way.orderly, LiteTopics: r.way == litePush, MaxReconsume: r.limit,
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			r.calls.Put("", []*pocketmq.MessageExt{m})
			if string(m.Body) == "0" && m.ReconsumeTimes < r.failures {
				if r.failing != nil {
					r.failing()
				}
				return pocketmq.RetryIn(fmt.Errorf("failure %d", m.ReconsumeTimes+1), r.wait)
			}
			return nil
		}),
	})
}

// begin sends "0" and "1", and lets "0" fail.
func (r *waitRig) begin() {
	r.start()
	for i := range 2 {
		mqtest.Publish(r.t, r.c, &pocketmq.Message{Topic: "T", LiteTopic: "name", Body: fmt.Append(nil, i)})
	}
	time.Sleep(2 * time.Second)
}

// requireRetried waits for the retries, and checks their times and order.
func (r *waitRig) requireRetried(wait time.Duration) {
	time.Sleep(time.Duration(r.failures)*wait + 5*time.Second)
	var order []string
	var previous time.Time
	for _, a := range r.calls.Arrivals() {
		order = append(order, string(a.Msg.Body))
		if string(a.Msg.Body) == "0" {
			if !previous.IsZero() {
				assert.WithinRange(r.t, a.At, previous.Add(wait), previous.Add(wait+time.Second))
			}
			previous = a.At
		}
	}
	at := 1
	if r.way.orderly {
		at = r.failures + 1
	}
	assert.Equal(r.t, slices.Insert(slices.Repeat([]string{"0"}, r.failures+1), at, "1"), order)
	mqtest.WaitConsumed(r.t, r.c, "G")
}

func TestRetryInComesOnTime(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(*waitRig){
		"undisturbed": func(*waitRig) {},
		"two new consumers": func(r *waitRig) {
			for range 2 {
				require.NoError(r.t, r.co.Shutdown(r.t.Context()))
				r.start()
				time.Sleep(time.Second)
			}
		},
		"restart": func(r *waitRig) {
			require.NoError(r.t, r.c.Shutdown(r.t.Context()))
			time.Sleep(5 * time.Second)
			r.c = rig.Run(r.t, r.cfg)
			r.start()
		},
		"power failure of the whole program": func(r *waitRig) {
			require.NoError(r.t, r.c.PowerOff("broker-a", 0))
			require.NoError(r.t, r.c.Close())
			r.c = rig.Run(r.t, r.cfg)
			r.start()
		},
		"restored backup": func(r *waitRig) {
			time.Sleep(5 * time.Second) // a commit
			r.cfg.Dir = r.t.TempDir()
			require.NoError(r.t, r.c.Backup(r.t.Context(), r.cfg.Dir))
			rig.Stop(r.t, r.c)
			r.c = rig.Run(r.t, r.cfg)
			r.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachWaitingWay(t, nil, func(t *testing.T, r *waitRig) {
				r.failures = 2
				r.begin()
				if name == "power failure of the whole program" {
					time.Sleep(15 * time.Second) // the offset of a pulled message is saved
				}
				event(r)
				r.requireRetried(r.wait)
			})
		})
	}
}

func TestRetryInSurvivesAFailover(t *testing.T) {
	t.Parallel()
	eachWaitingWay(t, rig.Trio(), func(t *testing.T, r *waitRig) {
		r.wait = 100 * time.Second
		r.begin()
		time.Sleep(15 * time.Second)
		require.NoError(t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
		r.requireRetried(r.wait)
	})
}

func TestRetryInKeepsItsTimeWhileTheBrokerCannotStoreIt(t *testing.T) {
	t.Parallel()
	for name, outage := range map[string]func(c *pocketmq.Cluster, begins bool) error{
		"full disk": func(c *pocketmq.Cluster, begins bool) error { return c.FullDisk("broker-a", 0, begins) },
		"no master": func(c *pocketmq.Cluster, begins bool) error {
			if begins {
				return c.Kill("broker-a", 0)
			}
			return c.Restart(context.Background(), "broker-a", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachWaitingWay(t, nil, func(t *testing.T, r *waitRig) {
				r.wait, r.failing = 5*time.Minute, func() { assert.NoError(t, outage(r.c, true)) }
				mqtest.Publish(t, r.c, liteMessage("name", 0))
				r.start()
				time.Sleep(map[string]time.Duration{"full disk": 3 * time.Second, "no master": 8 * time.Second}[name])
				require.NoError(t, outage(r.c, false))
				time.Sleep(r.wait)
				calls := r.calls.Arrivals()
				require.Len(t, calls, 2)
				assert.WithinRange(t, calls[1].At, calls[0].At.Add(r.wait), calls[0].At.Add(r.wait+time.Second))
			})
		})
	}
}

func TestRetryInClampsItsWait(t *testing.T) {
	t.Parallel()
	assert.NoError(t, pocketmq.RetryIn(nil, time.Hour))
	assert.EqualError(t, pocketmq.RetryIn(rig.ErrTrial, 100*time.Hour), rig.ErrTrial.Error()+" (retry in 24h0m0s)")
	eachWaitingWay(t, nil, func(t *testing.T, r *waitRig) {
		r.wait = -time.Hour
		r.begin()
		assert.Len(t, r.calls.Arrivals(), 3)
	})
}

func TestFastForwardShortensRetryIn(t *testing.T) {
	t.Parallel()
	eachWaitingWay(t, nil, func(t *testing.T, r *waitRig) {
		r.wait, r.failures = 20*time.Hour, 2
		r.begin()
		before := len(r.calls.Arrivals())
		for hours, calls := range []int{before, 4} {
			stalled, err := r.c.FastForwardAndReport(t.Context(), time.Duration(19+3*hours)*time.Hour)
			require.NoError(t, err)
			assert.Empty(t, stalled)
			time.Sleep(time.Second)
			assert.Len(t, r.calls.Arrivals(), calls)
		}
	})
}

func TestRetryInOutlastsFailedSendBacks(t *testing.T) {
	t.Parallel()
	for name, codes := range map[string][]protocol.Code{
		"a send replaces it": {protocol.CodeConsumerSendMsgBack},
		"it is repeated":     {protocol.CodeConsumerSendMsgBack, protocol.CodeSendMessage},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := &waitRig{t: t, way: pushPull, wait: 47 * time.Second, failures: 1}
				r.c = rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				mqtest.Publish(t, r.c, rig.Text("T", "0"), rig.Text("T", "1"))
				for _, code := range codes {
					r.c.Inject(pocketmq.Fault{Code: code, Times: 3, Err: pocketmq.ErrBrokerBusy})
				}
				r.start()
				r.requireRetried(r.wait)
			})
		})
	}
}

func TestADeadLetterHasItsAttemptsAndLastError(t *testing.T) {
	t.Parallel()
	eachWaitingWay(t, nil, func(t *testing.T, r *waitRig) {
		r.wait, r.failures, r.limit = 3*time.Second, 100, 4
		r.begin()
		time.Sleep(2 * time.Second)
		require.NoError(t, r.co.Shutdown(t.Context())) // the next consumer continues the count
		r.start()
		mqtest.WaitConsumed(t, r.c, "G")
		dead := mqtest.DeadLetters(t, r.c, "G")
		require.Len(t, dead, 1)
		assert.Equal(t, []any{5, "failure 5", "name"}, []any{dead[0].ReconsumeTimes, dead[0].LastError(), dead[0].LiteTopic})
		assert.Len(t, r.calls.Arrivals(), 6)
	})
}

func TestSimpleConsumerMakesADeadLetter(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		co, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Orderly: true})
		require.NoError(t, err)
		mqtest.Publish(t, c, rig.Text("T", "bad"), rig.Text("T", "good"))
		receive := func() *pocketmq.ReceivedMessage {
			msgs, err := co.Receive(ctx, 1, time.Second)
			require.NoError(t, err)
			return msgs[0]
		}
		expired, again := receive(), receive()
		require.ErrorIs(t, co.DeadLetter(ctx, expired, rig.ErrTrial), pocketmq.ErrInvalidReceipt)
		require.NoError(t, co.DeadLetter(ctx, again, rig.ErrTrial))
		assert.Equal(t, "good", string(receive().Body))
		dead := mqtest.DeadLetters(t, c, "G")
		require.Len(t, dead, 1)
		assert.Equal(t, []any{"bad", 2, rig.ErrTrial.Error()}, []any{string(dead[0].Body), dead[0].ReconsumeTimes, dead[0].LastError()})
	})
}

func TestSimpleConsumerShutdownLetsAnAckFinish(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		co, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		mqtest.Publish(t, c, rig.Text("T", "0"))
		msgs, err := co.Receive(ctx, 1, 0)
		require.NoError(t, err)
		c.Inject(pocketmq.Fault{Code: protocol.CodeAckMessage, Delay: time.Second})
		acked, received := make(chan error), make(chan error)
		go func() { acked <- co.Ack(ctx, msgs...) }()
		go func() { received <- rig.ErrorOf(co.Receive(ctx, 1, 0)) }()
		synctest.Wait()
		require.NoError(t, co.Shutdown(ctx))
		assert.NoError(t, <-acked)
		assert.ErrorIs(t, <-received, pocketmq.ErrClosed)
		assert.ErrorIs(t, co.Ack(ctx, msgs...), pocketmq.ErrClosed)
	})
}

func TestAPopRetryHasTheLastError(t *testing.T) {
	t.Parallel()
	for name, between := range map[string]func(*testing.T, *pocketmq.Cluster){
		"nothing": func(*testing.T, *pocketmq.Cluster) {},
		"restarts": func(t *testing.T, c *pocketmq.Cluster) {
			for id := range int64(3) {
				require.NoError(t, c.Broker("broker-a", id).Close())
				require.NoError(t, c.Restart(t.Context(), "broker-a", id))
				rig.AwaitGroup(t, c)
			}
		},
		"failover": func(t *testing.T, c *pocketmq.Cluster) { require.NoError(t, c.Kill("broker-a", rig.MasterOf(c))) },
	} {
		for _, orderly := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", orderly), func(t *testing.T) {
				rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
					c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Transport: over, Topics: map[string]int{"T": 1}, Groups: rig.Trio()})
					seen := make(chan string, 8)
					cfg := pocketmq.ConsumerConfig{Group: "g", Pop: true, Orderly: orderly, Subscriptions: rig.All("T"),
						Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
							seen <- msgs[0].LastError()
							return pocketmq.RetryIn(fmt.Errorf("failure %d", msgs[0].ReconsumeTimes), 5*time.Minute)
						}}
					first := rig.Consumer(t, c, cfg)
					sendBodies(t, c, "a")
					assert.Empty(t, <-seen)
					time.Sleep(time.Second)
					between(t, c)
					assert.Contains(t, <-seen, "failure 0")
					time.Sleep(time.Second)
					require.NoError(t, first.Close())
					cfg.Pop = false
					rig.Consumer(t, c, cfg)
					assert.Contains(t, <-seen, "failure 1", "a pull gets it too")
				})
			})
		}
	}
}
