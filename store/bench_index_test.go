package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// BenchmarkIndexKeys measures the appender's cost of indexing a 32-character unique key and one other key: hashing,
// and a table entry each. Sealed tables are discarded.
func BenchmarkIndexKeys(b *testing.B) {
	s := newStore(Config{}, vfs.FS{})
	s.index.TableEntries = keyindex.DefaultTableEntries
	batch := s.NewBatch()
	r := benchRecord(128)
	properties := r.Properties
	b.Run("hash", func(b *testing.B) {
		b.ReportAllocs()
		prefix := keyindex.TopicHash(r.Topic)
		var hashes []uint32
		for b.Loop() {
			hashes = indexedOf(properties).appendHashes(hashes[:0], prefix)
		}
	})
	b.Run("properties", func(b *testing.B) { // the work without an index
		rec := encoded(b, r)
		for b.Loop() {
			message.View(rec).TagsCode()
		}
	})
	b.Run("table", func(b *testing.B) {
		b.ReportAllocs()
		for range 256 {
			require.NoError(b, batch.Add(r))
		}
		for b.Loop() {
			if s.dispatcher.indexBatch(batch) {
				require.NoError(b, s.index.Trim(batch.position+256))
			}
			batch.position += 256
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/512, "ns/key")
	})
}

// BenchmarkQueryKeyRecent finds one of the last 64 Ki keys, still in memory.
func BenchmarkQueryKeyRecent(b *testing.B) {
	s := benchStore(b, nil)
	for i := 0; i < 40_000; i += 100 {
		batch := s.NewBatch()
		for j := range 100 {
			require.NoError(b, batch.Add(keyedRecord("T", "body", fmt.Sprint("U", i+j), "")))
		}
		_, err := s.Append(b.Context(), batch, AppendOptions{})
		require.NoError(b, err)
	}
	b.ReportAllocs()
	for b.Loop() {
		records, err := s.QueryKey(b.Context(), KeyQuery{Topic: "T", Key: "U20000"})
		if err != nil || len(records) != 1 {
			b.Fatal(len(records), err)
		}
	}
}
