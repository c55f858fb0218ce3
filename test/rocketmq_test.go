package pocketmq_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Our clients at servers that behave like RocketMQ's. interop/java runs the real ones.

// Versions in the frames of RocketMQ 4.9.7 and 5.3.3.
const (
	rocketMQ4 = 407
	rocketMQ5 = 479
)

// imitation is a network that makes a cluster look like RocketMQ to its clients. It removes
// PocketMQ's extensions, and lets a test edit or serve requests.
type imitation struct {
	*pipenet.Network
	cluster   *pocketmq.Cluster
	version   int32
	intercept func(req *remoting.Frame) (response *remoting.Frame) // nil passes req on
	relays    sync.WaitGroup
}

func imitate(t *testing.T, version int32, cfg pocketmq.ClusterConfig, intercept func(*remoting.Frame) *remoting.Frame) *imitation {
	n := &imitation{Network: pipenet.New(), version: version, intercept: intercept}
	t.Cleanup(n.relays.Wait)
	cfg.Transport = remoting.NewTransport("127.0.0.1", n.Network)
	n.cluster = rig.Run(t, cfg)
	return n
}

func (n *imitation) Dial(ctx context.Context, addr string) (net.Conn, error) {
	server, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	near, client := net.Pipe()
	write := func(to net.Conn, f *remoting.Frame) {
		if to == client {
			f.Language, f.Version = remoting.LanguageJava, n.version
		}
		if b, err := f.Append(nil); err == nil {
			_, _ = to.Write(b) // the next read fails too
		}
	}
	relay := func(from, to net.Conn) {
		defer to.Close()
		for {
			f, err := remoting.Read(from)
			if err != nil {
				return
			}
			f.Ext = slices.DeleteFunc(f.Ext, func(e remoting.Field) bool { return strings.HasPrefix(e.Name, "pmq.") })
			var response *remoting.Frame
			if from == client && !f.Response() && n.intercept != nil {
				response = n.intercept(f)
			}
			if response != nil {
				response.Flag, response.Opaque = remoting.FlagResponse, f.Opaque
				write(client, response)
			} else {
				write(to, f)
			}
		}
	}
	n.relays.Go(func() { relay(client, server) })
	n.relays.Go(func() { relay(server, client) })
	return near, nil
}

func (n *imitation) transport() pocketmq.Transport { return remoting.NewTransport("127.0.0.1", n) }

func (n *imitation) admin(t *testing.T) *pocketmq.Admin {
	return rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: n.cluster.NameServerAddrs(), Transport: n.transport()})
}

func (n *imitation) producer(t *testing.T) *pocketmq.Producer {
	p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: n.cluster.NameServerAddrs(), Transport: n.transport()})
	require.NoError(t, err)
	require.NoError(t, p.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, p.Close()) })
	return p
}

// likeRocketMQ4 has none of the settings of version 5, and ignores its fields.
func likeRocketMQ4(req *remoting.Frame) *remoting.Frame {
	switch protocol.Code(req.Code) {
	case protocol.CodeGetBrokerConfig:
		return &remoting.Frame{Body: []byte("brokerName=broker-a\n")}
	case protocol.CodeResetOffset:
		req.Ext = slices.DeleteFunc(req.Ext, func(e remoting.Field) bool { return e.Name == "queueId" || e.Name == "offset" })
	case protocol.CodeSearchOffset: // the nearest message may be an earlier one
		req.Ext = append(slices.DeleteFunc(req.Ext, func(e remoting.Field) bool { return e.Name == "boundaryType" }), rig.Fields("boundaryType", "UPPER")...)
	case protocol.CodeQueryConsumerOffset:
		req.Ext = slices.DeleteFunc(req.Ext, func(e remoting.Field) bool { return e.Name == "setZeroIfNotFound" })
	}
	return nil
}

func TestAStalledRocketMQBrokerGetsASendOnce(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		brokers []string
		key     string
		copies  int
	}{
		"one broker":     {abc[:1], "", 1},
		"a sharding key": {abc[:2], "order", 1},
		"two brokers":    {abc[:2], "", 2}, // the first retry is worth a copy
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				n := imitate(t, rocketMQ5, pocketmq.ClusterConfig{Groups: groups(tc.brokers...), Topics: map[string]int{"T": 1}}, nil)
				n.cluster.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 1500 * time.Millisecond})
				m := keyed("T", "x", "k")
				m.ShardingKey = tc.key
				_, err := n.producer(t).Send(t.Context(), m)
				assert.NoError(t, err)
				time.Sleep(time.Minute)
				assert.Equal(t, map[string]int{"k": tc.copies}, keysStored(t, n.cluster, "T", 1, tc.brokers...))
			})
		})
	}
}

func TestSendsRefusedByRocketMQGoToAnotherBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for _, code := range []protocol.Code{protocol.GoAway, protocol.NoBuyerID, protocol.NotInCurrentUnit} {
			fault := c.Inject(pocketmq.Fault{Node: "broker-a/0", Code: protocol.CodeSendMessage, Err: protocol.Errorf(code, "refused")})
			assert.Equal(t, map[string]int{"broker-b": 4}, brokersOf(t, p, 4), code)
			assert.Positive(t, fault.Hits())
			fault.Remove()
		}
	})
}

func TestRequestsAreRepeatedAfterGoAway(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		for _, code := range []protocol.Code{protocol.CodeSendMessage, protocol.CodeEndTransaction, protocol.CodeCreateTopic} {
			l.Inject(pocketmq.Fault{Code: code, Times: 4, Err: protocol.Errorf(protocol.GoAway, "please go away")})
		}
		l.send(l.producer(pocketmq.TransactionUnknown), "x", pocketmq.TransactionCommit)
		l.settles(time.Second, "x")
		assert.NoError(t, l.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U"}))
	})
}

func TestAThrottledPullIsRepeatedSoon(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		sendEach(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 1, 0, rig.Queue("T", "broker-a", 0))
		c.Inject(pocketmq.Fault{Code: protocol.CodePullMessage, Topic: "T", Times: 3, Err: protocol.Errorf(protocol.FlowControl, "slow down")})
		var got rig.Inbox
		begin := time.Now()
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: got.Handler("")})
		time.Sleep(time.Minute)
		require.Len(t, got.Arrivals(), 1)
		assert.Equal(t, 60*time.Millisecond, got.Arrivals()[0].At.Sub(begin))
	})
}

func TestATimerIsNotSentToRocketMQ4(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		n := imitate(t, rocketMQ4, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, likeRocketMQ4)
		sends := n.cluster.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Millisecond})
		p := n.producer(t)
		for _, m := range []pocketmq.Message{{Delay: time.Hour}, {DeliverAt: time.Now().Add(time.Hour)}} {
			m.Topic, m.Body = "T", []byte("x")
			_, err := p.Send(t.Context(), &m)
			assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
		}
		assert.Zero(t, sends.Hits())
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), DelayLevel: 1})
		assert.NoError(t, err)
	})
}

func TestSetOffsetAtRocketMQ4MovesOneQueueOrNone(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		n := imitate(t, rocketMQ4, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}}, likeRocketMQ4)
		ctx, admin, q0, q1 := t.Context(), n.admin(t), rig.Queue("T", "broker-a", 0), rig.Queue("T", "broker-a", 1)
		offsets := func() map[pocketmq.MessageQueue]int64 {
			all, err := n.cluster.Admin().Offsets(ctx, "G", "T")
			require.NoError(t, err)
			return all
		}
		sendEach(t, rig.Producer(t, n.cluster, pocketmq.ProducerConfig{}), 8, 0, q0, q1)
		require.NoError(t, n.cluster.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G"}))
		require.NoError(t, admin.SetOffset(ctx, "G", q0, 2))
		assert.ErrorIs(t, admin.SetOffset(ctx, "G", q0, 99), pocketmq.ErrOffsetOutOfRange)
		assert.ErrorIs(t, admin.SetOffset(ctx, "G", rig.Queue("T", "broker-a", 2), 0), pocketmq.ErrInvalidConfig)
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q0: 2}, offsets())

		rig.Consumer(t, n.cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
		time.Sleep(time.Minute)
		resets := n.cluster.Inject(pocketmq.Fault{Code: protocol.CodeResetOffset, Delay: time.Millisecond})
		assert.ErrorIs(t, admin.SetOffset(ctx, "G", q0, 1), pocketmq.ErrNotSupported)
		assert.Zero(t, resets.Hits())
	})
}

func TestAStoppedGroupIsResetAtRocketMQ4(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		n := imitate(t, rocketMQ4, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, likeRocketMQ4)
		n.cluster.Inject(pocketmq.Fault{Code: protocol.CodeResetOffset, Err: protocol.Errorf(protocol.ConsumerNotOnline, "not online")})
		admin, q := n.admin(t), rig.Queue("T", "broker-a", 0)
		_, at := sendEach(t, rig.Producer(t, n.cluster, pocketmq.ProducerConfig{}), 4, time.Second, q)
		require.NoError(t, n.cluster.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G"}))
		moved, err := admin.ResetOffsets(t.Context(), "G", "T", at[2].Add(-time.Millisecond))
		require.NoError(t, err)
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q: 2}, moved)
		assert.EqualValues(t, 2, committedOf(t, n.cluster, "G", q))
		require.NoError(t, admin.SkipBacklog(t.Context(), "G", "T"))
		assert.EqualValues(t, 4, committedOf(t, n.cluster, "G", q))
	})
}

func TestFromTimeAtRocketMQ4DistinguishesNoCommitFromZero(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		n := imitate(t, rocketMQ4, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "U": 1}}, likeRocketMQ4)
		committed, fresh := rig.Queue("T", "broker-a", 0), rig.Queue("U", "broker-a", 0)
		p := rig.Producer(t, n.cluster, pocketmq.ProducerConfig{})
		for _, q := range []pocketmq.MessageQueue{committed, fresh} {
			_, err := p.SendTo(t.Context(), q, rig.Text(q.Topic, "%s", q.Topic))
			require.NoError(t, err)
		}
		require.NoError(t, n.cluster.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G"}))
		require.NoError(t, n.admin(t).SetOffset(t.Context(), "G", committed, 0))
		time.Sleep(time.Second)
		var got rig.Inbox
		co, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T", "U"), From: pocketmq.FromTime(time.Now()), Handler: got.Handler(""),
			NameServers: n.cluster.NameServerAddrs(), Transport: n.transport(),
		})
		require.NoError(t, err)
		require.NoError(t, co.Start(t.Context()))
		time.Sleep(time.Second)
		assert.NoError(t, co.Close())
		assert.Equal(t, []string{"T"}, got.Bodies())
	})
}

func TestOffsetsOfAllTopicsAreClonedAtRocketMQ(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		n := imitate(t, rocketMQ5, pocketmq.ClusterConfig{Topics: map[string]int{"A": 1, "B": 1}}, func(req *remoting.Frame) *remoting.Frame {
			if protocol.Code(req.Code) == protocol.CodeCloneGroupOffset && rig.FieldOf(req, "topic") == "" {
				return &remoting.Frame{} // and copies nothing
			}
			return nil
		})
		admin, queues := n.admin(t), []pocketmq.MessageQueue{rig.Queue("A", "broker-a", 0), rig.Queue("B", "broker-a", 0)}
		require.NoError(t, admin.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G"}))
		for _, q := range queues {
			sendEach(t, rig.Producer(t, n.cluster, pocketmq.ProducerConfig{}), 2, 0, q)
			require.NoError(t, admin.SetOffset(t.Context(), "G", q, 1))
		}
		require.NoError(t, admin.CloneOffsets(t.Context(), "G", "H", ""))
		for _, q := range queues {
			assert.EqualValues(t, 1, committedOf(t, n.cluster, "H", q))
		}
	})
}

func TestAnOrderThatTheNameServerIgnoresIsAnError(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		n := imitate(t, rocketMQ5, pocketmq.ClusterConfig{}, func(req *remoting.Frame) *remoting.Frame {
			if protocol.Code(req.Code) == protocol.CodePutKVConfig {
				return &remoting.Frame{} // and the routes stay as they are
			}
			return nil
		})
		err := n.admin(t).CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", Order: true})
		assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
		assert.ErrorContains(t, err, "orderMessageEnable=true")
	})
}

// RocketMQ would register the consumer again, and leave its queues unread for two minutes.
func TestNoHeartbeatIsInFlightWhenAConsumerLeavesRocketMQ(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var mu sync.Mutex // guards last
		last := make(map[protocol.Code]time.Time)
		n := imitate(t, rocketMQ5, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(req *remoting.Frame) *remoting.Frame {
			mu.Lock()
			defer mu.Unlock()
			last[protocol.Code(req.Code)] = time.Now()
			return nil
		})
		co, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler(""), NameServers: n.cluster.NameServerAddrs(), Transport: n.transport(),
		})
		require.NoError(t, err)
		require.NoError(t, co.Start(t.Context()))
		time.Sleep(time.Second)
		slow := n.cluster.Inject(pocketmq.Fault{Code: protocol.CodeHeartbeat, Delay: time.Second})
		require.NoError(t, slow.Wait(t.Context(), 1))
		require.NoError(t, co.Close())
		mu.Lock()
		defer mu.Unlock()
		assert.Equal(t, time.Second, last[protocol.CodeUnregisterClient].Sub(last[protocol.CodeHeartbeat]))
	})
}
