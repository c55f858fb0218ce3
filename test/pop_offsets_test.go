package pocketmq_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestPopStateSurvivesACrashOrFailover(t *testing.T) {
	t.Parallel()
	for name, slaves := range map[string]int{"crash": 0, "failover": 2} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.BrokerConfig{}
				if slaves > 0 {
					cfg.Failover, cfg.Replication = true, pocketmq.SyncReplication
				}
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: rig.Pair(slaves, cfg)})
				time.Sleep(10 * time.Second)
				sendBodies(t, c, "a", "b", "c", "d", "e")
				p, start := newRawPopper(t, c), time.Now()
				got := p.next(4)
				p.ackAll(got[0], got[2])
				require.NoError(t, c.Kill("broker-a", c.Master("broker-a").ID()))
				if slaves == 0 {
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				}
				time.Sleep(30 * time.Second)

				p = newRawPopper(t, c)
				assert.Equal(t, [3]int64{1, 3, 2}, popProgress(t, c))
				p.ackAll(got[1])
				rest := p.next(32)
				assert.Equal(t, []string{"e"}, poppedBodies(rest))
				assert.Equal(t, []string{"d'"}, poppedBodies(p.pop(protocol.PopMessageRequest{Poll: time.Hour})))
				assert.Equal(t, time.Minute, time.Since(start))
			})
		})
	}
}

func TestPopLongPollDoesNotDelayAHandover(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication})})
		time.Sleep(10 * time.Second)
		p, done := newRawPopper(t, c), make(chan error, 2)
		for range 2 {
			go func() {
				_, err := p.tryPop(t.Context(), protocol.PopMessageRequest{Poll: time.Hour})
				done <- err
			}()
		}
		time.Sleep(time.Minute)
		start := time.Now()
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1-c.Master("broker-a").ID()))
		assert.ErrorIs(t, <-done, pocketmq.ErrNotMaster)
		assert.ErrorIs(t, <-done, pocketmq.ErrNotMaster)
		assert.Less(t, time.Since(start), time.Second)
	})
}

func TestPopFollowsChangesOfOffsets(t *testing.T) {
	t.Parallel()
	q := rig.Queue("T", "broker-a", 0)
	for name, tc := range map[string]struct {
		change func(ctx context.Context, a *pocketmq.Admin, conn protocol.Handler) error
		want   []string
	}{
		"reset back": {func(ctx context.Context, a *pocketmq.Admin, _ protocol.Handler) error {
			return a.SetOffset(ctx, "g", q, 0)
		}, []string{"a", "b", "c", "d"}},
		"reset forward": {func(ctx context.Context, a *pocketmq.Admin, _ protocol.Handler) error {
			return a.SetOffset(ctx, "g", q, 3)
		}, []string{"d"}},
		"delete group": {func(ctx context.Context, a *pocketmq.Admin, _ protocol.Handler) error { return a.DeleteGroup(ctx, "g") }, []string{"a", "b", "c", "d"}},
		"clone": {func(ctx context.Context, a *pocketmq.Admin, conn protocol.Handler) error {
			_ = a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "source"}) // the clone fails otherwise
			_ = a.SetOffset(ctx, "source", q, 1)
			_, err := protocol.Call(ctx, conn, &protocol.CloneGroupOffsetRequest{From: "source", To: "g"})
			return err
		}, []string{"b", "c", "d"}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, p := popCluster(t, "a", "b", "c", "d")
				old := p.next(4)
				p.ackAll(old[0], old[2])
				polled := make(chan []poppedMessage)
				go func() {
					msgs, _ := p.tryPop(t.Context(), protocol.PopMessageRequest{Poll: time.Second})
					polled <- msgs
				}()
				synctest.Wait()
				require.NoError(t, tc.change(t.Context(), c.Admin(), p.conn))
				got := <-polled
				require.Equal(t, tc.want, poppedBodies(got))
				assert.ErrorIs(t, p.ack(old[3]), protocol.ErrInvalidReceipt)
				p.ackAll(got...)

				rig.CrashAndRestart(t, c)
				assert.Empty(t, newRawPopper(t, c).pop(protocol.PopMessageRequest{Poll: 3 * time.Minute}))
				assert.Equal(t, [3]int64{4, 0, 0}, popProgress(t, c))
			})
		})
	}
}

func TestPopStartsOverInARecreatedTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, "a", "b")
		old := p.next(2)
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		assert.ErrorIs(t, p.ack(old[0]), pocketmq.ErrNoRoute)
		assert.Zero(t, c.Master("broker-a").Status().PinnedPosition)
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
		sendBodies(t, c, "c")
		assert.Equal(t, []string{"c"}, poppedBodies(p.next(32)))
		assert.ErrorIs(t, p.ack(old[0]), protocol.ErrInvalidReceipt)
	})
}

func TestPopAndPullTakeOverFromEachOther(t *testing.T) {
	t.Parallel()
	for name, idle := range map[string]time.Duration{"at once": 0, "after a sweep": 3 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, p := popCluster(t, "a", "b", "c", "d")
				got := p.pop(protocol.PopMessageRequest{MaxMessages: 3, Invisible: 20 * time.Second})
				p.ackAll(got[0], got[2])

				var in rig.Inbox
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
				time.Sleep(10 * time.Second)
				require.NoError(t, co.Shutdown(t.Context()))
				assert.ElementsMatch(t, []string{"b", "d"}, in.Bodies(), "only the unacknowledged messages")
				assert.Equal(t, [3]int64{4, 0, 0}, popProgress(t, c))
				time.Sleep(idle)
				assert.Equal(t, idle == 0, c.Master("broker-a").Status().PinnedPosition > 0)

				sendBodies(t, c, "e")
				got = p.next(32)
				require.Equal(t, []string{"e"}, poppedBodies(got))
				p.ackAll(got...)
				assert.Empty(t, p.pop(protocol.PopMessageRequest{Poll: time.Minute}))
			})
		})
	}
}

func TestPopFromLastSkipsOnlyAnOldBacklog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{RetentionBytes: 12 << 10})
		p, fromLast := newRawPopper(t, c), protocol.PopMessageRequest{FromLast: true}
		rig.FillLog(t, c)
		sendBodies(t, c, "young")
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"young"}, poppedBodies(p.pop(fromLast)))
		p.topic = "filler"
		assert.Empty(t, p.pop(fromLast))
		sendPlain(t, c, rig.Text("filler", "new"))
		assert.Equal(t, []string{"new"}, poppedBodies(p.pop(fromLast)))
	})
}

func TestRetentionSparesAPoppedMessageWhileAGroupNeedsIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{Retention: time.Minute})
		sendBodies(t, c, "a")
		p, q := newRawPopper(t, c), protocol.PopMessageRequest{Invisible: 10 * time.Minute}
		p.pop(q)
		rig.FillLog(t, c)
		time.Sleep(10*time.Minute + 30*time.Second)
		assert.Equal(t, []string{"a'"}, poppedBodies(p.pop(q)))
		time.Sleep(14 * time.Minute)
		s := c.Master("broker-a").Status()
		assert.Zero(t, s.PinnedPosition)
		assert.Greater(t, s.MinPosition, int64(1))
		assert.Empty(t, p.next(32))
	})
}

func TestPopContinuesPastACorruptMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{CacheBytes: -1})
		sendBodies(t, c, "corrupted")
		rig.FillLog(t, c)
		sendBodies(t, c, "intact")
		time.Sleep(10 * time.Second)
		undo := flipStored(t, c.Master("broker-a").Dir(), "corrupted")
		p := newRawPopper(t, c)
		got := p.next(32)
		require.Equal(t, []string{"intact"}, poppedBodies(got))
		p.ackAll(got...)
		assert.Empty(t, p.pop(protocol.PopMessageRequest{Poll: time.Minute}))
		assert.Equal(t, [3]int64{0, 1, 0}, popProgress(t, c))
		undo()
		rig.CrashAndRestart(t, c)
		assert.Equal(t, []string{"corrupted"}, poppedBodies(newRawPopper(t, c).pop(protocol.PopMessageRequest{Poll: time.Minute})))
	})
}

// Without the reserve, the pin would keep the disk full and the full disk would keep the pin.
func TestPopContinuesWhileTheDiskIsFull(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const minFree = 1 << 20
		var tight atomic.Bool
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{MinFreeBytes: minFree, FreeBytes: func(string) (int64, error) {
			if tight.Load() {
				return minFree - 20<<10, nil
			}
			return 1 << 30, nil
		}})
		sendBodies(t, c, "a")
		p := newRawPopper(t, c)
		p.next(1)
		rig.FillLog(t, c)
		tight.Store(true)
		got := p.pop(protocol.PopMessageRequest{Poll: time.Hour})
		assert.False(t, c.Master("broker-a").Status().Writable)
		assert.Equal(t, []string{"a'"}, poppedBodies(got))
		p.ackAll(got...)
		tight.Store(false)
		time.Sleep(time.Minute)
		assert.True(t, c.Master("broker-a").Status().Writable)
	})
}

// Another program has taken most of MinFreeBytes.
func TestPopFreesADiskThatKeptMessagesFill(t *testing.T) {
	t.Parallel()
	for slaves := range 2 {
		t.Run(fmt.Sprint(slaves), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				const minFree = 1 << 20
				var tight atomic.Bool
				broker := pocketmq.BrokerConfig{KeepUnconsumed: true, MinFreeBytes: minFree, FreeBytes: func(dir string) (int64, error) {
					if tight.Load() && len(rig.LogFiles(t, dir)) > 5 {
						return minFree / 5, nil
					}
					return 1 << 30, nil
				}}
				if slaves > 0 {
					broker.Failover, broker.Replication = true, pocketmq.SyncReplication
				}
				r := newRetentionRig(t, broker, inDir(t), func(cfg *pocketmq.ClusterConfig) {
					cfg.Groups[0].Slaves, cfg.Subscriptions = 2*slaves, map[string][]string{"g": {"T"}}
				})
				for range 60 {
					_, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, rig.SmallFile/4)})
					require.NoError(t, err)
				}
				tight.Store(true)
				time.Sleep(20 * time.Second)
				require.False(t, r.c.Master("broker-a").Status().Writable)
				var handled atomic.Int64
				rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "g", Pop: true, Subscriptions: rig.All("T"), Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					if msgs[0].QueueOffset == 0 && msgs[0].ReconsumeTimes == 0 {
						return rig.ErrTrial
					}
					handled.Add(1)
					return nil
				}})
				time.Sleep(30 * time.Minute)
				assert.EqualValues(t, 60, handled.Load())
				assert.True(t, r.c.Master("broker-a").Status().Writable)
			})
		})
	}
}
