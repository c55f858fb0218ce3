package consumequeue

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func testExtents(t *testing.T) *Extents {
	x := &Extents{Series: ExtentSeries(filepath.Join(t.TempDir(), "consumequeue"), vfs.Durable(), &vfs.Handles{})}
	t.Cleanup(func() {
		assert.NoError(t, x.Close())
		x.Handles.Close()
	})
	return x
}

func block(fill byte) []byte { return bytes.Repeat([]byte{fill}, UnitBytes) }

func TestBlocksAreReadBackBeforeAndAfterTheyAreWritten(t *testing.T) {
	x := testExtents(t)
	for i := range 40 { // two chunks and a half
		n, err := x.add(uint32(i%3), int64(i)*BlockUnits, block(byte(i)))
		require.NoError(t, err)
		assert.Equal(t, uint32(i+1), n, "block 0 is the stamp")
		for j := range i + 1 {
			got, err := x.read(uint32(j+1), uint32(j%3), int64(j)*BlockUnits)
			require.NoError(t, err)
			require.Equal(t, block(byte(j)), got)
		}
	}
	_, err := x.read(5, 2, 4*BlockUnits)
	require.ErrorIs(t, err, vfs.ErrCorrupt, "of another queue")
	_, err = x.read(5, 1, 5*BlockUnits)
	require.ErrorIs(t, err, vfs.ErrCorrupt, "of another offset")
	_, err = x.read(ExtentBlocks*3, 1, 0)
	require.Error(t, err)
}

func TestExtentsContinueInTheNextFileAndReload(t *testing.T) {
	x := testExtents(t)
	x.Next = ExtentBlocks - 5 // as if the first file were nearly full
	type placed struct {
		n    uint32
		fill byte
	}
	var all []placed
	for i := range 12 {
		n, err := x.add(7, int64(i), block(byte(i)))
		require.NoError(t, err)
		require.NotZero(t, n%ExtentBlocks)
		all = append(all, placed{n, byte(i)})
	}
	check := func(x *Extents) {
		for _, p := range all {
			got, err := x.read(p.n, 7, int64(p.fill))
			require.NoError(t, err)
			require.Equal(t, block(p.fill), got)
		}
	}
	check(x)
	states, next, err := x.Flush()
	require.NoError(t, err)
	require.Len(t, states, 2)
	assert.Equal(t, uint32(ExtentBlocks), states[0].Blocks)
	assert.Equal(t, uint32(ExtentBlocks+8), next)
	assert.Nil(t, x.Files[0].File, "full and synced")
	check(x)

	// Loading truncates the blocks that were appended after the checkpoint.
	_, err = x.add(7, 99, block(99))
	require.NoError(t, err)
	_, _, err = x.Flush()
	require.NoError(t, err)
	y := &Extents{Series: ExtentSeries(x.Dir, vfs.Durable(), &vfs.Handles{})}
	defer y.Close()
	defer y.Handles.Close()
	stray := filepath.Join(x.Dir, vfs.NumberedName(2))
	require.NoError(t, os.WriteFile(stray, nil, 0o640))
	ok, err := y.Load(states, next)
	require.NoError(t, err)
	require.True(t, ok)
	assert.NoFileExists(t, stray)
	check(y)
	info, err := os.Stat(y.Files[1].Path)
	require.NoError(t, err)
	assert.Equal(t, int64(8*blockSize), info.Size())
	n, err := y.add(7, 12, block(12))
	require.NoError(t, err)
	assert.Equal(t, next, n)
}

func TestExtentsThatDoNotFitTheCheckpointAreNotLoaded(t *testing.T) {
	x := testExtents(t)
	for i := range 20 {
		_, err := x.add(0, int64(i), block(1))
		require.NoError(t, err)
	}
	states, next, err := x.Flush()
	require.NoError(t, err)
	for name, change := range map[string]func(st *vfs.FileState, next *uint32){
		"stamp":    func(st *vfs.FileState, _ *uint32) { st.Stamp[3]++ },
		"length":   func(st *vfs.FileState, next *uint32) { st.Blocks++; *next++ },
		"next":     func(_ *vfs.FileState, next *uint32) { *next++ },
		"number":   func(st *vfs.FileState, _ *uint32) { st.Number++ },
		"too long": func(st *vfs.FileState, _ *uint32) { st.Blocks = ExtentBlocks + 1 },
		"nothing":  func(st *vfs.FileState, _ *uint32) { st.Blocks = 0 },
	} {
		st, n := states[0], next
		change(&st, &n)
		y := &Extents{Series: ExtentSeries(x.Dir, vfs.Durable(), &vfs.Handles{})}
		ok, err := y.Load([]vfs.FileState{st}, n)
		require.NoError(t, err, name)
		assert.False(t, ok, name)
	}
	require.NoError(t, x.Close())
	y := &Extents{Series: ExtentSeries(x.Dir, vfs.Durable(), &vfs.Handles{})}
	require.NoError(t, y.Clear())
	left, err := filepath.Glob(filepath.Join(x.Dir, "*"))
	require.NoError(t, err)
	assert.Empty(t, left)
}

func TestFailedSyncOfExtentsStaysAFailure(t *testing.T) {
	x := testExtents(t)
	var fail atomic.Pointer[error]
	x.FS = vfs.FS{SyncDir: func(string) error { return nil }, SyncFile: func(*os.File) error {
		if err := fail.Load(); err != nil {
			return *err
		}
		return nil
	}}
	_, err := x.add(0, 0, block(1))
	require.NoError(t, err)
	cause := errors.New("no medium found")
	fail.Store(&cause)
	_, _, err = x.Flush()
	require.ErrorIs(t, err, cause)
	fail.Store(nil)
	_, _, err = x.Flush()
	require.ErrorIs(t, err, cause, "the kernel may have dropped the block")
}

func TestFailedWriteOfExtentsIsRetried(t *testing.T) {
	x := testExtents(t)
	require.NoError(t, os.WriteFile(x.Dir, nil, 0o640)) // a file where the directory should be
	x.Next = ExtentBlocks - 8
	failed := 0
	for i := range 20 {
		n, err := x.add(0, int64(i), block(byte(i)))
		if err != nil {
			failed++
		}
		got, err := x.read(n, 0, int64(i))
		require.NoError(t, err, "it can be read all the same")
		require.Equal(t, block(byte(i)), got)
	}
	require.Positive(t, failed)
	require.NoError(t, os.Remove(x.Dir))
	_, err := x.add(0, 20, block(20))
	require.NoError(t, err)
	for i := range 21 {
		n := uint32(ExtentBlocks - 8 + i)
		if n >= ExtentBlocks {
			n++
		}
		got, err := x.read(n, 0, int64(i))
		require.NoError(t, err)
		require.Equal(t, block(byte(i)), got)
	}
}

func TestMain(m *testing.M) { testenv.Main(m) }
