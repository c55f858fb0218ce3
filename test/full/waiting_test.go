package full_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAWaitingMessageOfABoundGroupKeepsOnlyItself(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"stays with Pop": false, "returns to LiteTopics": true}, func(t *testing.T, returns bool) {
		r := rig.NewRemedyBroker(t, nil)
		r.LiteTopic = "a"
		require.NoError(t, r.Start(pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}).Close())
		var got rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true, Handler: rig.FailUntil(time.Now().Add(time.Hour), &got)}
		co := rig.Consumer(t, r.Cluster, cfg)
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "a", Body: []byte("waits")})))
		r.PassTwiceTheLimit(r.Send)
		if returns {
			require.NoError(t, co.Close())
			cfg.Pop = false
			cfg.LiteTopics = true
			rig.Consumer(t, r.Cluster, cfg)
		}
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.Bodies())
		require.Empty(t, r.Cluster.Master("broker-a").Status().Kept)
	})
}

func TestAWaitingMessageOfALightQueueKeepsOnlyItselfInItsParent(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		r.LightQueues = []string{"%LMQ%a"}
		var got rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All(r.LightQueues...), LightParent: "T", Pop: true, Handler: rig.FailUntil(time.Now().Add(time.Hour), &got),
		})
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LightQueues: r.LightQueues, Body: []byte("waits")})))
		r.PassTwiceTheLimit(r.Send)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.Bodies())
	})
}

func TestAWaitingMessageOfACompactedTopicKeepsOnlyItself(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		require.NoError(t, r.Cluster.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "C", ReadQueues: 1, Compacted: true}))
		write := func(key int, body []byte) error {
			return rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "C", Keys: []string{fmt.Sprint(key)}, Body: body}))
		}
		var got rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("C"), Pop: true, Handler: rig.FailUntil(time.Now().Add(time.Hour), &got)})
		require.NoError(t, write(0, []byte("waits")))
		written := 0
		r.PassTwiceTheLimit(func() error {
			written++
			return write(written%5, make([]byte, 32<<10))
		})
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.Bodies(), "although its key has newer values")
	})
}

func TestAMessageThatNoLiteConsumerGetsKeepsOnlyItself(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"unread": false, "popped": true}, func(t *testing.T, isPopped bool) {
		r := rig.NewRemedyBroker(t, nil)
		r.LiteTopic = "a"
		lite := pocketmq.ConsumerConfig{Group: "G", LiteTopics: true}
		require.NoError(t, r.Start(lite).Close())
		var got rig.Inbox
		ordinary := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true, Handler: rig.FailUntil(time.Now().Add(time.Hour), &got)}
		co := rig.Consumer(t, r.Cluster, ordinary)
		time.Sleep(time.Second)
		if !isPopped {
			require.NoError(t, co.Close())
		}
		require.NoError(t, r.Send())
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), rig.Text("T", "waits"))))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())

		co = r.Start(lite)
		r.PassTwiceTheLimit(r.Send)
		r.LiteTopic = ""
		require.ErrorContains(t, r.Fill(), "consume them without LiteTopics")
		require.NoError(t, co.Close())
		rig.Consumer(t, r.Cluster, ordinary)
		time.Sleep(time.Hour)
		require.Equal(t, []string{"waits"}, got.Bodies())
		r.RequireRoom()
		require.Zero(t, r.Losses.Load())
	})
}

// The formula is that of docs/reference/retention.md, "Sizing a limit".
func TestABatchOfTheAdvisedSizeLeavesRoomWhileItsRetriesWait(t *testing.T) {
	rig.EachInBubble(t, map[string]int{"3 groups": 3, "8 groups": 8}, func(t *testing.T, groups int) {
		const extraBytes = 500
		r := rig.NewRemedyBroker(t, nil)
		for i := range groups {
			handler := rig.FailUntil(time.Now().Add(time.Hour), new(rig.Inbox))
			rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: fmt.Sprintf("group-%014d", i), Subscriptions: rig.All("T"), Handler: handler})
		}
		factor := 10 + 2*(groups-3)
		var batch []*pocketmq.Message
		for range rig.SmallLimit / factor / (len("waits") + extraBytes + len(rig.ErrTrial.Error())) {
			batch = append(batch, rig.Text("T", "waits"))
		}
		require.NoError(t, rig.ErrorOf(r.Producer.SendBatch(t.Context(), batch)))
		time.Sleep(time.Minute)
		require.EqualValues(t, groups*len(batch), r.Cluster.Master("broker-a").Status().PendingTimers)
		require.NoError(t, r.Send())
	})
}
