package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Long errors soon use up the share of outcomes. Each further retry must then replace its message.
func TestRetriesReplaceTheirMessagesWithoutPauses(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		require.NoError(t, r.Cluster.Admin().CreateSubscription(t.Context(), "G", "T"))
		_ = r.Fill(1500)
		fail := func(context.Context, *pocketmq.MessageExt) error {
			return pocketmq.RetryIn(errors.New(strings.Repeat("x", 1000)), 5*time.Second)
		}
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: pocketmq.EachMessage(fail)})
		time.Sleep(30 * time.Second)
		before := co.Status().SentBack
		time.Sleep(20 * time.Second)
		assert.Greater(t, co.Status().SentBack-before, int64(100), "a pause of a second after each allows about 20")
	})
}

func TestConsumingMakesRoomBelowMaxBytes(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		consumer     pocketmq.ConsumerConfig
		slaves, size int
	}{
		"pulls":        {size: 1000},
		"POP":          {consumer: pocketmq.ConsumerConfig{Pop: true}, size: 1000},
		"with a slave": {consumer: pocketmq.ConsumerConfig{Pop: true}, slaves: 1, size: 3000},
		// The two records of each delivery are larger than its message.
		"single pops of tiny messages": {consumer: pocketmq.ConsumerConfig{Pop: true, Orderly: true}, size: 1},
		"tiny lite messages":           {consumer: pocketmq.ConsumerConfig{LiteTopics: true}, size: 1},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewLimitedBroker(t, rig.KeepingConfig(tc.slaves))
				if tc.consumer.LiteTopics {
					r.Names = 50
				}
				co, handled := r.Consume(tc.consumer, 5*time.Millisecond)
				for range testenv.Size(1, 3) {
					co.Pause()
					assert.ErrorContains(t, r.Fill(tc.size), "BrokerConfig.MaxBytes")
					assert.True(t, tc.size < 1000 || r.Size(r.Cluster.Master("broker-a")) > rig.SmallLimit*5/8)
					co.Resume()
					r.RequireConsumed(handled)
					time.Sleep(11 * time.Second)
					require.NoError(t, r.Send(tc.size))
				}
			})
		})
	}
}

// At a full broker, failing handlers advance at the cleaner's limited pace, for which no total time is
// promised. So the test requires progress while they fail, and the end of the backlog afterwards.
func TestRetriesAtMaxBytesDoNotStopTheConsumer(t *testing.T) {
	t.Parallel()
	const failingTime, longestPause = 15 * time.Minute, 3 * time.Minute // the longest delay is 2 minutes
	for name, tc := range map[string]struct {
		pop   bool
		retry func(*pocketmq.MessageExt) error
	}{
		"timers": {retry: func(m *pocketmq.MessageExt) error {
			return pocketmq.RetryIn(rig.ErrTrial, time.Duration(1+m.QueueOffset%90)*time.Second)
		}},
		"delay levels": {retry: func(m *pocketmq.MessageExt) error { return pocketmq.RetryAfter(rig.ErrTrial, 1+int(m.QueueOffset%6)) }},
		"POP":          {pop: true, retry: func(*pocketmq.MessageExt) error { return pocketmq.RetryIn(rig.ErrTrial, time.Minute) }},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
				var calls, handled atomic.Int64
				failuresEnd := time.Now().Add(failingTime)
				co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: tc.pop,
					Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
						calls.Add(1)
						if m.ReconsumeTimes < testenv.Size(1, 3) && time.Now().Before(failuresEnd) {
							return tc.retry(m)
						}
						handled.Add(1)
						return nil
					})})
				co.Pause()
				_ = r.Fill(testenv.Size(3000, 100))
				co.Resume()
				for time.Now().Before(failuresEnd) && handled.Load() < int64(r.Sent) {
					before := calls.Load()
					time.Sleep(longestPause)
					require.Greater(t, calls.Load(), before, "handler calls")
				}
				r.RequireConsumed(&handled)
			})
		})
	}
}

// An outage of the receiver writes many times the limit in records of POP.
func TestALongOutageAtMaxBytesDoesNotStopTheConsumer(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		names, size int
		burst       bool
		reset       bool // the messages were consumed before
	}{
		"after a reset": {names: 50, size: 3000, reset: true},
		"POP":           {size: 3000}, "few lite topics": {names: 8, size: 3000}, "many lite topics": {names: 200, size: 20000}, "in a burst": {names: 20, size: 1000, burst: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
				r.Names = tc.names
				if tc.reset {
					co, _ := r.Consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
					for ; r.Sent < rig.SmallLimit/tc.size; time.Sleep(200 * time.Millisecond) {
						require.NoError(t, r.Send(tc.size))
					}
					require.NoError(t, co.Shutdown(t.Context()))
					require.NoError(t, rig.ErrorOf(r.Cluster.Admin().ResetOffsets(t.Context(), "G", "T", time.UnixMilli(1))))
					r.Sent = int(agreedLag(t, r.Cluster, "G"))
				}
				outageCalls := testenv.Size(2000, 50000)
				if tc.names > 0 { // each lite topic fails once a second, and requireConsumed waits an hour
					outageCalls = min(outageCalls, 3000*tc.names)
				}
				var calls, handled atomic.Int64
				co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true, LiteTopics: tc.names > 0, MaxReconsume: 1 << 30,
					Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
						if calls.Add(1) < int64(outageCalls) {
							return pocketmq.RetryIn(rig.ErrTrial, time.Second)
						}
						handled.Add(1)
						return nil
					})})
				co.Pause()
				for tc.burst && r.Send(tc.size) == nil {
				}
				_ = r.Fill(tc.size)
				co.Resume()
				r.RequireConsumed(&handled)
				time.Sleep(11 * time.Second)
				require.NoError(t, r.Send(tc.size))
			})
		})
	}
}

func TestShortRunsDrainABrokerThatRetriesHaveFilled(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.KeepingConfig(0)
		cfg.Dir = t.TempDir()
		r := rig.NewLimitedBroker(t, cfg)
		r.Names = 8
		require.NoError(t, r.Cluster.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", Lite: pocketmq.LiteGroup{Parent: "T", Wildcard: true}}))
		_ = r.Fill(20000)
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true,
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				return pocketmq.RetryIn(rig.ErrTrial, time.Millisecond)
			}})
		for co.Status().Failed < 3000 { // their records take more than the broker has left
			time.Sleep(10 * time.Millisecond)
		}
		require.NoError(t, co.Shutdown(t.Context()))
		for runs := 0; agreedLag(t, r.Cluster, "G") > 0; runs++ {
			require.Less(t, runs, 60)
			require.NoError(t, r.Cluster.Master("broker-a").Close())
			time.Sleep(time.Minute)
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
			co, _ := r.Consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
			time.Sleep(2 * time.Second)
			require.NoError(t, co.Shutdown(t.Context()))
		}
	})
}

func TestAWaitingLiteTopicKeepsOnlyItsOwnMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(1))
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.LiteTopic == "waits" {
					return pocketmq.RetryIn(rig.ErrTrial, time.Hour)
				}
				return nil
			})})
		r.Names = 5
		for i := range 500 {
			if i%50 == 0 {
				require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), liteMessage("waits", i/50))))
			}
			require.NoError(t, r.Send(20000))
			time.Sleep(200 * time.Millisecond)
		}
		var inParent []string // which exports and migrations read
		for _, m := range mqtest.Messages(t, r.Cluster, "T") {
			if m.LiteTopic == "waits" {
				inParent = append(inParent, string(m.Body))
			}
		}
		assert.Equal(t, rig.Numbers(10), inParent)
		assert.Empty(t, rig.EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
	})
}

func TestMaxBytesRefusesNothingWhileTheConsumerKeepsUp(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		_, handled := r.Consume(pocketmq.ConsumerConfig{}, 0)
		for range testenv.Size(1500, 5000) { // more than the limit in consume queues and index too
			require.NoError(t, r.Send(1))
			time.Sleep(20 * time.Millisecond)
		}
		r.RequireConsumed(handled)
	})
}

func TestMaxBytesAloneDeletesTheOldestMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Groups: rig.Pair(0, pocketmq.BrokerConfig{}), Subscriptions: map[string][]string{"G": {"T"}}})
		for range 400 {
			require.NoError(t, r.Send(1000))
			time.Sleep(20 * time.Millisecond)
		}
		assert.NotEmpty(t, rig.EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
	})
}

func TestMaxBytesHoldsForConcurrentLargeSends(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{})})
		body := make([]byte, 600<<10)
		_, _ = rand.Read(body)
		var stored atomic.Int64
		rig.SendConcurrently(func(int) {
			if _, err := r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body}); err == nil {
				stored.Add(1)
			} else {
				assert.ErrorIs(t, err, pocketmq.ErrDiskFull)
			}
		})
		assert.EqualValues(t, 2, stored.Load(), "three more copies must fit, to move, deliver and retry one")
		assert.ErrorContains(t, r.Fill(1000), "topic T, which has no subscription")
	})
}

func TestMaxBytesNeedsRoomForManyFiles(t *testing.T) {
	t.Parallel()
	for want, broker := range map[string]pocketmq.BrokerConfig{
		"at least 4194304":  {MaxBytes: 1 << 20},
		"CommitLogFileSize": {MaxBytes: 32 << 20, CommitLogFileSize: 4 << 20},
		"must be positive":  {MaxBytes: -2},
	} {
		assert.ErrorContains(t, rig.ErrorOf(pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Groups: rig.Pair(0, broker)})), want)
	}
}

func TestAMovedDirectoryFencesItsStore(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not move a directory that has open files")
	}
	t.Parallel()
	for _, flush := range []pocketmq.FlushMode{pocketmq.SyncFlush, pocketmq.AsyncFlush} {
		for _, removed := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				dir, moved := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "moved")
				cfg := pocketmq.ClusterConfig{Dir: dir, Topics: map[string]int{"T": 1}, Groups: rig.Pair(0, pocketmq.BrokerConfig{Flush: flush, CommitLogFileSize: rig.SmallFile})}
				c, err := rig.StartCluster(t.Context(), t, cfg)
				require.NoError(t, err)
				p, acked := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries}), 1
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
				require.NoError(t, rig.ErrorOf(p.Send(t.Context(), rig.Text("T", "0"))))
				require.NoError(t, os.Rename(dir, moved))
				if removed {
					require.NoError(t, os.RemoveAll(moved))
				}
				for ; err == nil && acked < 200; acked++ {
					_, err = p.Send(t.Context(), rig.Text("T", "%d", acked))
				}
				assert.ErrorContains(t, err, "renamed or removed")
				assert.True(t, flush == pocketmq.AsyncFlush || acked == 2, "%d sends succeeded", acked-2)
				assert.ErrorIs(t, c.Master("broker-a").Status().Err, pocketmq.ErrFenced)
				time.Sleep(time.Minute)
				assert.Error(t, c.Shutdown(t.Context()))
				assert.NoDirExists(t, dir)
				cfg.Dir = moved
				if !removed {
					assert.Subset(t, rig.BodiesOf(rig.QueueContent(t, rig.Run(t, cfg), rig.Queue("T", "broker-a", 0))), rig.Numbers(acked-1))
				}
			})
		}
	}
}

func TestThePrefetchFollowsTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	synctest.Test(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		body := make([]byte, 250_000)
		_, _ = rand.Read(body)
		for range 100 {
			require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body})))
		}
		old := debug.SetMemoryLimit(64 << 20)
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}})
		debug.SetMemoryLimit(old)
		time.Sleep(time.Second)
		assert.InDelta(t, 8<<20, co.Status().Received*int64(len(body)), 4<<20)
	})
}
