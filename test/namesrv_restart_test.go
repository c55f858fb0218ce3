package pocketmq_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// groupsInRoute returns the broker groups of a topic as a raw client sees them.
func groupsInRoute(ctx context.Context, over pocketmq.Transport, addr, topic string) ([]string, error) {
	conn, err := over.DialNameServer(ctx, protocol.Dial{Addr: addr})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	resp, err := conn.GetRoute(ctx, &protocol.GetRouteRequest{Topic: topic})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, q := range resp.Route.Queues {
		names = append(names, q.BrokerName)
	}
	return names, nil
}

func startLoneNameServer(t *testing.T, over pocketmq.Transport, addr string) *pocketmq.NameServer {
	t.Helper()
	s, err := pocketmq.NewNameServer(pocketmq.NameServerConfig{Addr: addr, Transport: over})
	require.NoError(t, err)
	require.NoError(t, s.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, s.Close()) })
	return s
}

func startLoneBroker(t *testing.T, over pocketmq.Transport, nameServer, name string) *pocketmq.Broker {
	t.Helper()
	b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
		Name: name, Dir: t.TempDir(), NameServers: []string{nameServer}, Transport: over, Topics: map[string]int{"T": 2}, MinFreeBytes: -1,
	})
	require.NoError(t, err)
	require.NoError(t, b.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, b.Close()) })
	return b
}

func TestEverythingWorksRightAfterRestartNameServer(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		require.NoError(t, c.KillNameServer(0))
		for range 10 { // the clients' back-off grows
			_, err := c.Admin().Route(t.Context(), "T")
			require.ErrorIs(t, err, pocketmq.ErrUnreachable)
			_, err = p.Send(t.Context(), rig.Text("T", "x"))
			require.ErrorIs(t, err, pocketmq.ErrUnreachable)
			time.Sleep(1100 * time.Millisecond)
		}
		begun := time.Now()
		require.NoError(t, c.RestartNameServer(t.Context(), 0))
		assert.Len(t, c.NameServer(0).Status().Brokers, 2)
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U"}))
		route, err := c.Admin().Route(t.Context(), "U")
		require.NoError(t, err)
		assert.Len(t, route.Queues, 2)
		rig.SendNow(t, p, rig.Text("T", "x"))
		assert.Zero(t, time.Since(begun))
	})
}

func TestShardingKeysStayAcrossANameServerRestart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		start := time.Now()
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a"), Topics: map[string]int{"T": 4}})
		rig.SleepUntil(start.Add(15 * time.Second))
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "b"}))
		rig.SleepUntil(start.Add(37 * time.Second))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		queues := make(map[string]pocketmq.MessageQueue)
		for second := 37; second < 100; second++ {
			switch second {
			case 47:
				require.NoError(t, c.KillNameServer(0))
			case 57:
				require.NoError(t, c.RestartNameServer(t.Context(), 0))
			}
			for _, key := range []string{"k0", "k1", "k2", "k3", "k4", "k5"} {
				sent, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), ShardingKey: key})
				require.NoError(t, err)
				if second == 37 {
					queues[key] = sent.Queue
				}
				require.Equal(t, queues[key], sent.Queue, "key %s at %d s", key, second)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestARestartedLoneNameServerServesOnlyCompleteRoutes(t *testing.T) {
	t.Parallel()
	for _, down := range []time.Duration{0, 10*time.Second + 70*time.Millisecond} {
		t.Run(fmt.Sprint(down), func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				begun := time.Now()
				s := startLoneNameServer(t, over, "")
				startLoneBroker(t, over, s.Addr(), "a")
				_, err := groupsInRoute(t.Context(), over, s.Addr(), "T")
				require.NoError(t, err)
				require.Zero(t, time.Since(begun), "a new cluster does not wait")

				require.NoError(t, s.Close())
				time.Sleep(down / 100)
				startLoneBroker(t, over, s.Addr(), "b") // it redials out of step with a
				time.Sleep(down)
				s = startLoneNameServer(t, over, s.Addr())
				var clients sync.WaitGroup
				for range 40 {
					clients.Go(func() {
						names, err := groupsInRoute(t.Context(), over, s.Addr(), "T")
						assert.NoError(t, err)
						assert.Equal(t, []string{"a", "b"}, names)
					})
					time.Sleep(50 * time.Millisecond)
				}
				clients.Wait()
			})
		})
	}
}

func TestAClientOfALoneNameServerSendsRightAfterItsRestart(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		s := startLoneNameServer(t, over, "")
		startLoneBroker(t, over, s.Addr(), "a")
		p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: []string{s.Addr()}, Transport: over})
		require.NoError(t, err)
		require.NoError(t, p.Start(t.Context()))
		defer p.Close()
		require.NoError(t, s.Close())
		for range 10 {
			time.Sleep(time.Second)
			_, err = p.Send(t.Context(), rig.Text("T", "x"))
			require.ErrorIs(t, err, pocketmq.ErrUnreachable)
		}
		startLoneNameServer(t, over, s.Addr())
		rig.SendNow(t, p, rig.Text("T", "x"))
	})
}

func TestAStartingClusterServesOnlyCompleteRoutes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const addr = "127.0.0.1:9876"
		net := pocketmq.InMemory()
		net.Delay("b/0", "ns-0", 700*time.Millisecond)
		var client sync.WaitGroup
		client.Go(func() {
			time.Sleep(100 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := groupsInRoute(ctx, net, addr, "T")
			assert.ErrorContains(t, err, "name server not ready")
			assert.NotErrorIs(t, err, pocketmq.ErrNoRoute)
			names, err := groupsInRoute(t.Context(), net, addr, "T")
			assert.NoError(t, err)
			assert.Equal(t, []string{"a", "b"}, names)
		})
		rig.Run(t, pocketmq.ClusterConfig{Transport: net, NameServerAddrs: []string{addr}, Groups: groups("a", "b"), Topics: map[string]int{"T": 1}})
		client.Wait()
	})
}

func TestRestartNameServerDoesNotDependOnFailedBrokers(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "dropped", "killed", "paused"), Topics: map[string]int{"T": 1}})
		routed := func() []string {
			names, err := groupsInRoute(t.Context(), c.Transport(), c.NameServerAddrs()[0], "T")
			require.NoError(t, err)
			return names
		}
		rig.Links(t, c).Drop("dropped/0", "*")
		require.NoError(t, c.Kill("killed", 0))
		require.NoError(t, c.Pause("paused", 0))
		require.NoError(t, c.KillNameServer(0))
		begun := time.Now()
		require.NoError(t, c.RestartNameServer(t.Context(), 0))
		assert.Equal(t, []string{"a"}, routed())
		assert.LessOrEqual(t, time.Since(begun), 1500*time.Millisecond)

		rig.Links(t, c).HealAll()
		require.NoError(t, c.Resume("paused", 0))
		time.Sleep(time.Second)
		assert.Equal(t, []string{"a", "dropped", "paused"}, routed())
	})
}

func TestABrokerRepeatsALostRegistrationAfterReconnecting(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		lost := c.Inject(pocketmq.Fault{Code: protocol.CodeRegisterBroker, Times: 2, Drop: true})
		rig.Links(t, c).Cut("broker-a/0", "ns-0")
		time.Sleep(time.Second)
		rig.Links(t, c).HealAll()
		time.Sleep(3 * time.Second)
		assert.Equal(t, 2, lost.Hits())
		assert.Len(t, c.NameServer(0).Status().Brokers, 1)
	})
}

func TestARegisteredBrokerSendsOnlyItsPeriodicRegistrations(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
		require.NoError(t, c.KillNameServer(0))
		require.NoError(t, c.RestartNameServer(t.Context(), 0))
		time.Sleep(time.Second)
		requests := c.Inject(pocketmq.Fault{Node: "ns-0"})
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		assert.Equal(t, 10, requests.Hits())
	})
}
