package pocketmq_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAStoppedMembersAddressStaysWithItsCluster(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		cfg := pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}}
		first := rig.Run(t, cfg)
		p := rig.Producer(t, first, pocketmq.ProducerConfig{})
		rig.SendNow(t, p, rig.Text("T", "x"))
		addr := first.Broker("broker-a", 0).Addr()
		require.NoError(t, first.Kill("broker-a", 0))
		require.NoError(t, first.KillNameServer(0))
		synctest.Wait()

		second := rig.Run(t, cfg) // with the same names
		assert.NotEqual(t, first.NameServerAddrs(), second.NameServerAddrs())
		_, err := p.Send(t.Context(), rig.Text("T", "y"))
		assert.ErrorIs(t, err, pocketmq.ErrUnreachable)
		assert.Zero(t, second.Broker("broker-a", 0).Status().WrittenPosition)

		require.NoError(t, first.RestartNameServer(t.Context(), 0))
		require.NoError(t, first.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, addr, first.Broker("broker-a", 0).Addr())
	})
}

func TestAClosedClustersAddressesGoToTheNextOne(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		first := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
		require.NoError(t, first.Close())
		second := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
		assert.Equal(t, first.NameServerAddrs(), second.NameServerAddrs())
		assert.Equal(t, first.Broker("broker-a", 0).Addr(), second.Broker("broker-a", 0).Addr())
	})
}

func TestABrokerAtAReusedAddressServesNothingMeantForTheFormerOne(t *testing.T) {
	t.Parallel()
	for name, other := range map[string]struct{ cluster, group string }{
		"another cluster": {"other", "broker-a"}, "another broker group": {"DefaultCluster", "broker-b"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				topics := map[string]int{"T": 1}
				first := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: topics})
				p := rig.Producer(t, first, pocketmq.ProducerConfig{})
				var in rig.Inbox
				rig.Consumer(t, first, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("g")})
				rig.SendNow(t, p, rig.Text("T", "before"))
				synctest.Wait()
				addr := first.Broker("broker-a", 0).Addr()
				require.NoError(t, first.Kill("broker-a", 0))
				synctest.Wait()

				second := rig.Run(t, pocketmq.ClusterConfig{Name: other.cluster, Transport: over, Topics: topics, Groups: []pocketmq.BrokerGroup{{Name: other.group, Addrs: []string{addr}}}})
				served := second.Inject(pocketmq.Fault{Node: other.group + "/0"})
				_, err := p.Send(t.Context(), rig.Text("T", "refused"))
				assert.ErrorIs(t, err, pocketmq.ErrUnreachable)
				assert.NotErrorIs(t, err, pocketmq.ErrUnknownOutcome)
				assert.ErrorContains(t, err, other.group+" of cluster "+other.cluster+" listens there")
				_ = p.SendOneway(t.Context(), rig.Text("T", "refused")) // over a wire it has no result
				time.Sleep(time.Minute)
				assert.Zero(t, served.Hits())

				require.NoError(t, first.Restart(t.Context(), "broker-a", 0))
				assert.NotEqual(t, addr, first.Broker("broker-a", 0).Addr())
				rig.SendNow(t, p, rig.Text("T", "moved"))
				time.Sleep(time.Minute)
				assert.Contains(t, in.Bodies(), "moved")
				assert.Zero(t, served.Hits())
			})
		})
	}
}

func TestAClientThatKnowsBothOwnersOfAnAddressKeepsThemApart(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{Topics: map[string]int{"T": 1}}}}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNow(t, p, rig.Text("T", "x"))
		addr := c.Broker("a", 0).Addr()
		require.NoError(t, c.Kill("a", 0))
		synctest.Wait()
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "b", Addrs: []string{addr}, Config: pocketmq.BrokerConfig{Topics: map[string]int{"U": 1}}}))
		rig.SendNow(t, p, rig.Text("U", "x"))
		sends := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage})
		_, err := p.SendTo(t.Context(), rig.Queue("T", "a", 0), rig.Text("T", "x"))
		assert.ErrorIs(t, err, pocketmq.ErrUnreachable)
		assert.Zero(t, sends.Hits())
		rig.SendNow(t, p, rig.Text("U", "x"))
	})
}

func TestANameServerDropsTheFormerOwnerOfAnAddress(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a"), Topics: map[string]int{"T": 1}, OnEvent: events.Add})
		addr := c.Broker("a", 0).Addr()
		rig.Links(t, c).CutOneWay("a/0", "ns-0") // the name server misses the end of the session
		require.NoError(t, c.Kill("a", 0))
		_, err := dialNameServer(t, c, 0).RegisterBroker(t.Context(), &protocol.RegisterBrokerRequest{Cluster: "DefaultCluster", BrokerName: "b", Addr: addr})
		require.NoError(t, err)
		_, err = c.Admin().Route(t.Context(), "T")
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
		synctest.Wait()
		gone := rig.EventsOf[pocketmq.BrokerExpired](&events)
		require.Len(t, gone, 1)
		assert.Equal(t, []string{"a", "address reused"}, []string{gone[0].Broker, gone[0].Reason})
	})
}

func TestAStoppedControllerKeepsItsAddress(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		require.NoError(t, c.KillController("broker-a"))
		probe, err := over.ListenStream(t.Context(), protocol.Listen{Node: "controller/broker-a"})
		require.NoError(t, err)
		defer probe.Close()
		require.NoError(t, c.RestartController(t.Context(), "broker-a"))
		time.Sleep(time.Minute)
		rig.SendNow(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Text("T", "x"))
	})
}

func TestANameServerWarnsOfTwoBrokersWithOneName(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log strings.Builder
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a"), Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
		twin, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Name: "a", Dir: t.TempDir(), NameServers: c.NameServerAddrs(), Transport: c.Transport(), Addr: "127.9.0.1:10911"})
		require.NoError(t, err)
		require.NoError(t, twin.Start(t.Context()))
		defer twin.Close()
		synctest.Wait()
		assert.Contains(t, log.String(), "give each broker its own brokerName or brokerId")
	})
}
