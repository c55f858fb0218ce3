package rig

import (
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// LimitedBroker is a broker with MaxBytes and topic T. It checks the directory's size throughout.
type LimitedBroker struct {
	T        *testing.T
	Cluster  *pocketmq.Cluster
	Producer *pocketmq.Producer
	Events   EventLog
	Sent     int
	Names    int // of the lite topics that it sends to
}

func NewLimitedBroker(t *testing.T, cfg pocketmq.ClusterConfig) *LimitedBroker {
	r := &LimitedBroker{T: t}
	cfg.Topics, cfg.OnEvent = map[string]int{"T": 2}, r.Events.Add
	cfg.Groups[0].Config.MaxBytes = SmallLimit
	r.Cluster = Run(t, cfg)
	r.Producer = Producer(t, r.Cluster, pocketmq.ProducerConfig{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		defer close(done)
		for ; ctx.Err() == nil && r.WithinLimit(); time.Sleep(2 * time.Second) {
		}
	}()
	return r
}

func (r *LimitedBroker) Size(b *pocketmq.Broker) (bytes int64) {
	_ = filepath.WalkDir(b.Dir(), func(_ string, e fs.DirEntry, err error) error {
		if err == nil { // else retention has removed it
			if info, err := e.Info(); err == nil && !e.IsDir() {
				bytes += info.Size()
			}
		}
		return nil
	})
	return bytes
}

func (r *LimitedBroker) WithinLimit() (ok bool) {
	for b := range r.Cluster.Brokers() {
		if !assert.LessOrEqual(r.T, r.Size(b), int64(SmallLimit)) {
			return false
		}
	}
	return true
}

// Send sends a batch of about 16 KiB with bodies of a size.
func (r *LimitedBroker) Send(size int) error {
	batch := make([]*pocketmq.Message, max(16<<10/(size+200), 1))
	for i := range batch {
		batch[i] = &pocketmq.Message{Topic: "T", Body: make([]byte, size)}
		if r.Names > 0 {
			batch[i].LiteTopic = fmt.Sprint("name", r.Sent/len(batch)%r.Names)
		}
		_, _ = rand.Read(batch[i].Body)
	}
	_, err := r.Producer.SendBatch(r.T.Context(), batch)
	if err == nil {
		r.Sent += len(batch)
	}
	return err
}

func (r *LimitedBroker) Fill(size int) (err error) {
	for err == nil {
		err = r.Send(size)
		time.Sleep(time.Millisecond)
	}
	require.ErrorIs(r.T, err, pocketmq.ErrDiskFull)
	r.WithinLimit()
	return err
}

func (r *LimitedBroker) Consume(cfg pocketmq.ConsumerConfig, takes time.Duration) (*pocketmq.Consumer, *atomic.Int64) {
	var handled atomic.Int64
	cfg.Group, cfg.Subscriptions = "G", All("T")
	cfg.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
		time.Sleep(takes)
		handled.Add(1)
		return nil
	})
	return Consumer(r.T, r.Cluster, cfg), &handled
}

func (r *LimitedBroker) RequireConsumed(handled *atomic.Int64) {
	ctx, cancel := context.WithTimeout(r.T.Context(), time.Hour)
	defer cancel()
	require.NoError(r.T, r.Cluster.WaitConsumed(ctx, "G"))
	assert.GreaterOrEqual(r.T, handled.Load(), int64(r.Sent))
	assert.Empty(r.T, EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
}

const SmallLimit = 4 << 20

// KeepingConfig needs no fsync, which keeps the tests quick.
func KeepingConfig(slaves int) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: Pair(slaves, pocketmq.BrokerConfig{KeepUnconsumed: true})}
}
