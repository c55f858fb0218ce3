package rig

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// Inbox collects what handlers get.
type Inbox struct {
	Mu   sync.Mutex
	List []Arrival
}

type Arrival struct {
	At  time.Time
	who string
	Msg *pocketmq.MessageExt
}

// Handler records every message under the given name and finishes it.
func (b *Inbox) Handler(who string) func(context.Context, []*pocketmq.MessageExt) error {
	return func(_ context.Context, msgs []*pocketmq.MessageExt) error {
		b.Put(who, msgs)
		return nil
	}
}

func (b *Inbox) Put(who string, msgs []*pocketmq.MessageExt) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	for _, m := range msgs {
		b.List = append(b.List, Arrival{time.Now(), who, m})
	}
}

func (b *Inbox) Arrivals() []Arrival {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return slices.Clone(b.List)
}

// Bodies are the bodies that arrived, sorted, one entry per delivery.
func (b *Inbox) Bodies() []string {
	var out []string
	for _, a := range b.Arrivals() {
		out = append(out, string(a.Msg.Body))
	}
	slices.Sort(out)
	return out
}

// EachOnce reports whether each number below n was delivered exactly once.
func EachOnce(t testing.TB, in *Inbox, n int) bool {
	counts := make([]int, n)
	sound := true
	for _, a := range in.Arrivals() {
		i, err := strconv.Atoi(string(a.Msg.Body))
		if err != nil || i >= n {
			t.Logf("%s has come, too", a.Msg.Body)
			sound = false
			continue
		}
		counts[i]++
	}
	for from := 0; from < n; {
		to := from
		for to < n && counts[to] == counts[from] {
			to++
		}
		if counts[from] != 1 {
			t.Logf("%d to %d were delivered %d times", from, to-1, counts[from])
			sound = false
		}
		from = to
	}
	return sound
}

func StartReceiving(t *testing.T, c *pocketmq.Cluster, topic string) *Inbox {
	in := new(Inbox)
	Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: All(topic), From: pocketmq.FromFirstOffset, Handler: in.Handler("c")})
	return in
}

// StartPolling polls into an inbox until the cluster is closed.
func StartPolling(t *testing.T, c *pocketmq.Cluster, in *Inbox, cfg pocketmq.PullConsumerConfig) *pocketmq.PullConsumer {
	t.Helper()
	co, err := c.StartPullConsumer(t.Context(), cfg)
	require.NoError(t, err)
	go func() {
		for {
			msgs, err := co.Poll(t.Context())
			if err != nil {
				return
			}
			in.Put("g", msgs)
		}
	}()
	return co
}

// WaysToRead are the ways to consume all of T as group g; each returns a client id.
var WaysToRead = map[string]func(t *testing.T, c *pocketmq.Cluster, in *Inbox) string{
	"push": func(t *testing.T, c *pocketmq.Cluster, in *Inbox) string {
		return Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("g")}).ClientID()
	},
	"poll": func(t *testing.T, c *pocketmq.Cluster, in *Inbox) string {
		return StartPolling(t, c, in, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: All("T"), From: pocketmq.FromFirstOffset}).ClientID()
	},
	"assigned": func(t *testing.T, c *pocketmq.Cluster, in *Inbox) string {
		co := StartPolling(t, c, in, pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset})
		require.NoError(t, co.Assign(t.Context(), Queue("T", "broker-a", 0)))
		return co.ClientID()
	},
}

// ReaderKinds start each kind of consumer of a config, and put what it gets into in.
var ReaderKinds = map[string]func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *Inbox){
	"concurrent": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *Inbox) {
		cfg.Handler, cfg.BatchSize = in.Handler(""), 3
		Consumer(t, c, cfg)
	},
	"orderly": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *Inbox) {
		cfg.Handler, cfg.BatchSize, cfg.Orderly = in.Handler(""), 3, true
		Consumer(t, c, cfg)
	},
	"broadcasting": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *Inbox) {
		cfg.Handler, cfg.Model = in.Handler(""), pocketmq.Broadcasting
		Consumer(t, c, cfg)
	},
	"polled": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *Inbox) {
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{
			Group: cfg.Group, InstanceName: cfg.InstanceName, Subscriptions: cfg.Subscriptions, From: cfg.From, InflateLimit: cfg.InflateLimit,
		})
		require.NoError(t, err)
		go func() {
			for t.Context().Err() == nil {
				msgs, err := co.Poll(t.Context())
				in.Put("", msgs)
				if err != nil {
					select {
					case <-t.Context().Done():
					case <-time.After(time.Second):
					}
				}
			}
		}()
	},
}

// FailUntil returns a handler that lets the message "waits" wait for some time.
func FailUntil(due time.Time, got *Inbox) func(context.Context, []*pocketmq.MessageExt) error {
	return func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		if string(msgs[0].Body) != "waits" {
			return nil
		}
		if wait := time.Until(due); wait > 0 {
			return pocketmq.RetryIn(ErrTrial, wait)
		}
		return got.Handler("c")(ctx, msgs)
	}
}
