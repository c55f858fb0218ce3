package consume

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestStartWaitsWhileNoBrokerServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		w.topic(testTopic, "a", 1)
		w.topic(testTopic, "b", 1)
		w.brokers["a"].down, w.brokers["b"].silent = true, true
		e, _ := w.member("c1", new(inbox), nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assert.ErrorIs(t, e.Start(ctx), protocol.ErrTimeout)
	})
}

func TestNewQueueIsNotSkippedWhileTheBrokerWithTheOffsetsIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		w.topic(testTopic, "a", 1)
		w.topic(testTopic, "b", 1)
		w.brokers["a"].down = true
		w.brokers["b"].queues[queueOf("b", 0)].min = 5
		w.send(queueOf("b", 0), "x")
		in := new(inbox)
		e, _ := w.member("c1", in, nil)
		start(t, e)
		synctest.Wait()
		assert.Equal(t, []string{"x"}, in.bodies())
	})
}

func TestOffsetZeroForEveryGroupIsNoEarlierStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.topic(testTopic, "a", 2)
		w.brokers["a"].version4 = true
		w.brokers["a"].queues[queueOf("a", 1)].min = 5
		w.send(queueOf("a", 0), "young")
		w.send(queueOf("a", 1), "old")
		in := new(inbox)
		e, _ := w.member("c1", in, nil)
		start(t, e)
		synctest.Wait()
		assert.Equal(t, []string{"young"}, in.bodies())
	})
}
