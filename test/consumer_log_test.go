package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// occurrences counts the records of a log that contain a phrase, with those that they sum up.
func (l *logText) occurrences(phrase string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range regexp.MustCompile(`(?m)^.*`+phrase+`.*?(?: repeats=(\d+).*)?$`).FindAllStringSubmatch(l.text.String(), -1) {
		repeats, _ := strconv.Atoi(m[1]) // 0 for a single record
		n += max(repeats, 1)
	}
	return n
}

func TestAnOutageIsSummedUpInTheLog(t *testing.T) {
	t.Parallel()
	failures := map[string]func(call int64) error{
		"equal errors":    func(int64) error { return errors.New("uplink down") },
		"errors with IDs": func(call int64) error { return fmt.Errorf("request %d: uplink down", call) },
		"dead letters":    func(int64) error { return pocketmq.DeadLetter(errors.New("uplink down")) },
		"panics":          func(int64) error { panic("uplink down") },
	}
	for kind, cfg := range consumerKinds {
		for name, fail := range failures {
			t.Run(kind+"/"+name, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					var log logText
					var calls atomic.Int64
					logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
					c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Logger: logger})
					cfg := cfg
					cfg.Group, cfg.Subscriptions, cfg.MaxReconsume = "G", rig.All("T"), 2
					cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return fail(calls.Add(1)) }
					co := rig.Consumer(t, c, cfg)
					for i := range 100 {
						publishRange(t, c, cfg, i, i+1)
						time.Sleep(6 * time.Second)
						require.Positive(t, log.count("uplink down"), "the first is logged at once")
					}
					time.Sleep(time.Minute)
					require.NoError(t, co.Close())
					assert.LessOrEqual(t, log.count("\n"), 25, "%s", &log.text)
					assert.EqualValues(t, calls.Load(), log.occurrences("level=WARN.*uplink down"), "%s", &log.text)
				})
			})
		}
	}
}

func TestANewErrorIsLoggedAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log logText
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T"), Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				return pocketmq.RetryIn(errors.New(string(msgs[0].Body)), time.Hour)
			},
		})
		send := func(body string) int {
			mqtest.Publish(t, c, rig.Text("T", "%s", body))
			time.Sleep(time.Second)
			return log.count(body)
		}
		assert.Equal(t, 1, send("uplink down"))
		assert.Equal(t, 1, send("uplink down"))
		assert.Equal(t, 1, send("disk full"))
		time.Sleep(time.Minute)
		assert.Equal(t, 2, log.count("uplink down"), "the summary")
		time.Sleep(30 * time.Minute)
		assert.Equal(t, 3, send("uplink down"), "after a quiet interval")
	})
}
