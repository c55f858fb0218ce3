package pocketmq_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// detecting is V5 with the reachability detector.
func detecting() fault.Config {
	cfg := fault.V5()
	cfg.Detect = true
	return cfg
}

func TestDetectorProbesEveryThreeSecondsAndSeesRecovery(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 2}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Fault: detecting()})
		begin := time.Now()
		asked := c.Inject(pocketmq.Fault{Node: "broker-a/0", Code: protocol.CodeGetMaxOffset, From: p.ClientID(), Topic: "T"})
		rig.SleepUntil(begin.Add(9 * time.Second))
		assert.Zero(t, asked.Hits(), "nothing was sent: nothing to watch")

		rig.Links(t, c).Cut(p.ClientID(), "broker-a/0")
		sendUntil(t, p, func() bool { return p.Status().Retried == 1 })
		assert.False(t, rowOf(t, p, "broker-a").Reachable)
		rig.Links(t, c).HealAll()
		for at := 12 * time.Second; at <= 21*time.Second; at += 3 * time.Second {
			rig.SleepUntil(begin.Add(at - 1))
			n := asked.Hits()
			assert.Equal(t, at > 12*time.Second, rowOf(t, p, "broker-a").Reachable, "%v", at)
			rig.SleepUntil(begin.Add(at))
			assert.Equal(t, n+1, asked.Hits(), "%v", at)
			assert.True(t, rowOf(t, p, "broker-a").Reachable, "%v", at)
		}
		assert.Equal(t, begin.Add(19*time.Second), rowOf(t, p, "broker-a").AvailableFrom, "only time ends the isolation")

		// A round takes at most 200 ms, and a broker that fails it stays what it was.
		c.Inject(pocketmq.Fault{Node: "broker-b/0", Code: protocol.CodeGetMaxOffset, Err: busy})
		rig.Links(t, c).Drop(p.ClientID(), "broker-a/0")
		rig.SleepUntil(begin.Add(24*time.Second + 200*time.Millisecond))
		assert.True(t, rowOf(t, p, "broker-a").Reachable)
		assert.True(t, rowOf(t, p, "broker-b").Reachable)
		rig.Links(t, c).HealAll()
	})
}

func TestProbeOfAnUnresponsiveBrokerDelaysNoOther(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups(abc...), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Fault: detecting(), AttemptTimeout: 100 * time.Millisecond})
		begin := time.Now()
		brokersOf(t, p, 3) // sessions with all
		rig.Links(t, c).Drop(p.ClientID(), "broker-a/0")
		rig.Links(t, c).Drop(p.ClientID(), "broker-b/0")
		sendUntil(t, p, func() bool { return p.Status().Retried == 2 })
		rig.Links(t, c).Heal(p.ClientID(), "broker-b/0")
		rig.SleepUntil(begin.Add(3 * time.Second))
		assert.True(t, rowOf(t, p, "broker-b").Reachable, "in the instant of the round")
		rig.SleepUntil(begin.Add(3*time.Second + 200*time.Millisecond))
		assert.False(t, rowOf(t, p, "broker-a").Reachable)
		rig.Links(t, c).HealAll()
		rig.SleepUntil(begin.Add(6 * time.Second))
		assert.True(t, rowOf(t, p, "broker-a").Reachable)
	})
}

func TestTheDetectorForgetsABrokerThatIsGoneFromTheRoutes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Fault: detecting()})
		begin := time.Now()
		brokersOf(t, p, 2)
		assert.Len(t, p.FaultTable(), 2)
		rig.Check(t, c)
		require.NoError(t, c.Kill("broker-a", 0))
		rig.SleepUntil(begin.Add(30*time.Second - 1))
		assert.Len(t, p.FaultTable(), 2)
		rig.SleepUntil(begin.Add(33 * time.Second)) // the routes are refreshed at 30 s
		assert.Equal(t, []string{"broker-b"}, []string{p.FaultTable()[0].Broker})
		assert.Len(t, p.FaultTable(), 1)
	})
}

func TestSetFaultStartsAndStopsTheDetector(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Fault: fault.V5()})
		asked := c.Inject(pocketmq.Fault{Code: protocol.CodeGetMaxOffset, From: p.ClientID()})
		sleep := func(d time.Duration) {
			time.Sleep(d)
			synctest.Wait()
		}
		brokersOf(t, p, 1)
		sleep(time.Minute)
		assert.Zero(t, asked.Hits())

		require.NoError(t, p.SetFault(detecting()))
		brokersOf(t, p, 1)
		sleep(3*time.Second - 1)
		assert.Zero(t, asked.Hits())
		sleep(1)
		assert.Equal(t, 1, asked.Hits())
		sleep(2 * time.Second)
		require.NoError(t, p.SetFault(detecting()))
		brokersOf(t, p, 1)
		sleep(3 * time.Second)
		assert.Equal(t, 2, asked.Hits(), "the count restarts")

		off := detecting()
		off.Enabled = false
		for _, cfg := range []fault.Config{fault.V5(), off, {}} {
			require.NoError(t, p.SetFault(cfg))
			brokersOf(t, p, 1)
			sleep(time.Minute)
			assert.Equal(t, 2, asked.Hits())
		}

		// Close in the middle of a probe.
		require.NoError(t, p.SetFault(detecting()))
		brokersOf(t, p, 1)
		rig.Links(t, c).Drop(p.ClientID(), "broker-a/0")
		sleep(3*time.Second + 100*time.Millisecond)
		begin := time.Now()
		require.NoError(t, p.Close())
		assert.Zero(t, time.Since(begin))
		rig.Links(t, c).HealAll()
	})
}
