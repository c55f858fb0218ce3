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
)

// processes is a cluster whose servers share only a transport. Its brokers have the topic T.
type processes struct {
	t       *testing.T
	over    pocketmq.Transport
	dir     string
	config  pocketmq.BrokerConfig
	names   pocketmq.NameServerConfig
	servers []*pocketmq.NameServer
	brokers map[string]*pocketmq.Broker
	admin   *pocketmq.Admin
}

// startProcesses starts one name server and the broker groups a and b, unless change adds servers.
func startProcesses(t *testing.T, over pocketmq.Transport, change func(*processes)) *processes {
	p := &processes{t: t, over: over, dir: t.TempDir(), servers: make([]*pocketmq.NameServer, 1), brokers: make(map[string]*pocketmq.Broker)}
	p.config = pocketmq.BrokerConfig{Transport: over, Topics: map[string]int{"T": 1}, MinFreeBytes: -1}
	p.names = (pocketmq.NameServerConfig{Transport: over, Dir: p.dir})
	if change != nil {
		change(p)
	}
	for i := range p.servers {
		p.startNameServer(i)
		p.config.NameServers = append(p.config.NameServers, p.servers[i].Addr())
	}
	p.start("a")
	p.start("b")
	p.admin = startAdmin(t, pocketmq.AdminConfig{NameServers: p.config.NameServers, Transport: over, Credentials: p.config.Credentials})
	return p
}

// startNameServer also restarts one.
func (p *processes) startNameServer(i int) {
	cfg := p.names
	cfg.Name = "ns-" + string(rune('0'+i))
	if cfg.Dir != "" {
		cfg.Dir = filepath.Join(cfg.Dir, cfg.Name)
	}
	if old := p.servers[i]; old != nil {
		cfg.Addr = old.Addr()
		require.NoError(p.t, old.Close())
	}
	s, err := pocketmq.NewNameServer(cfg)
	require.NoError(p.t, err)
	require.NoError(p.t, s.Start(p.t.Context()))
	p.t.Cleanup(func() { assert.NoError(p.t, s.Close()) })
	p.servers[i] = s
}

func (p *processes) start(name string) *pocketmq.Broker { return p.startMember(name, 0) }

func (p *processes) startMember(name string, id int64) *pocketmq.Broker {
	cfg := p.config
	cfg.Name, cfg.ID, cfg.Dir = name, id, filepath.Join(p.dir, name+string(rune('0'+id)))
	b, err := pocketmq.NewBroker(cfg)
	require.NoError(p.t, err)
	require.NoError(p.t, b.Start(p.t.Context()))
	p.t.Cleanup(func() { assert.NoError(p.t, b.Close()) })
	if id == 0 {
		p.brokers[name] = b
	}
	return b
}

func (p *processes) stop(name string) {
	require.NoError(p.t, p.brokers[name].Close())
	time.Sleep(time.Second)
}

func (p *processes) call(b *pocketmq.Broker, key acl.Credentials, q protocol.Request) error {
	return callAs(p.t, p.over, b, key, q)
}

func (p *processes) send(b *pocketmq.Broker, key acl.Credentials) error {
	return p.call(b, key, &protocol.SendMessageRequest{ProducerGroup: "p", Topic: "T", Body: make([]byte, 1000), BornTime: time.Now()})
}

func (p *processes) stored(name string) int64 {
	stats, err := p.admin.TopicStats(p.t.Context(), "T") // another group may be stopped
	s, ok := stats[queue("T", name, 0)]
	require.True(p.t, ok, "%s has the topic: %v", name, err)
	return s.MaxOffset - s.MinOffset
}

// withAccounts gives the brokers access control, and leaves the name servers open.
func withAccounts(p *processes) {
	p.config.Credentials = acl.NewCredentials("root", "root-secret")
	p.config.ACL = &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: p.config.Credentials.SecretKey, Admin: true}}}
}

func (p *processes) createAccount(name string, actions ...string) acl.Credentials {
	key := acl.NewCredentials(name, name+"-secret")
	require.NoError(p.t, p.admin.CreateAccount(p.t.Context(), pocketmq.AccountConfig{Name: name, SecretKey: key.SecretKey}))
	require.NoError(p.t, p.admin.SetPermissions(p.t.Context(), name, pocketmq.Permission{Resource: "Topic:T", Actions: actions}))
	return key
}

func TestAStoppedGroupTakesARetentionBeforeItDeletes(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*processes){
		"at once":                    func(*processes) {},
		"the name server restarts":   func(p *processes) { p.stop("a"); p.startNameServer(0) },
		"it forgets, and a tells it": func(p *processes) { p.names.Dir = ""; p.startNameServer(0); time.Sleep(2 * time.Second); p.stop("a") },
		"it is down at the start": func(p *processes) {
			require.NoError(p.t, p.servers[0].Close())
			p.start("b")
			time.Sleep(pastRetention)
			p.stop("b")
			p.startNameServer(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				p := startProcesses(t, over, func(p *processes) { p.config.Retention, p.config.CommitLogFileSize = shortRetention, smallFile })
				for range 20 {
					require.NoError(t, p.send(p.brokers["b"], acl.Credentials{}))
				}
				p.stop("b")
				require.NoError(t, p.admin.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: -1}))
				time.Sleep(pastRetention)
				meanwhile(p)
				p.start("b")
				time.Sleep(2 * pastRetention)
				assert.EqualValues(t, 20, p.stored("b"))
			})
		})
	}
}

func TestAnOutdatedNameServerRepeatsNoDeletion(t *testing.T) {
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		p := startProcesses(t, over, func(p *processes) { p.servers = make([]*pocketmq.NameServer, 2) })
		require.NoError(t, p.send(p.brokers["b"], acl.Credentials{}))
		p.stop("b")
		require.NoError(t, p.admin.DeleteTopic(t.Context(), "T"))
		require.NoError(t, p.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		p.stop("a")
		require.NoError(t, p.servers[1].Close())
		p.start("b")
		assert.Zero(t, p.stored("b"))
		require.NoError(t, p.send(p.brokers["b"], acl.Credentials{}))
		p.stop("b")
		require.NoError(t, p.servers[0].Close())
		p.startNameServer(1)
		p.start("b")
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, p.stored("b"))
	})
}

func TestADeletedTopicDoesNotReturnWithAStoppedGroup(t *testing.T) {
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Transport: over})
		admin := startAdmin(t, pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: over, Namespace: "shop", Preconditions: true})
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
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		p := startProcesses(t, over, func(p *processes) { p.config.CompactedTopics = map[string]int{"keyed": 1} })
		require.NoError(t, p.admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		assert.ErrorIs(t, p.admin.RemoveBroker(ctx, "b"), pocketmq.ErrIllegalOperation)
		assert.ErrorIs(t, p.admin.RemoveBroker(ctx, "c"), pocketmq.ErrNotFound)
		require.NoError(t, p.servers[0].Close()) // it does not see b leave
		p.stop("b")
		p.startNameServer(0)
		time.Sleep(time.Minute)
		calls := map[string]func() error{
			"reset":         func() error { return p.admin.SkipBacklog(ctx, "g", "T") },
			"order":         func() error { return p.admin.UpdateTopic(ctx, "T", pocketmq.TopicUpdate{Order: new(true)}) },
			"clone":         func() error { return p.admin.CloneOffsets(ctx, "g", "h", "") },
			"statistics":    func() error { return second(p.admin.TopicStats(ctx, "T")) },
			"subscriptions": func() error { return second(p.admin.Subscriptions(ctx, "")) },
			"backup": func() error {
				_, _, err := p.admin.Backup(ctx, t.TempDir(), pocketmq.BackupOptions{})
				return err
			},
			"table": func() error {
				table, err := pocketmq.NewTable(pocketmq.TableConfig{Topic: "keyed", NameServers: p.config.NameServers, Transport: over})
				require.NoError(t, err)
				defer table.Close()
				return table.Start(ctx)
			},
		}
		for name, call := range calls {
			assert.Regexp(t, `\bb\b`, fmt.Sprint(call()), name)
		}
		require.NoError(t, p.admin.RemoveBroker(ctx, "b"))
		require.NoError(t, p.admin.RemoveBroker(ctx, "b"), "again")
		p.startNameServer(0) // a still has the older list
		time.Sleep(time.Minute)
		for name, call := range calls {
			assert.NoError(t, call(), name)
		}
		p.start("b")
		p.stop("b")
		stopped, err := p.admin.StoppedBrokers(ctx)
		require.NoError(t, err)
		assert.Equal(t, []string{"b"}, stopped, "it has joined again")
	})
}

func TestAGroupLeavesAClusterWithItsDirectory(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Groups: groups("a", "b"), Dir: t.TempDir()}
		stop(t, run(t, cfg))
		cfg.Groups = groups("a")
		for _, want := range [][]string{{"b"}, nil} {
			c := run(t, cfg)
			stopped, err := c.Admin().StoppedBrokers(t.Context())
			require.NoError(t, err)
			assert.Equal(t, want, stopped)
			stop(t, c)
			require.NoError(t, os.RemoveAll(filepath.Join(cfg.Dir, "b-0")))
		}
	})
}

func TestARestartedBrokerCopiesNoSubscriptionThatAStoppedGroupHasYetToDelete(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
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
	bubble(t, func(t *testing.T) {
		p := startProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.admin.CreateSubscription(t.Context(), "g", "T"))
		p.stop("b")
		require.NoError(t, p.admin.DeleteSubscription(t.Context(), "g", "T"))
		time.Sleep(time.Second)
		require.NoError(t, p.call(p.brokers["a"], acl.Credentials{}, &protocol.UpdateSubscriptionRequest{Group: "g", Topic: "T", State: protocol.SubscriptionActive}))
		time.Sleep(time.Second)
		p.start("b")
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []pocketmq.Subscription{{Group: "g", Topic: "T"}}, subscriptionsOf(t, p.admin, ""))
	})
}

func TestRevocationsReachStoppedProcesses(t *testing.T) {
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx, p := t.Context(), startProcesses(t, over, withAccounts)
		slave := p.startMember("a", 1)
		deleted, denied, rekeyed, kept := p.createAccount("deleted", "Pub"), p.createAccount("denied", "Pub"), p.createAccount("rekeyed", "Pub"), p.createAccount("kept", "Pub")
		require.NoError(t, slave.Close())
		p.stop("b")
		require.NoError(t, p.admin.DeleteAccount(ctx, "deleted"))
		require.NoError(t, p.call(p.brokers["a"], p.config.Credentials, &protocol.DeleteACLRequest{Subject: "User:denied"}), "as mqadmin does")
		update := pocketmq.AccountUpdate{SecretKey: acl.NewSecret("next-secret")}
		assert.ErrorContains(t, p.admin.UpdateAccount(ctx, "rekeyed", update), "broker group b is stopped")
		assert.ErrorContains(t, p.admin.CreateAccount(ctx, pocketmq.AccountConfig{Name: "late", SecretKey: update.SecretKey}), "broker group b is stopped")
		list, err := os.ReadFile(filepath.Join(p.dir, "ns-0", "brokerGroups.json"))
		require.NoError(t, err)
		assert.NotContains(t, string(list), "-secret")

		p.stop("a")
		p.startNameServer(0)
		for _, b := range []*pocketmq.Broker{p.start("b"), p.startMember("a", 1)} {
			describe := &protocol.GetMaxOffsetRequest{Topic: "T"}
			for _, key := range []acl.Credentials{deleted, denied, rekeyed} {
				assert.ErrorIs(t, p.call(b, key, describe), pocketmq.ErrAccessDenied, "%s at %s", key.AccessKey, b.Name())
			}
			assert.NoError(t, p.call(b, kept, describe))
		}
		p.start("a")
		time.Sleep(5 * time.Second)
		require.NoError(t, p.admin.UpdateAccount(ctx, "rekeyed", update))
		assert.NoError(t, p.send(p.brokers["b"], acl.NewCredentials("rekeyed", "next-secret")))
	})
}

func TestAClusterRevokesAnAccountAtAStoppedBrokerOutsideIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := &processes{t: t, dir: t.TempDir(), brokers: make(map[string]*pocketmq.Broker)}
		withAccounts(p)
		c := run(t, pocketmq.ClusterConfig{ACL: p.config.ACL}) // its own account is random
		p.over, p.admin = c.Transport(), startAdmin(t, pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport(), Credentials: p.config.Credentials})
		p.config.Transport, p.config.NameServers, p.config.Topics = p.over, c.NameServerAddrs(), map[string]int{"T": 1}
		p.start("b")
		key := p.createAccount("bob", "Pub")
		p.stop("b")
		require.NoError(t, p.admin.DeleteAccount(t.Context(), "bob"))
		assert.ErrorIs(t, p.send(p.start("b"), key), pocketmq.ErrAccessDenied)
	})
}

func TestOnlyPermittedChangesAreDeferred(t *testing.T) {
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		p := startProcesses(t, over, withAccounts)
		user, owner := p.createAccount("user", "Pub"), p.createAccount("owner", "Create", "Get")
		require.NoError(t, p.send(p.brokers["b"], user))
		p.stop("b")
		deletion := brokerlist.NewChange(&protocol.DeleteTopicRequest{Topic: "T"}, false)
		promotion := brokerlist.NewChange(&protocol.UpdateUserRequest{Name: "user", Admin: new(true)}, false)
		for _, c := range []brokerlist.Change{deletion, promotion} {
			data, err := json.Marshal(c)
			require.NoError(t, err)
			assert.ErrorIs(t, p.call(p.brokers["a"], owner, &protocol.DeferChangeRequest{BrokerNames: []string{"b"}, Change: data}), pocketmq.ErrAccessDenied)
		}
		deletion.ID, promotion.ID = 1, 2
		unsigned, err := brokerlist.List{"b": {Changes: []brokerlist.Change{deletion}}, "b/0": {Changes: []brokerlist.Change{promotion}}}.Encode()
		require.NoError(t, err)
		conn, err := over.DialNameServer(t.Context(), protocol.Dial{Node: "probe", Addr: p.servers[0].Addr()})
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, second(protocol.Call(t.Context(), protocol.FromNameServerConn(conn), &protocol.MergeBrokerListRequest{List: unsigned})))
		asOwner := startAdmin(t, pocketmq.AdminConfig{NameServers: p.config.NameServers, Transport: over, Credentials: owner})
		require.NoError(t, asOwner.UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{Retention: time.Hour}))

		b := p.start("b")
		assert.EqualValues(t, 1, p.stored("b"))
		assert.ErrorIs(t, p.call(b, user, &protocol.DeleteTopicRequest{Topic: "T"}), pocketmq.ErrAccessDenied)
		settings, err := p.admin.TopicSettings(t.Context(), "T")
		require.NoError(t, err)
		assert.Equal(t, time.Hour, settings[1].Retention)
	})
}

func TestABrokerThatCannotCatchUpFailsChangesButNoCreation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		conn, err := c.Transport().DialNameServer(ctx, protocol.Dial{Node: "old/0", Addr: c.NameServerAddrs()[0]})
		require.NoError(t, err)
		require.NoError(t, second(conn.RegisterBroker(ctx, &protocol.RegisterBrokerRequest{Cluster: "DefaultCluster", BrokerName: "old", Addr: "127.0.0.1:1"})))
		require.NoError(t, conn.Close())
		time.Sleep(time.Second)
		assert.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "U"}))
		assert.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		assert.ErrorContains(t, c.Admin().DeleteTopic(ctx, "U"), "broker group old is stopped")
	})
}

func TestANewGroupInAnotherProcessTakesTheSettingsOfConsumerGroups(t *testing.T) {
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		p := startProcesses(t, over, nil)
		want := pocketmq.GroupConfig{Name: "g", RetryQueues: 1, MaxReconsume: 3, Lite: pocketmq.LiteGroup{Parent: "T", Wildcard: true}}
		require.NoError(t, p.admin.CreateGroup(t.Context(), want))
		p.start("c")
		p.stop("a")
		p.stop("b")
		found, err := p.admin.GroupConfigs(t.Context(), false)
		require.NoError(t, err)
		require.Len(t, found, 1)
		assert.Equal(t, []any{3, "T", true}, []any{found[0].MaxReconsume, found[0].Lite.Parent, found[0].Lite.Wildcard})
	})
}

func TestAnUpdateRestoresNoSettingFromAnOutdatedSlave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), run(t, pocketmq.ClusterConfig{Groups: pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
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
	bubble(t, func(t *testing.T) {
		ctx, c := t.Context(), run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}})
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
	bubble(t, func(t *testing.T) {
		ctx, p := t.Context(), startProcesses(t, pocketmq.InMemory(), nil)
		require.NoError(t, p.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "U", ReadQueues: 2, Order: true}))
		p.stop("a")
		for topic, want := range map[string]string{"U": "a:3;b:3", "new": "b:3"} {
			require.NoError(t, p.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 3, Order: true}))
			route, err := p.admin.Route(ctx, topic)
			require.NoError(t, err)
			assert.Equal(t, want, route.OrderConf)
		}
		p.start("a")
		settings, err := p.admin.TopicSettings(ctx, "U")
		require.NoError(t, err)
		require.Len(t, settings, 2)
		assert.Equal(t, []int{3, 3}, []int{settings[0].WriteQueues, settings[1].WriteQueues})
	})
}
