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
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Java client 4.3.0 looks up this name before createTopic, and before a send to an unknown topic.
const oldTemplate = "AUTO_CREATE_TOPIC_KEY"

func sendWithOldTemplate(topic string) []remoting.Field {
	send := goSend(topic, 0, "")
	send[slices.IndexFunc(send, func(f remoting.Field) bool { return f.Name == "defaultTopic" })].Value = oldTemplate
	return send
}

func TestTheOldNameOfTheTemplateIsServed(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{}, func(t *testing.T, w *rig.Wire) {
		ns := w.ToNameServer(t)
		assert.Equal(t, ns.Route("TBW102"), ns.Route(oldTemplate))
		w.ToBroker(t).OK(10, sendWithOldTemplate("T"), "x")
		require.Len(t, w.Warnings(), 1)
		assert.Contains(t, w.Warnings()[0], "topic T: a send names the template AUTO_CREATE_TOPIC_KEY")
		assert.NotContains(t, string(ns.OK(206, nil, "").Body), oldTemplate, "it is no topic")
	})
}

func TestTheOldNameOfTheTemplateNeedsTheDefaultModeAndAutomaticCreation(t *testing.T) {
	for name, cfg := range map[string]pocketmq.ClusterConfig{
		"strict": {Strict: true},
		"manual": {Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{DisableAutoCreateTopic: true}}}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.OnWire(t, cfg, func(t *testing.T, w *rig.Wire) {
				assert.EqualValues(t, protocol.TopicNotExist, w.ToNameServer(t).Call(105, rig.Fields("topic", oldTemplate), "").Code)
				assert.EqualValues(t, protocol.TopicNotExist, w.ToBroker(t).Call(10, sendWithOldTemplate("T"), "x").Code)
				assert.Empty(t, w.Warnings())
			})
		})
	}
}

func TestATopicWithTheOldNameOfTheTemplateKeepsItsRoute(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{oldTemplate: 2}}, func(t *testing.T, w *rig.Wire) {
		assert.Contains(t, string(w.ToNameServer(t).OK(105, rig.Fields("topic", oldTemplate), "").Body), `"writeQueueNums":2`)
	})
}

func TestALongGroupNameWorksWithAWarning(t *testing.T) {
	for _, length := range []int{121, 248} {
		group := strings.Repeat("g", length)
		t.Run(strconv.Itoa(length), func(t *testing.T) {
			rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(t *testing.T, w *rig.Wire) {
				c := w.ToBroker(t)
				c.OK(10, goSend("T", 0, ""), "x")
				c.OK(10, goSend("T", 0, "TRAN_MSG\x01true\x02PGROUP\x01"+group+"\x02"), "open")
				c.OK(34, nil, goHeartbeat("a", group, "T", "*", 1))
				assert.Equal(t, `{"consumerIdList":["a"]}`, string(c.OK(38, rig.Fields("consumerGroup", group), "").Body))
				c.OK(11, goPull(group, "T", 0, 0, 32, 0), "")
				c.OK(15, rig.Fields("consumerGroup", group, "topic", "T", "queueId", 0, "commitOffset", 1), "")
				require.Len(t, w.Warnings(), 1)
				assert.Contains(t, w.Warnings()[0], "more than 120 bytes")
				mqtest.WaitConsumed(t, w.Cluster, group)
				assert.Empty(t, mqtest.DeadLetters(t, w.Cluster, group))

				require.NoError(t, w.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group, MaxReconsume: 3}))
				require.NoError(t, w.Broker("broker-a", 0).Close())
				require.NoError(t, w.Restart(t.Context(), "broker-a", 0))
				assert.Contains(t, string(w.ToBroker(t).OK(352, rig.Fields("group", group), "").Body), `"retryMaxTimes":3`)
				assert.Equal(t, "1", rig.FieldOf(w.ToBroker(t).OK(14, rig.Fields("consumerGroup", group, "topic", "T", "queueId", 0), ""), "offset"))
				assert.NoError(t, w.Admin().DeleteGroup(t.Context(), group))
			})
		})
	}
}

func TestALongGroupNameIsRefusedInStrictModeOrWithoutRoomForItsRetryTopic(t *testing.T) {
	for length, strict := range map[int]bool{121: true, 249: false} {
		group := strings.Repeat("g", length)
		t.Run(strconv.Itoa(length), func(t *testing.T) {
			rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: strict}, func(t *testing.T, w *rig.Wire) {
				c := w.ToBroker(t)
				position := mustPosition(t, rig.FieldOf(c.OK(10, goSend("T", 0, ""), "x"), "msgId"))
				c.OK(34, nil, goHeartbeat("a", group, "T", "*", 1))
				assert.EqualValues(t, protocol.InvalidParameter, c.Call(11, goPull(group, "T", 0, 0, 32, 0), "").Code)
				assert.EqualValues(t, protocol.SubscriptionGroupNotExist, c.Call(36, rig.Fields("offset", position, "group", group, "delayLevel", 0), "").Code)
				assert.ErrorContains(t, w.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group}), "120")
				assert.NotContains(t, string(c.OK(201, nil, "").Body), group)
				assert.Empty(t, w.Warnings())
			})
		})
	}
}
