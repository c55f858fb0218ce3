package replication_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAMasterThatLostItsDirectoryCopiesItsSlave(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{
		"async": {}, "sync": {Replication: pocketmq.SyncReplication}, "after retention": {CommitLogFileSize: 4 << 10, Retention: 50 * time.Second},
	} {
		for how, whole := range map[string]bool{"master restarts": false, "cluster restarts": true} {
			t.Run(name+"/"+how, func(t *testing.T) {
				rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
					cluster := pocketmq.ClusterConfig{Groups: rig.Pair(1, cfg), Topics: map[string]int{"T": 1, "filler": 1}, Dir: t.TempDir(), Transport: over}
					c := rig.Run(t, cluster)
					rig.FillLog(t, c)
					time.Sleep(70 * time.Second)
					rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
					rig.Configure(t, c)
					time.Sleep(10 * time.Second)
					require.Equal(t, cfg.Retention > 0, c.Broker("broker-a", 1).Status().MinPosition > 1)
					dir := c.Broker("broker-a", 0).Dir()
					require.NoError(t, c.Kill("broker-a", 0))
					require.NoError(t, os.RemoveAll(dir))
					if whole {
						rig.Stop(t, c)
						c = rig.Run(t, cluster)
					} else {
						require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
					}
					rig.AwaitGroup(t, c)
					rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 10, 1)
					time.Sleep(10 * time.Second)
					assert.Equal(t, rig.NumbersInOrder(11), rig.ContentAt(t, c, 0))
					assert.Equal(t, rig.NumbersInOrder(11), rig.ContentAt(t, c, 1))
					rig.RequireConfigured(t, c)
				})
			})
		}
	}
}

func TestASynchronousMasterRestoresItsTailBeforeItTakesWrites(t *testing.T) {
	t.Parallel()
	for name, slaveDown := range map[string]bool{"slave runs": false, "slave returns later": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}))
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("")})
				rig.SendNumbers(t, p, 0, 10)
				time.Sleep(10100 * time.Millisecond)
				rig.SendNumbers(t, p, 10, 10)
				require.NoError(t, c.PowerOff("broker-a", 0))
				if slaveDown {
					require.NoError(t, c.Kill("broker-a", 1))
				}
				time.Sleep(10 * time.Second)
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				if slaveDown {
					_, err := p.Send(t.Context(), rig.Text("T", "refused"))
					assert.ErrorContains(t, err, "start its slaves")
					assert.Equal(t, rig.NumbersInOrder(10), rig.ContentAt(t, c, 0), "reads continue")
					require.NoError(t, c.Broker("broker-a", 0).Close()) // it still waits afterwards
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
					assert.False(t, c.Broker("broker-a", 0).Status().Writable)
					require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				}
				rig.AwaitGroup(t, c)
				rig.SendNumbers(t, p, 20, 10)
				assert.Equal(t, rig.NumbersInOrder(30), rig.AwaitEqualLogs(t, c, 10*time.Second))
				time.Sleep(time.Minute)
				assert.Equal(t, rig.Numbers(30), slices.Compact(in.Bodies()))
			})
		})
	}
}

// unseenByTheMaster hides the stopped slave's directory during f, as if it were on another
// machine.
func unseenByTheMaster(t *testing.T, c *pocketmq.Cluster, f func()) {
	dir := c.Broker("broker-a", 1).Dir()
	require.NoError(t, os.Rename(dir, dir+".away"))
	f()
	require.NoError(t, os.Rename(dir+".away", dir))
}

func TestASlaveKeepsTheLastCopyAndItsAdviceWorks(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), OnEvent: events.Add})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 20)
		rig.Configure(t, c)
		time.Sleep(time.Minute)
		replaceMaster := func() {
			require.NoError(t, c.Kill("broker-a", 0))
			require.NoError(t, os.RemoveAll(c.Broker("broker-a", 0).Dir()))
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		}
		require.NoError(t, c.Kill("broker-a", 1))
		unseenByTheMaster(t, c, replaceMaster)
		rig.SendNumbers(t, p, 100, 3)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Minute)
		assert.Equal(t, rig.NumbersInOrder(20), rig.ContentAt(t, c, 1))
		lost := rig.EventsOf[pocketmq.MasterLost](&events)
		assert.ErrorIs(t, lost[len(lost)-1].Err, ha.ErrConfirmedMissing)
		assert.ErrorContains(t, lost[len(lost)-1].Err, "move its directory away")

		replaceMaster()
		assert.Equal(t, rig.NumbersInOrder(20), rig.AwaitEqualLogs(t, c, 10*time.Second))
		rig.RequireConfigured(t, c)
	})
}

func TestALostTableIsRestoredFromTheOtherReplicas(t *testing.T) {
	t.Parallel()
	for layout, groups := range map[string][]pocketmq.BrokerGroup{"pair": rig.Pair(1, pocketmq.BrokerConfig{}), "failover": rig.Trio()} {
		for _, file := range []string{"consumerOffset.json", "topics.json", "subscriptionGroup.json"} {
			t.Run(layout+"/"+file, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					cfg := pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
					c := rig.Run(t, cfg)
					rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
					rig.Configure(t, c)
					time.Sleep(10 * time.Second)
					rig.Stop(t, c)
					path := filepath.Join(c.Broker("broker-a", 0).Dir(), "config", file)
					require.NoError(t, errors.Join(os.Remove(path), os.RemoveAll(path+".bak")))
					c = rig.Run(t, cfg)
					require.Equal(t, int64(0), rig.MasterOf(c))
					rig.RequireConfigured(t, c)
					time.Sleep(10 * time.Second)
					rig.RequireConfigured(t, c)
				})
			})
		}
	}
}

func TestAMasterThatLostItsConfigDirectoryRestoresAllTables(t *testing.T) {
	for layout, groups := range map[string][]pocketmq.BrokerGroup{"pair": rig.Pair(1, pocketmq.BrokerConfig{}), "failover": rig.Trio()} {
		t.Run(layout, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
				c := rig.Run(t, cfg)
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
				require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
				require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Hour}))
				for _, offset := range []int64{5, 7} { // only the first commit has a record
					commit := &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: offset}
					_, err := protocol.Call(t.Context(), protocol.FromBrokerConn(rig.MasterTables(t, c)), commit)
					require.NoError(t, err)
				}
				time.Sleep(time.Minute)
				rig.Stop(t, c)
				require.NoError(t, os.RemoveAll(filepath.Join(c.Broker("broker-a", 0).Dir(), "config")))
				c = rig.Run(t, cfg)
				time.Sleep(time.Minute)
				committed, err := c.Admin().Offsets(t.Context(), "g", "T")
				require.NoError(t, err)
				assert.Equal(t, int64(7), committed[rig.Queue("T", "broker-a", 0)])
				assert.Equal(t, map[string]time.Duration{"broker-a": time.Hour}, rig.RetentionsOf(t, c, "T"))
			})
		})
	}
}

func TestAnElectedMasterDoesNotLogWhatItRecreatesOfALostTable(t *testing.T) {
	for _, file := range []string{"topics.json", "subscriptionGroup.json"} {
		t.Run(file, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, cfg := t.Context(), pocketmq.ClusterConfig{
					Groups: rig.Trio(), Topics: map[string]int{"filler": 1, "empty": 1}, Subscriptions: map[string][]string{"g": {"empty"}}, Dir: t.TempDir(),
				}
				cfg.Groups[0].Config.CommitLogFileSize, cfg.Groups[0].Config.Retention = 4<<10, 50*time.Second
				c := rig.Run(t, cfg)
				require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: time.Hour}))
				require.NoError(t, c.Admin().UpdateTopic(ctx, "empty", pocketmq.TopicUpdate{Retention: time.Hour}))
				require.NoError(t, c.Admin().CreateSubscription(ctx, "g", "T"))
				rig.FillLog(t, c)
				time.Sleep(2 * time.Minute) // the records of these changes expire
				require.Greater(t, c.Broker("broker-a", 0).Status().MinPosition, int64(1))
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
				rig.Stop(t, c)
				path := filepath.Join(c.Broker("broker-a", 0).Dir(), "config", file)
				require.NoError(t, errors.Join(os.Remove(path), os.RemoveAll(path+".bak")))

				c = rig.Run(t, cfg)
				require.Equal(t, int64(0), rig.MasterOf(c))
				time.Sleep(time.Minute)
				for _, topic := range []string{"T", "empty"} {
					assert.Equal(t, map[string]time.Duration{"broker-a": time.Hour}, rig.RetentionsOf(t, c, topic), topic)
				}
				subscriptions, err := c.Admin().Subscriptions(ctx, "g")
				require.NoError(t, err)
				assert.Len(t, subscriptions, 2)
				assert.Equal(t, rig.TablesAt(t, c, 0), rig.TablesAt(t, c, 1))
			})
		})
	}
}

const awaitsTables = "no messages are deleted while b/0 has lost metadata, which another replica must supply: start them all"

func TestAMasterThatLostItsTablesDeletesNothingUntilItsSlaveIsBack(t *testing.T) {
	for _, slave := range []string{"returns", "is replaced"} {
		t.Run("the slave "+slave, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var log rig.LockedBuffer
				ctx, p := t.Context(), rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) {
					p.Config.Retention, p.Config.CommitLogFileSize = rig.ShortRetention, rig.SmallFile
					p.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
				})
				require.NoError(t, p.Admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"b"}, Retention: -1}))
				replica := p.StartMember("b", 1) // so the log has no record of the topic
				for range 20 {
					require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
				}
				time.Sleep(time.Minute)
				require.NoError(t, replica.Close())
				p.Stop("b")
				require.NoError(t, os.RemoveAll(filepath.Join(p.Brokers["b"].Dir(), "config")))
				p.Start("b")
				assert.Contains(t, log.String(), "metadata files are missing")
				time.Sleep(2 * rig.PastRetention)
				assert.Zero(t, p.MinOffset("b"))
				assert.Equal(t, 1, strings.Count(log.String(), awaitsTables))
				backUp := func() error {
					_, _, err := p.Admin.Backup(ctx, filepath.Join(t.TempDir(), "copy"), pocketmq.BackupOptions{})
					return err
				}
				assert.ErrorContains(t, backUp(), "has lost metadata")

				if slave == "is replaced" {
					require.NoError(t, os.RemoveAll(replica.Dir()))
				}
				p.StartMember("b", 1)
				time.Sleep(time.Minute + 2*rig.PastRetention)
				assert.Equal(t, slave == "returns", p.MinOffset("b") == 0)
				assert.NoError(t, backUp())
			})
		})
	}
}

func TestWhatAMasterChangesWithoutItsTablesDoesNotReplaceTheSlavesCopy(t *testing.T) {
	for layout, members := range map[string][]pocketmq.BrokerGroup{"pair": rig.Pair(1, pocketmq.BrokerConfig{}), "failover": rig.Trio()} {
		t.Run(layout, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				members[0].Config.Retention, members[0].Config.CommitLogFileSize = rig.ShortRetention, rig.SmallFile
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: members, Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
				ctx, admin, p := t.Context(), c.Admin(), rig.Producer(t, c, pocketmq.ProducerConfig{})
				for _, topic := range []string{"ordered", "empty"} {
					require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1, Order: topic == "ordered", Retention: -1}))
				}
				require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
				require.NoError(t, admin.CreateSubscription(ctx, "g", "ordered"))
				rig.FillT(t, c, 0, 200)
				time.Sleep(time.Minute + 2*rig.PastRetention) // the log no longer has their records
				_, err := p.Send(ctx, rig.Text("ordered", "kept"))
				require.NoError(t, err)
				time.Sleep(time.Second)
				for id := members[0].Slaves; id >= 0; id-- {
					require.NoError(t, c.Kill("broker-a", int64(id)))
				}
				rig.RemoveAtMember(t, c, 0, "config/topics.json*")
				rig.RemoveAtMember(t, c, 0, "config/subscriptionGroup.json*")
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				time.Sleep(time.Minute) // its registration marks the ordered topic
				if layout == "pair" {   // with failover it lacks a quorum for these
					_, err := p.Send(ctx, rig.Text("empty", "would be stored without the topic's attributes"))
					assert.ErrorContains(t, err, "has lost metadata")
					assert.ErrorContains(t, admin.DeleteSubscription(ctx, "g", "ordered"), "has lost metadata")
					require.NoError(t, rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"),
						Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }}).Close())
				}
				assert.ErrorContains(t, admin.UpdateTopic(ctx, "ordered", pocketmq.TopicUpdate{ReadQueues: new(2)}), "has lost metadata")

				for id := range members[0].Slaves {
					require.NoError(t, c.Restart(ctx, "broker-a", int64(id+1)))
				}
				time.Sleep(time.Minute)
				for _, topic := range []string{"ordered", "empty"} {
					assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, topic), topic)
				}
				subscriptions, err := admin.Subscriptions(ctx, "g")
				require.NoError(t, err)
				assert.Len(t, subscriptions, map[string]int{"pair": 2, "failover": 1}[layout])
				assert.NoError(t, admin.UpdateTopic(ctx, "ordered", pocketmq.TopicUpdate{ReadQueues: new(2)}))
			})
		})
	}
}

func TestAMissedUpdateWaitsForLostTables(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.LockedBuffer
		ctx, p := t.Context(), rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) { p.Config.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		require.NoError(t, p.Admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U"}))
		replica := p.StartMember("b", 1) // so the log has no record of the topic
		require.NoError(t, p.Send(p.Brokers["b"], acl.Credentials{}))
		time.Sleep(time.Minute)
		require.NoError(t, replica.Close())
		p.Stop("b")
		require.NoError(t, os.RemoveAll(filepath.Join(p.Brokers["b"].Dir(), "config")))
		require.NoError(t, p.Admin.UpdateTopic(ctx, "U", pocketmq.TopicUpdate{Retention: -1}))
		p.Start("b")
		time.Sleep(time.Minute)
		assert.Regexp(t, "holds back requests.*has lost metadata", log.String())

		p.StartMember("b", 1)
		time.Sleep(time.Minute)
		settings, err := p.Admin.TopicSettings(ctx, "U")
		require.NoError(t, err)
		require.Len(t, settings, 2)
		assert.Equal(t, []time.Duration{-1, -1}, []time.Duration{settings[0].Retention, settings[1].Retention})
	})
}

func TestAFullMasterNamesItsWaitForLostTables(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) { p.Config.Retention, p.Config.MaxBytes = rig.ShortRetention, 4<<20 })
		replica, send := p.StartMember("b", 1), func() error { return p.Send(p.Brokers["b"], acl.Credentials{}) }
		require.NoError(t, send())
		time.Sleep(time.Minute)
		require.NoError(t, replica.Close())
		p.Stop("b")
		require.NoError(t, os.RemoveAll(filepath.Join(p.Brokers["b"].Dir(), "config")))
		p.Start("b")
		var err error
		for i := 0; i < 10_000 && err == nil; i++ {
			err = send()
			time.Sleep(10 * time.Millisecond)
		}
		require.ErrorContains(t, err, awaitsTables)

		p.StartMember("b", 1)
		time.Sleep(time.Minute + 2*rig.PastRetention)
		assert.NoError(t, send())
	})
}

// The fault stands in for a custom transport without Handle.
func TestAMasterDoesNotWaitForTablesThatItsSlaveCannotSend(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Pair(1, pocketmq.BrokerConfig{Retention: rig.ShortRetention, CommitLogFileSize: rig.SmallFile}))
		c.Inject(pocketmq.Fault{Code: protocol.CodeReadReplica, Err: noSnapshots})
		rig.FillT(t, c, 0, 200)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		rig.RemoveAtMember(t, c, 0, "config/topics.json*")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute + 2*rig.PastRetention)
		stats, err := c.Admin().TopicStats(t.Context(), "T")
		require.NoError(t, err)
		assert.Positive(t, stats[rig.Queue("T", "broker-a", 0)].MinOffset)
	})
}

func TestAMasterThatNeverHadASlaveReportsLostTablesAndDoesNotWait(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.LockedBuffer
		p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) {
			p.Config.Retention, p.Config.CommitLogFileSize = rig.ShortRetention, rig.SmallFile
			p.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		for range 20 {
			require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
		}
		p.Stop("b")
		require.NoError(t, os.RemoveAll(filepath.Join(p.Brokers["b"].Dir(), "config")))
		p.Start("b")
		assert.Contains(t, log.String(), "metadata files are missing")
		time.Sleep(2 * rig.PastRetention)
		assert.Positive(t, p.MinOffset("b"))
	})
}

func TestATopicThatOnlyACorruptTableHadIsRestoredFromItsMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, nil)
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("newest", "x"))
		require.NoError(t, err)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		require.NoError(t, os.WriteFile(filepath.Join(c.Broker("broker-a", 0).Dir(), "config", "topics.json"), nil, 0o640))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("newest"), Handler: in.Handler("")})
		time.Sleep(time.Second)
		assert.Equal(t, []string{"x"}, in.Bodies())
	})
}

func TestASlaveThatWasKilledEarlyKeepsTheLastCopy(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{"async": {}, "sync": {Replication: pocketmq.SyncReplication}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(1, cfg))
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 10)
				time.Sleep(time.Second) // synced, but before the periodic save
				require.NoError(t, c.Kill("broker-a", 1))
				require.NoError(t, c.Kill("broker-a", 0))
				require.NoError(t, os.RemoveAll(c.Broker("broker-a", 0).Dir()))
				unseenByTheMaster(t, c, func() { require.NoError(t, c.Restart(t.Context(), "broker-a", 0)) })
				res, _ := p.Send(t.Context(), rig.Text("T", "other")) // stored, whatever the slaves say
				require.NotNil(t, res)
				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				time.Sleep(time.Minute)
				assert.Equal(t, rig.NumbersInOrder(10), rig.ContentAt(t, c, 1))
			})
		})
	}
}

func TestAMasterDoesNotRestoreItsTailFromAStaleSlaveAlone(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Pair(2, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 10)
		time.Sleep(10100 * time.Millisecond)
		require.NoError(t, c.Kill("broker-a", 2))
		rig.SendNumbers(t, p, 10, 10)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.PowerOff("broker-a", 0))
		for _, id := range []int64{2, 0, 1} {
			require.NoError(t, c.Restart(t.Context(), "broker-a", id))
			time.Sleep(10 * time.Second)
		}
		assert.Equal(t, rig.NumbersInOrder(20), rig.AwaitEqualLogs(t, c, 10*time.Second))
	})
}

func TestAnEmptyMasterWaitsForTheSlaveThatHasTheLog(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{"async": {}, "sync": {Replication: pocketmq.SyncReplication}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(2, cfg))
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 10)
				rig.Configure(t, c)
				time.Sleep(10 * time.Second)
				for _, id := range []int64{2, 1, 0} {
					require.NoError(t, c.Kill("broker-a", id))
				}
				for _, id := range []int64{0, 1} {
					require.NoError(t, os.RemoveAll(c.Broker("broker-a", id).Dir()))
					require.NoError(t, c.Restart(t.Context(), "broker-a", id))
				}
				for range 2 { // it still waits after a restart
					time.Sleep(10 * time.Second)
					_, err := p.Send(t.Context(), rig.Text("T", "refused"))
					assert.ErrorContains(t, err, "start its slaves")
					require.NoError(t, c.Broker("broker-a", 0).Close())
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				}
				require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
				rig.AwaitGroup(t, c)
				rig.SendNumbers(t, p, 10, 1)
				assert.Equal(t, rig.NumbersInOrder(11), rig.AwaitEqualLogs(t, c, 10*time.Second))
				rig.RequireConfigured(t, c)
			})
		})
	}
}

func TestASlaveThatLostConfirmedRecordsCopiesThemAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		time.Sleep(100 * time.Millisecond) // the confirmed position is saved, and the log is not synced
		require.NoError(t, c.PowerOff("broker-a", 1))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		rig.AwaitGroup(t, c)
		assert.Equal(t, rig.NumbersInOrder(3), rig.ContentAt(t, c, 1))
	})
}

// loseLogFile kills the master after 150 messages and removes one of its log files.
func loseLogFile(t *testing.T, group []pocketmq.BrokerGroup, file func(n int) int) *pocketmq.Cluster {
	return loseLogFileOf(t, group, 0, file)
}

func loseLogFileOf(t *testing.T, group []pocketmq.BrokerGroup, id int64, file func(n int) int) *pocketmq.Cluster {
	group[0].Config.CommitLogFileSize = 4 << 10
	// mqtest would report the corruption.
	c, err := rig.StartCluster(context.Background(), t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: group})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for from := 0; from < 150; from += 10 {
		rig.SendNumbers(t, p, from, 10)
		time.Sleep(10 * time.Millisecond) // a slave writes a batch to one file
	}
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "old"}))
	require.NoError(t, c.Admin().SetOffset(t.Context(), "old", rig.Queue("T", "broker-a", 0), 140))
	time.Sleep(10 * time.Second)
	require.NoError(t, c.Kill("broker-a", id))
	files := rig.LogFiles(t, c.Broker("broker-a", id).Dir())
	require.NoError(t, os.RemoveAll(filepath.Dir(files[file(len(files))])))
	return c
}

func firstFile(int) int    { return 0 }
func middleFile(n int) int { return n / 2 }
func lastFile(n int) int   { return n - 1 }

func TestAMasterRestoresAMissingLogFileFromItsSlave(t *testing.T) {
	t.Parallel()
	sync := pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}
	for name, tc := range map[string]struct {
		group     []pocketmq.BrokerGroup
		file      func(n int) int
		slaveDown bool
	}{
		"middle":              {rig.Pair(1, sync), middleFile, false},
		"first":               {rig.Pair(1, sync), firstFile, false},
		"last":                {rig.Pair(1, sync), lastFile, false},
		"asynchronous":        {rig.Pair(1, pocketmq.BrokerConfig{}), middleFile, false},
		"slave returns later": {rig.Pair(1, sync), middleFile, true},
		"first, slave later":  {rig.Pair(1, sync), firstFile, true},
		"failover":            {rig.Trio(), middleFile, false},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := loseLogFile(t, tc.group, tc.file)
				if tc.slaveDown {
					require.NoError(t, c.Kill("broker-a", 1))
				}
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				time.Sleep(10 * time.Second)
				if tc.slaveDown {
					require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				}
				time.Sleep(10 * time.Second)
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 150, 1)
				time.Sleep(time.Second)
				assert.Equal(t, rig.NumbersInOrder(151), rig.ContentAt(t, c, rig.MasterOf(c)))
				assert.Equal(t, rig.NumbersInOrder(151), rig.ContentAt(t, c, 1))
				offsets, err := c.Admin().Offsets(t.Context(), "old", "T")
				require.NoError(t, err)
				assert.Equal(t, int64(140), offsets[rig.Queue("T", "broker-a", 0)])
			})
		})
	}
}

func TestAReaderLearnsThatTheLogEndsAtAMissingFile(t *testing.T) {
	t.Run("middle", func(t *testing.T) { readUpToMissingFile(t, middleFile, true) })
	t.Run("first", func(t *testing.T) { readUpToMissingFile(t, firstFile, false) })
}

func readUpToMissingFile(t *testing.T, file func(n int) int, readable bool) {
	rig.Bubble(t, func(t *testing.T) {
		c := loseLogFile(t, rig.Pair(0, pocketmq.BrokerConfig{}), file)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute) // of periodic tasks
		c.Broker("broker-a", 0).Metrics()
		conn := rig.Dial(t, c, "broker-a").(protocol.Conn)
		_, err := protocol.Call(t.Context(), conn, &protocol.GetRuntimeInfoRequest{})
		require.NoError(t, err)
		_, err = protocol.Call(t.Context(), conn, &protocol.ReadReplicaRequest{Beginning: true})
		require.NoError(t, err)
		pc, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		read := 0
		for err == nil {
			var msgs []*pocketmq.MessageExt
			msgs, err = pc.Poll(ctx)
			read += len(msgs)
		}
		assert.Equal(t, readable, read > 0)
		assert.ErrorIs(t, err, pocketmq.ErrUnreadable)
		assert.ErrorContains(t, err, "salvage")
	})
}

func TestAMasterKeepsItsLaterLogFilesIfTheSlaveLacksThem(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loseLogFile(t, rig.Pair(1, pocketmq.BrokerConfig{}), func(int) int { return 1 })
		require.NoError(t, c.Broker("broker-a", 1).Close())
		slave := c.Broker("broker-a", 1)
		require.NoError(t, rig.ErrorOf(store.CutEnd(store.Config{Dir: slave.Dir(), Cluster: "DefaultCluster", Broker: "broker-a", ID: 1}, 120)))
		files := rig.LogFiles(t, c.Broker("broker-a", 0).Dir())
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("")})
		time.Sleep(time.Minute)
		assert.Equal(t, files, rig.LogFiles(t, c.Broker("broker-a", 0).Dir()))
		assert.ElementsMatch(t, rig.NumbersInOrder(120), in.Bodies(), "from the slave")
	})
}

func TestAFollowerCopiesAMissingLogFileAgain(t *testing.T) {
	t.Parallel()
	for name, file := range map[string]func(int) int{"first": firstFile, "middle": middleFile, "last": lastFile} {
		for id, group := range [][]pocketmq.BrokerGroup{rig.Trio(), rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication})} {
			t.Run(fmt.Sprint(name, "/", id), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					c := loseLogFileOf(t, group, int64(id), file)
					time.Sleep(10 * time.Second)
					require.NoError(t, c.Restart(t.Context(), "broker-a", int64(id)))
					time.Sleep(10 * time.Second)
					rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 150, 1)
					time.Sleep(10 * time.Second)
					assert.Equal(t, rig.NumbersInOrder(151), rig.ContentAt(t, c, int64(id)))
				})
			})
		}
	}
}

func TestACorruptSlaveKeepsRecordsThatItsMasterLacks(t *testing.T) {
	t.Parallel()
	for name, others := range map[string]int{"shorter log": 0, "other records": 60} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := loseLogFileOf(t, rig.Pair(1, pocketmq.BrokerConfig{}), 1, middleFile)
				master, dir := c.Broker("broker-a", 0), c.Broker("broker-a", 1).Dir()
				require.NoError(t, master.Close())
				require.NoError(t, rig.ErrorOf(store.CutEnd(store.Config{Dir: master.Dir(), Cluster: "DefaultCluster", Broker: "broker-a"}, 120)))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 200, others)
				files := rig.LogFiles(t, dir)
				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				time.Sleep(time.Minute)
				assert.Equal(t, files, rig.LogFiles(t, dir))
				assert.Contains(t, fmt.Sprintf("%+v", c.Broker("broker-a", 1).Status()), "this slave's log is corrupt")
			})
		})
	}
}

// startOutsideMember starts a member of the group "outside", which has topic T and is no part of the Cluster.
func startOutsideMember(t *testing.T, c *pocketmq.Cluster, over pocketmq.Transport, id int64, dir string) *pocketmq.Broker {
	cfg := pocketmq.BrokerConfig{Name: "outside", ID: id, Dir: dir, NameServers: c.NameServerAddrs(), Transport: over}
	if id == 0 {
		cfg.Topics = map[string]int{"T": 1}
	}
	b, err := pocketmq.NewBroker(cfg)
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, b.Close()) })
	time.Sleep(40 * time.Second) // for replication and the routes
	return b
}

func TestAnEmptyMasterOutsideAClusterWaitsForItsSlave(t *testing.T) {
	t.Parallel()
	for name, gone := range map[string]bool{"the slave returns": false, "the group is removed": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, q := rig.Run(t, pocketmq.ClusterConfig{}), rig.Queue("T", "outside", 0)
				start := func(id int64, dir string) *pocketmq.Broker { return startOutsideMember(t, c, c.Transport(), id, dir) }
				master, slaveDir := start(0, t.TempDir()), t.TempDir()
				send := func() (*pocketmq.SendResult, error) {
					return rig.Producer(t, c, rig.OneTry).SendTo(t.Context(), q, rig.Text("T", "x"))
				}
				require.NoError(t, rig.ErrorOf(send()))
				require.NoError(t, start(1, slaveDir).Close())
				dir := t.TempDir()
				for range 2 { // it still waits after a restart
					require.NoError(t, master.Close())
					master = start(0, dir)
					require.ErrorContains(t, rig.ErrorOf(send()), "start its slaves")
				}
				want := int64(1)
				if gone {
					require.NoError(t, master.Close())
					require.NoError(t, c.Admin().RemoveBroker(t.Context(), "outside"))
					start(0, dir)
					want = 0
				} else {
					start(1, slaveDir)
				}
				sent, err := send()
				require.NoError(t, err)
				assert.Equal(t, want, sent.QueueOffset)
			})
		})
	}
}
