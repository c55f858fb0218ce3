package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var errFails = errors.New("the handler fails")

// failingHandler records every message under the given name, and fails those for which verdict has an error.
func failingHandler(b *rig.Inbox, who string, verdict func(m *pocketmq.MessageExt) error) func(context.Context, []*pocketmq.MessageExt) error {
	return func(_ context.Context, msgs []*pocketmq.MessageExt) error {
		b.Put(who, msgs)
		for _, m := range msgs {
			if err := verdict(m); err != nil {
				return err
			}
		}
		return nil
	}
}

// arrivalsOf returns the arrivals of one body.
func arrivalsOf(b *rig.Inbox, body string) []rig.Arrival {
	var out []rig.Arrival
	for _, a := range b.Arrivals() {
		if string(a.Msg.Body) == body {
			out = append(out, a)
		}
	}
	return out
}

func TestFailedMessageIsRedeliveredAtEachLevelAndThenDeadLettered(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: failingHandler(&in, "c", func(m *pocketmq.MessageExt) error {
			switch {
			case string(m.Body) != "bad":
				return nil
			case m.ReconsumeTimes%2 == 1:
				panic("a panic is a failure")
			}
			return errFails
		})})
		m := rig.Text("T", "bad")
		m.Tag, m.Keys, m.Flag, m.Properties = "tag", []string{"k1", "k2"}, 7, map[string]string{"p": "v"}
		id := rig.SendNow(t, p, m)
		rig.SendNow(t, p, rig.Text("T", "good"))
		sent := time.Now()
		time.Sleep(6 * time.Hour) // all levels together are 4 h 46 min
		synctest.Wait()

		var want []time.Duration
		at := time.Duration(0)
		want = append(want, at)
		for _, level := range pocketmq.DefaultTimings().DelayLevels[2:] { // 10 s, 30 s, 1 min ... 2 h
			at += level
			want = append(want, at)
		}
		var got []time.Duration
		for i, a := range arrivalsOf(&in, "bad") {
			got = append(got, a.At.Sub(sent))
			assert.Equal(t, i, a.Msg.ReconsumeTimes)
			assert.Equal(t, "T", a.Msg.Topic)
			assert.Equal(t, id, a.Msg.MsgID)
			assert.Equal(t, "tag", a.Msg.Tag)
			assert.Equal(t, []string{"k1", "k2"}, a.Msg.Keys)
			assert.Equal(t, int32(7), a.Msg.Flag)
			assert.Equal(t, map[string]string{"p": "v"}, a.Msg.Properties)
			assert.Zero(t, a.Msg.DelayLevel)
			if i > 0 {
				assert.Equal(t, "%RETRY%g", a.Msg.Queue.Topic)
			}
		}
		assert.Equal(t, want, got, "1 + 16 attempts")
		assert.Len(t, arrivalsOf(&in, "good"), 1)
		assert.Equal(t, pocketmq.ConsumerStatus{Received: 18, Consumed: 1, Failed: 17, SentBack: 17}, co.Status())

		letters := rig.QueueContent(t, c, rig.Queue("%DLQ%g", "broker-a", 0))
		require.Len(t, letters, 1, "exactly one copy")
		assert.Equal(t, rig.Stored{Body: "bad", Key: "k1", ID: id}, letters[0])
		g, _ := c.Broker("broker-a", 0).Group("g")
		for _, l := range g.Queues {
			assert.Zero(t, l.Lag, "%v", l.Queue)
		}
		for _, q := range co.Assignment() {
			assert.Equal(t, "T", q.Topic)
		}
	})
}

func TestADeadLetterIsReadableAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), MaxReconsume: 1,
			Handler: failingHandler(&in, "c", func(*pocketmq.MessageExt) error { return pocketmq.RetryAfter(errFails, 18) })})
		m := rig.Text("T", "x")
		m.Keys = []string{"k"}
		id := rig.SendNow(t, p, m)
		time.Sleep(2*time.Hour - 1)
		synctest.Wait()
		assert.Len(t, in.Arrivals(), 1, "2 h are level 18")
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		assert.Len(t, in.Arrivals(), 2)
		assert.Equal(t, []rig.Stored{{Body: "x", Key: "k", ID: id}}, rig.QueueContent(t, c, rig.Queue("%DLQ%g", "broker-a", 0)))
		time.Sleep(3 * time.Hour) // the last level is 2 h
		assert.Len(t, in.Arrivals(), 2)
		assert.Len(t, rig.QueueContent(t, c, rig.Queue("%DLQ%g", "broker-a", 0)), 1)
	})
}

func TestHandlerErrorsControlRetries(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		err   error
		max   int
		again []time.Duration // after the first attempt
		dead  bool
	}{
		"a level":                     {pocketmq.RetryAfter(errFails, 2), 0, []time.Duration{5 * time.Second, 10 * time.Second, 15 * time.Second}, false},
		"a level above the last":      {pocketmq.RetryAfter(errFails, 99), 1, []time.Duration{2 * time.Hour}, true},
		"a level of 0":                {pocketmq.RetryAfter(errFails, 0), 1, []time.Duration{10 * time.Second}, true},
		"a dead letter":               {pocketmq.DeadLetter(errFails), 0, nil, true},
		"no retries":                  {errFails, pocketmq.NoRetries, nil, true},
		"all of the batch is done":    {pocketmq.Done(1, errFails), 0, nil, false},
		"none done, a dead letter":    {pocketmq.Done(0, pocketmq.DeadLetter(errFails)), 0, nil, true},
		"none done, no error at all":  {pocketmq.Done(0, nil), 1, []time.Duration{10 * time.Second}, true},
		"two retries, then a letter":  {errFails, 2, []time.Duration{10 * time.Second, 40 * time.Second}, true},
		"a panic is an error":         {nil, 1, []time.Duration{10 * time.Second}, true},
		"a letter outweighs a level":  {pocketmq.RetryAfter(pocketmq.DeadLetter(errFails), 1), 0, nil, true},
		"wrapped by the user's error": {fmt.Errorf("order 7: %w", pocketmq.RetryAfter(errFails, 1)), 1, []time.Duration{time.Second}, true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), MaxReconsume: tc.max,
					Handler: failingHandler(&in, "c", func(*pocketmq.MessageExt) error {
						if tc.err == nil {
							panic("a bug")
						}
						return tc.err
					})})
				rig.SendNow(t, p, rig.Text("T", "x"))
				sent := time.Now()
				last := time.Duration(0)
				if n := len(tc.again); n > 0 {
					last = tc.again[n-1]
				}
				time.Sleep(last)
				synctest.Wait()
				var got []time.Duration
				for _, a := range in.Arrivals()[1:] {
					got = append(got, a.At.Sub(sent))
				}
				assert.Equal(t, tc.again, got)
				want := 0
				if tc.dead {
					want = 1
				}
				g, err := c.Admin().TopicStats(t.Context(), "%DLQ%g")
				if err != nil {
					assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
				}
				assert.EqualValues(t, want, g[rig.Queue("%DLQ%g", "broker-a", 0)].MaxOffset)
				if tc.dead || len(tc.again) == 0 {
					time.Sleep(3 * time.Hour) // the last level is 2 h
					assert.Len(t, in.Arrivals(), 1+len(tc.again), "nothing is redelivered")
				}
			})
		})
	}
}

func TestTheFirstMessagesOfABatchMayBeDone(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 8 {
			rig.SendNow(t, p, rig.Text("T", "%d", i))
		}
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), BatchSize: 8, From: pocketmq.FromFirstOffset,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				in.Put("c", msgs)
				if msgs[0].ReconsumeTimes == 0 {
					return pocketmq.Done(5, errFails)
				}
				return nil
			}})
		time.Sleep(time.Minute)
		for i := range 8 {
			want := 1
			if i >= 5 {
				want = 2
			}
			assert.Len(t, arrivalsOf(&in, fmt.Sprint(i)), want, "message %d", i)
		}
		assert.Equal(t, pocketmq.ConsumerStatus{Received: 11, Consumed: 8, Failed: 3, SentBack: 3}, co.Status())
	})
}

func TestOffsetPassesAFailedMessageOnlyWhenABrokerHasIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		q := rig.Queue("T", "broker-a", 0)
		back := c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Group: "g", Err: errFails})
		send := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Topic: "%RETRY%g", Err: errFails})
		fails := func(m *pocketmq.MessageExt) error {
			if string(m.Body) == "3" {
				return errFails
			}
			return nil
		}
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: failingHandler(&in, "1", fails)})
		for i := range 10 {
			_, err := p.SendTo(t.Context(), q, rig.Text("T", "%d", i))
			require.NoError(t, err)
		}
		time.Sleep(21 * time.Second)
		synctest.Wait()
		require.Len(t, arrivalsOf(&in, "3"), 5, "here again, every 5 s")
		for i, a := range arrivalsOf(&in, "3") {
			assert.Equal(t, i, a.Msg.ReconsumeTimes)
		}
		assert.Len(t, arrivalsOf(&in, "9"), 1, "the others continue")
		assert.Equal(t, 5, back.Hits())
		assert.Equal(t, 10, send.Hits(), "both brokers each time")
		assert.Equal(t, int64(3), committed(t, c, "g", q))
		require.NoError(t, co.Close())
		assert.Equal(t, int64(3), committed(t, c, "g", q))

		in2 := rig.Inbox{}
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: failingHandler(&in2, "2", fails)})
		time.Sleep(10 * time.Second)
		assert.NotEmpty(t, arrivalsOf(&in2, "3"), "after the restart it is there")
		assert.Equal(t, int64(3), committed(t, c, "g", q))
		n := len(arrivalsOf(&in2, "3"))
		time.Sleep(time.Second) // between two attempts, so that none meets only one of the faults
		back.Remove()
		send.Remove()
		time.Sleep(16 * time.Second) // the next attempt here, and 10 s for the broker's
		synctest.Wait()
		assert.Equal(t, int64(10), committed(t, c, "g", q))
		got := arrivalsOf(&in2, "3")
		require.Greater(t, len(got), n)
		assert.Equal(t, "%RETRY%g", got[len(got)-1].Msg.Queue.Topic)
	})
}

func TestSendReplacesAFailedSendBack(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]pocketmq.Fault{
		"refused":      {Err: errFails},
		"never called": {Drop: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				fault.Code = protocol.CodeConsumerSendMsgBack
				back := c.Inject(fault)
				var in rig.Inbox
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), MaxReconsume: 2,
					Handler: failingHandler(&in, "c", func(*pocketmq.MessageExt) error { return errFails })})
				send := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, From: co.ClientID()})
				m := rig.Text("T", "x")
				m.Keys = []string{"k"}
				id := rig.SendNow(t, p, m)
				time.Sleep(time.Hour)
				synctest.Wait()
				require.Len(t, in.Arrivals(), 3)
				for i, a := range in.Arrivals() {
					assert.Equal(t, i, a.Msg.ReconsumeTimes)
					assert.Equal(t, "T", a.Msg.Topic)
					assert.Equal(t, id, a.Msg.MsgID)
					assert.Equal(t, []string{"k"}, a.Msg.Keys)
				}
				assert.Equal(t, []rig.Stored{{Body: "x", Key: "k", ID: id}}, rig.QueueContent(t, c, rig.Queue("%DLQ%g", "broker-a", 0)))
				assert.Equal(t, 3, back.Hits())
				assert.Equal(t, 3, send.Hits(), "over the consumer's own connection")
				assert.Equal(t, int64(1), committed(t, c, "g", rig.Queue("T", "broker-a", 0)))
			})
		})
	}
}

func TestSendThatReplacesASendBackCreatesADeadLetterAtOnce(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		err error
		max int
	}{
		"DeadLetter":                {pocketmq.DeadLetter(errFails), 0},
		"DeadLetter with a maximum": {pocketmq.DeadLetter(errFails), 5},
		"NoRetries":                 {errFails, pocketmq.NoRetries},
	} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s killed=%v", name, killed), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
					p := rig.Producer(t, c, pocketmq.ProducerConfig{})
					if !killed {
						c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: errFails})
					}
					var in rig.Inbox
					rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), MaxReconsume: tc.max,
						Handler: failingHandler(&in, "c", func(m *pocketmq.MessageExt) error {
							if killed && m.ReconsumeTimes == 0 {
								time.Sleep(time.Millisecond) // virtual time advances only after the producer has its response
								// A consumer that saw the new route would give up the queue, and leave the message to its broker.
								c.Inject(pocketmq.Fault{Code: protocol.CodeGetRoute, Topic: "T", Delay: time.Second})
								if err := c.Kill("broker-a", 0); err != nil {
									return err
								}
							}
							return tc.err
						})})
					res, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "x"))
					require.NoError(t, err)
					time.Sleep(3 * time.Hour) // the last level is 2 h
					synctest.Wait()
					assert.Len(t, in.Arrivals(), 1, "no further attempt")
					var letters []rig.Stored
					for _, broker := range []string{"broker-a", "broker-b"} {
						if !killed || broker == "broker-b" {
							letters = append(letters, lettersAt(t, c, broker)...)
						}
					}
					assert.Equal(t, []rig.Stored{{Body: "x", ID: res.MsgID}}, letters, "exactly one copy")
				})
			})
		}
	}
}

// lettersAt returns the dead letters of group g at one broker, none when it has no
// such topic.
func lettersAt(t testing.TB, c *pocketmq.Cluster, broker string) []rig.Stored {
	t.Helper()
	route, err := c.Admin().Route(t.Context(), "%DLQ%g")
	require.NoError(t, err)
	for _, q := range route.Queues {
		if q.BrokerName == broker {
			return rig.QueueContent(t, c, rig.Queue("%DLQ%g", broker, 0))
		}
	}
	return nil
}

func TestFailedMessageMayBeRedeliveredTwiceWhenTheResponseIsLost(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, DropReply: true, Times: 1})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: failingHandler(&in, "c", func(m *pocketmq.MessageExt) error {
			if m.ReconsumeTimes == 0 {
				return errFails
			}
			return nil
		})})
		id := rig.SendNow(t, p, rig.Text("T", "x"))
		time.Sleep(time.Hour)
		synctest.Wait()
		require.Len(t, in.Arrivals(), 3, "one copy by the send-back, one by the send after it")
		for _, a := range in.Arrivals() {
			assert.Equal(t, id, a.Msg.MsgID, "handlers can tell")
		}
	})
}

func TestRetriesSurviveTheirBrokerAndTheirConsumer(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(t *testing.T, c *pocketmq.Cluster, co *pocketmq.Consumer){
		"the broker is killed": func(t *testing.T, c *pocketmq.Cluster, _ *pocketmq.Consumer) {
			require.NoError(t, c.Kill("broker-a", 0))
			time.Sleep(3 * time.Second)
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		},
		"the broker is restarted after its time": func(t *testing.T, c *pocketmq.Cluster, _ *pocketmq.Consumer) {
			require.NoError(t, c.Kill("broker-a", 0))
			time.Sleep(time.Minute)
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		},
		"the consumer vanishes": func(t *testing.T, c *pocketmq.Cluster, co *pocketmq.Consumer) {
			rig.Links(t, c).Drop(co.ClientID(), "*")
		},
		"the consumer is closed": func(t *testing.T, _ *pocketmq.Cluster, co *pocketmq.Consumer) {
			require.NoError(t, co.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				var in rig.Inbox
				handler := func(who string) func(context.Context, []*pocketmq.MessageExt) error {
					return failingHandler(&in, who, func(m *pocketmq.MessageExt) error {
						if m.ReconsumeTimes == 0 {
							return errFails
						}
						return nil
					})
				}
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: handler("first")})
				for i := range 20 {
					rig.SendNow(t, p, rig.Text("T", "%d", i))
				}
				synctest.Wait()
				require.EqualValues(t, 20, co.Status().SentBack)
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: handler("second")})
				time.Sleep(6 * time.Second) // the offsets are committed
				end(t, c, co)
				time.Sleep(5 * time.Minute)
				synctest.Wait()
				again := make(map[string]bool)
				for _, a := range in.Arrivals() {
					if a.Msg.ReconsumeTimes > 0 {
						again[string(a.Msg.Body)] = true
					}
				}
				assert.Len(t, again, 20, "none is lost")
				rig.Links(t, c).HealAll()
			})
		})
	}
}

func TestAMessageIsSentBackWhenItsHandlerTakesTooLong(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in rig.Inbox
		release := make(chan struct{})
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			in.Put("c", msgs)
			if msgs[0].ReconsumeTimes == 0 {
				<-release
			}
			return nil
		}})
		rig.SendNow(t, p, rig.Text("T", "x"))
		sent := time.Now()
		time.Sleep(15*time.Minute + 10*time.Second)
		synctest.Wait()
		require.Len(t, in.Arrivals(), 2)
		assert.Equal(t, 15*time.Minute+10*time.Second, in.Arrivals()[1].At.Sub(sent))
		assert.Equal(t, 1, in.Arrivals()[1].Msg.ReconsumeTimes)
		assert.Equal(t, int64(1), committed(t, c, "g", rig.Queue("T", "broker-a", 0)))
		close(release)
		time.Sleep(time.Hour)
		assert.Len(t, in.Arrivals(), 2)
		assert.Equal(t, pocketmq.ConsumerStatus{Received: 2, Consumed: 1, Failed: 1, SentBack: 1}, co.Status())
	})
}

func TestRetryQueuesAreInNoAssignment(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		var calls sync.Map
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 2}, OnEvent: events.Add})
		var consumers []*pocketmq.Consumer
		for range 3 {
			consumers = append(consumers, rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: nothing,
				Strategy: queueWatcher(func(q pocketmq.MessageQueue) { calls.Store(q.Topic, true) })}))
		}
		time.Sleep(time.Minute)
		n := 0
		for _, co := range consumers {
			for _, q := range co.Assignment() {
				assert.Equal(t, "T", q.Topic)
				n++
			}
		}
		assert.Equal(t, 4, n)
		for _, e := range rig.EventsOf[pocketmq.Rebalanced](&events) {
			assert.Equal(t, "T", e.Topic)
		}
		calls.Range(func(topic, _ any) bool {
			assert.Equal(t, "T", topic, "strategies share what was subscribed to")
			return true
		})
	})
}

// queueWatcher allocates as strategy does and records the queues that it is called with.
type queueWatcher func(q pocketmq.MessageQueue)

func (w queueWatcher) Name() string { return "WATCHER" }

func (w queueWatcher) Allocate(group, self string, queues []pocketmq.MessageQueue, members []string) ([]pocketmq.MessageQueue, error) {
	for _, q := range queues {
		w(q)
	}
	return strategy(func() {}).Allocate(group, self, queues, members)
}

func TestAFailingMessageHasOnePendingCopyAfterEachShutdown(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in rig.Inbox
		var fails atomic.Int64
		for i := range 4 {
			rig.SendNow(t, p, rig.Text("T", "%d", i))
		}
		q, retry := rig.Queue("T", "broker-a", 0), rig.Queue("%RETRY%g", "broker-a", 0)
		for cycle := range 5 {
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset,
				Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					in.Put("c", msgs)
					time.Sleep(300 * time.Millisecond)
					if string(msgs[0].Body) == "0" {
						fails.Add(1)
						return errFails
					}
					return nil
				}})
			time.Sleep(100 * time.Millisecond)
			require.NoError(t, co.Shutdown(t.Context()))
			time.Sleep(time.Hour)
			assert.EqualValues(t, cycle+1, fails.Load())
			assert.EqualValues(t, 4, committed(t, c, "g", q))
			assert.Len(t, rig.QueueContent(t, c, retry), cycle+1)
			assert.EqualValues(t, cycle, max(committed(t, c, "g", retry), 0), "one is pending")
		}
		for i := 1; i < 4; i++ {
			assert.Len(t, arrivalsOf(&in, fmt.Sprint(i)), 1, "finished messages are not redelivered")
		}
	})
}

func TestGroupSettingsLimitTheRetries(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "two", MaxReconsume: 2}))
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "own", MaxReconsume: 2}))
		var two, own rig.Inbox
		fails := func(*pocketmq.MessageExt) error { return errFails }
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "two", Subscriptions: rig.All("T"), Handler: failingHandler(&two, "c", fails)})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "own", Subscriptions: rig.All("T"), Handler: failingHandler(&own, "c", fails), MaxReconsume: 4})
		rig.SendNow(t, p, rig.Text("T", "x"))
		time.Sleep(3 * time.Hour) // the last level is 2 h
		synctest.Wait()
		assert.Len(t, two.Arrivals(), 3)
		assert.Len(t, own.Arrivals(), 5, "a consumer's own maximum outweighs that of the group")
	})
}

// Members join, leave and vanish, links and brokers fail, handlers fail, and so
// do send-backs: each message is consumed in the end, or is a dead letter.
func TestNoFailedMessageIsLostInChurn(t *testing.T) {
	t.Parallel()
	for round := range rig.Rounds(3) {
		t.Run(fmt.Sprint("round ", round), func(t *testing.T) {
			seed := testenv.Seed(t)
			rig.Bubble(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 0))
				var timings pocketmq.Timings
				timings.DelayLevels = []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 5 * time.Second, 8 * time.Second}
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b", "broker-c"), Topics: map[string]int{"T": 4}, Dir: t.TempDir(), Timings: timings})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				var mu sync.Mutex
				consumed := make(map[string]int)
				handler := func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
					mu.Lock()
					defer mu.Unlock()
					for i, m := range msgs {
						switch fate := rnd.IntN(100); {
						case fate < 20:
							return pocketmq.Done(i, errFails)
						case fate < 22:
							return pocketmq.Done(i, pocketmq.DeadLetter(errFails))
						case fate < 25:
							return pocketmq.Done(i, pocketmq.RetryAfter(errFails, 1))
						}
						consumed[string(m.Body)]++
					}
					return nil
				}
				join := func() *pocketmq.Consumer {
					mu.Lock()
					batch := 1 + rnd.IntN(4)
					mu.Unlock()
					return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: handler, BatchSize: batch, MaxReconsume: 3})
				}
				members := []*pocketmq.Consumer{join(), join()}
				total := 0
				for range 40 {
					for range 25 {
						if _, err := p.Send(t.Context(), rig.Text("T", "%d", total)); err == nil {
							total++
						}
					}
					mu.Lock()
					what, who, broker := rnd.IntN(8), rnd.IntN(len(members)), []string{"broker-a", "broker-b", "broker-c"}[rnd.IntN(3)]
					wait := time.Duration(rnd.IntN(4000)) * time.Millisecond
					mu.Unlock()
					switch what {
					case 0:
						if len(members) < 5 {
							members = append(members, join())
						}
					case 1:
						if len(members) > 1 {
							assert.NoError(t, members[who].Close())
							members = append(members[:who], members[who+1:]...)
						}
					case 2:
						if len(members) > 1 {
							assert.NoError(t, members[who].Shutdown(t.Context()))
							members = append(members[:who], members[who+1:]...)
						}
					case 3:
						c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Times: 20, Err: errFails})
					case 4:
						c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Times: 3, DropReply: true})
						c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Topic: "%RETRY%g", Times: 20, Err: errFails})
					case 5:
						require.NoError(t, c.Kill(broker, 0))
						time.Sleep(wait)
						require.NoError(t, c.Restart(t.Context(), broker, 0))
					case 6:
						rig.Links(t, c).Cut(members[who].ClientID(), broker+"/0")
						time.Sleep(wait)
						rig.Links(t, c).HealAll()
					}
					time.Sleep(wait)
				}
				time.Sleep(10 * time.Minute)
				synctest.Wait()
				dead := make(map[string]bool)
				for _, g := range []string{"broker-a", "broker-b", "broker-c"} {
					stats, err := c.Admin().TopicStats(t.Context(), "%DLQ%g")
					require.NoError(t, err)
					if _, ok := stats[rig.Queue("%DLQ%g", g, 0)]; !ok {
						continue
					}
					for _, s := range rig.QueueContent(t, c, rig.Queue("%DLQ%g", g, 0)) {
						dead[s.Body] = true
					}
				}
				mu.Lock()
				defer mu.Unlock()
				require.Positive(t, total)
				assert.NotEmpty(t, dead)
				for n := range total {
					body := fmt.Sprint(n)
					assert.True(t, consumed[body] > 0 || dead[body], "message %s of %d is lost", body, total)
				}
				lags, err := c.Admin().Lag(t.Context(), "g")
				require.NoError(t, err)
				for _, l := range lags {
					assert.Zero(t, l.Lag, "%v", l.Queue)
				}
			})
		})
	}
}

// BenchmarkFailing is how many messages a second a consumer fails once, sends back, and gets again.
func BenchmarkFailing(b *testing.B) {
	for _, batch := range []int{1, 32} {
		b.Run(fmt.Sprintf("batch=%d", batch), func(b *testing.B) {
			cfg := pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}}
			cfg.Timings.DelayLevels = []time.Duration{time.Millisecond}
			c := rig.Run(b, cfg)
			p := rig.Producer(b, c, pocketmq.ProducerConfig{})
			for i := 0; i < b.N; i += 100 {
				ms := make([]*pocketmq.Message, min(100, b.N-i))
				for j := range ms {
					ms[j] = &pocketmq.Message{Topic: "T", Body: benchBody(128)}
				}
				_, err := p.SendBatch(context.Background(), ms)
				require.NoError(b, err)
			}
			count := newCounter()
			b.ReportAllocs()
			b.ResetTimer()
			rig.Consumer(b, c, pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, Subscriptions: rig.All("T"), BatchSize: batch, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				if msgs[0].ReconsumeTimes == 0 {
					return errFails
				}
				count.add(len(msgs))
				return nil
			}})
			count.wait(int64(b.N))
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msgs/s")
		})
	}
}

func TestEachMessageFailsOnlyItsMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, BatchSize: 3}
		cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if string(m.Body) == "1" {
				return pocketmq.DeadLetter(assert.AnError)
			}
			in.Put("c", []*pocketmq.MessageExt{m})
			return nil
		})
		_, err := c.StartConsumer(t.Context(), cfg)
		require.ErrorContains(t, err, "EachMessage handles one message")
		cfg.BatchSize = 0
		rig.Consumer(t, c, cfg)
		mqtest.WaitConsumed(t, c, "g")
		assert.Equal(t, []string{"0", "2"}, in.Bodies())
		assert.Len(t, mqtest.DeadLetters(t, c, "g"), 1)

		cfg.Handler = pocketmq.EachMessage(nil)
		_, err = c.StartConsumer(t.Context(), cfg)
		require.ErrorContains(t, err, "Handler is nil")
	})
}
