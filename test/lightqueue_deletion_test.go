package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func sendToBox(t *testing.T, c *pocketmq.Cluster, bodies []string) {
	for _, body := range bodies {
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte(body), LightQueues: []string{"%LMQ%box"}})
	}
}

func TestAReaderThatMissesTheDeletionOfALightQueueResumesAtItsStart(t *testing.T) {
	t.Parallel()
	for _, away := range []string{"disconnected", "stopped", "failover"} {
		for _, later := range []int{2, 8} {
			t.Run(fmt.Sprint(away, "/", later), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					var in rig.Inbox
					c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Trio()})
					cfg := pocketmq.ConsumerConfig{Group: "g", InstanceName: "reader", Subscriptions: rig.All("%LMQ%box"), LightParent: "T", Handler: in.Handler("")}
					if away == "stopped" {
						cfg.Model, cfg.OffsetDir = pocketmq.Broadcasting, t.TempDir()
					}
					reader := rig.Consumer(t, c, cfg)
					time.Sleep(time.Second)
					sendToBox(t, c, rig.NumberedBodies(0, 5))
					time.Sleep(10 * time.Second)
					c.Links().Cut(reader.ClientID(), "*")
					if away == "stopped" {
						c.Links().HealAll()
						require.NoError(t, reader.Shutdown(t.Context()))
					}
					time.Sleep(time.Second)
					require.NoError(t, c.Admin().DeleteTopic(t.Context(), "%LMQ%box"))
					sendToBox(t, c, rig.NumberedBodies(5, later))
					if away == "failover" {
						require.NoError(t, c.Kill("broker-a", rig.MasterOf(c)))
					}
					c.Links().HealAll()
					if away == "stopped" {
						rig.Consumer(t, c, cfg)
					}
					time.Sleep(2 * time.Minute)
					assert.ElementsMatch(t, rig.NumberedBodies(0, 5+later), in.Bodies())
				})
			})
		}
	}
}

func TestRetentionDoesNotMakeALightQueueANewOne(t *testing.T) {
	t.Parallel()
	for _, keep := range []bool{false, true} {
		t.Run(fmt.Sprint(keep), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var in rig.Inbox
				r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: keep}, inDir(t))
				cfg := pocketmq.ConsumerConfig{Group: "slow", Subscriptions: rig.All("%LMQ%box"), LightParent: "T", Handler: new(rig.Inbox).Handler("")}
				slow := rig.Consumer(t, r.c, cfg) // with KeepUnconsumed, the broker moves its messages
				time.Sleep(10 * time.Second)
				require.NoError(t, slow.Shutdown(t.Context()))
				cfg.Group, cfg.Handler = "g", in.Handler("")
				rig.Consumer(t, r.c, cfg)
				for i := range 4 {
					sendToBox(t, r.c, rig.NumberedBodies(3*i, 3))
					r.noise(64)
					time.Sleep(rig.PastRetention)
					rig.CrashAndRestart(t, r.c)
					time.Sleep(time.Minute)
				}
				assert.ElementsMatch(t, rig.NumberedBodies(0, 12), in.Bodies())
				assert.Empty(t, rig.EventsOf[pocketmq.OffsetJumped](&r.events))
			})
		})
	}
}
