package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// failUntil returns a handler that lets the message "waits" wait for some time.
func failUntil(due time.Time, got *inbox) func(context.Context, []*pocketmq.MessageExt) error {
	return func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		if string(msgs[0].Body) != "waits" {
			return nil
		}
		if wait := time.Until(due); wait > 0 {
			return pocketmq.RetryIn(errTrial, wait)
		}
		return got.handler("c")(ctx, msgs)
	}
}

// passTwiceTheLimit expects no send to be refused. The power fails halfway, when the cleaner has moved what waits.
func (r *remedyRig) passTwiceTheLimit(send func() error) {
	const sends = 2 * smallLimit / (32 << 10)
	for i := range sends {
		if i == sends/2 {
			require.NoError(r.t, r.c.PowerOff("broker-a", 0))
			require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
			time.Sleep(time.Minute) // the consumers reconnect
		}
		time.Sleep(time.Second)
		require.NoError(r.t, send())
	}
}

func TestAWaitingMessageOfABoundGroupKeepsOnlyItself(t *testing.T) {
	eachInBubble(t, map[string]bool{"stays with Pop": false, "returns to LiteTopics": true}, func(t *testing.T, returns bool) {
		r := newRemedyRig(t, nil)
		r.liteTopic = "a"
		require.NoError(t, r.start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		var got inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: true, Handler: failUntil(time.Now().Add(time.Hour), &got)}
		co := consumer(t, r.c, cfg)
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("waits")})))
		r.passTwiceTheLimit(r.send)
		if returns {
			require.NoError(t, co.Close())
			cfg.Pop = false
			cfg.LiteTopics = true
			consumer(t, r.c, cfg)
		}
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies())
		require.Empty(t, r.c.Master("broker-a").Status().Kept)
	})
}

func TestAWaitingMessageOfALightQueueKeepsOnlyItselfInItsParent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		r.lightQueues = []string{"%LMQ%a"}
		var got inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all(r.lightQueues...), LightParent: "T", Pop: true, Handler: failUntil(time.Now().Add(time.Hour), &got),
		})
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LightQueues: r.lightQueues, Body: []byte("waits")})))
		r.passTwiceTheLimit(r.send)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies())
	})
}

func TestAWaitingMessageOfACompactedTopicKeepsOnlyItself(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "C", ReadQueues: 1, Compacted: true}))
		write := func(key int, body []byte) error {
			return second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "C", Keys: []string{fmt.Sprint(key)}, Body: body}))
		}
		var got inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("C"), Pop: true, Handler: failUntil(time.Now().Add(time.Hour), &got)})
		require.NoError(t, write(0, []byte("waits")))
		written := 0
		r.passTwiceTheLimit(func() error {
			written++
			return write(written%5, make([]byte, 32<<10))
		})
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies(), "although its key has newer values")
	})
}

func TestAMessageThatNoLiteConsumerGetsKeepsOnlyItself(t *testing.T) {
	eachInBubble(t, map[string]bool{"unread": false, "popped": true}, func(t *testing.T, isPopped bool) {
		r := newRemedyRig(t, nil)
		r.liteTopic = "a"
		lite := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}
		require.NoError(t, r.start(lite).Close())
		var got inbox
		ordinary := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: true, Handler: failUntil(time.Now().Add(time.Hour), &got)}
		co := consumer(t, r.c, ordinary)
		time.Sleep(time.Second)
		if !isPopped {
			require.NoError(t, co.Close())
		}
		require.NoError(t, r.send())
		require.NoError(t, second(r.p.Send(t.Context(), text("T", "waits"))))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())

		co = r.start(lite)
		r.passTwiceTheLimit(r.send)
		r.liteTopic = ""
		require.ErrorContains(t, r.fill(), "consume them without LiteTopics")
		require.NoError(t, co.Close())
		consumer(t, r.c, ordinary)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.bodies())
		r.requireRoom()
		require.Zero(t, r.losses.Load())
	})
}

// The formula is that of docs/reference/retention.md, "Sizing a limit".
func TestABatchOfTheAdvisedSizeLeavesRoomWhileItsRetriesWait(t *testing.T) {
	eachInBubble(t, map[string]int{"3 groups": 3, "8 groups": 8}, func(t *testing.T, groups int) {
		const extraBytes = 500
		r := newRemedyRig(t, nil)
		for i := range groups {
			handler := failUntil(time.Now().Add(time.Hour), new(inbox))
			consumer(t, r.c, pocketmq.ConsumerConfig{Group: fmt.Sprintf("group-%014d", i), Subscriptions: all("T"), Handler: handler})
		}
		factor := 10 + 2*(groups-3)
		var batch []*pocketmq.Message
		for range smallLimit / factor / (len("waits") + extraBytes + len(errTrial.Error())) {
			batch = append(batch, text("T", "waits"))
		}
		require.NoError(t, second(r.p.SendBatch(t.Context(), batch)))
		time.Sleep(time.Minute)
		require.EqualValues(t, groups*len(batch), r.c.Master("broker-a").Status().PendingTimers)
		require.NoError(t, r.send())
	})
}
