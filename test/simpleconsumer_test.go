package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// receiveFor returns what co receives within d, without acknowledging it.
func receiveFor(t testing.TB, co *pocketmq.SimpleConsumer, d time.Duration) (got []*pocketmq.ReceivedMessage) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for {
		msgs, err := co.Receive(ctx, 32, 0)
		if err != nil {
			require.ErrorIs(t, err, context.DeadlineExceeded)
			return got
		}
		got = append(got, msgs...)
	}
}

func receivedBodies(msgs []*pocketmq.ReceivedMessage) []string {
	var bodies []string
	for _, m := range msgs {
		bodies = append(bodies, string(m.Body))
	}
	slices.Sort(bodies)
	return bodies
}

func sendCounted(t testing.TB, p *pocketmq.Producer, n int) {
	t.Helper()
	for i := range n {
		_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
		require.NoError(t, err)
	}
}

func TestSimpleConsumersShareQueuesAndAcknowledgeOnce(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}, Transport: over})
		var got rig.Inbox
		var wg sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		for i := range 5 {
			co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{})
			wg.Go(func() {
				for m, err := range co.Messages(ctx) {
					if err != nil {
						assert.ErrorIs(t, err, context.DeadlineExceeded)
						return
					}
					got.Put(fmt.Sprint(i), []*pocketmq.MessageExt{m.MessageExt})
					time.Sleep(time.Second)
					assert.NoError(t, co.Ack(ctx, m))
				}
			})
		}
		began := time.Now()
		sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 20)
		wg.Wait()
		assert.Equal(t, rig.Numbers(20), got.Bodies())
		assert.Less(t, got.Arrivals()[19].At.Sub(began), 4*time.Second, "five members work on two queues")
	})
}

func TestAReceivedMessageReturnsAfterItsInvisibleDuration(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}, Transport: over})
		co, other := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{}), rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{})
		sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 4)
		began := time.Now()
		msgs := receiveFor(t, co, time.Second)
		require.Len(t, msgs, 4)
		expired, extended := msgs[0], msgs[1]
		before := *extended
		require.NoError(t, co.ChangeInvisibleDuration(t.Context(), extended, time.Hour))
		assert.ErrorIs(t, co.Ack(t.Context(), &before), pocketmq.ErrInvalidReceipt, "a replaced receipt")

		again, err := other.Receive(t.Context(), 32, time.Hour)
		require.NoError(t, err)
		assert.Equal(t, time.Minute, time.Since(began))
		assert.Equal(t, 1, again[0].ReconsumeTimes)
		again = append(again, receiveFor(t, other, time.Second)...)
		assert.Equal(t, receivedBodies([]*pocketmq.ReceivedMessage{msgs[0], msgs[2], msgs[3]}), receivedBodies(again))

		assert.ErrorIs(t, co.Ack(t.Context(), expired, extended), pocketmq.ErrInvalidReceipt, "only the expired one fails")
		for i, m := range again {
			receipt, err := protocol.ParseReceipt(m.Receipt.String())
			require.NoError(t, err)
			again[i] = &pocketmq.ReceivedMessage{MessageExt: &pocketmq.MessageExt{Message: pocketmq.Message{Topic: "T"}}, Receipt: receipt}
		}
		require.NoError(t, co.Ack(t.Context(), again...), "by another member, at two brokers")
		time.Sleep(time.Hour)
		assert.Empty(t, receiveFor(t, co, time.Minute))
	})
}

func TestSimpleConsumerRefusesBadInput(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		_, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", InvisibleDuration: 30})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{})
		_, err = co.Receive(t.Context(), 0, 0)
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		_, err = co.Receive(t.Context(), 1, -time.Second)
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		assert.ErrorIs(t, co.Ack(t.Context(), nil), pocketmq.ErrInvalidReceipt)
		assert.ErrorIs(t, co.Ack(t.Context(), &pocketmq.ReceivedMessage{MessageExt: new(pocketmq.MessageExt)}), pocketmq.ErrInvalidReceipt)

		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Perm: pocketmq.PermWrite}))
		_, err = co.Receive(t.Context(), 1, 0)
		assert.ErrorIs(t, err, pocketmq.ErrNoPermission)

		require.NoError(t, co.Unsubscribe(t.Context(), "T"))
		time.AfterFunc(time.Minute, func() { assert.NoError(t, co.Close()) })
		_, err = co.Receive(t.Context(), 1, 0)
		assert.ErrorIs(t, err, pocketmq.ErrClosed)
	})
}

func TestSimpleConsumerHonoursFromAndFilters(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func(tags ...string) {
			for _, tag := range tags {
				_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Tag: tag, Body: []byte(tag)})
				require.NoError(t, err)
			}
		}
		send("Aa", "Aa")
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{From: pocketmq.FromEnd, Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("Aa")}})
		send("BB", "x", "Aa") // "BB" has the hash of "Aa"
		msgs := receiveFor(t, co, time.Second)
		assert.Equal(t, []string{"Aa"}, receivedBodies(msgs))
		require.NoError(t, co.Ack(t.Context(), msgs...))

		require.NoError(t, co.Subscribe(t.Context(), "T", pocketmq.SQL("TAGS = 'BB' OR TAGS = 'y'")))
		send("x", "y")
		assert.Equal(t, []string{"y"}, receivedBodies(receiveFor(t, co, time.Minute-time.Second)))
	})
}

func TestAnOrderlySimpleConsumerWaitsForAcknowledgements(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Orderly: true})
		sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 3)
		var got []string
		began := time.Now()
		for m, err := range co.Messages(t.Context()) {
			require.NoError(t, err)
			if got = append(got, fmt.Sprintf("%s at %v", m.Body, time.Since(began))); len(got) == 4 {
				break
			}
			if len(got) != 2 {
				require.NoError(t, co.Ack(t.Context(), m))
			}
		}
		assert.Equal(t, []string{"0 at 0s", "1 at 0s", "1 at 1m0s", "2 at 1m0s"}, got)
	})
}

func TestAReceiptOutlivesAFailover(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Trio())
		co, p := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{}), rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute})
		sendCounted(t, p, 2)
		msgs := receiveFor(t, co, time.Second)
		require.NoError(t, c.Kill("broker-a", rig.MasterOf(c)))
		require.NoError(t, co.Ack(t.Context(), msgs[0]))
		_, err := p.Send(t.Context(), rig.Text("T", "new"))
		require.NoError(t, err)
		assert.Equal(t, []string{"new"}, receivedBodies(receiveFor(t, co, 5*time.Second)))
		assert.Equal(t, []string{"1"}, receivedBodies(receiveFor(t, co, 50*time.Second)))
	})
}

// slowListeners makes a broker accept requests for a second before it has started, and after it
// has begun to stop.
type slowListeners struct{ protocol.Transport }

type slowListener struct{ protocol.Listener }

func (s slowListeners) ListenBroker(ctx context.Context, l protocol.Listen, b protocol.Broker) (protocol.Listener, error) {
	listener, err := s.Transport.ListenBroker(ctx, l, b)
	time.Sleep(time.Second)
	return slowListener{listener}, err
}

func (l slowListener) Close() error {
	time.Sleep(time.Second)
	return l.Listener.Close()
}

func TestAnAckWaitsForABrokerThatStopsOrStarts(t *testing.T) {
	for name, after := range map[string]time.Duration{"stops": 100 * time.Millisecond, "starts": 1100 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Transport: slowListeners{remoting.NewTransport("127.0.0.1", pipenet.New())}})
				co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{})
				sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 1)
				msgs := receiveFor(t, co, time.Second)
				var restart sync.WaitGroup
				restart.Go(func() {
					assert.NoError(t, c.Kill("broker-a", 0))
					assert.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				})
				time.Sleep(after)
				assert.NoError(t, co.Ack(t.Context(), msgs...))
				restart.Wait()
				assert.Empty(t, receiveFor(t, co, time.Minute))
			})
		})
	}
}

func popConfig(handler func(context.Context, []*pocketmq.MessageExt) error) pocketmq.ConsumerConfig {
	return pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true, Handler: handler}
}

func TestAHungPopConsumerHoldsBackOnlyWhatItHandles(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 2}, Transport: over})
		cfg := popConfig(func(ctx context.Context, _ []*pocketmq.MessageExt) error { <-ctx.Done(); return ctx.Err() })
		cfg.Concurrency, cfg.ConsumeTimeout = 3, 2*time.Minute
		hung := rig.Consumer(t, c, cfg)
		assert.Equal(t, []pocketmq.MessageQueue{rig.Queue("T", "a", -1), rig.Queue("T", "b", -1)}, hung.Assignment())
		sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 50)
		synctest.Wait()
		require.Equal(t, 3, hung.Status().Running)

		var got rig.Inbox
		healthy := rig.Consumer(t, c, popConfig(got.Handler("healthy")))
		synctest.Wait()
		assert.Len(t, got.Bodies(), 47)
		time.Sleep(3 * time.Minute)
		assert.Equal(t, rig.Numbers(50), got.Bodies())
		assert.Equal(t, pocketmq.ConsumerStatus{Received: 50, Consumed: 50}, healthy.Status())
	})
}

func TestAPopConsumerRetriesLikeAPullingOne(t *testing.T) {
	t.Parallel()
	failure := errors.New("failure")
	for name, tc := range map[string]struct {
		err          error
		maxReconsume int
		groupMaximum int
		want         []time.Duration
	}{
		"own limit":   {err: failure, maxReconsume: 2, want: []time.Duration{0, 10 * time.Second, 40 * time.Second}},
		"group limit": {err: failure, groupMaximum: 1, want: []time.Duration{0, 10 * time.Second}},
		"RetryAfter":  {err: pocketmq.RetryAfter(failure, 1), maxReconsume: 1, want: []time.Duration{0, time.Second}},
		"DeadLetter":  {err: pocketmq.DeadLetter(failure), want: []time.Duration{0}},
		"panic":       {maxReconsume: pocketmq.NoRetries, want: []time.Duration{0}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				if tc.groupMaximum > 0 {
					require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", MaxReconsume: tc.groupMaximum}))
				}
				var got rig.Inbox
				cfg := popConfig(func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					got.Put("", msgs)
					if tc.err == nil {
						panic(failure)
					}
					return tc.err
				})
				cfg.MaxReconsume = tc.maxReconsume
				rig.Consumer(t, c, cfg)
				began := time.Now()
				sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 1)
				time.Sleep(10 * time.Minute)
				var times []time.Duration
				for i, a := range got.Arrivals() {
					times = append(times, a.At.Sub(began))
					assert.Equal(t, i, a.Msg.ReconsumeTimes)
				}
				assert.Equal(t, tc.want, times)
				dead := mqtest.DeadLetters(t, c, "G")
				require.Len(t, dead, 1)
				assert.Equal(t, "T", dead[0].Property("RETRY_TOPIC"))
				assert.Equal(t, len(tc.want), dead[0].ReconsumeTimes)
			})
		})
	}
}

func TestAPopConsumerPausesAndLeavesNothingHidden(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		var got rig.Inbox
		cfg := popConfig(func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			select {
			case <-time.After(time.Second):
				got.Put("", msgs)
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		cfg.Concurrency, cfg.BatchSize = 2, 2
		first := rig.Consumer(t, c, cfg)
		first.Pause(rig.Queue("T", "broker-a", 1))
		sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 20)
		time.Sleep(time.Minute)
		assert.Zero(t, first.Status().Received)
		first.Resume()
		time.Sleep(1500 * time.Millisecond)
		require.NoError(t, first.Shutdown(t.Context()))
		second := rig.Consumer(t, c, cfg)
		time.Sleep(1500 * time.Millisecond)
		require.NoError(t, second.Close())
		rig.Consumer(t, c, cfg)
		time.Sleep(20 * time.Second)
		assert.Equal(t, rig.Numbers(20), got.Bodies())
	})
}

func TestABrokerAssignsQueuesAndSwitchesTheMode(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 2}, Transport: over})
		var got rig.Inbox
		start := func(name string) *pocketmq.Consumer {
			return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", InstanceName: name, Subscriptions: rig.All("T"), BrokerAssignment: true, Handler: got.Handler(name)})
		}
		x, _, p := start("x"), start("y"), rig.Producer(t, c, pocketmq.ProducerConfig{})
		pulled := []pocketmq.MessageQueue{rig.Queue("T", "a", 0), rig.Queue("T", "a", 1)}
		for round, pop := range []bool{false, true, false} {
			require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: pop}))
			time.Sleep(time.Minute)
			if pop {
				assert.Equal(t, []pocketmq.MessageQueue{rig.Queue("T", "a", -1), rig.Queue("T", "b", -1)}, x.Assignment())
			} else {
				assert.Equal(t, pulled, x.Assignment())
			}
			for i := range 8 {
				_, err := p.Send(t.Context(), rig.Text("T", "%d", 8*round+i))
				require.NoError(t, err)
			}
			time.Sleep(time.Minute)
			assert.Equal(t, rig.Numbers(8*round+8), got.Bodies())
		}
	})
}

func TestPopSettingsThatCannotBeHonouredAreRefused(t *testing.T) {
	for name, change := range map[string]func(*pocketmq.ConsumerConfig){
		"Orderly":           func(c *pocketmq.ConsumerConfig) { c.Orderly, c.BrokerAssignment = true, true },
		"24h":               func(c *pocketmq.ConsumerConfig) { c.InvisibleDuration = 48 * time.Hour },
		"LightParent":       func(c *pocketmq.ConsumerConfig) { c.Subscriptions = rig.All("%LMQ%u") },
		"Broadcasting":      func(c *pocketmq.ConsumerConfig) { c.Model = pocketmq.Broadcasting },
		"InvisibleDuration": func(c *pocketmq.ConsumerConfig) { c.Pop, c.InvisibleDuration = false, time.Minute },
	} {
		cfg := popConfig(new(rig.Inbox).Handler(""))
		cfg.NameServers, cfg.Transport = []string{"ns:1"}, pocketmq.InMemory()
		change(&cfg)
		_, err := pocketmq.NewConsumer(cfg)
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig, name)
		assert.ErrorContains(t, err, name)
	}
}

func TestExpiredDeliveriesCountTowardsMaxReconsume(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var got rig.Inbox
		cfg := popConfig(func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			got.Put("", msgs)
			time.Sleep(70 * time.Second)
			return nil
		})
		cfg.MaxReconsume, cfg.ConsumeTimeout = 2, time.Minute
		rig.Consumer(t, c, cfg)
		mqtest.Publish(t, c, rig.Text("T", "slow"))
		time.Sleep(10 * time.Minute)
		assert.Len(t, got.Bodies(), 3)
		dead := mqtest.DeadLetters(t, c, "G")
		require.Len(t, dead, 1)
		assert.Equal(t, 3, dead[0].ReconsumeTimes)
		assert.Contains(t, dead[0].LastError(), "ConsumeTimeout")
	})
}

func TestPopConsumersReadLightQueuesLikePullingOnes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Subscriptions: rig.All("%LMQ%u"), LightParent: "T"})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "push", Subscriptions: rig.All("%LMQ%u"), LightParent: "T", Pop: true, MaxReconsume: 1, Handler: func(context.Context, []*pocketmq.MessageExt) error {
			return errors.New("failure")
		}})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", LightQueues: []string{"%LMQ%u"}, Body: []byte("m")})
		msgs := receiveFor(t, co, time.Second)
		require.Len(t, msgs, 1)
		assert.Equal(t, "T", msgs[0].Topic)
		assert.Equal(t, rig.Queue("%LMQ%u", "broker-a", 0), msgs[0].Queue)
		require.NoError(t, co.Ack(t.Context(), msgs...))
		assert.Empty(t, receiveFor(t, co, 2*time.Minute))
		assert.Equal(t, []string{"m"}, messageBodies(mqtest.DeadLetters(t, c, "push")))

		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("%LMQ%u", "m"))
		assert.ErrorContains(t, err, "Message.LightQueues")
	})
}

func TestAGroupKeepsItsModeWhenABrokerIsAdded(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("b"), Topics: map[string]int{"T": 2}})
		require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: true}))
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "a"}))
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), BrokerAssignment: true, Handler: new(rig.Inbox).Handler("")})
		assert.Equal(t, []pocketmq.MessageQueue{rig.Queue("T", "a", -1), rig.Queue("T", "b", -1)}, co.Assignment())
	})
}
