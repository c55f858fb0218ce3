package java

import (
	"slices"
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

// TestJavaPop runs push consumers with clientRebalance=false, and single POP requests.
func TestJavaPop(t *testing.T) {
	needKit(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}})
	runAll(t, "pop", &lab{c, startJVM(t, c.NameServerAddrs())}, []scenario{
		{"assigned-pull-then-pop", javaPullThenPop},
		{"pop-retry", javaPopRetry},
		{"pop-sql", javaPopSQL},
		{"pop-calls", func(t *testing.T, l *lab, topic string) {
			topic += "_one"
			require.NoError(t, l.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1, Brokers: []string{"broker-a"}}))
			l.send(t, topic, 0, 6)
			l.jvm.run(t, "pop-calls", topic, l.Broker("broker-a", 0).Addr())
			l.awaitCommitted(t, topic, 6)
		}},
		{"pop-light-queue", func(t *testing.T, l *lab, topic string) {
			p, err := l.StartProducer(t.Context(), pocketmq.ProducerConfig{})
			require.NoError(t, err)
			light := message.LightQueue("popped")
			for i, n := range numbers(6) {
				to := pocketmq.MessageQueue{Topic: topic, BrokerName: "broker-a", QueueID: i % 4}
				_, err := p.SendTo(t.Context(), to, &pocketmq.Message{Topic: topic, Body: []byte(n), LightQueues: []string{message.LightQueue("other"), light}})
				require.NoError(t, err)
			}
			l.jvm.run(t, "pop-calls", light, l.Broker("broker-a", 0).Addr())
		}},
	})
}

func (l *lab) awaitCommitted(t *testing.T, topic string, n int64) {
	t.Helper()
	require.Eventually(t, func() bool {
		offsets, err := l.Admin().Offsets(t.Context(), "G_"+topic, topic)
		var sum int64
		for _, offset := range offsets {
			sum += offset
		}
		return err == nil && sum == n
	}, 30*time.Second, 50*time.Millisecond)
}

// poppedNumbers returns how Popping.describe shows first deliveries by POP.
func poppedNumbers(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, strconv.Itoa(i)+"p")
	}
	return all
}

// javaPullThenPop switches a running group with mqadmin.
func javaPullThenPop(t *testing.T, l *lab, topic string) {
	group, settle := "G_"+topic, func() { time.Sleep(3 * time.Second) } // the members rebalance every second
	l.jvm.run(t, "assigned-start", topic, "")
	l.members(t, group, 2)
	settle()
	l.send(t, topic, 0, 40)
	assert.ElementsMatch(t, numbers(40), strings.Fields(l.jvm.run(t, "assigned-await", topic, "40")))
	l.awaitCommitted(t, topic, 40)

	said := l.jvm.run(t, "mqadmin", "setConsumeMode", "-c", "DefaultCluster", "-t", topic, "-g", group, "-m", "POP", "-q", "0", "-n", l.NameServerAddrs()[0])
	assert.Equal(t, 2, strings.Count(said, "success"), said)
	settle()
	l.send(t, topic, 40, 80)
	l.awaitCommitted(t, topic, 80)
	assert.ElementsMatch(t, slices.Concat(numbers(40), poppedNumbers(40, 80)), strings.Fields(l.jvm.run(t, "assigned-stop", topic)))
}

// javaPopRetry has one message that always fails. The client postpones it by 10 s, then 30 s.
func javaPopRetry(t *testing.T, l *lab, topic string) {
	group := "G_" + topic
	require.NoError(t, l.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: group, MaxReconsume: 1}))
	require.NoError(t, l.Admin().SetConsumeMode(t.Context(), group, topic, pocketmq.ConsumeMode{Pop: true}))
	l.send(t, topic, 0, 100)
	l.jvm.run(t, "assigned-start", topic, "7")
	l.jvm.run(t, "assigned-await", topic, "101")
	lags, err := l.Admin().Lag(t.Context(), group)
	require.NoError(t, err)
	var lag, inFlight int64
	for _, q := range lags {
		lag, inFlight = lag+q.Lag, inFlight+q.InFlight
	}
	assert.Equal(t, [2]int64{1, 1}, [2]int64{lag, inFlight})
	assert.Contains(t, l.jvm.run(t, "mqadmin", "consumerProgress", "-g", group, "-n", l.NameServerAddrs()[0]), "Inflight Total: 1")
	time.Sleep(15 * time.Second)
	l.awaitCommitted(t, topic, 100)
	assert.ElementsMatch(t, append(poppedNumbers(0, 100), "7p'"), strings.Fields(l.jvm.run(t, "assigned-stop", topic)))
	assert.Equal(t, 1, stored(t, l.Admin(), message.DLQTopic(group)))
}

func javaPopSQL(t *testing.T, l *lab, topic string) {
	require.NoError(t, l.Admin().SetConsumeMode(t.Context(), "G_"+topic, topic, pocketmq.ConsumeMode{Pop: true}))
	l.jvm.run(t, "assigned-start", topic, "", "n >= 10 AND n < 20")
	p, err := l.StartProducer(t.Context(), pocketmq.ProducerConfig{})
	require.NoError(t, err)
	for _, n := range numbers(30) {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: topic, Body: []byte(n), Properties: map[string]string{"n": n}})
		require.NoError(t, err)
	}
	l.awaitCommitted(t, topic, 30)
	assert.ElementsMatch(t, poppedNumbers(10, 20), strings.Fields(l.jvm.run(t, "assigned-stop", topic)))
}

// TestPopRequestsAtRocketMQ sends each of our typed requests to RocketMQ's broker.
func TestPopRequestsAtRocketMQ(t *testing.T) {
	needKit(t)
	if rocketMQ4() {
		t.Skip("RocketMQ 4 has no POP")
	}
	summary(t, "rocketmq/pop-requests")
	const topic, group = "T", "G"
	r, ctx := startRocketMQ(t), t.Context()
	require.NoError(t, r.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
	require.NoError(t, r.admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: group}))
	require.NoError(t, r.admin.SetConsumeMode(ctx, group, topic, pocketmq.ConsumeMode{Pop: true}))
	r.send(t, topic, 0, 4)
	route, err := r.admin.Route(ctx, topic)
	require.NoError(t, err)
	dialed, err := r.transport.DialBroker(ctx, protocol.Dial{Node: "probe", Addr: route.Brokers[0].Addrs[0]})
	require.NoError(t, err)
	conn := protocol.FromBrokerConn(dialed)
	defer conn.Close()

	assert.Equal(t, []protocol.GroupRequestMode{{Group: group, Topic: topic, RequestMode: protocol.RequestMode{Pop: true}}},
		mustCall(t, conn, &protocol.GetAllRequestModesRequest{}).Modes)
	_, err = dialed.Heartbeat(ctx, &protocol.HeartbeatRequest{ClientID: "id", Consumers: []protocol.ConsumerData{{Group: group}}})
	require.NoError(t, err)
	assert.Equal(t, &protocol.QueryAssignmentResponse{Decided: true, Assignments: []protocol.Assignment{{Queue: message.Queue{Topic: topic, BrokerName: "broker-a", QueueID: -1}, Pop: true}}},
		mustCall(t, conn, &protocol.QueryAssignmentRequest{Group: group, Topic: topic, ClientID: "id", Strategy: "AVG"}))
	assert.True(t, mustCall(t, conn, &protocol.NotificationRequest{Group: group, Topic: topic, Poll: 10 * time.Second}).HasMessages)
	assert.Zero(t, mustCall(t, conn, &protocol.PollingInfoRequest{Group: group, Topic: topic}).Waiting)
	assert.Len(t, mustCall(t, conn, &protocol.PeekMessageRequest{Group: group, Topic: topic, MaxMessages: 1}).Records, 1)

	pop := func(poll time.Duration) (bodies []string, acks []protocol.Ack) {
		resp := mustCall(t, conn, &protocol.PopMessageRequest{Group: group, Topic: topic, QueueID: protocol.AllQueues, MaxMessages: 32, Invisible: 5 * time.Second, Poll: poll})
		for _, record := range resp.Records {
			m, err := new(message.Codec).DecodeExt(record, "broker-a", topic)
			require.NoError(t, err)
			receipt, err := resp.Resolve(topic, m)
			require.NoError(t, err)
			bodies, acks = append(bodies, string(m.Body)+strings.Repeat("'", m.ReconsumeTimes)), append(acks, protocol.Ack{Group: group, Topic: topic, Receipt: receipt})
		}
		return bodies, acks
	}
	bodies, acks := pop(10 * time.Second)
	require.Equal(t, numbers(4), bodies)
	mustCall(t, conn, &protocol.BatchAckRequest{Acks: []protocol.Ack{acks[0], acks[2]}})
	acks[3].Receipt = acks[3].Receipt.Changed(mustCall(t, conn, &protocol.ChangeInvisibleTimeRequest{Ack: acks[3], Invisible: 4 * time.Second}))
	mustCall(t, conn, &protocol.AckMessageRequest{Ack: acks[3]})
	bodies, acks = pop(time.Minute)
	require.Equal(t, []string{"1'"}, bodies)
	assert.Equal(t, protocol.FromRetry, acks[0].Receipt.Source)
	mustCall(t, conn, &protocol.AckMessageRequest{Ack: acks[0]})
	bodies, _ = pop(15 * time.Second)
	assert.Empty(t, bodies)
}

func mustCall[R any](t *testing.T, h protocol.Handler, q protocol.RequestOf[R]) *R {
	t.Helper()
	resp, err := protocol.Call(t.Context(), h, q)
	require.NoError(t, err, "%T", q)
	return resp
}
