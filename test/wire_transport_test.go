package pocketmq_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestTCPCarriesAWholeCluster(t *testing.T) { carries(t, pocketmq.TCP("127.0.0.1")) }

// TestFramesCarryAWholeClusterInVirtualTime: the same over pipes, in a bubble.
func TestFramesCarryAWholeClusterInVirtualTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { carries(t, remoting.NewTransport("127.0.0.1", pipenet.New())) })
}

func carries(t *testing.T, over pocketmq.Transport) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 4}})
	assert.Nil(t, c.Network())
	assert.NotNil(t, c.Links())
	assert.PanicsWithValue(t, "pocketmq: Cluster.Network is nil unless the cluster is in memory: use Cluster.Links, which also works over TCP; a custom Transport has neither",
		func() { c.Network().Cut("broker-a", "*") })
	var mu sync.Mutex // guards got
	got := make(map[string]int)
	all := make(chan struct{})
	const total = 100
	_, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group: "G", Subscriptions: map[string]pocketmq.Filter{"T": {}}, From: pocketmq.FromFirstOffset,
		Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			mu.Lock()
			defer mu.Unlock()
			for _, m := range msgs {
				got[string(m.Body)]++
				if len(got) == total && got[string(m.Body)] == 1 {
					close(all)
				}
			}
			return nil
		},
	})
	require.NoError(t, err)
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	require.NoError(t, err)
	for i := range total {
		r, err := p.Send(ctx, &pocketmq.Message{Topic: "T", Body: fmt.Append(nil, i)})
		require.NoError(t, err)
		require.NotEmpty(t, r.OffsetMsgID)
	}
	select {
	case <-all:
	case <-ctx.Done():
		require.NoError(t, ctx.Err())
	}
	admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport()})
	require.NoError(t, err)
	require.NoError(t, admin.Start(ctx))
	defer func() { assert.NoError(t, admin.Close()) }()
	route, err := admin.Route(ctx, "T")
	require.NoError(t, err)
	require.Len(t, route.Queues, 1)
	stats, err := admin.TopicStats(ctx, "T")
	require.NoError(t, err)
	sum := int64(0)
	for _, s := range stats {
		sum += s.MaxOffset
	}
	assert.EqualValues(t, total, sum)
	members, err := admin.Members(ctx, "G")
	require.NoError(t, err)
	assert.Len(t, members, 1)

	addr := c.Broker("broker-a", 0).Addr()
	require.NoError(t, c.Kill("broker-a", 0))
	require.NoError(t, c.Restart(ctx, "broker-a", 0))
	assert.Equal(t, addr, c.Broker("broker-a", 0).Addr())
	_, err = p.Send(ctx, &pocketmq.Message{Topic: "T", Body: []byte("after")})
	require.NoError(t, err)
}

func TestAMemberWhoseConnectionEndsIsGoneInTheSameInstant(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		pipes := pipenet.New()
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: remoting.NewTransport("127.0.0.1", pipes), Topics: map[string]int{"T": 4}})
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }})
		synctest.Wait()
		require.Len(t, co.Assignment(), 4)
		time.Sleep(7 * time.Second) // not when a rebalance is due
		start := time.Now()
		dialUntrusted, err := pipes.Dial(t.Context(), c.Broker("broker-a", 0).Addr())
		require.NoError(t, err)
		_, err = dialUntrusted.Write(frame(t, &remoting.Frame{Code: int32(protocol.CodeHeartbeat), Body: []byte(`{"clientID":"zz","consumerDataSet":[{"groupName":"g",` +
			`"consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING","consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","subscriptionDataSet":[` +
			`{"topic":"T","subString":"*","tagsSet":[],"codeSet":[],"subVersion":1,"expressionType":"TAG"}]}],"producerDataSet":[]}`)}))
		require.NoError(t, err)
		_, err = remoting.Read(dialUntrusted)
		require.NoError(t, err)
		synctest.Wait()
		require.Len(t, co.Assignment(), 2)
		require.NoError(t, dialUntrusted.Close())
		synctest.Wait()
		assert.Len(t, co.Assignment(), 4)
		assert.Zero(t, time.Since(start))
	})
}

func TestTLSCarriesAWholeCluster(t *testing.T) {
	t.Run("enforced", func(t *testing.T) {
		over := pocketmq.TCPWith(pocketmq.TCPConfig{Host: "127.0.0.1", TLS: pocketmq.TLSEnforcing})
		carries(t, over)

		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		for what, dialUntrusted := range map[string]pocketmq.TCPConfig{
			"DialTLS":         {},
			"set DialTLS":     {TLS: pocketmq.TLSEnforcing},
			"DialTLS.RootCAs": {DialTLS: &tls.Config{RootCAs: x509.NewCertPool()}},
		} {
			p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: c.NameServerAddrs(), Transport: pocketmq.TCPWith(dialUntrusted)})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			err = p.Start(ctx)
			if err == nil {
				_, err = p.Send(ctx, rig.Text("T", "x"))
			}
			cancel()
			assert.ErrorContains(t, err, what)
			require.NoError(t, p.Close())
		}
	})
	t.Run("together with clients without TLS", func(t *testing.T) {
		over := pocketmq.TCPWith(pocketmq.TCPConfig{Host: "127.0.0.1", DialTLS: &tls.Config{InsecureSkipVerify: true}})
		carries(t, over)
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: c.NameServerAddrs(), Transport: overTCP()})
		require.NoError(t, err)
		require.NoError(t, p.Start(t.Context()))
		_, err = p.Send(t.Context(), rig.Text("T", "x"))
		assert.NoError(t, err)
		require.NoError(t, p.Close())
	})
	_, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Transport: pocketmq.TCPWith(pocketmq.TCPConfig{Host: "127.0.0.1", TLS: 7})})
	assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
	assert.ErrorContains(t, err, "TLSMode(7)")
}

func TestPreambleSetsTheBornHost(t *testing.T) {
	for _, welcome := range []bool{true, false} {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCPWith(pocketmq.TCPConfig{Host: "127.0.0.1", ProxyProtocol: welcome}), Topics: map[string]int{"T": 1}})
		conn := dialUntrusted(t, c.Broker("broker-a", 0).Addr())
		_, err := conn.Write([]byte("PROXY TCP4 10.0.0.7 127.0.0.1 12345 10911\r\n"))
		require.NoError(t, err)
		if !welcome {
			isClosed(t, conn, "a preamble that is not welcome")
			continue
		}
		_, err = conn.Write(sendFrame(t, "T", "x"))
		require.NoError(t, err)
		sent := readResponse(t, conn)
		require.Zero(t, sent.Code, sent.Remark)
		id, _ := sent.Ext.Get("msgId")
		m, err := c.Admin().MessageByID(t.Context(), id)
		require.NoError(t, err)
		assert.Equal(t, "10.0.0.7:12345", m.BornHost.String())
		require.NoError(t, conn.Close())
	}
}
