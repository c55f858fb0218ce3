package commitlog

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func newRand(t *testing.T) *rand.Rand { return rand.New(rand.NewPCG(testenv.Seed(t), 0)) }

// coldRecord is the record that coldLog has at a position.
func coldRecord(position int64) []byte {
	body := fmt.Sprint(position, strings.Repeat("x", 100+int(position-1)%97))
	rec := binary.BigEndian.AppendUint32(nil, uint32(8+len(body)))
	return append(binary.BigEndian.AppendUint32(rec, magicV1), body...)
}

// coldLog returns a log of n records. All but the last few are read from disk.
func coldLog(t *testing.T, n, cacheBytes int64) *Log {
	t.Helper()
	c := &Log{Dir: t.TempDir(), FileSize: 64 << 10, Disk: vfs.Volatile(), Origin: Header{Base: 1}}
	c.Cache.Budget = cacheBytes
	t.Cleanup(func() { assert.NoError(t, c.CloseFiles((*File).CloseUnsynced)) })
	for position := int64(1); position <= n; position++ {
		rec := coldRecord(position)
		require.NoError(t, c.Begin(1))
		c.Add(append(make([]byte, Headroom), rec...), Headroom, len(rec), position, 0)
		require.NoError(t, c.Commit())
	}
	require.NoError(t, c.Sync())
	require.NoError(t, c.CloseFull())
	return c
}

func requireCold(t *testing.T, c *Log, position int64) {
	t.Helper()
	rec, err := c.Record(position)
	require.NoError(t, err)
	require.Equal(t, coldRecord(position), rec)
	require.Equal(t, len(rec), cap(rec))
}

func TestMain(m *testing.M) { testenv.Main(m) }
