package pocketmq_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestPollWaitsForTheRoomToPassOnTheRetriesOfOtherTopics(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: smallLimit, Topics: map[string]int{"T": 1, "U": 1}})
		failing := consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all("T", "U"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) },
		})
		p := producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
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

		polled, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: all("T")})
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
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		c := run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Durable: true, MaxBytes: smallLimit, Topics: map[string]int{"T": 1, "U": 1, "V": 1}, Transport: over,
		})
		failing := consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all("T", "U"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) },
		})
		p := producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
		const foreign = 10
		for _, topic := range append(slices.Repeat([]string{"U"}, foreign), "T") {
			require.NoError(t, second(p.Send(ctx, &pocketmq.Message{Topic: topic, Body: make([]byte, 20<<10)})))
			time.Sleep(time.Second)
		}
		require.NoError(t, failing.Shutdown(ctx))
		for second(p.Send(ctx, &pocketmq.Message{Topic: "V", Body: make([]byte, 3<<10)})) == nil {
		}
		consumer(t, c, pocketmq.ConsumerConfig{
			Group: "dead", Subscriptions: all("V"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(errTrial) },
		})
		time.Sleep(2 * time.Minute)

		poll := func(topic string, wanted int) {
			polled, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: all(topic)})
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
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "U": 1}})
		var log warningLines
		failing := consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all("T", "U"),
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) },
		})
		p := producer(t, c, pocketmq.ProducerConfig{})
		const foreign = 10
		for _, topic := range slices.Concat([]string{"T"}, slices.Repeat([]string{"U"}, foreign), []string{"T"}) {
			require.NoError(t, second(p.Send(ctx, text(topic, "failing"))))
			time.Sleep(time.Second)
		}
		require.NoError(t, failing.Shutdown(ctx))
		time.Sleep(time.Minute)

		polled, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "G", Subscriptions: all("T"), ManualCommit: true, Logger: log.logger()})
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
			return end[queue("%RETRY%G", "broker-a", 0)]
		}
		require.Equal(t, 2, pollFor(10*time.Minute), "also the one behind the others")
		require.EqualValues(t, 2+2*foreign, retries())
		require.Equal(t, 1, strings.Count(log.String(), "call Commit"), log.String())
		require.NoError(t, polled.Commit(ctx))
		pollFor(45 * time.Second)
		require.EqualValues(t, 2+3*foreign, retries(), "they are passed on again")
	})
}

func TestAGroupWithoutRetryQueuesKeepsAnUndecodableMessage(t *testing.T) {
	eachInBubble(t, map[string]pocketmq.ConsumerConfig{
		"pull": {}, "pop": {Pop: true}, "orderly": {Orderly: true},
	}, func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", RetryQueues: -1}))
		p := producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, second(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 64<<10)})))
		cfg.Group = "G"
		cfg.Subscriptions = all("T")
		cfg.InflateLimit = 8 << 10
		cfg.Handler = new(inbox).handler("c")
		consumer(t, c, cfg)
		time.Sleep(time.Minute)
		jobs, err := c.Admin().JobCounts(t.Context(), "G")
		require.NoError(t, err)
		require.Equal(t, pocketmq.JobCounts{Dead: 1}, jobs)
	})
}
