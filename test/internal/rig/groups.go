package rig

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

// Pair is one group of a master and the given number of slaves.
func Pair(slaves int, cfg pocketmq.BrokerConfig) []pocketmq.BrokerGroup {
	return []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: slaves, Config: cfg}}
}

// Duo is a group of a master and a slave with failover, asynchronous or not.
func Duo(cfg pocketmq.BrokerConfig) []pocketmq.BrokerGroup {
	cfg.Failover = true
	return Pair(1, cfg)
}

// Trio is a broker group of three with failover.
func Trio() []pocketmq.BrokerGroup {
	return Pair(2, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication})
}

func WithSlaves(n int) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: Pair(n, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}}
}

func WithFailover(cfg *pocketmq.ClusterConfig) {
	g := &cfg.Groups[0]
	g.Slaves, g.Config.Failover, g.Config.Replication = 2, true, pocketmq.SyncReplication
}

// PairWithFailover is the smallest broker group in which a subscription needs a slave.
func PairWithFailover(cfg *pocketmq.ClusterConfig) {
	WithFailover(cfg)
	cfg.Groups[0].Slaves = 1
}

// WithoutFailover is a broker group with the given number of slaves, without failover yet.
func WithoutFailover(t *testing.T, slaves int, mode pocketmq.ReplicationMode) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: Pair(slaves, pocketmq.BrokerConfig{Replication: mode}), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
}

// Electing is the same group with elections.
func Electing(cfg pocketmq.ClusterConfig) pocketmq.ClusterConfig {
	groups := Trio()
	if n := cfg.Groups[0].Slaves; n > 0 {
		groups[0].Slaves = n
	}
	cfg.Groups = groups
	return cfg
}

// RunWithoutFailover runs a group without elections, which sends n messages, from from on. live, when not
// nil, runs before it ends.
func RunWithoutFailover(t *testing.T, cfg pocketmq.ClusterConfig, from, n int, live func(*pocketmq.Cluster, *pocketmq.Producer)) {
	t.Helper()
	c := Run(t, cfg)
	p := Producer(t, c, pocketmq.ProducerConfig{})
	SendNumbers(t, p, from, n)
	time.Sleep(10 * time.Second)
	if live != nil {
		live(c, p)
	}
	require.NoError(t, c.Close())
}

// ElectedTwice is a group that has elected twice, and has 20 messages.
func ElectedTwice(t *testing.T) pocketmq.ClusterConfig {
	t.Helper()
	cfg := pocketmq.ClusterConfig{Groups: Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()}
	c := Run(t, cfg)
	p := Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
	SendNumbers(t, p, 0, 10)
	require.NoError(t, c.Kill("broker-a", 0))
	SendNumbers(t, p, 10, 10)
	require.NoError(t, c.Close())
	return cfg
}

// PlannedHandovers are the ways to change the master of a group on purpose: from 0 to 1, or to any elected replica.
var PlannedHandovers = map[string]func(context.Context, *pocketmq.Cluster) error{
	"Elect":    func(ctx context.Context, c *pocketmq.Cluster) error { return c.Elect(ctx, "broker-a", 1) },
	"Shutdown": func(ctx context.Context, c *pocketmq.Cluster) error { return c.Broker("broker-a", 0).Shutdown(ctx) },
}

// MasterOf is the id of the broker that is master, -1 for none.
func MasterOf(c *pocketmq.Cluster) int64 {
	for b := range c.Brokers() {
		if st := b.Status(); st.Role == pocketmq.RoleMaster && st.Writable {
			return b.ID()
		}
	}
	return -1
}

// AwaitInSync waits, in a bubble, until the master has the given number of slaves in sync.
func AwaitInSync(t *testing.T, c *pocketmq.Cluster, slaves int) {
	t.Helper()
	for begin := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		n := 0
		if m := MasterOf(c); m >= 0 {
			for _, s := range c.Broker("broker-a", m).Status().Slaves {
				if s.InSync {
					n++
				}
			}
		}
		if n == slaves {
			return
		}
		require.Less(t, time.Since(begin), time.Minute, "%d slaves in sync, not %d", n, slaves)
	}
}

func InSyncAt(c *pocketmq.Cluster, master, id int64) bool {
	for _, s := range c.Broker("broker-a", master).Status().Slaves {
		if s.ID == id {
			return s.InSync
		}
	}
	return false
}

// AwaitEqualLogs waits, in a bubble, until the logs of all members have the same end, and
// returns what queue 0 of T holds at each of them.
func AwaitEqualLogs(t *testing.T, c *pocketmq.Cluster, within time.Duration) []string {
	t.Helper()
	agree := func() bool {
		end := int64(-1)
		for b := range c.Brokers() {
			st := b.Status()
			if end < 0 {
				end = st.WrittenPosition
			}
			if st.WrittenPosition != end || st.DispatchedPosition != end {
				return false
			}
		}
		return true
	}
	for begin := time.Now(); !agree(); time.Sleep(100 * time.Millisecond) {
		if time.Since(begin) > within {
			for b := range c.Brokers() {
				t.Logf("%d: %+v", b.ID(), b.Status())
			}
			t.Fatalf("the logs do not agree after %v", within)
		}
	}
	for b := range c.Brokers() { // a slave may have a record before it knows of the topic
		for begin := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			_, err := DialMember(t, c, "broker-a", b.ID()).GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: "T"})
			if err == nil {
				break
			}
			require.Less(t, time.Since(begin), 5*time.Second, "member %d: %v", b.ID(), err)
		}
	}
	want := ContentAt(t, c, 0)
	for b := range c.Brokers() {
		require.Equal(t, want, ContentAt(t, c, b.ID()), "member %d", b.ID())
	}
	return want
}

// AwaitCaughtUp waits, in a bubble, until slaves have all that their master has written.
func AwaitCaughtUp(t testing.TB, c *pocketmq.Cluster, ids ...int64) {
	t.Helper()
	synctest.Wait()
	master := c.Broker("broker-a", 0).Status()
	for _, id := range ids {
		slave := c.Broker("broker-a", id).Status()
		require.Equal(t, master.WrittenPosition, slave.WrittenPosition, "slave %d: %+v; master: %+v", id, slave, master)
	}
}

// AwaitGroup waits until every running replica of broker-a has caught up.
func AwaitGroup(t *testing.T, c *pocketmq.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := c.WaitInSync(ctx, "broker-a")
	require.NoError(t, err)
}
