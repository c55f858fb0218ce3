package pocketmq_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// A lite group that leaves its parent gains the messages without a lite topic. The slow disk lets
// that change fall between the cleaner's decision and its removal.
func TestTheCleanerSparesABacklogThatGrowsDuringAStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		lite := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}
		r.start(pocketmq.ConsumerConfig{Group: "other"})
		require.NoError(t, r.start(lite).Close())
		require.NoError(t, r.c.SlowDisk("broker-a", 0, 10*time.Millisecond))

		for round := range 40 {
			var sender sync.WaitGroup
			sender.Go(func() {
				for range 30 {
					_ = r.send() // the grown backlog may fill the broker
				}
			})
			time.Sleep(time.Duration(round) * 13 * time.Millisecond)
			r.bind(lite, "U")
			sender.Wait()
			time.Sleep(time.Second)
			require.Zero(t, r.losses.Load(), "round %d", round)

			r.bind(lite, "T")
			time.Sleep(time.Second)
			waiting := &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("waits")}
			requireWithin(t, time.Minute, "sends are refused", func() error { return second(r.p.Send(t.Context(), waiting)) })
		}
		r.requireRoom()
	})
}
