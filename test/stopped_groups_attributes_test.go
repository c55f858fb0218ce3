package pocketmq_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func retentionsOfProcesses(p *rig.Processes, topic string) map[string]time.Duration {
	settings, err := p.Admin.TopicSettings(p.T.Context(), topic)
	require.NoError(p.T, err)
	found := make(map[string]time.Duration)
	for _, s := range settings {
		found[s.Brokers[0]] = s.Retention
	}
	return found
}

func startOutside(t *testing.T, c *pocketmq.Cluster, name, dir string) *pocketmq.Broker {
	b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Name: name, Dir: dir, NameServers: c.NameServerAddrs(), Transport: c.Transport(), MinFreeBytes: -1})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, b.Close()) })
	return b
}

func TestASendDoesNotMoveACompactedTopicFromAStoppedGroup(t *testing.T) {
	compacted := pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Compacted: true}
	t.Run("in another process", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
			require.NoError(t, p.Admin.CreateTopic(t.Context(), compacted))
			p.Stop("a")
			assert.ErrorContains(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()), "broker group a is stopped")
			require.NoError(t, p.Admin.RemoveBroker(t.Context(), "a"))
			assert.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
		})
	})
	t.Run("in the Cluster", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b")})
			require.NoError(t, c.Admin().CreateTopic(t.Context(), compacted))
			require.NoError(t, c.Kill("a", 0))
			assert.ErrorContains(t, rig.CallAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, rig.FirstSend()), "broker group a is stopped")
		})
	})
	t.Run("unless it is deleted", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b")})
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Compacted: true}))
			require.NoError(t, c.Kill("a", 0))
			require.NoError(t, c.Admin().DeleteTopic(t.Context(), "U"))
			assert.NoError(t, rig.CallAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, rig.FirstSend()))
			settings, _ := c.Admin().TopicSettings(t.Context(), "U")
			require.Len(t, settings, 1)
			assert.False(t, settings[0].Compacted)
		})
	})
}

func TestATopicThatIsCompactedElsewhereKeepsItsMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Compacted: true}))
		p.Config.Topics = map[string]int{"U": 1}
		p.Start("c")
		assert.Equal(t, map[string]time.Duration{"a": 0, "c": -1}, retentionsOfProcesses(p, "U"))
	})
}

func TestTheNextMasterCopiesTheAttributesThatItsPredecessorLacked(t *testing.T) {
	for name, handOver := range map[string]func(*testing.T, *pocketmq.Cluster){
		"Elect": func(t *testing.T, c *pocketmq.Cluster) { require.NoError(t, c.Elect(t.Context(), "b", 1)) },
		"Kill":  func(t *testing.T, c *pocketmq.Cluster) { require.NoError(t, c.Kill("b", 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, dir, b := t.Context(), t.TempDir(), rig.Trio()[0]
				b.Name, b.Config.Replication = "b", pocketmq.SyncReplication
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{b}})
				a := startOutside(t, c, "a", dir)
				require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
				require.NoError(t, a.Close())
				require.NoError(t, rig.CallAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, rig.FirstSend()))
				c.Links().Delay("b/1", "ns-0", 100*time.Millisecond) // it is elected before it learns of a
				c.Links().Delay("b/2", "ns-0", 100*time.Millisecond)
				handOver(t, c)
				time.Sleep(time.Minute)
				startOutside(t, c, "a", dir)
				time.Sleep(time.Minute)
				assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, c, "U"))
			})
		})
	}
}

func TestANewTopicTakesNoOutdatedRetentionFromAStoppedGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b", "c")})
		c.Inject(pocketmq.Fault{Code: protocol.CodeDeferChange, Node: "c", Err: rig.ErrTrial}) // so that only b has the change
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a", "b"}, Retention: time.Minute}))
		require.NoError(t, c.Kill("a", 0))
		require.NoError(t, c.Admin().UpdateTopic(ctx, "U", pocketmq.TopicUpdate{Retention: time.Hour}))
		require.NoError(t, c.Kill("b", 0))
		require.NoError(t, c.Admin().RemoveBroker(ctx, "b"))
		require.NoError(t, rig.CallAs(t, c.Transport(), c.Master("c"), acl.Credentials{}, rig.FirstSend()))
		require.NoError(t, c.Restart(ctx, "a", 0))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "c": time.Hour}, rig.RetentionsOf(t, c, "U"))
	})
}

func TestANewTopicDoesNotRelyOnAnOutdatedList(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		p.Stop("a")
		time.Sleep(time.Minute) // b learns the topics with which it has left
		p.Start("a")
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.Stop("a")
		require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
		p.Start("a")
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, retentionsOfProcesses(p, "U"))
	})
}

func TestATopicKeepsItsMessagesUntilItHasItsRetention(t *testing.T) {
	for name, tc := range map[string]struct {
		end   func(*rig.Processes)
		keeps bool
	}{
		"the group returns": {func(p *rig.Processes) { p.Start("a") }, true},
		"it is removed":     {func(p *rig.Processes) { require.NoError(p.T, p.Admin.RemoveBroker(p.T.Context(), "a")) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) {
					p.Config.Retention, p.Config.CommitLogFileSize = rig.ShortRetention, rig.SmallFile
				})
				require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: -1}))
				p.Stop("a")
				for range 20 {
					require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
				}
				time.Sleep(2 * rig.PastRetention)
				p.Stop("b")
				p.Start("b")
				time.Sleep(2 * rig.PastRetention)
				assert.Zero(t, p.MinOffset("b"))
				tc.end(p)
				time.Sleep(time.Minute + 2*rig.PastRetention)
				assert.Equal(t, tc.keeps, p.MinOffset("b") == 0)
			})
		})
	}
}

func TestATopicThatAStoppedGroupLacksFollowsTheBrokersRetention(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) {
			p.Config.Retention, p.Config.CommitLogFileSize = rig.ShortRetention, rig.SmallFile
		})
		p.Stop("a")
		for range 20 {
			require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
		}
		time.Sleep(2 * rig.PastRetention)
		assert.Positive(t, p.MinOffset("b"))
	})
}

func TestAnExtendedTopicTakesItsAttributesFromAGroupThatReturns(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.Stop("a")
		p.Config.Topics = map[string]int{"U": 1}
		p.Start("added")
		require.NoError(t, p.Admin.UpdateTopic(t.Context(), "U", pocketmq.TopicUpdate{Brokers: []string{"added", "b"}}))
		p.Start("a")
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "added": time.Hour, "b": time.Hour}, retentionsOfProcesses(p, "U"))
	})
}

func TestABackupRightAfterATopicsCreationKnowsWhereToCopyFrom(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir, copied := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "copy")
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("b")})
		a := startOutside(t, c, "a", dir)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		require.NoError(t, a.Close())
		require.NoError(t, rig.CallAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, rig.FirstSend()))
		require.NoError(t, c.Backup(ctx, copied))
		rig.Stop(t, c)

		c = rig.Run(t, pocketmq.ClusterConfig{Dir: copied, Groups: groups("b")})
		time.Sleep(time.Minute)
		startOutside(t, c, "a", dir)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, c, "U"))
	})
}

func TestAChangeReachesAGroupToWhichASendExtendsTheTopicMeanwhile(t *testing.T) {
	for name, slow := range map[string]func(*pocketmq.Cluster){
		"the creation is slow": func(c *pocketmq.Cluster) { require.NoError(t, c.SlowDisk("b", 0, 300*time.Millisecond)) },
		"the change is slow": func(c *pocketmq.Cluster) {
			c.Inject(pocketmq.Fault{Code: protocol.CodeCreateTopic, Node: "a", Delay: time.Second})
		},
	} {
		for _, lead := range []time.Duration{-100 * time.Millisecond, 100 * time.Millisecond} {
			t.Run(name+" "+lead.String(), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups("a", "b")})
					require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Minute}))
					slow(c)
					var wg sync.WaitGroup
					wg.Go(func() {
						time.Sleep(-lead)
						assert.NoError(t, rig.CallAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, rig.FirstSend()))
					})
					time.Sleep(lead)
					assert.NoError(t, c.Admin().UpdateTopic(ctx, "U", pocketmq.TopicUpdate{Retention: time.Hour}))
					wg.Wait()
					assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, c, "U"))
				})
			})
		}
	}
}

func TestAnElectionCausesNoWarningOfAReplacedBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.LockedBuffer
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
		time.Sleep(time.Minute) // the slaves register with the master's epoch
		c.Links().Delay("broker-a/1", "ns-0", 100*time.Millisecond)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		assert.NotContains(t, log.String(), "has replaced a connected one")
	})
}

func TestARestoredClusterKnowsTheGroupsOfOtherProcesses(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir, copied := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "copy")
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("b")})
		a := startOutside(t, c, "a", dir)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		require.NoError(t, c.Backup(ctx, copied))
		require.NoError(t, a.Close())
		rig.Stop(t, c)

		c = rig.Run(t, pocketmq.ClusterConfig{Dir: copied, Groups: groups("b")})
		assert.Equal(t, []string{"a"}, stoppedBrokers(t, c))
		require.NoError(t, rig.CallAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, rig.FirstSend()))
		startOutside(t, c, "a", dir)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, c, "U"))
	})
}

func TestAMasterWarnsOfAGroupThatWasRemovedBeforeItWasRead(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.LockedBuffer
		p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) { p.Config.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.Stop("a")
		require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
		p.Stop("b")
		require.NoError(t, p.Admin.RemoveBroker(t.Context(), "a"))
		p.Start("b")
		time.Sleep(time.Minute)
		assert.Regexp(t, `removed before its settings were copied.* removed=a topics=\[U\]`, log.String())
	})
}

func TestANameServerThatRefusesTheListLeavesANewTopicProvisional(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, dir, c := t.Context(), t.TempDir(), rig.Run(t, pocketmq.ClusterConfig{Groups: groups("b")})
		require.NoError(t, startOutside(t, c, "a", dir).Close())
		time.Sleep(65 * time.Second) // b learns the topics with which it has left, and is between two registrations
		a := startOutside(t, c, "a", dir)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		require.NoError(t, a.Close())
		refusal := c.Inject(pocketmq.Fault{Code: protocol.CodeMergeBrokerList, From: "b", Err: rig.ErrTrial})
		require.NoError(t, rig.CallAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, rig.FirstSend()))
		time.Sleep(time.Second)
		require.Positive(t, refusal.Hits())
		refusal.Remove()
		startOutside(t, c, "a", dir)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, rig.RetentionsOf(t, c, "U"))
	})
}

func TestAProvisionalTopicThatIsRestoredFromASlaveGetsItsAttributes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.Stop("a")
		require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, rig.FirstSend()))
		slave := p.StartMember("b", 1) // so the log has no record of the topic
		time.Sleep(time.Minute)
		require.NoError(t, slave.Close())
		p.Stop("b")
		files, _ := filepath.Glob(filepath.Join(p.Brokers["b"].Dir(), "config", "topics.json*"))
		for _, file := range files {
			require.NoError(t, os.Remove(file))
		}
		p.Start("a")
		p.Start("b")
		time.Sleep(time.Minute)
		p.StartMember("b", 1)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, retentionsOfProcesses(p, "U"))
	})
}
