package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

// failedSends sends once per interval for a time and counts the errors.
func failedSends(t *testing.T, p *pocketmq.Producer, interval, during time.Duration) (failed int) {
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(interval) {
		if _, err := p.Send(t.Context(), text("T", "x")); err != nil {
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
			bubble(t, func(t *testing.T) {
				c := durable(t, trio())
				p := producer(t, c, pocketmq.ProducerConfig{})
				consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Handler: new(inbox).handler("")})
				replicated(t, p, 0, 3)
				require.NoError(t, c.SlowDisk("broker-a", tc.id, tc.slow))
				require.NoError(t, c.FullDisk("broker-a", tc.id, tc.slow == 0))
				failedSends(t, p, tc.interval, 40*time.Second)
				assert.Zero(t, failedSends(t, p, tc.interval, testenv.Size(30*time.Second, 2*time.Minute)))
				assert.NotEqual(t, tc.id, masterOf(c))

				require.NoError(t, c.SlowDisk("broker-a", tc.id, 0))
				require.NoError(t, c.FullDisk("broker-a", tc.id, false))
				assert.Zero(t, failedSends(t, p, time.Second, 20*time.Second))
				awaitGroup(t, c)
				assert.Equal(t, counted(3), logsAgree(t, c, time.Second)[:3])
			})
		})
	}
}

func TestAMasterStaysWhenNoReplicaCanWrite(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, trio())
		p := producer(t, c, pocketmq.ProducerConfig{})
		replicated(t, p, 0, 3)
		for id := range int64(3) {
			require.NoError(t, c.FullDisk("broker-a", id, true))
		}
		assert.Positive(t, failedSends(t, p, time.Second, time.Minute))
		assert.Equal(t, int64(1), c.Broker("broker-a", 0).Epoch())
		assert.Equal(t, counted(3), contentAt(t, c, 0))
	})
}

func TestAMasterThatIsPartitionedFromItsSlavesResigns(t *testing.T) {
	t.Parallel()
	for name, partition := range map[string]func(*pocketmq.MemoryNetwork, string, string){
		"cut": (*pocketmq.MemoryNetwork).Cut, "black hole": (*pocketmq.MemoryNetwork).Drop,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := durable(t, trio())
				p := producer(t, c, pocketmq.ProducerConfig{})
				replicated(t, p, 0, 3)
				partition(links(t, c), "broker-a/0", "broker-a/1")
				partition(links(t, c), "broker-a/0", "broker-a/2")
				failedSends(t, p, time.Second, 40*time.Second)
				assert.Zero(t, failedSends(t, p, time.Second, time.Minute))
				links(t, c).HealAll()
				assert.Equal(t, counted(3), logsAgree(t, c, time.Minute)[:3])
			})
		})
	}
}

func TestAMasterStaysWhenItsSlavesAreDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, trio())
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
			bubble(t, func(t *testing.T) {
				c := durable(t, trio())
				p := producer(t, c, pocketmq.ProducerConfig{})
				replicated(t, p, 0, 3)
				partition(links(t, c), "broker-a/0", "ns-0")
				failedSends(t, p, 5*time.Second, time.Minute)
				assert.NotEqual(t, int64(0), masterOf(c))
				assert.Zero(t, failedSends(t, producer(t, c, pocketmq.ProducerConfig{}), 10*time.Second, 2*time.Minute))
				links(t, c).HealAll()
				assert.Equal(t, counted(3), logsAgree(t, c, time.Minute)[:3])
			})
		})
	}
}

func TestAMasterStaysWhenTheNameServersAreDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, trio())
		require.NoError(t, c.NameServer(0).Close())
		time.Sleep(time.Minute)
		require.NoError(t, c.RestartNameServer(t.Context(), 0))
		time.Sleep(time.Minute)
		assert.Equal(t, int64(1), c.Broker("broker-a", 0).Epoch())
	})
}

func TestAReplicaThatHasRecoveredIsElectedLikeAnyOther(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, trio())
		p := producer(t, c, pocketmq.ProducerConfig{})
		for range 3 { // until every replica may have resigned once
			id := masterOf(c)
			require.NoError(t, c.FullDisk("broker-a", id, true))
			failedSends(t, p, time.Second, 15*time.Second)
			require.NoError(t, c.FullDisk("broker-a", id, false))
			time.Sleep(time.Minute)
			awaitGroup(t, c)
			next, begin := masterOf(c), time.Now()
			require.NotEqual(t, id, next)
			for _, id := range []int64{id, next} {
				require.NoError(t, c.Elect(t.Context(), "broker-a", id))
				awaitGroup(t, c)
			}
			assert.Less(t, time.Since(begin), time.Second)
		}
	})
}
