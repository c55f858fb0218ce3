package java

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// TestJavaStreams runs Java's clients on compacted topics, light queues and BatchCQ topics.
func TestJavaStreams(t *testing.T) {
	needKit(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1")})
	runAll(t, "streams", &lab{c, startJVM(t, c.NameServerAddrs())}, []scenario{
		{"compaction", javaCompaction}, {"light-queues", javaLightQueues},
		{"auto-batch-SimpleCQ", javaAutoBatch("SimpleCQ")}, {"auto-batch-BatchCQ", javaAutoBatch("BatchCQ")},
	})
}

// createWithAttribute creates a topic of one queue with mqadmin.
func (l *lab) createWithAttribute(t *testing.T, topic, name, value string) {
	t.Helper()
	said := l.jvm.run(t, "mqadmin", "updateTopic", "-n", l.NameServerAddrs()[0], "-c", "DefaultCluster", "-t", topic, "-r", "1", "-w", "1", "-a", "+"+name+"="+value)
	conn, err := l.Transport().DialBroker(t.Context(), protocol.Dial{Node: "probe", Addr: l.Master("broker-a").Addr()})
	require.NoError(t, err)
	defer conn.Close()
	resp, err := conn.GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: topic})
	require.NoError(t, err, said)
	require.Equal(t, map[string]string{name: value}, resp.Config.Attributes.Map())
}

func (l *lab) awaitGroupOffset(t *testing.T, group, topic string, want int64) {
	t.Helper()
	require.Eventually(t, func() bool {
		lags, _ := l.Admin().Lag(t.Context(), group) // the group may not be known yet
		for _, q := range lags {
			if q.Queue.Topic == topic && q.Committed == want {
				return true
			}
		}
		return false
	}, 10*time.Second, 50*time.Millisecond, "offset %d of %s in %s", want, group, topic)
}

func javaCompaction(t *testing.T, l *lab, topic string) {
	topic += "_table"
	l.createWithAttribute(t, topic, "cleanup.policy", "COMPACTION")
	l.jvm.run(t, "update-keys", topic, "200", "4")
	require.NoError(t, l.Admin().Compact(t.Context(), topic))
	assert.ElementsMatch(t, []string{"197:k1=197", "198:k2=198", "199:k3=199", "200:k0=deleted"}, strings.Fields(l.jvm.run(t, "read-compacted", topic, "4")))
	l.awaitGroupOffset(t, "G_"+topic, topic, 201)
}

// everyNth returns "offset=body" for a light queue that has every nth of total messages.
func everyNth(n, total int) (list []string) {
	for i := 0; i < total; i += n {
		list = append(list, fmt.Sprintf("%d=%d", i/n, i))
	}
	return list
}

func javaLightQueues(t *testing.T, l *lab, topic string) {
	const n = 60
	thirds := message.LightQueue("thirds")
	l.jvm.run(t, "light-send", topic, strconv.Itoa(n))
	l.expect(t, topic, numbers(n))
	assert.Equal(t, everyNth(1, n), strings.Fields(l.jvm.run(t, "light-pull", topic, message.LightQueue("all"))))
	assert.Equal(t, everyNth(3, n), strings.Fields(l.jvm.run(t, "light-pull", topic, thirds)))
	assert.ElementsMatch(t, everyNth(3, n), strings.Fields(l.jvm.run(t, "light-push", topic, thirds, strconv.Itoa(n/3))))
	l.awaitGroupOffset(t, "%LMQ%push", thirds, n/3)
}

func javaAutoBatch(queueType string) func(*testing.T, *lab, string) {
	return func(t *testing.T, l *lab, topic string) {
		const n = 300
		topic += "_typed"
		l.createWithAttribute(t, topic, "queue.type", queueType)
		offsets := strings.Fields(l.jvm.run(t, "auto-batch", topic, strconv.Itoa(n)))
		require.Len(t, offsets, n)
		requests := make(map[time.Time]bool)
		for _, m := range l.expect(t, topic, numbers(n)) {
			i, err := strconv.Atoi(string(m.Body))
			require.NoError(t, err)
			assert.Equal(t, offsets[i], fmt.Sprint(m.QueueOffset), "the offset reported for message %d", i)
			requests[m.BornTime] = true
		}
		assert.Less(t, len(requests), n/30, "the messages were batched")

		l.jvm.run(t, "start", topic, topic)
		l.jvm.run(t, "await", topic, strconv.Itoa(n))
		assert.ElementsMatch(t, numbers(n), strings.Fields(l.jvm.run(t, "stop", topic)))
	}
}

// TestOurLightQueuesAtRocketMQ: its records carry the parent queue's offsets.
func TestOurLightQueuesAtRocketMQ(t *testing.T) {
	needKit(t)
	summary(t, "rocketmq/light-queues")
	const topic, n = "Parent", 30
	r, thirds := startRocketMQ(t, "enableLmq=true", "enableMultiDispatch=true"), message.LightQueue("thirds")
	require.NoError(t, r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 4}))
	p := r.producer(t, pocketmq.ProducerConfig{})
	for i := range n {
		m := &pocketmq.Message{Topic: topic, Body: []byte(strconv.Itoa(i))}
		if i%3 == 0 {
			m.LightQueues = []string{message.LightQueue("other"), thirds}
		}
		_, err := p.Send(t.Context(), m)
		require.NoError(t, err)
	}
	c := r.pullConsumer(t, pocketmq.PullConsumerConfig{Group: "G_light", LightParent: topic, Subscriptions: everything(thirds), From: pocketmq.FromFirstOffset})
	var got []string
	for _, m := range poll(t, c, n/3) {
		got = append(got, fmt.Sprintf("%d=%s", m.QueueOffset, m.Body))
	}
	assert.Equal(t, everyNth(3, n), got)
	require.NoError(t, c.Commit(t.Context()))
	committed, err := c.Committed(t.Context(), c.Assignment()[0])
	require.NoError(t, err)
	assert.EqualValues(t, n/3, committed)
}
