package pocketmq_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const replyTopic = "DefaultCluster_REPLY_TOPIC"

// echoRequests makes p reply to every request of T with the request's content.
func echoRequests(t *testing.T, c *pocketmq.Cluster, p *pocketmq.Producer) {
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "echo", Subscriptions: rig.All("T"), Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		reply := msgs[0].Message
		reply.Topic = ""
		_, err := p.Reply(ctx, msgs[0], &reply)
		return err
	}})
}

// openRequest is a request that was consumed and waits a minute for its reply.
type openRequest struct {
	msg  *pocketmq.MessageExt
	done chan error
}

func startRequest(t *testing.T, c *pocketmq.Cluster, p *pocketmq.Producer) openRequest {
	t.Helper()
	var in rig.Inbox
	co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := p.Request(ctx, rig.Text("T", "ping"))
		done <- err
	}()
	time.Sleep(time.Second)
	require.NoError(t, co.Close())
	require.Len(t, in.Arrivals(), 1)
	return openRequest{in.Arrivals()[0].Msg, done}
}

// rawReply is the reply that an official client would send.
func (r openRequest) rawReply() *protocol.SendReplyRequest {
	return &protocol.SendReplyRequest{Message: protocol.SendMessageRequest{
		ProducerGroup: "P", Topic: replyTopic, BornTime: time.Now(), Body: []byte("pong"),
		Properties: message.EncodeProperties(map[string]string{
			message.PropCorrelationID: r.msg.Property(message.PropCorrelationID), message.PropReplyToClient: r.msg.Property(message.PropReplyToClient),
		}),
	}}
}

func TestRequestsGetTheirOwnReplies(t *testing.T) {
	scenario := func(t *testing.T, tr pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: tr, Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 2}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute})
		echoRequests(t, c, p) // requests, replies and pushes share the connections
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				m := rig.Text("T", "%d%s", i, strings.Repeat("x", i*50)) // some are compressed
				m.Tag, m.Keys, m.Flag, m.Properties = "tag", []string{"k"}, 7, map[string]string{"user": "v"}
				if reply, err := p.Request(t.Context(), m); assert.NoError(t, err) {
					m.Topic = replyTopic
					assert.Equal(t, *m, reply.Message)
				}
			})
		}
		wg.Wait()
		require.NoError(t, p.Shutdown(t.Context()))
		assert.Equal(t, pocketmq.ProducerStatus{Sent: 200}, p.Status())
	}
	t.Run("virtual", func(t *testing.T) { rig.InBubbles(t, scenario) })
	t.Run("tcp", func(t *testing.T) { scenario(t, pocketmq.TCP("127.0.0.1")) })
}

func TestRequestersMayShareAClientID(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, tr pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: tr, Topics: map[string]int{"T": 1}})
		a := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "a", InstanceName: "same"})
		b := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "b", InstanceName: "same"})
		echoRequests(t, c, rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1}))
		for _, p := range []*pocketmq.Producer{a, b, a} {
			reply, err := p.Request(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 4<<20)})
			require.NoError(t, err)
			assert.Len(t, reply.Body, 4<<20)
		}
		assert.Zero(t, a.Status().LateReplies+b.Status().LateReplies)
	})
}

func TestRequestGetsAReplyThroughABrokerWithoutItsTopic(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, tr pocketmq.Transport) {
		brokers := groups("broker-a", "broker-b", "broker-c")
		brokers[0].Config.Topics = map[string]int{"T": 1}
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: tr, Groups: brokers})
		require.NoError(t, c.Pause("broker-c", 0))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		r := startRequest(t, c, p)
		_, err := protocol.Call(t.Context(), protocol.FromBrokerConn(rig.Dial(t, c, "broker-b")), r.rawReply())
		require.NoError(t, err)
		require.NoError(t, <-r.done)
		assert.Equal(t, []string{"pong"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue(replyTopic, "broker-b", 0))))

		echoRequests(t, c, p)
		time.Sleep(time.Second)
		begin := time.Now()
		_, err = p.Request(t.Context(), rig.Text("T", "ping"))
		require.NoError(t, err)
		assert.Less(t, time.Since(begin), 50*time.Millisecond, "the paused broker costs no time")
		require.NoError(t, c.Resume("broker-c", 0))
	})
}

func TestRequestSurvivesTheLossOfItsBroker(t *testing.T) {
	t.Parallel()
	for name, brokers := range map[string][]pocketmq.BrokerGroup{
		"restart":     groups("broker-a"),
		"other group": groups("broker-a", "broker-b"),
		"failover":    {{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, tr pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: tr, Groups: brokers, Topics: map[string]int{"T": 1}})
				r := startRequest(t, c, rig.Producer(t, c, pocketmq.ProducerConfig{}))
				require.NoError(t, c.Kill(r.msg.Queue.BrokerName, 0))
				switch name {
				case "restart":
					time.Sleep(2050 * time.Millisecond)
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				case "failover":
					time.Sleep(15 * time.Second)
				}
				_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Reply(t.Context(), r.msg, rig.Text("", "pong"))
				require.NoError(t, err)
				assert.NoError(t, <-r.done)
			})
		})
	}
}

func TestRequestTimesOutAndCountsLateReplies(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, tr pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: tr, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		begin := time.Now()
		r := startRequest(t, c, p)
		assert.Equal(t, "60000", r.msg.Property(message.PropTTL))
		require.ErrorIs(t, <-r.done, pocketmq.ErrTimeout)
		assert.WithinDuration(t, begin.Add(time.Minute), time.Now(), 50*time.Millisecond)

		begin = time.Now()
		_, err := p.Request(t.Context(), rig.Text("T", "no deadline"))
		require.ErrorIs(t, err, pocketmq.ErrTimeout)
		assert.Equal(t, 3*time.Second, time.Since(begin))

		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err = p.Request(ctx, rig.Text("T", "cancelled"))
		require.ErrorIs(t, err, context.Canceled)
		assert.NotErrorIs(t, err, pocketmq.ErrTimeout)

		echoRequests(t, c, rig.Producer(t, c, pocketmq.ProducerConfig{}))
		time.Sleep(time.Second)
		assert.Equal(t, pocketmq.ProducerStatus{Sent: 3, LateReplies: 3}, p.Status())
	})
}

func TestRequestEndsWithClose(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, tr pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: tr, Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		r := startRequest(t, c, p)
		require.NoError(t, p.Close())
		require.ErrorIs(t, <-r.done, pocketmq.ErrClosed)
		_, err := p.Request(t.Context(), rig.Text("T", "x"))
		require.ErrorIs(t, err, pocketmq.ErrClosed)

		replier := rig.Producer(t, c, pocketmq.ProducerConfig{Fault: fault.V5()})
		for _, limit := range []time.Duration{2 * time.Second, 50 * time.Millisecond} { // before and after the TTL
			begin := time.Now()
			_, err = replier.Reply(t.Context(), r.msg, rig.Text("", "pong"))
			require.ErrorIs(t, err, pocketmq.ErrNotFound)
			assert.Less(t, time.Since(begin), limit)
			assert.Empty(t, replier.FaultTable(), "the brokers are not at fault")
			time.Sleep(time.Minute)
		}
	})
}

func TestRequestGetsAReplyDuringShutdownAndWithAFullDisk(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		r := startRequest(t, c, p)
		down := make(chan error, 1)
		go func() { down <- p.Shutdown(t.Context()) }()
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		time.Sleep(20 * time.Second)
		// Keeps the session open until the broker has the acknowledgement.
		c.Inject(pocketmq.Fault{Code: protocol.CodeUnregisterClient, Delay: time.Second})
		res, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Reply(t.Context(), r.msg, rig.Text("", "pong"))
		require.NoError(t, err)
		assert.Equal(t, "0", res.OffsetMsgID)
		assert.NoError(t, errors.Join(<-r.done, <-down))
		require.NoError(t, c.FullDisk("broker-a", 0, false))
	})
}

func TestRequestAndReplyRefuseBadInput(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, tr pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: tr, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		r := startRequest(t, c, p)
		body := []byte("x")
		for _, m := range []*pocketmq.Message{nil, {Topic: "T"}, {Topic: "T", Body: body, Tag: strings.Repeat("x", 32500)}} {
			_, err := p.Request(t.Context(), m)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		}
		for _, m := range []*pocketmq.Message{nil, {}, {Body: body, Topic: "T"}, {Body: body, DelayLevel: 1}, {Body: body, ShardingKey: "k"}} {
			_, err := p.Reply(t.Context(), r.msg, m)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		}
		for _, request := range []*pocketmq.MessageExt{nil, {}} {
			_, err := p.Reply(t.Context(), request, rig.Text("", "x"))
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		}
		conn := protocol.FromBrokerConn(rig.Dial(t, c, "broker-a"))
		for want, change := range map[string]func(*protocol.SendMessageRequest){
			"batch":           func(m *protocol.SendMessageRequest) { m.Batch = true },
			"delayed":         func(m *protocol.SendMessageRequest) { m.Properties += "DELAY\x011\x02" },
			"REPLY_TO_CLIENT": func(m *protocol.SendMessageRequest) { m.Properties = "" },
			"maximum 32767":   func(m *protocol.SendMessageRequest) { m.Properties += strings.Repeat("x", 32767) },
			"MaxMessageSize":  func(m *protocol.SendMessageRequest) { m.Body = make([]byte, 4<<20+1) },
		} {
			q := r.rawReply()
			change(&q.Message)
			_, err := protocol.Call(t.Context(), conn, q)
			assert.ErrorContains(t, err, want)
		}
		assert.ErrorIs(t, <-r.done, pocketmq.ErrTimeout)
	})
}
