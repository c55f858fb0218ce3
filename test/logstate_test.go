package pocketmq_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// pendingKind stores a message that is to be delivered after 30 minutes, or up to one
// transaction scan later.
type pendingKind struct {
	pinnedBy string
	send     func(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message)
}

func sendPlain(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message) {
	_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), m)
	require.NoError(t, err)
}

// poppedKind is in its queue all along, so only tests of the pin apply to it.
var poppedKind = pendingKind{"popped message", func(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message) {
	sendPlain(t, c, m)
	require.Len(t, newRawPopper(t, c).pop(protocol.PopMessageRequest{Invisible: 30 * time.Minute}), 1)
}}

// eachPendingKind runs f for the kinds that enter their queue later, and for the given ones.
func eachPendingKind(t *testing.T, f func(t *testing.T, k pendingKind), more ...pendingKind) {
	t.Parallel()
	for _, k := range append([]pendingKind{
		{"timer", func(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message) {
			m.Delay = 30 * time.Minute
			sendPlain(t, c, m)
		}},
		{"delay level", func(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message) {
			m.DelayLevel = 16
			sendPlain(t, c, m)
		}},
		{"transaction", func(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message) {
			checkedProducer(t, c, pocketmq.TransactionCommit)
			rig.PrepareRaw(t, c, m.Topic, string(m.Body), message.PropCheckImmunityTime, "1800")
		}},
	}, more...) {
		t.Run(k.pinnedBy, func(t *testing.T) { rig.Bubble(t, func(t *testing.T) { f(t, k) }) })
	}
}

func loneBroker(t *testing.T, dir string, cfg pocketmq.BrokerConfig) *pocketmq.Cluster {
	cfg.CommitLogFileSize = 4 << 10
	return rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Topics: map[string]int{"T": 1, "filler": 1}, Groups: rig.Pair(0, cfg)})
}

func TestRetentionKeepsPendingMessages(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{"age": {Retention: 10 * time.Minute}, "size": {RetentionBytes: 12 << 10}} {
		t.Run(name, func(t *testing.T) {
			eachPendingKind(t, func(t *testing.T, k pendingKind) {
				c := loneBroker(t, "", cfg)
				in := rig.StartReceiving(t, c, "T")
				k.send(t, c, rig.Text("T", "pending"))
				pinned := c.Master("broker-a").Status().PinnedPosition
				rig.FillLog(t, c)
				time.Sleep(15 * time.Minute)
				rig.CrashAndRestart(t, c)
				time.Sleep(14 * time.Minute)
				s := c.Master("broker-a").Status()
				assert.Equal(t, strings.Replace(k.pinnedBy, "delay level", "timer", 1), s.PinnedBy)
				assert.Greater(t, s.MinPosition, pinned, "it has moved")
				assert.Empty(t, in.Bodies())
				time.Sleep(3 * time.Minute)
				assert.Equal(t, []string{"pending"}, in.Bodies())
				s = c.Master("broker-a").Status()
				assert.Zero(t, s.PinnedPosition)
				assert.Greater(t, s.MinPosition, pinned)
			})
		})
	}
}

func TestRetentionKeepsRetries(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Topics: map[string]int{"T": 1}, Groups: rig.Pair(0, pocketmq.BrokerConfig{Retention: time.Minute}),
			Timings: pocketmq.Timings{DelayLevels: []time.Duration{5 * time.Minute}},
		})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: failingHandler(&in, "c", func(*pocketmq.MessageExt) error { return assert.AnError })})
		sendPlain(t, c, rig.Text("T", "x"))
		time.Sleep(11 * time.Minute)
		assert.Len(t, in.Bodies(), 3)
	})
}

func TestAPendingMessageDoesNotKeepTheDiskFull(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		const minFree = 1 << 20
		var tight atomic.Bool
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{MinFreeBytes: minFree, FreeBytes: func(dir string) (int64, error) {
			if tight.Load() && len(rig.LogFiles(t, dir)) > 6 {
				return minFree - 20<<10, nil
			}
			return 1 << 30, nil
		}})
		k.send(t, c, rig.Text("T", "pending"))
		rig.FillLog(t, c)
		tight.Store(true)
		time.Sleep(time.Minute)
		assert.True(t, c.Master("broker-a").Status().Writable)
		time.Sleep(31 * time.Minute)
		assert.True(t, c.Master("broker-a").Status().Writable)
		assert.Equal(t, []string{"pending"}, rig.ContentAt(t, c, 0))
	})
}

func TestCrashLoopDeliversPendingMessagesOnce(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{})
		time.Sleep(time.Second)
		k.send(t, c, rig.Text("T", "pending"))
		time.Sleep(30 * time.Minute)
		for len(rig.ContentAt(t, c, 0)) == 0 {
			time.Sleep(time.Second)
		}
		for range 5 {
			rig.CrashAndRestart(t, c)
			time.Sleep(time.Second)
		}
		time.Sleep(3 * time.Minute)
		assert.Equal(t, []string{"pending"}, rig.ContentAt(t, c, 0))
	})
}

func TestTopicDeletionDropsPendingMessages(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{})
		k.send(t, c, rig.Text("T", "old"))
		rig.CrashAndRestart(t, c) // the topic has no queue in the store now
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
		k.send(t, c, rig.Text("T", "new"))
		rig.CrashAndRestart(t, c)
		time.Sleep(32 * time.Minute)
		assert.Equal(t, []string{"new"}, rig.ContentAt(t, c, 0))
	}, poppedKind)
}

func TestPendingMessagesReachARemainingQueue(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 64}})
		for _, body := range rig.Numbers(3) {
			k.send(t, c, rig.Text("T", "%s", body))
		}
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
		time.Sleep(32 * time.Minute)
		assert.ElementsMatch(t, rig.Numbers(3), rig.ContentAt(t, c, 0))
	})
}

func TestNewSlaveStartsAtOrBeforeThePin(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Topics: map[string]int{"T": 1, "filler": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{SyncFromLastFile: true, CommitLogFileSize: 4 << 10}),
		})
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
		k.send(t, c, rig.Text("T", "pending"))
		rig.FillLog(t, c)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(10 * time.Second)
		assert.Equal(t, k.pinnedBy, c.Broker("broker-a", 1).Status().PinnedBy)
	}, poppedKind)
}

func TestALogNeedsNoReplayUntilItsFirstStateRecord(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{})})
		for i, delay := range []time.Duration{0, time.Hour} {
			sendPlain(t, c, &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: delay})
			time.Sleep(time.Second)
			for b := range c.Brokers() {
				format, err := os.ReadFile(filepath.Join(b.Dir(), "FORMAT"))
				require.NoError(t, err)
				assert.Equal(t, i == 0, strings.Contains(string(format), `"stateless":true`), "%s", format)
			}
		}
	})
}

func TestSnapshotOfAnotherLogIsIgnored(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var clusters [2]*pocketmq.Cluster
		for i, delay := range []time.Duration{time.Second, time.Minute} {
			clusters[i] = loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
			sendPlain(t, clusters[i], &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: delay})
			require.NoError(t, clusters[i].Broker("broker-a", 0).Close())
		}
		c := clusters[1]
		require.NoError(t, os.WriteFile(snapshotPath(c.Broker("broker-a", 0).Dir()), readSnapshot(t, clusters[0].Broker("broker-a", 0).Dir()), 0o640))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(59 * time.Second)
		assert.Empty(t, rig.ContentAt(t, c, 0))
		time.Sleep(2 * time.Second)
		assert.Equal(t, []string{"x"}, rig.ContentAt(t, c, 0))
	})
}

// flipStored toggles one bit of a text in a broker's log, and returns the undo.
func flipStored(t *testing.T, dir, text string) (undo func()) {
	path := holding(t, dir, text)
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	flipped := bytes.Clone(data)
	flipped[bytes.Index(data, []byte(text))] ^= 1
	require.NoError(t, os.WriteFile(path, flipped, 0o640))
	return func() { require.NoError(t, os.WriteFile(path, data, 0o640)) }
}

// TX-03, and the same for timers.
func TestCorruptPendingMessageHoldsUpNoOther(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{CacheBytes: -1})
		k.send(t, c, rig.Text("T", "corrupted"))
		rig.FillLog(t, c)
		k.send(t, c, rig.Text("T", "intact"))
		time.Sleep(10 * time.Second)
		undo := flipStored(t, c.Master("broker-a").Dir(), "corrupted")
		time.Sleep(32 * time.Minute)
		assert.Equal(t, []string{"intact"}, rig.ContentAt(t, c, 0))
		require.Error(t, c.Master("broker-a").Status().Damage)
		undo()
		rig.CrashAndRestart(t, c)
		time.Sleep(2 * time.Minute)
		want := []string{"intact", "corrupted"}
		if k.pinnedBy == "delay level" { // a level is delivered in order, so it had to skip the record
			want = want[:1]
		}
		assert.ElementsMatch(t, want, rig.ContentAt(t, c, 0))
	})
}

func TestFailedReplaySuspendsTimersUntilSalvage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
		dir, later := c.Master("broker-a").Dir(), &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: time.Minute}
		sendPlain(t, c, rig.Text("filler", "corrupted"))
		sendPlain(t, c, later)
		rig.FillLog(t, c)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		require.NoError(t, os.Remove(snapshotPath(dir)))
		flipStored(t, dir, "corrupted")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, "replay", c.Master("broker-a").Status().PinnedBy)
		_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), later)
		require.ErrorContains(t, err, "salvaged")

		require.NoError(t, c.Broker("broker-a", 0).Close())
		plan, err := store.PlanSalvage(t.Context(), dir)
		require.NoError(t, err)
		_, err = plan.Apply(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		synctest.Wait()
		assert.Equal(t, []string{"x"}, rig.ContentAt(t, c, 0))
	})
}

func TestCorruptPendingMessageHoldsBackRetentionOnlyWhileAReplicaMayHaveIt(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1},
			Groups: rig.Pair(1, pocketmq.BrokerConfig{CacheBytes: -1, CommitLogFileSize: 4 << 10, Retention: time.Hour})})
		k.send(t, c, rig.Text("T", "corrupted"))
		rig.FillLog(t, c)
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Broker("broker-a", 1).Close())
		for b := range int64(2) {
			flipStored(t, c.Broker("broker-a", b).Dir(), "corrupted")
		}
		time.Sleep(2 * time.Hour)
		require.Equal(t, k.pinnedBy, c.Master("broker-a").Status().PinnedBy)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(2 * time.Hour)
		assert.Empty(t, c.Master("broker-a").Status().PinnedBy)
		assert.LessOrEqual(t, len(rig.LogFiles(t, c.Master("broker-a").Dir())), 1)
		rig.CrashAndRestart(t, c)
		assert.Empty(t, c.Master("broker-a").Status().PinnedBy)
	})
}

func TestCorruptPendingMessageOfALoneBrokerEndsWithItsFile(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{CacheBytes: -1, Retention: time.Hour})
		k.send(t, c, rig.Text("T", "corrupted"))
		rig.FillLog(t, c)
		time.Sleep(10 * time.Second)
		flipStored(t, c.Master("broker-a").Dir(), "corrupted")
		time.Sleep(2 * time.Hour)
		assert.Empty(t, c.Master("broker-a").Status().PinnedBy)
		assert.LessOrEqual(t, len(rig.LogFiles(t, c.Master("broker-a").Dir())), 1)
	})
}
