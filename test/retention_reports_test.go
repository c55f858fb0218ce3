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
)

func TestExpiredMessagesBetweenKeptOnesAreReportedOnce(t *testing.T) {
	keepers := map[string]pocketmq.ConsumerConfig{"POP": {Pop: true}, "lite": {LiteTopics: true}}
	eachInBubble(t, keepers, func(t *testing.T, keeper pocketmq.ConsumerConfig) {
		const failingSize = 20_000
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}, Subscriptions: map[string][]string{"stopped": {"T"}}})
		if keeper.LiteTopics {
			r.names = 1000
		}
		keeper.Group, keeper.Subscriptions = "G", all("T")
		keeper.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if len(m.Body) == failingSize && m.ReconsumeTimes == 0 {
				return pocketmq.RetryIn(errTrial, 3*time.Minute)
			}
			return nil
		})
		consumer(t, r.c, keeper)
		for range 5 {
			require.NoError(t, r.send(failingSize))
			for range 8 {
				time.Sleep(3 * time.Second)
				require.NoError(t, r.send(100_000))
			}
		}
		time.Sleep(4 * time.Minute)
		assert.Equal(t, map[string]int{"stopped": r.sent}, r.reportedLosses())
	})
}

// Until its binding, the group's losses are counted in the parent, where the retry delays the expiry.
func TestABindingReportsWhatTheLiteTopicsHaveLost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 5 * time.Second}, Subscriptions: map[string][]string{"G": {"T"}}})
		r.names = 100
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "failing", Subscriptions: all("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.LiteTopic == "name0" && m.ReconsumeTimes == 0 {
					return pocketmq.RetryIn(errTrial, 40*time.Second)
				}
				return nil
			})})
		for range 5 {
			require.NoError(t, r.send(8500))
		}
		time.Sleep(30 * time.Second)
		_, handled := r.consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, handled.Load())
		assert.Equal(t, map[string]int{"G": r.sent - 1}, r.reportedLosses())
	})
}

// The cleaner moves the popped messages in the parent, and the full broker deletes their empty lite topics.
func TestABindingReportsTheMessagesOfDeletedLiteTopics(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 30 * time.Second}, Subscriptions: map[string][]string{"G": {"T"}}})
		r.names = 1000
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "failing", Subscriptions: all("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Hour) })})
		for range 4 {
			_ = r.fill(40_000)
			time.Sleep(time.Minute)
		}
		_, handled := r.consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "later", "T"))
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "later", Subscriptions: all("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return nil })})
		time.Sleep(time.Minute)
		assert.Zero(t, handled.Load())
		assert.Equal(t, map[string]int{"G": r.sent}, r.reportedLosses())
	})
}

// reportedLosses sums up the UnconsumedDeleted events by group.
func (r *limitRig) reportedLosses() map[string]int {
	reported := make(map[string]int)
	for _, e := range eventsOf[pocketmq.UnconsumedDeleted](&r.events) {
		reported[e.Group] += int(e.Messages)
	}
	return reported
}

func TestContinuingLossesAreSummedUpInTheLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var log logText
		r := newRetentionRig(t, pocketmq.BrokerConfig{Retention: -1, RetentionBytes: 4 * smallFile}, func(cfg *pocketmq.ClusterConfig) {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			cfg.Subscriptions = map[string][]string{"stopped": {"T"}}
		})
		for i := range 150 {
			r.send("T", i, i+1, 8)
			time.Sleep(time.Second)
		}
		require.NoError(t, r.c.Close())
		require.Greater(t, len(eventsOf[pocketmq.UnconsumedDeleted](&r.events)), 10)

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
