package vfs

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An NFS client may hold an unsynced write back, so that the former owner would not see it.
func TestClaimSyncsTheOwnerIDOnce(t *testing.T) {
	var synced []string
	disk := Volatile()
	disk.SyncFile = func(f *os.File) error {
		var id ownerID
		_, err := f.ReadAt(id[:], 0)
		assert.NoError(t, err)
		synced = append(synced, string(id[:]))
		return ErrNoSpace
	}
	lock, err := disk.LockDir(t.TempDir(), LockName)
	require.NoError(t, err)
	require.NoError(t, lock.Claim(), "a full disk must still open")
	require.NoError(t, lock.Claim())
	assert.Equal(t, []string{string(lock.id[:])}, synced)
	require.NoError(t, lock.Unlock())
}
