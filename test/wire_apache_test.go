package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Requests that RocketMQ's broker serves, and that its Java client does not send.

func inBothModes(t *testing.T, f func(t *testing.T, w *rig.Wire)) {
	t.Parallel()
	for name, strict := range map[string]bool{"default": false, "strict": true} {
		t.Run(name, func(t *testing.T) {
			rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: strict}, f)
		})
	}
}

// subscribeRaw sends a heartbeat of group g for topic T, with more members of the subscription.
func subscribeRaw(c *rig.RawClient, id, members string) {
	c.T.Helper()
	c.OK(34, nil, fmt.Sprintf(`{"clientID":%q,"consumerDataSet":[{"groupName":"g","consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING",`+
		`"subscriptionDataSet":[{"topic":"T",%s}]}]}`, id, members))
}

func sendRawTags(c *rig.RawClient, tags ...string) {
	c.T.Helper()
	for _, tag := range tags {
		c.OK(10, goSend("T", 0, "TAGS\x01"+tag+"\x02"), tag)
	}
}

// pullRawBodies pulls queue 0 of T for group g, with the filter of its heartbeats.
func pullRawBodies(c *rig.RawClient, version int64) (bodies []string) {
	c.T.Helper()
	f := c.OK(11, rig.Fields("consumerGroup", "g", "topic", "T", "queueId", 0, "queueOffset", 0, "maxMsgNums", 32, "sysFlag", 0,
		"commitOffset", 0, "suspendTimeoutMillis", 0, "subVersion", version), "")
	for _, v := range splitAll(c.T, f.Body) {
		bodies = append(bodies, string(v.Body()))
	}
	return bodies
}

func TestASubscriptionToAStarMatchesEveryMessage(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		sendRawTags(c, "a", "*", "b")
		subscribeRaw(c, "c", `"subString":"*","tagsSet":["*"],"codeSet":[42],"subVersion":1`)
		assert.Equal(t, []string{"a", "*", "b"}, pullRawBodies(c, 1))
	})
}

func TestTheHashesOfASubscriptionSelectItsTags(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		sendRawTags(c, "a", "b", "c")
		subscribeRaw(c, "c", `"subString":"a || b","tagsSet":["a "," b"],"codeSet":[97,98],"subVersion":1`)
		assert.Equal(t, []string{"a", "b"}, pullRawBodies(c, 1))
	})
}

func TestTheDefaultModeCorrectsMissingAndBytewiseHashes(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		sendRawTags(c, "é", "b", "c")
		for version, codes := range []string{`[]`, `["6214","98"]`} {
			subscribeRaw(c, "c", fmt.Sprintf(`"subString":"é || b","tagsSet":["é","b"],"codeSet":%s,"subVersion":%d`, codes, version))
			assert.Equal(t, []string{"é", "b"}, pullRawBodies(c, 0), codes)
		}
	})
}

func TestASubscriptionWithoutAVersionIsCurrent(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		sendRawTags(c, "a")
		subscribeRaw(c, "c", `"subString":"*"`)
		assert.Equal(t, []string{"a"}, pullRawBodies(c, time.Now().UnixMilli()))
	})
}

func TestAPopHonoursAnyInvisibleTime(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		c.Form = remoting.JSON // a binary header has no room for the code
		pop := func(most int, invisible time.Duration) protocol.Code {
			return protocol.Code(c.Call(200050, rig.Fields("consumerGroup", "g", "topic", "T", "queueId", -1, "maxMsgNums", most,
				"invisibleTime", invisible.Milliseconds(), "pollTime", 0, "bornTime", 0, "initMode", 0, "order", false), "").Code)
		}
		sendRawTags(c, "a")
		assert.Equal(t, protocol.PollingTimeout, pop(0, time.Minute))
		assert.Equal(t, protocol.Success, pop(1, 0))
		assert.Equal(t, protocol.Success, pop(1, 96*time.Hour), "it was visible at once")
		time.Sleep(time.Minute)
		assert.Equal(t, protocol.PollingTimeout, pop(1, time.Minute))
	})
}

func TestAnUnknownQueueCanBeLocked(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *rig.Wire) {
		conn, err := w.Transport().DialBroker(t.Context(), protocol.Dial{Node: "probe", Addr: w.Broker("broker-a", 0).Addr()})
		require.NoError(t, err)
		defer conn.Close()
		queues := []message.Queue{{Topic: "T", BrokerName: "broker-a", QueueID: 7}, {Topic: "U", BrokerName: "broker-a"}, {Topic: "T", BrokerName: "other"}}
		for client, want := range [][]message.Queue{queues, nil} {
			got, err := conn.LockQueues(t.Context(), &protocol.LockQueuesRequest{Group: "g", ClientID: fmt.Sprint(client), Queues: queues})
			require.NoError(t, err)
			assert.ElementsMatch(t, want, got.Locked)
		}
	})
}

func TestATopicCanBeTakenOutOfService(t *testing.T) {
	inBothModes(t, func(t *testing.T, w *rig.Wire) {
		c, names := w.ToBroker(t), w.ToNameServer(t)
		sendRawTags(c, "a")
		for _, set := range []struct{ queues, perm int }{{1, 0}, {0, 6}, {1, 6}} {
			c.OK(17, rig.Fields("topic", "T", "defaultTopic", "TBW102", "readQueueNums", set.queues, "writeQueueNums", set.queues, "perm", set.perm,
				"topicFilterType", "SINGLE_TAG", "order", false), "")
			r := names.Route("T")
			require.Len(t, r.QueueDatas, 1)
			assert.EqualValues(t, set.perm, r.QueueDatas[0].Perm)
			assert.EqualValues(t, set.queues, r.QueueDatas[0].ReadQueueNums)
		}
		subscribeRaw(c, "c", `"subString":"*","subVersion":1`)
		assert.Equal(t, []string{"a"}, pullRawBodies(c, 1))
	})
}
