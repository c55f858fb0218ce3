package pocketmq_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// stuckConsumers cannot pull while message 0 is unfinished and 150 others follow it.
var stuckConsumers = map[string]pocketmq.ConsumerConfig{
	"orderly at MaxCached":      {Orderly: true, MaxCached: 64},
	"orderly at MaxCachedTotal": {Orderly: true, MaxCachedTotal: 4 << 10},
	"concurrent at MaxCached":   {Concurrency: 1, MaxCached: 64},
	"orderly in a namespace":    {Orderly: true, MaxCached: 64, Namespace: "ns"},
}

func TestAResetReachesAConsumerWithAFullCache(t *testing.T) {
	t.Parallel()
	const backlog = 151
	resets := map[string]struct {
		to    int
		reset func(ctx context.Context, admin *pocketmq.Admin, group, topic string) error
	}{
		"SetOffset": {1, func(ctx context.Context, admin *pocketmq.Admin, group, topic string) error {
			return admin.SetOffset(ctx, group, rig.Queue(topic, "broker-a", 0), 1)
		}},
		"CloneOffsets": {2, func(ctx context.Context, admin *pocketmq.Admin, group, topic string) error {
			other := group + "2"
			return errors.Join(
				admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: other}),
				admin.SetOffset(ctx, other, rig.Queue(topic, "broker-a", 0), 2),
				admin.CloneOffsets(ctx, other, group, topic))
		}},
		"SkipBacklog": {backlog, func(ctx context.Context, admin *pocketmq.Admin, group, topic string) error {
			return admin.SkipBacklog(ctx, group, topic)
		}},
	}
	for kind := range stuckConsumers {
		for name, tc := range resets {
			t.Run(kind+"/"+name, func(t *testing.T) {
				rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
					cfg := stuckConsumers[kind]
					group, topic := "G", "T"
					if cfg.Namespace != "" {
						group, topic = "ns%G", "ns%T"
					}
					c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{topic: 1}, Transport: over})
					var in rig.Inbox
					var want []string
					released := make(chan struct{})
					cfg.Group, cfg.Subscriptions = "G", rig.All("T")
					cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
						if string(msgs[0].Body) != "0" {
							in.Put("", msgs)
							return nil
						}
						if !cfg.Orderly {
							<-released
						}
						return pocketmq.RetryIn(rig.ErrTrial, time.Hour)
					}
					rig.Consumer(t, c, cfg)
					p := rig.Producer(t, c, pocketmq.ProducerConfig{})
					send := func(i int) {
						m := rig.Text(topic, "%d", i)
						_, err := p.Send(t.Context(), m)
						require.NoError(t, err)
						if i >= tc.to {
							want = append(want, string(m.Body))
						}
					}
					for i := range backlog {
						send(i)
					}
					time.Sleep(time.Minute)

					require.NoError(t, tc.reset(t.Context(), c.Admin(), group, topic))
					send(backlog)
					time.Sleep(100 * time.Millisecond)
					close(released)
					time.Sleep(100 * time.Millisecond)
					slices.Sort(want)
					assert.Equal(t, want, in.Bodies(), "at once")
					time.Sleep(2 * time.Hour)
					assert.Equal(t, want, in.Bodies(), "nothing is repeated")
				})
			})
		}
	}
}

// Queue 0 is reset while queue 1 is full as well.
func TestAResetLeavesOtherFullQueuesAsTheyAre(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Orderly: true, MaxCached: 32}
		cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.RetryIn(rig.ErrTrial, time.Hour) }
		publishRange(t, c, cfg, 0, 200)
		co := rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		before := co.Queues()

		require.NoError(t, c.Admin().SetOffset(t.Context(), "G", rig.Queue("T", "broker-a", 0), 5))
		time.Sleep(time.Second)
		after := co.Queues()
		assert.EqualValues(t, 5, after[0].CommitOffset)
		assert.Equal(t, before[1].Cached, after[1].Cached)
		assert.Equal(t, before[1].CommitOffset, after[1].CommitOffset)
	})
}
