package pocketmq_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const allOverdue = "every worker is in a call that has exceeded ConsumeTimeout"

// hungJobs is a consumer of T whose handler calls hang for each body that begins with "hung".
type hungJobs struct {
	c       *pocketmq.Cluster
	co      *pocketmq.Consumer
	healthy rig.Inbox
	log     logText

	mu            sync.Mutex // guards the rest
	running, most int        // handler calls
}

type hangingCall func(context.Context, *pocketmq.MessageExt) error

func untilCancelled(ctx context.Context, _ *pocketmq.MessageExt) error {
	<-ctx.Done()
	return ctx.Err()
}

// startHungJobs sends that many hung jobs.
func startHungJobs(t *testing.T, cfg pocketmq.ConsumerConfig, hung int, hang hangingCall) *hungJobs {
	j := &hungJobs{c: rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})}
	cfg.Group, cfg.Subscriptions = "G", rig.All("T")
	cfg.Logger = slog.New(slog.NewTextHandler(&j.log, nil))
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		j.count(1)
		defer j.count(-1)
		if strings.HasPrefix(string(msgs[0].Body), "hung") {
			return hang(ctx, msgs[0])
		}
		j.healthy.Put("", msgs)
		return nil
	}
	j.co = rig.Consumer(t, j.c, cfg)
	for i := range hung {
		mqtest.Publish(t, j.c, rig.Text("T", "hung %d", i))
	}
	return j
}

func (j *hungJobs) count(n int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running += n
	j.most = max(j.most, j.running)
}

// sendHealthy sends a job every 10 minutes for d, and returns the longest wait of one.
func (j *hungJobs) sendHealthy(t *testing.T, d time.Duration) (longest time.Duration) {
	before := len(j.healthy.Arrivals())
	jobs := int(d / (10 * time.Minute))
	for range jobs {
		mqtest.Publish(t, j.c, rig.Text("T", "healthy"))
		time.Sleep(10 * time.Minute)
	}
	arrivals := j.healthy.Arrivals()[before:]
	require.Len(t, arrivals, jobs)
	for _, a := range arrivals {
		longest = max(longest, a.At.Sub(a.Msg.BornTime))
	}
	return longest
}

func withPullsAndPop(t *testing.T, f func(t *testing.T, pop bool)) {
	t.Parallel()
	for _, pop := range []bool{false, true} {
		t.Run(fmt.Sprint("Pop ", pop), func(t *testing.T) { rig.Bubble(t, func(t *testing.T) { f(t, pop) }) })
	}
}

func TestAHungJobBecomesADeadLetterAndDelaysNoOther(t *testing.T) {
	withPullsAndPop(t, func(t *testing.T, pop bool) {
		j := startHungJobs(t, pocketmq.ConsumerConfig{Pop: pop, Concurrency: 4, MaxReconsume: 5}, 1, untilCancelled)
		assert.Less(t, j.sendHealthy(t, 70*time.Minute), time.Second)
		counts, err := j.c.Admin().JobCounts(t.Context(), "G")
		require.NoError(t, err)
		assert.EqualValues(t, 1, counts.Waiting+counts.Running)
		assert.True(t, !pop || counts.Running == 1, "%+v", counts)

		assert.Less(t, j.sendHealthy(t, 30*time.Minute), time.Second)
		dead := mqtest.DeadLetters(t, j.c, "G")
		require.Len(t, dead, 1)
		assert.Contains(t, dead[0].LastError(), "ConsumeTimeout")
		assert.Equal(t, 1, j.co.Status().Running, "the first call")
		assert.Zero(t, j.log.count(allOverdue))
	})
}

func TestRetriesOfHungJobsLeaveTheLastWorkerToOthers(t *testing.T) {
	withPullsAndPop(t, func(t *testing.T, pop bool) {
		j := startHungJobs(t, pocketmq.ConsumerConfig{Pop: pop, Concurrency: 4, MaxReconsume: 5}, 3, untilCancelled)
		time.Sleep(61 * time.Minute) // the first call of each, and then one retry after the other
		assert.Less(t, j.sendHealthy(t, 70*time.Minute), time.Second)
		assert.Len(t, mqtest.DeadLetters(t, j.c, "G"), 3)
		assert.Equal(t, 4, j.most)
		assert.Zero(t, j.log.count(allOverdue))
	})
}

func TestAJobThatIgnoresItsContextHoldsTwoWorkersAtMost(t *testing.T) {
	withPullsAndPop(t, func(t *testing.T, pop bool) {
		end := make(chan struct{})
		defer close(end)
		j := startHungJobs(t, pocketmq.ConsumerConfig{Pop: pop, Concurrency: 4, MaxReconsume: 4}, 1, func(context.Context, *pocketmq.MessageExt) error {
			<-end
			return nil
		})
		assert.Less(t, j.sendHealthy(t, 80*time.Minute), time.Second)
		assert.Len(t, mqtest.DeadLetters(t, j.c, "G"), 1)
		assert.Equal(t, 2, j.co.Status().Running)
	})
}

func TestAHungJobSucceedsOnceItsCauseIsGone(t *testing.T) {
	withPullsAndPop(t, func(t *testing.T, pop bool) {
		cured := time.Now().Add(40 * time.Minute)
		j := startHungJobs(t, pocketmq.ConsumerConfig{Pop: pop, Concurrency: 3}, 1, func(ctx context.Context, m *pocketmq.MessageExt) error {
			if time.Now().Before(cured) {
				return untilCancelled(ctx, m)
			}
			return nil
		})
		time.Sleep(50 * time.Minute)
		assert.EqualValues(t, 1, j.co.Status().Consumed)
	})
}

func TestALongCallIsNotCancelledAfterAnEarlierFailure(t *testing.T) {
	withPullsAndPop(t, func(t *testing.T, pop bool) {
		var finished rig.Inbox
		startHungJobs(t, pocketmq.ConsumerConfig{Pop: pop}, 1, func(ctx context.Context, m *pocketmq.MessageExt) error {
			if m.ReconsumeTimes == 0 {
				return rig.ErrTrial
			}
			err := succeedAfter(40*time.Minute)(ctx, "")
			if err == nil {
				finished.Put("", []*pocketmq.MessageExt{m})
			}
			return err
		})
		time.Sleep(41 * time.Minute)
		assert.Equal(t, []string{"hung 0"}, finished.Bodies())
	})
}

func TestAConsumerWarnsWhileAllItsWorkersAreOverdue(t *testing.T) {
	withPullsAndPop(t, func(t *testing.T, pop bool) {
		j := startHungJobs(t, pocketmq.ConsumerConfig{Pop: pop, Concurrency: 2}, 2, untilCancelled)
		time.Sleep(16 * time.Minute)
		assert.Equal(t, 1, j.log.count(allOverdue))
		time.Sleep(30 * time.Minute)
		assert.Equal(t, 3, j.log.count(allOverdue))
		assert.Equal(t, 2, j.most, "Concurrency stays the limit")
	})
}
