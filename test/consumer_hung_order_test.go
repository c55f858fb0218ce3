package pocketmq_test

import (
	"context"
	"errors"
	"log/slog"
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

const orderedCallOverdue = "an ordered call has exceeded ConsumeTimeout"

// hungInOrder is a consumer of T whose handler waits for release in the message at offset 1, and then fails.
type hungInOrder struct {
	c       *pocketmq.Cluster
	co      *pocketmq.Consumer
	cfg     pocketmq.ConsumerConfig
	queue   pocketmq.MessageQueue
	log     logText
	release chan struct{}
	calls   atomic.Int32
}

func startHungInOrder(t *testing.T, cfg pocketmq.ConsumerConfig) *hungInOrder {
	h := &hungInOrder{c: rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}), release: make(chan struct{})}
	cfg.Group, cfg.Subscriptions = "G", rig.All("T")
	cfg.Logger = slog.New(slog.NewTextHandler(&h.log, nil))
	cfg.Handler = pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
		h.calls.Add(1)
		if string(m.Body) != "hung" {
			return nil
		}
		select {
		case <-h.release:
		case <-ctx.Done():
		}
		return errors.New("too late")
	})
	h.cfg = cfg
	h.co = rig.Consumer(t, h.c, cfg)
	h.send(t, "first")
	h.send(t, "hung")
	require.EqualValues(t, 2, h.calls.Load())
	return h
}

func (h *hungInOrder) send(t *testing.T, body string) {
	h.queue = mqtest.Publish(t, h.c, &pocketmq.Message{Topic: "T", LiteTopic: "k", Body: []byte(body)})[0].Queue
	time.Sleep(2 * time.Second)
}

func TestAResetPastAHungOrderlyCallContinuesItsQueue(t *testing.T) {
	t.Parallel()
	skips := map[string]func(context.Context, *hungInOrder) error{
		"SetOffset":   func(ctx context.Context, h *hungInOrder) error { return h.c.Admin().SetOffset(ctx, "G", h.queue, 2) },
		"SkipBacklog": func(ctx context.Context, h *hungInOrder) error { return h.c.Admin().SkipBacklog(ctx, "G", "T") },
	}
	for name, skip := range skips {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := startHungInOrder(t, pocketmq.ConsumerConfig{Orderly: true})
				require.NoError(t, skip(t.Context(), h))
				h.send(t, "next")
				assert.EqualValues(t, 3, h.calls.Load())

				close(h.release)
				h.send(t, "last")
				time.Sleep(time.Minute)
				assert.EqualValues(t, 4, h.calls.Load(), "the late failure is ignored")
				assert.Zero(t, h.log.count("level=WARN"))
			})
		})
	}
}

func TestAResetThatDoesNotPassAnOrderlyCallWaitsForIt(t *testing.T) {
	t.Parallel()
	for _, offset := range []int64{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			h := startHungInOrder(t, pocketmq.ConsumerConfig{Orderly: true})
			require.NoError(t, h.c.Admin().SetOffset(t.Context(), "G", h.queue, offset))
			time.Sleep(time.Minute)
			assert.EqualValues(t, 2, h.calls.Load())

			require.NoError(t, h.c.Admin().SetOffset(t.Context(), "G", h.queue, 2))
			h.send(t, "next")
			assert.EqualValues(t, 3, h.calls.Load(), "a later reset can still pass it")
		})
	}
}

func TestAnOrderlyCallThatAResetHasPassedDoesNotKeepItsQueueLocked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := startHungInOrder(t, pocketmq.ConsumerConfig{Orderly: true, InstanceName: "b"})
		require.NoError(t, h.c.Admin().SkipBacklog(t.Context(), "G", "T"))
		time.Sleep(time.Second)
		h.cfg.InstanceName = "a" // it gets the only queue
		other := rig.Consumer(t, h.c, h.cfg)
		time.Sleep(5 * time.Second)
		h.send(t, "next")
		assert.EqualValues(t, 1, other.Status().Consumed)
	})
}

func TestAHungOrderedCallIsLoggedOnce(t *testing.T) {
	t.Parallel()
	kinds := map[string]pocketmq.ConsumerConfig{"pull": {Orderly: true}, "pop": {Orderly: true, Pop: true}, "lite": {LiteTopics: true}}
	for name, cfg := range kinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg.ConsumeTimeout = 2 * time.Minute
				h := startHungInOrder(t, cfg)
				time.Sleep(cfg.ConsumeTimeout - 3*time.Second)
				assert.Zero(t, h.log.count("level=WARN"))
				time.Sleep(2 * time.Second)
				assert.Equal(t, 1, h.log.count(orderedCallOverdue))

				time.Sleep(10 * time.Minute)
				assert.Equal(t, 1, h.log.count("level=WARN"))
				assert.Equal(t, 1, h.log.count("queue=T@broker-a:0 offset=1 lastOffset=1 timeout=2m0s"))
				assert.Equal(t, cfg.LiteTopics, h.log.count("liteTopic=k") == 1)
				assert.EqualValues(t, 2, h.calls.Load(), "it does not expire")
				assert.Equal(t, 1, h.co.Status().Running, "it is not cancelled")

				queue, next := h.queue, int64(2) // the remedy of the warning
				if cfg.LiteTopics {
					jobs, err := h.c.Admin().Jobs(t.Context(), "G", pocketmq.JobRunning, 0)
					require.NoError(t, err)
					require.Len(t, jobs, 1)
					queue, next = jobs[0].Queue, jobs[0].QueueOffset+1
				}
				h.send(t, "next")
				require.NoError(t, h.c.Admin().SetOffset(t.Context(), "G", queue, next))
				time.Sleep(2 * time.Second)
				assert.EqualValues(t, 3, h.calls.Load())
			})
		})
	}
}
