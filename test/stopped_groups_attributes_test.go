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
)

// firstSend is a send to the topic U that may create it.
func firstSend() *protocol.SendMessageRequest {
	return &protocol.SendMessageRequest{
		ProducerGroup: "p", Topic: "U", DefaultTopic: "TBW102", DefaultTopicQueues: 1, Body: make([]byte, 1000), BornTime: time.Now(),
		Properties: "KEYS\x01k\x02",
	}
}

func (p *processes) retentions(topic string) map[string]time.Duration {
	settings, err := p.admin.TopicSettings(p.t.Context(), topic)
	require.NoError(p.t, err)
	found := make(map[string]time.Duration)
	for _, s := range settings {
		found[s.Brokers[0]] = s.Retention
	}
	return found
}

// minOffset returns the first offset of the first queue of U.
func (p *processes) minOffset(name string) int64 {
	stats, _ := p.admin.TopicStats(p.t.Context(), "U") // another group may be stopped
	require.Contains(p.t, stats, queue("U", name, 0))
	return stats[queue("U", name, 0)].MinOffset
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
		bubble(t, func(t *testing.T) {
			p := startProcesses(t, pocketmq.InMemory(), nil)
			require.NoError(t, p.admin.CreateTopic(t.Context(), compacted))
			p.stop("a")
			assert.ErrorContains(t, p.call(p.brokers["b"], acl.Credentials{}, firstSend()), "broker group a is stopped")
			require.NoError(t, p.admin.RemoveBroker(t.Context(), "a"))
			assert.NoError(t, p.call(p.brokers["b"], acl.Credentials{}, firstSend()))
		})
	})
	t.Run("in the Cluster", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			c := run(t, pocketmq.ClusterConfig{Groups: groups("a", "b")})
			require.NoError(t, c.Admin().CreateTopic(t.Context(), compacted))
			require.NoError(t, c.Kill("a", 0))
			assert.ErrorContains(t, callAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, firstSend()), "broker group a is stopped")
		})
	})
	t.Run("unless it is deleted", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			c := run(t, pocketmq.ClusterConfig{Groups: groups("a", "b")})
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Compacted: true}))
			require.NoError(t, c.Kill("a", 0))
			require.NoError(t, c.Admin().DeleteTopic(t.Context(), "U"))
			assert.NoError(t, callAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, firstSend()))
			settings, _ := c.Admin().TopicSettings(t.Context(), "U")
			require.Len(t, settings, 1)
			assert.False(t, settings[0].Compacted)
		})
	})
}

func TestATopicThatIsCompactedElsewhereKeepsItsMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Compacted: true}))
		p.config.Topics = map[string]int{"U": 1}
		p.start("c")
		assert.Equal(t, map[string]time.Duration{"a": 0, "c": -1}, p.retentions("U"))
	})
}

func TestTheNextMasterCopiesTheAttributesThatItsPredecessorLacked(t *testing.T) {
	for name, handOver := range map[string]func(*testing.T, *pocketmq.Cluster){
		"Elect": func(t *testing.T, c *pocketmq.Cluster) { require.NoError(t, c.Elect(t.Context(), "b", 1)) },
		"Kill":  func(t *testing.T, c *pocketmq.Cluster) { require.NoError(t, c.Kill("b", 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				ctx, dir, b := t.Context(), t.TempDir(), trio()[0]
				b.Name, b.Config.Replication = "b", pocketmq.SyncReplication
				c := run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{b}})
				a := startOutside(t, c, "a", dir)
				require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
				require.NoError(t, a.Close())
				require.NoError(t, callAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, firstSend()))
				c.Links().Delay("b/1", "ns-0", 100*time.Millisecond) // it is elected before it learns of a
				c.Links().Delay("b/2", "ns-0", 100*time.Millisecond)
				handOver(t, c)
				time.Sleep(time.Minute)
				startOutside(t, c, "a", dir)
				time.Sleep(time.Minute)
				assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, retentionsOf(t, c, "U"))
			})
		})
	}
}

func TestANewTopicTakesNoOutdatedRetentionFromAStoppedGroup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), run(t, pocketmq.ClusterConfig{Groups: groups("a", "b", "c")})
		c.Inject(pocketmq.Fault{Code: protocol.CodeDeferChange, Node: "c", Err: errTrial}) // so that only b has the change
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a", "b"}, Retention: time.Minute}))
		require.NoError(t, c.Kill("a", 0))
		require.NoError(t, c.Admin().UpdateTopic(ctx, "U", pocketmq.TopicUpdate{Retention: time.Hour}))
		require.NoError(t, c.Kill("b", 0))
		require.NoError(t, c.Admin().RemoveBroker(ctx, "b"))
		require.NoError(t, callAs(t, c.Transport(), c.Master("c"), acl.Credentials{}, firstSend()))
		require.NoError(t, c.Restart(ctx, "a", 0))
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "c": time.Hour}, retentionsOf(t, c, "U"))
	})
}

func TestANewTopicDoesNotRelyOnAnOutdatedList(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), nil)
		p.stop("a")
		time.Sleep(time.Minute) // b learns the topics with which it has left
		p.start("a")
		require.NoError(t, p.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.stop("a")
		require.NoError(t, p.call(p.brokers["b"], acl.Credentials{}, firstSend()))
		p.start("a")
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, p.retentions("U"))
	})
}

func TestATopicKeepsItsMessagesUntilItHasItsRetention(t *testing.T) {
	for name, tc := range map[string]struct {
		end   func(*processes)
		keeps bool
	}{
		"the group returns": {func(p *processes) { p.start("a") }, true},
		"it is removed":     {func(p *processes) { require.NoError(p.t, p.admin.RemoveBroker(p.t.Context(), "a")) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := startProcesses(t, pocketmq.InMemory(), func(p *processes) { p.config.Retention, p.config.CommitLogFileSize = shortRetention, smallFile })
				require.NoError(t, p.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: -1}))
				p.stop("a")
				for range 20 {
					require.NoError(t, p.call(p.brokers["b"], acl.Credentials{}, firstSend()))
				}
				time.Sleep(2 * pastRetention)
				p.stop("b")
				p.start("b")
				time.Sleep(2 * pastRetention)
				assert.Zero(t, p.minOffset("b"))
				tc.end(p)
				time.Sleep(time.Minute + 2*pastRetention)
				assert.Equal(t, tc.keeps, p.minOffset("b") == 0)
			})
		})
	}
}

func TestATopicThatAStoppedGroupLacksFollowsTheBrokersRetention(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), func(p *processes) { p.config.Retention, p.config.CommitLogFileSize = shortRetention, smallFile })
		p.stop("a")
		for range 20 {
			require.NoError(t, p.call(p.brokers["b"], acl.Credentials{}, firstSend()))
		}
		time.Sleep(2 * pastRetention)
		assert.Positive(t, p.minOffset("b"))
	})
}

func TestAnExtendedTopicTakesItsAttributesFromAGroupThatReturns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.stop("a")
		p.config.Topics = map[string]int{"U": 1}
		p.start("added")
		require.NoError(t, p.admin.UpdateTopic(t.Context(), "U", pocketmq.TopicUpdate{Brokers: []string{"added", "b"}}))
		p.start("a")
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "added": time.Hour, "b": time.Hour}, p.retentions("U"))
	})
}

func TestABackupRightAfterATopicsCreationKnowsWhereToCopyFrom(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, dir, copied := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "copy")
		c := run(t, pocketmq.ClusterConfig{Groups: groups("b")})
		a := startOutside(t, c, "a", dir)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		require.NoError(t, a.Close())
		require.NoError(t, callAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, firstSend()))
		require.NoError(t, c.Backup(ctx, copied))
		stop(t, c)

		c = run(t, pocketmq.ClusterConfig{Dir: copied, Groups: groups("b")})
		time.Sleep(time.Minute)
		startOutside(t, c, "a", dir)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, retentionsOf(t, c, "U"))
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
				bubble(t, func(t *testing.T) {
					ctx, c := t.Context(), run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups("a", "b")})
					require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Minute}))
					slow(c)
					var wg sync.WaitGroup
					wg.Go(func() {
						time.Sleep(-lead)
						assert.NoError(t, callAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, firstSend()))
					})
					time.Sleep(lead)
					assert.NoError(t, c.Admin().UpdateTopic(ctx, "U", pocketmq.TopicUpdate{Retention: time.Hour}))
					wg.Wait()
					assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, retentionsOf(t, c, "U"))
				})
			})
		}
	}
}

func TestAnElectionCausesNoWarningOfAReplacedBroker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var log lockedBuffer
		c := run(t, pocketmq.ClusterConfig{Groups: trio(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
		time.Sleep(time.Minute) // the slaves register with the master's epoch
		c.Links().Delay("broker-a/1", "ns-0", 100*time.Millisecond)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		assert.NotContains(t, log.String(), "has replaced a connected one")
	})
}

func TestARestoredClusterKnowsTheGroupsOfOtherProcesses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, dir, copied := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "copy")
		c := run(t, pocketmq.ClusterConfig{Groups: groups("b")})
		a := startOutside(t, c, "a", dir)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		require.NoError(t, c.Backup(ctx, copied))
		require.NoError(t, a.Close())
		stop(t, c)

		c = run(t, pocketmq.ClusterConfig{Dir: copied, Groups: groups("b")})
		assert.Equal(t, []string{"a"}, stoppedBrokers(t, c))
		require.NoError(t, callAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, firstSend()))
		startOutside(t, c, "a", dir)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, retentionsOf(t, c, "U"))
	})
}

func TestAMasterWarnsOfAGroupThatWasRemovedBeforeItWasRead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var log lockedBuffer
		p := startProcesses(t, pocketmq.InMemory(), func(p *processes) { p.config.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		require.NoError(t, p.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.stop("a")
		require.NoError(t, p.call(p.brokers["b"], acl.Credentials{}, firstSend()))
		p.stop("b")
		require.NoError(t, p.admin.RemoveBroker(t.Context(), "a"))
		p.start("b")
		time.Sleep(time.Minute)
		assert.Regexp(t, `removed before its settings were copied.* removed=a topics=\[U\]`, log.String())
	})
}

func TestANameServerThatRefusesTheListLeavesANewTopicProvisional(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, dir, c := t.Context(), t.TempDir(), run(t, pocketmq.ClusterConfig{Groups: groups("b")})
		require.NoError(t, startOutside(t, c, "a", dir).Close())
		time.Sleep(65 * time.Second) // b learns the topics with which it has left, and is between two registrations
		a := startOutside(t, c, "a", dir)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		require.NoError(t, a.Close())
		refusal := c.Inject(pocketmq.Fault{Code: protocol.CodeMergeBrokerList, From: "b", Err: errTrial})
		require.NoError(t, callAs(t, c.Transport(), c.Master("b"), acl.Credentials{}, firstSend()))
		time.Sleep(time.Second)
		require.Positive(t, refusal.Hits())
		refusal.Remove()
		startOutside(t, c, "a", dir)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, retentionsOf(t, c, "U"))
	})
}

func TestAProvisionalTopicThatIsRestoredFromASlaveGetsItsAttributes(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"a"}, Retention: time.Hour}))
		p.stop("a")
		require.NoError(t, p.call(p.brokers["b"], acl.Credentials{}, firstSend()))
		slave := p.startMember("b", 1) // so the log has no record of the topic
		time.Sleep(time.Minute)
		require.NoError(t, slave.Close())
		p.stop("b")
		files, _ := filepath.Glob(filepath.Join(p.brokers["b"].Dir(), "config", "topics.json*"))
		for _, file := range files {
			require.NoError(t, os.Remove(file))
		}
		p.start("a")
		p.start("b")
		time.Sleep(time.Minute)
		p.startMember("b", 1)
		time.Sleep(time.Minute)
		assert.Equal(t, map[string]time.Duration{"a": time.Hour, "b": time.Hour}, p.retentions("U"))
	})
}
