package pocketmq_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func stoppedBrokers(t *testing.T, c *pocketmq.Cluster) []string {
	names, err := c.Admin().StoppedBrokers(t.Context())
	require.NoError(t, err)
	return names
}

func TestAFailedAddGroupWithoutMessagesLeavesNothing(t *testing.T) {
	for name, failover := range map[string]bool{"plain": false, "failover": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, dir := t.Context(), t.TempDir()
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Topics: map[string]int{"T": 1}})
				require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
				added := pocketmq.BrokerGroup{Name: "added", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: failover}}
				taken := added
				taken.Addrs = []string{"", "", c.Broker("broker-a", 0).Addr()}
				require.Error(t, c.AddGroup(ctx, taken))
				assert.Empty(t, stoppedBrokers(t, c))
				assert.NoDirExists(t, filepath.Join(dir, "added-0"))

				require.NoError(t, c.Admin().DeleteGroup(ctx, "g"))
				require.NoError(t, c.AddGroup(ctx, added))
				assert.NotEqual(t, 99, retriesAt(t, c, c.Broker("added", 0)))
			})
		})
	}
}

func TestAFailedAddGroupWithMessagesCountsAsStopped(t *testing.T) {
	for name, message := range map[string]protocol.SendMessageRequest{
		"a message": {},
		"a timer":   {Properties: "TIMER_DELAY_SEC\x0130\x02"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
				added := pocketmq.BrokerGroup{Name: "added", Slaves: 1}
				c.Links().Drop("added/1", "ns-0")
				adding, cancel := context.WithCancel(ctx)
				failed := make(chan error)
				go func() { failed <- c.AddGroup(adding, added) }()
				time.Sleep(100 * time.Millisecond)
				message.ProducerGroup, message.Topic, message.Body, message.BornTime = "p", "T", []byte("x"), time.Now()
				assert.NoError(t, rig.CallAs(t, c.Transport(), c.Broker("added", 0), acl.Credentials{}, &message))
				cancel()
				require.Error(t, <-failed)
				c.Links().HealAll()
				assert.Equal(t, []string{"added"}, stoppedBrokers(t, c))
				assert.Len(t, c.Status().Unconfigured, 1)

				require.NoError(t, c.Admin().DeleteGroup(ctx, "g"))
				require.NoError(t, c.AddGroup(ctx, added))
				assert.NotEqual(t, 99, retriesAt(t, c, c.Broker("added", 0)))
				time.Sleep(time.Minute)
				assert.Equal(t, []string{"x"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "added", 0))))
			})
		})
	}
}

// The directories of earlier releases and restored backups have no list.
func TestAnUnconfiguredGroupCountsAsStoppedWithoutAList(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept", "old")})
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		rig.Stop(t, c)
		require.NoError(t, os.RemoveAll(filepath.Join(dir, "brokerlist")))

		c = rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept")})
		assert.Equal(t, []string{"old"}, stoppedBrokers(t, c))
		require.NoError(t, c.Admin().DeleteGroup(ctx, "g"))
		require.NoError(t, c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "old"}))
		assert.NotEqual(t, 99, retriesAt(t, c, c.Broker("old", 0)))
	})
}

// A start saves the list only if the directories would not tell the same after a crash.
func TestACrashAfterTheStartHidesNoTopicOfAnUnconfiguredGroup(t *testing.T) {
	for name, tc := range map[string]struct {
		ranBefore bool
		topics    map[string]int
	}{
		"the first start":    {false, map[string]int{"U": 1}},
		"a configured topic": {true, map[string]int{"U": 1}},
		"a created topic":    {true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				dir, crashed := t.TempDir(), t.TempDir()
				if tc.ranBefore {
					rig.Stop(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept", "old")}))
				}
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept", "old"), Topics: tc.topics})
				if tc.topics == nil {
					require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U"}))
				}
				synctest.Wait()
				require.NoError(t, os.CopyFS(crashed, os.DirFS(dir)))

				rig.Stop(t, rig.Run(t, pocketmq.ClusterConfig{Dir: crashed, Groups: groups("kept")}))
				data, err := statefile.Read(filepath.Join(crashed, "brokerlist", "ns-0.json"))
				require.NoError(t, err)
				list, err := brokerlist.Decode(data)
				require.NoError(t, err)
				require.Contains(t, list, "old")
				assert.True(t, list["old"].MayHave("U"))
			})
		})
	}
}

func TestARemovedGroupStaysRemovedBesideItsDirectory(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		rig.Stop(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept", "old")}))
		require.NoError(t, os.RemoveAll(filepath.Join(dir, "brokerlist")))
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept")})
		require.NoError(t, c.Admin().RemoveBroker(t.Context(), "old"))
		rig.Stop(t, c)
		assert.Empty(t, stoppedBrokers(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept")})))
	})
}

func TestANewGroupThatRestartsStillCopiesTheSettings(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), twoBrokerGroups(t)
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		cfg := pocketmq.BrokerConfig{Name: "outside", Dir: t.TempDir(), NameServers: c.NameServerAddrs(), Transport: c.Transport(), MinFreeBytes: -1}
		retriesAfterStart := func() int {
			b, err := pocketmq.NewBroker(cfg)
			require.NoError(t, err)
			require.NoError(t, b.Start(ctx))
			defer b.Close()
			return retriesAt(t, c, b)
		}
		fault := c.Inject(pocketmq.Fault{Code: protocol.CodeGetAllGroupConfig, From: "outside", Err: rig.ErrTrial})
		assert.NotEqual(t, 99, retriesAfterStart())
		fault.Remove()
		assert.Equal(t, 99, retriesAfterStart())

		fault = c.Inject(pocketmq.Fault{Code: protocol.CodeGetAllGroupConfig, From: "outside", Err: rig.ErrTrial})
		assert.Equal(t, 99, retriesAfterStart())
		assert.Zero(t, fault.Hits(), "it copies them once")
	})
}

func TestAChangeDuringAddGroupReachesTheNewGroup(t *testing.T) {
	for name, slow := range map[string]func(*pocketmq.Cluster){
		"it registers late": func(c *pocketmq.Cluster) { c.Links().Delay("added", "*", 100*time.Millisecond) },
		"the change is slow": func(c *pocketmq.Cluster) {
			c.Links().Delay("added", "*", 100*time.Millisecond)
			c.Inject(pocketmq.Fault{Code: protocol.CodeUpdateGroup, Node: "broker-a", Delay: 2 * time.Second})
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{})
				require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 1}))
				slow(c)
				added := make(chan error)
				go func() { added <- c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "added"}) }()
				time.Sleep(50 * time.Millisecond)
				assert.NoError(t, c.Admin().UpdateGroup(ctx, "g", pocketmq.GroupUpdate{MaxReconsume: new(99)}))
				require.NoError(t, <-added)
				assert.Equal(t, 99, retriesAt(t, c, c.Broker("added", 0)))
			})
		})
	}
}

func TestAGroupThatFirstStartsAloneCopiesTheSettingsLater(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		start := func(names ...string) *pocketmq.Cluster {
			return rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups(names...), Topics: map[string]int{"T": 1}})
		}
		c := start("old")
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour}))
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		rig.Stop(t, c)
		rig.Stop(t, start("new"))
		c = start("old", "new")
		assert.Equal(t, 99, retriesAt(t, c, c.Broker("new", 0)))
		assert.Equal(t, map[string]time.Duration{"old": time.Hour, "new": time.Hour}, rig.RetentionsOf(t, c, "T"))
	})
}

func TestAConfiguredTopicTakesItsAttributesFromAGroupThatReturns(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.Stop("a")
		p.Config.Topics = map[string]int{"U": 1}
		for range 2 { // only the first start creates the topic
			p.Stop("b")
			p.Start("b")
			time.Sleep(time.Minute)
		}
		p.Start("a")
		time.Sleep(10 * time.Second)
		settings, err := p.Admin.TopicSettings(t.Context(), "U")
		require.NoError(t, err)
		require.Len(t, settings, 2)
		assert.Equal(t, time.Hour, settings[1].Retention)
	})
}

func TestAnUnconfiguredGroupWithItsOwnDirectoryCountsAsStopped(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir, own := t.TempDir(), filepath.Join(t.TempDir(), "own")
		rig.Stop(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: []pocketmq.BrokerGroup{{Name: "kept"}, {Name: "old", Dirs: []string{own}}}}))
		for range 2 {
			c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept")})
			assert.Equal(t, []string{"old"}, stoppedBrokers(t, c))
			assert.Equal(t, []pocketmq.UnconfiguredBroker{{Group: "old", Dir: own}}, c.Status().Unconfigured)
			rig.Stop(t, c)
		}
		require.NoError(t, os.RemoveAll(own))
		assert.Empty(t, stoppedBrokers(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("kept")})))
	})
}

func TestANewGroupCopiesTheSettingsWhateverHappensBefore(t *testing.T) {
	for name, meanwhile := range map[string]func(*testing.T, *pocketmq.Cluster){
		"UpdateGroup": func(t *testing.T, c *pocketmq.Cluster) {
			require.NoError(t, c.Admin().CreateSubscription(t.Context(), "g", "T"))
			assert.NoError(t, c.Admin().UpdateGroup(t.Context(), "g", pocketmq.GroupUpdate{RetryQueues: new(2)}))
		},
		"an election": func(t *testing.T, c *pocketmq.Cluster) { require.NoError(t, c.Kill("new", 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, added := t.Context(), rig.Trio()[0]
				cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups("old"), Topics: map[string]int{"T": 1}}
				c := rig.Run(t, cfg)
				require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour}))
				require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
				rig.Stop(t, c)
				added.Name = "new"
				cfg.Groups = []pocketmq.BrokerGroup{added}
				c = rig.Run(t, cfg)
				meanwhile(t, c)
				time.Sleep(time.Minute)
				require.NoError(t, c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "old"}))
				time.Sleep(10 * time.Second)
				assert.Equal(t, []int{99, 99}, []int{retriesAt(t, c, c.Master("old")), retriesAt(t, c, c.Master("new"))})
				assert.Equal(t, map[string]time.Duration{"old": time.Hour, "new": time.Hour}, rig.RetentionsOf(t, c, "T"))
			})
		})
	}
}

func TestADeferredChangeCancelsNoCopyOfOtherSettings(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour}))
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		require.NoError(t, c.Kill("broker-a", 0))
		b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
			Name: "new", Dir: t.TempDir(), NameServers: c.NameServerAddrs(), Transport: c.Transport(), MinFreeBytes: -1, Topics: map[string]int{"T": 1},
		})
		require.NoError(t, err)
		require.NoError(t, b.Start(ctx))
		defer b.Close()
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{ReadQueues: new(2)}))
		require.NoError(t, c.Admin().SetConsumeMode(ctx, "g", "T", pocketmq.ConsumeMode{Pop: true}))
		assert.ErrorContains(t, c.Admin().UpdateGroup(ctx, "g", pocketmq.GroupUpdate{RetryQueues: new(2)}), "broker-a is stopped")
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		time.Sleep(10 * time.Second)
		assert.Equal(t, 99, retriesAt(t, c, b))
		assert.Equal(t, map[string]time.Duration{"broker-a": time.Hour, "new": time.Hour}, rig.RetentionsOf(t, c, "T"))
	})
}

func TestARestoredGroupCopiesWhatItLackedAtTheBackup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir, copied := t.Context(), t.TempDir(), t.TempDir()
		start := func(dir string, names ...string) *pocketmq.Cluster {
			return rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups(names...)})
		}
		c := start(dir, "old")
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		rig.Stop(t, c)
		require.NoError(t, start(dir, "new").Backup(ctx, copied))
		rig.Stop(t, start(copied, "new")) // its list lacks the other group
		require.NoError(t, os.CopyFS(filepath.Join(copied, "old-0"), os.DirFS(filepath.Join(dir, "old-0"))))
		c = start(copied, "new", "old")
		time.Sleep(time.Second)
		assert.Equal(t, 99, retriesAt(t, c, c.Broker("new", 0)))
		assert.NoFileExists(t, filepath.Join(copied, "new-0", "config", "joining-new.json"))
	})
}

func TestAnAddedGroupWithoutAutoCreationGetsEveryConsumerGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		g := pocketmq.BrokerGroup{Name: "a", Config: pocketmq.BrokerConfig{DisableAutoCreateGroup: true}}
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{g}})
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		g.Name = "b"
		require.NoError(t, c.AddGroup(t.Context(), g))
		assert.Equal(t, "g", groupSettingsAt(t, c, "b", 0, "g").Name)
	})
}

func TestAnAddGroupThatFailsAfterAnElectionCanBeRepeated(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, added := rig.Run(t, pocketmq.ClusterConfig{}), rig.Trio()[0]
		added.Name, added.Config.Replication, added.Config.MinInSyncReplicas = "added", pocketmq.SyncReplication, 2
		c.Links().Cut("added/0", "added/1")
		c.Links().Cut("added/0", "added/2")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		require.Error(t, c.AddGroup(ctx, added))
		c.Links().HealAll()
		assert.NoError(t, c.AddGroup(t.Context(), added))
	})
}

func TestASlaveDeletesAgainOnceItsMasterHasCopiedTheSettings(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		config := pocketmq.BrokerConfig{KeepUnconsumed: true, Retention: rig.ShortRetention, CommitLogFileSize: rig.SmallFile}
		old, added := pocketmq.BrokerGroup{Name: "old", Config: config}, pocketmq.BrokerGroup{Name: "new", Slaves: 1, Config: config}
		dir := t.TempDir()
		start := func(groups ...pocketmq.BrokerGroup) *pocketmq.Cluster {
			return rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups, Topics: map[string]int{"T": 1}})
		}
		rig.Stop(t, start(old))
		c := start(added)
		require.NoError(t, c.AddGroup(t.Context(), old))
		time.Sleep(time.Minute)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for range 20 {
			require.NoError(t, rig.ErrorOf(p.SendTo(t.Context(), rig.Queue("T", "new", 0), &pocketmq.Message{Topic: "T", Body: make([]byte, 1000)})))
		}
		time.Sleep(2 * rig.PastRetention)
		first, err := rig.DialMember(t, c, "new", 1).GetMinOffset(t.Context(), &protocol.GetMinOffsetRequest{Topic: "T"})
		require.NoError(t, err)
		assert.Positive(t, first.Offset)
	})
}

func TestARestoredGroupListsThoseThatItHasYetToCopyFrom(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir, copied := t.TempDir(), t.TempDir()
		rig.Stop(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("old")}))
		require.NoError(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("new")}).Backup(t.Context(), copied))
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: copied, Groups: groups("new")})
		assert.Equal(t, []string{"old"}, stoppedBrokers(t, c))
		require.NoError(t, c.Admin().RemoveBroker(t.Context(), "old"))
		time.Sleep(time.Minute)
		assert.Empty(t, stoppedBrokers(t, c))
		assert.NoFileExists(t, filepath.Join(copied, "new-0", "config", "joining-new.json"))
	})
}

func TestATopicThatASendCreatesTakesItsAttributesFromAGroupThatReturns(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.Stop("a")
		send := func(topic string) {
			require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, &protocol.SendMessageRequest{
				ProducerGroup: "p", Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueues: 1, Body: []byte("x"), BornTime: time.Now(),
			}))
			time.Sleep(time.Minute)
		}
		send("U")
		p.Start("a")
		time.Sleep(time.Minute)
		settings, err := p.Admin.TopicSettings(t.Context(), "U")
		require.NoError(t, err)
		require.Len(t, settings, 2)
		assert.Equal(t, time.Hour, settings[1].Retention)
	})
}

// unsavable makes each save of a file fail, until the result is called.
func unsavable(t *testing.T, path string) (repair func()) {
	require.NoError(t, os.MkdirAll(filepath.Join(path+".tmp", "x"), 0o700))
	return func() { require.NoError(t, os.RemoveAll(path+".tmp")) }
}

func TestAFailedSaveOfThePendingCopyIsRepeated(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("old")})
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		rig.Stop(t, c)
		repair := unsavable(t, filepath.Join(dir, "brokerlist", "joining-new.json"))
		c = rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("new")})
		time.Sleep(time.Minute)
		repair()
		time.Sleep(time.Minute)
		rig.Stop(t, c)
		c = rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups("new", "old")})
		assert.Equal(t, 99, retriesAt(t, c, c.Broker("new", 0)))
	})
}

func TestAGroupDoesNotStartUnlessItsOwnDirectoryIsRecorded(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir})
		added := pocketmq.BrokerGroup{Name: "added", Dirs: []string{filepath.Join(t.TempDir(), "own")}}
		repair := unsavable(t, filepath.Join(dir, "brokerlist", "directories.json"))
		assert.ErrorContains(t, c.AddGroup(t.Context(), added), "directories.json")
		assert.Empty(t, stoppedBrokers(t, c))
		repair()
		require.NoError(t, c.AddGroup(t.Context(), added))
		rig.Stop(t, c)
		assert.Equal(t, []string{"added"}, stoppedBrokers(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir})))
	})
}
