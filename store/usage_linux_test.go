package store

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// Like ramfs and a tmpfs without a limit, procfs reports 0 blocks.
func TestFreeSpaceIsUnknownOnAFileSystemWithoutASize(t *testing.T) {
	_, err := freeBytes("/proc")
	assert.ErrorContains(t, err, "reports no size")
}
