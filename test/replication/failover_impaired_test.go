package replication_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// failedSends sends once per interval for a time and counts the errors.
func failedSends(t *testing.T, p *pocketmq.Producer, interval, during time.Duration) (failed int) {
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(interval) {
		if _, err := p.Send(t.Context(), rig.Text("T", "x")); err != nil {
			failed++
		}
	}
	return failed
}

func TestOneImpairedDiskDoesNotStopAGroup(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		id       int64
		slow     time.Duration // 0 = full
		interval time.Duration
	}{
		"full master":                  {0, 0, time.Second},
		"slow master":                  {0, 10 * time.Second, time.Second},
		"master just too slow":         {0, 4 * time.Second, time.Second},
		"slave slower than an attempt": {1, time.Second, time.Second},
		"slave almost that slow":       {2, 700 * time.Millisecond, 100 * time.Millisecond},
		"full slave":                   {1, 0, time.Second},
		"slow slave with rare traffic": {1, 4 * time.Second, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Trio())
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
				rig.SendNumbers(t, p, 0, 3)
				require.NoError(t, c.SlowDisk("broker-a", tc.id, tc.slow))
				require.NoError(t, c.FullDisk("broker-a", tc.id, tc.slow == 0))
				failedSends(t, p, tc.interval, 40*time.Second)
				assert.Zero(t, failedSends(t, p, tc.interval, testenv.Size(30*time.Second, 2*time.Minute)))
				assert.NotEqual(t, tc.id, rig.MasterOf(c))

				require.NoError(t, c.SlowDisk("broker-a", tc.id, 0))
				require.NoError(t, c.FullDisk("broker-a", tc.id, false))
				assert.Zero(t, failedSends(t, p, time.Second, 20*time.Second))
				rig.AwaitGroup(t, c)
				assert.Equal(t, rig.NumbersInOrder(3), rig.AwaitEqualLogs(t, c, time.Second)[:3])
			})
		})
	}
}

func TestAMasterStaysWhenNoReplicaCanWrite(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Trio())
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 3)
		for id := range int64(3) {
			require.NoError(t, c.FullDisk("broker-a", id, true))
		}
		assert.Positive(t, failedSends(t, p, time.Second, time.Minute))
		assert.Equal(t, int64(1), c.Broker("broker-a", 0).Epoch())
		assert.Equal(t, rig.NumbersInOrder(3), rig.ContentAt(t, c, 0))
	})
}

func TestAMasterThatIsPartitionedFromItsSlavesResigns(t *testing.T) {
	t.Parallel()
	for name, partition := range map[string]func(*pocketmq.MemoryNetwork, string, string){
		"cut": (*pocketmq.MemoryNetwork).Cut, "black hole": (*pocketmq.MemoryNetwork).Drop,
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Trio())
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 3)
				partition(rig.Links(t, c), "broker-a/0", "broker-a/1")
				partition(rig.Links(t, c), "broker-a/0", "broker-a/2")
				failedSends(t, p, time.Second, 40*time.Second)
				assert.Zero(t, failedSends(t, p, time.Second, time.Minute))
				rig.Links(t, c).HealAll()
				assert.Equal(t, rig.NumbersInOrder(3), rig.AwaitEqualLogs(t, c, time.Minute)[:3])
			})
		})
	}
}

func TestAMasterStaysWhenItsSlavesAreDown(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Trio())
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.Pause("broker-a", 2))
		time.Sleep(2 * time.Minute)
		assert.Equal(t, int64(1), c.Broker("broker-a", 0).Epoch())
		require.NoError(t, c.Resume("broker-a", 2))
	})
}

func TestAMasterThatIsPartitionedFromTheNameServersResigns(t *testing.T) {
	t.Parallel()
	for name, partition := range map[string]func(*pocketmq.MemoryNetwork, string, string){
		"cut": (*pocketmq.MemoryNetwork).Cut, "black hole": (*pocketmq.MemoryNetwork).Drop,
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Trio())
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 3)
				partition(rig.Links(t, c), "broker-a/0", "ns-0")
				failedSends(t, p, 5*time.Second, time.Minute)
				assert.NotEqual(t, int64(0), rig.MasterOf(c))
				assert.Zero(t, failedSends(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 10*time.Second, 2*time.Minute))
				rig.Links(t, c).HealAll()
				assert.Equal(t, rig.NumbersInOrder(3), rig.AwaitEqualLogs(t, c, time.Minute)[:3])
			})
		})
	}
}

func TestAMasterStaysWhenTheNameServersAreDown(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Trio())
		require.NoError(t, c.NameServer(0).Close())
		time.Sleep(time.Minute)
		require.NoError(t, c.RestartNameServer(t.Context(), 0))
		time.Sleep(time.Minute)
		assert.Equal(t, int64(1), c.Broker("broker-a", 0).Epoch())
	})
}

func TestAReplicaThatHasRecoveredIsElectedLikeAnyOther(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Trio())
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for range 3 { // until every replica may have resigned once
			id := rig.MasterOf(c)
			require.NoError(t, c.FullDisk("broker-a", id, true))
			failedSends(t, p, time.Second, 15*time.Second)
			require.NoError(t, c.FullDisk("broker-a", id, false))
			time.Sleep(time.Minute)
			rig.AwaitGroup(t, c)
			next, begin := rig.MasterOf(c), time.Now()
			require.NotEqual(t, id, next)
			for _, id := range []int64{id, next} {
				require.NoError(t, c.Elect(t.Context(), "broker-a", id))
				rig.AwaitGroup(t, c)
			}
			assert.Less(t, time.Since(begin), time.Second)
		}
	})
}
