package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// filledStore is a store with n records in one queue, in files of a size, all
// synced.
func filledStore(b *testing.B, n int, fileSize int64) *Store {
	s := benchStore(b, func(c *Config) { c.FileSize = fileSize })
	put := whole(b, benchRecord(benchRecordSize))
	for range n / 256 {
		put(s, 256)
	}
	require.NoError(b, s.Sync(context.Background()))
	return s
}

// get is Get of n records of the benchmark's queue, which must be there.
func get(b *testing.B, s *Store, offset int64, n int) GetResult {
	res, err := s.Get(GetRequest{Topic: "benchmark", Offset: offset, MaxMessages: n})
	if err != nil || len(res.Records) != n {
		b.Error(res.Status, len(res.Records), err)
	}
	return res
}

// Records are read from the memory of the file that is being written, one by its
// position and 32 of a queue; the baseline reads entries of a WAL.
func BenchmarkTailRead(b *testing.B) {
	const n = 32 << 8
	rec := encoded(b, benchRecord(benchRecordSize))
	for _, step := range []int{1, 32} {
		b.Run(fmt.Sprint(step), func(b *testing.B) {
			s, raw := filledStore(b, n, 1<<30), benchRaw(b)
			raw.write(rec, n)
			at := uint64(0)
			slower(b, "rec", 3, func() int {
				const times = 128
				for range times {
					at = at%(n-64) + uint64(step)
					if step == 1 {
						if _, err := s.Record(int64(at)); err != nil {
							b.Error(err)
						}
					} else {
						get(b, s, int64(at)-32, step)
					}
				}
				return times * step
			}, func() int {
				const times = 4096
				for range times {
					at = at%(n-64) + 1
					if _, err := raw.log.Read(at); err != nil {
						b.Error(err)
					}
				}
				return times
			})
		})
	}
}

// The tail is read while another goroutine appends and waits for fsync without
// a pause; the baseline is the same without the other.
func BenchmarkTailReadBesideSync(b *testing.B) {
	s := benchStore(b, func(c *Config) { c.SyncFlush = true })
	put := whole(b, benchRecord(benchRecordSize))
	put(s, 256)
	var idle, compareSpeed latencies
	read := func(l *latencies) func() int {
		return func() int {
			for range 64 {
				l.time(func() { get(b, s, s.MaxOffset("benchmark", 0)-32, 32) })
			}
			return 64
		}
	}
	for range benchRounds {
		round(read(&idle))
		var over atomic.Bool
		var writer sync.WaitGroup
		writer.Go(func() {
			for !over.Load() {
				put(s, 1)
			}
		})
		round(read(&compareSpeed))
		over.Store(true)
		writer.Wait()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(compareSpeed.us(0.99), "p99_us")
	b.ReportMetric(idle.us(0.99), "raw_p99_us")
	b.ReportMetric(compareSpeed.us(0.99)/idle.us(0.99), "times")
	b.ReportMetric(5, "most")
}

// placer puts units into queues of their own, n in turn.
func placer(b *testing.B, queues int) func() int {
	x := &consumequeue.Extents{Series: consumequeue.ExtentSeries(filepath.Join(b.TempDir(), queuesName), vfs.Volatile(), &vfs.Handles{})}
	b.Cleanup(func() { require.NoError(b, x.Close()) })
	list := make([]*consumequeue.Queue, queues)
	for i := range list {
		list[i] = &consumequeue.Queue{ID: uint32(i)}
	}
	next := 0
	return func() int {
		const times = 1 << 10
		for range times {
			q := list[next%len(list)]
			if err := q.Place(x, int64(next/len(list)), consumequeue.Unit{Position: int64(next)}, false); err != nil {
				b.Error(err)
			}
			next++
		}
		return times
	}
}

// Entries are added to 10,000 queues in turn. The baseline is a single queue. The target is at most 100 ns per entry.
func BenchmarkDispatch(b *testing.B) {
	slower(b, "unit", 3, placer(b, 10_000), placer(b, 1))
}

// 32 units are read from blocks on disk: in order, as a consumer that catches up
// does, and at random, as pulls of many queues do; the baseline is a pread of 640
// bytes at the same places. 2 us are the most for a pull.
func BenchmarkQueuePull32(b *testing.B) {
	const blocks = 4096
	x := &consumequeue.Extents{Series: consumequeue.ExtentSeries(filepath.Join(b.TempDir(), queuesName), vfs.Volatile(), &vfs.Handles{})}
	b.Cleanup(func() {
		require.NoError(b, x.Close())
		x.Handles.Close()
	})
	q := &consumequeue.Queue{}
	for i := range int64(blocks * consumequeue.BlockUnits) {
		require.NoError(b, q.Place(x, i, consumequeue.Unit{Position: i + 1}, false))
	}
	_, _, err := x.Flush()
	require.NoError(b, err)
	file, err := os.Open(x.Files[0].Path)
	require.NoError(b, err)
	defer file.Close()
	buf := make([]byte, 32*consumequeue.UnitSize)
	run := func(b *testing.B, next func() int64) {
		slower(b, "pull", 2, func() int {
			v := q.View()
			units, err := v.Units(x, next())
			if err != nil || len(units) < 32*consumequeue.UnitSize {
				b.Error(err)
			}
			return 1
		}, func() int {
			at := next()
			if _, err := file.ReadAt(buf, (at/consumequeue.BlockUnits+1)*vfs.BlockSize+at%consumequeue.BlockUnits*consumequeue.UnitSize); err != nil {
				b.Error(err)
			}
			return 1
		})
	}
	b.Run("in order", func(b *testing.B) {
		n := int64(0)
		run(b, func() int64 {
			n++
			return n/6%blocks*consumequeue.BlockUnits + n%6*32
		})
	})
	b.Run("random", func(b *testing.B) {
		run(b, func() int64 {
			return rand.Int64N(blocks)*consumequeue.BlockUnits + rand.Int64N(consumequeue.BlockUnits-32)
		})
	})
}
