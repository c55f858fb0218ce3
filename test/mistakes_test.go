package pocketmq_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestANameThatMatchesNoNodeIsReported(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		var log rig.WarningLines
		c, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Transport: over, Logger: log.Logger()})
		require.NoError(t, err)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		c.Links().Cut("broker-b", p.ClientID())
		c.Links().Delay("probe", "broker-a/1", time.Second)
		c.Inject(pocketmq.Fault{Node: "ns-1", From: "nobody"}).Remove()
		assert.ErrorContains(t, c.CheckFaults(), `"broker-b" matched no node`)

		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "broker-b"}))
		require.NoError(t, probeDial(c))
		require.NoError(t, c.Close())
		assert.ErrorIs(t, c.CheckFaults(), pocketmq.ErrNotFound)
		assert.EqualError(t, c.CheckFaults(), `"broker-a/1" matched no node, "nobody" matched no node, Fault.Node "ns-1" matched no name server or broker: `+
			"name a broker group or one of ns-0, broker-a/0, broker-b/0, "+p.ClientID())
		assert.Contains(t, log.String(), "one of ns-0, broker-a/0, broker-b/0")

		assert.NoError(t, rig.Run(t, pocketmq.ClusterConfig{Transport: over}).CheckFaults(), "the next cluster on the transport")
	})
}

func TestAFaultSelectsABrokerGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-ab"), Topics: map[string]int{"T": 1}})
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Node: "broker-a", Err: errors.New("injected")})
		assert.ErrorContains(t, probeSend(rig.Dial(t, c, "broker-a"), "x"), "injected")
		assert.NoError(t, probeSend(rig.Dial(t, c, "broker-ab"), "x"))

		registered := c.Inject(pocketmq.Fault{Node: "ns-0", From: "broker-a"})
		assert.NoError(t, registered.Wait(t.Context(), 1))
	})
}

func TestTCPAddressInMemoryIsExplained(t *testing.T) {
	t.Parallel()
	for _, addr := range []string{"127.0.0.1:9876", "localhost:9876"} {
		t.Run(addr, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: []string{addr}, Transport: pocketmq.InMemory()})
				require.NoError(t, err)
				defer p.Close()
				if err = p.Start(t.Context()); err == nil {
					_, err = p.Send(t.Context(), rig.Text("T", "x"))
				}
				assert.ErrorContains(t, err, "for a TCP address use pocketmq.TCP")
			})
		})
	}
}

func TestNameServerListsAcceptCommas(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{NameServers: 2, Topics: map[string]int{"T": 1}})
		list := strings.Join(c.NameServerAddrs(), ", ")
		require.NoError(t, c.KillNameServer(0))
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{NameServers: []string{list}}).Send(t.Context(), rig.Text("T", "x"))
		assert.NoError(t, err)
	})
}

func TestWithChangesOneTimingAndKeepsTheRest(t *testing.T) {
	want := mqtest.Fast()
	want.ClientExpire = time.Second
	assert.Equal(t, want, mqtest.Fast().With(pocketmq.Timings{ClientExpire: time.Second}))
	assert.Equal(t, 200*time.Millisecond, mqtest.Fast().With(pocketmq.Timings{LeaseExpire: time.Second}).LeaseRenew, "a dependent interval is fitted")
}

func TestALostMasterIsStillAWarning(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var log rig.WarningLines
		c := rig.Run(t, pocketmq.ClusterConfig{Logger: log.Logger(), Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 1, Config: pocketmq.BrokerConfig{Failover: true}}}})
		require.NoError(t, c.Kill("a", c.Master("a").ID()))
		require.NoError(t, c.KillController("a"))
		time.Sleep(4 * time.Second)
		for _, msg := range []string{"broker dropped", "cannot replicate from the master", "controller unreachable", "metadata sync from master failed"} {
			assert.Contains(t, log.String(), msg)
		}
	})
}

func TestAHealthyStartAndShutdownLogsNoWarning(t *testing.T) {
	t.Parallel()
	failover := pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}
	layouts := map[string][]pocketmq.BrokerGroup{
		"lone":       nil,
		"pair":       {{Name: "a", Slaves: 1}},
		"failover":   {{Name: "a", Slaves: 2, Config: failover}},
		"two groups": {{Name: "a", Slaves: 1, Config: pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}}, {Name: "b", Slaves: 1, Config: pocketmq.BrokerConfig{Failover: true}}},
	}
	for _, name := range slices.Sorted(maps.Keys(layouts)) {
		cfg := pocketmq.ClusterConfig{NameServers: 2, Groups: layouts[name], Topics: map[string]int{"T": 4}}
		t.Run(name, func(t *testing.T) {
			t.Run("tcp", func(t *testing.T) {
				cfg := cfg
				cfg.Transport = pocketmq.TCP("127.0.0.1")
				assert.Empty(t, warningsOfARun(t, cfg, (*pocketmq.Cluster).Shutdown))
			})
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				cfg := cfg
				cfg.Transport, cfg.Dir = over, t.TempDir()
				assert.Empty(t, warningsOfARun(t, cfg, (*pocketmq.Cluster).Shutdown), "first start")
				assert.Empty(t, warningsOfARun(t, cfg, func(c *pocketmq.Cluster, _ context.Context) error { return c.Close() }), "restart")
			})
		})
	}
}

// warningsOfARun starts a cluster, sends and consumes a message, and stops it.
func warningsOfARun(t *testing.T, cfg pocketmq.ClusterConfig, stop func(*pocketmq.Cluster, context.Context) error) string {
	var log rig.WarningLines
	cfg.Logger = log.Logger()
	c, err := pocketmq.StartCluster(t.Context(), cfg)
	require.NoError(t, err)
	defer c.Close()
	got := make(chan struct{}, 1)
	for range 2 {
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: func(context.Context, []*pocketmq.MessageExt) error {
			select {
			case got <- struct{}{}:
			default:
			}
			return nil
		}})
	}
	_, err = rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("T", "x"))
	require.NoError(t, err)
	<-got
	require.NoError(t, stop(c, t.Context()))
	return log.String()
}

func TestAFaultWithAnUnknownTopicOrGroupIsAWarning(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for _, end := range []string{"Warnings", "Reset", "Close"} {
			var log rig.WarningLines
			c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"idle": 1}, Logger: log.Logger()})
			require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "billing"}))
			c.Inject(pocketmq.Fault{}) // takes the hits of all others
			c.Inject(pocketmq.Fault{Topic: "idle", Group: "billing"})
			c.Inject(pocketmq.Fault{Topic: "orders", Group: "shop"})
			c.Inject(pocketmq.Fault{Topic: "ordrs", Drop: true})
			c.Inject(pocketmq.Fault{Group: "biling"}).Remove()
			p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "shop"})
			_, err := p.Send(t.Context(), rig.Text("orders", "x"))
			require.NoError(t, err)
			require.NoError(t, p.Close())

			switch end {
			case "Warnings":
				assert.Len(t, c.Warnings(), 2)
			case "Reset":
				require.NoError(t, c.Reset(t.Context()))
				assert.Empty(t, c.Warnings())
			}
			require.NoError(t, c.Close())
			assert.NoError(t, c.CheckFaults(), "a test may expect no hits")
			assert.Equal(t, 2, strings.Count(log.String(), "mistake=unknown-fault-"), end)
			assert.Contains(t, log.String(), "topic=ordrs similar=orders", end)
			assert.Contains(t, log.String(), "group=biling similar=billing", end)
		}
	})
}
