package rig

import (
	"context"
	"crypto/rand"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// UnreadBroker is a durable broker with a small MaxBytes and the topics T and U.
type UnreadBroker struct {
	T        *testing.T
	Cluster  *pocketmq.Cluster
	Producer *pocketmq.Producer
	Events   EventLog
	Handled  atomic.Int64
}

func NewUnreadBroker(t *testing.T, changes ...func(*pocketmq.BrokerConfig)) *UnreadBroker {
	r := &UnreadBroker{T: t}
	broker := pocketmq.BrokerConfig{MaxBytes: UnreadLimit}
	for _, change := range changes {
		change(&broker)
	}
	r.Cluster = Run(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 2, "U": 1}, OnEvent: r.Events.Add,
		Groups: Pair(0, broker),
	})
	r.Producer = Producer(t, r.Cluster, pocketmq.ProducerConfig{Group: "P",
		CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
	return r
}

func (r *UnreadBroker) Send(n int, m pocketmq.Message) {
	for range n {
		require.NoError(r.T, ErrorOf(r.Producer.Send(r.T.Context(), WithBody(m))))
	}
}

// Pass sends more than the limit, at a pace that lets the broker free what is consumed.
func (r *UnreadBroker) Pass(m pocketmq.Message) {
	for range 5 * UnreadLimit / 4 / UnreadBody {
		r.Send(1, m)
		time.Sleep(time.Second)
	}
	assert.Empty(r.T, EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
}

func (r *UnreadBroker) Consume(cfg pocketmq.ConsumerConfig) *pocketmq.Consumer {
	if cfg.Subscriptions == nil {
		cfg.Subscriptions = All("T")
	}
	cfg.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
		r.Handled.Add(1)
		return nil
	})
	return Consumer(r.T, r.Cluster, cfg)
}

func (r *UnreadBroker) RequireConsumed(group string) {
	ctx, cancel := context.WithTimeout(r.T.Context(), 10*time.Minute)
	defer cancel()
	require.NoError(r.T, r.Cluster.WaitConsumed(ctx, group))
}

// Drain runs a consumer until its group has no lag, and returns the number of its messages.
func (r *UnreadBroker) Drain(cfg pocketmq.ConsumerConfig) int64 {
	before := r.Handled.Load()
	co := r.Consume(cfg)
	time.Sleep(10 * time.Second)
	r.RequireConsumed(cfg.Group)
	require.NoError(r.T, co.Shutdown(r.T.Context()))
	return r.Handled.Load() - before
}

const (
	UnreadLimit = 4 << 20
	UnreadBody  = 16 << 10
)

// WithBody returns m for topic T, with a body that does not compress.
func WithBody(m pocketmq.Message) *pocketmq.Message {
	m.Topic, m.Body = "T", make([]byte, UnreadBody)
	_, _ = rand.Read(m.Body)
	return &m
}
