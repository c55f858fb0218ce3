package pocketmq_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// withAccounts gives the brokers access control, and leaves the name servers open.
func withAccounts(p *rig.Processes) {
	p.Config.Credentials = acl.NewCredentials("root", "root-secret")
	p.Config.ACL = &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: p.Config.Credentials.SecretKey, Admin: true}}}
}

func TestAStoppedGroupTakesARetentionBeforeItDeletes(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*rig.Processes){
		"at once":                  func(*rig.Processes) {},
		"the name server restarts": func(p *rig.Processes) { p.Stop("a"); p.StartNameServer(0) },
		"it forgets, and a tells it": func(p *rig.Processes) {
			p.Names.Dir = ""
			p.StartNameServer(0)
			time.Sleep(2 * time.Second)
			p.Stop("a")
		},
		"it is down at the start": func(p *rig.Processes) {
			require.NoError(p.T, p.Servers[0].Close())
			p.Start("b")
			time.Sleep(rig.PastRetention)
			p.Stop("b")
			p.StartNameServer(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				p := rig.StartProcesses(t, over, func(p *rig.Processes) {
					p.Config.Retention, p.Config.CommitLogFileSize = rig.ShortRetention, rig.SmallFile
				})
				for range 20 {
					require.NoError(t, p.Send(p.Brokers["b"], acl.Credentials{}))
				}
				p.Stop("b")
				require.NoError(t, p.Admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: -1}))
				time.Sleep(rig.PastRetention)
				meanwhile(p)
				p.Start("b")
				time.Sleep(2 * rig.PastRetention)
				assert.EqualValues(t, 20, p.Stored("b"))
			})
		})
	}
}

func TestAnOutdatedNameServerRepeatsNoDeletion(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		p := rig.StartProcesses(t, over, func(p *rig.Processes) { p.Servers = make([]*pocketmq.NameServer, 2) })
		require.NoError(t, p.Send(p.Brokers["b"], acl.Credentials{}))
		p.Stop("b")
		require.NoError(t, p.Admin.DeleteTopic(t.Context(), "T"))
		require.NoError(t, p.Admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		p.Stop("a")
		require.NoError(t, p.Servers[1].Close())
		p.Start("b")
		assert.Zero(t, p.Stored("b"))
		require.NoError(t, p.Send(p.Brokers["b"], acl.Credentials{}))
		p.Stop("b")
		require.NoError(t, p.Servers[0].Close())
		p.StartNameServer(1)
		p.Start("b")
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, p.Stored("b"))
	})
}

func TestADeletedTopicDoesNotReturnWithAStoppedGroup(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Transport: over})
		admin := rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: over, Namespace: "shop", Preconditions: true})
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T"}))
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"b"}}))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", Brokers: []string{"b"}}))
		require.NoError(t, c.Kill("b", 0))
		time.Sleep(time.Second)
		assert.ErrorIs(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U"}), pocketmq.ErrExists)
		require.NoError(t, admin.DeleteTopic(t.Context(), "T"))
		require.NoError(t, admin.DeleteTopic(t.Context(), "U"))
		require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "keyed", Compacted: true}))
		require.NoError(t, c.Restart(t.Context(), "b", 0))
		topics, err := c.Admin().ClusterTopics(t.Context(), false)
		require.NoError(t, err)
		assert.Equal(t, []string{"T", "shop%keyed"}, topics)
		route, err := admin.Route(t.Context(), "keyed")
		require.NoError(t, err)
		assert.Len(t, route.Queues, 1, "its keys stay in their queues")
	})
}

func TestWhatCannotFollowAStoppedGroupFailsUntilItIsRemoved(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		p := rig.StartProcesses(t, over, func(p *rig.Processes) { p.Config.CompactedTopics = map[string]int{"keyed": 1} })
		require.NoError(t, p.Admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		assert.ErrorIs(t, p.Admin.RemoveBroker(ctx, "b"), pocketmq.ErrIllegalOperation)
		assert.ErrorIs(t, p.Admin.RemoveBroker(ctx, "c"), pocketmq.ErrNotFound)
		require.NoError(t, p.Servers[0].Close()) // it does not see b leave
		p.Stop("b")
		p.StartNameServer(0)
		time.Sleep(time.Minute)
		calls := map[string]func() error{
			"reset":         func() error { return p.Admin.SkipBacklog(ctx, "g", "T") },
			"order":         func() error { return p.Admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Order: new(true)}) },
			"clone":         func() error { return p.Admin.CloneOffsets(ctx, "g", "h", "") },
			"statistics":    func() error { return rig.ErrorOf(p.Admin.TopicStats(ctx, "T")) },
			"subscriptions": func() error { return rig.ErrorOf(p.Admin.Subscriptions(ctx, "")) },
			"backup": func() error {
				_, _, err := p.Admin.Backup(ctx, t.TempDir(), pocketmq.BackupOptions{})
				return err
			},
			"table": func() error {
				table, err := pocketmq.NewTable(pocketmq.TableConfig{Topic: "keyed", NameServers: p.Config.NameServers, Transport: over})
				require.NoError(t, err)
				defer table.Close()
				return table.Start(ctx)
			},
		}
		for name, call := range calls {
			assert.Regexp(t, `\bb\b`, fmt.Sprint(call()), name)
		}
		require.NoError(t, p.Admin.RemoveBroker(ctx, "b"))
		require.NoError(t, p.Admin.RemoveBroker(ctx, "b"), "again")
		p.StartNameServer(0) // a still has the older list
		time.Sleep(time.Minute)
		for name, call := range calls {
			assert.NoError(t, call(), name)
		}
		p.Start("b")
		p.Stop("b")
		stopped, err := p.Admin.StoppedBrokers(ctx)
		require.NoError(t, err)
		assert.Equal(t, []string{"b"}, stopped, "it has joined again")
	})
}

func TestAGroupLeavesAClusterWithItsDirectory(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: groups("a", "b"), Dir: t.TempDir()}
		rig.Stop(t, rig.Run(t, cfg))
		cfg.Groups = groups("a")
		for _, want := range [][]string{{"b"}, nil} {
			c := rig.Run(t, cfg)
			stopped, err := c.Admin().StoppedBrokers(t.Context())
			require.NoError(t, err)
			assert.Equal(t, want, stopped)
			rig.Stop(t, c)
			require.NoError(t, os.RemoveAll(filepath.Join(cfg.Dir, "b-0")))
		}
	})
}

func TestARestartedBrokerCopiesNoSubscriptionThatAStoppedGroupHasYetToDelete(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		require.NoError(t, c.Admin().CreateSubscription(t.Context(), "g", "T"))
		require.NoError(t, c.Kill("b", 0))
		time.Sleep(time.Second)
		require.NoError(t, c.Admin().DeleteGroup(t.Context(), "g"))
		require.NoError(t, c.Kill("a", 0))
		for _, name := range []string{"a", "b"} {
			require.NoError(t, c.Restart(t.Context(), name, 0))
			time.Sleep(time.Minute)
		}
		assert.Empty(t, subscriptionsOf(t, c.Admin(), ""))
	})
}

func TestALateDeletionEndsNoLaterSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := rig.StartProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.Admin.CreateSubscription(t.Context(), "g", "T"))
		p.Stop("b")
		require.NoError(t, p.Admin.DeleteSubscription(t.Context(), "g", "T"))
		time.Sleep(time.Second)
		require.NoError(t, p.Call(p.Brokers["a"], acl.Credentials{}, &protocol.UpdateSubscriptionRequest{Group: "g", Topic: "T", State: protocol.SubscriptionActive}))
		time.Sleep(time.Second)
		p.Start("b")
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T"}}, subscriptionsOf(t, p.Admin, ""))
	})
}

func TestRevocationsReachStoppedProcesses(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx, p := t.Context(), rig.StartProcesses(t, over, withAccounts)
		slave := p.StartMember("a", 1)
		deleted, denied, rekeyed, kept := p.CreateAccount("deleted", "Pub"), p.CreateAccount("denied", "Pub"), p.CreateAccount("rekeyed", "Pub"), p.CreateAccount("kept", "Pub")
		require.NoError(t, slave.Close())
		p.Stop("b")
		require.NoError(t, p.Admin.DeleteAccount(ctx, "deleted"))
		require.NoError(t, p.Call(p.Brokers["a"], p.Config.Credentials, &protocol.DeleteACLRequest{Subject: "User:denied"}), "as mqadmin does")
		update := pocketmq.AccountUpdate{SecretKey: acl.NewSecret("next-secret")}
		assert.ErrorContains(t, p.Admin.UpdateAccount(ctx, "rekeyed", update), "broker group b is stopped")
		assert.ErrorContains(t, p.Admin.CreateAccount(ctx, pocketmq.AccountConfig{Name: "late", SecretKey: update.SecretKey}), "broker group b is stopped")
		list, err := os.ReadFile(filepath.Join(p.Dir, "ns-0", "brokerGroups.json"))
		require.NoError(t, err)
		assert.NotContains(t, string(list), "-secret")

		p.Stop("a")
		p.StartNameServer(0)
		for _, b := range []*pocketmq.Broker{p.Start("b"), p.StartMember("a", 1)} {
			describe := &protocol.GetMaxOffsetRequest{Topic: "T"}
			for _, key := range []acl.Credentials{deleted, denied, rekeyed} {
				assert.ErrorIs(t, p.Call(b, key, describe), pocketmq.ErrAccessDenied, "%s at %s", key.AccessKey, b.Name())
			}
			assert.NoError(t, p.Call(b, kept, describe))
		}
		p.Start("a")
		time.Sleep(5 * time.Second)
		require.NoError(t, p.Admin.UpdateAccount(ctx, "rekeyed", update))
		assert.NoError(t, p.Send(p.Brokers["b"], acl.NewCredentials("rekeyed", "next-secret")))
	})
}

func TestAClusterRevokesAnAccountAtAStoppedBrokerOutsideIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		p := &rig.Processes{T: t, Dir: t.TempDir(), Brokers: make(map[string]*pocketmq.Broker)}
		withAccounts(p)
		c := rig.Run(t, pocketmq.ClusterConfig{ACL: p.Config.ACL}) // its own account is random
		p.Transport, p.Admin = c.Transport(), rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport(), Credentials: p.Config.Credentials})
		p.Config.Transport, p.Config.NameServers, p.Config.Topics = p.Transport, c.NameServerAddrs(), map[string]int{"T": 1}
		p.Start("b")
		key := p.CreateAccount("bob", "Pub")
		p.Stop("b")
		require.NoError(t, p.Admin.DeleteAccount(t.Context(), "bob"))
		assert.ErrorIs(t, p.Send(p.Start("b"), key), pocketmq.ErrAccessDenied)
	})
}

func TestOnlyPermittedChangesAreDeferred(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		p := rig.StartProcesses(t, over, withAccounts)
		user, owner := p.CreateAccount("user", "Pub"), p.CreateAccount("owner", "Create", "Get")
		require.NoError(t, p.Send(p.Brokers["b"], user))
		p.Stop("b")
		deletion := brokerlist.NewChange(&protocol.DeleteTopicRequest{Topic: "T"}, false)
		promotion := brokerlist.NewChange(&protocol.UpdateUserRequest{Name: "user", Admin: new(true)}, false)
		for _, c := range []brokerlist.Change{deletion, promotion} {
			data, err := json.Marshal(c)
			require.NoError(t, err)
			assert.ErrorIs(t, p.Call(p.Brokers["a"], owner, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: data}), pocketmq.ErrAccessDenied)
		}
		deletion.ID, promotion.ID = 1, 2
		unsigned, err := brokerlist.List{"b": {Changes: []brokerlist.Change{deletion}}, "b/0": {Changes: []brokerlist.Change{promotion}}}.Encode()
		require.NoError(t, err)
		conn, err := over.DialNameServer(t.Context(), protocol.Dial{Node: "probe", Addr: p.Servers[0].Addr()})
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), protocol.FromNameServerConn(conn), &protocol.MergeBrokerListRequest{List: unsigned})))
		asOwner := rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: p.Config.NameServers, Transport: over, Credentials: owner})
		require.NoError(t, asOwner.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Hour}))

		b := p.Start("b")
		assert.EqualValues(t, 1, p.Stored("b"))
		assert.ErrorIs(t, p.Call(b, user, &protocol.DeleteTopicRequest{Topic: "T"}), pocketmq.ErrAccessDenied)
		settings, err := p.Admin.TopicSettings(t.Context(), "T")
		require.NoError(t, err)
		assert.Equal(t, time.Hour, settings[1].Retention)
	})
}

func TestABrokerThatCannotCatchUpFailsChangesButNoCreation(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		conn, err := c.Transport().DialNameServer(ctx, protocol.Dial{Node: "old/0", Addr: c.NameServerAddrs()[0]})
		require.NoError(t, err)
		require.NoError(t, rig.ErrorOf(conn.RegisterBroker(ctx, &protocol.RegisterBrokerRequest{Cluster: "DefaultCluster", BrokerName: "old", Addr: "127.0.0.1:1"})))
		require.NoError(t, conn.Close())
		time.Sleep(time.Second)
		assert.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U"}))
		assert.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		assert.ErrorContains(t, c.Admin().DeleteTopic(ctx, "U"), "broker group old is stopped")
	})
}

func TestANewGroupInAnotherProcessTakesTheSettingsOfConsumerGroups(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		p := rig.StartProcesses(t, over, nil)
		want := pocketmq.GroupConfig{Name: "g", RetryQueues: 1, MaxReconsume: 3, Lite: pocketmq.LiteGroup{Parent: "T", Wildcard: true}}
		require.NoError(t, p.Admin.CreateGroup(t.Context(), want))
		p.Start("c")
		p.Stop("a")
		p.Stop("b")
		found, err := p.Admin.GroupConfigs(t.Context(), false)
		require.NoError(t, err)
		require.Len(t, found, 1)
		assert.Equal(t, []any{3, "T", true}, []any{found[0].MaxReconsume, found[0].Lite.Parent, found[0].Lite.Wildcard})
	})
}

func TestAnUpdateRestoresNoSettingFromAnOutdatedSlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		time.Sleep(time.Minute)
		c.Links().Cut("broker-a/0", "broker-a/1")
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{ReadQueues: new(2)}))
		require.NoError(t, c.Admin().UpdateGroup(ctx, "g", pocketmq.GroupUpdate{MaxReconsume: new(3)}))
		c.Links().Delay("*", "broker-a/0", 1500*time.Millisecond) // a query leaves the master after half of its time
		admin := adminWithin(t, c, 5*time.Second)
		_ = admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour}) // it may time out
		_ = admin.UpdateGroup(ctx, "g", pocketmq.GroupUpdate{FIFO: new(true)})
		c.Links().HealAll()
		time.Sleep(time.Minute)
		topics, err := admin.TopicSettings(ctx, "T")
		require.NoError(t, err)
		assert.Equal(t, 2, topics[0].ReadQueues)
		configs, err := admin.GroupConfigs(ctx, false)
		require.NoError(t, err)
		assert.Equal(t, 3, configs[0].MaxReconsume)
	})
}

func TestAnUpdateRestoresNoSettingFromAMasterThatHasYetToCatchUp(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}})
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{ReadQueues: new(2)}))
		require.NoError(t, c.Admin().UpdateGroup(ctx, "g", pocketmq.GroupUpdate{MaxReconsume: new(3)}))
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		assert.ErrorContains(t, c.Admin().UpdateGroup(ctx, "g", pocketmq.GroupUpdate{FIFO: new(true)}), "broker-a")

		var updates sync.WaitGroup
		updates.Go(func() { assert.NoError(t, c.Admin().UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Retention: time.Hour})) })
		updates.Go(func() { assert.NoError(t, c.Admin().UpdateGroup(ctx, "g", pocketmq.GroupUpdate{FIFO: new(true)})) })
		time.Sleep(500 * time.Millisecond)
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		updates.Wait()
		topics, err := c.Admin().TopicSettings(ctx, "T")
		require.NoError(t, err)
		assert.Equal(t, 2, topics[0].ReadQueues)
		configs, err := c.Admin().GroupConfigs(ctx, false)
		require.NoError(t, err)
		assert.Equal(t, 3, configs[0].MaxReconsume)
	})
}

func TestARepeatedCreationKeepsAStoppedGroupInTheOrder(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, p := t.Context(), rig.StartProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.Admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 2, Order: true}))
		p.Stop("a")
		for topic, want := range map[string]string{"U": "a:3;b:3", "new": "b:3"} {
			require.NoError(t, p.Admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 3, Order: true}))
			route, err := p.Admin.Route(ctx, topic)
			require.NoError(t, err)
			assert.Equal(t, want, route.OrderConf)
		}
		p.Start("a")
		settings, err := p.Admin.TopicSettings(ctx, "U")
		require.NoError(t, err)
		require.Len(t, settings, 2)
		assert.Equal(t, []int{3, 3}, []int{settings[0].WriteQueues, settings[1].WriteQueues})
	})
}
