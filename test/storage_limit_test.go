package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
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
)

const smallLimit = 4 << 20

// limitRig is a broker with MaxBytes and topic T. It checks the directory's size throughout.
type limitRig struct {
	t      *testing.T
	c      *pocketmq.Cluster
	p      *pocketmq.Producer
	events eventLog
	sent   int
	names  int // of the lite topics that it sends to
}

func newLimitRig(t *testing.T, cfg pocketmq.ClusterConfig) *limitRig {
	r := &limitRig{t: t}
	cfg.Topics, cfg.OnEvent = map[string]int{"T": 2}, r.events.add
	cfg.Groups[0].Config.MaxBytes = smallLimit
	r.c = run(t, cfg)
	r.p = producer(t, r.c, pocketmq.ProducerConfig{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		for ; ctx.Err() == nil && r.withinLimit(); time.Sleep(2 * time.Second) {
		}
	}()
	return r
}

func (r *limitRig) size(b *pocketmq.Broker) (bytes int64) {
	_ = filepath.WalkDir(b.Dir(), func(_ string, e fs.DirEntry, err error) error {
		if err == nil { // else retention has removed it
			if info, err := e.Info(); err == nil && !e.IsDir() {
				bytes += info.Size()
			}
		}
		return nil
	})
	return bytes
}

func (r *limitRig) withinLimit() (ok bool) {
	for b := range r.c.Brokers() {
		if !assert.LessOrEqual(r.t, r.size(b), int64(smallLimit)) {
			return false
		}
	}
	return true
}

// send sends a batch of about 16 KiB with bodies of a size.
func (r *limitRig) send(size int) error {
	batch := make([]*pocketmq.Message, max(16<<10/(size+200), 1))
	for i := range batch {
		batch[i] = &pocketmq.Message{Topic: "T", Body: make([]byte, size)}
		if r.names > 0 {
			batch[i].LiteTopic = fmt.Sprint("name", r.sent/len(batch)%r.names)
		}
		_, _ = rand.Read(batch[i].Body)
	}
	_, err := r.p.SendBatch(r.t.Context(), batch)
	if err == nil {
		r.sent += len(batch)
	}
	return err
}

func (r *limitRig) fill(size int) (err error) {
	for err == nil {
		err = r.send(size)
		time.Sleep(time.Millisecond)
	}
	require.ErrorIs(r.t, err, pocketmq.ErrDiskFull)
	r.withinLimit()
	return err
}

func (r *limitRig) consume(cfg pocketmq.ConsumerConfig, takes time.Duration) (*pocketmq.Consumer, *atomic.Int64) {
	var handled atomic.Int64
	cfg.Group, cfg.Subscriptions = "G", all("T")
	cfg.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
		time.Sleep(takes)
		handled.Add(1)
		return nil
	})
	return consumer(r.t, r.c, cfg), &handled
}

func (r *limitRig) requireConsumed(handled *atomic.Int64) {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Hour)
	defer cancel()
	require.NoError(r.t, r.c.WaitConsumed(ctx, "G"))
	assert.GreaterOrEqual(r.t, handled.Load(), int64(r.sent))
	assert.Empty(r.t, eventsOf[pocketmq.UnconsumedDeleted](&r.events))
}

// keeping needs no fsync, which keeps the tests quick.
func keeping(slaves int) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: pair(slaves, pocketmq.BrokerConfig{KeepUnconsumed: true})}
}

// Long errors soon use up the share of outcomes. Each further retry must then replace its message.
func TestRetriesReplaceTheirMessagesWithoutPauses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(0))
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "G", "T"))
		_ = r.fill(1500)
		fail := func(context.Context, *pocketmq.MessageExt) error {
			return pocketmq.RetryIn(errors.New(strings.Repeat("x", 1000)), 5*time.Second)
		}
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: pocketmq.EachMessage(fail)})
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
			bubble(t, func(t *testing.T) {
				r := newLimitRig(t, keeping(tc.slaves))
				if tc.consumer.LiteTopics {
					r.names = 50
				}
				co, handled := r.consume(tc.consumer, 5*time.Millisecond)
				for range testenv.Size(1, 3) {
					co.Pause()
					assert.ErrorContains(t, r.fill(tc.size), "BrokerConfig.MaxBytes")
					assert.True(t, tc.size < 1000 || r.size(r.c.Master("broker-a")) > smallLimit*5/8)
					co.Resume()
					r.requireConsumed(handled)
					time.Sleep(11 * time.Second)
					require.NoError(t, r.send(tc.size))
				}
			})
		})
	}
}

func TestRetriesAtMaxBytesDoNotStopTheConsumer(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		pop   bool
		retry func(*pocketmq.MessageExt) error
	}{
		"timers": {retry: func(m *pocketmq.MessageExt) error {
			return pocketmq.RetryIn(errTrial, time.Duration(1+m.QueueOffset%90)*time.Second)
		}},
		"delay levels": {retry: func(m *pocketmq.MessageExt) error { return pocketmq.RetryAfter(errTrial, 1+int(m.QueueOffset%6)) }},
		"POP":          {pop: true, retry: func(*pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) }},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newLimitRig(t, keeping(0))
				var handled atomic.Int64
				co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: tc.pop,
					Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
						if m.ReconsumeTimes < testenv.Size(1, 3) {
							return tc.retry(m)
						}
						handled.Add(1)
						return nil
					})})
				co.Pause()
				_ = r.fill(testenv.Size(3000, 100))
				co.Resume()
				r.requireConsumed(&handled)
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
			bubble(t, func(t *testing.T) {
				r := newLimitRig(t, keeping(0))
				r.names = tc.names
				if tc.reset {
					co, _ := r.consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
					for ; r.sent < smallLimit/tc.size; time.Sleep(200 * time.Millisecond) {
						require.NoError(t, r.send(tc.size))
					}
					require.NoError(t, co.Shutdown(t.Context()))
					require.NoError(t, second(r.c.Admin().ResetOffsets(t.Context(), "G", "T", time.UnixMilli(1))))
					r.sent = int(agreedLag(t, r.c, "G"))
				}
				outageCalls := testenv.Size(2000, 50000)
				if tc.names > 0 { // each lite topic fails once a second, and requireConsumed waits an hour
					outageCalls = min(outageCalls, 3000*tc.names)
				}
				var calls, handled atomic.Int64
				co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: true, LiteTopics: tc.names > 0, MaxReconsume: 1 << 30,
					Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
						if calls.Add(1) < int64(outageCalls) {
							return pocketmq.RetryIn(errTrial, time.Second)
						}
						handled.Add(1)
						return nil
					})})
				co.Pause()
				for tc.burst && r.send(tc.size) == nil {
				}
				_ = r.fill(tc.size)
				co.Resume()
				r.requireConsumed(&handled)
				time.Sleep(11 * time.Second)
				require.NoError(t, r.send(tc.size))
			})
		})
	}
}

func TestShortRunsDrainABrokerThatRetriesHaveFilled(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := keeping(0)
		cfg.Dir = t.TempDir()
		r := newLimitRig(t, cfg)
		r.names = 8
		require.NoError(t, r.c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", Lite: pocketmq.LiteGroup{Parent: "T", Wildcard: true}}))
		_ = r.fill(20000)
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true,
			Handler: func(context.Context, []*pocketmq.MessageExt) error {
				return pocketmq.RetryIn(errTrial, time.Millisecond)
			}})
		for co.Status().Failed < 3000 { // their records take more than the broker has left
			time.Sleep(10 * time.Millisecond)
		}
		require.NoError(t, co.Shutdown(t.Context()))
		for runs := 0; agreedLag(t, r.c, "G") > 0; runs++ {
			require.Less(t, runs, 60)
			require.NoError(t, r.c.Master("broker-a").Close())
			time.Sleep(time.Minute)
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
			co, _ := r.consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
			time.Sleep(2 * time.Second)
			require.NoError(t, co.Shutdown(t.Context()))
		}
	})
}

func TestAWaitingLiteTopicKeepsOnlyItsOwnMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(1))
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.LiteTopic == "waits" {
					return pocketmq.RetryIn(errTrial, time.Hour)
				}
				return nil
			})})
		r.names = 5
		for i := range 500 {
			if i%50 == 0 {
				require.NoError(t, second(r.p.Send(t.Context(), liteMessage("waits", i/50))))
			}
			require.NoError(t, r.send(20000))
			time.Sleep(200 * time.Millisecond)
		}
		var inParent []string // which exports and migrations read
		for _, m := range mqtest.Messages(t, r.c, "T") {
			if m.LiteTopic == "waits" {
				inParent = append(inParent, string(m.Body))
			}
		}
		assert.Equal(t, numbers(10), inParent)
		assert.Empty(t, eventsOf[pocketmq.UnconsumedDeleted](&r.events))
	})
}

func TestMaxBytesRefusesNothingWhileTheConsumerKeepsUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(0))
		_, handled := r.consume(pocketmq.ConsumerConfig{}, 0)
		for range testenv.Size(1500, 5000) { // more than the limit in consume queues and index too
			require.NoError(t, r.send(1))
			time.Sleep(20 * time.Millisecond)
		}
		r.requireConsumed(handled)
	})
}

func TestMaxBytesAloneDeletesTheOldestMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Groups: pair(0, pocketmq.BrokerConfig{}), Subscriptions: map[string][]string{"G": {"T"}}})
		for range 400 {
			require.NoError(t, r.send(1000))
			time.Sleep(20 * time.Millisecond)
		}
		assert.NotEmpty(t, eventsOf[pocketmq.UnconsumedDeleted](&r.events))
	})
}

func TestMaxBytesHoldsForConcurrentLargeSends(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{})})
		body := make([]byte, 600<<10)
		_, _ = rand.Read(body)
		var stored atomic.Int64
		concurrently(func(int) {
			if _, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body}); err == nil {
				stored.Add(1)
			} else {
				assert.ErrorIs(t, err, pocketmq.ErrDiskFull)
			}
		})
		assert.EqualValues(t, 2, stored.Load(), "three more copies must fit, to move, deliver and retry one")
		assert.ErrorContains(t, r.fill(1000), "topic T, which has no subscription")
	})
}

func TestMaxBytesNeedsRoomForManyFiles(t *testing.T) {
	t.Parallel()
	for want, broker := range map[string]pocketmq.BrokerConfig{
		"at least 4194304":  {MaxBytes: 1 << 20},
		"CommitLogFileSize": {MaxBytes: 32 << 20, CommitLogFileSize: 4 << 20},
		"must be positive":  {MaxBytes: -2},
	} {
		assert.ErrorContains(t, second(pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Groups: pair(0, broker)})), want)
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
				cfg := pocketmq.ClusterConfig{Dir: dir, Topics: map[string]int{"T": 1}, Groups: pair(0, pocketmq.BrokerConfig{Flush: flush, CommitLogFileSize: smallFile})}
				c, err := startCluster(t.Context(), t, cfg)
				require.NoError(t, err)
				p, acked := producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries}), 1
				consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: new(inbox).handler("")})
				require.NoError(t, second(p.Send(t.Context(), text("T", "0"))))
				require.NoError(t, os.Rename(dir, moved))
				if removed {
					require.NoError(t, os.RemoveAll(moved))
				}
				for ; err == nil && acked < 200; acked++ {
					_, err = p.Send(t.Context(), text("T", "%d", acked))
				}
				assert.ErrorContains(t, err, "renamed or removed")
				assert.True(t, flush == pocketmq.AsyncFlush || acked == 2, "%d sends succeeded", acked-2)
				assert.ErrorIs(t, c.Master("broker-a").Status().Err, pocketmq.ErrFenced)
				time.Sleep(time.Minute)
				assert.Error(t, c.Shutdown(t.Context()))
				assert.NoDirExists(t, dir)
				cfg.Dir = moved
				if !removed {
					assert.Subset(t, bodiesOf(queueContent(t, run(t, cfg), queue("T", "broker-a", 0))), numbers(acked-1))
				}
			})
		}
	}
}

func TestThePrefetchFollowsTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	synctest.Test(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		p := producer(t, c, pocketmq.ProducerConfig{})
		body := make([]byte, 250_000)
		_, _ = rand.Read(body)
		for range 100 {
			require.NoError(t, second(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body})))
		}
		old := debug.SetMemoryLimit(64 << 20)
		co := consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			<-ctx.Done()
			return ctx.Err()
		}})
		debug.SetMemoryLimit(old)
		time.Sleep(time.Second)
		assert.InDelta(t, 8<<20, co.Status().Received*int64(len(body)), 4<<20)
	})
}
