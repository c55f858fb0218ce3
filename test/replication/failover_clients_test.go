package replication_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestAConsumerGoesToTheSlaveWhileRoutesNameAMasterThatItCannotReach(t *testing.T) {
	t.Parallel()
	for name, hangs := range map[string]bool{"cut": false, "paused": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}), Topics: map[string]int{"T": 1}})
				var in rig.Inbox
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
				rig.Links(t, c).Cut(co.ClientID(), "broker-a/0")
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 500)
				if hangs {
					require.NoError(t, c.Pause("broker-a", 0))
					rig.Links(t, c).HealAll()
				}
				time.Sleep(10 * time.Second)
				assert.Len(t, in.Bodies(), 500)

				rig.Links(t, c).HealAll()
				if hangs {
					require.NoError(t, c.Resume("broker-a", 0))
				}
				time.Sleep(time.Minute)
				atSlave := c.Inject(pocketmq.Fault{Code: protocol.CodePullMessage, Node: "broker-a/1"})
				time.Sleep(time.Minute)
				assert.Zero(t, atSlave.Hits(), "it is back at the master")
				assert.ElementsMatch(t, rig.NumbersInOrder(500), in.Bodies())
				g, _ := c.Broker("broker-a", 0).Group("g")
				assert.Equal(t, int64(500), g.Queues[0].Committed)
			})
		})
	}
}

func TestConsumersLeaveAnUnresponsiveMasterOnceAnotherIsElected(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Transport: over})
		var in rig.Inbox
		for group, orderly := range map[string]bool{"shared": false, "ordered": true} {
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: group, Orderly: orderly, Subscriptions: rig.All("T"), Handler: in.Handler(group)})
		}
		time.Sleep(time.Second)
		require.NoError(t, c.Pause("broker-a", 0))
		time.Sleep(7 * time.Second)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
		time.Sleep(time.Second)
		assert.Equal(t, []string{"0", "0"}, in.Bodies())
		require.NoError(t, c.Resume("broker-a", 0))
	})
}

func TestASendWithoutAMasterDoesNotSpinBetweenNameServersThatDisagree(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{NameServers: 2, Groups: rig.Pair(2, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		rig.Links(t, c).Cut("ns-0", "broker-a/2")
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(time.Second)
		lookups := c.Inject(pocketmq.Fault{Code: protocol.CodeGetRoute, Delay: time.Millisecond})
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("T", "x"))
		assert.ErrorIs(t, err, pocketmq.ErrTimeout)
		assert.Less(t, lookups.Hits(), 50)
	})
}

func TestAConsumerIsBackAtItsMasterSoonAfterACut(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		time.Sleep(6 * time.Second)
		rig.Links(t, c).Cut(co.ClientID(), "broker-a/0")
		time.Sleep(7 * time.Second)
		rig.Links(t, c).HealAll()
		rig.Links(t, c).Cut("broker-a/0", "broker-a/1") // its pull waits at a slave that gets nothing
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
		time.Sleep(4 * time.Second)
		assert.Equal(t, rig.NumbersInOrder(1), in.Bodies())
		require.NoError(t, co.Close())
		g, _ := c.Broker("broker-a", 0).Group("g")
		assert.Equal(t, int64(1), g.Queues[0].Committed)
	})
}

func TestSendsGetPastANameServerThatStillNamesADeadMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{NameServers: 2, Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		producers := make([]*pocketmq.Producer, 40) // each draws its name server
		for i := range producers {
			producers[i] = rig.Producer(t, c, pocketmq.ProducerConfig{})
			rig.SendNumbers(t, producers[i], i, 1)
		}
		for _, node := range []string{"broker-a/0", "broker-a/1", "broker-a/2"} {
			rig.Links(t, c).Drop("ns-0", node)
		}
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(40 * time.Second)
		c.Inject(pocketmq.Fault{Code: protocol.CodeGetRoute, Delay: time.Millisecond}) // those of a send and of the loop overlap
		for i, p := range producers {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i)) // SendTo would wait and retry
			require.NoError(t, err)
		}
	})
}

func TestAConsumerStartsAtTheSlaveOfAMasterThatHangs(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}), Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 5)
		require.NoError(t, c.Pause("broker-a", 0))
		paused := time.Now()
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		rig.SleepUntil(paused.Add(time.Minute)) // routes name it for two
		assert.ElementsMatch(t, rig.NumbersInOrder(5), in.Bodies())
		require.NoError(t, c.Resume("broker-a", 0))
	})
}

func TestStartWaitsForAnUnresponsiveMasterOnlyOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 32}})
		rig.Links(t, c).Drop("broker-a/0", "*")
		begin := time.Now()
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("c")})
		assert.LessOrEqual(t, time.Since(begin), 6*time.Second, "3 s for the heartbeat, 3 s for the round")
		assert.Len(t, co.Assignment(), 32)
		rig.Links(t, c).HealAll()
	})
}

// A producer with a cached route sends to the new master as soon as Elect has returned.
func TestASendRightAfterElectGoesToTheNewMaster(t *testing.T) {
	t.Parallel()
	for i := range 12 {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries})
				_, err := p.Send(t.Context(), rig.Text("T", "before"))
				require.NoError(t, err)
				time.Sleep(time.Duration(3000+i*37) * time.Millisecond)
				require.NoError(t, c.Elect(t.Context(), "broker-a", int64(1+i%2)))
				elected := time.Now()
				_, err = p.Send(t.Context(), rig.Text("T", "after"))
				require.NoError(t, err)
				assert.Less(t, time.Since(elected), 200*time.Millisecond)
				assert.Zero(t, p.Status().Retried)
			})
		})
	}
}

// A broker group has no master for a while. Its sends wait for the next one until their timeout,
// and sends to other groups are unaffected.
func TestSendWaitsForAMasterUntilItsTimeout(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Groups: append(rig.Trio(), pocketmq.BrokerGroup{Name: "broker-b"}), Topics: map[string]int{"T": 1},
		})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: pocketmq.NoRetries, SendTimeout: 15 * time.Second})
		time.Sleep(time.Second)
		require.NoError(t, c.Kill("broker-a", 0))
		killed := time.Now()
		to := func(name string, limit time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := p.SendTo(ctx, pocketmq.MessageQueue{Topic: "T", BrokerName: name}, rig.Text("T", "x"))
			return err
		}
		for range 20 {
			_, err := p.Send(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
		}
		require.NoError(t, to("broker-b", time.Second))
		assert.Less(t, time.Since(killed), 10*time.Millisecond, "no wait")

		began := time.Now()
		err := to("broker-a", 2*time.Second)
		require.ErrorIs(t, err, pocketmq.ErrTimeout)
		assert.Equal(t, 2*time.Second, time.Since(began))
		t.Log(err)

		require.NoError(t, to("broker-a", 15*time.Second))
		assert.LessOrEqual(t, time.Since(killed), 9*time.Second)
	})
}
