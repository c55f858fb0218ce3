package pocketmq_test

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// expiringGroups configures broker groups with the topic T and a short retention.
func expiringGroups(dir string, durable bool, names ...string) pocketmq.ClusterConfig {
	cfg := pocketmq.ClusterConfig{Dir: dir, Durable: durable, Groups: groups(names...), Topics: map[string]int{"T": 1}}
	for i := range cfg.Groups {
		cfg.Groups[i].Config = pocketmq.BrokerConfig{Retention: rig.ShortRetention, CommitLogFileSize: rig.SmallFile}
	}
	return cfg
}

// fillLogFiles sends enough messages of T to a broker group to fill several files.
func fillLogFiles(t *testing.T, c *pocketmq.Cluster, group string) {
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for range 20 {
		require.NoError(t, rig.ErrorOf(p.SendTo(t.Context(), rig.Queue("T", group, 0), &pocketmq.Message{Topic: "T", Body: make([]byte, 1000)})))
	}
}

// expiredAt lets the consumer group g read T, waits for retention, and counts the deleted messages of a broker group.
func expiredAt(t *testing.T, c *pocketmq.Cluster, group string) int64 {
	co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("c")})
	time.Sleep(time.Second)
	require.NoError(t, co.Close())
	time.Sleep(rig.PastRetention)
	first, err := rig.Dial(t, c, group).GetMinOffset(t.Context(), &protocol.GetMinOffsetRequest{Topic: "T"})
	require.NoError(t, err)
	return first.Offset
}

func TestALeftoverDirectoryBlocksNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		before  []string
		durable bool
	}{
		"renamed":          {[]string{"old"}, false},
		"renamed, durable": {[]string{"old"}, true},
		"dropped, durable": {[]string{"old", "a"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, dir, copied := t.Context(), t.TempDir(), t.TempDir()
				rig.Stop(t, rig.Run(t, expiringGroups(dir, tc.durable, tc.before...)))
				c := rig.Run(t, expiringGroups(dir, tc.durable, "a"))
				fillLogFiles(t, c, "a")
				require.NoError(t, c.Backup(ctx, copied))
				assert.Positive(t, expiredAt(t, c, "a"))

				admin := c.Admin()
				assert.NoError(t, rig.ErrorOf(admin.TopicStats(ctx, "T")))
				assert.NoError(t, rig.ErrorOf(admin.TopicSettings(ctx, "T")))
				assert.NoError(t, rig.ErrorOf(admin.Group(ctx, "g")))
				assert.NoError(t, admin.SkipBacklog(ctx, "g", "T"))
				assert.NoError(t, admin.UpdateGroup(ctx, "g", pocketmq.GroupUpdate{RetryQueues: new(2)}))
				_, _, err := admin.Backup(ctx, t.TempDir(), pocketmq.BackupOptions{})
				assert.NoError(t, err)
				rig.Stop(t, c)
				assert.Positive(t, expiredAt(t, rig.Run(t, expiringGroups(copied, tc.durable, "a")), "a"), "in the backup")
			})
		})
	}
}

func TestARenamedGroupKeepsWhatItsPredecessorWouldHaveKept(t *testing.T) {
	for name, keep := range map[string]func(*testing.T, *pocketmq.Admin) error{
		"a subscription": func(t *testing.T, a *pocketmq.Admin) error { return a.CreateSubscription(t.Context(), "late", "T") },
		"a retention": func(t *testing.T, a *pocketmq.Admin) error {
			return a.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: 1000 * time.Hour})
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				dir := t.TempDir()
				c := rig.Run(t, expiringGroups(dir, true, "old"))
				require.NoError(t, keep(t, c.Admin()))
				rig.Stop(t, c)
				before := tree(t, filepath.Join(dir, "old-0"))
				c = rig.Run(t, expiringGroups(dir, true, "new"))
				fillLogFiles(t, c, "new")
				assert.Zero(t, expiredAt(t, c, "new"))

				require.NoError(t, c.Admin().DeleteGroup(t.Context(), "late"))
				require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: rig.ShortRetention}))
				rig.Stop(t, c)
				assert.Positive(t, expiredAt(t, rig.Run(t, expiringGroups(dir, true, "new")), "new"), "the old directory undoes no change")
				assert.Equal(t, before, tree(t, filepath.Join(dir, "old-0")))
			})
		})
	}
}

func TestAGroupThatIsOmittedForOneRunKeepsItsMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		c := rig.Run(t, expiringGroups(dir, false, "a", "b"))
		fillLogFiles(t, c, "b")
		rig.Stop(t, c)
		c = rig.Run(t, expiringGroups(dir, false, "a"))
		require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: 1000 * time.Hour}))
		rig.Stop(t, c)
		time.Sleep(rig.PastRetention)
		c = rig.Run(t, expiringGroups(dir, false, "a", "b"))
		assert.Zero(t, expiredAt(t, c, "b"))

		require.NoError(t, c.Kill("b", 0))
		assert.Error(t, rig.ErrorOf(c.Admin().TopicStats(t.Context(), "T")), "it counts again")
	})
}

func TestACopyChangesNothingAtItsOriginal(t *testing.T) {
	for name, cut := range map[string]bool{"with its name server": false, "without its name server": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
				require.NoError(t, p.Send(p.Brokers["b"], acl.Credentials{}))
				time.Sleep(time.Minute + time.Second/2)
				copied := &rig.Processes{T: t, Dir: t.TempDir(), Config: p.Config, Names: p.Names, Brokers: map[string]*pocketmq.Broker{}}
				require.NoError(t, os.CopyFS(copied.Dir, os.DirFS(p.Dir)))
				copied.Names.Dir = copied.Dir
				copied.Servers = make([]*pocketmq.NameServer, 1)
				copied.StartNameServer(0)
				copied.Config.NameServers = []string{copied.Servers[0].Addr()}
				copied.Start("a")
				if cut {
					require.NoError(t, p.Servers[0].Close())
				}
				admin := rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: copied.Config.NameServers, Transport: p.Transport})
				require.NoError(t, admin.DeleteTopic(t.Context(), "T"))
				p.StartNameServer(0)
				time.Sleep(time.Minute)
				assert.EqualValues(t, 1, p.Stored("b"))
			})
		})
	}
}

func TestADownMasterFailsNoCallAboutATopicThatItLacks(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a"}, {Name: "b", Slaves: 1}}, Topics: map[string]int{"both": 1}})
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", Brokers: []string{"a"}}))
		require.NoError(t, c.Admin().CreateSubscription(ctx, "g", "T"))
		require.NoError(t, c.Kill("b", 0))
		time.Sleep(time.Second)
		assert.NoError(t, rig.ErrorOf(c.Admin().TopicStats(ctx, "T")))
		assert.NoError(t, c.Admin().SkipBacklog(ctx, "g", "T"))
		assert.ErrorContains(t, c.Admin().SkipBacklog(ctx, "g", "both"), "b has no master")
	})
}

func TestATableNeedsAnUnconfiguredGroupOnlyIfItsKeysWouldMove(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		use := func(names ...string) error {
			c := rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups(names...), CompactedTopics: map[string]int{"KV": 1}})
			defer rig.Stop(t, c)
			table, err := c.StartTable(t.Context(), pocketmq.TableConfig{Topic: "KV"})
			for i := 0; i < 6 && err == nil; i++ {
				err = table.Put(t.Context(), strconv.Itoa(i), []byte("x"))
			}
			return err
		}
		require.NoError(t, use("a", "b"))
		assert.ErrorIs(t, use("a"), pocketmq.ErrUnreachable)
		assert.NoError(t, use("renamed"))
		assert.NoError(t, use("renamed"))
	})
}
