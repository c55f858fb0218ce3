package pocketmq_test

import (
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

// Locks here are requested by typed requests, as any client could.

// lock requests queue locks at a broker for a client.
func lock(t testing.TB, conn protocol.BrokerConn, group, client string, queues ...pocketmq.MessageQueue) []pocketmq.MessageQueue {
	t.Helper()
	resp, err := conn.LockQueues(t.Context(), &protocol.LockQueuesRequest{Group: group, ClientID: client, Queues: queues})
	require.NoError(t, err)
	require.NotNil(t, resp.Locked, "nothing locked is an empty list")
	return resp.Locked
}

func unlock(t testing.TB, conn protocol.BrokerConn, group, client string, queues ...pocketmq.MessageQueue) {
	t.Helper()
	_, err := conn.UnlockQueues(t.Context(), &protocol.UnlockQueuesRequest{Group: group, ClientID: client, Queues: queues})
	require.NoError(t, err)
}

func TestABrokerLocksAQueueForOneClient(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 2}})
		conn := rig.Dial(t, c, "broker-a")
		q0, q1 := rig.Queue("T", "broker-a", 0), rig.Queue("T", "broker-a", 1)

		assert.Equal(t, []pocketmq.MessageQueue{q0}, lock(t, conn, "g", "c1", q0))
		assert.Equal(t, []pocketmq.MessageQueue{q1}, lock(t, conn, "g", "c2", q0, q1))
		assert.Empty(t, lock(t, conn, "g", "c1", rig.Queue(strings.Repeat("T", 600), "broker-a", 0)), "an overlong name")
		g, ok := c.Broker("broker-a", 0).Group("g")
		assert.False(t, ok, "locks alone create no group: %v", g)

		time.Sleep(60 * time.Second)
		assert.Empty(t, lock(t, conn, "g", "c2", q0), "60 s old is not older than 60 s")
		time.Sleep(time.Nanosecond)
		assert.Equal(t, []pocketmq.MessageQueue{q0}, lock(t, conn, "g", "c2", q0))
		unlock(t, conn, "g", "c1", q0)
		assert.Empty(t, lock(t, conn, "g", "c1", q0), "only its holder unlocks it")
		unlock(t, conn, "g", "c2", q0, q1)
		assert.Equal(t, []pocketmq.MessageQueue{q0, q1}, lock(t, conn, "g", "c1", q0, q1))
	})
}

func TestLocksOutliveTheConnectionButNotTheBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		q := rig.Queue("T", "broker-a", 0)
		conn := rig.Dial(t, c, "broker-a")
		require.Len(t, lock(t, conn, "g", "c1", q), 1)
		require.NoError(t, conn.Close())
		assert.Empty(t, lock(t, rig.Dial(t, c, "broker-a"), "g", "c2", q))

		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Len(t, lock(t, rig.Dial(t, c, "broker-a"), "g", "c2", q), 1)
	})
}

func TestIllegalLocksAreRefused(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		q := []pocketmq.MessageQueue{rig.Queue("T", "broker-a", 0)}
		for name, as := range map[string][2]string{"group": {"no/group", "c"}, "no group": {"", "c"}, "client": {"g", ""}} {
			var answered *pocketmq.Error
			_, err := conn.LockQueues(t.Context(), &protocol.LockQueuesRequest{Group: as[0], ClientID: as[1], Queues: q})
			assert.ErrorAs(t, err, &answered, name)
			_, err = conn.UnlockQueues(t.Context(), &protocol.UnlockQueuesRequest{Group: as[0], ClientID: as[1], Queues: q})
			assert.ErrorAs(t, err, &answered, name)
		}
	})
}

func TestFaultsActOnLocks(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		q := rig.Queue("T", "broker-a", 0)
		refused := c.Inject(pocketmq.Fault{Code: protocol.CodeLockQueues, Topic: "T", Group: "g", Times: 1, Err: pocketmq.ErrBrokerBusy})
		_, err := conn.LockQueues(t.Context(), &protocol.LockQueuesRequest{Group: "g", ClientID: "c1", Queues: []pocketmq.MessageQueue{q}})
		assert.Error(t, err)
		assert.Equal(t, 1, refused.Hits())
		require.Len(t, lock(t, conn, "g", "c1", q), 1)

		late := c.Inject(pocketmq.Fault{Code: protocol.CodeUnlockQueues, Times: 1, Delay: time.Second})
		queues := []pocketmq.MessageQueue{q}
		_, err = conn.UnlockQueues(t.Context(), &protocol.UnlockQueuesRequest{Group: "g", ClientID: "c1", Queues: queues, Oneway: true})
		require.NoError(t, err)
		synctest.Wait()
		queues[0] = rig.Queue("U", "broker-a", 9) // the caller's again
		assert.Equal(t, 1, late.Hits())
		assert.Empty(t, lock(t, conn, "g", "c2", q), "a oneway request does not wait for what delays it")
		time.Sleep(time.Second)
		synctest.Wait()
		assert.Len(t, lock(t, conn, "g", "c2", q), 1)
	})
}

// A lock request with a late response is followed by another. Requests that the member sent in
// between must not remove the lock that the second one is granted.
func TestLockThatAMemberReliesOnIsHeldAtItsBroker(t *testing.T) {
	t.Parallel()
	for healed := time.Duration(0); healed < 10*time.Second; healed += 250 * time.Millisecond {
		t.Run(healed.String(), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
				var in rig.Inbox
				start := func(name string) *pocketmq.Consumer {
					return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", InstanceName: name, Subscriptions: rig.All("T"), Orderly: true, Handler: in.Handler(name)})
				}
				other, co := start("other"), start("m")
				rig.Links(t, c).Delay(co.ClientID(), "broker-a/0", 1200*time.Millisecond)
				require.NoError(t, other.Shutdown(t.Context()))
				time.Sleep(healed)
				rig.Links(t, c).HealAll()
				for range 200 {
					time.Sleep(50 * time.Millisecond)
					synctest.Wait()
					g, _ := c.Broker("broker-a", 0).Group("g")
					for _, q := range co.Queues() {
						if q.Locked {
							require.Equal(t, co.ClientID(), g.Locks[q.Queue], "%v", q.Queue)
						}
					}
				}
			})
		})
	}
}
