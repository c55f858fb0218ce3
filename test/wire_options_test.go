package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Options that official clients can send: each is honoured or refused.

func TestOldClientsGetUnquotedBrokerIDs(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(t *testing.T, w *rig.Wire) {
		for _, tc := range []struct {
			language remoting.Language
			version  int32
			standard bool
			want     string
		}{
			{remoting.LanguageOther, 373, false, `"brokerAddrs":{0:"`}, // lua-resty-rocketmq 0.3.0
			{remoting.LanguageJava, 400, false, `"brokerAddrs":{0:"`},
			{remoting.LanguageJava, 401, false, `"brokerAddrs":{"0":"`},
			{remoting.LanguageOther, 373, true, `"brokerAddrs":{"0":"`},
			{remoting.LanguageGo, 317, false, `"brokerAddrs":{"0":"`},
		} {
			c := w.ToNameServer(t)
			c.Language, c.Version = tc.language, tc.version
			for _, code := range []int32{105, 106} { // route, cluster info
				assert.Contains(t, string(c.OK(code, rig.Fields("topic", "T", "acceptStandardJsonOnly", tc.standard), "").Body), tc.want, "%d: %+v", code, tc)
			}
		}
	})
}

func TestAPrioritySelectsTheQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		with := func(priority string, m pocketmq.Message) *pocketmq.Message {
			m.Topic, m.Body, m.Properties = "T", []byte(priority), map[string]string{"_SYS_MSG_PRIORITY_": priority}
			return &m
		}
		for priority, want := range map[string]int{"0": 0, "2": 2, "99": 3} {
			for _, m := range []pocketmq.Message{{}, {DelayLevel: 1}, {Delay: time.Second}} {
				res, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 1), with(priority, m))
				require.NoError(t, err)
				assert.Equal(t, want, res.Queue.QueueID)
			}
			time.Sleep(2 * time.Second)
			assert.Equal(t, []string{priority, priority, priority}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue("T", "broker-a", want))))
		}
		for _, m := range []*pocketmq.Message{with("-1", pocketmq.Message{}), with("high", pocketmq.Message{}), with("1", pocketmq.Message{ShardingKey: "k"})} {
			_, err := p.Send(t.Context(), m)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage, "%+v", m)
		}
		_, err := p.SendBatch(t.Context(), []*pocketmq.Message{with("1", pocketmq.Message{})})
		assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		assert.Empty(t, rig.QueueContent(t, c, rig.Queue("T", "broker-a", 1)))
	})
}

func TestUnsupportedOptionsAreRefused(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t).Java()
		refused := func(f *remoting.Frame, option string) {
			t.Helper()
			assert.EqualValues(t, protocol.RequestCodeNotSupported, f.Code, option)
			assert.Contains(t, f.Remark, option)
		}
		assert.EqualValues(t, protocol.MessageIllegal, c.Call(10, goSend("T", 0, "__LITE_TOPIC\x01x y\x02"), "body").Code)
		assert.Empty(t, rig.QueueContent(t, w.Cluster, rig.Queue("T", "broker-a", 0)))

		c.OK(10, goSend("T", 0, "KEYS\x01k\x02TAGS\x01k\x02UNIQ_KEY\x01U\x02"), "body")
		query := func(key string, more ...any) *remoting.Frame {
			return c.Call(12, append(rig.Fields("topic", "T", "key", key, "maxNum", 1, "beginTimestamp", 0, "endTimestamp", int64(1)<<50), rig.Fields(more...)...), "")
		}
		assert.Zero(t, query("k", "indexType", "K").Code)
		assert.Zero(t, query("U", "indexType", "U").Code)
		refused(query("k", "indexType", "T"), "indexType")
		refused(query("k", "lastKey", "x"), "lastKey")
	})
}

func TestAGroupKeepsItsRetryPolicy(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{}, func(t *testing.T, w *rig.Wire) {
		c := w.ToBroker(t).Java()
		assert.NotContains(t, string(c.OK(352, rig.Fields("group", "G"), "").Body), "groupRetryPolicy", "an unknown group gets the defaults")
		for _, policy := range []string{
			`{"type":"EXPONENTIAL"}`, `{"customizedRetryPolicy":{"next":[1000,3000]},"type":"CUSTOMIZED"}`,
			`{"exponentialRetryPolicy":{"initial":10,"max":90,"multiplier":3},"type":"EXPONENTIAL"}`,
		} {
			c.OK(200, nil, `{"groupName":"G","groupRetryPolicy":`+policy+`}`)
			assert.Contains(t, string(c.OK(352, rig.Fields("group", "G"), "").Body), `"groupRetryPolicy":`+policy)
		}
		c.OK(200, nil, `{"groupName":"G","groupRetryPolicy":{"type":"CUSTOMIZED"}}`)
		for _, policy := range []string{
			`{"type":"LINEAR"}`, `{"customizedRetryPolicy":{"next":[]}}`, `{"customizedRetryPolicy":{"next":["soon"]}}`,
			`{"exponentialRetryPolicy":{"initial":10,"max":9}}`, `{"exponentialRetryPolicy":{"multiplier":0}}`,
		} {
			group := `{"groupName":"G","groupRetryPolicy":` + policy + `}`
			for _, f := range []*remoting.Frame{c.Call(200, nil, group), c.Call(225, nil, `{"groupConfigList":[{"groupName":"H"},`+group+`]}`)} {
				assert.EqualValues(t, 29, f.Code, policy)
				assert.Contains(t, f.Remark, "groupRetryPolicy")
			}
		}
		assert.NotRegexp(t, `groupRetryPolicy|"H"`, string(c.OK(201, nil, "").Body))
	})
}

func TestAnUnforcedResetOnlyMovesBackward(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}}, func(t *testing.T, w *rig.Wire) {
		q0, admin := rig.Queue("T", "broker-a", 0), w.Admin()
		sendEach(t, rig.Producer(t, w.Cluster, pocketmq.ProducerConfig{}), 8, 0, q0, rig.Queue("T", "broker-a", 1))
		require.NoError(t, admin.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G"}))
		require.NoError(t, admin.SetOffset(t.Context(), "G", q0, 2))
		c := w.ToBroker(t).Java()
		reset := func(more ...any) map[pocketmq.MessageQueue]int64 {
			c.OK(222, append(rig.Fields("topic", "T", "group", "G", "isForce", false), rig.Fields(more...)...), "")
			offsets, err := admin.Offsets(t.Context(), "G", "T")
			require.NoError(t, err)
			return offsets
		}
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q0: 2}, reset("timestamp", -1), "to the end")
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q0: 0}, reset("timestamp", 0), "to the beginning")
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q0: 3}, reset("timestamp", -1, "queueId", 0, "offset", 3), "Java's resetOffsetByQueueId")

		rig.Consumer(t, w.Cluster, pocketmq.ConsumerConfig{Group: "B", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
		assert.EqualValues(t, protocol.RequestCodeNotSupported, c.Call(222, rig.Fields("topic", "T", "group", "B", "isForce", false, "timestamp", -1), "").Code)
	})
}

func TestConsumeStatsOfATopicList(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"A": 1, "B": 1, "C": 1}}, func(t *testing.T, w *rig.Wire) {
		body := string(w.ToBroker(t).Java().OK(208, rig.Fields("consumerGroup", "G", "topic", "B", "topicList", "C;A;"), "").Body)
		assert.Contains(t, body, `"topic":"A"`)
		assert.NotContains(t, body, `"topic":"B"`)
		assert.Contains(t, body, `"topic":"C"`)
	})
}
