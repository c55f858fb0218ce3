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
)

// expiringGroups configures broker groups with the topic T and a short retention.
func expiringGroups(dir string, durable bool, names ...string) pocketmq.ClusterConfig {
	cfg := pocketmq.ClusterConfig{Dir: dir, Durable: durable, Groups: groups(names...), Topics: map[string]int{"T": 1}}
	for i := range cfg.Groups {
		cfg.Groups[i].Config = pocketmq.BrokerConfig{Retention: shortRetention, CommitLogFileSize: smallFile}
	}
	return cfg
}

// fillLogFiles sends enough messages of T to a broker group to fill several files.
func fillLogFiles(t *testing.T, c *pocketmq.Cluster, group string) {
	p := producer(t, c, pocketmq.ProducerConfig{})
	for range 20 {
		require.NoError(t, second(p.SendTo(t.Context(), queue("T", group, 0), &pocketmq.Message{Topic: "T", Body: make([]byte, 1000)})))
	}
}

// expiredAt lets the consumer group g read T, waits for retention, and counts the deleted messages of a broker group.
func expiredAt(t *testing.T, c *pocketmq.Cluster, group string) int64 {
	co := consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Handler: new(inbox).handler("c")})
	time.Sleep(time.Second)
	require.NoError(t, co.Close())
	time.Sleep(pastRetention)
	first, err := dial(t, c, group).GetMinOffset(t.Context(), &protocol.GetMinOffsetRequest{Topic: "T"})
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
			bubble(t, func(t *testing.T) {
				ctx, dir, copied := t.Context(), t.TempDir(), t.TempDir()
				stop(t, run(t, expiringGroups(dir, tc.durable, tc.before...)))
				c := run(t, expiringGroups(dir, tc.durable, "a"))
				fillLogFiles(t, c, "a")
				require.NoError(t, c.Backup(ctx, copied))
				assert.Positive(t, expiredAt(t, c, "a"))

				admin := c.Admin()
				assert.NoError(t, second(admin.TopicStats(ctx, "T")))
				assert.NoError(t, second(admin.TopicSettings(ctx, "T")))
				assert.NoError(t, second(admin.Group(ctx, "g")))
				assert.NoError(t, admin.SkipBacklog(ctx, "g", "T"))
				assert.NoError(t, admin.UpdateGroup(ctx, "g", pocketmq.GroupUpdate{RetryQueues: new(2)}))
				_, _, err := admin.Backup(ctx, t.TempDir(), pocketmq.BackupOptions{})
				assert.NoError(t, err)
				stop(t, c)
				assert.Positive(t, expiredAt(t, run(t, expiringGroups(copied, tc.durable, "a")), "a"), "in the backup")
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
			bubble(t, func(t *testing.T) {
				dir := t.TempDir()
				c := run(t, expiringGroups(dir, true, "old"))
				require.NoError(t, keep(t, c.Admin()))
				stop(t, c)
				before := tree(t, filepath.Join(dir, "old-0"))
				c = run(t, expiringGroups(dir, true, "new"))
				fillLogFiles(t, c, "new")
				assert.Zero(t, expiredAt(t, c, "new"))

				require.NoError(t, c.Admin().DeleteGroup(t.Context(), "late"))
				require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: shortRetention}))
				stop(t, c)
				assert.Positive(t, expiredAt(t, run(t, expiringGroups(dir, true, "new")), "new"), "the old directory undoes no change")
				assert.Equal(t, before, tree(t, filepath.Join(dir, "old-0")))
			})
		})
	}
}

func TestAGroupThatIsOmittedForOneRunKeepsItsMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		c := run(t, expiringGroups(dir, false, "a", "b"))
		fillLogFiles(t, c, "b")
		stop(t, c)
		c = run(t, expiringGroups(dir, false, "a"))
		require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: 1000 * time.Hour}))
		stop(t, c)
		time.Sleep(pastRetention)
		c = run(t, expiringGroups(dir, false, "a", "b"))
		assert.Zero(t, expiredAt(t, c, "b"))

		require.NoError(t, c.Kill("b", 0))
		assert.Error(t, second(c.Admin().TopicStats(t.Context(), "T")), "it counts again")
	})
}

func TestACopyChangesNothingAtItsOriginal(t *testing.T) {
	for name, cut := range map[string]bool{"with its name server": false, "without its name server": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := startProcesses(t, pocketmq.InMemory(), nil)
				require.NoError(t, p.send(p.brokers["b"], acl.Credentials{}))
				time.Sleep(time.Minute + time.Second/2)
				copied := &processes{t: t, dir: t.TempDir(), config: p.config, names: p.names, brokers: map[string]*pocketmq.Broker{}}
				require.NoError(t, os.CopyFS(copied.dir, os.DirFS(p.dir)))
				copied.names.Dir = copied.dir
				copied.servers = make([]*pocketmq.NameServer, 1)
				copied.startNameServer(0)
				copied.config.NameServers = []string{copied.servers[0].Addr()}
				copied.start("a")
				if cut {
					require.NoError(t, p.servers[0].Close())
				}
				admin := startAdmin(t, pocketmq.AdminConfig{NameServers: copied.config.NameServers, Transport: p.over})
				require.NoError(t, admin.DeleteTopic(t.Context(), "T"))
				p.startNameServer(0)
				time.Sleep(time.Minute)
				assert.EqualValues(t, 1, p.stored("b"))
			})
		})
	}
}

func TestADownMasterFailsNoCallAboutATopicThatItLacks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a"}, {Name: "b", Slaves: 1}}, Topics: map[string]int{"both": 1}})
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", Brokers: []string{"a"}}))
		require.NoError(t, c.Admin().CreateSubscription(ctx, "g", "T"))
		require.NoError(t, c.Kill("b", 0))
		time.Sleep(time.Second)
		assert.NoError(t, second(c.Admin().TopicStats(ctx, "T")))
		assert.NoError(t, c.Admin().SkipBacklog(ctx, "g", "T"))
		assert.ErrorContains(t, c.Admin().SkipBacklog(ctx, "g", "both"), "b has no master")
	})
}

func TestATableNeedsAnUnconfiguredGroupOnlyIfItsKeysWouldMove(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		use := func(names ...string) error {
			c := run(t, pocketmq.ClusterConfig{Dir: dir, Groups: groups(names...), CompactedTopics: map[string]int{"KV": 1}})
			defer stop(t, c)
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
