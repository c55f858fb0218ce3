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
)

// pendingKind stores a message that is to be delivered after 30 minutes, or up to one
// transaction scan later.
type pendingKind struct {
	pinnedBy string
	send     func(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message)
}

func sendPlain(t *testing.T, c *pocketmq.Cluster, m *pocketmq.Message) {
	_, err := producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), m)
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
			prepareRaw(t, c, m.Topic, string(m.Body), message.PropCheckImmunityTime, "1800")
		}},
	}, more...) {
		t.Run(k.pinnedBy, func(t *testing.T) { bubble(t, func(t *testing.T) { f(t, k) }) })
	}
}

func loneBroker(t *testing.T, dir string, cfg pocketmq.BrokerConfig) *pocketmq.Cluster {
	cfg.CommitLogFileSize = 4 << 10
	return run(t, pocketmq.ClusterConfig{Dir: dir, Topics: map[string]int{"T": 1, "filler": 1}, Groups: pair(0, cfg)})
}

// fillLog writes about eight log files of 4 KiB.
func fillLog(t *testing.T, c *pocketmq.Cluster) {
	p := producer(t, c, pocketmq.ProducerConfig{})
	for range 16 {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "filler", Body: make([]byte, 2000)})
		require.NoError(t, err)
	}
}

func receiving(t *testing.T, c *pocketmq.Cluster, topic string) *inbox {
	in := new(inbox)
	consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all(topic), From: pocketmq.FromFirstOffset, Handler: in.handler("c")})
	return in
}

func crashAndRestart(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Kill("broker-a", 0))
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
}

func TestRetentionKeepsPendingMessages(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{"age": {Retention: 10 * time.Minute}, "size": {RetentionBytes: 12 << 10}} {
		t.Run(name, func(t *testing.T) {
			eachPendingKind(t, func(t *testing.T, k pendingKind) {
				c := loneBroker(t, "", cfg)
				in := receiving(t, c, "T")
				k.send(t, c, text("T", "pending"))
				pinned := c.Master("broker-a").Status().PinnedPosition
				fillLog(t, c)
				time.Sleep(15 * time.Minute)
				crashAndRestart(t, c)
				time.Sleep(14 * time.Minute)
				s := c.Master("broker-a").Status()
				assert.Equal(t, strings.Replace(k.pinnedBy, "delay level", "timer", 1), s.PinnedBy)
				assert.Greater(t, s.MinPosition, pinned, "it has moved")
				assert.Empty(t, in.bodies())
				time.Sleep(3 * time.Minute)
				assert.Equal(t, []string{"pending"}, in.bodies())
				s = c.Master("broker-a").Status()
				assert.Zero(t, s.PinnedPosition)
				assert.Greater(t, s.MinPosition, pinned)
			})
		})
	}
}

func TestRetentionKeepsRetries(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{
			Topics: map[string]int{"T": 1}, Groups: pair(0, pocketmq.BrokerConfig{Retention: time.Minute}),
			Timings: pocketmq.Timings{DelayLevels: []time.Duration{5 * time.Minute}},
		})
		var in inbox
		consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Handler: in.failing("c", func(*pocketmq.MessageExt) error { return assert.AnError })})
		sendPlain(t, c, text("T", "x"))
		time.Sleep(11 * time.Minute)
		assert.Len(t, in.bodies(), 3)
	})
}

func TestAPendingMessageDoesNotKeepTheDiskFull(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		const minFree = 1 << 20
		var tight atomic.Bool
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{MinFreeBytes: minFree, FreeBytes: func(dir string) (int64, error) {
			if tight.Load() && len(logFiles(t, dir)) > 6 {
				return minFree - 20<<10, nil
			}
			return 1 << 30, nil
		}})
		k.send(t, c, text("T", "pending"))
		fillLog(t, c)
		tight.Store(true)
		time.Sleep(time.Minute)
		assert.True(t, c.Master("broker-a").Status().Writable)
		time.Sleep(31 * time.Minute)
		assert.True(t, c.Master("broker-a").Status().Writable)
		assert.Equal(t, []string{"pending"}, contentAt(t, c, 0))
	})
}

func TestCrashLoopDeliversPendingMessagesOnce(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{})
		time.Sleep(time.Second)
		k.send(t, c, text("T", "pending"))
		time.Sleep(30 * time.Minute)
		for len(contentAt(t, c, 0)) == 0 {
			time.Sleep(time.Second)
		}
		for range 5 {
			crashAndRestart(t, c)
			time.Sleep(time.Second)
		}
		time.Sleep(3 * time.Minute)
		assert.Equal(t, []string{"pending"}, contentAt(t, c, 0))
	})
}

func TestTopicDeletionDropsPendingMessages(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{})
		k.send(t, c, text("T", "old"))
		crashAndRestart(t, c) // the topic has no queue in the store now
		require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
		k.send(t, c, text("T", "new"))
		crashAndRestart(t, c)
		time.Sleep(32 * time.Minute)
		assert.Equal(t, []string{"new"}, contentAt(t, c, 0))
	}, poppedKind)
}

func TestPendingMessagesReachARemainingQueue(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 64}})
		for _, body := range numbers(3) {
			k.send(t, c, text("T", "%s", body))
		}
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
		time.Sleep(32 * time.Minute)
		assert.ElementsMatch(t, numbers(3), contentAt(t, c, 0))
	})
}

func TestNewSlaveStartsAtOrBeforeThePin(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := run(t, pocketmq.ClusterConfig{
			Topics: map[string]int{"T": 1, "filler": 1}, Groups: pair(1, pocketmq.BrokerConfig{SyncFromLastFile: true, CommitLogFileSize: 4 << 10}),
		})
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
		k.send(t, c, text("T", "pending"))
		fillLog(t, c)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(10 * time.Second)
		assert.Equal(t, k.pinnedBy, c.Broker("broker-a", 1).Status().PinnedBy)
	}, poppedKind)
}

func TestALogNeedsNoReplayUntilItsFirstStateRecord(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: pair(1, pocketmq.BrokerConfig{})})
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
	bubble(t, func(t *testing.T) {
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
		assert.Empty(t, contentAt(t, c, 0))
		time.Sleep(2 * time.Second)
		assert.Equal(t, []string{"x"}, contentAt(t, c, 0))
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
		k.send(t, c, text("T", "corrupted"))
		fillLog(t, c)
		k.send(t, c, text("T", "intact"))
		time.Sleep(10 * time.Second)
		undo := flipStored(t, c.Master("broker-a").Dir(), "corrupted")
		time.Sleep(32 * time.Minute)
		assert.Equal(t, []string{"intact"}, contentAt(t, c, 0))
		require.Error(t, c.Master("broker-a").Status().Damage)
		undo()
		crashAndRestart(t, c)
		time.Sleep(2 * time.Minute)
		want := []string{"intact", "corrupted"}
		if k.pinnedBy == "delay level" { // a level is delivered in order, so it had to skip the record
			want = want[:1]
		}
		assert.ElementsMatch(t, want, contentAt(t, c, 0))
	})
}

func TestFailedReplaySuspendsTimersUntilSalvage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
		dir, later := c.Master("broker-a").Dir(), &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: time.Minute}
		sendPlain(t, c, text("filler", "corrupted"))
		sendPlain(t, c, later)
		fillLog(t, c)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		require.NoError(t, os.Remove(snapshotPath(dir)))
		flipStored(t, dir, "corrupted")
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, "replay", c.Master("broker-a").Status().PinnedBy)
		_, err := producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), later)
		require.ErrorContains(t, err, "salvaged")

		require.NoError(t, c.Broker("broker-a", 0).Close())
		plan, err := store.PlanSalvage(t.Context(), dir)
		require.NoError(t, err)
		_, err = plan.Apply(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		synctest.Wait()
		assert.Equal(t, []string{"x"}, contentAt(t, c, 0))
	})
}

func TestCorruptPendingMessageHoldsBackRetentionOnlyWhileAReplicaMayHaveIt(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1},
			Groups: pair(1, pocketmq.BrokerConfig{CacheBytes: -1, CommitLogFileSize: 4 << 10, Retention: time.Hour})})
		k.send(t, c, text("T", "corrupted"))
		fillLog(t, c)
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
		assert.LessOrEqual(t, len(logFiles(t, c.Master("broker-a").Dir())), 1)
		crashAndRestart(t, c)
		assert.Empty(t, c.Master("broker-a").Status().PinnedBy)
	})
}

func TestCorruptPendingMessageOfALoneBrokerEndsWithItsFile(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{CacheBytes: -1, Retention: time.Hour})
		k.send(t, c, text("T", "corrupted"))
		fillLog(t, c)
		time.Sleep(10 * time.Second)
		flipStored(t, c.Master("broker-a").Dir(), "corrupted")
		time.Sleep(2 * time.Hour)
		assert.Empty(t, c.Master("broker-a").Status().PinnedBy)
		assert.LessOrEqual(t, len(logFiles(t, c.Master("broker-a").Dir())), 1)
	})
}
