package pocketmq_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// logOfFailures runs a consumer of that many messages for d. It returns the log, with each held-back
// record but no summary of the last interval, and the number of dead letters. The default handler fails.
func logOfFailures(t *testing.T, cfg pocketmq.ConsumerConfig, messages int, d time.Duration) (*logText, int) {
	c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
	for range messages {
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", LiteTopic: "k", Body: []byte("x")})
	}
	log := new(logText)
	cfg.Group, cfg.Subscriptions = "G", rig.All("T")
	cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	if cfg.Handler == nil {
		cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return errors.New("bad") }
	}
	rig.Consumer(t, c, cfg)
	time.Sleep(d)
	return log, len(mqtest.DeadLetters(t, c, "G"))
}

func TestADeadLetterIsLoggedOnceWhoeverSetsTheLimit(t *testing.T) {
	t.Parallel()
	kinds := map[string]pocketmq.ConsumerConfig{"group": {}, "consumer": {MaxReconsume: 16}, "group with pop": {Pop: true}}
	for name, cfg := range kinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error {
					return pocketmq.RetryIn(errors.New("bad"), time.Second)
				}
				log, dead := logOfFailures(t, cfg, 1, 50*time.Second)
				require.Equal(t, 1, dead)
				assert.Equal(t, 1, log.count("deadLetter=true"))
				assert.Equal(t, 1, log.count(`attempt=17 deadLetter=true error="bad`))
			})
		})
	}
}

func TestTheLogOfAFailedOrderedPopHasItsDelayAndItsDeadLetters(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"pop": {Orderly: true, Pop: true}, "lite": {LiteTopics: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg.BatchSize = 8
				cfg.MaxReconsume = 1
				log, dead := logOfFailures(t, cfg, 8, 1500*time.Millisecond)
				require.Equal(t, 1, dead)
				assert.Equal(t, 1, log.count("offset=0 messages=8 attempt=1 delay=1s"))
				assert.Equal(t, 1, log.count("offset=0 messages=1 attempt=2 deadLetter=true"))
				assert.Zero(t, log.count("delayLevel"))
			})
		})
	}
}

func TestTheLogHasTheTimeoutThatAppliedToAHungPop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := pocketmq.ConsumerConfig{Pop: true, Concurrency: 1, ConsumeTimeout: 2 * time.Second, InvisibleDuration: 30 * time.Second}
		cfg.Handler = func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}
		log, _ := logOfFailures(t, cfg, 1, 31*time.Second)
		assert.Equal(t, 2, log.count("timeout=30s"), "of the message, and of all workers")
		assert.Zero(t, log.count("timeout=2s"))
	})
}
