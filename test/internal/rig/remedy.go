package rig

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// RemedyBroker is a small durable broker with the subscriptions of a config.
type RemedyBroker struct {
	T        *testing.T
	Cluster  *pocketmq.Cluster
	Producer *pocketmq.Producer

	LiteTopic   string // of its sends to T
	LightQueues []string
	Losses      atomic.Int64 // messages that were reported as deleted
}

func NewRemedyBroker(t *testing.T, subscriptions map[string][]string, changes ...func(*pocketmq.ClusterConfig)) *RemedyBroker {
	r := &RemedyBroker{T: t}
	cfg := pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: SmallLimit, Topics: map[string]int{"T": 2, "U": 1}, Subscriptions: subscriptions,
		OnEvent: func(e pocketmq.Event) {
			if lost, isLoss := e.(pocketmq.UnconsumedDeleted); isLoss {
				r.Losses.Add(lost.Messages)
			}
		},
	}
	for _, change := range changes {
		change(&cfg)
	}
	r.Cluster = Run(t, cfg)
	r.Producer = Producer(t, r.Cluster, pocketmq.ProducerConfig{CompressOver: -1, Credentials: r.Cluster.Credentials()})
	return r
}

func (r *RemedyBroker) Send() error {
	m := &pocketmq.Message{Topic: "T", LiteTopic: r.LiteTopic, LightQueues: r.LightQueues, Body: make([]byte, 32<<10)}
	return ErrorOf(r.Producer.Send(r.T.Context(), m))
}

// Fill returns a refusal that has lasted a minute.
func (r *RemedyBroker) Fill() error {
	for {
		for r.Send() == nil {
		}
		time.Sleep(time.Minute)
		if err := r.Send(); err != nil {
			require.ErrorIs(r.T, err, pocketmq.ErrDiskFull)
			return err
		}
	}
}

func (r *RemedyBroker) RequireRoom() {
	time.Sleep(time.Minute)
	for range 20 {
		require.NoError(r.T, r.Send())
	}
}

func (r *RemedyBroker) Start(cfg pocketmq.ConsumerConfig) *pocketmq.Consumer {
	cfg.Subscriptions = All("T")
	cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return nil }
	return Consumer(r.T, r.Cluster, cfg)
}

// PassOtherTopic sends twice the limit to topic U, which is consumed. A refusal must end within seconds.
func (r *RemedyBroker) PassOtherTopic(size int) {
	Consumer(r.T, r.Cluster, pocketmq.ConsumerConfig{Group: "other", Subscriptions: All("U"), Handler: FailUntil(time.Now(), new(Inbox))})
	send := func() error {
		time.Sleep(10 * time.Second)
		return ErrorOf(r.Producer.Send(r.T.Context(), &pocketmq.Message{Topic: "U", Body: make([]byte, size)}))
	}
	for range 2 * SmallLimit / size {
		if send() != nil { // the cleaner keeps room only for the sizes that it has seen
			require.NoError(r.T, send())
		}
	}
}

// PassTwiceTheLimit expects no send to be refused. The power fails halfway, when the cleaner has moved what waits.
func (r *RemedyBroker) PassTwiceTheLimit(send func() error) {
	const sends = 2 * SmallLimit / (32 << 10)
	for i := range sends {
		if i == sends/2 {
			require.NoError(r.T, r.Cluster.PowerOff("broker-a", 0))
			require.NoError(r.T, r.Cluster.Restart(r.T.Context(), "broker-a", 0))
			time.Sleep(time.Minute) // the consumers reconnect
		}
		time.Sleep(time.Second)
		require.NoError(r.T, send())
	}
}

// RemarkOf returns the broker's explanation in an ErrDiskFull.
func RemarkOf(t *testing.T, err error) string {
	require.ErrorIs(t, err, pocketmq.ErrDiskFull)
	response, ok := errors.AsType[*pocketmq.Error](err)
	require.True(t, ok, "%v", err)
	return strings.TrimPrefix(response.Remark, "[DISK_FULL] ")
}

// ExpireLiteTopics deletes the names of T that only ordinary groups need.
func ExpireLiteTopics(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
	time.Sleep(20 * time.Minute)
}
