package pocketmq_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAWaitingRetryKeepsOnlyItsOwnSpaceWithoutDurable(t *testing.T) {
	t.Parallel()
	const retentionBytes = 16 * rig.SmallFile
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"Pop": {Pop: true}, "Orderly": {Orderly: true}, "Orderly Pop": {Pop: true, Orderly: true}, "LiteTopics": {LiteTopics: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cluster := pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{
					{Name: "broker-a", Config: pocketmq.BrokerConfig{RetentionBytes: retentionBytes, CommitLogFileSize: rig.SmallFile}},
				}}
				wantError := cfg.Pop || cfg.LiteTopics // the broker does not know the error of a pulled orderly message
				retried := make(chan time.Time, 2)     // room for a duplicate
				cfg.Group, cfg.Subscriptions, cfg.From = "G", rig.All("T"), pocketmq.FromFirstOffset
				cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
					switch {
					case string(m.Body) != "job":
					case m.ReconsumeTimes == 0:
						return pocketmq.RetryIn(errors.New("down"), time.Hour)
					default:
						assert.Equal(t, wantError, strings.Contains(m.LastError(), "down"), "LastError: %q", m.LastError())
						retried <- time.Now()
					}
					return nil
				})
				message := func(body []byte) *pocketmq.Message {
					m := &pocketmq.Message{Topic: "T", Body: body}
					if cfg.LiteTopics {
						m.LiteTopic = "key"
					}
					return m
				}
				c := rig.Run(t, cluster)
				rig.Consumer(t, c, cfg)
				due := time.Now().Add(time.Hour)
				mqtest.Publish(t, c, message([]byte("job")))
				p := rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
				for range 300 {
					time.Sleep(time.Second)
					_, err := p.Send(t.Context(), message(make([]byte, rig.SmallFile/4)))
					require.NoError(t, err)
				}
				time.Sleep(2 * time.Minute)
				assert.LessOrEqual(t, c.Master("broker-a").Metrics().Store.LogBytes, int64(retentionBytes+2*rig.SmallFile))

				killCluster(t, c)
				c = rig.Run(t, cluster)
				rig.Consumer(t, c, cfg)
				rig.SleepUntil(due.Add(time.Minute))
				require.Len(t, retried, 1)
				assert.WithinRange(t, <-retried, due, due.Add(time.Second))
				mqtest.WaitConsumed(t, c, "G")
			})
		})
	}
}
