package grpcproxy_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/remoting"
)

// reporting returns a cluster that counts the reported losses of group G in topic T.
func reporting(broker pocketmq.BrokerConfig) (pocketmq.ClusterConfig, *atomic.Int64) {
	lost := new(atomic.Int64)
	return pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: broker}}, OnEvent: func(e pocketmq.Event) {
		if e, ok := e.(pocketmq.UnconsumedDeleted); ok && e.Group == "G" && e.Topic == "T" {
			lost.Add(e.Messages)
		}
	}}, lost
}

func TestLiteExpiryReportsOrKeepsABacklog(t *testing.T) {
	for _, keep := range []bool{false, true} {
		t.Run(fmt.Sprint("keep=", keep), func(t *testing.T) {
			cfg, lost := reporting(pocketmq.BrokerConfig{KeepUnconsumed: keep})
			bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
				c.setUpLite(pocketmq.LiteGroup{})
				c.sync(subscribe, "a", "f")
				c.sendLite("a1", "a2", "b1", "b2", "c1")
				c.drain()
				c.sendLite("f1")
				inFlight := handleOf(c.receiveOne(invisible(2 * time.Hour)))
				require.NoError(c, c.FastForward(c.ctx, 59*time.Minute))
				c.sendLite("c2")
				assert.Zero(c, lost.Load())
				time.Sleep(2 * time.Minute)
				synctest.Wait()

				c.is(pb.Code_OK, c.ack(inFlight))
				c.sync(subscribe, "a")
				c.sendLite("a3")
				assert.Zero(c, c.receiveOne().SystemProperties.GetQueueOffset(), "the name begins again")
				c.sync(wholeSet, "b", "c")
				want, reported := []string{"c1", "c2"}, 2
				if keep {
					want, reported = []string{"b1", "b2", "c1", "c2"}, 0
				}
				assert.Equal(c, want, c.drain())
				assert.EqualValues(c, reported, lost.Load())
			})
		})
	}
}

func TestLiteRetentionReportsOrKeepsABacklog(t *testing.T) {
	for _, mode := range []string{"report", "keep", "keep for a group that is bound later", "keep while rebound", "keep and migrate", "parent's retention"} {
		t.Run(mode, func(t *testing.T) {
			cfg, lost := reporting(pocketmq.BrokerConfig{KeepUnconsumed: strings.HasPrefix(mode, "keep"), Retention: time.Minute, CommitLogFileSize: 1 << 20})
			cfg.Topics, cfg.Subscriptions = map[string]int{"T": 2}, map[string][]string{"G": {"T"}}
			if mode == "parent's retention" {
				cfg.TopicRetention = map[string]time.Duration{"T": time.Hour}
			}
			bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
				if !strings.HasSuffix(mode, "later") {
					c.sync(subscribe, "a")
					c.sendLite("a1")
					c.drain()
				}
				c.sendLite("a2", "b1")
				bind := func(parent string) {
					require.NoError(c, c.Admin().UpdateGroup(c.ctx, "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: parent}}))
				}
				if mode == "keep while rebound" {
					bind("other")
					must(c.Admin().ResetOffsets(c.ctx, "G", "T", time.Time{})) // offsets in the parent's own queues
				}
				for range 4 {
					c.send(msg("U", strings.Repeat("x", 600<<10)))
				}
				time.Sleep(10 * time.Minute)
				assert.Empty(c, mqtest.Messages(c, c.Cluster, "U"), "the files are deleted")
				switch mode {
				case "keep while rebound":
					bind("T")
				case "keep and migrate":
					target := mqtest.Run(c, pocketmq.ClusterConfig{})
					must(migrate.Run(c.ctx, migrate.Endpoint(c.Cluster), migrate.Endpoint(target), migrate.Options{}))
					c = connect(c.TB, target, grpcproxy.Config{})
				}
				c.sync(wholeSet, "a", "b")
				want, reported := []string{"a2", "b1"}, 0
				switch mode {
				case "report":
					want, reported = nil, 2
				case "keep while rebound": // the reset replays
					want = []string{"a1", "a2", "b1"}
				}
				assert.Equal(c, want, c.drain())
				assert.EqualValues(c, reported, lost.Load())
			})
		})
	}
}

func TestLiteTopicsEndWithTheirParent(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{})
		c.sync(subscribe, "a", "b")
		for _, end := range []func() error{func() error { return c.Admin().DeleteTopic(c.ctx, "T") }, func() error { return c.Reset(c.ctx) }} {
			c.sendLite("a1", "a2")
			c.drain()
			c.sendLite("b1")
			require.NoError(c, end())
			c.sendLite("a3")
			assert.Equal(c, []string{"a3"}, c.drain())
		}
		require.NoError(c, c.Admin().DeleteGroup(c.ctx, "G"))
		assert.Equal(c, []string{"a3"}, c.drain(), "a deleted group has no offsets")
	})
}

// These changes exclude all pops and deletions while they wait for the slave.
func TestChangesOfPopStateGiveUpWithoutTheSlave(t *testing.T) {
	for name, change := range map[string]func(*client) error{
		"delete topic": func(c *client) error { return c.Admin().DeleteTopic(c.ctx, "T") },
		"delete group": func(c *client) error { return c.Admin().DeleteGroup(c.ctx, "G") },
		"expiry": func(c *client) error {
			time.Sleep(64*time.Minute + 30*time.Second)
			return c.Admin().DeleteTopic(c.ctx, "other")
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, _ := reporting(pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication})
			cfg.Dir, cfg.Groups[0].Slaves, cfg.Topics = t.TempDir(), 1, map[string]int{"other": 1}
			bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
				c.setUpLite(pocketmq.LiteGroup{})
				c.sync(subscribe, "a")
				slave := 1 - must(c.WaitInSync(c.ctx, "broker-a")).ID()
				c.sendLite("a1", "a2")
				c.drain()
				require.NoError(c, c.Kill("broker-a", slave))
				assert.ErrorContains(c, change(c), "slave")

				require.NoError(c, c.Restart(c.ctx, "broker-a", slave))
				must(c.WaitInSync(c.ctx, "broker-a"))
				require.NoError(c, c.Admin().DeleteTopic(c.ctx, "T"))
				require.NoError(c, c.Elect(c.ctx, "broker-a", slave))
				c.sendLite("a3")
				c.sync(wholeSet, "a") // an idle session has ended
				assert.Equal(c, []string{"a3"}, c.drain())
			})
		})
	}
}

// The long run has more offsets than fit one metadata record.
func TestLiteResetsOfManyNamesSurviveFailover(t *testing.T) {
	cfg, _ := reporting(pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication})
	cfg.Dir, cfg.Groups[0].Slaves, cfg.Transport = t.TempDir(), 1, remoting.NewTransport("127.0.0.1", pipenet.New())
	bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{Wildcard: true})
		messages := make([]*pb.Message, testenv.Size(100, 100_000))
		for i := range messages {
			messages[i] = liteMsg(fmt.Sprintf("%064d", i), fmt.Sprint(i))
		}
		for batch := range slices.Chunk(messages, 100) {
			c.send(batch...)
		}
		lagAfterFailover := func() int64 {
			master := must(c.WaitInSync(c.ctx, "broker-a")).ID()
			require.NoError(c, c.PowerOff("broker-a", master))
			time.Sleep(15 * time.Second)
			require.NoError(c, c.Restart(c.ctx, "broker-a", master))
			require.NotEqual(c, master, must(c.WaitInSync(c.ctx, "broker-a")).ID())
			return c.lag()
		}
		require.NoError(c, c.Admin().SkipBacklog(c.ctx, "G", "T"))
		assert.Zero(c, lagAfterFailover())
		must(c.Admin().ResetOffsets(c.ctx, "G", "T", time.Time{}))
		assert.EqualValues(c, len(messages), lagAfterFailover())
		require.NoError(c, c.Admin().DeleteTopic(c.ctx, "T"))
		c.send(messages[len(messages)-1])
		assert.EqualValues(c, 1, lagAfterFailover())
	})
}

func TestLiteTopicsMoveWithTheirOffsets(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Dir: t.TempDir()}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{Exclusive: true})
		c.sync(subscribe, "a", "b", "x")
		c.sendLite("a0", "x0")
		c.drain()
		time.Sleep(time.Second)
		require.NoError(c, c.FastForward(c.ctx, time.Hour)) // both expire
		require.NoError(c, c.Admin().UpdateTopic(c.ctx, "T", pocketmq.TopicUpdate{LiteExpiration: -1}))
		c.sendLite("a1", "b1")
		c.drain()
		c.sendLite("a2", "c1")

		between, target := mqtest.Run(c, pocketmq.ClusterConfig{}), mqtest.Run(c, twoBrokers())
		namespaced := migrate.Endpoint(between)
		namespaced.Namespace = "dev"
		report := must(migrate.Run(c.ctx, migrate.Endpoint(c.Cluster), namespaced, migrate.Options{}))
		assert.Contains(c, fmt.Sprint(report.Warnings), "expired lite topics")
		assert.Equal(c, []migrate.GroupCounts{{Group: "G", Source: 1, Target: 1}}, report.Groups)
		assert.Equal(c, "dev%T", must(between.Admin().GroupConfigs(c.ctx, false))[0].Lite.Parent)
		must(migrate.Run(c.ctx, namespaced, migrate.Endpoint(target), migrate.Options{}))
		check := func(cluster *pocketmq.Cluster) {
			moved := connect(c.TB, cluster, grpcproxy.Config{})
			assert.Equal(c, pocketmq.LiteGroup{Parent: "T", Exclusive: true, Quota: 2000}, must(cluster.Admin().GroupConfigs(c.ctx, false))[0].Lite)
			assert.EqualValues(c, 1, moved.lag())
			moved.sync(subscribe, "a", "b", "c", "x")
			assert.ElementsMatch(c, []string{"a2", "c1"}, moved.drain())
		}
		check(target)

		require.NoError(c, c.Admin().UpdateTopic(c.ctx, "T", pocketmq.TopicUpdate{LiteExpiration: time.Hour}))
		dir := filepath.Join(c.TempDir(), "backup")
		require.NoError(c, c.Backup(c.ctx, dir))
		for _, cluster := range []*pocketmq.Cluster{c.Cluster, between, target} {
			require.NoError(c, cluster.Close())
		}
		time.Sleep(2 * time.Hour) // which does not count towards expiry
		restored := mqtest.Run(c, pocketmq.ClusterConfig{Dir: dir})
		time.Sleep(3 * time.Minute)
		check(restored)
	})
}

func TestLiteMigrationReportsDifferences(t *testing.T) {
	for between, want := range map[string]string{
		"nothing":               `^\[\] \[group G has running consumers`,
		"expiry at the target":  `^\[group G does not get 2 messages of the lite topics of T`,
		"reset at the source":   `^\[\] \[group G does not get 1 messages .* already passed`,
		"skipped at the target": `^\[\] \[group G does not get 2 messages .* already passed`,
	} {
		t.Run(between, func(t *testing.T) {
			bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
				c.setUpLite(pocketmq.LiteGroup{})
				c.sync(subscribe, "a")
				c.sendLite("a0")
				c.drain()
				c.sendLite("a1", "b1")
				target := mqtest.Run(c, pocketmq.ClusterConfig{})
				must(migrate.Run(c.ctx, migrate.Endpoint(c.Cluster), migrate.Endpoint(target), migrate.Options{}))
				switch between {
				case "expiry at the target":
					require.NoError(c, target.FastForward(c.ctx, time.Hour))
				case "reset at the source":
					must(c.Admin().ResetOffsets(c.ctx, "G", "T", time.Time{}))
				case "skipped at the target":
					require.NoError(c, target.Admin().SkipBacklog(c.ctx, "G", "T"))
				}
				c.sendLite("a2")
				report, err := migrate.Run(c.ctx, migrate.Endpoint(c.Cluster), migrate.Endpoint(target), migrate.Options{})
				assert.Equal(c, len(report.Missing) > 0, err != nil, err)
				assert.Regexp(c, want, fmt.Sprint(report.Missing, report.Warnings))
			})
		})
	}
}

func TestLiteMessagesStayInReadableQueues(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.setUpLite(pocketmq.LiteGroup{})
		c.sendLite("a1", "b1", "c1")
		lower := func() error { return c.Admin().UpdateTopic(c.ctx, "T", pocketmq.TopicUpdate{ReadQueues: new(1)}) }
		assert.ErrorContains(c, lower(), "lite topics")
		require.NoError(c, c.FastForward(c.ctx, time.Hour))
		assert.NoError(c, lower())
	})
}

func TestLiteOffsetsAndSubscriptionAreCloned(t *testing.T) {
	for _, topic := range []string{"", "T"} {
		t.Run("topic="+topic, func(t *testing.T) {
			cfg, _ := reporting(pocketmq.BrokerConfig{KeepUnconsumed: true})
			bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
				a := c.Admin()
				c.setUpLite(pocketmq.LiteGroup{})
				c.sendLite("a1")
				require.NoError(c, a.SkipBacklog(c.ctx, "G", "T"))
				c.sendLite("a2")
				for _, groups := range [][2]string{{"G", "H"}, {"H", "G"}} {
					require.NoError(c, a.CloneOffsets(c.ctx, groups[0], groups[1], topic))
					require.NoError(c, a.DeleteGroup(c.ctx, groups[0]))
					require.NoError(c, c.FastForward(c.ctx, time.Hour))
				}
				c.sync(subscribe, "a")
				assert.Equal(c, []string{"a2"}, c.drain())
			})
		})
	}
}

// Every acknowledged message is consumed, a dead letter, or reported. KeepUnconsumed excludes the last.
func TestLiteHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(4, 100)), func(t *testing.T, run *testenv.Run) {
		rnd, keep, failover := rand.New(rand.NewPCG(run.Seed, 0)), run.Seed%2 == 0, run.Seed%4 >= 2
		broker := pocketmq.BrokerConfig{KeepUnconsumed: keep, Flush: pocketmq.SyncFlush}
		cfg, reported := reporting(broker)
		cfg.Dir, cfg.Logger = t.TempDir(), run.Logger()
		if failover {
			g := &cfg.Groups[0]
			g.Slaves, g.Config.Failover, g.Config.Replication = 1, true, pocketmq.SyncReplication
		}
		c := connect(t, mqtest.Run(t, cfg), grpcproxy.Config{})
		c.setUpLite(pocketmq.LiteGroup{Exclusive: rnd.IntN(2) == 0, ResetOnTakeover: rnd.IntN(2) == 0, ResetOnUnsubscribe: rnd.IntN(2) == 0})
		clients, names := []*client{c, c.as("other")}, []string{"a", "b", "c", "d"}
		open, seen, latest, added := map[string]bool{}, map[string]bool{}, map[string]string{}, false
		for step := range 80 {
			who, name, op := clients[rnd.IntN(2)], names[rnd.IntN(len(names))], rnd.IntN(25)
			body, master := fmt.Sprintf("%s%03d", name, step), must(c.WaitInSync(c.ctx, "broker-a")).ID()
			run.Op("%d: operation %d on %s, first client %v", step, op, name, who == c)
			send := func() { open[body] = c.trySend(liteMsg(name, body)).Status.Code == pb.Code_OK }
			switch op {
			case 0, 1, 2, 3, 4, 5:
				send()
			case 6, 7, 8:
				who.sync(subscribe, name)
			case 9:
				who.sync(unsubscribe, name)
			case 10, 11: // a send races with expiry
				var wg sync.WaitGroup
				wg.Go(send)
				require.NoError(t, c.FastForward(c.ctx, time.Hour))
				wg.Wait()
			case 12, 13:
				require.NoError(t, []func(string, int64) error{c.Kill, c.PowerOff}[op-12]("broker-a", master))
				time.Sleep(time.Duration(rnd.IntN(20)) * time.Second)
				require.NoError(t, c.Restart(c.ctx, "broker-a", master))
			case 14:
				must(c.Admin().ResetOffsets(c.ctx, "G", "T", time.Time{}))
			case 15:
				if !added && step > 40 {
					added = true
					require.NoError(t, c.AddGroup(c.ctx, pocketmq.BrokerGroup{Name: "broker-b", Config: broker}))
					require.NoError(t, c.Admin().UpdateTopic(c.ctx, "T", pocketmq.TopicUpdate{Brokers: []string{"broker-b"}}))
					c.route("T")
				}
			case 16: // a scan finds idle names while the disk is full
				if !failover {
					require.NoError(t, c.FastForward(c.ctx, 59*time.Minute))
					require.NoError(t, c.FullDisk("broker-a", master, true))
					time.Sleep(3 * time.Minute)
					require.NoError(t, c.FullDisk("broker-a", master, false))
					time.Sleep(30 * time.Second)
				}
			case 17:
				require.NoError(t, c.Admin().CloneOffsets(c.ctx, "G", "H", ""))
				require.NoError(t, c.Admin().CloneOffsets(c.ctx, "H", "G", ""))
				require.NoError(t, c.Admin().DeleteGroup(c.ctx, "H"))
			default:
				for _, m := range who.receive().messages {
					got := string(m.Body)
					if !seen[got] && !added {
						assert.Greater(t, got, latest[got[:1]], "first deliveries are in order")
						seen[got], latest[got[:1]] = true, got
					}
					if rnd.IntN(5) > 0 {
						delete(open, got)
						who.ack(handleOf(m))
					}
				}
			}
		}
		must(c.WaitInSync(c.ctx, "broker-a"))
		time.Sleep(2 * time.Minute)
		c.sync(subscribe, names...)
		for _, body := range c.drain() {
			delete(open, body)
		}
		for _, m := range mqtest.DeadLetters(t, c.Cluster, "G") {
			delete(open, string(m.Body))
		}
		maps.DeleteFunc(open, func(_ string, acknowledged bool) bool { return !acknowledged })
		assert.LessOrEqual(t, int64(len(open)), reported.Load(), "missing: %v", open)
		assert.False(t, keep && reported.Load() > 0)
		assert.Zero(t, c.lag())
	})
}
