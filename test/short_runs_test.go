package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// shortRun is a program that runs for 2 s, and then stays stopped for two hours.
func shortRun(t *testing.T, cfg pocketmq.ClusterConfig, begin func(*pocketmq.Cluster), end func(*pocketmq.Cluster)) {
	c := rig.Run(t, cfg)
	if begin != nil {
		begin(c)
	}
	time.Sleep(2 * time.Second)
	if end != nil {
		end(c)
	}
	require.NoError(t, c.Shutdown(t.Context()))
	time.Sleep(2 * time.Hour)
}

// transacting starts a producer whose checks commit. With leaveOpen it sends one undecided transaction.
func transacting(t *testing.T, c *pocketmq.Cluster, leaveOpen bool) {
	commit := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		return pocketmq.TransactionCommit, nil
	}
	undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "P", CheckTransaction: commit})
	if leaveOpen {
		require.NoError(t, rig.ErrorOf(p.SendInTransaction(t.Context(), rig.Text("T", "0"), undecided)))
	}
}

func TestShortRunsDoTheirOverdueWork(t *testing.T) {
	t.Parallel()
	type step = func(*testing.T, *pocketmq.Cluster)
	for name, tc := range map[string]struct {
		cfg               pocketmq.ClusterConfig
		first, next, then step
	}{
		"transaction check": {
			first: func(t *testing.T, c *pocketmq.Cluster) { transacting(t, c, true) },
			next:  func(t *testing.T, c *pocketmq.Cluster) { transacting(t, c, false) },
			then:  func(t *testing.T, c *pocketmq.Cluster) { assert.Len(t, mqtest.Messages(t, c, "T"), 1) },
		},
		"timer and delay level": {
			first: func(t *testing.T, c *pocketmq.Cluster) {
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("0"), Delay: time.Hour}, &pocketmq.Message{Topic: "T", Body: []byte("1"), DelayLevel: 16})
			},
			then: func(t *testing.T, c *pocketmq.Cluster) { assert.Len(t, mqtest.Messages(t, c, "T"), 2) },
		},
		"retention of a topic": {
			cfg:   pocketmq.ClusterConfig{TopicRetention: map[string]time.Duration{"T": 90 * time.Minute}},
			first: func(t *testing.T, c *pocketmq.Cluster) { mqtest.Publish(t, c, rig.Text("T", "0")) },
			then:  func(t *testing.T, c *pocketmq.Cluster) { assert.Empty(t, mqtest.Messages(t, c, "T")) },
		},
		"compaction": {
			cfg: pocketmq.ClusterConfig{CompactedTopics: map[string]int{"table": 1}},
			first: func(t *testing.T, c *pocketmq.Cluster) {
				for i := range 5 {
					mqtest.Publish(t, c, &pocketmq.Message{Topic: "table", Keys: []string{"k"}, Body: fmt.Append(nil, i)})
				}
			},
			then: func(t *testing.T, c *pocketmq.Cluster) { assert.Len(t, mqtest.Messages(t, c, "table"), 1) },
		},
		"expiry of a lite topic": {
			first: func(t *testing.T, c *pocketmq.Cluster) {
				update := pocketmq.TopicConfig{Name: "sessions", ReadQueues: 1, MessageType: pocketmq.MessageTypeLite, LiteExpiration: time.Hour}
				require.NoError(t, c.Admin().CreateTopic(t.Context(), update))
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "sessions", LiteTopic: "old", Body: []byte("0")})
			},
			then: func(t *testing.T, c *pocketmq.Cluster) {
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("sessions"), LiteTopics: true, Handler: in.Handler("")})
				time.Sleep(time.Second)
				assert.Empty(t, in.Arrivals())
			},
		},
		"dead letter of POP": {
			first: func(t *testing.T, c *pocketmq.Cluster) {
				require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", MaxReconsume: pocketmq.NoRetries}))
				co, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
				require.NoError(t, err)
				mqtest.Publish(t, c, rig.Text("T", "0"))
				require.NoError(t, rig.ErrorOf(co.Receive(t.Context(), 1, 0)))
			},
			then: func(t *testing.T, c *pocketmq.Cluster) { assert.Len(t, mqtest.DeadLetters(t, c, "G"), 1) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := tc.cfg
				cfg.Dir, cfg.Topics = t.TempDir(), map[string]int{"T": 1}
				on := func(f step) func(*pocketmq.Cluster) {
					if f == nil {
						return nil
					}
					return func(c *pocketmq.Cluster) { f(t, c) }
				}
				shortRun(t, cfg, on(tc.first), nil)
				shortRun(t, cfg, on(tc.next), on(tc.then))
			})
		})
	}
}

// Each bubble begins at the same time, so the second one has a clock that was set back by a day.
func TestWhatIsScheduledAfterTheClockWasSetBackIsOnTime(t *testing.T) {
	t.Parallel()
	cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "U": 1}}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(24 * time.Hour)
		shortRun(t, cfg, func(c *pocketmq.Cluster) { mqtest.Publish(t, c, rig.Text("U", "ahead")) }, nil)
	})
	synctest.Test(t, func(t *testing.T) {
		c, began := rig.Run(t, cfg), time.Now()
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: in.Handler("")})
		transacting(t, c, true)
		for _, wait := range []time.Duration{29 * time.Minute, 31 * time.Minute} {
			mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("level"), DelayLevel: 16})
			time.Sleep(wait)
		}
		var after []time.Duration
		for _, a := range in.Arrivals() {
			after = append(after, a.At.Sub(began).Round(time.Minute))
		}
		assert.Equal(t, []time.Duration{time.Minute, 30 * time.Minute, 59 * time.Minute}, after)
	})
}

func TestAPopThatFailsAtTheBrokerUsesUpNoAttempt(t *testing.T) {
	t.Parallel()
	for _, orderly := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: rig.Trio()})
			require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "G", MaxReconsume: pocketmq.NoRetries}))
			co, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Orderly: orderly})
			require.NoError(t, err)
			receive := func(patience time.Duration) (got []*pocketmq.ReceivedMessage) {
				limited, cancel := context.WithTimeout(ctx, patience)
				defer cancel()
				if got, _ = co.Receive(limited, 32, 0); len(got) > 0 {
					require.NoError(t, co.Ack(ctx, got...))
				}
				return got
			}
			mqtest.Publish(t, c, rig.Text("T", "earlier"))
			require.Len(t, receive(time.Second), 1)
			for i := range 10 {
				mqtest.Publish(t, c, rig.Text("T", "%d", i))
			}
			master := c.Master("broker-a").ID()
			slaves := []int64{(master + 1) % 3, (master + 2) % 3}
			for _, id := range slaves {
				require.NoError(t, c.Kill("broker-a", id))
			}
			require.Empty(t, receive(2*time.Minute))
			for _, id := range slaves {
				require.NoError(t, c.Restart(ctx, "broker-a", id))
			}
			got := receive(2 * time.Minute)
			require.Len(t, got, 10)
			assert.Zero(t, got[0].ReconsumeTimes)
			assert.Empty(t, mqtest.DeadLetters(t, c, "G"))
		})
	}
}
