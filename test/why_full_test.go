package pocketmq_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// sendToU adds a backlog to topic U, which has no subscription.
func sendToU(r *rig.UnreadBroker, kib int) {
	for range kib << 10 / rig.UnreadBody {
		m := rig.WithBody(pocketmq.Message{})
		m.Topic = "U"
		require.NoError(r.T, rig.ErrorOf(r.Producer.Send(r.T.Context(), m)))
	}
}

// refusalOf sends messages with bodies of a size to T until the broker stays full. It returns the error's text.
func refusalOf(r *rig.UnreadBroker, size int, next func(i int) pocketmq.Message) string {
	sent := 0
	send := func() error {
		m := next(sent)
		m.Topic, m.Body = "T", make([]byte, size)
		_, _ = rand.Read(m.Body)
		sent++
		return rig.ErrorOf(r.Producer.Send(r.T.Context(), &m))
	}
	for {
		for send() == nil {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(12 * time.Second)
		if err := send(); err != nil {
			require.ErrorIs(r.T, err, pocketmq.ErrDiskFull)
			r.T.Log(err)
			return err.Error()
		}
	}
}

// offeredKiB returns the space that a refusal offers to free.
func offeredKiB(t *testing.T, refusal string) int {
	figure := regexp.MustCompile(`to free up to ([\d.]+) MiB`).FindStringSubmatch(refusal)
	require.NotNil(t, figure, refusal)
	mib, err := strconv.ParseFloat(figure[1], 64)
	require.NoError(t, err)
	return int(mib * 1024)
}

func TestAFullBrokerCountsItsLightQueues(t *testing.T) {
	t.Parallel()
	const (
		unread = `, such as topic T's %LMQ%u\d+, which has no subscription: consume them, or delete those light queues \(Admin.DeleteTopic\)`
		rival  = 1100 // KiB: less than T takes
	)
	inboxes := rig.InboxNames(0, 200)
	toAll := func(int) pocketmq.Message { return pocketmq.Message{LightQueues: inboxes} }
	toOne := func(i int) pocketmq.Message { return pocketmq.Message{LightQueues: rig.InboxNames(i%20, 1)} }
	toLite := func(i int) pocketmq.Message { return pocketmq.Message{LiteTopic: fmt.Sprint("n", i%20)} }
	consumeInboxes := func(r *rig.UnreadBroker) {
		r.Drain(pocketmq.ConsumerConfig{Group: "G", LightParent: "T", Subscriptions: rig.All(inboxes...)})
	}
	consumeLite := func(r *rig.UnreadBroker) { r.Drain(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}) }
	for name, tc := range map[string]struct {
		prepare, free  func(*rig.UnreadBroker)
		rivalKiB, size int
		next           func(int) pocketmq.Message
		want           string
	}{
		"many light queues": {size: 10, next: toAll, want: `messages in 200 light queues` + unread, free: consumeInboxes},
		"deleted light queues": {
			size: 10, next: toAll, want: unread,
			free: func(r *rig.UnreadBroker) {
				for _, inbox := range inboxes {
					require.NoError(r.T, r.Cluster.Admin().DeleteTopic(r.T.Context(), inbox))
				}
			},
		},
		"light queues of a group": {
			prepare: consumeInboxes, size: 10, next: toAll, free: consumeInboxes,
			want: `messages in 200 light queues, such as topic T's %LMQ%u\d+ for consumer group G: consume or skip them`,
		},
		"a consumed parent": {
			prepare: func(r *rig.UnreadBroker) { r.Consume(pocketmq.ConsumerConfig{Group: "parent"}) },
			size:    10, next: toAll, want: unread, free: consumeInboxes,
		},
		"one light queue each": {rivalKiB: rival, size: rig.UnreadBody, next: toOne, want: `messages in 20 light queues` + unread, free: consumeInboxes},
		"a new light queue each": {
			size: 10, want: unread,
			next: func(i int) pocketmq.Message { return pocketmq.Message{LightQueues: rig.InboxNames(i, 1)} },
		},
		"lite topics": {rivalKiB: rival, size: rig.UnreadBody, next: toLite, want: `messages of topic T, which has no subscription: consume`, free: consumeLite},
		"lite topics of a group": {
			prepare: consumeLite, rivalKiB: rival, size: rig.UnreadBody, next: toLite, want: `messages of topic T for consumer group G, which has no consumer: consume`,
			free: func(r *rig.UnreadBroker) {
				require.NoError(r.T, r.Cluster.Admin().SkipBacklog(r.T.Context(), "G", "T"))
			},
		},
		"a new lite topic each": {
			prepare: consumeLite, size: 10, want: `messages of topic T for consumer group G, which has no consumer: consume`,
			next: func(i int) pocketmq.Message { return pocketmq.Message{LiteTopic: fmt.Sprint("n", i)} },
		},
		"scheduled lite messages": {
			rivalKiB: rival, size: rig.UnreadBody, want: `scheduled messages of topic T: wait.*Producer.Recall`,
			next: func(int) pocketmq.Message { return pocketmq.Message{LiteTopic: "n", Delay: time.Hour} },
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewUnreadBroker(t)
				if tc.prepare != nil {
					tc.prepare(r)
				}
				sendToU(r, tc.rivalKiB)
				refusal := refusalOf(r, tc.size, tc.next)
				assert.Regexp(t, tc.want, refusal)
				assert.Contains(t, refusal, "(BrokerConfig.MaxBytes is 4 MiB)")
				// Sends may take about three quarters of the limit.
				assert.InEpsilon(t, 3*rig.UnreadLimit/4>>10-tc.rivalKiB, offeredKiB(t, refusal), 0.4)
				if tc.free != nil {
					tc.free(r)
					time.Sleep(time.Minute)
					sendToU(r, 512)
				}
			})
		})
	}
}

func TestAFullBrokerNamesDiscardedTransactions(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		unknown := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
		const transactions = 120 // more than half of what the broker takes
		for i := range transactions {
			require.NoError(t, rig.ErrorOf(r.Producer.SendInTransaction(t.Context(), rig.WithBody(pocketmq.Message{}), unknown)))
			if i%30 == 29 { // an open transaction also needs the room for its commit
				time.Sleep(20 * time.Minute)
			}
		}
		refusal := refusalOf(r, rig.UnreadBody, func(int) pocketmq.Message { return pocketmq.Message{} })
		assert.Contains(t, refusal, "120 discarded transactions in topic "+message.DiscardedTransactionTopic)
		assert.InEpsilon(t, transactions*rig.UnreadBody>>10, offeredKiB(t, refusal), 0.1)
	})
}

// A subscription outlasts its light queue.
func TestAFullBrokerNamesItsSubscriptionsAndFreesDeletedOnes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const advice = `subscriptions, most of them of consumer group G: .*Admin.DeleteSubscription`
		r := rig.NewUnreadBroker(t)
		admin := r.Cluster.Admin()
		send := func(size int) error {
			m := pocketmq.Message{Topic: "T", Body: make([]byte, size)}
			_, _ = rand.Read(m.Body)
			return rig.ErrorOf(r.Producer.Send(t.Context(), &m))
		}
		var names []string
		subscribe := func(n int) {
			filters := make(map[string]pocketmq.Filter)
			for _, name := range rig.InboxNames(len(names), n) {
				name += strings.Repeat("x", 110)
				names = append(names, name)
				filters[name] = pocketmq.Filter{}
			}
			require.NoError(t, r.Consume(pocketmq.ConsumerConfig{Group: "G", LightParent: "T", Subscriptions: filters}).Close())
			time.Sleep(time.Minute)
			_ = send(1) // the checkpoint that follows resizes the reserve
			time.Sleep(time.Minute)
		}
		subscribe(1700)
		subscribe(600)
		assert.Regexp(t, advice, send(400<<10), "not the message's size")
		subscribe(300)
		require.Regexp(t, advice, send(1))

		if !testenv.Long() { // each deletion rewrites a large file
			return
		}
		for _, name := range names[:700] {
			require.NoError(t, admin.DeleteTopic(t.Context(), name))
			require.NoError(t, admin.DeleteSubscription(t.Context(), "G", name))
		}
		time.Sleep(time.Minute)
		assert.NoError(t, send(1))
	})
}

// The manual advises both deletions, and an application may make them for any number of names.
func TestADeletedLightQueueAndItsSubscriptionLeaveNoOffsetEntry(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		admin, names := r.Cluster.Admin(), rig.InboxNames(0, 2)
		filters := map[string]pocketmq.Filter{names[0]: {}, names[1]: {}}
		require.NoError(t, r.Consume(pocketmq.ConsumerConfig{Group: "G", LightParent: "T", Subscriptions: filters}).Close())
		r.Send(1, pocketmq.Message{LightQueues: names})

		require.NoError(t, admin.DeleteTopic(t.Context(), names[0]))
		require.NoError(t, admin.DeleteSubscription(t.Context(), "G", names[0]))
		require.NoError(t, admin.DeleteSubscription(t.Context(), "G", names[1]))
		require.NoError(t, admin.DeleteTopic(t.Context(), names[1]))
		assertLightQueuesLoseTheirOffsets(r)
	})
}

// The running consumer commits the offset 0 of the deleted queue.
func TestALightQueueThatIsDeletedJustBeforeARestartLeavesNoOffsetEntry(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		admin, names := r.Cluster.Admin(), rig.InboxNames(0, 1)
		co := r.Consume(pocketmq.ConsumerConfig{Group: "G", LightParent: "T", Subscriptions: rig.All(names[0])})
		r.Send(1, pocketmq.Message{LightQueues: names})
		time.Sleep(time.Second)
		require.NoError(t, admin.DeleteTopic(t.Context(), names[0]))
		time.Sleep(time.Second)
		require.NoError(t, co.Shutdown(t.Context()))
		require.NoError(t, admin.DeleteSubscription(t.Context(), "G", names[0]))

		require.NoError(t, r.Cluster.Kill("broker-a", 0))
		require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
		assertLightQueuesLoseTheirOffsets(r)
	})
}

// assertLightQueuesLoseTheirOffsets closes the cluster.
func assertLightQueuesLoseTheirOffsets(r *rig.UnreadBroker) {
	time.Sleep(time.Minute)
	dir := r.Cluster.Master("broker-a").Dir()
	require.NoError(r.T, r.Cluster.Close())
	saved, err := os.ReadFile(filepath.Join(dir, "config", "consumerOffset.json"))
	require.NoError(r.T, err)
	assert.NotContains(r.T, string(saved), "%LMQ%")
}

// The settings alone fill the broker, so it keeps no message whose shares the status could count.
func TestAnEmptyBrokerThatRefusesSendsReportsNoRoom(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		metrics := r.Cluster.Broker("broker-a", 0).Metrics
		const free = 1200 << 10 // above the minimum of a sixth, and below the debt and the shares
		isFilled := func() bool { return metrics().Store.DirBytes >= rig.UnreadLimit-free }
		for i := 0; !isFilled(); i++ {
			name := fmt.Sprint(strings.Repeat("t", 120), i)
			require.NoError(t, r.Cluster.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: name, ReadQueues: 1}))
			time.Sleep(100 * time.Millisecond)
			if isFilled() { // that measurement may include a temporary file, or a journal that is then rewritten
				time.Sleep(time.Minute)
			}
		}

		before := metrics()
		require.ErrorIs(t, rig.ErrorOf(r.Producer.Send(t.Context(), rig.Text("T", "small"))), pocketmq.ErrDiskFull)
		assert.Zero(t, before.Store.RoomBytes)
		assert.False(t, before.Status.Writable)
	})
}

func TestAFullBrokerNamesTheDeadLetterTopicsOfDeletedGroups(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		admin := r.Cluster.Admin()
		group := func(i int) string { return fmt.Sprintf("%s%04d", strings.Repeat("g", 110), i) }
		const groups = 1200
		require.NoError(t, admin.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group(0)}))
		for i := range groups {
			require.NoError(t, admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: message.DLQTopic(group(i)), ReadQueues: 1}))
		}
		r.Send(1, pocketmq.Message{}) // like a dead letter, it causes a checkpoint, after which the store measures the settings
		time.Sleep(time.Minute)
		large := pocketmq.Message{Topic: "T", Body: make([]byte, 700<<10)}
		_, _ = rand.Read(large.Body)

		err := rig.ErrorOf(r.Producer.Send(t.Context(), &large))
		assert.ErrorContains(t, err, ", and 1199 of the topics are for the dead letters of deleted groups, such as "+message.DLQTopic(group(1)))
	})
}

// drainForLargeSend leaves consumed messages that take the room of a large one, and returns a call that sends that once.
func drainForLargeSend(r *rig.UnreadBroker) func() error {
	r.Consume(pocketmq.ConsumerConfig{Group: "G"})
	r.Pass(pocketmq.Message{})
	time.Sleep(time.Minute)
	large := pocketmq.Message{Topic: "T", Body: make([]byte, 700<<10)}
	_, _ = rand.Read(large.Body)
	p := rig.Producer(r.T, r.Cluster, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
	return func() error { return rig.ErrorOf(p.Send(r.T.Context(), new(large))) }
}

func TestADrainedBrokerMakesRoomForALargeSend(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		send := drainForLargeSend(rig.NewUnreadBroker(t))
		assert.NoError(t, send())
	})
}

func TestASlowBrokerAdvisesToRepeatALargeSend(t *testing.T) {
	type scenario struct {
		slowMeasurement int64 // the first after the send is 1
		advice          string
	}
	rig.EachInBubble(t, map[string]scenario{
		"before the deletion": {1, "awaits its deletion, so try again"},
		"after the deletion":  {2, "try again, or raise the limit"},
	}, func(t *testing.T, s scenario) {
		var untilSlow atomic.Int64
		r := rig.NewUnreadBroker(t, func(cfg *pocketmq.BrokerConfig) {
			cfg.FreeBytes = func(string) (int64, error) {
				if untilSlow.Add(-1) == 0 {
					time.Sleep(time.Second)
				}
				return 1 << 40, nil
			}
		})
		send := drainForLargeSend(r)
		time.Sleep(time.Millisecond) // past the periodic measurement
		untilSlow.Store(s.slowMeasurement)
		require.ErrorContains(t, send(), s.advice)
		time.Sleep(time.Second)
		assert.NoError(t, send())
	})
}

func TestDeletedGroupsFreeTheirSpace(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewUnreadBroker(t)
		group := func(i int) string { return fmt.Sprint(strings.Repeat("g", 110), i) }
		const groups = 1200
		for i := range groups {
			require.NoError(t, r.Cluster.Admin().CreateSubscription(t.Context(), group(i), "U"))
		}
		for i := range groups - 1 {
			require.NoError(t, r.Cluster.Admin().DeleteSubscription(t.Context(), group(i), "U"))
		}
		time.Sleep(time.Minute)
		large := pocketmq.Message{Topic: "T", Body: make([]byte, 700<<10)}
		_, _ = rand.Read(large.Body)
		assert.ErrorContains(t, rig.ErrorOf(r.Producer.Send(t.Context(), new(large))), "and 1 subscriptions: delete", "the last one is not the cause")

		for i := range groups {
			require.NoError(t, r.Cluster.Admin().DeleteGroup(t.Context(), group(i)))
		}
		time.Sleep(time.Minute)
		for began := time.Now(); rig.ErrorOf(r.Producer.Send(t.Context(), new(large))) != nil; time.Sleep(time.Second) {
			require.Less(t, time.Since(began), time.Minute)
		}
	})
}

// A few large messages hold most of the space. Many small ones come before or after them.
func TestAFullBrokerWeighsMessagesOfDifferentSizes(t *testing.T) {
	const largeKiB, largeCount, smallCount = 280, 5, 600
	type scenario struct {
		small, large pocketmq.Message
		want         string
	}
	scenarios := map[string]scenario{
		"timers":       {pocketmq.Message{Topic: "U", Delay: time.Hour}, pocketmq.Message{Topic: "T", Delay: time.Hour}, "about 5 scheduled messages of topic T:"},
		"delay levels": {pocketmq.Message{Topic: "U", DelayLevel: 18}, pocketmq.Message{Topic: "T", DelayLevel: 18}, "about 5 scheduled messages of topic T:"},
		"a backlog":    {pocketmq.Message{Topic: "U"}, pocketmq.Message{Topic: "U"}, "605 messages of topic U,"},
	}
	for order, smallBefore := range map[string]int{"large first": 0, "large between": smallCount / 3, "large last": smallCount} {
		t.Run(order, func(t *testing.T) {
			rig.EachInBubble(t, scenarios, func(t *testing.T, s scenario) {
				r := rig.NewUnreadBroker(t)
				send := func(m pocketmq.Message, size int) error {
					m.Body = make([]byte, size)
					_, _ = rand.Read(m.Body)
					time.Sleep(10 * time.Millisecond)
					return rig.ErrorOf(r.Producer.Send(t.Context(), &m))
				}
				sendMany := func(n int, m pocketmq.Message, size int) {
					for range n {
						require.NoError(t, send(m, size))
					}
				}
				sendMany(smallBefore, s.small, 1)
				sendMany(largeCount, s.large, largeKiB<<10)
				sendMany(smallCount-smallBefore, s.small, 1)

				err := send(s.large, 700<<10)
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				assert.ErrorContains(t, err, s.want)
				assert.InEpsilon(t, largeCount*largeKiB, offeredKiB(t, err.Error()), 0.15)
			})
		})
	}
}
