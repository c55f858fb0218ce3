package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// newKeepingRig is a retentionRig with KeepUnconsumed, a directory and a second topic U.
func newKeepingRig(t *testing.T, change ...func(*pocketmq.ClusterConfig)) *retentionRig {
	return newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true}, append([]func(*pocketmq.ClusterConfig){func(cfg *pocketmq.ClusterConfig) {
		cfg.Dir, cfg.Topics["U"] = t.TempDir(), 1
	}}, change...)...)
}

// outlastRetention waits until retention has deleted everything that nothing keeps.
func (r *retentionRig) outlastRetention() {
	r.noise(20)
	time.Sleep(3 * rig.PastRetention)
}

// runFor runs a consumer of group g that finishes everything.
func (r *retentionRig) runFor(d time.Duration, topics ...string) {
	var in rig.Inbox
	c := rig.Consumer(r.t, r.c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All(topics...), Handler: in.Handler("c")})
	time.Sleep(d)
	require.NoError(r.t, c.Close())
}

func (r *retentionRig) receive(topic string) []string {
	return r.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All(topic)})
}

func TestAShortVisitToOneTopicKeepsTheBacklogOfAnother(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change func(*pocketmq.ClusterConfig)
		then   func(*retentionRig)
	}{
		"running": {func(*pocketmq.ClusterConfig) {}, func(*retentionRig) {}},
		"crash":   {func(*pocketmq.ClusterConfig) {}, func(r *retentionRig) { rig.CrashAndRestart(r.t, r.c) }},
		"failover": {rig.WithFailover, func(r *retentionRig) {
			require.NoError(r.t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
			time.Sleep(time.Minute)
		}},
		"many visits": {func(*pocketmq.ClusterConfig) {}, func(r *retentionRig) {
			for range 40 {
				time.Sleep(11 * time.Second)
				r.receive("T")
			}
		}},
		"broadcasting visit": {func(*pocketmq.ClusterConfig) {}, func(r *retentionRig) {
			r.consume(pocketmq.ConsumerConfig{Group: "g", Model: pocketmq.Broadcasting})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t, tc.change)
				r.runFor(time.Second, "T", "U")
				r.send("U", 0, 20, 1)
				r.receive("T")
				tc.then(r)
				r.outlastRetention()
				assert.Less(t, r.stored("noise"), int64(10), "of 40")
				assert.ElementsMatch(t, rig.Numbers(20), r.receive("U"))
				assert.Empty(t, r.lost())
			})
		})
	}
}

func TestAGroupThatRunsWithoutATopicReleasesItWithAReport(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		r.runFor(time.Second, "T", "U")
		r.send("U", 0, 20, 1)
		r.runFor(40*time.Second, "T")
		r.outlastRetention()
		require.EqualValues(t, 20, r.stored("U"), "the group has run for less than the retention time")

		rig.CrashAndRestart(t, r.c)
		r.runFor(45*time.Second, "T")
		r.outlastRetention()
		assert.Zero(t, r.stored("U"))
		assert.Equal(t, map[string]int64{"g U age": 20}, r.lost())

		r.send("U", 0, 20, 1)
		r.outlastRetention()
		assert.Equal(t, map[string]int64{"g U age": 20}, r.lost(), "later messages were never the group's")
	})
}

func (r *retentionRig) pull(group, topic string) {
	c, err := r.c.StartPullConsumer(r.t.Context(), pocketmq.PullConsumerConfig{Group: group})
	require.NoError(r.t, err)
	res, err := c.Pull(r.t.Context(), rig.Queue(topic, "broker-a", 0), 0, 1)
	require.NoError(r.t, err)
	require.Len(r.t, res.Messages, 1)
	require.NoError(r.t, c.Close())
}

func TestPullKeepsNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		r.send("U", 0, 20, 1)
		r.pull("viewer", "U")
		require.Len(t, r.receive("U"), 20)
		r.outlastRetention()
		assert.Zero(t, r.stored("U"))
		assert.Empty(t, r.lost())
	})
}

func TestPullRenewsASubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		r.runFor(time.Second, "T", "U")
		r.send("U", 0, 20, 1)
		for range 3 {
			r.runFor(50*time.Second, "T")
			r.pull("g", "U")
		}
		r.outlastRetention()
		assert.EqualValues(t, 20, r.stored("U"))
	})
}

func TestReadingATopicAgainRestartsTheTimeWithoutIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		for range 3 {
			r.runFor(time.Second, "T", "U")
			r.runFor(50*time.Second, "T")
		}
		r.send("U", 0, 20, 1)
		r.outlastRetention()
		assert.ElementsMatch(t, rig.Numbers(20), r.receive("U"))
	})
}

func TestAnAssignmentKeepsItsTopic(t *testing.T) {
	t.Parallel()
	for name, assign := range map[string]func(*retentionRig){
		"with a commit in another queue": func(r *retentionRig) {
			_, err := r.p.SendTo(r.t.Context(), rig.Queue("U", "broker-a", 0), rig.Text("U", "first"))
			require.NoError(r.t, err)
			c, err := r.c.StartPullConsumer(r.t.Context(), pocketmq.PullConsumerConfig{Group: "g"})
			require.NoError(r.t, err)
			require.NoError(r.t, c.Assign(r.t.Context(), rig.Queue("U", "broker-a", 0), rig.Queue("U", "broker-a", 1)))
			_, err = c.Poll(r.t.Context())
			require.NoError(r.t, err)
			require.NoError(r.t, c.Commit(r.t.Context()))
			require.NoError(r.t, c.Close())
		},
		"without a poll": func(r *retentionRig) {
			c, err := r.c.StartPullConsumer(r.t.Context(), pocketmq.PullConsumerConfig{Group: "g", ManualCommit: true})
			require.NoError(r.t, err)
			require.NoError(r.t, c.Assign(r.t.Context(), rig.Queue("U", "broker-a", 1)))
			require.NoError(r.t, c.Close())
		},
		"by a client that only pulls": func(r *retentionRig) {
			_, err := protocol.Call(r.t.Context(), newRawPopper(r.t, r.c).conn,
				&protocol.PullMessageRequest{Group: "g", Topic: "U", QueueID: 1, MaxMessages: 1, HasExpression: true, Expression: "*"})
			require.NoError(r.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Topics["U"] = 2 })
				require.NoError(t, r.c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
				require.NoError(t, r.c.SlowDisk("broker-a", 0, 10*time.Millisecond)) // a save in the background would come too late
				assign(r)
				rig.CrashAndRestart(t, r.c)
				for _, body := range rig.Numbers(20) {
					_, err := r.p.SendTo(t.Context(), rig.Queue("U", "broker-a", 1), rig.Text("U", "%s", body))
					require.NoError(t, err)
					r.noise(1)
				}
				r.outlastRetention()
				assert.ElementsMatch(t, rig.Numbers(20), r.receive("U"))
			})
		})
	}
}

// consumersOf returns each kind of consumer of group g. It reads a topic for two seconds.
func consumersOf(topic string) map[string]func(*retentionRig) []string {
	push := func(pop bool) func(*retentionRig) []string {
		return func(r *retentionRig) []string {
			return r.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All(topic), Pop: pop})
		}
	}
	assigned := func(r *retentionRig) (bodies []string) {
		c, err := r.c.StartPullConsumer(r.t.Context(), pocketmq.PullConsumerConfig{Group: "g"})
		require.NoError(r.t, err)
		defer func() { require.NoError(r.t, c.Close()) }()
		require.NoError(r.t, c.Assign(r.t.Context(), rig.Queue(topic, "broker-a", 0)))
		ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Second)
		defer cancel()
		for m, err := range c.Messages(ctx) {
			if err == nil {
				bodies = append(bodies, string(m.Body))
			}
		}
		return bodies
	}
	return map[string]func(*retentionRig) []string{"pull": push(false), "pop": push(true), "assigned": assigned}
}

func TestAConsumerThatStartsBeforeItsTopicKeepsIt(t *testing.T) {
	t.Parallel()
	consumers := consumersOf("late")
	consumers["from the end"] = func(r *retentionRig) []string {
		return r.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("late"), From: pocketmq.FromEnd})
	}
	for name, consume := range consumers {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t)
				require.Empty(t, consume(r))
				rig.CrashAndRestart(t, r.c)
				require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "late", ReadQueues: 1}))
				r.send("late", 0, 20, 1)
				r.outlastRetention()
				assert.ElementsMatch(t, rig.Numbers(20), consume(r))
			})
		})
	}
}

func TestAnAddedBrokerGroupKeepsASubscriptionWithoutTheOthers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var cfg pocketmq.ClusterConfig
		r := newKeepingRig(t, func(c *pocketmq.ClusterConfig) { cfg = *c })
		r.runFor(time.Second, "T", "U")
		r.receive("T")
		added := pocketmq.BrokerGroup{Name: "broker-b", Config: cfg.Groups[0].Config}
		require.NoError(t, r.c.AddGroup(t.Context(), added))
		time.Sleep(10 * time.Second)
		rig.Stop(t, r.c)

		cfg.Groups = []pocketmq.BrokerGroup{added}
		r.c = rig.Run(t, cfg)
		r.p = rig.Producer(t, r.c, pocketmq.ProducerConfig{})
		r.send("U", 0, 20, 1)
		r.outlastRetention()
		assert.ElementsMatch(t, rig.Numbers(20), r.receive("U"))
	})
}

func TestABackupHasTheSubscriptions(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var cfg pocketmq.ClusterConfig
		r := newKeepingRig(t, func(c *pocketmq.ClusterConfig) { cfg = *c })
		r.runFor(time.Second, "T", "U")
		r.receive("T")
		cfg.Dir = t.TempDir()
		require.NoError(t, r.c.Backup(t.Context(), cfg.Dir))
		rig.Stop(t, r.c)

		r.c = rig.Run(t, cfg)
		r.p = rig.Producer(t, r.c, pocketmq.ProducerConfig{})
		r.send("U", 0, 20, 1)
		r.outlastRetention()
		assert.ElementsMatch(t, rig.Numbers(20), r.receive("U"))
	})
}

func TestQueuesWithAKeptBacklogCannotBeRemoved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Topics["U"] = 2 })
		r.runFor(time.Second, "T", "U")
		r.receive("T")
		r.send("U", 0, 4, 0)
		assert.ErrorIs(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", ReadQueues: 1}), pocketmq.ErrIllegalOperation)
	})
}

func TestAQueueWithoutAnOffsetSkipsNothingOfItsSubscription(t *testing.T) {
	t.Parallel()
	for name, consume := range consumersOf("U") {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t)
				r.send("U", 100, 102, 5)
				r.outlastRetention() // the queue no longer starts at 0
				r.send("U", 102, 104, 0)
				time.Sleep(time.Second)
				_, err := protocol.Call(t.Context(), newRawPopper(t, r.c).conn,
					&protocol.PullMessageRequest{Group: "g", Topic: "U", Offset: 4, MaxMessages: 1, HasExpression: true, Expression: "*"})
				require.NoError(t, err)
				r.send("U", 0, 5, 0)
				time.Sleep(time.Second)
				assert.ElementsMatch(t, rig.Numbers(5), consume(r))
			})
		})
	}
}
