package pocketmq_test

import (
	"context"
	"log/slog"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestExpiredMessagesBetweenKeptOnesAreReportedOnce(t *testing.T) {
	keepers := map[string]pocketmq.ConsumerConfig{"POP": {Pop: true}, "lite": {LiteTopics: true}}
	rig.EachInBubble(t, keepers, func(t *testing.T, keeper pocketmq.ConsumerConfig) {
		const failingSize = 20_000
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}, Subscriptions: map[string][]string{"stopped": {"T"}}})
		if keeper.LiteTopics {
			r.Names = 1000
		}
		keeper.Group, keeper.Subscriptions = "G", rig.All("T")
		keeper.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if len(m.Body) == failingSize && m.ReconsumeTimes == 0 {
				return pocketmq.RetryIn(rig.ErrTrial, 3*time.Minute)
			}
			return nil
		})
		rig.Consumer(t, r.Cluster, keeper)
		for range 5 {
			require.NoError(t, r.Send(failingSize))
			for range 8 {
				time.Sleep(3 * time.Second)
				require.NoError(t, r.Send(100_000))
			}
		}
		time.Sleep(4 * time.Minute)
		assert.Equal(t, map[string]int{"stopped": r.Sent}, reportedLosses(r))
	})
}

// Until its binding, the group's losses are counted in the parent, where the retry delays the expiry.
func TestABindingReportsWhatTheLiteTopicsHaveLost(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 5 * time.Second}, Subscriptions: map[string][]string{"G": {"T"}}})
		r.Names = 100
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "failing", Subscriptions: rig.All("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.LiteTopic == "name0" && m.ReconsumeTimes == 0 {
					return pocketmq.RetryIn(rig.ErrTrial, 40*time.Second)
				}
				return nil
			})})
		for range 5 {
			require.NoError(t, r.Send(8500))
		}
		time.Sleep(30 * time.Second)
		_, handled := r.Consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, handled.Load())
		assert.Equal(t, map[string]int{"G": r.Sent - 1}, reportedLosses(r))
	})
}

// The cleaner moves the popped messages in the parent, and the full broker deletes their empty lite topics.
func TestABindingReportsTheMessagesOfDeletedLiteTopics(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 30 * time.Second}, Subscriptions: map[string][]string{"G": {"T"}}})
		r.Names = 1000
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "failing", Subscriptions: rig.All("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(rig.ErrTrial, time.Hour) })})
		for range 4 {
			_ = r.Fill(40_000)
			time.Sleep(time.Minute)
		}
		_, handled := r.Consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
		require.NoError(t, r.Cluster.Admin().CreateSubscription(t.Context(), "later", "T"))
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "later", Subscriptions: rig.All("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return nil })})
		time.Sleep(time.Minute)
		assert.Zero(t, handled.Load())
		assert.Equal(t, map[string]int{"G": r.Sent}, reportedLosses(r))
	})
}

// reportedLosses sums up the UnconsumedDeleted events by group.
func reportedLosses(r *rig.LimitedBroker) map[string]int {
	reported := make(map[string]int)
	for _, e := range rig.EventsOf[pocketmq.UnconsumedDeleted](&r.Events) {
		reported[e.Group] += int(e.Messages)
	}
	return reported
}

func TestContinuingLossesAreSummedUpInTheLog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log logText
		r := newRetentionRig(t, pocketmq.BrokerConfig{Retention: -1, RetentionBytes: 4 * rig.SmallFile}, func(cfg *pocketmq.ClusterConfig) {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			cfg.Subscriptions = map[string][]string{"stopped": {"T"}}
		})
		for i := range 150 {
			r.send("T", i, i+1, 8)
			time.Sleep(time.Second)
		}
		require.NoError(t, r.c.Close())
		require.Greater(t, len(rig.EventsOf[pocketmq.UnconsumedDeleted](&r.events)), 10)

		var logged int64
		warnings := regexp.MustCompile(`retention deleted unconsumed .* messages=(\d+)`).FindAllStringSubmatch(log.text.String(), -1)
		for _, warning := range warnings {
			n, err := strconv.ParseInt(warning[1], 10, 64)
			require.NoError(t, err)
			logged += n
		}
		assert.Len(t, warnings, 4, "the first, one for each minute, and the rest at the stop")
		assert.Equal(t, r.lost(), map[string]int64{"stopped T size": logged})
	})
}
