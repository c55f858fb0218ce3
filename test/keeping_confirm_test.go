package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const notConfirmed = "a subscription is not confirmed"

func TestASlaveReportsACommitWhoseBacklogNothingKeeps(t *testing.T) {
	t.Parallel()
	subscribe := func(r *retentionRig) { r.receive("U") }
	for name, tc := range map[string]struct {
		before   func(*retentionRig)
		keep     bool
		warnings int
	}{
		"a new group": {before: func(*retentionRig) {}, keep: true, warnings: 1},
		"a deleted subscription": {before: func(r *retentionRig) {
			subscribe(r)
			require.NoError(r.t, r.c.Admin().DeleteSubscription(r.t.Context(), "g", "U"))
		}, keep: true, warnings: 1},
		"a recorded subscription": {before: subscribe, keep: true},
		"without KeepUnconsumed":  {before: func(*retentionRig) {}, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var log rig.LockedBuffer
				ctx, r := t.Context(), newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) {
					cfg.Groups[0].Slaves, cfg.Groups[0].Config.KeepUnconsumed, cfg.Logger = 1, tc.keep, slog.New(slog.NewTextHandler(&log, nil))
				})
				tc.before(r)
				r.send("U", 0, 4, 0)
				time.Sleep(15 * time.Second)
				require.NoError(t, r.c.Kill("broker-a", 0))
				time.Sleep(2 * time.Second)
				c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("U"), ManualCommit: true, PullBatchSize: 2})
				require.NoError(t, err)
				for range 2 { // the first commit must not count as a record
					_, err = c.Poll(ctx)
					require.NoError(t, err)
					assert.NoError(t, c.Commit(ctx))
				}
				synctest.Wait()
				assert.Len(t, rig.EventsOf[pocketmq.SubscriptionUnconfirmed](&r.events), tc.warnings)
				assert.Equal(t, tc.warnings, strings.Count(log.String(), notConfirmed))

				require.NoError(t, r.c.Restart(ctx, "broker-a", 0))
				time.Sleep(35 * time.Second)
				require.NoError(t, errors.Join(c.Commit(ctx), c.Close()))
				list, err := r.c.Admin().Subscriptions(ctx, "g")
				require.NoError(t, err)
				assert.Len(t, list, 1)
			})
		})
	}
}

func TestASlaveWarnsOfANewGroupThatOnlyReads(t *testing.T) {
	t.Parallel()
	for name, warnings := range map[string]int{"without its master": 1, "far behind, with its master": 0} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var log rig.LockedBuffer
				r := newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) {
					cfg.Groups[0].Slaves, cfg.Groups[0].Config.SlaveReadBytes, cfg.Logger = 1, 1, slog.New(slog.NewTextHandler(&log, nil))
				})
				r.send("U", 0, 100, 0)
				time.Sleep(15 * time.Second)
				if warnings > 0 {
					require.NoError(t, r.c.Kill("broker-a", 0))
					time.Sleep(2 * time.Second)
				}
				c, err := r.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, ManualCommit: true})
				require.NoError(t, err)
				require.NoError(t, c.Assign(t.Context(), rig.Queue("U", "broker-a", 0)))
				for got := 0; got < 100; {
					msgs, err := c.Poll(t.Context())
					require.NoError(t, err)
					got += len(msgs)
				}
				time.Sleep(time.Minute)
				assert.Equal(t, warnings, strings.Count(log.String(), notConfirmed))
			})
		})
	}
}

func TestAMasterReportsASubscriptionThatAFailoverWouldLose(t *testing.T) {
	t.Parallel()
	for _, keep := range []bool{true, false} {
		t.Run(fmt.Sprint("KeepUnconsumed=", keep), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var log rig.LockedBuffer
				ctx, r := t.Context(), newKeepingRig(t, rig.WithFailover, func(cfg *pocketmq.ClusterConfig) {
					cfg.Groups[0].Config.KeepUnconsumed, cfg.Logger = keep, slog.New(slog.NewTextHandler(&log, nil))
				})
				read := func(group string) *pocketmq.PullConsumer {
					c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: group, Subscriptions: rig.All("U"), ManualCommit: true})
					require.NoError(t, err)
					_, err = c.Poll(ctx)
					require.NoError(t, err)
					return c
				}
				r.send("U", 0, 4, 0)
				established := read("old")
				time.Sleep(time.Second)
				require.NoError(t, errors.Join(r.c.Kill("broker-a", 1), r.c.Kill("broker-a", 2)))
				c := read("g")
				assert.NoError(t, errors.Join(c.Commit(ctx), established.Commit(ctx)))
				time.Sleep(time.Minute)
				reports := rig.EventsOf[pocketmq.SubscriptionUnconfirmed](&r.events)
				require.Len(t, reports, 1)
				assert.Equal(t, [3]string{"broker-a/0", "g", "U"}, [3]string{reports[0].Node, reports[0].Group, reports[0].Topic})
				assert.ErrorContains(t, reports[0].Err, "slave")
				assert.Equal(t, 1, strings.Count(log.String(), notConfirmed))

				require.NoError(t, errors.Join(r.c.Restart(ctx, "broker-a", 1), r.c.Restart(ctx, "broker-a", 2)))
				_, err := r.c.WaitInSync(ctx, "broker-a")
				require.NoError(t, errors.Join(err, c.Commit(ctx), c.Close(), r.c.Kill("broker-a", 0)))
				time.Sleep(time.Minute)
				list, err := r.c.Admin().Subscriptions(ctx, "g")
				require.NoError(t, err)
				assert.Len(t, list, 1)
			})
		})
	}
}

func TestASubscriptionThatBeginsDuringAHandoverIsKeptOrWarnedOf(t *testing.T) {
	t.Parallel()
	for _, assigned := range []bool{false, true} {
		for _, stay := range []time.Duration{0, 5 * time.Second} {
			t.Run(fmt.Sprintf("assigned=%v,stay=%v", assigned, stay), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					var log rig.LockedBuffer
					ctx, r := t.Context(), newKeepingRig(t, rig.WithFailover, func(cfg *pocketmq.ClusterConfig) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
					time.Sleep(5 * time.Second)
					for id := range int64(3) {
						require.NoError(t, r.c.SlowDisk("broker-a", id, 2*time.Millisecond))
					}
					elected := make(chan error)
					go func() { elected <- r.c.Elect(ctx, "broker-a", 1) }()
					time.Sleep(5 * time.Millisecond)
					cfg := pocketmq.PullConsumerConfig{Group: "g", ManualCommit: true}
					if !assigned {
						cfg.Subscriptions = rig.All("U")
					}
					c, err := r.c.StartPullConsumer(ctx, cfg)
					require.NoError(t, err)
					if assigned {
						require.NoError(t, c.Assign(ctx, rig.Queue("U", "broker-a", 0)))
					}
					time.Sleep(stay)
					require.NoError(t, errors.Join(c.Close(), <-elected))
					time.Sleep(time.Minute)
					list, err := r.c.Admin().Subscriptions(ctx, "g")
					require.NoError(t, err)
					kept, warned := len(list) == 1, strings.Contains(log.String(), notConfirmed)
					assert.Len(t, rig.EventsOf[pocketmq.SubscriptionUnconfirmed](&r.events), strings.Count(log.String(), notConfirmed))
					if stay > 0 {
						assert.Equal(t, [2]bool{true, false}, [2]bool{kept, warned})
					} else { // its last request may have had no response, so it may do both
						assert.True(t, kept || warned)
					}
				})
			})
		}
	}
}

// readAndCommit runs a new consumer of the group g until it has committed some messages of U.
func (r *retentionRig) readAndCommit(assigned bool, timeout time.Duration) {
	ctx, cfg := r.t.Context(), pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, ManualCommit: true}
	if !assigned {
		cfg.Subscriptions = rig.All("U")
	}
	c, err := r.c.StartPullConsumer(ctx, cfg)
	require.NoError(r.t, err)
	if assigned {
		require.NoError(r.t, c.Assign(ctx, rig.Queue("U", "broker-a", 0)))
	}
	require.NoError(r.t, rig.ErrorOf(c.Poll(ctx)))
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	assert.NoError(r.t, c.Commit(limited))
	assert.NoError(r.t, c.Shutdown(ctx))
}

func TestTheCommitOfANewGroupWaitsForAHandover(t *testing.T) {
	t.Parallel()
	for _, assigned := range []bool{false, true} {
		for after := time.Duration(0); after < 60*time.Millisecond; after += testenv.Size(7*time.Millisecond, time.Millisecond) {
			t.Run(fmt.Sprintf("assigned=%v,after=%v", assigned, after), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					ctx, r := t.Context(), newKeepingRig(t, rig.PairWithFailover)
					r.send("U", 0, 4, 0)
					time.Sleep(5 * time.Second)
					for id := range int64(2) {
						require.NoError(t, r.c.SlowDisk("broker-a", id, 2*time.Millisecond))
					}
					elected := make(chan error, 1)
					go func() { elected <- r.c.Elect(ctx, "broker-a", 1) }()
					time.Sleep(after)
					r.readAndCommit(assigned, time.Minute)
					require.NoError(t, <-elected)
					time.Sleep(time.Minute)
					list, err := r.c.Admin().Subscriptions(ctx, "g")
					require.NoError(t, err)
					assert.Len(t, list, 1)
					assert.Empty(t, rig.EventsOf[pocketmq.SubscriptionUnconfirmed](&r.events))
				})
			})
		}
	}
}

func TestACommitThatRacesAHandoverSucceeds(t *testing.T) {
	t.Parallel()
	for after := time.Duration(0); after < 24*time.Millisecond; after += testenv.Size(3*time.Millisecond, time.Millisecond) {
		t.Run(after.String(), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, r := t.Context(), newKeepingRig(t, rig.PairWithFailover)
				r.send("U", 0, 4, 0)
				time.Sleep(5 * time.Second)
				c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("U"), ManualCommit: true})
				require.NoError(t, err)
				require.NoError(t, rig.ErrorOf(c.Poll(ctx)))
				require.NoError(t, errors.Join(r.c.SlowDisk("broker-a", 0, 2*time.Millisecond), r.c.SlowDisk("broker-a", 1, 2*time.Millisecond)))
				elected := make(chan error, 1)
				go func() { elected <- r.c.Elect(ctx, "broker-a", 1) }()
				time.Sleep(after)
				assert.NoError(t, errors.Join(c.Commit(ctx), <-elected))
			})
		})
	}
}

func TestAHandoverThatEndsAConfirmationReportsNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, r := t.Context(), newKeepingRig(t, rig.PairWithFailover)
		r.send("U", 0, 4, 0)
		time.Sleep(5 * time.Second)
		r.c.Links().Delay("broker-a/0", "broker-a/1", 20*time.Millisecond)
		_, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("U")})
		require.NoError(t, errors.Join(err, r.c.Elect(ctx, "broker-a", 1)))
		time.Sleep(time.Minute)
		assert.Empty(t, rig.EventsOf[pocketmq.SubscriptionUnconfirmed](&r.events))
	})
}

func TestASlaveWithAFullDiskIsElectedWithTheSubscriptionsThatItAcknowledged(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, r := t.Context(), newKeepingRig(t, rig.PairWithFailover)
				r.send("U", 0, 1, 0)
				time.Sleep(4 * time.Second)
				require.NoError(t, r.c.FullDisk("broker-a", 1, true))
				require.NoError(t, r.c.Admin().CreateSubscription(ctx, "g", "U"))
				time.Sleep(30 * time.Second)
				require.NoError(t, r.c.Kill("broker-a", 0))
				if restart {
					require.NoError(t, r.c.Kill("broker-a", 1))
				}
				require.NoError(t, r.c.FullDisk("broker-a", 1, false))
				if restart {
					require.NoError(t, r.c.Restart(ctx, "broker-a", 1))
				}
				time.Sleep(time.Minute)
				list, err := r.c.Admin().Subscriptions(ctx, "g")
				require.NoError(t, err)
				assert.Len(t, list, 1)
			})
		})
	}
}

func TestTheCommitOfANewGroupSucceedsInAnOutage(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*pocketmq.Cluster) error{
		"killed slave": func(c *pocketmq.Cluster) error { return c.Kill("broker-a", 1) },
		"paused slave": func(c *pocketmq.Cluster) error { return c.Pause("broker-a", 1) },
		"no master": func(c *pocketmq.Cluster) error {
			return errors.Join(c.KillController("broker-a"), c.Kill("broker-a", 0))
		},
	} {
		for _, timeout := range []time.Duration{100 * time.Millisecond, time.Minute} {
			t.Run(fmt.Sprint(name, "/", timeout), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					r := newKeepingRig(t, rig.PairWithFailover)
					r.send("U", 0, 4, 0)
					time.Sleep(5 * time.Second)
					require.NoError(t, fault(r.c))
					r.readAndCommit(true, timeout)
					synctest.Wait()
					assert.NotEmpty(t, rig.EventsOf[pocketmq.SubscriptionUnconfirmed](&r.events))
				})
			})
		}
	}
}

func TestASlaveWarnsOfAConsumerThatCannotReachTheMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.LockedBuffer
		r := newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) {
			cfg.Groups[0].Slaves, cfg.Logger = 1, slog.New(slog.NewTextHandler(&log, nil))
		})
		time.Sleep(5 * time.Second)
		r.c.Links().Cut("127.0.0.1@far", "broker-a/0")
		c, err := r.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", InstanceName: "far", Subscriptions: rig.All("U")})
		require.NoError(t, err)
		time.Sleep(5 * time.Second)
		require.NoError(t, c.Close())
		time.Sleep(time.Minute)
		assert.Equal(t, 1, strings.Count(log.String(), notConfirmed))
	})
}

func TestASlaveDoesNotWarnOfAGroupThatWasDeletedAtOnce(t *testing.T) {
	t.Parallel()
	for name, layout := range map[string]func(*pocketmq.ClusterConfig){
		"slave": func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 }, "failover": rig.WithFailover,
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var log rig.LockedBuffer
				r := newKeepingRig(t, layout, func(cfg *pocketmq.ClusterConfig) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
				time.Sleep(5 * time.Second)
				r.runFor(100*time.Millisecond, "U")
				require.NoError(t, r.c.Admin().DeleteGroup(t.Context(), "g"))
				time.Sleep(time.Minute)
				assert.Zero(t, strings.Count(log.String(), notConfirmed))
			})
		})
	}
}

func TestASubscriptionThatWaitsForThePeriodicSaveSurvives(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*retentionRig, pocketmq.ClusterConfig) *pocketmq.Cluster{
		"a handover": func(r *retentionRig, _ pocketmq.ClusterConfig) *pocketmq.Cluster {
			require.NoError(r.t, r.c.Elect(r.t.Context(), "broker-a", 1))
			return r.c
		},
		"a backup": func(r *retentionRig, cfg pocketmq.ClusterConfig) *pocketmq.Cluster {
			cfg.Dir = r.t.TempDir()
			require.NoError(r.t, r.c.Backup(r.t.Context(), cfg.Dir))
			rig.Stop(r.t, r.c)
			return rig.Run(r.t, cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var config pocketmq.ClusterConfig
				var log rig.LockedBuffer
				ctx, r := t.Context(), newKeepingRig(t, rig.WithFailover, func(cfg *pocketmq.ClusterConfig) {
					config, cfg.Logger = *cfg, slog.New(slog.NewTextHandler(&log, nil))
				})
				topics := rig.All("T")
				for i := range 260 {
					topics[fmt.Sprint("X", i)] = pocketmq.Filter{}
				}
				c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: topics})
				require.NoError(t, err)
				time.Sleep(11 * time.Second)
				require.NoError(t, errors.Join(c.Subscribe(ctx, "U", pocketmq.Filter{}), c.Close()))
				list, err := then(r, config).Admin().Subscriptions(ctx, "g")
				require.NoError(t, err)
				assert.Equal(t, len(topics)+1, len(list))
				time.Sleep(time.Minute)
				assert.NotContains(t, log.String(), notConfirmed)
			})
		})
	}
}

func TestALateOffsetFromASlaveRepeatsNoReport(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, r := t.Context(), newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) {
			cfg.Groups[0].Slaves, cfg.Groups[0].Config.KeepUnconsumed = 1, false
		})
		require.NoError(t, r.c.Admin().CreateSubscription(ctx, "g", "U"))
		r.send("U", 0, 10, 1)
		time.Sleep(15 * time.Second)
		require.NoError(t, r.c.Kill("broker-a", 0))
		time.Sleep(2 * time.Second)
		c, err := r.c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("U"), ManualCommit: true, PullBatchSize: 4})
		require.NoError(t, err)
		_, err = c.Poll(ctx)
		require.NoError(t, errors.Join(err, c.Commit(ctx), c.Close(), r.c.Broker("broker-a", 1).Close(), r.c.Restart(ctx, "broker-a", 0)))
		time.Sleep(3 * rig.PastRetention)
		require.NoError(t, r.c.Restart(ctx, "broker-a", 1))
		time.Sleep(rig.PastRetention)
		assert.Equal(t, map[string]int64{"g U age": 10}, r.lost())
	})
}

func TestASlaveWarnsOfEachOfVeryManySubscriptions(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const groups, topics = 11, 1000
		var log rig.LockedBuffer
		r := newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) {
			cfg.Groups[0].Slaves, cfg.Logger = 1, slog.New(slog.NewTextHandler(&log, nil))
		})
		time.Sleep(5 * time.Second)
		for g := range groups { // one connection has no room for all
			conn, err := r.c.Transport().DialBroker(t.Context(), protocol.Dial{Addr: r.c.Broker("broker-a", 1).Addr()})
			require.NoError(t, err)
			member := protocol.ConsumerData{Group: fmt.Sprint("g", g), Model: protocol.Clustering}
			for i := range topics {
				member.Subscriptions = append(member.Subscriptions, protocol.Subscription{Topic: fmt.Sprint("X", i), Expression: "*", Version: 1})
			}
			_, err = conn.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: "c", Consumers: []protocol.ConsumerData{member}})
			require.NoError(t, errors.Join(err, conn.Close()))
		}
		time.Sleep(time.Minute)
		assert.Equal(t, groups*topics, strings.Count(log.String(), notConfirmed))
	})
}
