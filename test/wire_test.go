package pocketmq_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// What official clients put on the wire, frame by frame, and what they need to find in the
// responses. Each rule holds for both forms of headers.

func number(t *testing.T, f *remoting.Frame, name string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(rig.FieldOf(f, name), 10, 64)
	require.NoError(t, err, name)
	return n
}

// goSend is a send as the Go client writes it: long names, and fields that it
// always has.
func goSend(topic string, queue int, properties string) remoting.Fields {
	return rig.Fields("producerGroup", "P", "topic", topic, "queueId", queue, "sysFlag", 0, "bornTimestamp", int64(1700000000123), "flag", 0, "properties", properties,
		"reconsumeTimes", 0, "unitMode", false, "maxReconsumeTimes", 0, "defaultTopic", "TBW102", "defaultTopicQueueNums", 4, "batch", false, "bname", "broker-a")
}

func TestSendResponseSuitsOfficialClients(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		got := c.OK(10, goSend("T", 2, "UNIQ_KEY\x01K0\x02TAGS\x01a\x02"), "body")
		host, position, err := message.ParseOffsetMsgID(rig.FieldOf(got, "msgId"))
		require.NoError(t, err)
		assert.Equal(t, w.Broker("broker-a", 0).Addr(), host.String(), "tools dial what the id names")
		assert.Positive(t, position)
		assert.Equal(t, "2", rig.FieldOf(got, "queueId"))
		assert.Equal(t, "0", rig.FieldOf(got, "queueOffset"))
		assert.Equal(t, "K0", rig.FieldOf(got, "transactionId"))
		assert.Equal(t, "DefaultRegion", rig.FieldOf(got, "MSG_REGION"))
		assert.Equal(t, "true", rig.FieldOf(got, "TRACE_ON"))

		got = c.Java().OK(310, rig.JavaSend("T", 2, ""), "body")
		assert.Equal(t, "1", rig.FieldOf(got, "queueOffset"))
		assert.NotEmpty(t, rig.FieldOf(got, "transactionId"), "a unique key is generated where there is none")

		batch := message.AppendBatch(message.AppendBatch(nil, 0, []byte("one"), "TAGS\x01x\x02"), 0, []byte("two"), "")
		fields := rig.JavaSend("T", 2, "")
		fields[11].Value = "true"
		got = c.OK(320, fields, string(batch))
		ids := strings.Split(rig.FieldOf(got, "msgId"), ",")
		require.Len(t, ids, 2)
		assert.Equal(t, "2", rig.FieldOf(got, "queueOffset"), "of the first message")
		assert.Len(t, c.OK(33, rig.Fields("offset", mustPosition(t, ids[1]), "topic", "T"), "").Body, len(rawRecord(t, w, ids[1])))

		// A oneway send has no response, whatever its outcome.
		c.Opaque++
		c.Write(&remoting.Frame{Code: 10, Opaque: c.Opaque, Flag: remoting.FlagOneway, Ext: goSend("T", 2, ""), Body: []byte("oneway")})
		c.Opaque++
		c.Write(&remoting.Frame{Code: 10, Opaque: c.Opaque, Flag: remoting.FlagOneway, Ext: goSend("T", 99, ""), Body: []byte("nowhere")})
		assert.Equal(t, "5", rig.FieldOf(c.OK(30, rig.Fields("topic", "T", "queueId", 2), ""), "offset"))
	})
}

func mustPosition(t *testing.T, id string) int64 {
	t.Helper()
	_, position, err := message.ParseOffsetMsgID(id)
	require.NoError(t, err)
	return position
}

func rawRecord(t *testing.T, w *rig.Wire, id string) []byte {
	t.Helper()
	m, err := w.Admin().MessageByID(t.Context(), id)
	require.NoError(t, err)
	return make([]byte, m.StoreSize)
}

func TestARefusedSendReportsRegionAndTracingToo(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		noTemplate := goSend("unknown", 0, "")
		noTemplate[10].Value = "no template"
		for what, send := range map[string]struct {
			fields remoting.Fields
			body   string
			code   protocol.Code
		}{
			"a queue that is not there":    {goSend("T", 4, ""), "x", protocol.InvalidParameter},
			"no legal name":                {goSend("a b", 0, ""), "x", protocol.InvalidParameter},
			"a topic that takes no sends":  {goSend("SELF_TEST_TOPIC", 0, ""), "x", protocol.NoPermission},
			"a topic without a template":   {noTemplate, "x", protocol.TopicNotExist},
			"a batch to a retry topic":     {append(goSend("%RETRY%g", 0, "")[:12], rig.Fields("batch", true)...), "x", protocol.MessageIllegal},
			"a field that is missing":      {goSend("T", 0, "")[2:], "x", protocol.SystemError},
			"a message without a body":     {goSend("T", 0, ""), "", protocol.MessageIllegal},
			"a body that is larger than 4": {goSend("T", 0, ""), strings.Repeat("x", 4<<20+1), protocol.MessageIllegal},
		} {
			got := c.Call(10, send.fields, send.body)
			assert.EqualValues(t, send.code, got.Code, what)
			assert.NotEmpty(t, got.Remark, what)
			assert.Equal(t, "DefaultRegion", rig.FieldOf(got, "MSG_REGION"), what)
			assert.Equal(t, "true", rig.FieldOf(got, "TRACE_ON"), what)
			assert.Empty(t, rig.FieldOf(got, "msgId"), what)
		}
		assert.Zero(t, c.OK(10, goSend("TBW102", 0, ""), "x").Code, "neither this nor")
		assert.Zero(t, c.OK(10, goSend("BenchmarkTest", 1023, ""), "x").Code, "the benchmark's topic is protected from sends")
	})
}

func TestATopicOfAFirstSendIsRoutableBeforeTheResponse(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{NameServers: 2}, func(t *testing.T, w *rig.Wire) {
		template := w.ToNameServer(t).Route("TBW102")
		require.Len(t, template.QueueDatas, 1)
		assert.Equal(t, []int{8, 8, 7}, []int{template.QueueDatas[0].ReadQueueNums, template.QueueDatas[0].WriteQueueNums, template.QueueDatas[0].Perm})
		assert.Equal(t, w.Broker("broker-a", 0).Addr(), template.BrokerDatas[0].BrokerAddrs["0"])

		c := w.ToBroker(t)
		for topic, queues := range map[string]int{"usual": 4, "few": 2, "many": 8} {
			fields := goSend(topic, 1, "")
			for i := range fields {
				if fields[i].Name == "defaultTopicQueueNums" {
					fields[i].Value = map[string]string{"usual": "4", "few": "2", "many": "16"}[topic]
				}
			}
			c.OK(10, fields, "x")
			for _, addr := range w.NameServerAddrs() {
				r := w.Client(t, addr).Route(topic)
				require.Len(t, r.QueueDatas, 1)
				assert.Equal(t, []int{queues, queues, 6}, []int{r.QueueDatas[0].ReadQueueNums, r.QueueDatas[0].WriteQueueNums, r.QueueDatas[0].Perm}, topic)
			}
		}
		got := w.ToNameServer(t).Call(105, rig.Fields("topic", "nobody's"), "")
		assert.EqualValues(t, protocol.TopicNotExist, got.Code)
	})
}

func TestTopicsThatExistFromTheStart(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		for topic, want := range map[string]struct{ queues, perm int }{
			"TBW102": {8, 7}, "SELF_TEST_TOPIC": {1, 6}, "BenchmarkTest": {1024, 6}, "OFFSET_MOVED_EVENT": {1, 6},
			"DefaultCluster": {16, 7}, "broker-a": {1, 7}, "RMQ_SYS_TRACE_TOPIC": {1, 6}, "DefaultCluster_REPLY_TOPIC": {1, 6},
		} {
			assert.Equal(t, fmt.Sprintf(`{"attributes":{},"order":false,"perm":%d,"readQueueNums":%d,"topicFilterType":"SINGLE_TAG","topicName":"%s","topicSysFlag":0,"writeQueueNums":%d}`,
				want.perm, want.queues, topic, want.queues), string(c.OK(351, rig.Fields("topic", topic), "").Body))
			r := w.ToNameServer(t).Route(topic)
			require.Len(t, r.QueueDatas, 1)
			assert.Equal(t, want.perm, r.QueueDatas[0].Perm)
			assert.EqualValues(t, protocol.InvalidParameter, c.Call(215, rig.Fields("topic", topic), "").Code, "it cannot be deleted")
		}
		c.OK(10, goSend("RMQ_SYS_TRACE_TOPIC", 0, ""), "Pub\x01")
	})
}

// goHeartbeat is a heartbeat as the Go client writes it: an order of its own, no
// fingerprint, codes as texts, and versions in nanoseconds.
func goHeartbeat(id, group, topic, sub string, version int64) string {
	sets := `"tagsSet":[],"codeSet":[]`
	if sub != "*" {
		sets = fmt.Sprintf(`"tagsSet":["%s"],"codeSet":["%d"]`, sub, message.TagHash(sub))
	}
	return fmt.Sprintf(`{"clientID":"%s","producerDataSet":[],"consumerDataSet":[{"groupName":"%s","consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_FIRST_OFFSET",`+
		`"subscriptionDataSet":[{"classFilterMode":false,"topic":"%s","subString":"%s",%s,"subVersion":%d,"expressionType":"TAG"},`+
		`{"classFilterMode":false,"topic":"%%RETRY%%%s","subString":"*","tagsSet":[],"codeSet":[],"subVersion":%d,"expressionType":"TAG"}],"unitMode":false}]}`, id, group, topic, sub, sets, version, group, version)
}

// goPull is a pull of a push consumer as the Go client writes it.
func goPull(group, topic string, queue, offset, most, flag int) remoting.Fields {
	return rig.Fields("consumerGroup", group, "topic", topic, "queueId", queue, "queueOffset", offset, "maxMsgNums", most, "sysFlag", flag, "commitOffset", 0,
		"suspendTimeoutMillis", 20000, "subscription", "", "subVersion", 0, "expressionType", "TAG", "bname", "broker-a")
}

func TestAPullOfTheGoClient(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t)
		four := func(f *remoting.Frame, next, low, high int64) {
			t.Helper()
			assert.Equal(t, []int64{next, low, high, 0}, []int64{number(t, f, "nextBeginOffset"), number(t, f, "minOffset"), number(t, f, "maxOffset"), number(t, f, "suggestWhichBrokerId")})
		}
		const suspend, subscription = 2, 4
		got := c.Call(11, goPull("g", "T", 0, 0, 32, suspend), "")
		assert.EqualValues(t, protocol.SubscriptionNotExist, got.Code, "no heartbeat has registered the group")

		hb := c.OK(34, nil, goHeartbeat("10.0.0.1@5", "g", "T", "a", 1700000000000000000))
		assert.Equal(t, "true", rig.FieldOf(hb, "IS_SUPPORT_HEART_BEAT_V2"))
		assert.Equal(t, "true", rig.FieldOf(hb, "IS_SUB_CHANGE"))
		assert.Equal(t, 1, w.ToNameServer(t).Route("%RETRY%g").QueueDatas[0].ReadQueueNums, "routable before the response")
		assert.Equal(t, `{"consumerIdList":["10.0.0.1@5"]}`, string(c.OK(38, rig.Fields("consumerGroup", "g"), "").Body), "the caller is among them")

		got = c.Call(11, goPull("g", "U", 0, 0, 32, suspend), "")
		assert.EqualValues(t, protocol.TopicNotExist, got.Code)
		c.OK(10, goSend("other", 0, ""), "x")
		got = c.Call(11, goPull("g", "other", 0, 0, 32, suspend), "")
		assert.EqualValues(t, protocol.SubscriptionNotExist, got.Code, "the group does not subscribe to it")
		newer := goPull("g", "T", 0, 0, 32, suspend)
		newer[9].Value = "1700000000000000001"
		got = c.Call(11, newer, "")
		assert.EqualValues(t, protocol.SubscriptionNotLatest, got.Code, "only what is newer is too new, and 0 never is")
		got = c.Call(11, goPull("g", "T", 2, 0, 32, suspend), "")
		assert.EqualValues(t, protocol.InvalidParameter, got.Code)

		four(c.Call(11, goPull("g", "T", 0, 7, 32, suspend), ""), 0, 0, 0) // 21: an empty queue
		for i := range 3 {
			c.OK(10, goSend("T", 0, "TAGS\x01"+[]string{"a", "b", "a"}[i]+"\x02"), fmt.Sprint(i))
		}
		got = c.OK(11, goPull("g", "T", 0, 0, 32, suspend), "")
		four(got, 3, 0, 3)
		assert.Len(t, splitAll(t, got.Body), 2, "the heartbeat's filter counts")
		got = c.OK(11, goPull("g", "T", 0, 0, 0, suspend), "")
		four(got, 1, 0, 3)
		assert.Len(t, splitAll(t, got.Body), 1, "none would make its Poll spin")
		got = c.Call(11, goPull("g", "T", 0, 9, 32, suspend), "")
		assert.EqualValues(t, protocol.PullOffsetMoved, got.Code)
		four(got, 3, 0, 3)

		// A pull that brings its own filter needs no heartbeat: the Go pull consumer's.
		poll := goPull("pollers", "T", 0, 1, 0, suspend|subscription)
		got = c.OK(11, poll, "")
		four(got, 2, 0, 3)
		poll[8].Value = "b"
		got = c.Call(11, append(poll[:3:3], append(rig.Fields("queueOffset", 2), poll[4:]...)...), "")
		assert.EqualValues(t, protocol.PullRetryImmediately, got.Code)
		four(got, 3, 0, 3)

		// At the end it is held for as long as the client says, and not an instant less.
		began := time.Now()
		got = c.Call(11, goPull("g", "T", 0, 3, 32, suspend), "")
		assert.EqualValues(t, protocol.PullNotFound, got.Code)
		four(got, 3, 0, 3)
		assert.Equal(t, 20*time.Second, time.Since(began))
		got = c.Call(11, goPull("g", "T", 0, 3, 32, 0), "")
		assert.EqualValues(t, protocol.PullNotFound, got.Code)
		assert.Equal(t, 20*time.Second, time.Since(began), "not held")
		held := c.Send(11, goPull("g", "T", 0, 3, 32, suspend), "")
		synctest.Wait()
		w.ToBroker(t).OK(10, goSend("T", 0, "TAGS\x01a\x02"), "next")
		got = <-c.Answers
		assert.Equal(t, held, got.Opaque)
		assert.Zero(t, got.Code)
		four(got, 4, 0, 4)
	})
}

// splitAll splits the records of a body.
func splitAll(t *testing.T, b []byte) (records []message.View) {
	t.Helper()
	for len(b) > 0 {
		n := int(b[0])<<24 | int(b[1])<<16 | int(b[2])<<8 | int(b[3])
		v, err := message.ParseView(b[:n])
		require.NoError(t, err)
		records = append(records, v)
		b = b[n:]
	}
	return records
}

func TestEveryMemberIsNotifiedOfAChange(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}}, func(t *testing.T, w *rig.Wire) {
		first, second := w.ToBroker(t), w.ToBroker(t)
		notified := func(who string, clients ...*rig.RawClient) {
			t.Helper()
			for _, c := range clients {
				f := <-c.Requests
				assert.EqualValues(t, protocol.CodeNotifyConsumerIDsChanged, f.Code, who)
				assert.EqualValues(t, remoting.FlagOneway, f.Flag, who)
				assert.Equal(t, "g", rig.FieldOf(f, "consumerGroup"), who)
			}
			synctest.Wait()
			assert.Empty(t, first.Requests, who)
			assert.Empty(t, second.Requests, who)
		}
		first.OK(34, nil, goHeartbeat("a@1", "g", "T", "*", 1))
		notified("the newcomer itself", first)
		second.OK(34, nil, goHeartbeat("b@1", "g", "T", "*", 1))
		notified("both", first, second)
		second.OK(34, nil, goHeartbeat("b@1", "g", "T", "*", 1))
		notified("nothing has changed")
		second.OK(34, nil, goHeartbeat("b@1", "g", "U", "*", 1))
		notified("other topics", first, second)
		second.OK(35, rig.Fields("clientID", "b@1", "consumerGroup", "g"), "")
		notified("the remaining member", first)
		second.OK(34, nil, goHeartbeat("b@1", "g", "T", "*", 1))
		notified("again", first, second)
		require.NoError(t, second.Conn.Close())
		notified("the Go client never unregisters", first)
		assert.Equal(t, `{"consumerIdList":["a@1"]}`, string(first.OK(38, rig.Fields("consumerGroup", "g"), "").Body))
		got := first.Call(38, rig.Fields("consumerGroup", "nobody's"), "")
		assert.EqualValues(t, protocol.SystemError, got.Code)
		assert.Equal(t, "no consumer for this group, nobody's", got.Remark)
	})
}

func TestUnknownRequestsGetCodeThree(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{}, func(t *testing.T, w *rig.Wire) {
		for _, c := range []*rig.RawClient{w.ToBroker(t), w.ToNameServer(t)} {
			got := c.Call(999, nil, "")
			assert.EqualValues(t, protocol.RequestCodeNotSupported, got.Code)
			assert.Equal(t, " request type 999 not supported", got.Remark)
		}
		assert.True(t, netip.MustParseAddrPort(w.Broker("broker-a", 0).Addr()).IsValid())
	})
}

// A malformed number must not become queue 0, or a group's default.
func TestAMalformedMemberOfABodyIsRefusedByName(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t).Java()
		refused := func(c *rig.RawClient, code int32, body, remark string) {
			t.Helper()
			got := c.Call(code, nil, body)
			assert.EqualValues(t, protocol.SystemError, got.Code, body)
			assert.Equal(t, remark, got.Remark, body)
		}
		lock := func(queue string) string {
			return `{"clientId":"me","consumerGroup":"g","mqSet":[{"brokerName":"broker-a","topic":"T"` + queue + `}]}`
		}
		for _, bad := range []string{"1.5", `"abc"`, "4294967296", "-2147483649", "true", "1e99"} {
			text := bad
			if bad == `"abc"` {
				text = "abc"
			}
			for code, name := range map[int32]string{41: "LockQueues", 42: "UnlockQueues"} {
				refused(c, code, lock(`,"queueId":`+bad), name+`: bad body: queueId is "`+text+`", not a 32-bit integer`)
			}
		}
		refused(c, 41, lock(`,"queueId":[1]`), `LockQueues: bad body: queueId is "[...]", not a 32-bit integer`)
		refused(c, 41, `{"clientId":"me","consumerGroup":"g","mqSet":[null]}`, "LockQueues: bad body: item 0 of mqSet is not an object")
		refused(c, 41, `{"clientId":"me","consumerGroup":"g","mqSet":7}`, "LockQueues: bad body: mqSet is not a list")
		assert.Contains(t, string(c.OK(41, nil, lock(`,"queueId":-1`)).Body), `"queueId":-1`)
		first := `{"lockOKMQSet":[{"brokerName":"broker-a","queueId":0,"topic":"T"}]}`
		for _, queue := range []string{"", `,"queueId":null`, `,"queueId":""`, `,"queueId":"0"`, `,"queueId":0.0`} {
			assert.Equal(t, first, string(c.OK(41, nil, lock(queue)).Body), "an int that is absent is 0 in Java")
		}

		refused(c, 200, `{"groupName":"bad","retryMaxTimes":1e99}`, `UpdateGroup: bad body: retryMaxTimes is "1e99", not a 32-bit integer`)
		refused(c, 200, `{"groupName":"bad","retryMaxTimes":1.9}`, `UpdateGroup: bad body: retryMaxTimes is "1.9", not a 32-bit integer`)
		refused(c, 200, `{"groupName":"bad","brokerId":"x"}`, `UpdateGroup: bad body: brokerId is "x", not a 64-bit integer`)
		refused(c, 225, `{"groupConfigList":[{"groupName":"bad"},{"groupName":"bad","retryQueueNums":"two"}]}`, `UpdateGroupList: bad body: retryQueueNums is "two", not a 32-bit integer`)
		refused(c, 18, `{"topicConfigList":[{"topicName":"bad","perm":6,"readQueueNums":1.5,"writeQueueNums":2}]}`, `CreateTopicList: bad body: readQueueNums is "1.5", not a 32-bit integer`)
		_, ok := w.Broker("broker-a", 0).Group("bad")
		assert.False(t, ok)
		c.OK(200, nil, `{"groupName":"defaults","retryMaxTimes":null,"retryQueueNums":"2"}`)
		assert.Contains(t, string(c.OK(201, nil, "").Body), `"groupName":"defaults","groupSysFlag":0,"notifyConsumerIdsChangedEnable":true,"retryMaxTimes":16,"retryQueueNums":2,`)

		refused(c, 34, "[]", "Heartbeat: bad body: not a JSON object")
		refused(c, 34, "{{{{", "Heartbeat: bad body: JSON: expected } at byte 4")

		ns := w.ToNameServer(t).Java()
		got := ns.Call(103, rig.Fields("brokerName", "b", "brokerAddr", "127.0.0.1:1", "clusterName", "c", "haServerAddr", "", "brokerId", -1), "{}")
		assert.EqualValues(t, protocol.SystemError, got.Code)
		assert.Equal(t, "broker b registers with ID -1: use 0 for a master, 1 or more for a slave", got.Remark)
		assert.Empty(t, rig.FieldOf(got, "bname"), "a name server is no broker")
		got = ns.Call(103, rig.Fields("brokerName", "b", "brokerAddr", "127.0.0.1:1", "clusterName", "c", "haServerAddr", "", "brokerId", 0),
			`{"topicConfigSerializeWrapper":{"dataVersion":{"counter":"many"},"topicConfigTable":{}}}`)
		assert.Equal(t, `RegisterBroker: bad body: counter is "many", not a 64-bit integer`, got.Remark)
		got = ns.Call(103, rig.Fields("brokerName", "b", "brokerAddr", "127.0.0.1:1", "clusterName", "c", "haServerAddr", "", "brokerId", 0),
			`{"topicConfigSerializeWrapper":{"topicConfigTable":{"T":{"perm":"rw"}}}}`)
		assert.Equal(t, `RegisterBroker: bad body: perm is "rw", not a 32-bit integer`, got.Remark)
	})
}

// The header of its response has an id for each message, more than a megabyte of them.
func TestABatchOfVeryManyMessagesIsStoredOnce(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		const n = 33_000
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).SendBatch(t.Context(), slices.Repeat([]*pocketmq.Message{rig.Text("T", "x")}, n))
		require.NoError(t, err)
		assert.EqualValues(t, n, c.Broker("broker-a", 0).Status().WrittenPosition)
	})
}

func TestMessagesThatNoFrameHoldsTogetherAreFoundByKey(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(0, pocketmq.BrokerConfig{MaxMessageSize: 12 << 20}), Topics: map[string]int{"T": 1}, Transport: over})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{MaxMessageSize: 12 << 20})
		for _, size := range []int{10 << 20, 7 << 20} {
			_, err := p.SendBatch(t.Context(), []*pocketmq.Message{{Topic: "T", Keys: []string{"k"}, Body: make([]byte, size)}}) // batches are not compressed
			require.NoError(t, err)
		}
		found, err := c.Admin().MessagesByKey(t.Context(), "T", "k", time.Time{}, time.Now().Add(time.Hour), 10)
		require.NoError(t, err)
		assert.Equal(t, 2, len(found))
	})
}
