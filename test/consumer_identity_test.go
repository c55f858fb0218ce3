package pocketmq_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// No client is started, so nothing is dialled.
func TestClientIDHasTheHostAddressOverTCP(t *testing.T) {
	servers := []string{"127.0.0.1:9876"}
	for _, c := range []struct {
		over     pocketmq.Transport
		ip, want string
	}{
		{pocketmq.TCP(""), "", client.HostIP() + "@one"},
		{pocketmq.TCP(""), "192.0.2.7", "192.0.2.7@one"},
		{pocketmq.InMemory(), "", "127.0.0.1@one"},
	} {
		push, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{Group: "g", InstanceName: "one", ClientIP: c.ip, NameServers: servers, Transport: c.over, Handler: handled})
		require.NoError(t, err)
		pull, err := pocketmq.NewPullConsumer(pocketmq.PullConsumerConfig{Group: "g", InstanceName: "one", ClientIP: c.ip, NameServers: servers, Transport: c.over})
		require.NoError(t, err)
		p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{InstanceName: "one", ClientIP: c.ip, NameServers: servers, Transport: c.over})
		require.NoError(t, err)
		assert.Equal(t, []string{c.want, c.want, c.want}, []string{push.ClientID(), pull.ClientID(), p.ClientID()})
	}
	_, err := pocketmq.NewPullConsumer(pocketmq.PullConsumerConfig{Group: "g", ClientIP: "../x", InflateLimit: -1, NameServers: servers, Transport: pocketmq.InMemory()})
	assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
	assert.ErrorContains(t, err, `ClientIP "../x" is not an IP literal`)
	assert.ErrorContains(t, err, "InflateLimit is -1")
}

func TestOffsetFileIsFoundAfterClientIPIsSet(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{
			Group: "g", InstanceName: "one", Model: pocketmq.Broadcasting, OffsetDir: t.TempDir(),
			From: pocketmq.FromFirstOffset, Subscriptions: rig.All("T"), Handler: in.Handler(""),
		}
		for i, ip := range []string{"", "192.0.2.7", "192.0.2.7"} {
			sendNumbered(t, p, i, 1, int64(i))
			cfg.ClientIP = ip
			co := rig.Consumer(t, c, cfg)
			time.Sleep(time.Second)
			require.NoError(t, co.Close())
			assert.FileExists(t, filepath.Join(cfg.OffsetDir, co.ClientID(), "g", "offsets.json"))
		}
		assert.Equal(t, rig.NumberedBodies(0, 3), in.Bodies())
	})
}

func TestBrokerReportsOneClientIDOnTwoLiveConnections(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{OnEvent: events.Add})
		beat := func(conns ...protocol.BrokerConn) {
			for _, conn := range conns {
				_, err := conn.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: "one", Consumers: []protocol.ConsumerData{{Group: "g"}}})
				require.NoError(t, err)
			}
			time.Sleep(30 * time.Second)
		}
		older, newer := rig.Dial(t, c, "broker-a"), rig.Dial(t, c, "broker-a")
		beat(older, newer, older) // the last was in flight
		beat(newer)
		assert.Empty(t, rig.EventsOf[pocketmq.DuplicateClient](&events), "a client that has reconnected looks like this")
		beat(older, newer, older)
		reports := rig.EventsOf[pocketmq.DuplicateClient](&events)
		require.Len(t, reports, 1)
		assert.Equal(t, []any{"g", "one", 2}, []any{reports[0].Group, reports[0].Client, len(reports[0].Addrs)})
	})
}
