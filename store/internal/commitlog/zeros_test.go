package commitlog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

func TestWithoutStableIDsALogHasNoZerosAndFindsACopyByItsSize(t *testing.T) {
	c := &Log{Dir: t.TempDir(), FileSize: 4 << 20, Disk: vfs.Volatile()}
	path := filepath.Join(c.Dir, SegmentName)
	const size = 64 << 10
	require.NoError(t, os.WriteFile(path, make([]byte, size), 0o640))
	rw, err := os.OpenFile(path, os.O_RDWR, 0)
	require.NoError(t, err)
	defer rw.Close()
	f := &File{Path: path, rw: rw}
	f.size.Store(size)
	c.addFile(f)

	c.WriteZerosAhead()
	info, err := rw.Stat()
	require.NoError(t, err)
	assert.EqualValues(t, size, info.Size())
	assert.False(t, f.hasMoved())

	f.Path += ".copy"
	assert.True(t, f.hasMoved(), "it is missing")
	require.NoError(t, os.WriteFile(f.Path, make([]byte, size-1), 0o640))
	assert.True(t, f.hasMoved(), "it lacks the last write")
	require.NoError(t, os.Truncate(f.Path, size))
	assert.False(t, f.hasMoved(), "only its inode number differs")
}
