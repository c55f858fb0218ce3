package java

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// Scenarios in which RocketMQ would report success and do something else.

func realFromTime(t *testing.T, r *rocketmq, topic string) {
	group := "G_" + topic
	r.send(t, topic, 0, 8)
	require.NoError(t, r.admin.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group}))
	r.awaitStored(t, topic, 8)
	offsets, err := r.admin.Offsets(t.Context(), group, topic)
	require.NoError(t, err)
	assert.Empty(t, offsets, "nothing is committed")

	from := time.Now().Add(10 * time.Millisecond)
	time.Sleep(time.Second) // so that the earlier messages are the nearest
	r.send(t, topic, 8, 12)
	r.awaitStored(t, topic, 12)
	var in inbox
	r.consumer(t, pocketmq.ConsumerConfig{Group: group, Subscriptions: everything(topic), From: pocketmq.FromTime(from), Handler: in.add})
	r.awaitCommitted(t, group, topic, 12)
	assert.ElementsMatch(t, numbers(12)[8:], bodies(in.await(t, 4)))
}

// realLiveSetOffset rewinds one queue of a running group.
func realLiveSetOffset(t *testing.T, r *rocketmq, topic string) {
	group, q := "G_"+topic, pocketmq.MessageQueue{Topic: topic, BrokerName: "broker-a"}
	r.send(t, topic, 0, 8)
	var in inbox
	r.consumer(t, pocketmq.ConsumerConfig{Group: group, Subscriptions: everything(topic), From: pocketmq.FromFirstOffset, Handler: in.add})
	r.awaitCommitted(t, group, topic, 8)
	err := r.admin.SetOffset(t.Context(), group, q, 1)
	want := 12
	if rocketMQ4() {
		require.ErrorIs(t, err, pocketmq.ErrNotSupported)
	} else {
		require.NoError(t, err)
		want++
	}
	r.send(t, topic, 8, 12) // ends the long polls
	in.await(t, want)
	r.awaitCommitted(t, group, topic, 12)
	assert.Subset(t, bodies(in.await(t, want)), numbers(12))
}

func realCloneAll(t *testing.T, r *rocketmq, topic string) {
	from, to := "G_"+topic, "H_"+topic
	topics := []string{topic, topic + "_2"}
	require.NoError(t, r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topics[1], ReadQueues: 4}))
	require.NoError(t, r.admin.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: from}))
	for _, topic := range topics {
		r.send(t, topic, 0, 8)
		r.awaitStored(t, topic, 8)
		require.NoError(t, r.admin.SkipBacklog(t.Context(), from, topic))
	}
	require.NoError(t, r.admin.CloneOffsets(t.Context(), from, to, ""))
	for _, topic := range topics {
		r.awaitCommitted(t, to, topic, 8)
	}
}

// realOrder relies on RocketMQ's default, orderMessageEnable=false.
func realOrder(t *testing.T, r *rocketmq, topic string) {
	err := r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 4, Order: true})
	assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
	assert.ErrorContains(t, err, "orderMessageEnable=true")
}

// awaitStored waits for n messages in a topic's queues, which RocketMQ fills after it responds.
func (r *rocketmq) awaitStored(t *testing.T, topic string, n int) {
	t.Helper()
	require.Eventually(t, func() bool { return stored(t, r.admin, topic) == n }, 30*time.Second, 20*time.Millisecond)
}

// awaitCommitted waits until a group's offsets in a topic add up to n.
func (r *rocketmq) awaitCommitted(t *testing.T, group, topic string, n int64) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		offsets, err := r.admin.Offsets(t.Context(), group, topic)
		require.NoError(c, err)
		var sum int64
		for _, offset := range offsets {
			sum += offset
		}
		assert.Equal(c, n, sum)
	}, 30*time.Second, 50*time.Millisecond)
}

func realBrokerStats(t *testing.T, r *rocketmq, topic string) {
	r.send(t, topic, 0, 4)
	r.awaitStored(t, topic, 4)
	brokers, err := r.admin.BrokerStats(t.Context())
	require.NoError(t, err)
	require.Len(t, brokers, 1)
	b := brokers[0]
	require.NoError(t, b.Err)
	assert.Regexp(t, `^V\d_`, b.Version)
	assert.WithinRange(t, b.Started, time.Now().Add(-time.Hour), time.Now())
	assert.WithinRange(t, b.Oldest, b.Started, time.Now())
	assert.InDelta(t, 0.5, b.DiskUsed, 0.5)
}
