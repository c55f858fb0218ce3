package full_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The first subscription of each new light queue is a part of its message's cost.
func TestSendsToNewLightQueuesAreAdmittedAtTheirWholeCost(t *testing.T) {
	rig.EachInBubble(t, map[string]time.Duration{"at once": 0, "delayed": time.Hour}, func(t *testing.T, delay time.Duration) {
		const queuesPerMessage = 5
		r := rig.NewRemedyBroker(t, nil)
		queues := 0
		send := func(messages int) error {
			batch := make([]*pocketmq.Message, messages)
			for i := range batch {
				batch[i] = rig.Text("T", "hello")
				batch[i].Delay = delay
				for range queuesPerMessage {
					queues++
					batch[i].LightQueues = append(batch[i].LightQueues, fmt.Sprintf("%%LMQ%%user-%06d", queues))
				}
			}
			if messages == 1 { // a batch takes no delay
				return rig.ErrorOf(r.Producer.Send(t.Context(), batch[0]))
			}
			return rig.ErrorOf(r.Producer.SendBatch(t.Context(), batch))
		}
		for messages := 1000; messages > 0; messages -= 50 {
			size := messages // the broker takes the largest batches that fit
			if delay > 0 {
				size = 1
			}
			for send(size) == nil {
			}
			time.Sleep(2 * time.Second)
		}
		time.Sleep(delay)

		refusal := r.Fill()
		const refusedSend = 5 * 32 << 10
		// A store that is not full has all that it reserves.
		if full, isFull := errors.AsType[*store.DiskFullError](r.Cluster.Master("broker-a").Status().Err); isFull {
			require.LessOrEqual(t, full.Used+full.Min, int64(rig.SmallLimit+refusedSend), "%v", refusal)
		}
	})
}
