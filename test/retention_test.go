package pocketmq_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// retentionRig is a cluster with small files, whose topics T and noise have one queue each.
type retentionRig struct {
	t      *testing.T
	c      *pocketmq.Cluster
	p      *pocketmq.Producer
	events rig.EventLog
}

func newRetentionRig(t *testing.T, broker pocketmq.BrokerConfig, change ...func(*pocketmq.ClusterConfig)) *retentionRig {
	r := &retentionRig{t: t}
	broker.CommitLogFileSize = rig.SmallFile
	if broker.Retention == 0 {
		broker.Retention = rig.ShortRetention
	}
	cfg := pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "noise": 1}, Groups: rig.Pair(0, broker), OnEvent: r.events.Add}
	for _, f := range change {
		f(&cfg)
	}
	r.c = rig.Run(t, cfg)
	r.p = rig.Producer(t, r.c, pocketmq.ProducerConfig{Retries: -1})
	return r
}

func inDir(t *testing.T) func(*pocketmq.ClusterConfig) {
	return func(cfg *pocketmq.ClusterConfig) { cfg.Dir = t.TempDir() }
}

// send sends the numbers [from, to) to a topic, each followed by some KiB of noise.
func (r *retentionRig) send(topic string, from, to, noise int) (results []*pocketmq.SendResult) {
	for i := from; i < to; i++ {
		res, err := r.p.Send(r.t.Context(), &pocketmq.Message{Topic: topic, Keys: []string{"k" + strconv.Itoa(i)}, Body: []byte(strconv.Itoa(i))})
		require.NoError(r.t, err)
		results = append(results, res)
		r.noise(noise)
	}
	return results
}

func (r *retentionRig) noise(kib int) {
	for range kib {
		_, err := r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "noise", Body: make([]byte, 1<<10)})
		require.NoError(r.t, err)
	}
}

// consume runs a consumer for two seconds and returns what it received.
func (r *retentionRig) consume(cfg pocketmq.ConsumerConfig) []string {
	var in rig.Inbox
	if cfg.Subscriptions == nil {
		cfg.Subscriptions = rig.All("T")
	}
	cfg.Concurrency = 1
	if cfg.Handler == nil {
		cfg.Handler = in.Handler("c")
	}
	c := rig.Consumer(r.t, r.c, cfg)
	time.Sleep(2 * time.Second)
	synctest.Wait()
	require.NoError(r.t, c.Close())
	return in.Bodies()
}

func (r *retentionRig) logBytes() int64 {
	return r.c.Master("broker-a").Metrics().Store.LogBytes
}

func (r *retentionRig) stored(topic string) int64 {
	stats, err := r.c.Admin().TopicStats(r.t.Context(), topic)
	require.NoError(r.t, err)
	s := stats[rig.Queue(topic, "broker-a", 0)]
	return s.MaxOffset - s.MinOffset
}

// lost adds up the UnconsumedDeleted events by "group topic reason".
func (r *retentionRig) lost() map[string]int64 {
	synctest.Wait()
	sums := make(map[string]int64)
	for _, e := range rig.EventsOf[pocketmq.UnconsumedDeleted](&r.events) {
		sums[e.Group+" "+e.Topic+" "+e.Reason] += e.Messages
	}
	return sums
}

func TestKeepUnconsumedKeepsTheBacklogOfAStoppedGroup(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"pull": {Group: "g"}, "orderly": {Group: "g", Orderly: true}, "pop": {Group: "g", Pop: true},
	} {
		for rule, broker := range map[string]pocketmq.BrokerConfig{"age": {}, "size": {Retention: -1, RetentionBytes: 4 * rig.SmallFile}} {
			t.Run(name+" "+rule, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					broker.KeepUnconsumed = true
					r := newRetentionRig(t, broker)
					r.send("T", 100, 103, 20)
					time.Sleep(rig.PastRetention) // the queue no longer starts at 0
					r.consume(cfg)                // it subscribes, and has nothing to commit
					r.send("T", 0, 10, 10)
					time.Sleep(rig.PastRetention)
					r.noise(50)
					time.Sleep(rig.PastRetention)
					assert.Less(t, r.logBytes(), int64(8*rig.SmallFile), "the backlog keeps no later traffic")
					assert.Equal(t, []pocketmq.KeptMessages{{Group: "g", Topic: "T", Messages: 10}}, r.c.Master("broker-a").Status().Kept)
					rig.Check(t, r.c)

					assert.ElementsMatch(t, rig.Numbers(10), r.consume(cfg))
					r.noise(50)
					time.Sleep(2 * rig.PastRetention)
					assert.Zero(t, r.stored("T"), "consumed messages are deleted")
					assert.Empty(t, r.c.Master("broker-a").Status().Kept)
					assert.Empty(t, r.lost())
				})
			})
		}
	}
}

func TestACarriedMessageKeepsItsIdentity(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true}, inDir(t))
		ctx, admin, began := t.Context(), r.c.Admin(), time.Now()
		r.consume(pocketmq.ConsumerConfig{Group: "g"})
		r.send("T", 0, 1, 10)
		time.Sleep(time.Second)
		sent, at := r.send("T", 1, 2, 10)[0], time.Now()
		for range 2 {
			r.noise(20)
			time.Sleep(rig.PastRetention)
		}
		format, err := os.ReadFile(filepath.Join(r.c.Master("broker-a").Dir(), "FORMAT"))
		require.NoError(t, err)
		assert.Contains(t, string(format), `"format":6`, "earlier releases must refuse the directory")
		for _, restart := range []string{"none", "close", "rebuild"} {
			if b := r.c.Master("broker-a"); restart != "none" {
				require.NoError(t, b.Close())
				if restart == "rebuild" {
					require.NoError(t, os.Remove(filepath.Join(b.Dir(), "checkpoint")))
				}
				require.NoError(t, r.c.Restart(ctx, "broker-a", 0))
			}
			require.Greater(t, r.c.Master("broker-a").Status().MinPosition, int64(40))
			byID, err := admin.MessageByID(ctx, sent.OffsetMsgID)
			require.NoError(t, err, restart)
			byUniqueKey, err := admin.MessageByUniqueKey(ctx, "T", sent.MsgID)
			require.NoError(t, err, restart)
			byKey, err := admin.MessagesByKey(ctx, "T", "k1", began, at, 10)
			require.NoError(t, err, restart)
			byTime, err := admin.MessagesByTime(ctx, "T", at, at.Add(time.Second), 10)
			require.NoError(t, err, restart)
			found := append(append(byKey, byTime...), byID, byUniqueKey)
			require.Len(t, found, 4, restart)
			for _, m := range found {
				assert.Equal(t, []any{"1", int64(1), sent.MsgID, at.UnixMilli()}, []any{string(m.Body), m.QueueOffset, m.MsgID, m.StoreTime.UnixMilli()})
			}
			rig.Check(t, r.c)
		}
		require.NoError(t, admin.DeleteGroup(ctx, "g"))
		time.Sleep(rig.PastRetention)
		assert.Zero(t, r.stored("T"), "deleting the group releases its backlog")
		assert.Less(t, r.logBytes(), int64(rig.SmallFile))
	})
}

func TestKeepUnconsumedKeepsDeadLettersRetriesAndLightQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true})
		ctx, admin, light, dlq := t.Context(), r.c.Admin(), message.LightQueue("l"), message.DLQTopic("g")
		lightReader := pocketmq.ConsumerConfig{Group: "l", Subscriptions: rig.All(light), LightParent: "noise", From: pocketmq.FromFirstOffset}
		r.consume(lightReader)
		_, err := r.p.Send(ctx, &pocketmq.Message{Topic: "noise", LightQueues: []string{message.LightQueue("other"), light}, Body: []byte("light")})
		require.NoError(t, err)
		r.send("T", 0, 2, 0)
		r.consume(pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			if string(msgs[0].Body) == "0" {
				return pocketmq.DeadLetter(errors.New("bad"))
			}
			return errors.New("later")
		}})
		for range 3 {
			r.noise(30)
			time.Sleep(rig.PastRetention)
		}
		assert.Less(t, r.logBytes(), int64(2*rig.SmallFile))
		assert.Equal(t, []pocketmq.KeptMessages{
			{Group: "g", Topic: dlq, Messages: 1}, {Group: "g", Topic: message.RetryTopic("g"), Messages: 1}, {Group: "l", Topic: light, Messages: 1},
		}, r.c.Master("broker-a").Status().Kept)
		rig.Check(t, r.c)
		assert.Equal(t, []string{"light"}, r.consume(lightReader))

		dead, err := admin.MessagesByTime(ctx, dlq, time.Time{}, time.Now(), 10)
		require.NoError(t, err)
		require.Len(t, dead, 1)
		require.NoError(t, admin.ResendDeadLetter(ctx, dead[0]))
		require.NoError(t, admin.DeleteTopic(ctx, dlq))
		time.Sleep(rig.PastRetention)
		assert.ElementsMatch(t, rig.Numbers(2), r.consume(pocketmq.ConsumerConfig{Group: "g"}))
		assert.Empty(t, r.c.Master("broker-a").Status().Kept)
		assert.Empty(t, r.lost())
	})
}

func TestAPoppedMessageOutlivesItsFile(t *testing.T) {
	t.Parallel()
	for name, broker := range map[string]pocketmq.BrokerConfig{
		"KeepUnconsumed":  {KeepUnconsumed: true},
		"topic retention": {Topics: map[string]int{"T": 1}, TopicRetention: map[string]time.Duration{"T": 10 * time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newRetentionRig(t, broker)
				c, err := r.c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
				require.NoError(t, err)
				r.send("T", 0, 1, 0)
				_, err = c.Receive(t.Context(), 1, 2*rig.PastRetention)
				require.NoError(t, err)
				r.noise(50)
				time.Sleep(2*rig.PastRetention + time.Second)
				assert.Less(t, r.logBytes(), int64(2*rig.SmallFile), "an invisible message keeps no later traffic")
				again, err := c.Receive(t.Context(), 1, time.Minute)
				require.NoError(t, err)
				require.Len(t, again, 1)
				assert.EqualValues(t, 1, again[0].ReconsumeTimes)
				require.NoError(t, c.Ack(t.Context(), again...))
				assert.Empty(t, r.lost())
			})
		})
	}
}

func TestCompactionSparesUnconsumedValues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true, CompactedTopics: map[string]int{"C": 1}})
		reader := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("C")}
		r.consume(reader)
		for range 3 {
			r.send("C", 0, 1, 10)
		}
		time.Sleep(rig.PastRetention)
		assert.Less(t, r.logBytes(), int64(2*rig.SmallFile))
		assert.Len(t, r.consume(reader), 3)
		require.NoError(t, r.c.Admin().Compact(t.Context(), "C"))
		assert.EqualValues(t, 1, r.stored("C"))
	})
}

func TestAFullDiskRefusesSendsInsteadOfDeletingUnconsumedMessages(t *testing.T) {
	t.Parallel()
	for _, i := range testenv.Size([]int{0, 1}, []int{0, 1, 2, 3, 4, 5}) {
		pop, slaves := i%2 == 1, i/2
		t.Run(fmt.Sprintf("pop %t, %d slaves", pop, slaves), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				const disk, minFree = 1100 << 10, 256 << 10
				var least atomic.Int64
				least.Store(disk)
				r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true, Retention: -1, MinFreeBytes: minFree, FreeBytes: func(dir string) (int64, error) {
					free := int64(disk)
					files, _ := filepath.Glob(filepath.Join(dir, "commitlog", "*", "*"))
					for _, name := range files {
						if info, err := os.Stat(name); err == nil {
							free -= info.Size()
						}
					}
					least.Store(min(least.Load(), free))
					return free, nil
				}}, inDir(t), func(cfg *pocketmq.ClusterConfig) {
					if g := &cfg.Groups[0]; slaves == 2 {
						g.Config.Failover, g.Config.Replication = true, pocketmq.SyncReplication
					}
					cfg.Groups[0].Slaves = slaves
				})
				reader := pocketmq.ConsumerConfig{Group: "g", Pop: pop}
				r.consume(reader)
				sent, body := 0, make([]byte, 12<<10)
				_, _ = rand.Read(body) // it must not compress
				var err error
				for i, refused := 0, 0; refused < 2 && i < 300; i++ {
					topic := "T"
					if i < 40 && i%2 == 1 {
						topic = "noise"
					}
					if _, err = r.p.Send(t.Context(), &pocketmq.Message{Topic: topic, Body: body}); err != nil {
						refused++
						time.Sleep(30 * time.Second) // retention gets time to make room
					} else {
						refused = 0
						if topic == "T" {
							sent++
						}
					}
					synctest.Wait()
				}
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				assert.ErrorContains(t, err, fmt.Sprintf("KeepUnconsumed keeps %d messages of topic T for consumer group g", sent))
				assert.Contains(t, r.c.Master("broker-a").Status().Reason, "consumer group g")
				assert.Greater(t, sent*len(body), (disk-minFree)*5/6, "the other topic's messages made room")
				assert.GreaterOrEqual(t, least.Load(), int64(minFree/2/(1+min(slaves, 1))))

				for b := range r.c.Brokers() {
					require.NoError(t, r.c.Kill("broker-a", b.ID()))
					require.NoError(t, r.c.Restart(t.Context(), "broker-a", b.ID()))
					time.Sleep(20 * time.Second)
				}

				var got atomic.Int64
				reader.Handler = func(context.Context, []*pocketmq.MessageExt) error {
					if got.Add(1) == 1 {
						return pocketmq.DeadLetter(errors.New("bad"))
					}
					return nil
				}
				r.consume(reader)
				assert.EqualValues(t, sent, got.Load())
				time.Sleep(90 * time.Second)
				r.noise(20)
				assert.EqualValues(t, 1, r.stored(message.DLQTopic("g")))
				assert.Empty(t, r.lost())
			})
		})
	}
}

func TestADiskThatOthersHaveFilledIsFreedAroundWhatIsKept(t *testing.T) {
	t.Parallel()
	for name, free := range map[string]int64{"reserve left": 900 << 10, "reserve gone": 100 << 10} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var now atomic.Int64
				now.Store(1 << 40)
				r := newRetentionRig(t, pocketmq.BrokerConfig{
					KeepUnconsumed: true, MinFreeBytes: 1 << 20, FreeBytes: func(string) (int64, error) { return now.Load(), nil },
				}, inDir(t))
				r.consume(pocketmq.ConsumerConfig{Group: "g"})
				r.send("T", 0, 3, 20)
				now.Store(free)
				time.Sleep(rig.PastRetention)
				assert.Less(t, r.logBytes(), int64(2*rig.SmallFile))
				assert.Equal(t, rig.Numbers(3), rig.ContentAt(t, r.c, 0))
				if name == "reserve left" {
					require.NoError(t, r.c.Admin().DeleteGroup(t.Context(), "g"))
					require.NoError(t, r.c.Admin().DeleteTopic(t.Context(), "T"))
				}
			})
		})
	}
}

func TestALogOfNothingButKeptMessagesIsNotCopiedAgainAndAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 40)
		r := newRetentionRig(t, pocketmq.BrokerConfig{
			Topics: map[string]int{"T": 16}, KeepUnconsumed: true, MinFreeBytes: 1 << 20, FreeBytes: func(string) (int64, error) { return free.Load(), nil },
		}, inDir(t))
		r.consume(pocketmq.ConsumerConfig{Group: "g"})
		r.send("T", 0, 100, 1)
		free.Store(4<<20 - rig.SmallFile) // it stays tight whatever is deleted
		time.Sleep(3 * rig.PastRetention)
		written := r.c.Master("broker-a").Status().WrittenPosition
		time.Sleep(3 * rig.PastRetention)
		assert.Equal(t, written, r.c.Master("broker-a").Status().WrittenPosition)
		assert.ElementsMatch(t, rig.Numbers(100), r.consume(pocketmq.ConsumerConfig{Group: "g"}))
	})
}

func TestAnOffsetResetKeepsMessagesAgainOnEveryMember(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true, Failover: true, Replication: pocketmq.SyncReplication},
			func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 2 })
		r.send("T", 0, 5, 10)
		require.Len(t, r.consume(pocketmq.ConsumerConfig{Group: "g"}), 5)
		require.NoError(t, r.c.Admin().SetOffset(t.Context(), "g", rig.Queue("T", "broker-a", 0), 2))
		time.Sleep(2 * rig.PastRetention)
		require.NoError(t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
		time.Sleep(rig.PastRetention)
		assert.Less(t, r.logBytes(), int64(2*rig.SmallFile))
		assert.Equal(t, rig.Numbers(5)[2:], r.consume(pocketmq.ConsumerConfig{Group: "g"}))
	})
}

func TestATopicHasItsOwnRetention(t *testing.T) {
	t.Parallel()
	t.Run("shorter", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			r := newRetentionRig(t, pocketmq.BrokerConfig{Retention: 10 * time.Minute}, func(cfg *pocketmq.ClusterConfig) {
				cfg.TopicRetention = map[string]time.Duration{"noise": rig.ShortRetention}
			})
			r.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("noise")})
			r.send("T", 0, 5, 20)
			time.Sleep(rig.ShortRetention - time.Second)
			assert.EqualValues(t, 100, r.stored("noise"))
			r.noise(1)
			time.Sleep(30 * time.Second)
			assert.EqualValues(t, 1, r.stored("noise"))
			assert.Equal(t, map[string]int64{"g noise age": 100}, r.lost())
			assert.Less(t, r.logBytes(), int64(3*rig.SmallFile), "its space is free")
			time.Sleep(8 * time.Minute)
			assert.Equal(t, rig.Numbers(5), rig.ContentAt(t, r.c, 0))
			rig.Check(t, r.c)
			time.Sleep(time.Minute)
			assert.Zero(t, r.stored("T"), "a copy expires by the age of its message")
		})
	})
	t.Run("longer", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			r := newRetentionRig(t, pocketmq.BrokerConfig{}, inDir(t))
			set := func(d time.Duration) {
				require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Retention: d}))
			}
			set(5 * time.Minute)
			set(0) // keeps it
			r.send("T", 0, 1, 20)
			time.Sleep(3 * time.Minute)
			r.send("T", 1, 2, 20)
			require.NoError(t, r.c.Kill("broker-a", 0))
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
			time.Sleep(rig.PastRetention)
			assert.Equal(t, rig.Numbers(2), rig.ContentAt(t, r.c, 0))
			assert.Less(t, r.logBytes(), int64(2*rig.SmallFile))
			time.Sleep(time.Minute)
			assert.EqualValues(t, 1, r.stored("T"))
			set(-1)
			time.Sleep(10 * time.Minute)
			assert.EqualValues(t, 1, r.stored("T"))
			set(pocketmq.RetentionOfBroker)
			time.Sleep(time.Minute)
			assert.Zero(t, r.stored("T"))
		})
	})
	t.Run("the size limit still applies", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			r := newRetentionRig(t, pocketmq.BrokerConfig{RetentionBytes: 10 * rig.SmallFile}, func(cfg *pocketmq.ClusterConfig) {
				cfg.TopicRetention = map[string]time.Duration{"noise": -1}
			})
			r.noise(25)
			time.Sleep(rig.PastRetention)
			assert.EqualValues(t, 25, r.stored("noise"))
			r.noise(25)
			time.Sleep(rig.PastRetention)
			assert.LessOrEqual(t, r.logBytes(), int64(10*rig.SmallFile))
			assert.Greater(t, r.stored("noise"), int64(25))
		})
	})
	t.Run("refused", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			admin := newRetentionRig(t, pocketmq.BrokerConfig{}).c.Admin()
			for _, d := range []time.Duration{-time.Hour, 72, 1 << 62} {
				assert.ErrorIs(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", Retention: d}), pocketmq.ErrInvalidConfig)
			}
			assert.ErrorContains(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "C", Compacted: true, Retention: time.Hour}), "cannot have a retention")
			_, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{TopicRetention: map[string]time.Duration{"ordrs": time.Hour}})
			assert.ErrorContains(t, err, `TopicRetention: "ordrs" is not in Topics`)
		})
	})
}

func TestDeletingUnconsumedMessagesIsReported(t *testing.T) {
	t.Parallel()
	for reason, broker := range map[string]pocketmq.BrokerConfig{"age": {}, "size": {Retention: -1, RetentionBytes: 4 * rig.SmallFile}} {
		t.Run(reason, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newRetentionRig(t, broker)
				r.send("T", 0, 3, 0)
				r.consume(pocketmq.ConsumerConfig{Group: "slow", From: pocketmq.FromFirstOffset})
				r.send("T", 3, 10, 0)
				r.consume(pocketmq.ConsumerConfig{Group: "done", From: pocketmq.FromFirstOffset})
				c, err := r.c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "pop", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
				require.NoError(t, err)
				popped, err := c.Receive(t.Context(), 6, 10*time.Second)
				require.NoError(t, err)
				require.NoError(t, c.Ack(t.Context(), popped[2:]...))
				require.NoError(t, c.Close())
				time.Sleep(70 * time.Second) // until then the two unacknowledged messages would be moved
				r.noise(40)
				time.Sleep(2 * rig.PastRetention)
				assert.Equal(t, map[string]int64{"slow T " + reason: 7, "pop T " + reason: 6}, r.lost())
				counted := make(map[string]int64)
				for _, g := range r.c.Master("broker-a").Metrics().Groups {
					counted[g.Group] += g.Deleted
				}
				assert.Equal(t, map[string]int64{"slow": 7, "pop": 6, "done": 0}, counted)
			})
		})
	}
}

func TestOperatorsSeeWhatIsKept(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true, Topics: map[string]int{"ns%T": 1}})
		r.consume(pocketmq.ConsumerConfig{Group: "g", Namespace: "ns"})
		r.consume(pocketmq.ConsumerConfig{Group: "everyone", Model: pocketmq.Broadcasting})
		r.send("ns%T", 0, 2, 10)
		r.send("T", 0, 2, 10)
		time.Sleep(rig.PastRetention)
		assert.Zero(t, r.stored("T"), "a stopped broadcasting group keeps nothing")
		info, err := protocol.Call(t.Context(), rig.Dial(t, r.c, "broker-a").(protocol.Handler), &protocol.GetRuntimeInfoRequest{})
		require.NoError(t, err)
		assert.Equal(t, "2 of topic ns%T for group ns%g", info.Values["keptUnconsumed"])
	})
}

func TestOneUnfinishedPoppedMessageKeepsNoLaterOnesOfItsQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true}, inDir(t), func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 })
		ctx, noise := t.Context(), rig.All("noise")
		r.consume(pocketmq.ConsumerConfig{Group: "pull", Subscriptions: noise})
		slow, err := r.c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: noise, From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		for i := range 3 {
			r.send("noise", i, i+1, 30)
			_, err := slow.Receive(ctx, 1, time.Hour)
			require.NoError(t, err)
			require.Len(t, r.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: noise, Pop: true}), 30)
			require.Len(t, r.consume(pocketmq.ConsumerConfig{Group: "pull", Subscriptions: noise}), 31)
			time.Sleep(rig.PastRetention)
		}
		r.send("noise", 3, 4, 0)
		require.Len(t, r.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: noise, Pop: true}), 1)
		time.Sleep(2 * rig.PastRetention)
		for b := range r.c.Brokers() {
			assert.Less(t, b.Metrics().Store.LogBytes, int64(3*rig.SmallFile))
		}
		rig.Check(t, r.c)

		require.NoError(t, r.c.Kill("broker-a", 0))
		require.NoError(t, os.Remove(filepath.Join(r.c.Broker("broker-a", 0).Dir(), "checkpoint")))
		require.NoError(t, r.c.Restart(ctx, "broker-a", 0))
		time.Sleep(time.Hour)
		assert.Equal(t, []string{"0", "1", "2", "3"}, r.consume(pocketmq.ConsumerConfig{Group: "new", Subscriptions: noise, From: pocketmq.FromFirstOffset}))
		assert.Equal(t, []string{"0", "1", "2"}, r.consume(pocketmq.ConsumerConfig{Group: "g", Subscriptions: noise, Pop: true}))
		assert.Equal(t, []string{"3"}, r.consume(pocketmq.ConsumerConfig{Group: "pull", Subscriptions: noise}))
		assert.Empty(t, r.lost())
	})
}

// Pops have used up the reserve, and a stopped group keeps all messages.
func TestKeptMessagesCanBeGivenUpOnAFullDisk(t *testing.T) {
	t.Parallel()
	for name, giveUp := range map[string]func(context.Context, *pocketmq.Admin) error{
		"delete topic": func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteTopic(ctx, "T") },
		"delete group": func(ctx context.Context, a *pocketmq.Admin) error { return a.DeleteGroup(ctx, "g") },
		"skip":         func(ctx context.Context, a *pocketmq.Admin) error { return a.SkipBacklog(ctx, "g", "T") },
	} {
		for slaves := range 2 {
			t.Run(fmt.Sprint(name, "/", slaves), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					const minFree = 1 << 20
					var free atomic.Int64
					free.Store(1 << 30)
					broker := pocketmq.BrokerConfig{KeepUnconsumed: true, MinFreeBytes: minFree, FreeBytes: func(string) (int64, error) { return free.Load(), nil }}
					if slaves > 0 {
						broker.Failover, broker.Replication = true, pocketmq.SyncReplication
					}
					r := newRetentionRig(t, broker, inDir(t), func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 2 * slaves })
					popper, err := r.c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
					require.NoError(t, err)
					r.send("T", 0, 10, 2)
					popped, err := popper.Receive(t.Context(), 2, time.Hour)
					require.NoError(t, err)
					free.Store(minFree * 2 / 5)
					time.Sleep(20 * time.Second)

					require.NoError(t, popper.Ack(t.Context(), popped[0]))
					require.NoError(t, popper.Close())
					require.NoError(t, giveUp(t.Context(), r.c.Admin()))
					time.Sleep(2 * rig.PastRetention)
					assert.Empty(t, r.c.Master("broker-a").Status().Kept)
					assert.Less(t, r.logBytes(), int64(rig.SmallFile))
				})
			})
		}
	}
}
