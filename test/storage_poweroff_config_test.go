package pocketmq_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// masterMetadata is the part of a master's tables that these tests change.
type masterMetadata struct {
	Topics  map[string]int   // read queues
	Groups  map[string]int   // retry queues
	Offsets map[string]int64 // by group, in one queue each
}

// metadataAtMaster returns the entries of the master's tables that have one of the names.
func metadataAtMaster(t *testing.T, c *pocketmq.Cluster, names ...string) masterMetadata {
	t.Helper()
	m, conn := masterMetadata{map[string]int{}, map[string]int{}, map[string]int64{}}, rig.MasterTables(t, c)
	topics, err := conn.GetAllTopicConfig(t.Context(), &protocol.GetAllTopicConfigRequest{})
	require.NoError(t, err)
	for _, topic := range topics.Topics {
		if slices.Contains(names, topic.Name) {
			m.Topics[topic.Name] = topic.ReadQueues
		}
	}
	groups, err := conn.GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{})
	require.NoError(t, err)
	for _, g := range groups.Groups {
		if slices.Contains(names, g.Name) {
			m.Groups[g.Name] = g.RetryQueues
		}
	}
	offsets, err := conn.GetAllConsumerOffset(t.Context(), &protocol.GetAllConsumerOffsetRequest{})
	require.NoError(t, err)
	for _, o := range offsets.Offsets {
		if slices.Contains(names, o.Group) {
			m.Offsets[o.Group] = o.Offset
		}
	}
	return m
}

func powerCycle(t *testing.T, c *pocketmq.Cluster) {
	t.Helper()
	require.NoError(t, c.PowerOff("broker-a", 0))
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
}

// On this disk a save writes for a second, syncs the file for a second, renames it, and syncs the
// directory for a second. A journaled change is written and synced once for each of two copies.
func TestPowerOffLosesAConfigWriteUntilItIsSynced(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		journal bool
		after   time.Duration
		end     func(*pocketmq.Cluster, string, int64) error
		acked   bool
		queues  int
	}{
		"during the write":                {false, 500 * time.Millisecond, (*pocketmq.Cluster).PowerOff, false, 1},
		"during the sync of the file":     {false, 1500 * time.Millisecond, (*pocketmq.Cluster).PowerOff, false, 1},
		"after the rename":                {false, 2500 * time.Millisecond, (*pocketmq.Cluster).PowerOff, false, 1},
		"after the rename, only killed":   {false, 2500 * time.Millisecond, (*pocketmq.Cluster).Kill, false, 2},
		"after the sync of the directory": {false, 3500 * time.Millisecond, (*pocketmq.Cluster).PowerOff, true, 2},
		"journal written":                 {true, 1500 * time.Millisecond, (*pocketmq.Cluster).PowerOff, false, 1},
		"journal written, only killed":    {true, 1500 * time.Millisecond, (*pocketmq.Cluster).Kill, false, 2},
		"journal synced":                  {true, 4500 * time.Millisecond, (*pocketmq.Cluster).PowerOff, true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				topics := map[string]int{"T": 1}
				if x.journal {
					topics = rig.JournaledTopics(topics)
				}
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: topics})
				conn := rig.Dial(t, c, "broker-a")
				put := func(queues int) error {
					_, err := protocol.Call(t.Context(), conn.(protocol.Handler), &protocol.CreateTopicRequest{
						Config: protocol.TopicConfig{Name: "U", ReadQueues: queues, WriteQueues: queues, Perm: protocol.PermRead | protocol.PermWrite},
					})
					return err
				}
				require.NoError(t, put(1))
				_, err := os.Stat(filepath.Join(c.Broker("broker-a", 0).Dir(), "config", "topics.json.journal"))
				require.Equal(t, x.journal, err == nil)

				require.NoError(t, c.SlowDisk("broker-a", 0, time.Second))
				result := make(chan error, 1)
				go func() { result <- put(2) }()
				time.Sleep(x.after)
				require.Equal(t, x.acked, len(result) == 1)
				require.NoError(t, x.end(c, "broker-a", 0))
				if err := <-result; err == nil {
					require.Equal(t, 2, x.queues, "a lost change was acknowledged")
				}
				require.NoError(t, c.SlowDisk("broker-a", 0, 0))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				assert.Equal(t, map[string]int{"U": x.queues}, metadataAtMaster(t, c, "U").Topics)
			})
		})
	}
}

// The power fails immediately after each change, so no periodic save helps.
func TestEachAcknowledgedMetadataChangeSurvivesPowerOff(t *testing.T) {
	t.Parallel()
	failover := rig.Pair(2, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, Flush: pocketmq.SyncFlush})
	for name, x := range map[string]struct {
		groups []pocketmq.BrokerGroup
		cycle  func(*testing.T, *pocketmq.Cluster)
	}{
		"restart": {syncFlush(), powerCycle},
		"failover": {failover, func(t *testing.T, c *pocketmq.Cluster) {
			old := c.Master("broker-a").ID()
			require.NoError(t, c.PowerOff("broker-a", old))
			time.Sleep(20 * time.Second)
			require.NotEqual(t, old, c.Master("broker-a").ID())
			require.NoError(t, c.Restart(t.Context(), "broker-a", old))
		}},
		"all replicas, then failover": {failover, func(t *testing.T, c *pocketmq.Cluster) {
			old := c.Master("broker-a").ID()
			for id := range int64(3) {
				require.NoError(t, c.PowerOff("broker-a", id))
			}
			require.NoError(t, c.Restart(t.Context(), "broker-a", (old+1)%3))
			require.NoError(t, c.Restart(t.Context(), "broker-a", (old+2)%3))
			time.Sleep(20 * time.Second)
			require.NotEqual(t, old, c.Master("broker-a").ID())
			require.NoError(t, c.Restart(t.Context(), "broker-a", old))
		}},
	} {
		for _, journals := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/journals=%t", name, journals), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					ctx, topics := t.Context(), map[string]int{"T": 1}
					if journals {
						topics = rig.JournaledTopics(topics)
					}
					c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: x.groups, Topics: topics, Timings: pocketmq.Timings{SlaveSync: time.Hour}})
					a, q := c.Admin(), rig.Queue("T", "broker-a", 0)
					rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
					for i := 0; journals && i < 40; i++ {
						filler := fmt.Sprintf("%0120d", i)
						require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: filler}))
						require.NoError(t, a.SetOffset(ctx, filler, q, 1))
					}
					want := masterMetadata{map[string]int{}, map[string]int{}, map[string]int64{}}
					for i, change := range []func() error{
						func() error {
							want.Topics["U"] = 3
							return a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 3})
						},
						func() error {
							want.Groups["g"] = 2
							return a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", RetryQueues: 2})
						},
						func() error { want.Offsets["g"] = 7; return a.SetOffset(ctx, "g", q, 7) },
						func() error { want.Offsets["g"] = 2; return a.SetOffset(ctx, "g", q, 2) },
						func() error { want.Groups["h"], want.Offsets["h"] = 1, 2; return a.CloneOffsets(ctx, "g", "h", "T") },
						func() error { delete(want.Groups, "g"); delete(want.Offsets, "g"); return a.DeleteGroup(ctx, "g") },
						func() error { delete(want.Topics, "U"); return a.DeleteTopic(ctx, "U") },
					} {
						if journals { // the first save after a start rewrites the file
							filler := fmt.Sprint("filler", i)
							require.NoError(t, a.CreateTopic(ctx, pocketmq.TopicConfig{Name: filler, ReadQueues: 1}))
							require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: filler}))
							require.NoError(t, a.SetOffset(ctx, filler, q, 1))
						}
						require.NoError(t, change(), "change %d", i)
						before := c.Master("broker-a")
						epoch := before.Status().Epoch
						if journals && i < 3 {
							table := []string{"topics", "subscriptionGroup", "consumerOffset"}[i]
							require.FileExists(t, filepath.Join(before.Dir(), "config", table+".json.journal"))
						}
						x.cycle(t, c)
						require.Equal(t, want, metadataAtMaster(t, c, "U", "g", "h"), "change %d", i)
						if x.groups[0].Config.Failover {
							require.Greater(t, c.Master("broker-a").Status().Epoch, epoch, "change %d", i)
							rig.AwaitGroup(t, c)
						}
						time.Sleep(5 * time.Second) // for the routes
					}
				})
			})
		}
	}
}

// A change that is only in memory must not be reported as complete.
func TestAnOffsetChangeThatCannotBeSavedFails(t *testing.T) {
	t.Parallel()
	q := rig.Queue("T", "broker-a", 0)
	for group, change := range map[string]func(*testing.T, *pocketmq.Admin) error{
		"reset": func(t *testing.T, a *pocketmq.Admin) error { return a.SetOffset(t.Context(), "reset", q, 5) },
		"clone": func(t *testing.T, a *pocketmq.Admin) error { return a.CloneOffsets(t.Context(), "g", "clone", "T") },
	} {
		t.Run(group, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, syncFlush())
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
				rig.Configure(t, c)
				require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group}))
				require.NoError(t, c.FullDisk("broker-a", 0, true))
				assert.ErrorContains(t, change(t, c.Admin()), "not saved")
				require.NoError(t, c.FullDisk("broker-a", 0, false))
				require.NoError(t, change(t, c.Admin()))
				powerCycle(t, c)
				assert.Equal(t, map[string]int64{group: 5}, metadataAtMaster(t, c, group).Offsets)
			})
		})
	}
}

// The state of a clean shutdown must not outlast the next run, even if that could not replace it
// when it started.
func TestALostTailIsNoticedAfterAStartOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.RunDurable(t, nil)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		time.Sleep(time.Minute)

		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "b", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: in.Handler("")})
		loseTail(t, c, func() {})
		time.Sleep(time.Minute)
		assert.Equal(t, rig.Numbers(40), in.Bodies())
	})
}

// A snapshot of the log state is never synced. Its loss costs a replay, and nothing else.
func TestTimersSurviveAPowerOffThatLosesTheirSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: syncFlush(), Topics: map[string]int{"T": 1, "filler": 1}})
		p, q := rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Queue("T", "broker-a", 0)
		snapshot := filepath.Join(c.Broker("broker-a", 0).Dir(), "state", "snapshot")
		for i, closed := range []bool{false, true} {
			if closed { // leaves a snapshot for the next one to replace
				require.NoError(t, c.Broker("broker-a", 0).Close())
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
			}
			m := rig.Text("T", "%d", i)
			m.DeliverAt = time.Now().Add(time.Hour)
			_, err := p.SendTo(t.Context(), q, m)
			require.NoError(t, err)
			filler := &pocketmq.Message{Topic: "filler", Body: make([]byte, 3<<10)} // too short to be compressed
			for range 400 {
				_, err := p.Send(t.Context(), filler)
				require.NoError(t, err)
			}
			time.Sleep(6 * time.Second)
			require.FileExists(t, snapshot)
			require.NoError(t, c.PowerOff("broker-a", 0))
			left, _ := os.ReadFile(snapshot) // missing or empty
			assert.Empty(t, left)
			require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		}
		assert.Empty(t, rig.QueueContent(t, c, q))
		time.Sleep(time.Hour)
		assert.Equal(t, rig.NumbersInOrder(2), rig.BodiesOf(rig.QueueContent(t, c, q)))
	})
}

// A slave forgets its own commits once the master has acknowledged them.
func TestASlavesOffsetsAreSavedBeforeARepeatedRequestSucceeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.RunDurable(t, syncFlush())
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		conn := rig.Dial(t, c, "broker-a")
		merge := func() error {
			own := protocol.OwnOffset{GroupOffset: protocol.GroupOffset{Group: "g", Topic: "T", Offset: 5}}
			_, err := conn.GetAllConsumerOffset(t.Context(), &protocol.GetAllConsumerOffsetRequest{Own: []protocol.OwnOffset{own}})
			return err
		}
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		require.ErrorContains(t, merge(), "not saved")
		assert.ErrorContains(t, merge(), "not saved")
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		require.NoError(t, merge())
		powerCycle(t, c)
		assert.Equal(t, map[string]int64{"g": 5}, metadataAtMaster(t, c, "g").Offsets)
	})
}
