package pocketmq_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestBackupKeepsPendingMessages(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{Retention: time.Minute})
		k.send(t, c, rig.Text("T", "pending"))
		rig.FillLog(t, c)
		time.Sleep(15 * time.Minute)
		dir := rig.BackUp(t, c)
		rig.Stop(t, c)

		c = loneBroker(t, dir, pocketmq.BrokerConfig{})
		checkedProducer(t, c, pocketmq.TransactionCommit)
		in := rig.StartReceiving(t, c, "T")
		time.Sleep(14 * time.Minute)
		assert.Empty(t, in.Bodies())
		time.Sleep(3 * time.Minute)
		assert.Equal(t, []string{"pending"}, in.Bodies())
	})
}

func TestBackupKeepsSettings(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, cfg := t.Context(), pocketmq.ClusterConfig{CompactedTopics: map[string]int{"KV": 1}}
		c := rig.Run(t, cfg)
		require.NoError(t, c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "added"}))
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 3, WriteQueues: 3}))
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 7}))
		kv := func(c *pocketmq.Cluster) protocol.Handler {
			conn, err := c.Transport().DialNameServer(ctx, protocol.Dial{Node: "probe", Addr: c.NameServerAddrs()[0]})
			require.NoError(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			return protocol.FromNameServerConn(conn)
		}
		_, err := protocol.Call(ctx, kv(c), &protocol.PutKVConfigRequest{Namespace: "n", Key: "k", Value: "v"})
		require.NoError(t, err)

		cfg.Dir, cfg.Groups = rig.BackUp(t, c), groups("broker-a", "added")
		c = rig.Run(t, cfg)
		for topic, queues := range map[string]int{"T": 6, "KV": 1} {
			stats, err := c.Admin().TopicStats(ctx, topic)
			require.NoError(t, err)
			assert.Len(t, stats, queues, topic)
		}
		g, err := protocol.Call(ctx, rig.MasterConn(t, c), &protocol.GetGroupConfigRequest{Group: "g"})
		require.NoError(t, err)
		assert.Equal(t, 7, g.Config.RetryMaxTimes)
		value, err := protocol.Call(ctx, kv(c), &protocol.GetKVConfigRequest{Namespace: "n", Key: "k"})
		require.NoError(t, err)
		assert.Equal(t, "v", value.Value)
	})
}

func TestBackupWaitsOutAnElection(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Trio()}
		c := rig.Run(t, cfg)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		require.NoError(t, c.Kill("broker-a", 0))
		cfg.Dir = rig.BackUp(t, c)

		c = rig.Run(t, cfg)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 3, 1)
		require.NoError(t, c.Kill("broker-a", 0))
		master, err := c.WaitInSync(t.Context(), "broker-a")
		require.NoError(t, err)
		assert.Equal(t, rig.Numbers(4), rig.ContentAt(t, c, master.ID()))
	})
}

func TestBackupRefusesAMasterThatWasReplaced(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: rig.Trio()})
		require.NoError(t, c.Pause("broker-a", 0))
		time.Sleep(time.Minute)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.Kill("broker-a", 2))
		require.ErrorIs(t, c.Backup(t.Context(), t.TempDir()), pocketmq.ErrNotMaster)
	})
}

func TestBackupHasOffsetsThatWereCommittedToASlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{})}
		c := rig.Run(t, cfg)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		time.Sleep(10 * time.Second)
		_, err := rig.DialMember(t, c, "broker-a", 1).UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: 2})
		require.NoError(t, err)
		cfg.Dir = rig.BackUp(t, c)
		offsets, err := rig.Run(t, cfg).Admin().Offsets(t.Context(), "g", "T")
		require.NoError(t, err)
		assert.Equal(t, map[pocketmq.MessageQueue]int64{rig.Queue("T", "broker-a", 0): 2}, offsets)
	})
}

// The consumer's own offsets are beyond the end of the backup.
func TestConsumerThatOutlivesARestoreSkipsNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg, offsetDir := pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, t.TempDir()
		consume := func(c *pocketmq.Cluster) []string {
			var in rig.Inbox
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: "g", InstanceName: "i", Model: pocketmq.Broadcasting, OffsetDir: offsetDir, From: pocketmq.FromFirstOffset, Subscriptions: rig.All("T"), Handler: in.Handler("c"),
			})
			time.Sleep(time.Minute)
			require.NoError(t, co.Close())
			return in.Bodies()
		}
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 1)
		cfg.Dir = rig.BackUp(t, c)
		rig.SendNumbers(t, p, 1, 2)
		require.Equal(t, rig.Numbers(3), consume(c))

		c = rig.Run(t, cfg)
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 3, 3)
		assert.Equal(t, []string{"3", "4", "5"}, consume(c))
	})
}

func TestBackupWorksWhileTheDiskIsFull(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 3)
		require.NoError(t, c.FullDisk("broker-a", 0, true))
		_, err := p.Send(t.Context(), rig.Text("T", "refused"))
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.Equal(t, rig.Numbers(3), rig.ContentAt(t, loneBroker(t, rig.BackUp(t, c), pocketmq.BrokerConfig{}), 0))
	})
}

func TestIncompleteBackupDoesNotStart(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, dir := loneBroker(t, "", pocketmq.BrokerConfig{}), t.TempDir()
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		refused := func() {
			_, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{Dir: dir})
			require.ErrorContains(t, err, "incomplete backup")
			b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Name: "broker-a", Dir: filepath.Join(dir, "broker-a-0"), NameServers: c.NameServerAddrs(), Transport: c.Transport()})
			require.NoError(t, err)
			require.ErrorContains(t, b.Start(t.Context()), "incomplete backup")
		}
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, c.Backup(cancelled, dir), context.Canceled)
		refused()
		assert.NoDirExists(t, filepath.Join(dir, "broker-a-0"))

		require.NoError(t, c.Backup(t.Context(), dir))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "BACKUP-INCOMPLETE"), nil, 0o600)) // as a kill leaves it
		refused()

		notes := filepath.Join(dir, "notes.txt")
		require.NoError(t, os.WriteFile(notes, nil, 0o600))
		require.ErrorContains(t, c.Backup(t.Context(), dir), `"notes.txt"`)
		require.NoError(t, os.Remove(notes))
		require.NoError(t, c.Backup(t.Context(), dir))
		assert.Equal(t, rig.Numbers(3), rig.ContentAt(t, loneBroker(t, dir, pocketmq.BrokerConfig{}), 0))
	})
}

func TestBackupRefusals(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, own := t.Context(), t.TempDir()
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: own, Groups: rig.Pair(1, pocketmq.BrokerConfig{})})
		for _, dir := range []string{"", own, rig.BackUp(t, c)} {
			require.ErrorIs(t, c.Backup(ctx, dir), pocketmq.ErrInvalidConfig, dir)
		}
		assert.NoFileExists(t, filepath.Join(own, "BACKUP-INCOMPLETE"))
		require.Error(t, c.Backup(ctx, filepath.Join(own, "broker-a-0", "FORMAT")))
		require.NoError(t, c.Kill("broker-a", 0))
		require.ErrorIs(t, c.Backup(ctx, t.TempDir()), pocketmq.ErrNotMaster)
		require.NoError(t, c.Close())
		require.ErrorIs(t, c.Backup(ctx, t.TempDir()), pocketmq.ErrClosed)
	})
}

func TestAbandonedRemoteBackupReleasesTheLog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{Retention: time.Minute})
		body := make([]byte, 1<<20)
		_, _ = rand.Read(body) // not compressible
		for range 3 {
			sendPlain(t, c, &pocketmq.Message{Topic: "filler", Body: body})
		}
		conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Node: "probe", Addr: c.Master("broker-a").Addr()})
		require.NoError(t, err)
		first, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.ReadBackupRequest{})
		require.NoError(t, err)
		_, err = protocol.Call(t.Context(), rig.MasterConn(t, c), &protocol.ReadBackupRequest{Offset: int64(len(first.Data))})
		require.ErrorContains(t, err, "start it again")
		time.Sleep(100 * time.Second)
		assert.EqualValues(t, 1, c.Master("broker-a").Status().MinPosition)
		require.NoError(t, conn.Close())
		time.Sleep(time.Minute)
		assert.EqualValues(t, 4, c.Master("broker-a").Status().MinPosition)
	})
}

func TestBackupReportsCorruptionAndKeepsWhatIsReadable(t *testing.T) {
	for name, change := range map[string]func([]byte) []byte{
		"flipped":   func(data []byte) []byte { data[bytes.Index(data, []byte("second"))] ^= 1; return data },
		"truncated": func(data []byte) []byte { return data[:bytes.Index(data, []byte("second"))] },
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
				sendPlain(t, c, rig.Text("T", "first"))
				sendPlain(t, c, rig.Text("T", "second"))
				rig.FillLog(t, c)
				sendPlain(t, c, rig.Text("T", "third"))
				file := holding(t, c.Master("broker-a").Dir(), "second")
				intact, err := os.ReadFile(file)
				require.NoError(t, err)
				damage(t, file, change)
				defer damage(t, file, func([]byte) []byte { return intact })
				for _, backUp := range []func(dir string) error{
					func(dir string) error { return c.Backup(t.Context(), dir) },
					func(dir string) error {
						_, _, err := c.Admin().Backup(t.Context(), dir, pocketmq.BackupOptions{})
						return err
					},
				} {
					dir := t.TempDir()
					err := backUp(dir)
					require.ErrorIs(t, err, store.ErrDamaged)
					assert.Regexp(t, "broker-a.* cannot be read.*inspect --salvage", err)
					found, err := store.Inspect(t.Context(), filepath.Join(dir, "broker-a-0"))
					require.NoError(t, err)
					_, err = found.Salvage.Apply(t.Context())
					require.NoError(t, err)
					var bodies []string
					for _, m := range mqtest.Messages(t, loneBroker(t, dir, pocketmq.BrokerConfig{}), "T") {
						bodies = append(bodies, string(m.Body))
					}
					assert.Equal(t, []string{"first", "third"}, bodies)
				}
			})
		})
	}
}
