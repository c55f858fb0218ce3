package pocketmq_test

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var (
	benchKeys    = flag.Int("streams.keys", 100_000, "light queues of BenchmarkLightQueues, and keys of BenchmarkCompactedDiskUse")
	benchUpdates = flag.Int("streams.updates", 10_000_000, "messages of BenchmarkCompactedDiskUse")
)

// BenchmarkLightQueues reports the live heap that a light queue of 10 messages adds, and the
// open files that all of them add, over a run with one light queue. Run it with -benchtime 1x.
func BenchmarkLightQueues(b *testing.B) {
	measure := func(queues int) (heap float64, files int) {
		c, p := benchProducer(b, nil)
		for i := range 10 * *benchKeys {
			m := &pocketmq.Message{Topic: "T", Body: []byte("x"), LightQueues: []string{message.LightQueue("device-" + strconv.Itoa(i%queues))}}
			if _, err := p.Send(b.Context(), m); err != nil {
				b.Fatal(err)
			}
		}
		time.Sleep(6 * time.Second) // until the log is flushed and the checkpoint written
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&stats)
		open, err := os.ReadDir("/proc/self/fd")
		if err != nil {
			b.Skip("open files are counted on Linux only")
		}
		last, err := rig.Dial(b, c, "broker-a").GetMaxOffset(b.Context(), &protocol.GetMaxOffsetRequest{Topic: message.LightQueue("device-" + strconv.Itoa(queues-1))})
		require.NoError(b, err)
		require.EqualValues(b, 10**benchKeys/queues, last.Offset)
		return float64(stats.HeapAlloc), len(open)
	}
	for b.Loop() {
		// The clusters stay open, so each run adds to the one before.
		heap0, files0 := measure(1)
		heap1, files1 := measure(1)
		heap2, files2 := measure(*benchKeys)
		b.ReportMetric((heap2-heap1-(heap1-heap0))/float64(*benchKeys), "B/queue")
		b.ReportMetric(float64(files2-files1-(files1-files0)), "more-files")
	}
}

// BenchmarkCompactedDiskUse updates keys in turn with values of 100 bytes, and waits for the
// periodic compaction. It reports the size of the directory, and its ratio to the stored size
// of the latest messages. Retention is the default. Run it with -benchtime 1x.
func BenchmarkCompactedDiskUse(b *testing.B) {
	const interval, queues, batch = 5 * time.Second, 4, 100
	for b.Loop() {
		c, err := pocketmq.StartCluster(b.Context(), pocketmq.ClusterConfig{Dir: b.TempDir(), CompactedTopics: map[string]int{"T": queues}, Timings: pocketmq.Timings{Compaction: interval}})
		require.NoError(b, err)
		p, value, peak := rig.Producer(b, c, pocketmq.ProducerConfig{}), make([]byte, 100), int64(0)
		dirBytes := func() (bytes int64) {
			_ = filepath.WalkDir(c.Master("broker-a").Dir(), func(_ string, e fs.DirEntry, err error) error {
				if err == nil && !e.IsDir() {
					if info, err := e.Info(); err == nil { // files are deleted meanwhile
						bytes += info.Size()
					}
				}
				return nil
			})
			return bytes
		}
		for sent := 0; sent < *benchUpdates; sent += batch {
			first := sent % *benchKeys
			msgs := make([]*pocketmq.Message, batch)
			for i := range msgs {
				msgs[i] = &pocketmq.Message{Topic: "T", Keys: []string{"key-" + strconv.Itoa(first+i)}, ShardingKey: strconv.Itoa(first), Body: value}
			}
			if _, err := p.SendBatch(b.Context(), msgs); err != nil {
				b.Fatal(err)
			}
			if first == 0 {
				peak = max(peak, dirBytes())
			}
		}
		settled := int64(0)
		for previous := int64(-1); settled != previous; previous, settled = settled, dirBytes() {
			time.Sleep(4 * interval)
		}

		require.NoError(b, c.Admin().Compact(b.Context(), "T"))
		live, keys := 0, 0
		for id := range queues {
			for _, m := range readCompacted(b, rig.Dial(b, c, "broker-a"), id) {
				live, keys = live+m.StoreSize, keys+1
			}
		}
		require.Equal(b, *benchKeys, keys)
		b.ReportMetric(float64(settled)/float64(live), "x-live")
		b.ReportMetric(float64(settled)/(1<<20), "settled-MiB")
		b.ReportMetric(float64(peak)/(1<<20), "peak-MiB")
		require.NoError(b, c.Close())
	}
}
