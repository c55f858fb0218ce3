package replication_test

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
	"github.com/pocketmq/pocketmq/test/internal/rig"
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
	broker := pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: rig.SmallFile}
	c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, broker), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Strict: strict})
	rig.FillT(t, c, 0, 1)
	co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("g")})
	time.Sleep(time.Minute)
	rig.FillT(t, c, 1, 199)
	time.Sleep(time.Minute)
	require.NoError(t, co.Close())
	time.Sleep(restoreRetention + rig.PastRetention) // the log no longer has the group's records
	rig.FillT(t, c, 200, 1)
	time.Sleep(time.Minute)
	require.NoError(t, c.Kill("broker-a", 1))
	restartWithout(t, c, pattern)
	time.Sleep(time.Minute)
	return c
}

func TestAMasterThatAwaitsItsOffsetsLetsNoConsumerSkipMessages(t *testing.T) {
	t.Parallel()
	push := func(cfg pocketmq.ConsumerConfig) func(*testing.T, *pocketmq.Cluster, *rig.Inbox) {
		return func(t *testing.T, c *pocketmq.Cluster, in *rig.Inbox) {
			cfg := cfg
			cfg.Group, cfg.Subscriptions, cfg.Handler = "g", rig.All("T"), in.Handler("g")
			rig.Consumer(t, c, cfg)
		}
	}
	for reader, read := range map[string]func(*testing.T, *pocketmq.Cluster, *rig.Inbox){
		"default": push(pocketmq.ConsumerConfig{}),
		"end":     push(pocketmq.ConsumerConfig{From: pocketmq.FromEnd}),
		"assigned": func(t *testing.T, c *pocketmq.Cluster, in *rig.Inbox) {
			co := rig.StartPolling(t, c, in, pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromEnd})
			require.NoError(t, co.Assign(t.Context(), rig.Queue("T", "broker-a", 0)))
		},
		"pop": func(t *testing.T, c *pocketmq.Cluster, in *rig.Inbox) {
			co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T")})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for ctx.Err() == nil {
				msgs, _ := co.Receive(ctx, 32, time.Hour)
				for _, m := range msgs {
					in.Put("g", []*pocketmq.MessageExt{m.MessageExt})
				}
			}
		},
	} {
		for lost, pattern := range map[string]string{"offsets": "consumerOffset.json*", "all": "*"} {
			for kind, strict := range map[string]bool{"ordinary": false, "strict": true} {
				t.Run(reader+"/"+lost+"/"+kind, func(t *testing.T) {
					rig.Bubble(t, func(t *testing.T) {
						var in rig.Inbox
						read(t, masterWithout(t, pattern, strict), &in)
						time.Sleep(time.Minute)
						assert.True(t, slices.Contains(in.Bodies(), "200"), "received %v", in.Bodies())
					})
				})
			}
		}
	}
}

func TestAMasterThatAwaitsOnlyItsOffsetsRefusesOnlyWhatReadsThem(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := masterWithout(t, "consumerOffset.json*", false)
		ctx, admin := t.Context(), c.Admin()
		assert.NoError(t, admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: -1}))
		assert.NoError(t, admin.CreateSubscription(ctx, "h", "T"))
		assert.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, rig.Text("new", "creates its topic"))))
		assert.ErrorContains(t, admin.CloneOffsets(ctx, "g", "h", ""), "has lost metadata")

		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Minute)
		assert.EqualValues(t, 200, rig.CommittedOn(c, 0, "g"))
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
		assert.Equal(t, rig.TablesAt(t, c, 0), rig.TablesAt(t, c, 1))
	})
}

// afterForgottenChange returns a cluster whose master has made a change while its slaves were stopped. Retention has deleted
// the change's records. Before it, group g had consumed 20 messages of T.
func afterForgottenChange(t *testing.T, slaves int, failover bool, change func(*pocketmq.Admin)) (*pocketmq.Cluster, *rig.LockedBuffer) {
	log := new(rig.LockedBuffer)
	broker := pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: rig.SmallFile, Failover: failover}
	c := rig.Run(t, pocketmq.ClusterConfig{
		Groups: rig.Pair(slaves, broker), Topics: map[string]int{"filler": 1}, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
	rig.FillT(t, c, 0, 20)
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
	rig.CommitAtMember(t, c, 0, 20)
	time.Sleep(time.Minute)
	for id := range slaves {
		require.NoError(t, c.Broker("broker-a", int64(1+id)).Close())
	}
	change(c.Admin())
	rig.FillLog(t, c)
	time.Sleep(restoreRetention + rig.PastRetention)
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
			rig.Bubble(t, func(t *testing.T) {
				c, log := afterForgottenChange(t, test.slaves, test.failover, func(admin *pocketmq.Admin) {
					require.NoError(t, admin.DeleteTopic(t.Context(), "T"))
					require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
				})
				rig.FillT(t, c, 0, 30)
				time.Sleep(time.Minute)
				restartWithout(t, c, test.lost)
				time.Sleep(time.Minute)
				if test.slaves > 0 {
					require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
					time.Sleep(time.Minute)
					assert.Contains(t, log.String(), staleSlave)
					assert.Equal(t, rig.TablesAt(t, c, 0), rig.TablesAt(t, c, 1))
				}
				var in rig.Inbox
				rig.WaysToRead["push"](t, c, &in)
				time.Sleep(time.Minute)
				assert.True(t, rig.EachOnce(t, &in, 30), "received %v", in.Bodies())
			})
		})
	}
}

func TestAStaleSlaveDoesNotReplaceTheSettingsOfABackupFile(t *testing.T) {
	t.Parallel()
	for layout, failover := range map[string]bool{"pair": false, "failover": true} {
		t.Run(layout, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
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
				assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
				assert.Contains(t, log.String(), staleSlave)
				assert.Equal(t, rig.TablesAt(t, c, 0), rig.TablesAt(t, c, 1))
			})
		})
	}
}

func TestAStaleSlaveSuppliesTheLastChangeThatABackupFileLacks(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, broker := t.Context(), pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: rig.SmallFile}
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, broker), Topics: map[string]int{"filler": 1}, Dir: t.TempDir()})
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: -1}))
		time.Sleep(time.Minute)
		require.NoError(t, c.Broker("broker-a", 1).Close())
		rig.FillLog(t, c)
		time.Sleep(restoreRetention + rig.PastRetention)
		restartWithout(t, c, "topics.json")
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
	})
}

func TestASlaveThatIsKilledAfterItRestartedItsLogHasNoOldOffset(t *testing.T) {
	t.Parallel()
	for _, runs := range []time.Duration{time.Second, 4 * time.Second} {
		t.Run(runs.String(), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c, _ := afterForgottenChange(t, 1, true, func(admin *pocketmq.Admin) {
					require.NoError(t, admin.DeleteTopic(ctx, "T"))
					require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
				})
				rig.FillT(t, c, 0, 30)
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(runs)
				require.NoError(t, errors.Join(c.Kill("broker-a", 1), c.Kill("broker-a", 0)))
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				var in rig.Inbox
				time.Sleep(time.Minute)
				require.EqualValues(t, 1, rig.MasterOf(c))
				rig.WaysToRead["push"](t, c, &in)
				time.Sleep(time.Minute)
				assert.True(t, rig.EachOnce(t, &in, 30), "received %v", in.Bodies())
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
			rig.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c, _ := afterForgottenChange(t, 1, test.failover, func(admin *pocketmq.Admin) {
					require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 1, Retention: -1}))
					require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "late"}))
					require.NoError(t, admin.SetOffset(ctx, "late", rig.Queue("U", "broker-a", 0), 0))
				})
				require.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, rig.Text("U", "backlog"))))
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
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "late", From: pocketmq.FromEnd, Subscriptions: rig.All("U"), Handler: in.Handler("late")})
				time.Sleep(time.Minute)
				assert.Equal(t, []string{"backlog"}, in.Bodies())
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
					rig.Bubble(t, func(t *testing.T) {
						ctx, log := t.Context(), new(rig.LockedBuffer)
						c := rig.Run(t, pocketmq.ClusterConfig{
							Groups: rig.Pair(2, pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: rig.SmallFile, Failover: failover}),
							Topics: map[string]int{"filler": 1}, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(log, nil)),
						})
						require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
						rig.FillLog(t, c)
						time.Sleep(restoreRetention + rig.PastRetention)
						rig.FillT(t, c, 0, 1)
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
							assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
							assert.NotContains(t, log.String(), noReplica)
						} else {
							assert.Contains(t, log.String(), noReplica)
						}
						time.Sleep(time.Minute)
						assert.Equal(t, rig.TablesAt(t, c, 0), rig.TablesAt(t, c, 1))
					})
				})
			}
		}
	}
}

func TestASlaveThatStillCopiesTheTablesIsNotInSyncWithAnEmptyLog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Topics: map[string]int{"T": 1},
			Groups: rig.Pair(1, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, MinInSyncReplicas: 1}),
		})
		require.NoError(t, c.Broker("broker-a", 1).Close())
		removeFiles(t, c.Broker("broker-a", 1), "*")
		time.Sleep(time.Minute)
		slow := c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Drop: true})
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(time.Second)
		assert.NoError(t, rig.ErrorOf(rig.Producer(t, c, rig.OneTry).Send(ctx, rig.Text("T", "first"))))
		slow.Remove()
		assert.NoError(t, rig.ErrorOf(c.WaitInSync(ctx, "broker-a")))
	})
}

// withReplacedSlave returns a group with failover whose broker-a/1 has just joined with an empty directory.
// Retention has deleted the record of topic T, in which g has offset 7.
func withReplacedSlave(t *testing.T, slaves int) *pocketmq.Cluster {
	ctx := t.Context()
	c := rig.Run(t, pocketmq.ClusterConfig{
		Groups: rig.Pair(slaves, pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: rig.SmallFile, Failover: true}),
		Topics: map[string]int{"filler": 1}, Dir: t.TempDir(),
	})
	require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
	require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
	rig.FillLog(t, c)
	time.Sleep(restoreRetention + rig.PastRetention)
	rig.FillT(t, c, 0, 10)
	rig.CommitAtMember(t, c, 0, 1)
	rig.CommitAtMember(t, c, 0, 7)
	require.NoError(t, c.Kill("broker-a", 1))
	removeFiles(t, c.Broker("broker-a", 1), "*")
	require.NoError(t, c.Restart(ctx, "broker-a", 1))
	require.NoError(t, rig.ErrorOf(c.WaitInSync(ctx, "broker-a")))
	return c
}

func TestASlaveThatHasJustJoinedNoticesALostFile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := withReplacedSlave(t, 2)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		require.NoError(t, c.Kill("broker-a", 1))
		removeFiles(t, c.Broker("broker-a", 1), "config/topics.json*")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
	})
}

func TestASlaveThatHasJustJoinedKeepsTheOffsetsAfterACrash(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := withReplacedSlave(t, 1)
		time.Sleep(time.Second) // less than the period of saves
		require.NoError(t, errors.Join(c.Kill("broker-a", 1), c.Kill("broker-a", 0), c.Restart(t.Context(), "broker-a", 1)))
		time.Sleep(time.Minute)
		assert.EqualValues(t, 7, rig.CommittedOn(c, 1, "g"))
	})
}

func TestWaitInSyncWaitsForANewSlavesTables(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, _ := keptT(t, 1, pocketmq.AsyncReplication)
		require.NoError(t, c.Kill("broker-a", 1))
		removeFiles(t, c.Broker("broker-a", 1), "*")
		refusal := c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: pocketmq.ErrBrokerBusy})
		for range 2 { // the second start has a log
			require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			assert.ErrorContains(t, rig.ErrorOf(c.WaitInSync(ctx, "broker-a")), "has not copied the metadata")
			cancel()
			require.NoError(t, c.Kill("broker-a", 1))
		}
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.AfterFunc(time.Minute, refusal.Remove)
		assert.NoError(t, rig.ErrorOf(c.WaitInSync(t.Context(), "broker-a")))
	})
}
