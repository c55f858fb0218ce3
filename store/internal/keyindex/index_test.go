package keyindex

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestTableIsSealedBeforeItsCountsWouldOverflow(t *testing.T) {
	var x Index
	x.TableEntries = 1000
	add := func(position, time int64, n int) {
		x.Add(position, time, make([]uint32, n))
	}
	add(1, 1000, 1)
	add(1<<32, 1000, 1)
	require.Empty(t, x.sealed)
	add(1<<32+1, 1000, 1)
	require.Len(t, x.sealed, 1)
	add(1<<32+2, 1000+1<<32-1, 1)
	require.Len(t, x.sealed, 1)
	add(1<<32+3, 1000+1<<32, 1)
	require.Len(t, x.sealed, 2)
	add(1<<32+4, 5, 1) // a log whose times go back
	require.Len(t, x.sealed, 3)
	add(1<<32+5, 5, 5000) // all keys of a record in one table
	require.Len(t, x.sealed, 4)
	assert.Equal(t, 5001, x.sealed[3].Entries)
	assert.Zero(t, x.table.Entries)
}

func TestTableIsCutAtAnyPosition(t *testing.T) {
	var table Table
	for i := range 3000 {
		table.Add(int64(10+i/3*2), int64(100+i/3), []uint32{uint32(i)})
	}
	for _, position := range []int64{0, 9, 10, 11, 12, 500, 2007, 2008, 2009, 3000} {
		cut := table.upTo(position)
		n := 0
		for _, piece := range cut.Chunks() {
			for _, e := range piece {
				require.Equal(t, uint32(n), e.Hash)
				n++
			}
		}
		want := min(3000, 3*int(max(0, (position-10)/2+1)))
		if position < 10 {
			want = 0
		}
		assert.Equal(t, want, n)
		assert.Equal(t, n, cut.Entries)
		if n > 0 {
			assert.Equal(t, int64(10+(n-1)/3*2), cut.Last)
			assert.Equal(t, int64(100+(n-1)/3), cut.LastTime)
		}
	}
}

func TestRunIsReadBackAsItWasWritten(t *testing.T) {
	rng := newSeed(t)
	for _, n := range []int{1, runBlockEntries - 1, runBlockEntries, runBlockEntries + 1, 5000} {
		var table Table
		want := map[uint32][]Entry{}
		for i := range n {
			h := rng.Uint32N(uint32(n)/3 + 2)
			if i%4 == 0 {
				h = 1 // fills several blocks
			}
			table.Add(int64(i+7), int64(i+9), []uint32{h})
			want[h] = append(want[h], Entry{Hash: h, Position: uint32(i), Time: uint32(i)})
		}
		entries := slices.Concat(table.Chunks()...)
		data, firstHashes := appendRun(nil, table.Span, sortByHash(entries, make([]Entry, n)))
		s, parsed, ok := parseRunHeader(data[:vfs.BlockSize])
		require.True(t, ok)
		assert.Equal(t, table.Span, s)
		assert.Equal(t, firstHashes, parsed)
		r := &run{Span: s, file: &vfs.NumberedFile{Path: "f"}}
		require.Equal(t, int(r.blocks())*vfs.BlockSize, len(data))
		b := make([]byte, vfs.BlockSize)
		for h := range uint32(n)/3 + 4 {
			var got []Entry
			require.NoError(t, r.find(bytes.NewReader(data), h, b, func(e Entry) bool { got = append(got, e); return true }))
			slices.Reverse(got)
			require.Equal(t, want[h], got, "hash %d", h)
		}
		for range 200 { // any flipped bit is found
			at := rng.IntN(len(data))
			data[at] ^= 1 << rng.IntN(8)
			r := &run{Span: s, file: &vfs.NumberedFile{Path: "f"}}
			_, err := r.loadFirstHashes(bytes.NewReader(data), b)
			for i := range dataBlocks(n) {
				_, bad := r.block(bytes.NewReader(data), i, b)
				err = errors.Join(err, bad)
			}
			require.ErrorIs(t, err, ErrCorrupt, "byte %d", at)
			data, _ = appendRun(data[:0], table.Span, sortByHash(slices.Concat(table.Chunks()...), make([]Entry, n)))
		}
	}
}

func FuzzParseRunHeaderNeverPanics(f *testing.F) {
	data, _ := appendRun(nil, Span{Entries: 2, First: 1, Last: 2}, []Entry{{Hash: 1}, {Hash: 2, Position: 1}})
	f.Add(data[:vfs.BlockSize])
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, firstHashes, ok := parseRunHeader(b); ok && len(firstHashes) != dataBlocks(s.Entries) {
			t.Error("a header with other firstHashes than blocks")
		}
	})
}

func TestInvalidStateIsRefused(t *testing.T) {
	good := func() State {
		run := func(file, at uint32, first int64) RunState {
			return RunState{File: file, At: at, Span: Span{Entries: 400, First: first, Last: first + 9, LastTime: 5}}
		}
		return State{
			Files: []vfs.FileState{{Number: 3, Blocks: 7}, {Number: 4, Blocks: 4}},
			Runs:  []RunState{run(3, 1, 10), run(3, 4, 20), run(4, 1, 30)},
		}
	}
	st, ok := good().from(1)
	require.True(t, ok)
	assert.Equal(t, good(), st)
	st, ok = good().from(35)
	require.True(t, ok)
	assert.Equal(t, good().Runs[2:], st.Runs)
	assert.Equal(t, good().Files[1:], st.Files)
	st, ok = good().from(1000)
	require.True(t, ok)
	assert.Empty(t, st.Runs)
	assert.Equal(t, good().Files[1:], st.Files, "the last one is written to")
	changes := map[string]func(st *State){
		"gap in the files":       func(st *State) { st.Files[1].Number++ },
		"file without its stamp": func(st *State) { st.Files[0].Blocks = 0 },
		"file too short":         func(st *State) { st.Files[0].Blocks = 6 },
		"unknown file":           func(st *State) { st.Runs[1].File = 9 },
		"runs out of order":      func(st *State) { st.Runs[1].Span.First = 19 },
		"run without entries":    func(st *State) { st.Runs[1].Span.Entries = 0 },
		"run too large":          func(st *State) { st.Runs[1].Span.Entries = 1 << 30 },
		"run that ends early":    func(st *State) { st.Runs[1].Span.Last = 19 },
		"run at the stamp":       func(st *State) { st.Runs[0].At = 0 },
		"times out of order":     func(st *State) { st.Runs[0].Span.LastTime = -1 },
	}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		st := good()
		changes[name](&st)
		_, ok := st.from(1)
		assert.False(t, ok, name)
	}
}

// BenchmarkWriteRun sorts and writes full tables.
func BenchmarkWriteRun(b *testing.B) {
	x := benchIndex(b, DefaultTableEntries, 1)
	t := benchTable(DefaultTableEntries, 1)
	for b.Loop() {
		if _, err := x.writeRun(t); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/DefaultTableEntries, "ns/key")
}

func benchTable(entries int, first int64) *Table {
	var t Table
	hash := uint32(first)
	for i := range entries {
		hash = hash*1664525 + 1013904223
		t.Add(first+int64(i), 1000, []uint32{hash >> 1})
	}
	return &t
}

// benchIndex has so many runs of so many entries.
func benchIndex(b *testing.B, entries, runs int) *Index {
	x := &Index{TableEntries: entries}
	x.Dir, x.FS, x.Handles, x.FileBlocks = filepath.Join(b.TempDir(), "index"), vfs.Volatile(), &vfs.Handles{}, DefaultFileBlocks
	b.Cleanup(func() {
		require.NoError(b, x.Close())
		x.Handles.Close()
	})
	for i := range runs {
		x.sealed = append(x.sealed, benchTable(entries, int64(1+i*entries)))
		require.NoError(b, x.Flush(1<<40, func() bool { return false }))
	}
	return x
}

// BenchmarkQueryKeyInRuns looks for a key that is in none of many runs, as many
// as 200 million keys make: one block of each is read.
func BenchmarkQueryKeyInRuns(b *testing.B) {
	for _, runs := range []int{100, 3050} {
		b.Run(fmt.Sprint(runs), func(b *testing.B) {
			var before, after runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&before)
			x := benchIndex(b, 4096, runs) // smaller ones, as many blocks
			x.scratch.Get()
			runtime.GC()
			runtime.GC()
			runtime.ReadMemStats(&after)
			q := Query{Hash: 1 << 30, To: 1 << 40, Below: 1 << 60, LogStart: func() int64 { return 0 }}
			b.ReportAllocs()
			for b.Loop() {
				if err := x.Search(context.Background(), q, func(int64) bool { return true }); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(runs), "ns/run")
			b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/float64(runs), "heap-B/run")
		})
	}
}

func TestEmptyIndexHoldsNoMemory(t *testing.T) {
	x := Index{TableEntries: DefaultTableEntries}
	x.Add(1, 1000, nil)
	x.AddBatch(2, 1000, nil, 1, func(int) int { return 0 })
	assert.Nil(t, x.table.tail)
	x.Add(3, 1000, []uint32{1, 2})
	assert.Equal(t, firstChunk, cap(x.table.tail))
}

func newSeed(t *testing.T) *rand.Rand {
	return rand.New(rand.NewPCG(testenv.Seed(t), 0))
}
