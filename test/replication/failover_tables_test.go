package replication_test

// An elected slave must have the settings that its log lacks: those of the first config, which are
// in no record, and those whose records retention has deleted.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func configuredDuo(t *testing.T) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{
		Groups: rig.Duo(pocketmq.BrokerConfig{Retention: time.Minute}), Dir: t.TempDir(), Transport: pocketmq.InMemory(),
		Topics: map[string]int{"T": 4, "empty": 2, "deleted": 1}, TopicRetention: map[string]time.Duration{"empty": time.Hour},
	}
}

// changeSettings overrides the config of configuredDuo, and adds a topic and a group.
func changeSettings(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "empty", ReadQueues: 2, Retention: -1}))
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "added", ReadQueues: 3}))
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "added", MaxReconsume: 2}))
	require.NoError(t, c.Admin().DeleteTopic(t.Context(), "deleted"))
}

func expireLog(t *testing.T, c *pocketmq.Cluster) {
	rig.SleepUntil(time.Now().Add(90 * time.Second))
	st := c.Master("broker-a").Status()
	require.Greater(t, st.MinPosition, st.WrittenPosition)
}

type memberSettings struct {
	topics []protocol.TopicConfig
	groups []protocol.GroupConfig
}

func settingsAt(t *testing.T, c *pocketmq.Cluster, id int64) memberSettings {
	conn, ours := rig.DialMember(t, c, "broker-a", id), []string{"T", "empty", "deleted", "added"}
	topics, err := conn.GetAllTopicConfig(t.Context(), &protocol.GetAllTopicConfigRequest{})
	require.NoError(t, err)
	groups, err := conn.GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{})
	require.NoError(t, err)
	return memberSettings{
		slices.DeleteFunc(topics.Topics, func(c protocol.TopicConfig) bool { return !slices.Contains(ours, c.Name) }),
		slices.DeleteFunc(groups.Groups, func(c protocol.GroupConfig) bool { return !slices.Contains(ours, c.Name) }),
	}
}

func TestASlaveThatReachesNoNameServerCopiesTheMetadata(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := configuredDuo(t)
		cfg.Transport.(*pocketmq.MemoryNetwork).Cut("broker-a/1", "ns-0")
		c := rig.Run(t, cfg)
		require.Len(t, settingsAt(t, c, 0).topics, 3)
		assert.Equal(t, settingsAt(t, c, 0), settingsAt(t, c, 1))

		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		commitInEpoch(t, c, 0, 5, 1)
		commitInEpoch(t, c, 0, 7, 1) // is in no log record
		rig.SleepUntil(time.Now().Add(5 * time.Second))
		g, _ := c.Broker("broker-a", 1).Group("g")
		require.NotEmpty(t, g.Queues)
		assert.EqualValues(t, 7, g.Queues[0].Committed)
	})
}

func TestASlaveIsElectedOnlyWithTheSettings(t *testing.T) {
	t.Parallel()
	inject := func(f pocketmq.Fault) func(*pocketmq.Cluster) func() {
		f.From = "broker-a/1"
		return func(c *pocketmq.Cluster) func() { return c.Inject(f).Remove }
	}
	for fault, tc := range map[string]struct {
		impair func(*pocketmq.Cluster) (heal func())
		blocks bool // the slave from joining the in-sync set
	}{
		"no name server": {func(c *pocketmq.Cluster) func() { c.Links().Cut("broker-a/1", "ns-0"); return c.Links().HealAll }, false},
		"slow link": {func(c *pocketmq.Cluster) func() {
			c.Links().Delay("broker-a/1", "broker-a/0", 400*time.Millisecond)
			return c.Links().HealAll
		}, false},
		"commits lost":     {inject(pocketmq.Fault{Code: protocol.CodeGetAllConsumerOffset, Drop: true}), false},
		"snapshot lost":    {inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Drop: true}), true},
		"snapshot refused": {inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: errors.New("busy")}), true},
		"no snapshots":     {inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: noSnapshots}), false},
	} {
		for name, slave := range map[string]struct{ replaced, changes, expired bool }{
			"replaced, empty log": {true, false, false}, "replaced": {true, true, false}, "replaced, expired log": {true, true, true}, "returns to an expired log": {false, true, true},
		} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					var events rig.EventLog
					cfg := configuredDuo(t)
					cfg.OnEvent = events.Add
					c := rig.Run(t, cfg)
					if slave.changes {
						rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
					}
					rig.AwaitGroup(t, c)
					require.NoError(t, c.Kill("broker-a", 1))
					if slave.replaced {
						require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
					}
					if slave.changes {
						changeSettings(t, c)
					}
					if slave.expired {
						expireLog(t, c)
					}
					want, heal := settingsAt(t, c, 0), tc.impair(c)
					require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
					rig.SleepUntil(time.Now().Add(25 * time.Second))
					inSync := slices.ContainsFunc(c.Broker("broker-a", 0).Status().Slaves, func(s pocketmq.SlaveStatus) bool { return s.InSync })
					if !assert.Equal(t, !tc.blocks, inSync) || !inSync {
						assert.Contains(t, fmt.Sprint(rig.EventsOf[pocketmq.MasterLost](&events)), "metadata of the master")
						heal()
						rig.AwaitGroup(t, c)
					}
					require.EqualValues(t, 1, killAndElect(t, c))
					heal()
					assert.Equal(t, want, settingsAt(t, c, 1))
				})
			})
		}
	}
}

func TestARestartWithAnExpiredLogUndoesNoSetting(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, configuredDuo(t))
		changeSettings(t, c)
		expireLog(t, c)
		want := settingsAt(t, c, 0)
		for id := range int64(2) {
			require.NoError(t, c.Kill("broker-a", id))
		}
		for id := range int64(2) {
			require.NoError(t, c.Restart(t.Context(), "broker-a", id))
		}
		rig.AwaitGroup(t, c)
		assert.Equal(t, want, settingsAt(t, c, rig.MasterOf(c)))
	})
}

// The new slave replays the older changes, and the master dies before the next periodic copy.
func TestAConfigThatOverridesLoggedChangesSurvivesAFailover(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := configuredDuo(t)
		c := rig.Run(t, cfg)
		changeSettings(t, c)
		changed := settingsAt(t, c, 0)
		rig.Stop(t, c)
		c = rig.Run(t, cfg)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		master := rig.MasterOf(c)
		want, slave := settingsAt(t, c, master), 1-master
		require.NotEqual(t, changed, want)

		require.NoError(t, c.Kill("broker-a", slave))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", slave).Dir()))
		require.NoError(t, c.SlowDisk("broker-a", slave, 10*time.Millisecond)) // the copy precedes the replay
		require.NoError(t, c.Restart(t.Context(), "broker-a", slave))
		rig.AwaitGroup(t, c)
		require.Equal(t, slave, killAndElect(t, c))
		require.NoError(t, c.SlowDisk("broker-a", slave, 0))
		assert.Equal(t, want, settingsAt(t, c, slave))
	})
}

// replayAndElect has the slave replay what history logs, and kills the master before the next periodic copy.
func replayAndElect(t *testing.T, c *pocketmq.Cluster, wipe bool, history func()) {
	slave := 1 - rig.MasterOf(c)
	require.NoError(t, c.Kill("broker-a", slave))
	time.Sleep(10 * time.Second)
	history()
	if wipe {
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", slave).Dir()))
	}
	require.NoError(t, c.SlowDisk("broker-a", slave, 10*time.Millisecond)) // the copy precedes the replay
	require.NoError(t, c.Restart(t.Context(), "broker-a", slave))
	rig.AwaitGroup(t, c)
	require.Equal(t, slave, killAndElect(t, c))
	require.NoError(t, c.SlowDisk("broker-a", slave, 0))
}

func TestRetryAndDeadLetterTopicsThatWereCreatedAgainSurviveAFailover(t *testing.T) {
	t.Parallel()
	for _, wipe := range []bool{false, true} {
		t.Run(fmt.Sprintf("wipe %v", wipe), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{}), Dir: t.TempDir(), Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				failOne := func(verdict error) {
					_, err := p.Send(t.Context(), rig.Text("T", "m"))
					require.NoError(t, err)
					co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset,
						Handler: func(context.Context, []*pocketmq.MessageExt) error { return verdict }})
					time.Sleep(time.Second)
					require.NoError(t, co.Close())
				}
				failOne(pocketmq.DeadLetter(rig.ErrTrial))
				replayAndElect(t, c, wipe, func() {
					require.NoError(t, c.Admin().DeleteGroup(t.Context(), "g"))
					require.NoError(t, c.Admin().DeleteTopic(t.Context(), message.DLQTopic("g")))
					failOne(pocketmq.DeadLetter(rig.ErrTrial))
					failOne(rig.ErrTrial)
				})
				time.Sleep(time.Minute) // the retry is due
				for topic, want := range map[string]int64{message.DLQTopic("g"): 2, message.RetryTopic("g"): 1} {
					stats, err := c.Admin().TopicStats(t.Context(), topic)
					assert.NoError(t, err)
					assert.Equal(t, want, stats[rig.Queue(topic, "broker-a", 0)].MaxOffset, topic)
				}
			})
		})
	}
}

// Without failover, and in earlier releases, the log has a topic's deletion but not its next creation.
func TestAReplayedDeletionSparesTheLaterTopicOfItsName(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Dir: t.TempDir(), Topics: map[string]int{"T": 1}}
		c := rig.Run(t, cfg)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: -1}))
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		time.Sleep(10 * time.Second)
		rig.Stop(t, c)

		cfg.Groups = rig.Duo(pocketmq.BrokerConfig{})
		c = rig.Run(t, cfg)
		want := settingsAt(t, c, rig.MasterOf(c))
		replayAndElect(t, c, true, func() {})
		assert.Equal(t, want, settingsAt(t, c, rig.MasterOf(c)))
	})
}

// noSnapshots is what an earlier release responds to a ReadSnapshotRequest.
var noSnapshots = protocol.Errorf(protocol.RequestCodeNotSupported, "request type not supported")
