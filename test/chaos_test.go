package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func runChaos(t *testing.T, setting string, cfg pocketmq.ClusterConfig) *pocketmq.Cluster {
	if cfg.Topics == nil {
		cfg.Topics = map[string]int{"orders": 4}
	}
	c := rig.Run(t, cfg)
	mqtest.Chaos(t, c, setting)
	return c
}

// chaosKinds lists the injected faults as "kind number", sorted.
func chaosKinds(c *pocketmq.Cluster) (list []string) {
	for _, f := range c.Chaos().Faults {
		list = append(list, fmt.Sprint(f.Kind, " ", f.Number))
	}
	slices.Sort(list)
	return list
}

func billing(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig) *rig.Inbox {
	got := new(rig.Inbox)
	cfg.Group, cfg.Subscriptions, cfg.Handler = "billing", rig.All("orders"), got.Handler("")
	rig.Consumer(t, c, cfg)
	return got
}

func publishNumbers(t *testing.T, c *pocketmq.Cluster, n int) {
	var msgs []*pocketmq.Message
	for _, body := range rig.Numbers(n) {
		msgs = append(msgs, rig.Text("orders", "%s", body))
	}
	mqtest.Publish(t, c, msgs...)
}

func TestChaosRepeatsItsFaultsAndAddsUnderTwoSeconds(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := runChaos(t, "off", pocketmq.ClusterConfig{Transport: over})
		distinct := make(map[string]bool)
		for seed := range 10 {
			mqtest.Chaos(t, c, strconv.Itoa(seed))
			var runs [2][]string
			for i := range runs {
				require.NoError(t, c.Reset(t.Context()))
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Handler: new(rig.Inbox).Handler("")})
				began := time.Now()
				publishNumbers(t, c, 3)
				mqtest.WaitConsumed(t, c, "billing")
				assert.Less(t, time.Since(began), 2*time.Second)
				runs[i] = chaosKinds(c)
				require.NoError(t, co.Close())
			}
			assert.Len(t, runs[0], map[bool]int{false: 6, true: 3}[seed%5 == 0])
			assert.Equal(t, runs[0], runs[1])
			distinct[fmt.Sprint(runs[0])] = true
		}
		assert.Greater(t, len(distinct), 5)
	})
}

func TestChaosDeliversTheDuplicateAfterTheOriginalToAnotherMember(t *testing.T) {
	for _, cfg := range []pocketmq.ConsumerConfig{{}, {Pop: true}} {
		t.Run(fmt.Sprint("pop=", cfg.Pop), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := runChaos(t, "1:duplicate,rebalance", pocketmq.ClusterConfig{})
				var mu sync.Mutex
				var steps []string
				note := func(step string) {
					mu.Lock()
					defer mu.Unlock()
					steps = append(steps, step)
				}
				for _, member := range []string{"a", "b"} {
					cfg.Group, cfg.Subscriptions = "billing", rig.All("orders")
					cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error {
						note(member)
						time.Sleep(100 * time.Millisecond)
						note(".")
						return nil
					}
					rig.Consumer(t, c, cfg)
				}
				time.Sleep(time.Second)
				publishNumbers(t, c, 1)
				mqtest.WaitConsumed(t, c, "billing")
				synctest.Wait()
				want := []string{"a.b.", "b.a."}
				if cfg.Pop { // any member may pop it
					want = append(want, "a.a.", "b.b.")
				}
				assert.Contains(t, want, strings.Join(steps, ""), chaosKinds(c))
			})
		})
	}
}

func TestChaosFailsOneSendOfThree(t *testing.T) {
	for kind, want := range map[string]struct {
		err    error
		stored int
	}{
		"busy": {&protocol.Error{Code: protocol.SystemBusy}, 2}, "lost-response": {pocketmq.ErrUnknownOutcome, 3},
		"disconnect": {pocketmq.ErrUnknownOutcome, 2}, "restart": {pocketmq.ErrUnknownOutcome, 2},
	} {
		t.Run(kind, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				var events rig.EventLog
				c := runChaos(t, "1:"+kind, pocketmq.ClusterConfig{Transport: over, OnEvent: events.Add})
				before, p := c.Broker("broker-a", 0), rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
				var failed []string
				for n := 1; n <= 3; n++ {
					if _, err := p.Send(t.Context(), rig.Text("orders", "x")); err != nil {
						assert.ErrorIs(t, err, want.err)
						failed = append(failed, fmt.Sprint(kind, " ", n))
					}
					time.Sleep(time.Second)
				}
				require.Len(t, failed, 1)
				assert.Equal(t, failed, chaosKinds(c))
				assert.Equal(t, c.Chaos().Faults, rig.EventsOf[pocketmq.ChaosInjected](&events))
				assert.Len(t, listed(t, c, "orders"), want.stored)
				assert.Equal(t, kind == "restart", before != c.Broker("broker-a", 0))
			})
		})
	}
}

func TestChaosFailsAMessageOnceEvenIfTheApplicationBuildsItAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := runChaos(t, "1", pocketmq.ClusterConfig{})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
		for n := range 3 {
			_, err := p.Send(t.Context(), rig.Text("orders", "%d", n))
			require.Error(t, err)
			assert.NotErrorIs(t, err, &protocol.Error{Code: protocol.SystemBusy}, "some clients would not retry")
			_, err = p.Send(t.Context(), rig.Text("orders", "%d", n))
			require.NoError(t, err)
		}
	})
}

func TestChaosLetsALaterMessagePassASlowQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for _, pop := range []bool{false, true} {
			c := runChaos(t, "1:slow-queue", pocketmq.ClusterConfig{})
			publishNumbers(t, c, 3)
			time.Sleep(time.Minute) // the hold begins with a group's first read
			got := billing(t, c, pocketmq.ConsumerConfig{Pop: pop})
			time.Sleep(250 * time.Millisecond)
			assert.Len(t, got.Bodies(), 2)
			mqtest.WaitConsumed(t, c, "billing")
			assert.Equal(t, rig.Numbers(3)[c.Chaos().Faults[0].Number-1], string(got.Arrivals()[2].Msg.Body))
		}
	})
}

func TestChaosRebalanceRepeatsMessagesInFlight(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for _, assigned := range []bool{false, true} {
			c := runChaos(t, "1:rebalance", pocketmq.ClusterConfig{})
			var calls atomic.Int64
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: "billing", Subscriptions: rig.All("orders"), BrokerAssignment: assigned,
				Handler: func(context.Context, []*pocketmq.MessageExt) error {
					time.Sleep(50 * time.Millisecond)
					calls.Add(1)
					return nil
				},
			})
			publishNumbers(t, c, 3)
			mqtest.WaitConsumed(t, c, "billing")
			assert.Greater(t, calls.Load(), int64(3))
			assert.Len(t, co.Assignment(), 4)
		}
	})
}

func TestChaosChecksTheFirstTransactionTwiceBeforeItsResult(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := runChaos(t, "1:early-check,duplicate", pocketmq.ClusterConfig{Transport: over})
		got := billing(t, c, pocketmq.ConsumerConfig{})
		var checks atomic.Int64
		cfg := pocketmq.ProducerConfig{CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			checks.Add(1)
			return pocketmq.TransactionUnknown, nil
		}}
		rig.Producer(t, c, cfg)
		p := rig.Producer(t, c, cfg)
		synctest.Wait()
		for i, state := range []pocketmq.TransactionState{pocketmq.TransactionRollback, pocketmq.TransactionCommit} {
			_, err := p.SendInTransaction(t.Context(), rig.Text("orders", "%d", i), func(context.Context) (pocketmq.TransactionState, error) {
				assert.EqualValues(t, 2, checks.Load())
				return state, nil
			})
			require.NoError(t, err)
		}
		mqtest.WaitConsumed(t, c, "billing")
		assert.Equal(t, []string{"1", "1"}, got.Bodies(), "the first message that enters the topic")
	})
}

func TestChaosCopiesAreNotListedAsRetriesOrDeadLetters(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for _, cfg := range []pocketmq.ConsumerConfig{{}, {Pop: true}, {Orderly: true}} {
			c := runChaos(t, "1:duplicate,lost-response", pocketmq.ClusterConfig{})
			cfg.Group, cfg.Subscriptions, cfg.MaxReconsume = "billing", rig.All("orders"), 1
			cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return errors.New("bad order") }
			rig.Consumer(t, c, cfg)
			publishNumbers(t, c, 3)
			time.Sleep(2 * time.Second)
			if !cfg.Pop && !cfg.Orderly {
				assert.Len(t, mqtest.Scheduled(t, c), 3)
			}
			mqtest.FastForward(t, c, time.Hour)
			mqtest.WaitConsumed(t, c, "billing")
			assert.Len(t, mqtest.DeadLetters(t, c, "billing"), 3)
		}
	})
}

func TestChaosKeepsDelaysAndRecallsExact(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for seed := range 6 {
			c := runChaos(t, strconv.Itoa(seed), pocketmq.ClusterConfig{})
			got, p := billing(t, c, pocketmq.ConsumerConfig{}), rig.Producer(t, c, pocketmq.ProducerConfig{})
			res, err := p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("recalled"), Delay: time.Minute})
			require.NoError(t, err)
			_, err = p.Recall(t.Context(), "orders", res.RecallHandle)
			require.NoError(t, err)
			mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("due"), DelayLevel: 16})
			mqtest.FastForward(t, c, 29*time.Minute)
			assert.Len(t, mqtest.Scheduled(t, c), 1)
			assert.Empty(t, got.Bodies())
			mqtest.FastForward(t, c, time.Minute)
			mqtest.WaitConsumed(t, c, "billing")
			assert.Equal(t, []string{"due"}, listed(t, c, "orders"))
			if seed%5 == 0 {
				assert.Equal(t, []string{"due"}, got.Bodies())
			} else {
				assert.Equal(t, []string{"due", "due"}, got.Bodies()[:2])
			}
		}
	})
}

func TestChaosWithAccessControlANamespaceAndALightQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := runChaos(t, "1", pocketmq.ClusterConfig{ACL: &acl.Config{}, Topics: map[string]int{"dev%orders": 2, "mail": 1}})
		got := billing(t, c, pocketmq.ConsumerConfig{Namespace: "dev", Credentials: c.Credentials()})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: "dev", Credentials: c.Credentials()})
		for _, body := range rig.Numbers(10) {
			_, err := p.Send(t.Context(), rig.Text("orders", "%s", body))
			require.NoError(t, err)
		}
		mqtest.WaitConsumed(t, c, "dev%billing")
		assert.Subset(t, got.Bodies(), rig.Numbers(10))
		assert.Greater(t, len(got.Bodies()), 10)
		assert.Equal(t, rig.Numbers(10), listed(t, c, "dev%orders"))

		mqtest.Publish(t, c, &pocketmq.Message{Topic: "mail", Body: []byte("x"), LightQueues: []string{"%LMQ%ann"}})
		assert.Len(t, listed(t, c, "mail"), 1)
	})
}

func TestChaosDuplicatesTheFirstMessageAfterAFullDiskAndADeletion(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := runChaos(t, "1:duplicate", pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}})
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("orders", "refused"))
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.Empty(t, c.Chaos().Faults)
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		time.Sleep(20 * time.Second)
		for range 2 {
			publishNumbers(t, c, 1)
			assert.Len(t, rig.QueueContent(t, c, rig.Queue("orders", "broker-a", 0)), 2)
			require.NoError(t, c.Admin().DeleteTopic(t.Context(), "orders"))
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "orders", ReadQueues: 1}))
		}
	})
}

func TestChaosEndsAfter1000MessagesOfATopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := runChaos(t, "1", pocketmq.ClusterConfig{})
		publishNumbers(t, c, 1000)
		faults := chaosKinds(c)
		assert.Len(t, faults, 6*4, "a duplicate and three failed sends in each range")
		publishNumbers(t, c, 1000)
		assert.Equal(t, faults, chaosKinds(c))
		assert.Len(t, listed(t, c, "orders"), 2000)
	})
}

func TestChaosReportsANamedFaultThatItLeavesOut(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		oneway := func(_ *pocketmq.Cluster, p *pocketmq.Producer) {
			require.NoError(t, p.SendOneway(t.Context(), rig.Text("audit", "x")))
		}
		for _, tc := range []struct {
			kind, why string
			slaves    int
			prepare   func(*pocketmq.Cluster, *pocketmq.Producer)
		}{
			{"restart", "it has slaves", 1, func(*pocketmq.Cluster, *pocketmq.Producer) {}},
			{"restart", "queue locks", 0, func(c *pocketmq.Cluster, _ *pocketmq.Producer) { billing(t, c, pocketmq.ConsumerConfig{Orderly: true}) }},
			{"restart", "one-way", 0, oneway},
			{"disconnect", "one-way", 0, oneway},
			{"busy", "faults of its own", 0, func(c *pocketmq.Cluster, _ *pocketmq.Producer) { c.Inject(pocketmq.Fault{Topic: "orders"}) }},
		} {
			c := runChaos(t, "1:"+tc.kind, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: tc.slaves}}})
			p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
			tc.prepare(c, p)
			for n := range 3 {
				_, err := p.Send(t.Context(), rig.Text("orders", "%d", n))
				require.NoError(t, err)
			}
			require.Len(t, c.Chaos().Faults, 1)
			assert.Contains(t, c.Chaos().Faults[0].Text, tc.why)
		}
	})
}

func TestChaosIsRefusedWithADirectory(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir()})
		assert.ErrorIs(t, c.SetChaos(t.Context(), "1"), pocketmq.ErrNotSupported)
		assert.ErrorIs(t, c.SetChaos(t.Context(), "one"), pocketmq.ErrInvalidConfig)
		assert.NoError(t, c.SetChaos(t.Context(), "off"))
		assert.Equal(t, pocketmq.ChaosStatus{Setting: "off"}, c.Chaos())
	})
}
