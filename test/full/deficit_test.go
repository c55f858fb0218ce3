package full_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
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

// uncleanableWarning is part of the store's warning that the cleaner has lost its share.
const uncleanableWarning = "too full to move the kept messages"

// largeBody is the size of the waiting messages of a deficitRig.
const largeBody = 400 << 10

// deficitRig is a durable broker whose disk another program can fill. A consumer keeps up with it.
type deficitRig struct {
	t    *testing.T
	cfg  pocketmq.ClusterConfig
	c    *pocketmq.Cluster
	p    *pocketmq.Producer
	size atomic.Int64 // of the disk
	log  rig.WarningLines

	measurement atomic.Int64 // the time.Duration that it takes to measure the disk
}

func newDeficitRig(t *testing.T, changes ...func(*pocketmq.ClusterConfig)) *deficitRig {
	r := &deficitRig{t: t}
	r.size.Store(12 << 20)
	broker := pocketmq.BrokerConfig{
		MinFreeBytes: 1 << 20, CommitLogFileSize: 64 << 10, TransactionMaxChecks: 1, Logger: r.log.Logger(),
		FreeBytes: func(dir string) (int64, error) {
			defer time.Sleep(time.Duration(r.measurement.Load()))
			return max(r.size.Load()-rig.DiskUsage(dir), 0), nil
		},
	}
	r.cfg = pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}, Groups: rig.Pair(0, broker)}
	for _, change := range changes {
		change(&r.cfg)
	}
	r.c = rig.Run(t, r.cfg)
	rig.StartReceiving(t, r.c, "T")
	r.p = rig.Producer(t, r.c, pocketmq.ProducerConfig{CompressOver: -1})
	return r
}

func (r *deficitRig) send(size int, delay time.Duration) {
	require.NoError(r.t, rig.ErrorOf(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, size), Delay: delay})))
}

// sendUntilRefused stops at the first refusal. A later send may succeed, because sends that overlap a
// slow measurement count twice until the next one.
func (r *deficitRig) sendUntilRefused(send func() error) {
	var err error
	for err == nil {
		err = send()
	}
	require.ErrorIs(r.t, err, pocketmq.ErrDiskFull)
}

// leave sets the free space, and waits until the broker has acted on it.
func (r *deficitRig) leave(bytes int64) {
	synctest.Wait()
	r.size.Store(rig.DiskUsage(r.c.Master("broker-a").Dir()) + bytes)
	time.Sleep(time.Minute)
}

// roomForOneCopy allows a step of the cleaner or a delivery, but not both.
const roomForOneCopy = largeBody * 7 / 4

func TestMovedTransactionsAreCommittedInADeficit(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDeficitRig(t)
		var open []protocol.EndTransactionRequest
		for range 3 {
			open = append(open, rig.PrepareRaw(t, r.c, "T", strings.Repeat("x", largeBody)))
		}
		for range 10 {
			r.send(largeBody, 0)
		}
		r.leave(roomForOneCopy)
		require.Greater(t, r.c.Master("broker-a").Status().MinPosition, open[2].Position, "all have moved")
		for range 3 { // the broker deletes the rest of the consumed messages
			r.leave(roomForOneCopy)
		}

		require.ErrorIs(t, rig.EndRaw(t, r.c, open[2], protocol.TransactionCommit), pocketmq.ErrDiskFull, "it is not in the first file")
		for _, q := range open {
			require.NoError(t, rig.EndRaw(t, r.c, q, protocol.TransactionCommit))
			time.Sleep(time.Minute)
		}
	})
}

func TestATimerOfTheFirstFileLendsNoSpaceToOthersThatAreDue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDeficitRig(t)
		r.send(1, 2*time.Minute)
		r.send(largeBody, time.Hour)
		r.send(largeBody, 2*time.Minute)
		r.leave(roomForOneCopy)
		time.Sleep(5 * time.Minute)
		assert.NotContains(t, r.log.String(), uncleanableWarning)

		r.leave(largeBody / 2)
		assert.Equal(t, 1, strings.Count(r.log.String(), uncleanableWarning))
	})
}

// Until its handler returns, both the discarded transaction and the committed one name the light queues.
func TestASlowResumerCausesNoDeficit(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDeficitRig(t)
		var resumed atomic.Bool
		check := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			if resumed.Load() {
				return pocketmq.TransactionCommit, nil
			}
			return pocketmq.TransactionUnknown, nil
		}
		rig.Producer(t, r.c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: check})
		queues := []string{"%LMQ%a", "%LMQ%b", "%LMQ%c", "%LMQ%d"}
		var handled atomic.Int64
		failOnce := pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if m.ReconsumeTimes == 0 {
				return pocketmq.RetryIn(rig.ErrTrial, 30*time.Second)
			}
			handled.Add(1)
			return nil
		})
		for i, name := range slices.Repeat(queues, 2) {
			rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: fmt.Sprint("light", i), LightParent: "T", Subscriptions: rig.All(name), Handler: failOnce})
		}
		rig.PrepareRaw(t, r.c, "T", strings.Repeat("x", largeBody), message.PropInnerMultiDispatch, strings.Join(queues, ","))
		time.Sleep(3 * time.Minute)
		const shares = 5 * largeBody
		for range 2 { // the broker deletes the prepared record
			r.leave(int64(len(queues))*largeBody + shares)
		}

		rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: rig.All(message.DiscardedTransactionTopic),
			Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
				resumed.Store(true)
				defer time.Sleep(3 * time.Minute)
				return r.c.Admin().ResumeTransaction(ctx, m)
			})})
		time.Sleep(10 * time.Minute)
		assert.NotContains(t, r.log.String(), uncleanableWarning)
		assert.EqualValues(t, 2*len(queues), handled.Load())
	})
}

func TestOutcomesThatPrecedeTheMeasurementOfTheirMessageLeaveItsShares(t *testing.T) {
	t.Parallel()
	const slowlyMeasured = 3 // a seed; see measurementTime
	mix := fullMix{
		Limit: rig.SmallLimit, OnDisk: true, Readers: slices.Repeat([]readerKind{pullReader}, 4), Routes: []rig.MessageRoute{rig.PlainRoute},
		RetryIn: 30 * time.Second, MaxReconsume: 1 << 20,
	}
	testenv.Histories(t, testenv.Seeds(slowlyMeasured, 1), func(t *testing.T, rec *testenv.Run) {
		h := newFullHistory(t, rec, func(*rand.Rand) fullMix { return mix })
		h.setFailure(retryInFailure)
		require.True(t, h.send(fullMessage{size: 800 << 10, route: rig.PlainRoute, timing: atOnce}, 1))
		h.sleep(time.Minute)
		h.drain()
		h.refill()
	})
}

// A commit in a light queue ends the debt of its copies. A crash may lose it, so sends must not depend on that room.
func TestACrashAfterCommitsCausesNoDeficit(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDeficitRig(t)
		queues := []string{"%LMQ%a", "%LMQ%b", "%LMQ%c", "%LMQ%d", "%LMQ%e", "%LMQ%f"}
		var handled atomic.Int64
		count := pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
			handled.Add(1)
			return nil
		})
		readLightQueues := func() {
			for i, name := range queues {
				c := rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: fmt.Sprint("light", i), LightParent: "T", Subscriptions: rig.All(name), Handler: count})
				time.Sleep(100 * time.Millisecond)
				require.NoError(t, c.Close())
			}
		}
		fill := func(lightQueues ...string) (sent int) {
			for refused := 0; refused < 3; {
				_, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 16<<10), LightQueues: lightQueues})
				if err == nil {
					sent++
					continue
				}
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				refused++
				synctest.Wait() // for the measurement that a refusal requests
			}
			return sent
		}
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "stopped", "T"))
		readLightQueues()
		sent := fill(queues...)
		time.Sleep(time.Minute)

		readLightQueues()
		require.EqualValues(t, sent*len(queues), handled.Load())
		// Few or none fit, because sends leave the room of consumed records.
		fill()
		require.NoError(t, r.c.Kill("broker-a", 0)) // before Timings.OffsetPersist has passed
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		assert.NotContains(t, r.log.String(), uncleanableWarning)
	})
}

// Its lite topics still hold the messages that another group keeps.
func TestALiteGroupThatReturnsCausesNoDeficit(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"sends take the room": false, "retries take the room": true}, func(t *testing.T, failsFirst bool) {
		r := newDeficitRig(t)
		fill := func() {
			for i, refused := 0, 0; refused < 3; i++ {
				_, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprint("name", i%30), Body: make([]byte, 16<<10)})
				if err != nil {
					require.ErrorIs(t, err, pocketmq.ErrDiskFull)
					refused++
					time.Sleep(5 * time.Second)
				}
			}
		}
		fail := func(context.Context, []*pocketmq.MessageExt) error {
			return pocketmq.RetryIn(rig.ErrTrial, 5*time.Minute)
		}
		lite := pocketmq.ConsumerConfig{Group: "lite", LiteTopics: true, Subscriptions: rig.All("T"), Handler: fail}
		audit := pocketmq.ConsumerConfig{Group: "audit", Subscriptions: rig.All("T"), Handler: fail}
		require.NoError(t, rig.Consumer(t, r.c, audit).Close())
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "stopped", "T"))
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "stopped", "T")) // it reads the parent's own queues
		co := rig.Consumer(t, r.c, lite)
		fill()
		require.NoError(t, co.Close())
		require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), "lite", "T"))
		time.Sleep(time.Minute)
		if failsFirst {
			rig.Consumer(t, r.c, audit)
			time.Sleep(time.Minute)
		} else {
			fill()
		}

		rig.Consumer(t, r.c, lite)
		time.Sleep(time.Minute)
		assert.NotContains(t, r.log.String(), uncleanableWarning)
	})
}

// Each group stores an offset for each lite topic, and the state of its pops.
func TestManyGroupsOfManyLiteTopicsStayWithinTheLimit(t *testing.T) {
	succeed := func(context.Context, []*pocketmq.MessageExt) error { return nil }
	rig.EachInBubble(t, map[string]func(context.Context, []*pocketmq.MessageExt) error{"they succeed": succeed, "they fail": retryTomorrow},
		func(t *testing.T, handler func(context.Context, []*pocketmq.MessageExt) error) {
			groups := []string{"a", "b", "c", "d", "e", "f"}
			cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{})}
			cfg.Subscriptions = map[string][]string{"stopped": {"T"}}
			for _, group := range groups {
				cfg.Subscriptions[group] = []string{"T"}
			}
			r := rig.NewLimitedBroker(t, cfg)
			for i := 0; rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprintf("%060d", i), Body: []byte("x")})) == nil; i++ {
				time.Sleep(time.Millisecond)
			}
			for _, group := range groups {
				rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: group, LiteTopics: true, Subscriptions: rig.All("T"), Handler: handler})
			}
			time.Sleep(25 * time.Second)
			r.WithinLimit()
		})
}

// The late group keeps a message whose room a retry has taken, and its own retries wait for those of the first group.
func TestLargeRetriesAreDeliveredAfterAGroupJoinsLate(t *testing.T) {
	joins := map[string]time.Duration{"before the first commit": 3675 * time.Millisecond, "after it": 5200 * time.Millisecond}
	eachVariant(t, "before the first commit", joins, func(t *testing.T, joinsAfter time.Duration) {
		broker := pocketmq.BrokerConfig{
			MinFreeBytes: smallestDisk / 6, CommitLogFileSize: smallestDisk / 64,
			FreeBytes: func(dir string) (int64, error) { return max(smallestDisk-rig.DiskUsage(dir), 0), nil },
		}
		c := rig.Run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, broker),
			Topics: map[string]int{"T": 4}, Subscriptions: map[string][]string{"first": {"T"}},
		})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
		send := func(delay time.Duration) error {
			defer synctest.Wait()
			return rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 2_500_000), Delay: delay}))
		}
		for range 4 {
			require.NoError(t, send(time.Minute))
		}
		for send(0) == nil {
			continue
		}
		outageEnd := time.Now().Add(2 * joinsAfter)
		handler := func(context.Context, []*pocketmq.MessageExt) error {
			if time.Now().Before(outageEnd) {
				return pocketmq.RetryIn(rig.ErrTrial, 300*time.Millisecond)
			}
			return nil
		}
		for _, group := range []string{"first", "late"} {
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All("T"), Handler: handler})
			time.Sleep(joinsAfter)
		}

		time.Sleep(5 * time.Minute)
		status := c.Master("broker-a").Status()
		assert.Empty(t, status.Kept)
		assert.Zero(t, status.PendingTimers)
		assert.NoError(t, send(0))
	})
}
