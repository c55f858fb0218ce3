package pocketmq_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// Java client 4.3.0 looks up this name before createTopic, and before a send to an unknown topic.
const oldTemplate = "AUTO_CREATE_TOPIC_KEY"

func sendWithOldTemplate(topic string) []remoting.Field {
	send := goSend(topic, 0, "")
	send[slices.IndexFunc(send, func(f remoting.Field) bool { return f.Name == "defaultTopic" })].Value = oldTemplate
	return send
}

func TestTheOldNameOfTheTemplateIsServed(t *testing.T) {
	onWire(t, pocketmq.ClusterConfig{}, func(t *testing.T, w *wire) {
		ns := w.nameServer(t)
		assert.Equal(t, ns.route("TBW102"), ns.route(oldTemplate))
		w.broker(t).ok(10, sendWithOldTemplate("T"), "x")
		require.Len(t, w.Warnings(), 1)
		assert.Contains(t, w.Warnings()[0], "topic T: a send names the template AUTO_CREATE_TOPIC_KEY")
		assert.NotContains(t, string(ns.ok(206, nil, "").Body), oldTemplate, "it is no topic")
	})
}

func TestTheOldNameOfTheTemplateNeedsTheDefaultModeAndAutomaticCreation(t *testing.T) {
	for name, cfg := range map[string]pocketmq.ClusterConfig{
		"strict": {Strict: true},
		"manual": {Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{DisableAutoCreateTopic: true}}}},
	} {
		t.Run(name, func(t *testing.T) {
			onWire(t, cfg, func(t *testing.T, w *wire) {
				assert.EqualValues(t, protocol.TopicNotExist, w.nameServer(t).call(105, ext("topic", oldTemplate), "").Code)
				assert.EqualValues(t, protocol.TopicNotExist, w.broker(t).call(10, sendWithOldTemplate("T"), "x").Code)
				assert.Empty(t, w.Warnings())
			})
		})
	}
}

func TestATopicWithTheOldNameOfTheTemplateKeepsItsRoute(t *testing.T) {
	onWire(t, pocketmq.ClusterConfig{Topics: map[string]int{oldTemplate: 2}}, func(t *testing.T, w *wire) {
		assert.Contains(t, string(w.nameServer(t).ok(105, ext("topic", oldTemplate), "").Body), `"writeQueueNums":2`)
	})
}

func TestALongGroupNameWorksWithAWarning(t *testing.T) {
	for _, length := range []int{121, 248} {
		group := strings.Repeat("g", length)
		t.Run(strconv.Itoa(length), func(t *testing.T) {
			onWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(t *testing.T, w *wire) {
				c := w.broker(t)
				c.ok(10, goSend("T", 0, ""), "x")
				c.ok(10, goSend("T", 0, "TRAN_MSG\x01true\x02PGROUP\x01"+group+"\x02"), "open")
				c.ok(34, nil, goHeartbeat("a", group, "T", "*", 1))
				assert.Equal(t, `{"consumerIdList":["a"]}`, string(c.ok(38, ext("consumerGroup", group), "").Body))
				c.ok(11, goPull(group, "T", 0, 0, 32, 0), "")
				c.ok(15, ext("consumerGroup", group, "topic", "T", "queueId", 0, "commitOffset", 1), "")
				require.Len(t, w.Warnings(), 1)
				assert.Contains(t, w.Warnings()[0], "more than 120 bytes")
				mqtest.WaitConsumed(t, w.Cluster, group)
				assert.Empty(t, mqtest.DeadLetters(t, w.Cluster, group))

				require.NoError(t, w.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group, MaxReconsume: 3}))
				require.NoError(t, w.Broker("broker-a", 0).Close())
				require.NoError(t, w.Restart(t.Context(), "broker-a", 0))
				assert.Contains(t, string(w.broker(t).ok(352, ext("group", group), "").Body), `"retryMaxTimes":3`)
				assert.Equal(t, "1", get(w.broker(t).ok(14, ext("consumerGroup", group, "topic", "T", "queueId", 0), ""), "offset"))
				assert.NoError(t, w.Admin().DeleteGroup(t.Context(), group))
			})
		})
	}
}

func TestALongGroupNameIsRefusedInStrictModeOrWithoutRoomForItsRetryTopic(t *testing.T) {
	for length, strict := range map[int]bool{121: true, 249: false} {
		group := strings.Repeat("g", length)
		t.Run(strconv.Itoa(length), func(t *testing.T) {
			onWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: strict}, func(t *testing.T, w *wire) {
				c := w.broker(t)
				position := mustPosition(t, get(c.ok(10, goSend("T", 0, ""), "x"), "msgId"))
				c.ok(34, nil, goHeartbeat("a", group, "T", "*", 1))
				assert.EqualValues(t, protocol.InvalidParameter, c.call(11, goPull(group, "T", 0, 0, 32, 0), "").Code)
				assert.EqualValues(t, protocol.SubscriptionGroupNotExist, c.call(36, ext("offset", position, "group", group, "delayLevel", 0), "").Code)
				assert.ErrorContains(t, w.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group}), "120")
				assert.NotContains(t, string(c.ok(201, nil, "").Body), group)
				assert.Empty(t, w.Warnings())
			})
		})
	}
}
