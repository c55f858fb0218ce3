package pocketmq_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// The first subscription of each new light queue is a part of its message's cost.
func TestSendsToNewLightQueuesAreAdmittedAtTheirWholeCost(t *testing.T) {
	eachInBubble(t, map[string]time.Duration{"at once": 0, "delayed": time.Hour}, func(t *testing.T, delay time.Duration) {
		const queuesPerMessage = 5
		r := newRemedyRig(t, nil)
		queues := 0
		send := func(messages int) error {
			batch := make([]*pocketmq.Message, messages)
			for i := range batch {
				batch[i] = text("T", "hello")
				batch[i].Delay = delay
				for range queuesPerMessage {
					queues++
					batch[i].LightQueues = append(batch[i].LightQueues, fmt.Sprintf("%%LMQ%%user-%06d", queues))
				}
			}
			if messages == 1 { // a batch takes no delay
				return second(r.p.Send(t.Context(), batch[0]))
			}
			return second(r.p.SendBatch(t.Context(), batch))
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

		refusal := r.fill()
		sizes := regexp.MustCompile(`takes (\d+) of at most \d+ KiB .*and (\d+) KiB must stay free`).FindStringSubmatch(refusal.Error())
		require.NotNil(t, sizes, "%v", refusal)
		used, _ := strconv.Atoi(sizes[1])
		reserved, _ := strconv.Atoi(sizes[2])
		const refusedSend = 5 * 32 // KiB
		require.LessOrEqual(t, used+reserved, smallLimit>>10+refusedSend, "%v", refusal)
	})
}
