package full_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestPollWaitsForTheRoomToPassOnTheRetriesOfOtherTopics(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, Topics: map[string]int{"T": 1, "U": 1}})
		failing := rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T", "U"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
			},
		})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
		unread := make(map[string]bool)
		for i := 0; ; i++ {
			topic := []string{"U", "U", "U", "T"}[i%4]
			result, err := p.Send(ctx, &pocketmq.Message{Topic: topic, Body: make([]byte, 20<<10)})
			if err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				break
			}
			if topic == "T" {
				unread[result.MsgID] = true
			}
			time.Sleep(200 * time.Millisecond)
		}
		_ = failing.Close() // a full broker may not take its last outcomes

		polled, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
		defer cancel()
		for len(unread) > 0 {
			messages, err := polled.Poll(ctx)
			require.NoError(t, err)
			for _, m := range messages {
				delete(unread, m.MsgID)
			}
		}
	})
}

func TestPollPassesOnRetriesWhileDeadLettersFillTheBroker(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, Topics: map[string]int{"T": 1, "U": 1, "V": 1}, Transport: over,
		})
		failing := rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T", "U"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
			},
		})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
		const foreign = 10
		for _, topic := range append(slices.Repeat([]string{"U"}, foreign), "T") {
			require.NoError(t, rig.ErrorOf(p.Send(ctx, &pocketmq.Message{Topic: topic, Body: make([]byte, 20<<10)})))
			time.Sleep(time.Second)
		}
		require.NoError(t, failing.Shutdown(ctx))
		for rig.ErrorOf(p.Send(ctx, &pocketmq.Message{Topic: "V", Body: make([]byte, 3<<10)})) == nil {
		}
		rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "dead", Subscriptions: rig.All("V"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(rig.ErrTrial) },
		})
		time.Sleep(2 * time.Minute)

		poll := func(topic string, wanted int) {
			polled, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: rig.All(topic)})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
			defer cancel()
			for wanted > 0 {
				messages, err := polled.Poll(ctx)
				require.NoError(t, err)
				for _, m := range messages {
					require.EqualValues(t, 1, m.ReconsumeTimes, "passing it on is no attempt")
				}
				wanted -= len(messages)
			}
			require.NoError(t, polled.Shutdown(ctx))
		}
		poll("T", 1)
		poll("U", foreign)
	})
}

func TestALateCommitDoesNotMultiplyTheRetriesOfOtherTopics(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "U": 1}})
		var log rig.WarningLines
		failing := rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T", "U"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
			},
		})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		const foreign = 10
		for _, topic := range slices.Concat([]string{"T"}, slices.Repeat([]string{"U"}, foreign), []string{"T"}) {
			require.NoError(t, rig.ErrorOf(p.Send(ctx, rig.Text(topic, "failing"))))
			time.Sleep(time.Second)
		}
		require.NoError(t, failing.Shutdown(ctx))
		time.Sleep(time.Minute)

		polled, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: rig.All("T"), ManualCommit: true, Logger: log.Logger()})
		require.NoError(t, err)
		pollFor := func(d time.Duration) (n int) {
			ctx, cancel := context.WithTimeout(ctx, d)
			defer cancel()
			for ctx.Err() == nil {
				messages, _ := polled.Poll(ctx)
				n += len(messages)
			}
			return n
		}
		retries := func() int64 {
			_, end, err := c.Admin().OffsetsAt(ctx, "%RETRY%G", pocketmq.FromFirstOffset)
			require.NoError(t, err)
			return end[rig.Queue("%RETRY%G", "broker-a", 0)]
		}
		require.Equal(t, 2, pollFor(10*time.Minute), "also the one behind the others")
		require.EqualValues(t, 2+2*foreign, retries())
		require.Equal(t, 1, strings.Count(log.String(), "call Poll, or Commit"), log.String())
		require.NoError(t, polled.Commit(ctx))
		pollFor(45 * time.Second)
		require.EqualValues(t, 2+3*foreign, retries(), "they are passed on again")
	})
}

func TestAGroupWithoutRetryQueuesKeepsAnUndecodableMessage(t *testing.T) {
	rig.EachInBubble(t, map[string]pocketmq.ConsumerConfig{
		"pull": {}, "pop": {Pop: true}, "orderly": {Orderly: true},
	}, func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", RetryQueues: -1}))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 64<<10)})))
		cfg.Group = "G"
		cfg.Subscriptions = rig.All("T")
		cfg.InflateLimit = 8 << 10
		cfg.Handler = new(rig.Inbox).Handler("c")
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		jobs, err := c.Admin().JobCounts(t.Context(), "G")
		require.NoError(t, err)
		require.Equal(t, pocketmq.JobCounts{Dead: 1}, jobs)
	})
}

// foreignRetries is the number of due retries of U that clusterWithRetries leaves to the group G.
const foreignRetries = 10

func clusterWithRetries(t *testing.T) *pocketmq.Cluster {
	c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "U": 1}})
	failing := rig.Consumer(t, c, pocketmq.ConsumerConfig{
		Group: "G", Subscriptions: rig.All("T", "U"),
		Handler: func(context.Context, []*pocketmq.MessageExt) error {
			return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
		},
	})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for range foreignRetries {
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("U", "failing"))))
	}
	time.Sleep(time.Second)
	require.NoError(t, failing.Shutdown(t.Context()))
	time.Sleep(2 * time.Minute)
	return c
}

// requireEachRetryOnce checks that G has neither lost nor duplicated a retry of clusterWithRetries.
func requireEachRetryOnce(t *testing.T, c *pocketmq.Cluster) {
	jobs, err := c.Admin().JobCounts(t.Context(), "G")
	require.NoError(t, err)
	require.EqualValues(t, foreignRetries, jobs.Waiting+jobs.Running+jobs.Retrying+jobs.Dead, "%+v", jobs)
}

func TestAReassignedQueueCommitsNoRetryThatWasNotPassedOn(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"ManualCommit": true, "automatic commit": false}, func(t *testing.T, manual bool) {
		ctx := t.Context()
		c := clusterWithRetries(t)
		member := func(name string) *pocketmq.PullConsumer {
			co, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", InstanceName: name, Subscriptions: rig.All("T"), ManualCommit: manual})
			require.NoError(t, err)
			return co
		}
		former := member("b")
		refusal := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Second, Err: rig.ErrTrial})
		c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: rig.ErrTrial})

		// A slow commit delays the last one until the retry has been refused.
		slow := c.Inject(pocketmq.Fault{Code: protocol.CodeUpdateConsumerOffset, Topic: "%RETRY%G", Times: 1, Delay: 2 * time.Second})
		require.NoError(t, former.Seek(ctx, rig.Queue("%RETRY%G", "broker-a", 0), 0))
		var calls sync.WaitGroup
		calls.Go(func() { _ = former.Commit(ctx) })
		require.NoError(t, slow.Wait(ctx, 1))
		calls.Go(func() { _, _ = former.Poll(ctx) })
		require.NoError(t, refusal.Wait(ctx, 1))

		member("a")
		time.Sleep(3 * time.Second)
		require.NoError(t, former.Close())
		calls.Wait()
		requireEachRetryOnce(t, c)
	})
}

func TestTheDeadlineOfPollDuplicatesNoRetry(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := clusterWithRetries(t)
		require.NoError(t, c.SlowDisk("broker-a", 0, 40*time.Millisecond))
		polled, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		const deadline = 50 * time.Millisecond
		for range 2 * time.Minute / deadline {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			require.ErrorIs(t, rig.ErrorOf(polled.Poll(ctx)), context.DeadlineExceeded)
			cancel()
			require.Equal(t, deadline, time.Since(began))
		}
		require.NoError(t, polled.Shutdown(t.Context()))
		requireEachRetryOnce(t, c)
	})
}

func TestAGroupWithoutRetryQueuesKeepsTheStoredRetriesThatExpire(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := clusterWithRetries(t)
		require.NoError(t, c.Admin().UpdateGroup(t.Context(), "G", pocketmq.GroupUpdate{RetryQueues: new(-1)}))
		c.Inject(pocketmq.Fault{Code: protocol.CodeChangeInvisibleTime, Err: rig.ErrTrial})
		receiver, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		require.ErrorIs(t, rig.ErrorOf(receiver.Receive(ctx, 8, 0)), context.DeadlineExceeded)
		requireEachRetryOnce(t, c)
	})
}
