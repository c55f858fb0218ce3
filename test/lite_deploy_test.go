package pocketmq_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// deployRig runs the versions of a pool, group G, that turns LiteTopics on.
type deployRig struct {
	t *testing.T
	c *pocketmq.Cluster

	mu       sync.Mutex // guards finished
	finished []string
}

func newDeployRig(t *testing.T, durable bool) *deployRig {
	return &deployRig{t: t, c: rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: durable, Topics: map[string]int{"T": 2, "U": 1}})}
}

// config has a handler that fails "retry" once, and gives "dead" up once.
func (r *deployRig) config() pocketmq.ConsumerConfig {
	return pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"),
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			switch body := string(m.Body); {
			case body == "retry" && m.ReconsumeTimes == 0:
				return pocketmq.RetryIn(rig.ErrTrial, time.Hour)
			case body == "dead" && m.ReconsumeTimes == 0:
				return pocketmq.DeadLetter(rig.ErrTrial)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			r.finished = append(r.finished, string(m.Body))
			return nil
		})}
}

func (r *deployRig) startPool(pops bool) *pocketmq.Consumer {
	cfg := r.config()
	cfg.Pop = pops
	return rig.Consumer(r.t, r.c, cfg)
}

func (r *deployRig) stop(pool *pocketmq.Consumer) {
	time.Sleep(time.Minute)
	require.NoError(r.t, pool.Shutdown(r.t.Context()))
}

func (r *deployRig) startLite() error {
	cfg := r.config()
	cfg.LiteTopics = true
	return rig.ErrorOf(r.c.StartConsumer(r.t.Context(), cfg))
}

func (r *deployRig) assertFinishedOnce(want ...string) {
	r.t.Helper()
	mqtest.WaitConsumed(r.t, r.c, "G")
	r.mu.Lock()
	defer r.mu.Unlock()
	assert.ElementsMatch(r.t, want, slices.Clone(r.finished))
}

func TestAPoolTurnsLiteTopicsOnWithoutLossOrRepeats(t *testing.T) {
	type mode struct{ durable, pops bool }
	modes := map[string]mode{"durable pops": {true, true}, "durable pulls": {true, false}, "pops": {false, true}, "pulls": {}}
	rig.EachInBubble(t, modes, func(t *testing.T, m mode) {
		r := newDeployRig(t, m.durable)
		pool := r.startPool(m.pops)
		mqtest.Publish(t, r.c, rig.Text("T", "unnamed"), rig.Text("T", "dead"), liteMessage("a", 1), liteMessage("b", 2))
		r.stop(pool)
		scheduled := liteMessage("b", 4)
		scheduled.Delay = 10 * time.Second
		mqtest.Publish(t, r.c, liteMessage("a", 3), scheduled)

		var members sync.WaitGroup
		for range 4 {
			members.Go(func() { assert.NoError(t, r.startLite()) })
		}
		members.Wait()
		time.Sleep(time.Second)
		if m.durable {
			p := rig.Producer(t, r.c, pocketmq.ProducerConfig{})
			assert.ErrorContains(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "for no consumer"))), "set Message.LiteTopic")
		}
		require.NoError(t, rig.ErrorOf(r.c.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)))
		mqtest.Publish(t, r.c, liteMessage("a", 5))
		time.Sleep(time.Minute)
		r.assertFinishedOnce("unnamed", "dead", "1", "2", "3", "4", "5")
	})
}

func TestAPoolWithABacklogIsToldHowToTurnLiteTopicsOn(t *testing.T) {
	type backlog struct {
		pops, whileStopped bool
		m                  pocketmq.Message
		want               string
	}
	cases := map[string]backlog{
		"waiting":      {true, true, *rig.Text("T", "waits"), "waiting without a lite topic: 1"},
		"scheduled":    {true, false, pocketmq.Message{Topic: "T", Body: []byte("later"), Delay: time.Hour}, "scheduled or in a transaction, without a lite topic: 1"},
		"popped retry": {true, false, pocketmq.Message{Topic: "T", Body: []byte("retry"), LiteTopic: "a"}, "running or retrying: 1"},
		"pulled retry": {false, false, *rig.Text("T", "retry"), "running or retrying: 1"},
	}
	for mode, durable := range map[string]bool{"durable": true, "default": false} {
		t.Run(mode, func(t *testing.T) {
			rig.EachInBubble(t, cases, func(t *testing.T, b backlog) {
				r := newDeployRig(t, durable)
				pool := r.startPool(b.pops)
				mqtest.Publish(t, r.c, rig.Text("T", "first"))
				if b.whileStopped {
					r.stop(pool)
					mqtest.Publish(t, r.c, &b.m)
				} else {
					mqtest.Publish(t, r.c, &b.m)
					r.stop(pool)
				}
				err := r.startLite()
				require.ErrorContains(t, err, "("+b.want+")")
				assert.NotContains(t, err.Error(), "another group")

				pool = r.startPool(b.pops)
				time.Sleep(time.Hour)
				r.stop(pool)
				require.NoError(t, r.startLite())
				time.Sleep(time.Minute)
				r.assertFinishedOnce("first", string(b.m.Body))
			})
		})
	}
}

func TestAPoolTurnsLiteTopicsOnOnlyAfterItsOtherMembersHaveStopped(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"pops": true, "pulls": false}, func(t *testing.T, pops bool) {
		r := newDeployRig(t, true)
		pool := r.startPool(pops)
		mqtest.Publish(t, r.c, rig.Text("T", "first"))
		time.Sleep(time.Minute)
		require.ErrorContains(t, r.startLite(), "members that run without LiteTopics")
		r.stop(pool)
		assert.NoError(t, r.startLite())
	})
}

func TestAPoolGivesUpItsOtherTopicsBeforeItTurnsLiteTopicsOn(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"durable": true, "default": false}, func(t *testing.T, durable bool) {
		r := newDeployRig(t, durable)
		cfg := r.config()
		cfg.Subscriptions = rig.All("T", "U")
		r.stop(rig.Consumer(t, r.c, cfg))
		require.ErrorContains(t, r.startLite(), "also reads topic U")
		require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), "G", "U"))
		require.NoError(t, r.startLite())
		mqtest.Publish(t, r.c, liteMessage("a", 1))
		r.assertFinishedOnce("1")
	})
}

func TestAPowerFailureWhileAPoolTurnsLiteTopicsOnLosesNothing(t *testing.T) {
	const syncTime = 10 * time.Millisecond
	instants := make(map[string]time.Duration)
	for d := syncTime / 2; d < 12*syncTime; d += syncTime {
		instants[d.String()] = d
	}
	rig.EachInBubble(t, instants, func(t *testing.T, after time.Duration) {
		r := newDeployRig(t, true)
		pool := r.startPool(true)
		mqtest.Publish(t, r.c, rig.Text("T", "unnamed"), liteMessage("a", 1))
		r.stop(pool)
		mqtest.Publish(t, r.c, liteMessage("a", 2))

		require.NoError(t, r.c.SlowDisk("broker-a", 0, syncTime))
		var deploy sync.WaitGroup
		deploy.Go(func() { assert.NoError(t, r.startLite()) })
		time.Sleep(after)
		require.NoError(t, r.c.PowerOff("broker-a", 0))
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		deploy.Wait()
		time.Sleep(5 * time.Minute)
		mqtest.WaitConsumed(t, r.c, "G")
		r.mu.Lock()
		defer r.mu.Unlock()
		assert.Equal(t, []string{"2"}, slices.Compact(r.finished[2:]))
	})
}

// cancel gives up the jobs with the given bodies.
func (r *deployRig) cancel(state pocketmq.JobState, bodies ...string) {
	jobs, err := r.c.Admin().Jobs(r.t.Context(), "G", state, 100)
	require.NoError(r.t, err)
	jobs = slices.DeleteFunc(jobs, func(j pocketmq.Job) bool { return !slices.Contains(bodies, string(j.Body)) })
	require.Len(r.t, jobs, len(bodies))
	for _, job := range jobs {
		require.NoError(r.t, r.c.Admin().CancelJob(r.t.Context(), "G", job))
	}
}

func (r *deployRig) startLitePool() *pocketmq.Consumer {
	cfg := r.config()
	cfg.LiteTopics = true
	return rig.Consumer(r.t, r.c, cfg)
}

func TestAPoolTurnsLiteTopicsOnWithoutItsCancelledJobs(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"durable": true, "default": false}, func(t *testing.T, durable bool) {
		r := newDeployRig(t, durable)
		r.stop(r.startPool(true))
		mqtest.Publish(t, r.c, liteMessage("a", 1), liteMessage("a", 2), liteMessage("a", 3), liteMessage("a", 4), liteMessage("a", 5))
		r.cancel(pocketmq.JobWaiting, "2", "4")
		r.stop(r.startLitePool())
		assert.Equal(t, []string{"1", "3", "5"}, r.finished)
	})
}

func TestAPoolTurnsLiteTopicsOnAfterShutdownHasHandedJobsBack(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDeployRig(t, true)
		cfg := r.config()
		cfg.Pop = true
		cfg.Handler = pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
			if string(m.Body) != "2" {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		pool := rig.Consumer(t, r.c, cfg)
		for n := 1; n <= 3; n++ {
			mqtest.Publish(t, r.c, liteMessage("a", n))
			time.Sleep(time.Second)
		}
		grace, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Error(t, pool.Shutdown(grace))
		require.NoError(t, pool.Close())
		r.stop(r.startLitePool())
		assert.Equal(t, []string{"1", "3"}, r.finished)
	})
}

func TestAPoolWithOnlyRetriesIsNotToldToSetLiteTopics(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDeployRig(t, true)
		pool := r.startPool(true)
		mqtest.Publish(t, r.c, &pocketmq.Message{Topic: "T", Body: []byte("retry"), LiteTopic: "a"})
		r.stop(pool)
		err := r.startLite()
		require.ErrorContains(t, err, "running or retrying: 1")
		assert.NotContains(t, err.Error(), "Message.LiteTopic")
	})
}

func TestAPoolKeepsItsProgressWhenLiteTopicsIsTurnedOffAndOnAgain(t *testing.T) {
	type mode struct{ durable, pops bool }
	modes := map[string]mode{"durable pops": {true, true}, "durable pulls": {true, false}, "pops": {false, true}, "pulls": {}}
	rig.EachInBubble(t, modes, func(t *testing.T, m mode) {
		r := newDeployRig(t, m.durable)
		pool := r.startPool(m.pops)
		mqtest.Publish(t, r.c, liteMessage("a", 1))
		r.stop(pool)
		pool = r.startLitePool()
		mqtest.Publish(t, r.c, liteMessage("a", 2), liteMessage("b", 3))
		r.stop(pool)
		mqtest.Publish(t, r.c, liteMessage("a", 4), liteMessage("a", 5), liteMessage("a", 6))
		r.cancel(pocketmq.JobWaiting, "5")

		pool = r.startPool(m.pops)
		mqtest.Publish(t, r.c, liteMessage("c", 7))
		r.stop(pool)
		require.ElementsMatch(t, []string{"1", "2", "3", "4", "6", "7"}, r.finished)
		mqtest.Publish(t, r.c, liteMessage("a", 8), liteMessage("a", 9))
		r.cancel(pocketmq.JobWaiting, "9")
		r.stop(r.startLitePool())
		assert.Equal(t, []string{"8"}, r.finished[6:])
	})
}

func TestAResetReplaysWhatAPoolHasFinishedInLiteTopics(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"before it turns them off": true, "afterwards": false}, func(t *testing.T, resetsFirst bool) {
		r := newDeployRig(t, false)
		start := time.Now()
		pool := r.startLitePool()
		mqtest.Publish(t, r.c, liteMessage("a", 1))
		r.stop(pool)
		if !resetsFirst {
			r.stop(r.startPool(true))
		}
		require.NoError(t, rig.ErrorOf(r.c.Admin().ResetOffsets(t.Context(), "G", "T", start)))
		r.stop(r.startPool(true))
		assert.Equal(t, []string{"1", "1"}, r.finished)
	})
}

func TestAPulledRetryIsNotLostWhenLiteTopicsIsTurnedOnAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDeployRig(t, true)
		r.stop(r.startLitePool())
		pool := r.startPool(false)
		mqtest.Publish(t, r.c, &pocketmq.Message{Topic: "T", Body: []byte("retry"), LiteTopic: "a"})
		r.stop(pool)
		pool = r.startLitePool()
		time.Sleep(2 * time.Hour)
		r.stop(pool)
		assert.Contains(t, r.finished, "retry")
	})
}
