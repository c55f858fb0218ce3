package pocketmq_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node/inprocess"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// resumeTime is how soon after a start interrupted work runs.
const resumeTime = 2 * time.Second

// killCluster ends a run as the death of its process does: no client tells a broker.
func killCluster(t *testing.T, c *pocketmq.Cluster) {
	for b := range c.Brokers() {
		require.NoError(t, c.Kill(b.Name(), b.ID()))
	}
	require.NoError(t, c.Close())
}

func jobsCluster(t *testing.T) pocketmq.ClusterConfig {
	ofMemory(t, "clients over the wire may outlive their broker")
	return pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}}
}

// endlessWorker completes cfg with a handler that runs until it is cancelled.
func endlessWorker(cfg pocketmq.ConsumerConfig, in *inbox) pocketmq.ConsumerConfig {
	cfg.Group, cfg.Subscriptions = "G", all("T")
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		in.put("", msgs)
		<-ctx.Done()
		return ctx.Err()
	}
	return cfg
}

// resumed starts an endlessWorker, and returns what it gets within resumeTime.
func resumed(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig) []arrival {
	var in inbox
	consumer(t, c, endlessWorker(cfg, &in))
	time.Sleep(resumeTime)
	return in.arrivals()
}

// eachWorker runs f for each kind of push consumer, on a cluster with one job.
func eachWorker(t *testing.T, f func(*testing.T, *pocketmq.Cluster, pocketmq.ClusterConfig, pocketmq.ConsumerConfig)) {
	t.Parallel()
	for name, worker := range map[string]pocketmq.ConsumerConfig{
		"pulls": {}, "orderly pulls": {Orderly: true}, "POP": {Pop: true}, "orderly POP": {Pop: true, Orderly: true}, "lite": {Pop: true, LiteTopics: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				cfg, job, topic := jobsCluster(t), text("T", "job"), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}
				cfg.Topics = nil
				if worker.LiteTopics {
					job.LiteTopic, topic.MessageType = "key", pocketmq.MessageTypeLite
				}
				c := run(t, cfg)
				require.NoError(t, c.Admin().CreateTopic(t.Context(), topic))
				mqtest.Publish(t, c, job)
				f(t, c, cfg, worker)
			})
		})
	}
}

func TestShutdownHandsBackWhatItCancels(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, _ pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		co := consumer(t, c, endlessWorker(worker, new(inbox)))
		time.Sleep(time.Second)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, co.Shutdown(ctx), pocketmq.ErrHandlersRunning)
		assert.Equal(t, time.Second, time.Since(began))
		got := resumed(t, c, worker)
		require.Len(t, got, 1)
		assert.Zero(t, got[0].msg.ReconsumeTimes)
	})
}

func TestShutdownAtItsDeadlineAwaitsTheAcknowledgementsOfFinishedJobs(t *testing.T) {
	for name, worker := range map[string]pocketmq.ConsumerConfig{"Pop": {Pop: true}, "LiteTopics": {LiteTopics: true}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := run(t, jobsCluster(t))
				job := text("T", "job")
				if worker.LiteTopics {
					job.LiteTopic = "key"
				}
				worker.Group, worker.Subscriptions = "G", all("T")
				worker.Handler = func(context.Context, []*pocketmq.MessageExt) error {
					time.Sleep(10 * time.Millisecond) // the send has returned
					return c.Pause("broker-a", 0)
				}
				co := consumer(t, c, worker)
				mqtest.Publish(t, c, job)
				time.Sleep(100 * time.Millisecond)
				time.AfterFunc(100*time.Millisecond, func() { assert.NoError(t, c.Resume("broker-a", 0)) })
				ended, cancel := context.WithCancel(t.Context())
				cancel()
				_ = co.Shutdown(ended) // the acknowledgement counts as a running handler
				time.Sleep(time.Second)
				counts, err := c.Admin().JobCounts(t.Context(), "G")
				require.NoError(t, err)
				assert.Zero(t, counts)
			})
		})
	}
}

func TestShutdownHandsBackNoOrderedMessageWhoseHandlerStillRuns(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, _ pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		deaf, release := endlessWorker(worker, nil), make(chan struct{})
		defer close(release)
		deaf.Handler = func(context.Context, []*pocketmq.MessageExt) error {
			<-release
			return nil
		}
		co := consumer(t, c, deaf)
		time.Sleep(time.Second)
		began := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, co.Shutdown(ctx), pocketmq.ErrHandlersRunning)
		assert.LessOrEqual(t, time.Since(began), time.Second)
		assert.Equal(t, worker.Orderly || worker.LiteTopics, len(resumed(t, c, worker)) == 0)
	})
}

func TestInterruptedWorkResumesUntilItIsADeadLetter(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		worker.MaxReconsume = 2
		for attempt := range 3 {
			got := resumed(t, c, worker)
			require.Len(t, got, 1)
			assert.True(t, !worker.Pop || got[0].msg.ReconsumeTimes == attempt)
			killCluster(t, c)
			killCluster(t, run(t, cfg)) // a start that is killed at once changes nothing
			c = run(t, cfg)
		}
		if worker.Pop { // pulls do not count a crash
			assert.Empty(t, resumed(t, c, worker))
			assert.Len(t, mqtest.DeadLetters(t, c, "G"), 1)
		}
	})
}

func TestAResentJobThatCrashesItsProgramIsDeadAgain(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		if !worker.Pop { // pulls do not count a crash
			return
		}
		worker.MaxReconsume = 1
		for _, attempts := range []int{2, 1} { // a resend gives one more
			for range attempts {
				require.Len(t, resumed(t, c, worker), 1)
				killCluster(t, c)
				c = run(t, cfg)
			}
			co := consumer(t, c, endlessWorker(worker, new(inbox)))
			time.Sleep(resumeTime)
			require.Zero(t, co.Status().Running)
			require.NoError(t, co.Close())
			resent, err := c.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)
			require.NoError(t, err)
			require.Len(t, resent, 1)
		}
	})
}

// A prefetched delivery would use up no attempt.
func TestResentJobsAreNotPrefetched(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		co := consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Pop: true, Handler: obeyBody})
		mqtest.Publish(t, c, text("T", "die"), text("T", "die"), text("T", "die"))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, second(c.Admin().ResendAndDeleteDeadLetters(t.Context(), "g", nil)))
		time.Sleep(2 * time.Second)
		resp, err := protocol.Call(t.Context(), dial(t, c, "broker-a").(protocol.Handler), &protocol.PopMessageRequest{
			Group: "g", Topic: "%RETRY%g", MaxMessages: 1, Prefetch: 2, Invisible: time.Minute, MaxReconsumeTimes: new(int32(5)),
		})
		require.NoError(t, err)
		assert.Len(t, resp.Records, 1)
		assert.Zero(t, resp.MaxPrefetch)
	})
}

func TestARequestedWaitOutlastsARestart(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		failing, due := endlessWorker(worker, nil), time.Now().Add(time.Minute)
		failing.Handler = func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) }
		consumer(t, c, failing)
		time.Sleep(20 * time.Second) // the offsets of pulls are saved
		killCluster(t, c)
		var in inbox
		consumer(t, run(t, cfg), endlessWorker(worker, &in))
		time.Sleep(time.Minute)
		require.Len(t, in.arrivals(), 1)
		assert.WithinRange(t, in.arrivals()[0].at, due, due.Add(resumeTime))
	})
}

func TestARestartOfOnlyTheBrokerRedeliversNothing(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		for range 2 { // without and with an earlier run
			var in inbox
			consumer(t, c, endlessWorker(worker, &in))
			time.Sleep(resumeTime)
			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			time.Sleep(2 * time.Minute)
			assert.Len(t, in.arrivals(), 1)
			killCluster(t, c)
			c = run(t, cfg)
		}
	})
}

type idleService struct{}

func (idleService) Announce(context.Context) {}

func (idleService) Close() error { return nil }

func startIdleService(t *testing.T, c *pocketmq.Cluster) {
	start := func(context.Context, pocketmq.ClusterConfig) (pocketmq.Service, error) { return idleService{}, nil }
	require.NoError(t, c.StartService(t.Context(), start))
}

func TestWorkWaitsIfItsClientMayHaveSurvived(t *testing.T) {
	t.Parallel()
	// Each case starts the first run, and may change the config of the later ones.
	for name, first := range map[string]func(*testing.T, *pocketmq.ClusterConfig) *pocketmq.Cluster{
		"wire": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			wired := *cfg
			wired.Transport = remoting.NewTransport("127.0.0.1", pipenet.New())
			return run(t, wired)
		},
		"service": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := run(t, *cfg)
			startIdleService(t, c)
			return c
		},
		"endpoint on the transport": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := run(t, *cfg)
			conn, err := c.Transport().DialBroker(inprocess.WithDirectCalls(t.Context()), protocol.Dial{Node: "proxy", Addr: c.Master("broker-a").Addr()})
			require.NoError(t, err)
			require.NoError(t, conn.Close())
			return c
		},
		"same network": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := run(t, *cfg)
			cfg.Transport = c.Transport()
			return c
		},
		"corrupt mark": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := run(t, *cfg)
			require.NoError(t, os.Truncate(filepath.Join(c.Master("broker-a").Dir(), "config", "inProcess.json"), 5))
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				cfg, worker := jobsCluster(t), pocketmq.ConsumerConfig{Pop: true}
				stop(t, run(t, cfg))
				c := first(t, &cfg)
				mqtest.Publish(t, c, text("T", "job"))
				transacting(t, c, true)
				require.Len(t, resumed(t, c, worker), 1)
				for range 2 {
					killCluster(t, c)
					c = run(t, cfg)
					transacting(t, c, false)
					assert.Empty(t, resumed(t, c, worker))
				}
			})
		})
	}
}

func TestOrphanedTransactionsAreCheckedOnceACheckerRuns(t *testing.T) {
	t.Parallel()
	for _, late := range []time.Duration{0, 70 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			cfg := jobsCluster(t)
			c := run(t, cfg)
			transacting(t, c, true)
			killCluster(t, c)
			c = run(t, cfg)
			time.Sleep(late)
			transacting(t, c, true)
			transacting(t, c, false)
			time.Sleep(resumeTime)
			assert.Len(t, mqtest.Messages(t, c, "T"), 1, "the new transaction keeps its immunity")
		})
	}
}

func TestASavedReceiptOfAnEarlierRunStillAcknowledges(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg, simple := jobsCluster(t), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: all("T")}
		c := run(t, cfg)
		mqtest.Publish(t, c, text("T", "job"))
		co, err := c.StartSimpleConsumer(t.Context(), simple)
		require.NoError(t, err)
		got, err := co.Receive(t.Context(), 1, 0)
		require.NoError(t, err)
		stop(t, c)
		stop(t, run(t, cfg))
		co, err = run(t, cfg).StartSimpleConsumer(t.Context(), simple)
		require.NoError(t, err)
		assert.NoError(t, co.Ack(t.Context(), got...))
	})
}

func TestADurationPassedToReceiveOutlastsARestartUnlikeTheDefault(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := jobsCluster(t)
		c := run(t, cfg)
		mqtest.Publish(t, c, text("T", "requested"), text("T", "default"))
		co, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: all("T")})
		require.NoError(t, err)
		require.NoError(t, second(co.Receive(t.Context(), 1, time.Hour)))
		require.NoError(t, second(co.Receive(t.Context(), 1, 0)))
		killCluster(t, c)
		got := resumed(t, run(t, cfg), pocketmq.ConsumerConfig{Pop: true})
		require.Len(t, got, 1)
		assert.Equal(t, "default", string(got[0].msg.Body))
	})
}

func TestInterruptedWorkResumesOnAFullBroker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg, worker := jobsCluster(t), pocketmq.ConsumerConfig{Pop: true, Concurrency: 1}
		cfg.Durable, cfg.MaxBytes = true, 4<<20
		c := run(t, cfg)
		mqtest.Publish(t, c, text("T", "job"))
		require.Len(t, resumed(t, c, worker), 1)
		p := producer(t, c, pocketmq.ProducerConfig{})
		var err error
		for err == nil {
			_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 4000)})
		}
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		killCluster(t, c)
		got := resumed(t, run(t, cfg), worker)
		require.Len(t, got, 1)
		assert.Equal(t, "job", string(got[0].msg.Body))
	})
}

func TestAJobThatCrashesTheProgramTakesNoOtherJobWithIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const retries = 30 // another job stays level with it with a chance of a half at each start
		cfg := jobsCluster(t)
		c := run(t, cfg)
		mqtest.Publish(t, c, text("T", "a"), text("T", "b"), text("T", "crash"), text("T", "c"))
		worker := pocketmq.ConsumerConfig{Pop: true, MaxReconsume: retries}
		for range 1 + retries {
			crashing, crashed := endlessWorker(worker, nil), make(chan struct{})
			crashing.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				if string(msgs[0].Body) == "crash" {
					close(crashed)
				}
				<-ctx.Done()
				return fmt.Errorf("interrupted: %w", ctx.Err())
			}
			consumer(t, c, crashing)
			<-crashed
			time.Sleep(50 * time.Millisecond)
			killCluster(t, c)
			c = run(t, cfg)
		}
		assert.Len(t, resumed(t, c, worker), 3)
		dead := mqtest.DeadLetters(t, c, "G")
		require.Len(t, dead, 1)
		assert.Equal(t, "crash", string(dead[0].Body))
	})
}
