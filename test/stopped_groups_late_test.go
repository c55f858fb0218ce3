package pocketmq_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// withShortTopic starts the processes with KeepUnconsumed, gives T its own short retention, and stores 4 messages at b.
func withShortTopic(t *testing.T) *processes {
	p := startProcesses(t, pocketmq.InMemory(), func(p *processes) { p.config.KeepUnconsumed = true })
	require.NoError(t, p.admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: shortRetention}))
	p.sendTo("b", 4)
	return p
}

func (p *processes) sendTo(name string, n int) {
	for range n {
		require.NoError(p.t, p.send(p.brokers[name], p.config.Credentials))
	}
}

// subscribeAt begins the subscription of group g at one broker, as a consumer does.
func (p *processes) subscribeAt(name string) {
	require.NoError(p.t, p.call(p.brokers[name], acl.Credentials{}, &protocol.UpdateSubscriptionRequest{Group: "g", Topic: "T", State: protocol.SubscriptionActive}))
}

func TestAReturningGroupKeepsWhatTheClusterKeepsNow(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*processes){
		"a longer retention": func(p *processes) {
			require.NoError(p.t, p.admin.UpdateTopic(p.t.Context(), "T", pocketmq.TopicUpdate{Retention: -1}))
		},
		"a declared subscription":             func(p *processes) { require.NoError(p.t, p.admin.CreateSubscription(p.t.Context(), "g", "T")) },
		"a consumer's subscription":           func(p *processes) { p.subscribeAt("a") },
		"one that only a stopped group knows": func(p *processes) { p.subscribeAt("a"); p.stop("a") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := withShortTopic(t)
				p.stop("b")
				change(p)
				time.Sleep(pastRetention)
				p.start("b")
				time.Sleep(2 * pastRetention)
				assert.EqualValues(t, 4, p.stored("b"))
			})
		})
	}
}

func TestAReturningGroupDeletesOnceItHasHeardFromTheOthers(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*processes){
		"a returns":    func(p *processes) { p.start("a") },
		"a is removed": func(p *processes) { require.NoError(p.t, p.admin.RemoveBroker(p.t.Context(), "a")) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := withShortTopic(t)
				p.stop("b")
				p.stop("a")
				p.start("b")
				time.Sleep(pastRetention)
				then(p)
				time.Sleep(pastRetention)
				assert.Zero(t, p.stored("b"))
			})
		})
	}
}

func TestALateDeletionOfAGroupEndsNoLaterSubscription(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := withShortTopic(t)
		require.NoError(t, p.admin.CreateSubscription(t.Context(), "g", "T"))
		p.stop("b")
		require.NoError(t, p.admin.DeleteGroup(t.Context(), "g"))
		time.Sleep(time.Second)
		p.subscribeAt("a")
		time.Sleep(time.Second)
		p.start("b")
		time.Sleep(2 * pastRetention)
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T", Backlog: 4}}, subscriptionsOf(t, p.admin, ""))
	})
}

func TestALateDeletionSparesTheMessagesOfTheNextTopic(t *testing.T) {
	t.Parallel()
	for name, properties := range map[string]string{"plain": "", "delay level": "DELAY\x015\x02", "timer": "TIMER_DELAY_SEC\x0160\x02"} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := startProcesses(t, pocketmq.InMemory(), nil)
				p.stop("b")
				require.NoError(t, p.admin.DeleteTopic(t.Context(), "T"))
				require.NoError(t, p.servers[0].Close())
				time.Sleep(time.Second)
				send := &protocol.SendMessageRequest{ProducerGroup: "p", Topic: "T", Body: []byte("x"), Properties: properties, BornTime: time.Now()}
				require.NoError(t, p.call(p.start("b"), acl.Credentials{}, send))
				p.startNameServer(0)
				time.Sleep(2 * time.Minute)
				assert.EqualValues(t, 1, p.stored("b"))
			})
		})
	}
}

func TestAWaitingDeletionSparesARestoredBackup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p, backup := startProcesses(t, pocketmq.InMemory(), nil), filepath.Join(t.TempDir(), "backup")
		p.sendTo("b", 4)
		_, _, err := p.admin.Backup(t.Context(), backup, pocketmq.BackupOptions{})
		require.NoError(t, err)
		p.stop("b")
		require.NoError(t, p.admin.DeleteTopic(t.Context(), "T"))
		time.Sleep(time.Minute)
		dir := p.brokers["b"].Dir()
		require.NoError(t, os.RemoveAll(dir))
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join(backup, "b-0"))))
		p.start("b")
		time.Sleep(time.Minute)
		assert.EqualValues(t, 4, p.stored("b"))
	})
}

func TestAMasterThatWaitsForItsSlavesLogCountsAsStopped(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"before", "meanwhile", "a subscription that only the slave has"} {
		t.Run(when, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := withShortTopic(t)
				p.sendTo("a", 4)
				keep := func() { require.NoError(t, p.admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: -1})) }
				slave, subscribes := p.startMember("b", 1), when != "before" && when != "meanwhile"
				if subscribes {
					p.stop("a")
					p.subscribeAt("b")
				}
				time.Sleep(10 * time.Second)
				require.NoError(t, slave.Close())
				p.stop("b")
				if when == "before" {
					keep()
				}
				require.NoError(t, os.RemoveAll(p.brokers["b"].Dir()))
				p.config.Topics = nil // only the slave has it
				p.start("b")
				if subscribes {
					p.start("a")
				}
				time.Sleep(time.Second)
				if when == "meanwhile" {
					keep()
				}
				time.Sleep(pastRetention)
				p.startMember("b", 1)
				time.Sleep(2 * pastRetention)
				assert.Equal(t, []int64{4, 4}, []int64{p.stored("a"), p.stored("b")})
				stopped, err := p.admin.StoppedBrokers(t.Context())
				require.NoError(t, err)
				assert.Empty(t, stopped)
			})
		})
	}
}

func TestARevocationOutlastsANewKeyOfTheBrokers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), withAccounts)
		app, old := p.createAccount("app", "Pub"), p.config
		p.stop("b")
		require.NoError(t, p.admin.DeleteAccount(t.Context(), "app"))
		p.config.Credentials = acl.NewCredentials("root", "another-secret")
		p.config.ACL = &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: p.config.Credentials.SecretKey, Admin: true}}}
		require.ErrorContains(t, p.send(p.start("b"), app), "signed with another key")
		p.stop("b")
		p.config = old
		assert.ErrorIs(t, p.send(p.start("b"), app), pocketmq.ErrAccessDenied)
	})
}

// ns-0 alone holds the first change, and returns after the second.
func TestALateChangeUndoesNoNewerOne(t *testing.T) {
	t.Parallel()
	retain := func(d time.Duration) func(*processes) error {
		return func(p *processes) error {
			return p.admin.UpdateTopic(p.t.Context(), "T", pocketmq.TopicUpdate{Retention: d})
		}
	}
	allow := func(action string) func(*processes) error {
		return func(p *processes) error {
			return p.admin.SetPermissions(p.t.Context(), "app", pocketmq.Permission{Resource: "Topic:T", Actions: []string{action}})
		}
	}
	for name, tt := range map[string]struct {
		first, second func(*processes) error
		check         func(p *processes, app acl.Credentials)
	}{
		"a retention": {retain(shortRetention), retain(-1), func(p *processes, _ acl.Credentials) { assert.EqualValues(p.t, 4, p.stored("b")) }},
		"a revocation": {allow("Pub"), allow("Sub"), func(p *processes, app acl.Credentials) {
			assert.ErrorIs(p.t, p.send(p.brokers["b"], app), pocketmq.ErrAccessDenied)
		}},
		"a deletion": {
			func(p *processes) error { return p.admin.CreateGroup(p.t.Context(), pocketmq.GroupConfig{Name: "g"}) },
			func(p *processes) error { // Admin would fail without ns-0
				deletion := &protocol.DeleteGroupRequest{Group: "g"}
				return errors.Join(p.call(p.brokers["a"], p.config.Credentials, deletion), p.call(p.brokers["b"], p.config.Credentials, deletion))
			},
			func(p *processes, _ acl.Credentials) {
				groups, err := p.admin.GroupConfigs(p.t.Context(), false)
				require.NoError(p.t, err)
				assert.Empty(p.t, groups)
			},
		},
	} {
		for then, between := range map[string]func(*processes){
			"":               func(*processes) {},
			" and a restart": func(p *processes) { p.stop("b"); p.start("b") },
		} {
			t.Run(name+then, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					p := startProcesses(t, pocketmq.InMemory(), func(p *processes) { withAccounts(p); p.servers = make([]*pocketmq.NameServer, 2) })
					app := p.createAccount("app", "Sub")
					p.sendTo("b", 4)
					p.returnWithoutNS0(func() error { return tt.first(p) }, func() {})
					require.NoError(t, tt.second(p))
					between(p)
					p.startNameServer(0)
					time.Sleep(2 * pastRetention)
					tt.check(p, app)
				})
			})
		}
	}
}

// returnWithoutNS0 defers a change for b at ns-0 alone, and starts a and b with ns-1 alone.
func (p *processes) returnWithoutNS0(change func() error, beforeB func()) {
	p.stop("b")
	require.NoError(p.t, p.servers[1].Close())
	require.NoError(p.t, change())
	p.stop("a")
	require.NoError(p.t, p.servers[0].Close())
	p.startNameServer(1)
	p.start("a")
	beforeB()
	p.start("b")
	time.Sleep(time.Second)
}

func twoNameServers(p *processes) { p.servers = make([]*pocketmq.NameServer, 2) }

func TestALateChangeUndoesNoNewerDeferredOne(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), twoNameServers)
		p.sendTo("b", 4)
		retain := func(d time.Duration) error {
			return p.admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: d})
		}
		p.returnWithoutNS0(func() error { return retain(shortRetention) }, func() { require.NoError(t, retain(-1)) })
		p.startNameServer(0)
		time.Sleep(2 * pastRetention)
		assert.EqualValues(t, 4, p.stored("b"))
	})
}

func TestALateDeletionOfAGroupSparesWhatItsConsumersBeganSince(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*processes){
		"a subscription": func(p *processes) { p.subscribeAt("b") },
		"a commit": func(p *processes) {
			require.NoError(p.t, p.call(p.brokers["b"], acl.Credentials{}, &protocol.UpdateGroupRequest{Config: protocol.DefaultGroupConfig("g")}))
			require.NoError(p.t, p.call(p.brokers["b"], acl.Credentials{}, &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T"}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				p := startProcesses(t, pocketmq.InMemory(), func(p *processes) { twoNameServers(p); p.config.KeepUnconsumed = true })
				p.returnWithoutNS0(func() error {
					deletion := &protocol.DeleteGroupRequest{Group: "g", CleanOffsets: true} // Admin would fail without ns-1
					change, _ := json.Marshal(brokerlist.NewChange(deletion, false))
					return p.call(p.brokers["a"], acl.Credentials{}, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: change})
				}, func() {})
				p.stop("a") // so that it has no copy of the subscription
				use(p)
				p.sendTo("b", 4)
				p.startNameServer(0)
				time.Sleep(time.Minute)
				p.start("a")
				time.Sleep(time.Minute)
				assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T", Backlog: 4}}, subscriptionsOf(t, p.admin, ""))
			})
		})
	}
}

func TestALateDeletionOfAGroupEndsAllButItsNewerSubscription(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, p := t.Context(), startProcesses(t, pocketmq.InMemory(), twoNameServers)
		commit := func(topic string, offset int64) {
			require.NoError(t, p.call(p.brokers["b"], acl.Credentials{}, &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: topic, Offset: offset}))
		}
		require.NoError(t, p.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "old"}))
		require.NoError(t, p.admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		commit("old", 0)
		time.Sleep(time.Second)
		p.returnWithoutNS0(func() error {
			change, _ := json.Marshal(brokerlist.NewChange(&protocol.DeleteGroupRequest{Group: "g", CleanOffsets: true}, false))
			return p.call(p.brokers["a"], acl.Credentials{}, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: change})
		}, func() {})
		p.stop("a")
		slave := p.startMember("b", 1)
		p.subscribeAt("b")
		p.sendTo("b", 4)
		commit("T", 1)
		time.Sleep(time.Minute)
		p.startNameServer(0)
		time.Sleep(time.Minute)
		p.stop("b")
		master := p.start("b")
		time.Sleep(time.Minute)

		for _, b := range []*pocketmq.Broker{master, slave} {
			conn, err := p.over.DialBroker(ctx, protocol.Dial{Node: "probe", Addr: b.Addr()})
			require.NoError(t, err)
			defer conn.Close()
			all, err := conn.GetAllGroupConfig(ctx, &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
			require.NoError(t, err)
			g := all.Groups[slices.IndexFunc(all.Groups, func(c protocol.GroupConfig) bool { return c.Name == "g" })]
			assert.Equal(t, protocol.DefaultGroupConfig("g").RetryMaxTimes, g.RetryMaxTimes)
			if assert.Len(t, g.Records, 1) {
				assert.Equal(t, "T", g.Records[0].Topic)
			}
			offsets, err := conn.GetAllConsumerOffset(ctx, &protocol.GetAllConsumerOffsetRequest{})
			require.NoError(t, err)
			assert.Equal(t, []protocol.GroupOffset{{Group: "g", Topic: "T", Offset: 1}}, offsets.Offsets)
		}
	})
}

func TestALateDeletionWarnsOfNewerMessagesInAnEndedSubscription(t *testing.T) {
	t.Parallel()
	for _, deletion := range []protocol.Request{
		&protocol.DeleteGroupRequest{Group: "g", CleanOffsets: true},
		&protocol.UpdateSubscriptionRequest{Group: "g", Topic: "T", State: protocol.SubscriptionDeleted},
	} {
		for _, newer := range []int{0, 1} {
			t.Run(fmt.Sprintf("%T,%d", deletion, newer), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					var log lockedBuffer
					p := startProcesses(t, pocketmq.InMemory(), func(p *processes) {
						twoNameServers(p)
						p.config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
					})
					p.subscribeAt("b")
					p.sendTo("b", 1)
					time.Sleep(time.Second)
					p.returnWithoutNS0(func() error {
						change, _ := json.Marshal(brokerlist.NewChange(deletion, false))
						return p.call(p.brokers["a"], acl.Credentials{}, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: change})
					}, func() {})
					p.sendTo("b", newer)
					p.startNameServer(0)
					time.Sleep(time.Minute)
					assert.Equal(t, newer, strings.Count(log.String(), "a late deletion ends a subscription"))
				})
			})
		}
	}
}

func TestAMasterWithANewDiskRepeatsNoAppliedChange(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), twoNameServers)
		retain := func(d time.Duration) {
			require.NoError(t, p.admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: d}))
		}
		p.stop("b")
		retain(shortRetention)
		require.NoError(t, p.servers[0].Close()) // it still has that change
		p.start("b")
		slave := p.startMember("b", 1)
		time.Sleep(time.Minute)
		retain(-1)
		p.sendTo("b", 4)
		time.Sleep(10 * time.Second)
		require.NoError(t, errors.Join(slave.Close(), p.brokers["a"].Close(), p.brokers["b"].Close(), p.servers[1].Close()))
		require.NoError(t, os.RemoveAll(p.brokers["b"].Dir()))
		p.startNameServer(0)
		p.startMember("b", 1)
		p.start("b")
		p.start("a")
		time.Sleep(2 * pastRetention)
		assert.EqualValues(t, 4, p.stored("b"))
	})
}

func TestABackupWaitsForTheChangesThatAGroupHasMissed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		groups := append(pair(0, pocketmq.BrokerConfig{}), pocketmq.BrokerGroup{Name: "broker-b"})
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups})
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "X"}))
		require.NoError(t, c.Kill("broker-b", 0))
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "X"))
		c.Inject(pocketmq.Fault{Code: protocol.CodeDeleteTopic, Node: "broker-b", Delay: 3 * time.Second})
		require.NoError(t, c.Restart(t.Context(), "broker-b", 0))
		backup := t.TempDir()
		require.NoError(t, c.Backup(t.Context(), backup))
		topics, err := run(t, pocketmq.ClusterConfig{Dir: backup, Groups: groups}).Admin().Topics(t.Context())
		require.NoError(t, err)
		assert.NotContains(t, topics, "X")
	})
}

func TestAMasterThatLacksMessagesOfItsSlaveWaitsForThem(t *testing.T) {
	t.Parallel()
	for _, loss := range []string{"a backup", "a power loss"} {
		t.Run(loss, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				ctx, backup := t.Context(), t.TempDir()
				c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1},
					Groups: pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication})})
				mqtest.Publish(t, c, text("T", "1"))
				require.NoError(t, c.Backup(ctx, backup))
				time.Sleep(time.Minute)
				mqtest.Publish(t, c, text("T", "2"), text("T", "3"))
				require.NoError(t, errors.Join(c.PowerOff("broker-a", 0), c.Kill("broker-a", 1)))
				if dir := c.Broker("broker-a", 0).Dir(); loss == "a backup" {
					require.NoError(t, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(filepath.Join(backup, "broker-a-0")))))
				}
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				time.Sleep(5 * time.Second)
				assert.ErrorContains(t, second(c.Admin().TopicStats(ctx, "T")), "start its slaves")
				assert.Error(t, second(migrate.Export(ctx, migrate.Endpoint(c), io.Discard, migrate.Options{})))
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(40 * time.Second)
				assert.Len(t, mqtest.Messages(t, c, "T"), 3)
			})
		})
	}
}
