package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var (
	trialQueue = pocketmq.MessageQueue{Topic: "T", BrokerName: "broker-a"}
	trialTopic = map[string]pocketmq.Filter{"T": {}}
)

// inTrial runs f as a subtest with a trial of its own.
func inTrial(t *testing.T, name string, w way, f func(*testing.T, *trial)) {
	t.Run(name, func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "U": 1}})
			r := &trial{t: t, c: c, way: w, tries: map[string][]int{}}
			defer r.close()
			f(t, r)
		})
	})
}

// failFirst leaves the group stopped after "a" has failed once and the others have succeeded.
func (r *trial) failFirst(others ...string) {
	r.start(failOn("a"))
	r.send(append([]string{"a"}, others...)...)
	time.Sleep(time.Second)
	r.close()
}

func TestRewindAfterPopReadsEveryMessage(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"Pull", "Seek", "Assign"} {
		for from := range int64(2) {
			inTrial(t, fmt.Sprint(how, from), pushPop, func(t *testing.T, r *trial) {
				r.failFirst("b", "c")
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				cfg := pocketmq.PullConsumerConfig{Group: "G", Subscriptions: trialTopic}
				if how == "Assign" {
					cfg.Subscriptions = nil
				}
				co, err := r.c.StartPullConsumer(ctx, cfg)
				require.NoError(t, err)
				switch how {
				case "Pull":
					got, err := co.Pull(ctx, trialQueue, from, 32)
					require.NoError(t, err)
					assert.Len(t, got.Messages, int(3-from))
					return
				case "Assign":
					require.NoError(t, co.Assign(ctx, trialQueue))
				}
				require.NoError(t, co.Seek(ctx, trialQueue, from))
				msgs, err := co.Poll(ctx)
				require.NoError(t, err)
				assert.Len(t, msgs, int(3-from))
			})
		}
	}
}

func TestPolledConsumersStartWithoutAccessToTheRetryTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, ACL: &acl.Config{Accounts: []acl.Account{{
			AccessKey: "useruser", SecretKey: acl.NewSecret("secretsecret"),
			Topics: map[string]acl.Perm{"T": acl.Sub, "%RETRY%*": acl.Deny}, Groups: map[string]acl.Perm{"G": acl.Sub, "H": acl.Sub},
		}}}})
		mqtest.Publish(t, c, rig.Text("T", "a"))
		user := acl.NewCredentials("useruser", "secretsecret")
		simple, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: trialTopic, Credentials: user})
		require.NoError(t, err)
		_, err = simple.Receive(t.Context(), 1, 0)
		require.NoError(t, err)
		polled, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "H", Subscriptions: trialTopic, Credentials: user})
		require.NoError(t, err)
		_, err = polled.Poll(t.Context())
		require.NoError(t, err)
	})
}

func TestRetryOfAnotherTopicIsLeftToItsSubscribers(t *testing.T) {
	t.Parallel()
	for _, w := range []way{simplePlain, byPoll} {
		inTrial(t, w.name, pushPull, func(t *testing.T, r *trial) {
			r.failFirst()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			subs := map[string]pocketmq.Filter{"U": {}}
			if w.pop {
				co := rig.SimpleConsumer(t, r.c, pocketmq.SimpleConsumerConfig{Subscriptions: subs})
				msgs, _ := co.Receive(ctx, 1, 0)
				assert.Empty(t, msgs)
				require.NoError(t, co.Close())
			} else {
				co, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: subs})
				require.NoError(t, err)
				msgs, _ := co.Poll(ctx)
				assert.Empty(t, msgs)
				require.NoError(t, co.Close())
			}
			r.start(succeedAtOnce)
			r.expect(45*time.Second, map[string][]int{"a": {0, 1}})
		})
	}
}

func TestOrderlyBatchChargesOnlyItsFirstUnfinishedMessage(t *testing.T) {
	t.Parallel()
	for _, w := range []way{orderlyPull, orderlyPop} {
		inTrial(t, w.name, w, func(t *testing.T, r *trial) {
			r.send("a", "b", "c")
			rig.Consumer(t, r.c, pocketmq.ConsumerConfig{
				Group: "G", Subscriptions: trialTopic, Orderly: true, Pop: w.pop, BatchSize: 3, MaxReconsume: 2,
				Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
					return failOn("a")(ctx, string(msgs[0].Body))
				},
			})
			r.expect(30*time.Second, nil, r.failed("a"))
		})
	}
}

func TestLateAckAfterPopRepeatsNothing(t *testing.T) {
	t.Parallel()
	inTrial(t, "pulls", simplePlain, func(t *testing.T, r *trial) {
		r.send("a", "b", "c", "d", "e", "f", "g", "h")
		simple := rig.SimpleConsumer(t, r.c, pocketmq.SimpleConsumerConfig{Subscriptions: trialTopic})
		msgs, err := simple.Receive(t.Context(), 8, time.Hour)
		require.NoError(t, err)
		require.NoError(t, simple.Ack(t.Context(), msgs[4:7]...))
		require.NoError(t, simple.Unsubscribe(t.Context(), "T"))
		got := make(chan string, 8)
		rig.Consumer(t, r.c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: trialTopic, MaxCached: 2, PullBatchSize: 1,
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				got <- string(msgs[0].Body)
				return succeedAfter(20*time.Second)(ctx, "")
			},
		})
		bodies := []string{<-got, <-got} // the pulls have begun
		require.NoError(t, simple.Ack(t.Context(), msgs[:3]...))
		time.Sleep(3 * time.Minute)
		for len(got) > 0 {
			bodies = append(bodies, <-got)
		}
		assert.ElementsMatch(t, []string{"a", "b", "d", "h"}, bodies)
	})
}

func TestResendDeadLetterIsRefusedWithoutAReader(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"Assign", "no retry queues"} {
		inTrial(t, how, pushPull, func(t *testing.T, r *trial) {
			r.limit = pocketmq.NoRetries
			r.failFirst()
			if how == "Assign" {
				co, err := r.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "G"})
				require.NoError(t, err)
				require.NoError(t, co.Assign(t.Context(), trialQueue))
				time.Sleep(time.Second)
			} else {
				require.NoError(t, r.c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", RetryQueues: -1}))
			}
			assert.ErrorIs(t, r.c.Admin().ResendDeadLetter(t.Context(), mqtest.DeadLetters(t, r.c, "G")[0]), pocketmq.ErrIllegalOperation)
		})
	}
}

func TestResumeOfTheAssignmentResumesRetries(t *testing.T) {
	t.Parallel()
	inTrial(t, "PullConsumer", pushPull, func(t *testing.T, r *trial) {
		r.failFirst()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		co, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: trialTopic})
		require.NoError(t, err)
		co.Pause()
		co.Resume(co.Assignment()...)
		msgs, err := co.Poll(ctx)
		require.NoError(t, err)
		assert.Equal(t, "a", string(msgs[0].Body))
	})
}

// A smaller Receive leaves out the message that waited. It has not been tried when the first one
// is acknowledged.
func TestOrderedMessageLeftOutOfARedeliveryUsesNoAttempt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Subscriptions: rig.All("T"), Orderly: true, InvisibleDuration: 5 * time.Second})
		mqtest.Publish(t, c, rig.Text("T", "a"), rig.Text("T", "b"))
		msgs, err := co.Receive(t.Context(), 2, 0)
		require.NoError(t, err)
		require.Len(t, msgs, 2)
		for _, want := range []int{1, 0} {
			msgs, err = co.Receive(t.Context(), 1, 0)
			require.NoError(t, err)
			require.Len(t, msgs, 1)
			assert.Equal(t, want, msgs[0].ReconsumeTimes, "%s", msgs[0].Body)
			require.NoError(t, co.Ack(t.Context(), msgs[0]))
		}
	})
}
