package vfs

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	want := Space{Total: 1000 << 12, Used: 600 << 12, Free: 300 << 12}
	virtioFS := syscall.Statfs_t{Bsize: 1 << 20, Frsize: 1 << 12, Blocks: 1000, Bfree: 400, Bavail: 300}
	assert.Equal(t, want, spaceOf(&virtioFS))
	noFragments := syscall.Statfs_t{Bsize: 1 << 12, Blocks: 1000, Bfree: 400, Bavail: 300}
	assert.Equal(t, want, spaceOf(&noFragments))
}
