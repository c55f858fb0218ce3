package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestShareOfTheLimitThatABacklogFills prints how much of MaxBytes a backlog can use:
//
//	POCKETMQ_LONG=1 go test ./test -run TestShareOfTheLimit -v
//
// One Durable broker has a topic with four queues and one stopped consumer group. A producer sends
// single messages with bodies of 1 KiB, which it does not compress. Lite messages take turns among
// 100 names. The backlog is complete when sends have been refused for a minute of virtual time.
// The figures are the bodies, the commit log, and the directory in whole blocks, each divided by the limit.
func TestShareOfTheLimitThatABacklogFills(t *testing.T) {
	t.Parallel()
	for _, route := range []rig.MessageRoute{rig.PlainRoute, rig.LiteRoute} {
		for _, limit := range testenv.Size([]int64{4 << 20}, []int64{4 << 20, 16 << 20, 100 << 20}) {
			t.Run(fmt.Sprintf("%s/%dMiB", route, limit>>20), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) { measureBacklogShare(t, route, limit) })
			})
		}
	}
}

func measureBacklogShare(t *testing.T, route rig.MessageRoute, limit int64) {
	c := rig.Run(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 4}, Groups: rig.Pair(0, pocketmq.BrokerConfig{MaxBytes: limit}),
	})
	cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: route == rig.LiteRoute, Handler: new(rig.Inbox).Handler("")}
	require.NoError(t, rig.Consumer(t, c, cfg).Shutdown(t.Context()))
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})

	m := &pocketmq.Message{Topic: "T", Body: make([]byte, 1<<10)}
	var sent int64
	for accepted := time.Now(); time.Since(accepted) < time.Minute; {
		if route == rig.LiteRoute {
			m.LiteTopic = fmt.Sprint("name", sent%100)
		}
		if _, err := p.Send(t.Context(), m); err != nil {
			require.ErrorIs(t, err, pocketmq.ErrDiskFull)
			time.Sleep(time.Second)
			continue
		}
		sent++
		accepted = time.Now()
	}

	b := c.Master("broker-a")
	percent := func(bytes int64) float64 { return 100 * float64(bytes) / float64(limit) }
	t.Logf("%s, %d MiB: %d messages; bodies %.1f%%, log %.1f%%, directory %.1f%%",
		route, limit>>20, sent, percent(sent<<10), percent(b.Metrics().Store.LogBytes), percent(rig.DiskUsage(b.Dir())))
}
