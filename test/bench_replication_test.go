package pocketmq_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The cost and speed of replication, as ratios within one run:
//
//	go test -run '^$' -bench Replic ./test
//
// Brokers write to a real directory with AsyncFlush. All members are in one process and share its processors,
// so a slave's work counts against its master's: with machines of their own both are better.

// replicatedCluster is a group with the given number of slaves, which follow.
func replicatedCluster(b *testing.B, slaves int, mode pocketmq.ReplicationMode) (*pocketmq.Cluster, *pocketmq.Producer) {
	b.Helper()
	c, p := benchClusterOf(b, pocketmq.ClusterConfig{
		Dir: b.TempDir(), Topics: map[string]int{"T": 4},
		Groups: rig.Pair(slaves, pocketmq.BrokerConfig{Replication: mode, CommitLogFileSize: 64 << 20}),
	})
	benchSend(b, p, benchBody(128))
	slavesHaveAll(b, c)
	return c, p
}

func benchSend(b *testing.B, p *pocketmq.Producer, body []byte) {
	if _, err := p.Send(b.Context(), &pocketmq.Message{Topic: "T", Body: body}); err != nil {
		b.Fatal(err)
	}
}

// slavesHaveAll waits until the slaves have acknowledged all that the master wrote.
func slavesHaveAll(b *testing.B, c *pocketmq.Cluster) {
	b.Helper()
	master, err := c.WaitInSync(b.Context(), "broker-a")
	require.NoError(b, err)
	for member := range c.Brokers() {
		require.Equal(b, master.Status().WrittenPosition, member.Status().WrittenPosition, "member %d", member.ID())
	}
}

// Latency of a send of one goroutine: with a synchronous slave, compared with an asynchronous one (raw).
func BenchmarkReplicationLatency(b *testing.B) {
	sizes128and1K(b, func(b *testing.B, size int) {
		body := benchBody(size)
		measure := func(mode pocketmq.ReplicationMode) func() (p50, p99 time.Duration) {
			_, p := replicatedCluster(b, 1, mode)
			return func() (p50, p99 time.Duration) {
				list := make([]time.Duration, 3000)
				for i := range list {
					begin := time.Now()
					benchSend(b, p, body)
					list[i] = time.Since(begin)
				}
				slices.Sort(list)
				return list[len(list)/2], list[len(list)*99/100]
			}
		}
		compareLatencies(b, measure(pocketmq.SyncReplication), measure(pocketmq.AsyncReplication))
	})
}

// From the kill of a master to the next send that its group acknowledges, with intervals a tenth of the
// default ones: LeaseExpire is 500 ms. x_limit compares it with the election's promised limit, LeaseExpire
// and twice LeaseRenew. In virtual time, with the default ones, TestSendsFindTheNewMasterSoon measures it.
func BenchmarkReplicationFailover(b *testing.B) {
	timings := pocketmq.DefaultTimings().Scaled(0.1)
	limit := timings.LeaseExpire + 2*timings.LeaseRenew
	var took []float64
	for range benchRounds {
		c, p := benchClusterOf(b, pocketmq.ClusterConfig{
			Dir: b.TempDir(), Topics: map[string]int{"T": 4}, Timings: timings,
			Groups: rig.Pair(2, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}),
		})
		benchSend(b, p, benchBody(128))
		require.NoError(b, c.Kill("broker-a", rig.MasterOf(c)))
		killed := time.Now()
		for {
			_, err := p.Send(b.Context(), rig.Text("T", "x"))
			if err == nil {
				break
			}
			if time.Since(killed) > time.Minute {
				b.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		took = append(took, float64(time.Since(killed))/float64(time.Millisecond))
		require.NoError(b, c.Close())
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(took), "ms")
	b.ReportMetric(slices.Max(took), "max_ms")
	b.ReportMetric(median(took)/(float64(limit)/float64(time.Millisecond)), "x_limit")
}

// A slave with an empty directory replicates a log of 128 MB, compared with a file copy (raw).
func BenchmarkReplicationCatchUp(b *testing.B) {
	dir := b.TempDir()
	c, p := benchClusterOf(b, pocketmq.ClusterConfig{
		Dir: dir, Topics: map[string]int{"T": 4}, Groups: rig.Pair(1, pocketmq.BrokerConfig{CommitLogFileSize: 16 << 20}),
	})
	batch := benchMessages(benchBody(1024))
	for range 128 << 20 / (1024 * benchBatch) {
		if _, err := p.SendBatch(b.Context(), batch); err != nil {
			b.Fatal(err)
		}
	}
	slavesHaveAll(b, c)
	var rates, raw, ratios []float64
	for range benchRounds {
		require.NoError(b, c.Kill("broker-a", 1))
		require.NoError(b, os.RemoveAll(filepath.Join(dir, "broker-a-1")))
		begin := time.Now()
		require.NoError(b, c.Restart(b.Context(), "broker-a", 1))
		slavesHaveAll(b, c)
		took := time.Since(begin)

		begin = time.Now()
		size, err := copyFiles(filepath.Join(b.TempDir(), "copy"), filepath.Join(dir, "broker-a-0"))
		require.NoError(b, err)
		bare := time.Since(begin)
		mb := float64(size) / 1e6
		rates, raw = append(rates, mb/took.Seconds()), append(raw, mb/bare.Seconds())
		ratios = append(ratios, bare.Seconds()/took.Seconds())
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(rates), "MB/s")
	b.ReportMetric(median(raw), "raw_MB/s")
	b.ReportMetric(median(ratios), "x_raw")
}

// copyFiles copies a directory tree, and returns how many bytes it read. A file that is being
// replaced meanwhile may be gone.
func copyFiles(to, from string) (size int64, err error) {
	err = filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path != from {
			return nil
		}
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.MkdirAll(filepath.Join(to, name), 0o755)
		}
		r, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer r.Close() // only read
		w, err := os.Create(filepath.Join(to, name))
		if err != nil {
			return err
		}
		n, err := io.Copy(w, struct{ io.Reader }{r}) // through memory, as records go
		size += n
		return errors.Join(err, w.Close())
	})
	return size, err
}
