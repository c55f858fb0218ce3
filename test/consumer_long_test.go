package pocketmq_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// phraseCount counts a phrase in a log.
type phraseCount struct {
	phrase string
	atomic.Int64
}

func (c *phraseCount) Write(line []byte) (int, error) {
	c.Add(int64(strings.Count(string(line), c.phrase)))
	return len(line), nil
}

// startLongJob sends a job of 40 minutes, and starts its consumer. It counts a phrase in the consumer's log.
func startLongJob(t *testing.T, cfg pocketmq.ConsumerConfig, phrase string) (*pocketmq.Cluster, *rig.Inbox, *phraseCount) {
	c, in, logged := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}), new(rig.Inbox), &phraseCount{phrase: phrase}
	cfg.Group, cfg.Subscriptions, cfg.Logger = "G", rig.All("T"), slog.New(slog.NewTextHandler(logged, nil))
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		in.Put("", msgs)
		if string(msgs[0].Body) != "long" {
			return nil
		}
		return succeedAfter(40*time.Minute)(ctx, "")
	}
	mqtest.Publish(t, c, rig.Text("T", "long"))
	rig.Consumer(t, c, cfg)
	return c, in, logged
}

func TestALongJobRunsOnceWithoutConsumeTimeout(t *testing.T) {
	t.Parallel()
	for _, pop := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, in, warnings := startLongJob(t, pocketmq.ConsumerConfig{Pop: pop, ConsumeTimeout: -1}, "WARN")
			time.Sleep(41 * time.Minute)
			require.NoError(t, c.WaitConsumed(t.Context(), "G"))
			assert.Len(t, in.Arrivals(), 1)
			assert.Zero(t, warnings.Load())
		})
	}
}

func TestTheFirstTimeoutNamesItsSetting(t *testing.T) {
	t.Parallel()
	for _, pop := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			_, in, warnings := startLongJob(t, pocketmq.ConsumerConfig{Pop: pop}, "raise ConsumeTimeout or set it to -1")
			time.Sleep(32 * time.Minute)
			assert.Len(t, in.Arrivals(), 3)
			assert.EqualValues(t, 1, warnings.Load())
		})
	}
}

func TestAQueueThatOneMessageStopsIsReported(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, in, warnings := startLongJob(t, pocketmq.ConsumerConfig{MaxSpan: 10}, "set Pop for long jobs, or raise MaxSpan")
		for i := range 100 {
			mqtest.Publish(t, c, rig.Text("T", "%d", i))
		}
		time.Sleep(9 * time.Second)
		assert.Zero(t, warnings.Load())
		time.Sleep(time.Minute)
		assert.Less(t, len(in.Arrivals()), 100)
		assert.EqualValues(t, 1, warnings.Load())
	})
}
