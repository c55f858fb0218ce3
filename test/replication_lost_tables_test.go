package pocketmq_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/protocol"
)

// restoreRetention outlasts the steps of a test of restores. Idle replicas make each virtual minute slow.
var restoreRetention = testenv.Size(12*time.Minute, time.Hour)

// restartWithout kills broker-a/0, and restarts it without the files in its config directory that match a pattern.
func restartWithout(t *testing.T, c *pocketmq.Cluster, pattern string) {
	require.NoError(t, c.Kill("broker-a", 0))
	removeFiles(t, c.Broker("broker-a", 0), filepath.Join("config", pattern))
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
}

// removeFiles removes what matches a pattern from the directory of a stopped broker.
func removeFiles(t *testing.T, b *pocketmq.Broker, pattern string) {
	files, err := filepath.Glob(filepath.Join(b.Dir(), pattern))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		require.NoError(t, os.RemoveAll(file))
	}
}

// masterWithout returns a pair whose slave is stopped, and whose master has lost the files that match a pattern.
// Retention has cut the queue of T. Group g has consumed all but its last message, which is "200".
func masterWithout(t *testing.T, pattern string, strict bool) *pocketmq.Cluster {
	broker := pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: smallFile}
	c := run(t, pocketmq.ClusterConfig{Groups: pair(1, broker), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Strict: strict})
	fillT(t, c, 0, 1)
	co := consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Handler: new(inbox).handler("g")})
	time.Sleep(time.Minute)
	fillT(t, c, 1, 199)
	time.Sleep(time.Minute)
	require.NoError(t, co.Close())
	time.Sleep(restoreRetention + pastRetention) // the log no longer has the group's records
	fillT(t, c, 200, 1)
	time.Sleep(time.Minute)
	require.NoError(t, c.Kill("broker-a", 1))
	restartWithout(t, c, pattern)
	time.Sleep(time.Minute)
	return c
}

func TestAMasterThatAwaitsItsOffsetsLetsNoConsumerSkipMessages(t *testing.T) {
	t.Parallel()
	push := func(cfg pocketmq.ConsumerConfig) func(*testing.T, *pocketmq.Cluster, *inbox) {
		return func(t *testing.T, c *pocketmq.Cluster, in *inbox) {
			cfg := cfg
			cfg.Group, cfg.Subscriptions, cfg.Handler = "g", all("T"), in.handler("g")
			consumer(t, c, cfg)
		}
	}
	for reader, read := range map[string]func(*testing.T, *pocketmq.Cluster, *inbox){
		"default": push(pocketmq.ConsumerConfig{}),
		"end":     push(pocketmq.ConsumerConfig{From: pocketmq.FromEnd}),
		"assigned": func(t *testing.T, c *pocketmq.Cluster, in *inbox) {
			co := polling(t, c, in, pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromEnd})
			require.NoError(t, co.Assign(t.Context(), queue("T", "broker-a", 0)))
		},
		"pop": func(t *testing.T, c *pocketmq.Cluster, in *inbox) {
			co := simpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: all("T")})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for ctx.Err() == nil {
				msgs, _ := co.Receive(ctx, 32, time.Hour)
				for _, m := range msgs {
					in.put("g", []*pocketmq.MessageExt{m.MessageExt})
				}
			}
		},
	} {
		for lost, pattern := range map[string]string{"offsets": "consumerOffset.json*", "all": "*"} {
			for kind, strict := range map[string]bool{"ordinary": false, "strict": true} {
				t.Run(reader+"/"+lost+"/"+kind, func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						var in inbox
						read(t, masterWithout(t, pattern, strict), &in)
						time.Sleep(time.Minute)
						assert.True(t, slices.Contains(in.bodies(), "200"), "received %v", in.bodies())
					})
				})
			}
		}
	}
}

func TestAMasterThatAwaitsOnlyItsOffsetsRefusesOnlyWhatReadsThem(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := masterWithout(t, "consumerOffset.json*", false)
		ctx, admin := t.Context(), c.Admin()
		assert.NoError(t, admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: -1}))
		assert.NoError(t, admin.CreateSubscription(ctx, "h", "T"))
		assert.NoError(t, second(producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, text("new", "creates its topic"))))
		assert.ErrorContains(t, admin.CloneOffsets(ctx, "g", "h", ""), "has lost metadata")

		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Minute)
		assert.EqualValues(t, 200, committedOn(c, 0, "g"))
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, retentionsOf(t, c, "T"))
		assert.Equal(t, tablesAt(t, c, 0), tablesAt(t, c, 1))
	})
}

// afterForgottenChange returns a cluster whose master has made a change while its slaves were stopped. Retention has deleted
// the change's records. Before it, group g had consumed 20 messages of T.
func afterForgottenChange(t *testing.T, slaves int, failover bool, change func(*pocketmq.Admin)) (*pocketmq.Cluster, *lockedBuffer) {
	log := new(lockedBuffer)
	broker := pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: smallFile, Failover: failover}
	c := run(t, pocketmq.ClusterConfig{
		Groups: pair(slaves, broker), Topics: map[string]int{"filler": 1}, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
	fillT(t, c, 0, 20)
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
	commitAtMember(t, c, 0, 20)
	time.Sleep(time.Minute)
	for id := range slaves {
		require.NoError(t, c.Broker("broker-a", int64(1+id)).Close())
	}
	change(c.Admin())
	fillLog(t, c)
	time.Sleep(restoreRetention + pastRetention)
	return c, log
}

const staleSlave = "the slave's copy is older than the log"

func TestAnOldOffsetSkipsNoMessageOfARecreatedTopic(t *testing.T) {
	t.Parallel()
	for source, test := range map[string]struct {
		slaves   int
		failover bool
		lost     string
	}{
		"backup file":         {0, false, "consumerOffset.json"},
		"slave":               {1, false, "consumerOffset.json*"},
		"slave, all lost":     {1, false, "*"},
		"slave with failover": {1, true, "consumerOffset.json*"},
	} {
		t.Run(source, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c, log := afterForgottenChange(t, test.slaves, test.failover, func(admin *pocketmq.Admin) {
					require.NoError(t, admin.DeleteTopic(t.Context(), "T"))
					require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
				})
				fillT(t, c, 0, 30)
				time.Sleep(time.Minute)
				restartWithout(t, c, test.lost)
				time.Sleep(time.Minute)
				if test.slaves > 0 {
					require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
					time.Sleep(time.Minute)
					assert.Contains(t, log.String(), staleSlave)
					assert.Equal(t, tablesAt(t, c, 0), tablesAt(t, c, 1))
				}
				var in inbox
				waysToRead["push"](t, c, &in)
				time.Sleep(time.Minute)
				assert.True(t, once(t, &in, 30), "received %v", in.bodies())
			})
		})
	}
}

func TestAStaleSlaveDoesNotReplaceTheSettingsOfABackupFile(t *testing.T) {
	t.Parallel()
	for layout, failover := range map[string]bool{"pair": false, "failover": true} {
		t.Run(layout, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c, log := afterForgottenChange(t, 1, failover, func(admin *pocketmq.Admin) {
					require.NoError(t, admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: -1}))
					require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "last"}))
				})
				restartWithout(t, c, "topics.json")
				time.Sleep(time.Minute)
				require.NoError(t, c.Broker("broker-a", 0).Close()) // the next start finds a new file
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(time.Minute)
				assert.Equal(t, map[string]time.Duration{"broker-a": -1}, retentionsOf(t, c, "T"))
				assert.Contains(t, log.String(), staleSlave)
				assert.Equal(t, tablesAt(t, c, 0), tablesAt(t, c, 1))
			})
		})
	}
}

func TestAStaleSlaveSuppliesTheLastChangeThatABackupFileLacks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, broker := t.Context(), pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: smallFile}
		c := run(t, pocketmq.ClusterConfig{Groups: pair(1, broker), Topics: map[string]int{"filler": 1}, Dir: t.TempDir()})
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: -1}))
		time.Sleep(time.Minute)
		require.NoError(t, c.Broker("broker-a", 1).Close())
		fillLog(t, c)
		time.Sleep(restoreRetention + pastRetention)
		restartWithout(t, c, "topics.json")
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, retentionsOf(t, c, "T"))
	})
}

func TestASlaveThatIsKilledAfterItRestartedItsLogHasNoOldOffset(t *testing.T) {
	t.Parallel()
	for _, runs := range []time.Duration{time.Second, 4 * time.Second} {
		t.Run(runs.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c, _ := afterForgottenChange(t, 1, true, func(admin *pocketmq.Admin) {
					require.NoError(t, admin.DeleteTopic(ctx, "T"))
					require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
				})
				fillT(t, c, 0, 30)
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(runs)
				require.NoError(t, errors.Join(c.Kill("broker-a", 1), c.Kill("broker-a", 0)))
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				var in inbox
				time.Sleep(time.Minute)
				require.EqualValues(t, 1, masterOf(c))
				waysToRead["push"](t, c, &in)
				time.Sleep(time.Minute)
				assert.True(t, once(t, &in, 30), "received %v", in.bodies())
			})
		})
	}
}

func TestASlaveThatIsKilledAfterItRestartedItsLogKnowsTheGroupsThatBeganMeanwhile(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ failover, elected bool }{
		"elected":                        {true, true},
		"supplies offsets":               {false, false},
		"supplies offsets with failover": {true, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c, _ := afterForgottenChange(t, 1, test.failover, func(admin *pocketmq.Admin) {
					require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 1, Retention: -1}))
					require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "late"}))
					require.NoError(t, admin.SetOffset(ctx, "late", queue("U", "broker-a", 0), 0))
				})
				require.NoError(t, second(producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, text("U", "backlog"))))
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(2 * time.Second) // less than the period of saves
				require.NoError(t, c.Kill("broker-a", 1))
				if test.elected {
					require.NoError(t, c.Kill("broker-a", 0))
				} else {
					restartWithout(t, c, "consumerOffset.json*")
				}
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(time.Minute)
				var in inbox
				consumer(t, c, pocketmq.ConsumerConfig{Group: "late", From: pocketmq.FromEnd, Subscriptions: all("U"), Handler: in.handler("late")})
				time.Sleep(time.Minute)
				assert.Equal(t, []string{"backlog"}, in.bodies())
			})
		})
	}
}

func TestAMasterRestoresNoTableFromASlaveThatLacksIt(t *testing.T) {
	t.Parallel()
	const noReplica = "no replica has the lost metadata"
	for layout, failover := range map[string]bool{"static": false, "failover": true} {
		for damage, pattern := range map[string]string{"lost topics": "config/topics.json*", "lost config": "config", "empty": "*"} {
			for other, intact := range map[string]bool{"intact": true, "alike": false} {
				t.Run(layout+"/"+damage+"/"+other, func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						ctx, log := t.Context(), new(lockedBuffer)
						c := run(t, pocketmq.ClusterConfig{
							Groups: pair(2, pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: smallFile, Failover: failover}),
							Topics: map[string]int{"filler": 1}, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(log, nil)),
						})
						require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
						fillLog(t, c)
						time.Sleep(restoreRetention + pastRetention)
						fillT(t, c, 0, 1)
						require.NoError(t, errors.Join(c.Broker("broker-a", 1).Close(), c.Broker("broker-a", 2).Close()))
						removeFiles(t, c.Broker("broker-a", 1), pattern)
						if !intact {
							removeFiles(t, c.Broker("broker-a", 2), pattern)
						}
						restartWithout(t, c, "topics.json*")
						time.Sleep(time.Minute)

						require.NoError(t, c.Restart(ctx, "broker-a", 1))
						time.Sleep(time.Minute)
						assert.ErrorContains(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U"}), "has lost metadata")

						require.NoError(t, c.Restart(ctx, "broker-a", 2))
						time.Sleep(time.Minute)
						assert.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U"}))
						if intact {
							assert.Equal(t, map[string]time.Duration{"broker-a": -1}, retentionsOf(t, c, "T"))
							assert.NotContains(t, log.String(), noReplica)
						} else {
							assert.Contains(t, log.String(), noReplica)
						}
						time.Sleep(time.Minute)
						assert.Equal(t, tablesAt(t, c, 0), tablesAt(t, c, 1))
					})
				})
			}
		}
	}
}

func TestASlaveThatStillCopiesTheTablesIsNotInSyncWithAnEmptyLog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Topics: map[string]int{"T": 1},
			Groups: pair(1, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, MinInSyncReplicas: 1}),
		})
		require.NoError(t, c.Broker("broker-a", 1).Close())
		removeFiles(t, c.Broker("broker-a", 1), "*")
		time.Sleep(time.Minute)
		slow := c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Drop: true})
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Second)
		assert.NoError(t, second(producer(t, c, oneTry).Send(ctx, text("T", "first"))))
		slow.Remove()
		assert.NoError(t, second(c.WaitInSync(ctx, "broker-a")))
	})
}

// withReplacedSlave returns a group with failover whose broker-a/1 has just joined with an empty directory.
// Retention has deleted the record of topic T, in which g has offset 7.
func withReplacedSlave(t *testing.T, slaves int) *pocketmq.Cluster {
	ctx := t.Context()
	c := run(t, pocketmq.ClusterConfig{
		Groups: pair(slaves, pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: smallFile, Failover: true}),
		Topics: map[string]int{"filler": 1}, Dir: t.TempDir(),
	})
	require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
	require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
	fillLog(t, c)
	time.Sleep(restoreRetention + pastRetention)
	fillT(t, c, 0, 10)
	commitAtMember(t, c, 0, 1)
	commitAtMember(t, c, 0, 7)
	require.NoError(t, c.Kill("broker-a", 1))
	removeFiles(t, c.Broker("broker-a", 1), "*")
	require.NoError(t, c.Restart(ctx, "broker-a", 1))
	require.NoError(t, second(c.WaitInSync(ctx, "broker-a")))
	return c
}

func TestASlaveThatHasJustJoinedNoticesALostFile(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := withReplacedSlave(t, 2)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		require.NoError(t, c.Kill("broker-a", 1))
		removeFiles(t, c.Broker("broker-a", 1), "config/topics.json*")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, retentionsOf(t, c, "T"))
	})
}

func TestASlaveThatHasJustJoinedKeepsTheOffsetsAfterACrash(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := withReplacedSlave(t, 1)
		time.Sleep(time.Second) // less than the period of saves
		require.NoError(t, errors.Join(c.Kill("broker-a", 1), c.Kill("broker-a", 0), c.Restart(t.Context(), "broker-a", 1)))
		time.Sleep(time.Minute)
		assert.EqualValues(t, 7, committedOn(c, 1, "g"))
	})
}

func TestWaitInSyncWaitsForANewSlavesTables(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c, _ := keptT(t, 1, pocketmq.AsyncReplication)
		require.NoError(t, c.Kill("broker-a", 1))
		removeFiles(t, c.Broker("broker-a", 1), "*")
		refusal := c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: pocketmq.ErrBrokerBusy})
		for range 2 { // the second start has a log
			require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			assert.ErrorContains(t, second(c.WaitInSync(ctx, "broker-a")), "has not copied the metadata")
			cancel()
			require.NoError(t, c.Kill("broker-a", 1))
		}
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.AfterFunc(time.Minute, refusal.Remove)
		assert.NoError(t, second(c.WaitInSync(t.Context(), "broker-a")))
	})
}
