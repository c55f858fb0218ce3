package replication_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// keptT returns a group without failover in which g has consumed the one message of T. T has no retention limit,
// and retention has deleted the records of its creation and of g.
func keptT(t *testing.T, slaves int, mode pocketmq.ReplicationMode) (*pocketmq.Cluster, *rig.LockedBuffer) {
	log := new(rig.LockedBuffer)
	c := rig.Run(t, pocketmq.ClusterConfig{
		Groups: rig.Pair(slaves, pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: rig.SmallFile, Replication: mode}),
		Topics: map[string]int{"filler": 1}, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
	rig.FillT(t, c, 0, 1)
	rig.CommitAtMember(t, c, 0, 1)
	rig.FillLog(t, c)
	time.Sleep(restoreRetention + rig.PastRetention)
	return c, log
}

func written(c *pocketmq.Cluster, id int64) int64 {
	return c.Broker("broker-a", id).Status().WrittenPosition
}

func TestAnInterruptedRestoreOfAMastersLogIsResumed(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]pocketmq.ReplicationMode{"async": pocketmq.AsyncReplication, "sync": pocketmq.SyncReplication} {
		for _, missing := range []int64{100, 0} { // with none, only the tables are
			t.Run(name+"/"+strconv.FormatInt(missing, 10), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					ctx := t.Context()
					c, _ := keptT(t, 1, mode)
					rig.FillT(t, c, 1, 200)
					time.Sleep(time.Minute)
					end := written(c, 0)
					require.NoError(t, errors.Join(c.Kill("broker-a", 0), c.Kill("broker-a", 1)))
					removeFiles(t, c.Broker("broker-a", 0), "*")
					require.NoError(t, c.Restart(ctx, "broker-a", 0))
					c.Links().Delay("broker-a/1", "broker-a/0", 5*time.Millisecond)
					require.NoError(t, c.Restart(ctx, "broker-a", 1))
					require.Eventually(t, func() bool { return written(c, 0) >= end-missing }, time.Minute, time.Millisecond)
					require.NoError(t, errors.Join(c.Kill("broker-a", 0), c.Kill("broker-a", 1)))

					require.NoError(t, c.Restart(ctx, "broker-a", 0))
					assert.Error(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, rig.Text("filler", "early"))))
					require.NoError(t, c.Restart(ctx, "broker-a", 1))
					time.Sleep(time.Minute)
					assert.GreaterOrEqual(t, written(c, 0), end)
					assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
					assert.EqualValues(t, 1, rig.CommittedOn(c, 0, "g"))

					require.NoError(t, errors.Join(c.Broker("broker-a", 1).Close(), c.Broker("broker-a", 0).Close(), c.Restart(ctx, "broker-a", 0)))
					assert.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U"}), "it waits no more")
				})
			})
		}
	}
}

func TestAMasterRestoresItsTopicsBeforeItsOffsets(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, _ := keptT(t, 2, pocketmq.AsyncReplication)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "empty", ReadQueues: 1}))
		require.NoError(t, c.Admin().SetOffset(ctx, "g", rig.Queue("empty", "broker-a", 0), 0))
		rig.FillLog(t, c)
		time.Sleep(restoreRetention + rig.PastRetention)
		require.NoError(t, errors.Join(c.Broker("broker-a", 1).Close(), c.Broker("broker-a", 2).Close()))
		removeFiles(t, c.Broker("broker-a", 1), "config/topics.json*")
		restartWithout(t, c, "[tc]o[pn]*") // topics and consumerOffset
		for id := range int64(2) {
			require.NoError(t, c.Restart(ctx, "broker-a", 1+id))
			time.Sleep(time.Minute)
		}
		offsets, err := c.Admin().Offsets(ctx, "g", "empty")
		require.NoError(t, err)
		assert.Len(t, offsets, 1)
	})
}

func TestAMasterThatLostItsTailDoesNotWaitForTheTablesOfARestartedSlave(t *testing.T) {
	t.Parallel()
	for tail, idle := range map[string]time.Duration{"a part of its log": 0, "its whole log": restoreRetention + rig.PastRetention} {
		t.Run(tail, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c, log := keptT(t, 1, pocketmq.SyncReplication)
				require.NoError(t, c.Admin().DeleteTopic(ctx, "T")) // or its message would stay in the log
				if idle == 0 {
					require.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, rig.Text("filler", "synced"))))
				}
				if idle > 0 {
					rig.FillLog(t, c)
				}
				time.Sleep(idle)
				require.NoError(t, c.Broker("broker-a", 1).Close())
				removeFiles(t, c.Broker("broker-a", 1), "*")
				c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Node: "broker-a/0", Err: &protocol.Error{Code: protocol.SystemBusy, Remark: "busy"}})
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(time.Minute)
				require.NoError(t, rig.ErrorOf(rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(ctx, rig.Text("filler", "lost"))))
				require.NoError(t, c.PowerOff("broker-a", 0))
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				time.Sleep(time.Minute)
				require.Contains(t, log.String(), "log restored from a slave")
				assert.NotContains(t, log.String(), "lost metadata")
			})
		})
	}
}

func TestAMasterWhoseBackupTheSlavesLogDoesNotContinueWaitsForAChoice(t *testing.T) {
	t.Parallel()
	for choice, emptied := range map[string]int64{"the slave's log": 0, "the backup": 1} {
		t.Run(choice, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx := t.Context()
				c, _ := keptT(t, 1, pocketmq.AsyncReplication)
				backup := rig.BackUp(t, c)
				rig.FillLog(t, c)
				time.Sleep(restoreRetention + rig.PastRetention)
				end, master := written(c, 1), c.Broker("broker-a", 0)
				require.NoError(t, errors.Join(master.Close(), os.RemoveAll(master.Dir()), os.Rename(filepath.Join(backup, "broker-a-0"), master.Dir())))
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				time.Sleep(time.Minute)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				assert.ErrorContains(t, rig.ErrorOf(p.Send(ctx, rig.Text("T", "early"))), "to keep that log")

				require.NoError(t, c.Broker("broker-a", emptied).Close())
				removeFiles(t, c.Broker("broker-a", emptied), "*")
				require.NoError(t, c.Restart(ctx, "broker-a", emptied))
				time.Sleep(time.Minute)
				assert.NoError(t, rig.ErrorOf(p.Send(ctx, rig.Text("T", "later"))))
				time.Sleep(time.Minute)
				assert.Equal(t, written(c, 0), written(c, 1))
				assert.Equal(t, emptied == 0, written(c, 0) > end)
			})
		})
	}
}

func TestAMasterWhoseRestoreFailsGivesItsSlaveNoTables(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c, _ := keptT(t, 1, pocketmq.AsyncReplication)
		rig.FillT(t, c, 1, 200)
		time.Sleep(time.Minute)
		end := written(c, 0)
		require.NoError(t, errors.Join(c.Kill("broker-a", 0), c.Kill("broker-a", 1)))
		removeFiles(t, c.Broker("broker-a", 0), "*")
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		c.Links().Delay("broker-a/1", "broker-a/0", 5*time.Millisecond)
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		require.Eventually(t, func() bool { return written(c, 0) >= end-100 }, time.Minute, time.Millisecond)
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		time.Sleep(time.Minute)
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
		assert.EqualValues(t, 1, rig.CommittedOn(c, 0, "g"))
	})
}

func TestAMasterDeletesNothingWhileItRestoresItsLog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, log := t.Context(), new(rig.LockedBuffer)
		c := rig.Run(t, pocketmq.ClusterConfig{
			Groups: rig.Pair(1, pocketmq.BrokerConfig{Retention: restoreRetention, CommitLogFileSize: rig.SmallFile}),
			Topics: map[string]int{"filler": 1}, Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(log, nil)),
		})
		rig.FillLog(t, c)
		backup, master := rig.BackUp(t, c), c.Broker("broker-a", 0)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
		rig.FillT(t, c, 0, 1)
		for range 8 {
			rig.FillLog(t, c)
		}
		time.Sleep(time.Minute)
		require.NoError(t, errors.Join(c.Broker("broker-a", 1).Close(), master.Close()))
		require.NoError(t, errors.Join(os.RemoveAll(master.Dir()), os.Rename(filepath.Join(backup, "broker-a-0"), master.Dir())))
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		c.Links().Delay("broker-a/1", "broker-a/0", 200*time.Millisecond)
		time.Sleep(restoreRetention + rig.PastRetention)
		require.NoError(t, c.Restart(ctx, "broker-a", 1))
		time.Sleep(5 * time.Minute)
		in := rig.StartReceiving(t, c, "T")
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"0"}, in.Bodies())
		assert.NotContains(t, log.String(), "lost metadata")
	})
}

func TestAMasterThatHasBegunToCopyALogWaitsForItsSlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c, q := t.Context(), rig.Run(t, pocketmq.ClusterConfig{}), rig.Queue("T", "outside", 0)
		send := func() (*pocketmq.SendResult, error) {
			return rig.Producer(t, c, rig.OneTry).SendTo(ctx, q, rig.Text("T", "x"))
		}
		master, slaveDir := startOutsideMember(t, c, c.Transport(), 0, t.TempDir()), t.TempDir()
		slave := startOutsideMember(t, c, c.Transport(), 1, slaveDir)
		require.NoError(t, errors.Join(rig.ErrorOf(send()), rig.ErrorOf(send())))
		time.Sleep(time.Minute)
		require.NoError(t, errors.Join(slave.Close(), master.Close()))
		require.NoError(t, c.Admin().RemoveBroker(ctx, "outside")) // the name servers forget that it had a slave

		slave = startOutsideMember(t, c, c.Transport(), 1, slaveDir)
		var healed atomic.Bool
		onlyTheFirstRecord := rig.EditedTransport{Transport: c.Transport(), Edit: func(ctx context.Context, q protocol.Request, to protocol.Handler) (any, error) {
			resp, err := to.Handle(ctx, q)
			if read, ok := resp.(*protocol.ReadReplicaResponse); ok && err == nil && !healed.Load() {
				if q.(*protocol.ReadReplicaRequest).From > 1 {
					return nil, rig.ErrTrial
				}
				read.Records = read.Records[:min(1, len(read.Records))]
			}
			return resp, err
		}}
		startOutsideMember(t, c, onlyTheFirstRecord, 0, t.TempDir())
		require.NoError(t, slave.Close())
		healed.Store(true)
		time.Sleep(time.Minute)
		require.ErrorContains(t, rig.ErrorOf(send()), "start its slaves")

		startOutsideMember(t, c, c.Transport(), 1, slaveDir)
		sent, err := send()
		require.NoError(t, err)
		assert.EqualValues(t, 2, sent.QueueOffset)
	})
}

func TestARestoreThatBeginsOnAFullDiskCompletesLater(t *testing.T) {
	t.Parallel()
	for name, emptied := range map[string]int64{"master": 0, "slave": 1} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, other := t.Context(), 1-emptied
				c, _ := keptT(t, 1, pocketmq.AsyncReplication)
				end := written(c, 0)
				require.NoError(t, errors.Join(c.Kill("broker-a", 0), c.Kill("broker-a", 1)))
				removeFiles(t, c.Broker("broker-a", emptied), "*")
				require.NoError(t, errors.Join(c.Restart(ctx, "broker-a", emptied), c.FullDisk("broker-a", emptied, true), c.Restart(ctx, "broker-a", other)))
				time.Sleep(time.Minute)
				require.NoError(t, errors.Join(c.Kill("broker-a", emptied), c.FullDisk("broker-a", emptied, false), c.Restart(ctx, "broker-a", emptied)))
				time.Sleep(time.Minute)

				// The restored directory is now the only source.
				require.NoError(t, errors.Join(c.Kill("broker-a", 0), c.Kill("broker-a", 1)))
				removeFiles(t, c.Broker("broker-a", other), "*")
				require.NoError(t, errors.Join(c.Restart(ctx, "broker-a", 0), c.Restart(ctx, "broker-a", 1)))
				time.Sleep(time.Minute)
				assert.GreaterOrEqual(t, written(c, 0), end)
				assert.Equal(t, map[string]time.Duration{"broker-a": -1}, rig.RetentionsOf(t, c, "T"))
				assert.EqualValues(t, 1, rig.CommittedOn(c, 0, "g"))
			})
		})
	}
}
