package replication_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// sendAsync sends a message to queue 0 of T and returns where its error will be.
func sendAsync(t *testing.T, p *pocketmq.Producer, m *pocketmq.Message) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), m)
		done <- err
	}()
	return done
}

func TestAMasterThatIsFencedWhileItWritesReturnsAnError(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second, Retries: pocketmq.NoRetries})
		rig.SendNumbers(t, p, 0, 1)
		rig.AwaitInSync(t, c, 2)
		require.NoError(t, c.SlowDisk("broker-a", 0, 3*time.Second)) // longer than a hand-over waits
		done := sendAsync(t, p, rig.Text("T", "late"))
		synctest.Wait()
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		require.Error(t, <-done)
		require.NoError(t, c.SlowDisk("broker-a", 0, 0))
		rig.AwaitEqualLogs(t, c, 10*time.Second)
	})
}

// The elected replica is partitioned from the controller before its confirmation arrives. The
// records that only it has were never acknowledged, so they are truncated.
func TestUnconfirmedMasterTruncatesRecordsThatOnlyItHad(t *testing.T) {
	t.Parallel()
	for _, lonely := range []bool{true, false} {
		t.Run(strconv.FormatBool(lonely), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) { unconfirmedElection(t, lonely) })
		})
	}
}

func unconfirmedElection(t *testing.T, lonely bool) {
	var in rig.Inbox
	c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("c")})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 20 * time.Second, Retries: 30})
	rig.AwaitInSync(t, c, 2)
	rig.SendNumbers(t, p, 0, 3)
	rig.Links(t, c).Cut("broker-a/0", "broker-a/2") // what Drop has held back would come later
	if lonely {
		_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), &pocketmq.Message{Topic: "T", Body: []byte("lonely"), NoWait: true})
		require.NoError(t, err)
	}
	synctest.Wait()
	before := countLogFiles(c, 1)
	require.NoError(t, c.Kill("broker-a", 0))
	rig.Links(t, c).HealAll()
	rig.Links(t, c).Delay("controller/broker-a", "broker-a/1", 100*time.Millisecond)
	if !lonely {
		rig.Links(t, c).Drop("controller/broker-a", "broker-a/2") // it does not promise in time
	}
	soon := func(what string, f func() bool) {
		for begun := time.Now(); !f(); time.Sleep(10 * time.Millisecond) {
			require.Less(t, time.Since(begun), 20*time.Second, what)
		}
	}
	soon("1 is elected, and its notification is in flight", func() bool {
		state, err := os.ReadFile(filepath.Join(filepath.Dir(c.Broker("broker-a", 1).Dir()), "controller", "broker-a.json"))
		return err == nil && strings.Contains(string(state), `"pending":1`)
	})
	rig.Links(t, c).CutOneWay("broker-a/1", "controller/broker-a")
	soon("its epoch begins", func() bool { return countLogFiles(c, 1) > before })
	rig.Links(t, c).Drop("controller/broker-a", "broker-a/1")
	rig.Links(t, c).Heal("controller/broker-a", "broker-a/2")
	soon("another one is elected", func() bool { return c.Broker("broker-a", 2).Role() == pocketmq.RoleMaster })
	rig.Links(t, c).HealAll()
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
	rig.AwaitInSync(t, c, 2)
	rig.SendNumbers(t, p, 3, 1)
	assert.Equal(t, []string{"0", "1", "2", "3"}, rig.AwaitEqualLogs(t, c, 30*time.Second))
	time.Sleep(time.Minute)
	assert.NotContains(t, in.Bodies(), "lonely")
}

// countLogFiles is how many files a member's log has: an epoch begins a new one.
func countLogFiles(c *pocketmq.Cluster, id int64) int {
	files, _ := filepath.Glob(filepath.Join(c.Broker("broker-a", id).Dir(), "commitlog", "[0-9]*")) // the pattern is good
	return len(files)
}

// While packets are dropped, a replica cannot see that its controller has died.
func TestAReplicaFindsItsControllerAgainAfterABlackHole(t *testing.T) {
	t.Parallel()
	for _, killed := range []bool{false, true} {
		t.Run(strconv.FormatBool(killed), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
				rig.AwaitInSync(t, c, 2)
				if !killed {
					require.NoError(t, c.KillController("broker-a")) // they dial
				}
				for id := range 3 {
					rig.Links(t, c).Drop("controller/broker-a", "broker-a/"+strconv.Itoa(id))
				}
				if killed {
					require.NoError(t, c.KillController("broker-a"))
				}
				time.Sleep(2 * time.Second)
				require.NoError(t, c.RestartController(t.Context(), "broker-a"))
				time.Sleep(10 * time.Second)
				rig.Links(t, c).HealAll()
				time.Sleep(7 * time.Second) // LeaseExpire and two LeaseRenew
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
				rig.AwaitInSync(t, c, 2)
			})
		})
	}
}

// No send waits for the disk, but the message still becomes readable once it is synced.
func TestNoWaitMessageIsConfirmedWithSyncFlush(t *testing.T) {
	t.Parallel()
	for _, dir := range []bool{false, true} {
		t.Run(strconv.FormatBool(dir), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}}
				cfg.Groups[0].Config.Flush = pocketmq.SyncFlush
				if dir {
					cfg.Dir = t.TempDir()
				}
				c := rig.Run(t, cfg)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), &pocketmq.Message{Topic: "T", Body: []byte("x"), NoWait: true})
				require.NoError(t, err)
				assert.Equal(t, []string{"x"}, rig.AwaitEqualLogs(t, c, 2*time.Second))
			})
		})
	}
}

// A member whose disk is full can promise nothing. It takes part again once it can.
func TestAMemberThatCannotSaveItsPromisesTakesPartAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.AwaitInSync(t, c, 2)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute, Retries: 100})
		rig.SendNumbers(t, p, 0, 1)
		require.NoError(t, c.FullDisk("broker-a", 2, true))
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(20 * time.Second)
		assert.Equal(t, pocketmq.RoleMaster, c.Broker("broker-a", 1).Role())
		require.NoError(t, c.FullDisk("broker-a", 2, false))
		time.Sleep(15 * time.Second) // its store notices at its next check
		rig.AwaitInSync(t, c, 1)
		rig.SendNumbers(t, p, 1, 1)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, []string{"0", "1"}, rig.AwaitEqualLogs(t, c, 10*time.Second))
	})
}

func TestABrokerWithAFullDiskCanLosePower(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		rig.AwaitInSync(t, c, 2)
		require.NoError(t, c.FullDisk("broker-a", 1, true))
		require.NoError(t, c.PowerOff("broker-a", 1))
		require.NoError(t, c.FullDisk("broker-a", 1, false))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Second)
		rig.AwaitInSync(t, c, 2)
	})
}

// A slave that is closed or shut down announces that. Acknowledgements then do not wait for its
// timeout, as they do for a killed one.
func TestASlaveThatIsStoppedHoldsUpNoSend(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		end  func(*pocketmq.Cluster) error
		wait time.Duration
	}{
		"shutdown": {func(c *pocketmq.Cluster) error { return c.Broker("broker-a", 1).Shutdown(context.Background()) }, 0},
		"close":    {func(c *pocketmq.Cluster) error { return c.Broker("broker-a", 1).Close() }, 0},
		"kill":     {func(c *pocketmq.Cluster) error { return c.Kill("broker-a", 1) }, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{
					Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Timings: pocketmq.Timings{ReplicationTimeout: 10 * time.Second},
				})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: pocketmq.NoRetries})
				rig.AwaitInSync(t, c, 2)
				require.NoError(t, x.end(c))
				begun := time.Now()
				rig.SendNumbers(t, p, 0, 1)
				assert.Equal(t, x.wait, time.Since(begun))
				rig.AwaitInSync(t, c, 1)
				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				rig.AwaitInSync(t, c, 2)
				rig.SendNumbers(t, p, 1, 1)
				assert.Equal(t, rig.NumbersInOrder(2), rig.AwaitEqualLogs(t, c, time.Second))
			})
		})
	}
}

// A master that is shut down hands over first; one that is closed does not.
func TestAMasterThatIsShutDownHandsOver(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*pocketmq.Cluster) error{
		"shutdown": func(c *pocketmq.Cluster) error { return c.Broker("broker-a", 0).Shutdown(context.Background()) },
		"close":    func(c *pocketmq.Cluster) error { return c.Broker("broker-a", 0).Close() },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: 100})
				rig.AwaitInSync(t, c, 2)
				rig.SendNumbers(t, p, 0, 5)
				begun := time.Now()
				ended := make(chan error, 1)
				go func() { ended <- end(c) }()
				synctest.Wait()
				rig.SendNumbers(t, p, 5, 1)
				took := time.Since(begun)
				if name == "shutdown" {
					assert.Less(t, took, time.Second)
				} else {
					assert.Greater(t, took, 4*time.Second, "a lease")
				}
				require.NoError(t, <-ended)
				require.Positive(t, rig.MasterOf(c))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				rig.AwaitInSync(t, c, 2)
				assert.Equal(t, rig.NumbersInOrder(6), rig.AwaitEqualLogs(t, c, time.Second))
			})
		})
	}
}

// Shutdown ends even if there is no successor, or the controller is down.
func TestAShutdownDoesNotWaitForASuccessorForEver(t *testing.T) {
	t.Parallel()
	for name, without := range map[string]func(c *pocketmq.Cluster) error{
		"slaves":         func(c *pocketmq.Cluster) error { return errors.Join(c.Kill("broker-a", 1), c.Kill("broker-a", 2)) },
		"its controller": func(c *pocketmq.Cluster) error { return c.KillController("broker-a") },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
				rig.AwaitInSync(t, c, 2)
				require.NoError(t, without(c))
				begun := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				require.NoError(t, c.Broker("broker-a", 0).Shutdown(ctx))
				assert.LessOrEqual(t, time.Since(begun), 3*time.Second)
			})
		})
	}
}

func TestAMasterThatStopsDoesNotWarnOfItsSlaves(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(c *pocketmq.Cluster) error{
		"closed":    func(c *pocketmq.Cluster) error { return c.Broker("broker-a", 0).Close() },
		"shut down": func(c *pocketmq.Cluster) error { return c.Broker("broker-a", 0).Shutdown(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var logged rig.LockedBuffer
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
				rig.AwaitInSync(t, c, 2)
				require.NoError(t, stop(c))
				synctest.Wait()
				log := logged.String()
				// Its successor may see it as a slave that goes away: that is another line.
				assert.NotContains(t, log, `level=WARN msg="a slave does not follow any more" node=broker-a/0`)
			})
		})
	}
}
