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
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// withShortTopic starts the processes with KeepUnconsumed, gives T its own short retention, and stores 4 messages at b.
func withShortTopic(t *testing.T) *rig.Processes {
	p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) { p.Config.KeepUnconsumed = true })
	require.NoError(t, p.Admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: rig.ShortRetention}))
	sendToProcess(p, "b", 4)
	return p
}

func sendToProcess(p *rig.Processes, name string, n int) {
	for range n {
		require.NoError(p.T, p.Send(p.Brokers[name], p.Config.Credentials))
	}
}

// subscribeAt begins the subscription of group g at one broker, as a consumer does.
func subscribeAt(p *rig.Processes, name string) {
	require.NoError(p.T, p.Call(p.Brokers[name], acl.Credentials{}, &protocol.UpdateSubscriptionRequest{Group: "g", Topic: "T", State: protocol.SubscriptionActive}))
}

func TestAReturningGroupKeepsWhatTheClusterKeepsNow(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*rig.Processes){
		"a longer retention": func(p *rig.Processes) {
			require.NoError(p.T, p.Admin.UpdateTopic(p.T.Context(), "T", pocketmq.TopicUpdate{Retention: -1}))
		},
		"a declared subscription":             func(p *rig.Processes) { require.NoError(p.T, p.Admin.CreateSubscription(p.T.Context(), "g", "T")) },
		"a consumer's subscription":           func(p *rig.Processes) { subscribeAt(p, "a") },
		"one that only a stopped group knows": func(p *rig.Processes) { subscribeAt(p, "a"); p.Stop("a") },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p := withShortTopic(t)
				p.Stop("b")
				change(p)
				time.Sleep(rig.PastRetention)
				p.Start("b")
				time.Sleep(2 * rig.PastRetention)
				assert.EqualValues(t, 4, p.Stored("b"))
			})
		})
	}
}

func TestAReturningGroupDeletesOnceItHasHeardFromTheOthers(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*rig.Processes){
		"a returns":    func(p *rig.Processes) { p.Start("a") },
		"a is removed": func(p *rig.Processes) { require.NoError(p.T, p.Admin.RemoveBroker(p.T.Context(), "a")) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p := withShortTopic(t)
				p.Stop("b")
				p.Stop("a")
				p.Start("b")
				time.Sleep(rig.PastRetention)
				then(p)
				time.Sleep(rig.PastRetention)
				assert.Zero(t, p.Stored("b"))
			})
		})
	}
}

func TestALateDeletionOfAGroupEndsNoLaterSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := withShortTopic(t)
		require.NoError(t, p.Admin.CreateSubscription(t.Context(), "g", "T"))
		p.Stop("b")
		require.NoError(t, p.Admin.DeleteGroup(t.Context(), "g"))
		time.Sleep(time.Second)
		subscribeAt(p, "a")
		time.Sleep(time.Second)
		p.Start("b")
		time.Sleep(2 * rig.PastRetention)
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T", Backlog: 4}}, subscriptionsOf(t, p.Admin, ""))
	})
}

func TestALateDeletionSparesTheMessagesOfTheNextTopic(t *testing.T) {
	t.Parallel()
	for name, properties := range map[string]string{"plain": "", "delay level": "DELAY\x015\x02", "timer": "TIMER_DELAY_SEC\x0160\x02"} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
				p.Stop("b")
				require.NoError(t, p.Admin.DeleteTopic(t.Context(), "T"))
				require.NoError(t, p.Servers[0].Close())
				time.Sleep(time.Second)
				send := &protocol.SendMessageRequest{ProducerGroup: "p", Topic: "T", Body: []byte("x"), Properties: properties, BornTime: time.Now()}
				require.NoError(t, p.Call(p.Start("b"), acl.Credentials{}, send))
				p.StartNameServer(0)
				time.Sleep(2 * time.Minute)
				assert.EqualValues(t, 1, p.Stored("b"))
			})
		})
	}
}

func TestAWaitingDeletionSparesARestoredBackup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p, backup := rig.StartProcesses(t, pocketmq.InMemory(), nil), filepath.Join(t.TempDir(), "backup")
		sendToProcess(p, "b", 4)
		_, _, err := p.Admin.Backup(t.Context(), backup, pocketmq.BackupOptions{})
		require.NoError(t, err)
		p.Stop("b")
		require.NoError(t, p.Admin.DeleteTopic(t.Context(), "T"))
		time.Sleep(time.Minute)
		dir := p.Brokers["b"].Dir()
		require.NoError(t, os.RemoveAll(dir))
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join(backup, "b-0"))))
		p.Start("b")
		time.Sleep(time.Minute)
		assert.EqualValues(t, 4, p.Stored("b"))
	})
}

func TestAMasterThatWaitsForItsSlavesLogCountsAsStopped(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"before", "meanwhile", "a subscription that only the slave has"} {
		t.Run(when, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p := withShortTopic(t)
				sendToProcess(p, "a", 4)
				keep := func() { require.NoError(t, p.Admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: -1})) }
				slave, subscribes := p.StartMember("b", 1), when != "before" && when != "meanwhile"
				if subscribes {
					p.Stop("a")
					subscribeAt(p, "b")
				}
				time.Sleep(10 * time.Second)
				require.NoError(t, slave.Close())
				p.Stop("b")
				if when == "before" {
					keep()
				}
				require.NoError(t, os.RemoveAll(p.Brokers["b"].Dir()))
				p.Config.Topics = nil // only the slave has it
				p.Start("b")
				if subscribes {
					p.Start("a")
				}
				time.Sleep(time.Second)
				if when == "meanwhile" {
					keep()
				}
				time.Sleep(rig.PastRetention)
				p.StartMember("b", 1)
				time.Sleep(2 * rig.PastRetention)
				assert.Equal(t, []int64{4, 4}, []int64{p.Stored("a"), p.Stored("b")})
				stopped, err := p.Admin.StoppedBrokers(t.Context())
				require.NoError(t, err)
				assert.Empty(t, stopped)
			})
		})
	}
}

func TestARevocationOutlastsANewKeyOfTheBrokers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), withAccounts)
		app, old := p.CreateAccount("app", "Pub"), p.Config
		p.Stop("b")
		require.NoError(t, p.Admin.DeleteAccount(t.Context(), "app"))
		p.Config.Credentials = acl.NewCredentials("root", "another-secret")
		p.Config.ACL = &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: p.Config.Credentials.SecretKey, Admin: true}}}
		require.ErrorContains(t, p.Send(p.Start("b"), app), "signed with another key")
		p.Stop("b")
		p.Config = old
		assert.ErrorIs(t, p.Send(p.Start("b"), app), pocketmq.ErrAccessDenied)
	})
}

// ns-0 alone holds the first change, and returns after the second.
func TestALateChangeUndoesNoNewerOne(t *testing.T) {
	t.Parallel()
	retain := func(d time.Duration) func(*rig.Processes) error {
		return func(p *rig.Processes) error {
			return p.Admin.UpdateTopic(p.T.Context(), "T", pocketmq.TopicUpdate{Retention: d})
		}
	}
	allow := func(action string) func(*rig.Processes) error {
		return func(p *rig.Processes) error {
			return p.Admin.SetPermissions(p.T.Context(), "app", pocketmq.Permission{Resource: "Topic:T", Actions: []string{action}})
		}
	}
	for name, tt := range map[string]struct {
		first, second func(*rig.Processes) error
		check         func(p *rig.Processes, app acl.Credentials)
	}{
		"a retention": {retain(rig.ShortRetention), retain(-1), func(p *rig.Processes, _ acl.Credentials) { assert.EqualValues(p.T, 4, p.Stored("b")) }},
		"a revocation": {allow("Pub"), allow("Sub"), func(p *rig.Processes, app acl.Credentials) {
			assert.ErrorIs(p.T, p.Send(p.Brokers["b"], app), pocketmq.ErrAccessDenied)
		}},
		"a deletion": {
			func(p *rig.Processes) error {
				return p.Admin.CreateGroup(p.T.Context(), pocketmq.GroupConfig{Name: "g"})
			},
			func(p *rig.Processes) error { // Admin would fail without ns-0
				deletion := &protocol.DeleteGroupRequest{Group: "g"}
				return errors.Join(p.Call(p.Brokers["a"], p.Config.Credentials, deletion), p.Call(p.Brokers["b"], p.Config.Credentials, deletion))
			},
			func(p *rig.Processes, _ acl.Credentials) {
				groups, err := p.Admin.GroupConfigs(p.T.Context(), false)
				require.NoError(p.T, err)
				assert.Empty(p.T, groups)
			},
		},
	} {
		for then, between := range map[string]func(*rig.Processes){
			"":               func(*rig.Processes) {},
			" and a restart": func(p *rig.Processes) { p.Stop("b"); p.Start("b") },
		} {
			t.Run(name+then, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) { withAccounts(p); p.Servers = make([]*pocketmq.NameServer, 2) })
					app := p.CreateAccount("app", "Sub")
					sendToProcess(p, "b", 4)
					returnWithoutNS0(p, func() error { return tt.first(p) }, func() {})
					require.NoError(t, tt.second(p))
					between(p)
					p.StartNameServer(0)
					time.Sleep(2 * rig.PastRetention)
					tt.check(p, app)
				})
			})
		}
	}
}

// returnWithoutNS0 defers a change for b at ns-0 alone, and starts a and b with ns-1 alone.
func returnWithoutNS0(p *rig.Processes, change func() error, beforeB func()) {
	p.Stop("b")
	require.NoError(p.T, p.Servers[1].Close())
	require.NoError(p.T, change())
	p.Stop("a")
	require.NoError(p.T, p.Servers[0].Close())
	p.StartNameServer(1)
	p.Start("a")
	beforeB()
	p.Start("b")
	time.Sleep(time.Second)
}

func twoNameServers(p *rig.Processes) { p.Servers = make([]*pocketmq.NameServer, 2) }

func TestALateChangeUndoesNoNewerDeferredOne(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), twoNameServers)
		sendToProcess(p, "b", 4)
		retain := func(d time.Duration) error {
			return p.Admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: d})
		}
		returnWithoutNS0(p, func() error { return retain(rig.ShortRetention) }, func() { require.NoError(t, retain(-1)) })
		p.StartNameServer(0)
		time.Sleep(2 * rig.PastRetention)
		assert.EqualValues(t, 4, p.Stored("b"))
	})
}

func TestALateDeletionOfAGroupSparesWhatItsConsumersBeganSince(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(*rig.Processes){
		"a subscription": func(p *rig.Processes) { subscribeAt(p, "b") },
		"a commit": func(p *rig.Processes) {
			require.NoError(p.T, p.Call(p.Brokers["b"], acl.Credentials{}, &protocol.UpdateGroupRequest{Config: protocol.DefaultGroupConfig("g")}))
			require.NoError(p.T, p.Call(p.Brokers["b"], acl.Credentials{}, &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T"}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) { twoNameServers(p); p.Config.KeepUnconsumed = true })
				returnWithoutNS0(p, func() error {
					deletion := &protocol.DeleteGroupRequest{Group: "g", CleanOffsets: true} // Admin would fail without ns-1
					change, _ := json.Marshal(brokerlist.NewChange(deletion, false))
					return p.Call(p.Brokers["a"], acl.Credentials{}, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: change})
				}, func() {})
				p.Stop("a") // so that it has no copy of the subscription
				use(p)
				sendToProcess(p, "b", 4)
				p.StartNameServer(0)
				time.Sleep(time.Minute)
				p.Start("a")
				time.Sleep(time.Minute)
				assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T", Backlog: 4}}, subscriptionsOf(t, p.Admin, ""))
			})
		})
	}
}

func TestALateDeletionOfAGroupEndsAllButItsNewerSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, p := t.Context(), rig.StartProcesses(t, pocketmq.InMemory(), twoNameServers)
		commit := func(topic string, offset int64) {
			require.NoError(t, p.Call(p.Brokers["b"], acl.Credentials{}, &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: topic, Offset: offset}))
		}
		require.NoError(t, p.Admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "old"}))
		require.NoError(t, p.Admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 99}))
		commit("old", 0)
		time.Sleep(time.Second)
		returnWithoutNS0(p, func() error {
			change, _ := json.Marshal(brokerlist.NewChange(&protocol.DeleteGroupRequest{Group: "g", CleanOffsets: true}, false))
			return p.Call(p.Brokers["a"], acl.Credentials{}, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: change})
		}, func() {})
		p.Stop("a")
		slave := p.StartMember("b", 1)
		subscribeAt(p, "b")
		sendToProcess(p, "b", 4)
		commit("T", 1)
		time.Sleep(time.Minute)
		p.StartNameServer(0)
		time.Sleep(time.Minute)
		p.Stop("b")
		master := p.Start("b")
		time.Sleep(time.Minute)

		for _, b := range []*pocketmq.Broker{master, slave} {
			conn, err := p.Transport.DialBroker(ctx, protocol.Dial{Node: "probe", Addr: b.Addr()})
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
				rig.Bubble(t, func(t *testing.T) {
					var log rig.LockedBuffer
					p := rig.StartProcesses(t, pocketmq.InMemory(), func(p *rig.Processes) {
						twoNameServers(p)
						p.Config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
					})
					subscribeAt(p, "b")
					sendToProcess(p, "b", 1)
					time.Sleep(time.Second)
					returnWithoutNS0(p, func() error {
						change, _ := json.Marshal(brokerlist.NewChange(deletion, false))
						return p.Call(p.Brokers["a"], acl.Credentials{}, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: change})
					}, func() {})
					sendToProcess(p, "b", newer)
					p.StartNameServer(0)
					time.Sleep(time.Minute)
					assert.Equal(t, newer, strings.Count(log.String(), "a late deletion ends a subscription"))
				})
			})
		}
	}
}

func TestAMasterWithANewDiskRepeatsNoAppliedChange(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		network := pocketmq.InMemory()
		p := rig.StartProcesses(t, network, twoNameServers)
		retain := func(d time.Duration) {
			require.NoError(t, p.Admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: d}))
		}
		p.Stop("b")
		retain(rig.ShortRetention)
		require.NoError(t, p.Servers[0].Close()) // it still has that change
		p.Start("b")
		slave := p.StartMember("b", 1)
		time.Sleep(time.Minute)
		retain(-1)
		sendToProcess(p, "b", 4)
		time.Sleep(10 * time.Second)
		require.NoError(t, errors.Join(slave.Close(), p.Brokers["a"].Close(), p.Brokers["b"].Close(), p.Servers[1].Close()))
		require.NoError(t, os.RemoveAll(p.Brokers["b"].Dir()))
		p.StartNameServer(0)
		network.Delay("b/1", "ns-0", 100*time.Millisecond) // whatever the slave sends after its start comes too late
		p.StartMember("b", 1)
		p.Start("b")
		p.Start("a")
		time.Sleep(2 * rig.PastRetention)
		assert.EqualValues(t, 4, p.Stored("b"))
	})
}

func TestABackupWaitsForTheChangesThatAGroupHasMissed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		groups := append(rig.Pair(0, pocketmq.BrokerConfig{}), pocketmq.BrokerGroup{Name: "broker-b"})
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups})
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "X"}))
		require.NoError(t, c.Kill("broker-b", 0))
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "X"))
		c.Inject(pocketmq.Fault{Code: protocol.CodeDeleteTopic, Node: "broker-b", Delay: 3 * time.Second})
		require.NoError(t, c.Restart(t.Context(), "broker-b", 0))
		backup := t.TempDir()
		require.NoError(t, c.Backup(t.Context(), backup))
		topics, err := rig.Run(t, pocketmq.ClusterConfig{Dir: backup, Groups: groups}).Admin().Topics(t.Context())
		require.NoError(t, err)
		assert.NotContains(t, topics, "X")
	})
}

func TestAMasterThatLacksMessagesOfItsSlaveWaitsForThem(t *testing.T) {
	t.Parallel()
	for _, loss := range []string{"a backup", "a power loss"} {
		t.Run(loss, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, backup := t.Context(), t.TempDir()
				c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1},
					Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication})})
				mqtest.Publish(t, c, rig.Text("T", "1"))
				require.NoError(t, c.Backup(ctx, backup))
				time.Sleep(time.Minute)
				mqtest.Publish(t, c, rig.Text("T", "2"), rig.Text("T", "3"))
				require.NoError(t, errors.Join(c.PowerOff("broker-a", 0), c.Kill("broker-a", 1)))
				if dir := c.Broker("broker-a", 0).Dir(); loss == "a backup" {
					require.NoError(t, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(filepath.Join(backup, "broker-a-0")))))
				}
				require.NoError(t, c.Restart(ctx, "broker-a", 0))
				time.Sleep(5 * time.Second)
				assert.ErrorContains(t, rig.ErrorOf(c.Admin().TopicStats(ctx, "T")), "start its slaves")
				assert.Error(t, rig.ErrorOf(migrate.Export(ctx, migrate.Endpoint(c), io.Discard, migrate.Options{})))
				require.NoError(t, c.Restart(ctx, "broker-a", 1))
				time.Sleep(40 * time.Second)
				assert.Len(t, mqtest.Messages(t, c, "T"), 3)
			})
		})
	}
}
