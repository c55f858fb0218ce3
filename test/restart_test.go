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
	"github.com/pocketmq/pocketmq/test/internal/rig"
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
	rig.SkipUnlessMemory(t, "clients over the wire may outlive their broker")
	return pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}}
}

// endlessWorker completes cfg with a handler that runs until it is cancelled.
func endlessWorker(cfg pocketmq.ConsumerConfig, in *rig.Inbox) pocketmq.ConsumerConfig {
	cfg.Group, cfg.Subscriptions = "G", rig.All("T")
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		in.Put("", msgs)
		<-ctx.Done()
		return ctx.Err()
	}
	return cfg
}

// resumed starts an endlessWorker, and returns what it gets within resumeTime.
func resumed(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig) []rig.Arrival {
	var in rig.Inbox
	rig.Consumer(t, c, endlessWorker(cfg, &in))
	time.Sleep(resumeTime)
	return in.Arrivals()
}

// eachWorker runs f for each kind of push consumer, on a cluster with one job.
func eachWorker(t *testing.T, f func(*testing.T, *pocketmq.Cluster, pocketmq.ClusterConfig, pocketmq.ConsumerConfig)) {
	t.Parallel()
	for name, worker := range map[string]pocketmq.ConsumerConfig{
		"pulls": {}, "orderly pulls": {Orderly: true}, "POP": {Pop: true}, "orderly POP": {Pop: true, Orderly: true}, "lite": {Pop: true, LiteTopics: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg, job, topic := jobsCluster(t), rig.Text("T", "job"), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}
				cfg.Topics = nil
				if worker.LiteTopics {
					job.LiteTopic, topic.MessageType = "key", pocketmq.MessageTypeLite
				}
				c := rig.Run(t, cfg)
				require.NoError(t, c.Admin().CreateTopic(t.Context(), topic))
				mqtest.Publish(t, c, job)
				f(t, c, cfg, worker)
			})
		})
	}
}

func TestShutdownHandsBackWhatItCancels(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, _ pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		co := rig.Consumer(t, c, endlessWorker(worker, new(rig.Inbox)))
		time.Sleep(time.Second)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, co.Shutdown(ctx), pocketmq.ErrHandlersRunning)
		assert.Equal(t, time.Second, time.Since(began))
		got := resumed(t, c, worker)
		require.Len(t, got, 1)
		assert.Zero(t, got[0].Msg.ReconsumeTimes)
	})
}

func TestShutdownAtItsDeadlineAwaitsTheAcknowledgementsOfFinishedJobs(t *testing.T) {
	for name, worker := range map[string]pocketmq.ConsumerConfig{"Pop": {Pop: true}, "LiteTopics": {LiteTopics: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, jobsCluster(t))
				job := rig.Text("T", "job")
				if worker.LiteTopics {
					job.LiteTopic = "key"
				}
				worker.Group, worker.Subscriptions = "G", rig.All("T")
				worker.Handler = func(context.Context, []*pocketmq.MessageExt) error {
					time.Sleep(10 * time.Millisecond) // the send has returned
					return c.Pause("broker-a", 0)
				}
				co := rig.Consumer(t, c, worker)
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
		co := rig.Consumer(t, c, deaf)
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
			assert.True(t, !worker.Pop || got[0].Msg.ReconsumeTimes == attempt)
			killCluster(t, c)
			killCluster(t, rig.Run(t, cfg)) // a start that is killed at once changes nothing
			c = rig.Run(t, cfg)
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
				c = rig.Run(t, cfg)
			}
			co := rig.Consumer(t, c, endlessWorker(worker, new(rig.Inbox)))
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
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Pop: true, Handler: obeyBody})
		mqtest.Publish(t, c, rig.Text("T", "die"), rig.Text("T", "die"), rig.Text("T", "die"))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		require.NoError(t, rig.ErrorOf(c.Admin().ResendAndDeleteDeadLetters(t.Context(), "g", nil)))
		time.Sleep(2 * time.Second)
		resp, err := protocol.Call(t.Context(), rig.Dial(t, c, "broker-a").(protocol.Handler), &protocol.PopMessageRequest{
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
		failing.Handler = func(context.Context, []*pocketmq.MessageExt) error {
			return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
		}
		rig.Consumer(t, c, failing)
		time.Sleep(20 * time.Second) // the offsets of pulls are saved
		killCluster(t, c)
		var in rig.Inbox
		rig.Consumer(t, rig.Run(t, cfg), endlessWorker(worker, &in))
		time.Sleep(time.Minute)
		require.Len(t, in.Arrivals(), 1)
		assert.WithinRange(t, in.Arrivals()[0].At, due, due.Add(resumeTime))
	})
}

func TestARestartOfOnlyTheBrokerRedeliversNothing(t *testing.T) {
	eachWorker(t, func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ClusterConfig, worker pocketmq.ConsumerConfig) {
		for range 2 { // without and with an earlier run
			var in rig.Inbox
			rig.Consumer(t, c, endlessWorker(worker, &in))
			time.Sleep(resumeTime)
			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			time.Sleep(2 * time.Minute)
			assert.Len(t, in.Arrivals(), 1)
			killCluster(t, c)
			c = rig.Run(t, cfg)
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
			return rig.Run(t, wired)
		},
		"service": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := rig.Run(t, *cfg)
			startIdleService(t, c)
			return c
		},
		"endpoint on the transport": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := rig.Run(t, *cfg)
			conn, err := c.Transport().DialBroker(inprocess.WithDirectCalls(t.Context()), protocol.Dial{Node: "proxy", Addr: c.Master("broker-a").Addr()})
			require.NoError(t, err)
			require.NoError(t, conn.Close())
			return c
		},
		"same network": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := rig.Run(t, *cfg)
			cfg.Transport = c.Transport()
			return c
		},
		"corrupt mark": func(t *testing.T, cfg *pocketmq.ClusterConfig) *pocketmq.Cluster {
			c := rig.Run(t, *cfg)
			require.NoError(t, os.Truncate(filepath.Join(c.Master("broker-a").Dir(), "config", "inProcess.json"), 5))
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg, worker := jobsCluster(t), pocketmq.ConsumerConfig{Pop: true}
				rig.Stop(t, rig.Run(t, cfg))
				c := first(t, &cfg)
				mqtest.Publish(t, c, rig.Text("T", "job"))
				transacting(t, c, true)
				require.Len(t, resumed(t, c, worker), 1)
				for range 2 {
					killCluster(t, c)
					c = rig.Run(t, cfg)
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
			c := rig.Run(t, cfg)
			transacting(t, c, true)
			killCluster(t, c)
			c = rig.Run(t, cfg)
			time.Sleep(late)
			transacting(t, c, true)
			transacting(t, c, false)
			time.Sleep(resumeTime)
			assert.Len(t, mqtest.Messages(t, c, "T"), 1, "the new transaction keeps its immunity")
		})
	}
}

func TestASavedReceiptOfAnEarlierRunStillAcknowledges(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg, simple := jobsCluster(t), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")}
		c := rig.Run(t, cfg)
		mqtest.Publish(t, c, rig.Text("T", "job"))
		co, err := c.StartSimpleConsumer(t.Context(), simple)
		require.NoError(t, err)
		got, err := co.Receive(t.Context(), 1, 0)
		require.NoError(t, err)
		rig.Stop(t, c)
		rig.Stop(t, rig.Run(t, cfg))
		co, err = rig.Run(t, cfg).StartSimpleConsumer(t.Context(), simple)
		require.NoError(t, err)
		assert.NoError(t, co.Ack(t.Context(), got...))
	})
}

func TestADurationPassedToReceiveOutlastsARestartUnlikeTheDefault(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := jobsCluster(t)
		c := rig.Run(t, cfg)
		mqtest.Publish(t, c, rig.Text("T", "requested"), rig.Text("T", "default"))
		co, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		require.NoError(t, rig.ErrorOf(co.Receive(t.Context(), 1, time.Hour)))
		require.NoError(t, rig.ErrorOf(co.Receive(t.Context(), 1, 0)))
		killCluster(t, c)
		got := resumed(t, rig.Run(t, cfg), pocketmq.ConsumerConfig{Pop: true})
		require.Len(t, got, 1)
		assert.Equal(t, "default", string(got[0].Msg.Body))
	})
}

func TestInterruptedWorkResumesOnAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg, worker := jobsCluster(t), pocketmq.ConsumerConfig{Pop: true, Concurrency: 1}
		cfg.Durable, cfg.MaxBytes = true, 4<<20
		c := rig.Run(t, cfg)
		mqtest.Publish(t, c, rig.Text("T", "job"))
		require.Len(t, resumed(t, c, worker), 1)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var err error
		for err == nil {
			_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 4000)})
		}
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		killCluster(t, c)
		got := resumed(t, rig.Run(t, cfg), worker)
		require.Len(t, got, 1)
		assert.Equal(t, "job", string(got[0].Msg.Body))
	})
}

func TestAJobThatCrashesTheProgramTakesNoOtherJobWithIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const retries = 30 // another job stays level with it with a chance of a half at each start
		cfg := jobsCluster(t)
		c := rig.Run(t, cfg)
		mqtest.Publish(t, c, rig.Text("T", "a"), rig.Text("T", "b"), rig.Text("T", "crash"), rig.Text("T", "c"))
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
			rig.Consumer(t, c, crashing)
			<-crashed
			time.Sleep(50 * time.Millisecond)
			killCluster(t, c)
			c = rig.Run(t, cfg)
		}
		assert.Len(t, resumed(t, c, worker), 3)
		dead := mqtest.DeadLetters(t, c, "G")
		require.Len(t, dead, 1)
		assert.Equal(t, "crash", string(dead[0].Body))
	})
}
