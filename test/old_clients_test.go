package pocketmq_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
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
