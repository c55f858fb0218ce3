package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func allowing(resource string, actions ...string) pocketmq.Permission {
	return pocketmq.Permission{Resource: resource, Actions: actions}
}

// createBob creates a runtime account that may use the topic orders and the group billing.
func createBob(t *testing.T, a *pocketmq.Admin) acl.Credentials {
	require.NoError(t, a.CreateAccount(t.Context(), pocketmq.AccountConfig{Name: "bob", SecretKey: rig.KeyOf("bob").SecretKey}))
	require.NoError(t, a.SetPermissions(t.Context(), "bob", allowing("Topic:orders", "Pub", "Sub"), allowing("Group:billing", "Sub")))
	return rig.KeyOf("bob")
}

func TestAccountRevocationEndsLongPollsMembershipAndLocks(t *testing.T) {
	for name, revocation := range map[string]protocol.Request{
		"disabled":   &protocol.UpdateUserRequest{Name: "bob", Disabled: new(true)},
		"new secret": &protocol.UpdateUserRequest{Name: "bob", Secret: acl.NewSecret("new")},
		"deleted":    &protocol.DeleteUserRequest{Name: "bob"},
		"no group":   &protocol.DeleteACLRequest{Subject: "User:bob", Resource: "Group:billing"},
		"no topic":   &protocol.UpdateACLRequest{Subject: "User:bob", Entries: []protocol.ACLEntry{{Resource: "Topic:orders", Actions: []string{"Sub"}}}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c, ctx := shop(t, over, groups("broker-a", "broker-b")...), t.Context()
				bob, reader := sessionAs(t, c, createBob(t, c.Admin())), sessionAs(t, c, rig.KeyOf("reader"))
				locks := func(conn protocol.Conn, client string) bool {
					resp, err := protocol.Call(ctx, conn, &protocol.LockQueuesRequest{Group: "billing", ClientID: client, Queues: []message.Queue{rig.Queue("orders", "broker-a", 0)}})
					require.NoError(t, err)
					return len(resp.Locked) == 1
				}
				members := func() int {
					synctest.Wait()
					g, _ := c.Broker("broker-a", 0).Group("billing")
					return len(g.Members)
				}
				_, err := bob.Handle(ctx, &protocol.HeartbeatRequest{ClientID: "bob", Consumers: []protocol.ConsumerData{
					{Group: "billing", Subscriptions: []protocol.Subscription{protocol.SubscriptionOf("orders", "*", nil, nil, 1)}},
				}})
				require.NoError(t, err)
				require.True(t, locks(bob, "bob"))
				polls := []protocol.Request{
					&protocol.PullMessageRequest{Group: "billing", Topic: "orders", MaxMessages: 1, HasExpression: true, Expression: "*", Suspend: 20 * time.Second},
					&protocol.PopMessageRequest{Group: "billing", Topic: "orders", MaxMessages: 1, Invisible: time.Minute, Poll: 20 * time.Second},
					&protocol.NotificationRequest{Group: "billing", Topic: "orders", Poll: 20 * time.Second},
				}
				ended := make(chan error, len(polls))
				for _, q := range polls {
					go func() { _, err := bob.Handle(ctx, q); ended <- err }()
				}
				time.Sleep(time.Second)
				require.NoError(t, c.Admin().SetPermissions(ctx, "bob", allowing("Topic:other", "Pub")))
				require.Equal(t, []any{1, 0, false}, []any{members(), len(ended), locks(reader, "reader")}, "another change takes nothing away")

				start := time.Now()
				require.NoError(t, rig.CallAs(t, over, c.Broker("broker-b", 0), rig.KeyOf("root"), revocation))
				for range polls {
					assert.ErrorIs(t, <-ended, pocketmq.ErrAccessDenied)
				}
				assert.Zero(t, members())
				assert.True(t, locks(reader, "reader"))
				assert.Zero(t, time.Since(start))
			})
		})
	}
}

func TestAccountRevocationEndsLiteSubscriptions(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := shop(t, over), t.Context()
		for client, key := range map[string]acl.Credentials{"bob": createBob(t, c.Admin()), "reader": rig.KeyOf("reader")} {
			_, err := sessionAs(t, c, key).Handle(ctx, &protocol.SyncLiteRequest{Group: "billing", Topic: "orders", ClientID: client, Add: map[string]int64{"a": 1}, Replace: true})
			require.NoError(t, err)
		}
		require.NoError(t, c.Admin().DeleteAccount(ctx, "bob"))
		synctest.Wait()
		info, err := protocol.Call(ctx, sessionAs(t, c, rig.KeyOf("root")), &protocol.GetLiteTopicInfoRequest{Topic: "orders", Name: "a"})
		require.NoError(t, err)
		require.Len(t, info.Subscribers, 1)
		assert.Equal(t, "reader", info.Subscribers[0].ClientID)
	})
}

func TestAccountRevocationLosesNoMessage(t *testing.T) {
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"push": {}, "orderly": {Orderly: true}, "pop": {Pop: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, ctx := shop(t, nil), t.Context()
				setDisabled := func(disabled bool) {
					require.NoError(t, c.Admin().UpdateAccount(ctx, "bob", pocketmq.AccountUpdate{Disabled: &disabled}))
				}
				var atBob, atReader rig.Inbox
				revoked := make(chan struct{})
				cfg.Group, cfg.Subscriptions, cfg.From, cfg.Credentials = "billing", rig.All("orders"), pocketmq.FromFirstOffset, createBob(t, c.Admin())
				var repaired atomic.Bool
				cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					atBob.Put("", msgs)
					<-revoked
					if repaired.Load() {
						return nil
					}
					return errors.New("failed")
				}
				rig.Consumer(t, c, cfg)
				mqtest.Publish(t, c, rig.Text("orders", "in flight"))
				time.Sleep(5 * time.Second)
				require.Equal(t, []string{"in flight"}, atBob.Bodies())
				setDisabled(true)
				close(revoked)
				mqtest.Publish(t, c, rig.Text("orders", "later"))
				cfg.Credentials, cfg.Handler = rig.KeyOf("reader"), atReader.Handler("")
				reader := rig.Consumer(t, c, cfg)
				time.Sleep(5 * time.Second)
				assert.Contains(t, atReader.Bodies(), "later")
				time.Sleep(2 * time.Minute)
				assert.ElementsMatch(t, []string{"in flight", "later"}, atReader.Bodies())
				assert.NotContains(t, atBob.Bodies(), "later")

				require.NoError(t, reader.Close())
				repaired.Store(true)
				setDisabled(false)
				mqtest.Publish(t, c, rig.Text("orders", "again"))
				time.Sleep(time.Minute)
				assert.Contains(t, atBob.Bodies(), "again")
			})
		})
	}
}

func TestAccountThatLosesOneTopicGivesUpAllQueues(t *testing.T) {
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"push": {}, "assigned": {BrokerAssignment: true}, "orderly": {Orderly: true}, "pop": {Pop: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, ctx := shop(t, nil), t.Context()
				var atBob, atRoot rig.Inbox
				cfg.Group, cfg.Subscriptions, cfg.Credentials, cfg.Handler = "billing", rig.All("orders", "second"), createBob(t, c.Admin()), atBob.Handler("")
				require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "second"}))
				require.NoError(t, c.Admin().SetPermissions(ctx, "bob", allowing("Topic:second", "Sub")))
				rig.Consumer(t, c, cfg)
				time.Sleep(3 * time.Second)
				require.NoError(t, c.Admin().DeletePermissions(ctx, "bob", "Topic:second", false))
				cfg.Credentials, cfg.Handler = rig.KeyOf("root"), atRoot.Handler("")
				other := rig.Consumer(t, c, cfg)
				time.Sleep(2 * time.Second)
				mqtest.Publish(t, c, rig.Text("orders", "revoked"))
				time.Sleep(time.Minute)
				assert.Equal(t, []string{"revoked"}, atRoot.Bodies())

				require.NoError(t, other.Close())
				mqtest.Publish(t, c, rig.Text("orders", "1"), rig.Text("second", "2"))
				require.NoError(t, c.Admin().SetPermissions(ctx, "bob", allowing("Topic:second", "Sub")))
				time.Sleep(time.Minute)
				assert.ElementsMatch(t, []string{"1", "2"}, atBob.Bodies())
			})
		})
	}
}

func TestAccountDenialOfANewFilterKeepsTheSubscription(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, ctx := shop(t, nil), t.Context()
		var got rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Credentials: createBob(t, c.Admin()), Handler: got.Handler("")})
		require.NoError(t, c.Admin().DeletePermissions(ctx, "bob", "Topic:orders", false))
		assert.ErrorIs(t, co.Subscribe(ctx, "orders", pocketmq.Tags("other")), pocketmq.ErrAccessDenied)
		mqtest.Publish(t, c, rig.Text("orders", "x"))
		require.NoError(t, c.Admin().SetPermissions(ctx, "bob", allowing("Topic:orders", "Sub")))
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"x"}, got.Bodies())
	})
}

func TestAccountDeniedFilterSkipsNoBroadcastMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, ctx := shop(t, nil), t.Context()
		bob := createBob(t, c.Admin())
		require.NoError(t, c.Admin().SetPermissions(ctx, "bob", allowing("Topic:salaries", "Sub")))
		co, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "billing", Model: pocketmq.Broadcasting, Subscriptions: rig.All("orders", "salaries"), Credentials: bob})
		require.NoError(t, err)
		for range 20 {
			require.NoError(t, c.Admin().DeletePermissions(ctx, "bob", "Topic:salaries", false))
			synctest.Wait()
			assert.ErrorIs(t, co.Subscribe(ctx, "orders", pocketmq.Tags("other")), pocketmq.ErrAccessDenied)
			mqtest.Publish(t, c, rig.Text("orders", "x"))
			synctest.Wait()
			require.NoError(t, c.Admin().SetPermissions(ctx, "bob", allowing("Topic:salaries", "Sub")))
			time.Sleep(40 * time.Second)
			within, cancel := context.WithTimeout(ctx, time.Second)
			got, err := co.Poll(within)
			cancel()
			require.NoError(t, err)
			assert.Len(t, got, 1)
		}
	})
}

// A broker hands out a reset once, so a denial must not replace that response.
func TestAccountRevocationLosesNoReset(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, ctx := shop(t, nil), t.Context()
		bob := sessionAs(t, c, createBob(t, c.Admin()))
		_, err := sessionAs(t, c, rig.KeyOf("reader")).Handle(ctx, &protocol.HeartbeatRequest{ClientID: "reader", Consumers: []protocol.ConsumerData{{Group: "billing"}}})
		require.NoError(t, err)
		pull := func() (moved bool) {
			resp, err := protocol.Call(ctx, bob, &protocol.PullMessageRequest{Group: "billing", Topic: "orders", MaxMessages: 1, HasExpression: true, Expression: "*", Suspend: time.Second})
			return err == nil && resp.Code == protocol.PullOffsetMoved
		}
		for range 200 {
			moved := make(chan bool, 1)
			go func() { moved <- pull() }()
			synctest.Wait()
			_, err := c.Admin().ResetOffsets(ctx, "billing", "orders", time.Time{})
			require.NoError(t, err)
			for _, disabled := range []bool{true, false} {
				require.NoError(t, c.Admin().UpdateAccount(ctx, "bob", pocketmq.AccountUpdate{Disabled: &disabled}))
			}
			require.True(t, <-moved || pull())
		}
	})
}

func TestAccountRevocationStopsTransactionChecks(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := shop(t, over), t.Context()
		var checks atomic.Int32
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: createBob(t, c.Admin()), Group: "tx",
			CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				checks.Add(1)
				return pocketmq.TransactionCommit, nil
			}})
		_, err := p.SendInTransaction(ctx, rig.Text("orders", "x"), func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
		require.NoError(t, err)
		require.NoError(t, c.Admin().DeletePermissions(ctx, "bob", "", false))
		time.Sleep(20 * time.Minute) // more than all checks take
		assert.Zero(t, checks.Load())
		require.NoError(t, c.Admin().SetPermissions(ctx, "bob", allowing("*", "Pub")))
		time.Sleep(2 * time.Minute)
		assert.Len(t, mqtest.Messages(t, c, "orders"), 1)
	})
}

func TestAccountChangesMayGoToEveryBrokerInTurn(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, ACL: new(acl.Config), Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}, {Name: "broker-b"}}})
		brokers := slices.Collect(c.Brokers())
		everywhere := func(key acl.Credentials, q protocol.Request, refusal string) {
			t.Helper()
			for _, b := range brokers {
				if err := rig.CallAs(t, over, b, key, q); refusal == "" {
					assert.NoError(t, err)
				} else {
					assert.ErrorContains(t, err, refusal)
				}
			}
		}
		ann, rotated := rig.KeyOf("ann"), acl.NewCredentials("ann", "new")
		create := &protocol.CreateUserRequest{User: protocol.User{Name: "ann", Admin: true}, Secret: ann.SecretKey}
		everywhere(c.Credentials(), create, "")
		everywhere(c.Credentials(), create, "already exists")
		createBob(t, c.Admin())
		everywhere(ann, &protocol.DeleteACLRequest{Subject: "User:bob"}, "")
		everywhere(ann, &protocol.DeleteACLRequest{Subject: "User:bob"}, "no permissions")

		rotate := &protocol.UpdateUserRequest{Name: "ann", Secret: rotated.SecretKey}
		require.NoError(t, rig.CallAs(t, over, brokers[0], ann, rotate))
		everywhere(ann, &protocol.UpdateUserRequest{Name: "ann", Secret: ann.SecretKey}, protocol.RemarkAccessDenied)
		everywhere(ann, &protocol.ListUsersRequest{}, protocol.RemarkAccessDenied)
		everywhere(acl.NewCredentials("ann", "guess"), rotate, protocol.RemarkAccessDenied)
		assert.NoError(t, rig.CallAs(t, over, brokers[1], ann, rotate), "the former secret only completes its own change")
		time.Sleep(time.Minute)
		everywhere(ann, rotate, protocol.RemarkAccessDenied)

		everywhere(rotated, &protocol.DeleteUserRequest{Name: "ann"}, "last admin")
		everywhere(rotated, &protocol.UpdateUserRequest{Name: "ann", Admin: new(false)}, "last admin")
		everywhere(rotated, &protocol.UpdateUserRequest{Name: "ann", Disabled: new(true)}, "last admin")
		everywhere(rotated, &protocol.DeleteUserRequest{Name: c.Credentials().AccessKey}, "read-only")
		everywhere(rotated, &protocol.UpdateUserRequest{Name: "bob", Admin: new(true)}, "")
		everywhere(rotated, &protocol.DeleteUserRequest{Name: "ann"}, "")
	})
}

func TestAccountSecretsAreOnlyInTheirFile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		root, ctx := t.TempDir(), t.Context()
		var log rig.LockedBuffer
		cfg := pocketmq.ClusterConfig{Dir: filepath.Join(root, "data"), ACL: shopACL(), Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}},
			Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))}
		send := func(c *pocketmq.Cluster) error {
			_, err := rig.Producer(t, c, pocketmq.ProducerConfig{Credentials: rig.KeyOf("bob")}).Send(ctx, rig.Text("orders", "x"))
			return err
		}
		c, file := rig.Run(t, cfg), filepath.Join(cfg.Dir, "accounts.json")
		createBob(t, c.Admin())
		require.NoError(t, send(c))
		cfg.Dir = filepath.Join(root, "backup")
		require.NoError(t, c.Backup(ctx, cfg.Dir))
		rig.Stop(t, c)
		assert.Contains(t, log.String(), "account=bob")
		assert.NotContains(t, log.String(), "s3cr3t")
		require.NoError(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err != nil || info.IsDir() {
				return err
			}
			data, err := os.ReadFile(path)
			if path != file {
				assert.NotContains(t, string(data), "s3cr3t", path)
			} else if runtime.GOOS != "windows" {
				assert.Equal(t, fs.FileMode(0o600), info.Mode())
			}
			return err
		}))

		c = rig.Run(t, cfg)
		assert.ErrorIs(t, send(c), pocketmq.ErrAccessDenied)
		rig.Stop(t, c)
		require.NoError(t, os.Rename(file, filepath.Join(cfg.Dir, "accounts.json")))
		assert.NoError(t, send(rig.Run(t, cfg)))
	})
}

func TestAccountsReachPausedAndAddedBrokersUntilAReset(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, ctx, q := shop(t, nil, groups("broker-a", "broker-b")...), t.Context(), &protocol.GetMaxOffsetRequest{Topic: "orders"}
		require.NoError(t, c.Pause("broker-a", 0))
		bob := createBob(t, c.Admin())
		list, err := c.Admin().Accounts(ctx)
		assert.ErrorIs(t, err, pocketmq.ErrTimeout)
		assert.Equal(t, []string{c.Broker("broker-b", 0).Addr()}, list[0].OnlyAt)
		require.NoError(t, c.Resume("broker-a", 0))
		require.NoError(t, c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "broker-c"}))
		for b := range c.Brokers() {
			assert.NoError(t, rig.CallAs(t, c.Transport(), b, bob, q))
		}
		require.NoError(t, c.Reset(ctx))
		assert.ErrorIs(t, rig.CallAs(t, c.Transport(), c.Broker("broker-a", 0), bob, q), pocketmq.ErrAccessDenied)
		assert.NoError(t, rig.CallAs(t, c.Transport(), c.Broker("broker-a", 0), createBob(t, c.Admin()), q))
	})
}

func TestAccountsOfSeparateServers(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		start := func(s interface {
			Start(context.Context) error
			Close() error
		}, err error) {
			require.NoError(t, err)
			require.NoError(t, s.Start(ctx))
			t.Cleanup(func() { assert.NoError(t, s.Close()) })
		}
		ns, err := pocketmq.NewNameServer(pocketmq.NameServerConfig{Transport: over, ACL: shopACL()})
		start(ns, err)
		names, root := []string{ns.Addr()}, t.TempDir()
		broker := func(name string) *pocketmq.Broker {
			b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Name: name, Dir: filepath.Join(root, name), NameServers: names, Transport: over, ACL: shopACL(), MinFreeBytes: -1})
			start(b, err)
			return b
		}
		a, b := broker("a"), broker("b")
		admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: names, Transport: over, Credentials: rig.KeyOf("root")})
		start(admin, err)
		bob, q := createBob(t, admin), &protocol.GetBrokerConfigRequest{}
		require.NoError(t, a.Close())
		assert.NoError(t, rig.CallAs(t, over, broker("a"), bob, q))
		assert.NoError(t, rig.CallAs(t, over, b, bob, q))

		var got rig.Inbox // the name server does not know bob, and the topic does not exist yet
		start(pocketmq.NewConsumer(pocketmq.ConsumerConfig{NameServers: names, Transport: over, Credentials: bob,
			Group: "billing", Subscriptions: rig.All("orders"), From: pocketmq.FromFirstOffset, Handler: got.Handler("")}))
		p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{Group: "shop", NameServers: names, Transport: over, Credentials: bob})
		start(p, err)
		_, err = p.Send(ctx, rig.Text("orders", "x"))
		require.NoError(t, err)
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"x"}, got.Bodies())

		late := broker("c")
		assert.ErrorIs(t, rig.CallAs(t, over, late, bob, q), pocketmq.ErrAccessDenied)
		err = admin.CreateAccount(ctx, pocketmq.AccountConfig{Name: "bob", SecretKey: bob.SecretKey})
		assert.ErrorIs(t, err, pocketmq.ErrExists)
		assert.ErrorContains(t, err, "applied at "+late.Addr())
		assert.NoError(t, rig.CallAs(t, over, late, bob, q), "a repeated change reaches it")

		list, err := admin.Accounts(ctx)
		require.NoError(t, err)
		list = slices.DeleteFunc(list, func(a pocketmq.AccountStatus) bool { return a.OnlyAt == nil })
		require.Len(t, list, 2, "the late broker lacks the permissions")
		assert.Contains(t, list[0].OnlyAt, b.Addr())
		assert.Equal(t, pocketmq.AccountStatus{Name: "bob", OnlyAt: []string{late.Addr()}}, list[1])
	})
}

func TestADenialDoesNotDiscardASeek(t *testing.T) {
	for _, manual := range []bool{false, true} {
		for _, replaced := range []bool{false, true} {
			t.Run(fmt.Sprintf("manual=%v,replaced=%v", manual, replaced), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					c, ctx := shop(t, nil), t.Context()
					for i := range 20 {
						mqtest.Publish(t, c, rig.Text("orders", "%d", i))
					}
					cfg := pocketmq.PullConsumerConfig{
						Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}}, ManualCommit: manual, Credentials: createBob(t, c.Admin()), InstanceName: "b",
					}
					co := puller(t, c, cfg)
					for n := 0; n < 20; {
						msgs, err := co.Poll(ctx)
						require.NoError(t, err)
						n += len(msgs)
					}
					require.NoError(t, co.Commit(ctx))
					require.NoError(t, co.Seek(ctx, co.Assignment()[slices.IndexFunc(co.Assignment(), func(q pocketmq.MessageQueue) bool { return q.Topic == "orders" })], 5))

					require.NoError(t, c.Admin().UpdateAccount(ctx, "bob", pocketmq.AccountUpdate{Disabled: new(true)}))
					time.Sleep(30 * time.Second)
					if replaced { // its ID sorts first, so it keeps the only queue
						cfg.Credentials, cfg.InstanceName = rig.KeyOf("reader"), "a"
						puller(t, c, cfg)
					}
					require.NoError(t, c.Admin().UpdateAccount(ctx, "bob", pocketmq.AccountUpdate{Disabled: new(false)}))

					ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
					defer cancel()
					msgs, err := co.Poll(ctx)
					if replaced {
						assert.ErrorIs(t, err, pocketmq.ErrAccessDenied)
						assert.ErrorContains(t, err, "offset 5")
						return
					}
					require.NoError(t, err)
					assert.Equal(t, "5", string(msgs[0].Body))
				})
			})
		}
	}
}

func TestAccountRevocationWorksOnAFullDisk(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg, ctx := pocketmq.ClusterConfig{Dir: t.TempDir(), ACL: shopACL(), Topics: map[string]int{"orders": 1}}, t.Context()
		c := rig.Run(t, cfg)
		bob := createBob(t, c.Admin())
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		require.NoError(t, c.Admin().UpdateAccount(ctx, "bob", pocketmq.AccountUpdate{Disabled: new(true)}))
		rig.Stop(t, c)
		c = rig.Run(t, cfg)
		assert.ErrorIs(t, rig.CallAs(t, c.Transport(), c.Master("broker-a"), bob, &protocol.GetMaxOffsetRequest{Topic: "orders"}), pocketmq.ErrAccessDenied)
	})
}
