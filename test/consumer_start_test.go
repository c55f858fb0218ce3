package pocketmq_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// sendLabelled sends one message to each of the first queues of T on a broker. The body is
// the label, the broker and the queue ID. It returns the bodies.
func sendLabelled(t *testing.T, p *pocketmq.Producer, label, broker string, queues int) (bodies []string) {
	for id := range queues {
		body := fmt.Sprintf("%s %s%d", label, broker, id)
		_, err := p.SendTo(t.Context(), rig.Queue("T", broker, id), rig.Text("T", "%s", body))
		require.NoError(t, err)
		bodies = append(bodies, body)
	}
	return bodies
}

func TestQueueAddedWhileTheGroupIsStoppedIsReadFromItsOldestMessage(t *testing.T) {
	t.Parallel()
	for name, from := range map[string]func() pocketmq.ConsumeFrom{
		"last": func() pocketmq.ConsumeFrom { return pocketmq.FromLastOffset },
		"end":  func() pocketmq.ConsumeFrom { return pocketmq.FromEnd },
		"now":  func() pocketmq.ConsumeFrom { return pocketmq.FromTime(time.Now()) },
	} {
		for _, model := range []pocketmq.MessageModel{pocketmq.Clustering, pocketmq.Broadcasting} {
			t.Run(fmt.Sprint(name, " ", model), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: groups("a")})
					var in rig.Inbox
					cfg := pocketmq.ConsumerConfig{Group: "g", InstanceName: "one", Model: model, From: from(), Subscriptions: rig.All("T"), Handler: in.Handler("")}
					if model == pocketmq.Broadcasting {
						cfg.OffsetDir = t.TempDir()
					}
					require.NoError(t, rig.Consumer(t, c, cfg).Close()) // its only offset is 0

					require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "b", Config: pocketmq.BrokerConfig{RetentionBytes: 8 << 10, CommitLogFileSize: 4 << 10}}))
					p, added := rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Queue("T", "b", 0)
					for i := range 100 {
						_, err := p.SendTo(t.Context(), added, rig.Text("T", "%03d", i))
						require.NoError(t, err)
					}
					time.Sleep(time.Minute)
					stats, err := c.Admin().TopicStats(t.Context(), "T")
					require.NoError(t, err)
					oldest := int(stats[added].MinOffset)
					require.Positive(t, oldest)

					cfg.From = from()
					rig.Consumer(t, c, cfg)
					time.Sleep(time.Second)
					if got := in.Bodies(); assert.Len(t, got, 100-oldest) {
						assert.Equal(t, fmt.Sprintf("%03d", oldest), got[0])
					}
				})
			})
		}
	}
}

func TestFromEndSkipsTheBacklogOfAYoungQueueOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}, Groups: groups("a")})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		sendLabelled(t, p, "old", "a", 1) // queue 1 stays empty
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromEnd, Subscriptions: rig.All("T"), Handler: in.Handler("")}
		require.NoError(t, rig.Consumer(t, c, cfg).Close())
		want := sendLabelled(t, p, "new", "a", 2)
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Second)
		assert.Equal(t, want, in.Bodies())
	})
}

func TestMembersThatStartTogetherAllSkipTheBacklog(t *testing.T) {
	t.Parallel()
	for _, gap := range []time.Duration{0, 70 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(gap.String(), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 12}, Groups: groups("a")})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				sendLabelled(t, p, "old", "a", 12)
				rig.Links(t, c).Delay("*", "a/0", 10*time.Millisecond)
				var in rig.Inbox
				var starts sync.WaitGroup
				for i := range 3 {
					starts.Go(func() {
						_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{Group: "g", InstanceName: fmt.Sprint(i), From: pocketmq.FromEnd, Subscriptions: rig.All("T"), Handler: in.Handler("")})
						assert.NoError(t, err)
					})
					time.Sleep(gap)
				}
				starts.Wait()
				time.Sleep(10 * time.Second)
				want := sendLabelled(t, p, "new", "a", 12)
				time.Sleep(time.Second)
				assert.ElementsMatch(t, want, in.Bodies())
				rig.Links(t, c).HealAll()
			})
		})
	}
}

func TestUnresponsiveBrokerDoesNotHoldUpAStart(t *testing.T) {
	t.Parallel()
	for kind, start := range rig.ReaderKinds {
		for _, silent := range []string{"a", "b"} {
			t.Run(kind+" "+silent, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}, Groups: groups("a", "b")})
					p := rig.Producer(t, c, pocketmq.ProducerConfig{})
					healthy := map[string]string{"a": "b", "b": "a"}[silent]
					rig.Links(t, c).Drop(silent+"/0", "127.0.0.1@one")
					var in rig.Inbox
					began := time.Now()
					start(t, c, pocketmq.ConsumerConfig{Group: "g", InstanceName: "one", From: pocketmq.FromEnd, Subscriptions: rig.All("T")}, &in)
					assert.LessOrEqual(t, time.Since(began), 10*time.Second)

					want := sendLabelled(t, p, "new", healthy, 4)
					later := sendLabelled(t, p, "new", silent, 4)
					time.Sleep(time.Second)
					assert.Equal(t, want, in.Bodies())
					rig.Links(t, c).HealAll()
					time.Sleep(15 * time.Second)
					assert.ElementsMatch(t, append(want, later...), in.Bodies())
				})
			})
		}
	}
}

func TestUnresponsiveBrokerDoesNotHoldUpSubscribeOrAssign(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *pocketmq.PullConsumer) error{
		"subscribe": func(ctx context.Context, co *pocketmq.PullConsumer) error {
			return co.Subscribe(ctx, "T", pocketmq.Filter{})
		},
		"new filter": func(ctx context.Context, co *pocketmq.PullConsumer) error {
			return co.Subscribe(ctx, "T", pocketmq.Filter{})
		},
		"assign": func(ctx context.Context, co *pocketmq.PullConsumer) error {
			return co.Assign(ctx, rig.Queue("T", "a", 0), rig.Queue("T", "b", 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: groups("a", "b")})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				cfg := pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromEnd}
				if name == "new filter" {
					cfg.Subscriptions = map[string]pocketmq.Filter{"T": pocketmq.Tags("other")}
				}
				co, err := c.StartPullConsumer(t.Context(), cfg)
				require.NoError(t, err)
				rig.Links(t, c).Drop("a/0", co.ClientID())
				ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
				defer cancel()
				require.NoError(t, call(ctx, co))

				want := append(sendLabelled(t, p, "new", "b", 1), sendLabelled(t, p, "new", "a", 1)...)
				ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				for _, body := range want {
					msgs, err := co.Poll(ctx)
					require.NoError(t, err)
					assert.Equal(t, body, string(msgs[0].Body))
					rig.Links(t, c).HealAll()
				}
			})
		})
	}
}

func TestABrokerThatHasLeftTheRouteMayHoldTheGroupsOffsets(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		away  time.Duration
		back  bool
		skips bool
	}{
		"it is down":             {away: time.Minute},
		"it is back":             {away: time.Minute, back: true, skips: true},
		"it is permanently gone": {away: 25 * time.Hour, skips: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: groups("a"), Dir: t.TempDir()})
				var in rig.Inbox
				cfg := pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromEnd, Subscriptions: rig.All("T"), Handler: in.Handler("")}
				if !tc.skips {
					require.NoError(t, rig.Consumer(t, c, cfg).Close())
				}
				require.NoError(t, c.Kill("a", 0))
				time.Sleep(tc.away)
				require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "b"}))
				want := sendLabelled(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), "backlog", "b", 1)
				if tc.back {
					require.NoError(t, c.Restart(t.Context(), "a", 0))
				}
				if tc.skips {
					want = nil
				}
				rig.Consumer(t, c, cfg)
				time.Sleep(time.Second)
				assert.ElementsMatch(t, want, in.Bodies())
			})
		})
	}
}
