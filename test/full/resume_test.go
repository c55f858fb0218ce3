package full_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Retries of the resuming group would use up the share of outcomes, and wait for the groups that need it.
func TestResumingDuringAnOutageDoesNotStopAFullBroker(t *testing.T) {
	t.Parallel()
	groups := [][]readerKind{{pullReader, pullReader}, {pullReader}, {popReader, pullReader}, {liteReader}}
	for _, readers := range groups[:testenv.Size(1, len(groups))] {
		for _, failure := range testenv.Size([]handlerFailure{retryInFailure}, []handlerFailure{retryInFailure, deadLetterFailure}) {
			for _, onDisk := range testenv.Size([]bool{true}, []bool{true, false}) {
				mix := fullMix{
					Limit: rig.SmallLimit, OnDisk: onDisk, Readers: readers, Routes: []rig.MessageRoute{readers[0].route()},
					Failures: []handlerFailure{failure}, RetryIn: 30 * time.Second, MaxReconsume: 1 << 20, LiteNames: 4, Discards: true,
				}
				if onDisk {
					mix.scaleToDisk()
				}
				t.Run(fmt.Sprint(readers, failure, ",OnDisk=", onDisk), func(t *testing.T) { resumeHistory(t, mix) })
			}
		}
	}
}

func resumeHistory(t *testing.T, mix fullMix) {
	t.Parallel()
	sizes := []int{600_000, 300_000, 150_000}
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(1, len(sizes))), func(t *testing.T, rec *testenv.Run) {
		h := newFullHistory(t, rec, func(*rand.Rand) fullMix { return mix })
		m := fullMessage{size: min(sizes[rec.Seed%uint64(len(sizes))]*int(mix.Limit/rig.SmallLimit), largestBody), route: mix.Routes[0], timing: inOpenTransaction}
		for h.send(m, 1) { // one at a time, because checks do not count at a full broker
			h.sleep(transactionImmunity + time.Minute)
		}
		h.resumeDuringOutage()
		h.drain()
		h.refill()
	})
}

// The resuming group fails for its own reasons at first, so its retries do hold the share of outcomes.
func TestRetriesOfDiscardedTransactionsAreResumedPastABacklog(t *testing.T) {
	rig.SkipUnlessLong(t)
	t.Run("plain", func(t *testing.T) { resumeRetries(t, "") })
	t.Run("lite", func(t *testing.T) { resumeRetries(t, "a") })
	t.Run("light", func(t *testing.T) { resumeRetries(t, "", "%LMQ%a", "%LMQ%b") })
	t.Run("light with two groups", func(t *testing.T) { resumeRetries(t, "", "%LMQ%a", "%LMQ%a") })
}

// resumeRetries starts one group for the topic, one for its lite topic, and one for each item of lightQueues.
func resumeRetries(t *testing.T, liteTopic string, lightQueues ...string) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1}),
			Timings: pocketmq.Timings{TransactionScan: time.Second, TransactionImmunity: time.Second}})
		var recovered atomic.Bool
		decide := func(context.Context) (pocketmq.TransactionState, error) {
			if recovered.Load() {
				return pocketmq.TransactionCommit, nil
			}
			return pocketmq.TransactionUnknown, nil
		}
		p := rig.Producer(t, r.Cluster, pocketmq.ProducerConfig{Group: "shop", CompressOver: -1,
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return decide(ctx)
			}})
		for range 400 {
			m := &pocketmq.Message{Topic: "T", LiteTopic: liteTopic, LightQueues: slices.Compact(slices.Clone(lightQueues)), Body: make([]byte, 8000)}
			if _, err := p.SendInTransaction(t.Context(), m, decide); err == nil {
				r.Sent++
			}
			time.Sleep(200 * time.Millisecond)
		}
		require.Less(t, r.Sent, 400, "the broker is full")
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: rig.All(message.DiscardedTransactionTopic), Concurrency: 2,
			Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
				if !recovered.Load() {
					return pocketmq.RetryIn(errors.New(strings.Repeat("x", 1000)), 2*time.Minute)
				}
				return r.Cluster.Admin().ResumeTransaction(ctx, m)
			})})
		time.Sleep(100 * time.Second)
		recovered.Store(true)
		if liteTopic != "" {
			rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "lite", Subscriptions: rig.All("T"), LiteTopics: true,
				Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return nil })})
		}
		var handled atomic.Int64
		failOnce := pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if m.ReconsumeTimes == 0 {
				return pocketmq.RetryIn(rig.ErrTrial, time.Second)
			}
			handled.Add(1)
			return nil
		})
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: failOnce})
		for i, name := range lightQueues {
			rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: fmt.Sprint("light", i), LightParent: "T", Subscriptions: rig.All(name), Handler: failOnce})
		}
		want := int64(r.Sent * (1 + len(lightQueues)))
		for began := time.Now(); handled.Load() < want; time.Sleep(10 * time.Second) {
			require.Less(t, time.Since(began), 30*time.Minute, "%d of %d are handled: %+v", handled.Load(), want, r.Cluster.Master("broker-a").Status().Kept)
		}
	})
}

// Sends may take the room that a discarded transaction had for its lite topic or light queues.
func TestResumingBesideALaterBacklogStaysWithinTheLimit(t *testing.T) {
	type shape struct {
		transactions int
		message      func(i int) pocketmq.Message
		consumer     pocketmq.ConsumerConfig
	}
	eachVariant(t, "lite topics", map[string]shape{
		"lite topics": {
			transactions: 300,
			message:      func(i int) pocketmq.Message { return pocketmq.Message{LiteTopic: fmt.Sprint("user", i)} },
			consumer:     pocketmq.ConsumerConfig{Subscriptions: rig.All("T"), LiteTopics: true},
		},
		"light queues": {
			transactions: 3,
			message:      func(i int) pocketmq.Message { return pocketmq.Message{LightQueues: rig.InboxNames(300*i, 300)} },
			consumer:     pocketmq.ConsumerConfig{Subscriptions: rig.All(rig.InboxNames(0, 900)...), LightParent: "T"},
		},
	}, func(t *testing.T, s shape) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1}),
			Timings: pocketmq.Timings{TransactionScan: time.Second, TransactionImmunity: time.Second}})
		var recovered atomic.Bool
		decide := func(context.Context) (pocketmq.TransactionState, error) {
			if recovered.Load() {
				return pocketmq.TransactionCommit, nil
			}
			return pocketmq.TransactionUnknown, nil
		}
		p := rig.Producer(t, r.Cluster, pocketmq.ProducerConfig{Group: "shop", CompressOver: -1,
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return decide(ctx)
			}})
		want := 0
		for i := range s.transactions {
			m := s.message(i)
			m.Topic, m.Body = "T", []byte("x")
			require.NoError(t, rig.ErrorOf(p.SendInTransaction(t.Context(), &m, decide)))
			want += max(len(m.LightQueues), 1)
		}
		time.Sleep(time.Minute)
		require.NoError(t, r.Cluster.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "filler"}))
		for rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "filler", Body: make([]byte, 8<<10)})) == nil {
			time.Sleep(100 * time.Millisecond)
		}

		recovered.Store(true)
		var handled atomic.Int64
		s.consumer.Group = "G"
		s.consumer.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
			handled.Add(1)
			return nil
		})
		rig.Consumer(t, r.Cluster, s.consumer)
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: rig.All(message.DiscardedTransactionTopic),
			Handler: pocketmq.EachMessage(r.Cluster.Admin().ResumeTransaction)})
		for began := time.Now(); handled.Load() < int64(want); time.Sleep(time.Second) {
			require.Less(t, time.Since(began), 30*time.Minute, "%d of %d are handled", handled.Load(), want)
		}
	})
}
