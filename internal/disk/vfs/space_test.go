package vfs

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRatioLeavesOutReservedBlocks(t *testing.T) {
	assert.InDelta(t, 0.25, Space{Total: 1000, Used: 100, Free: 300}.Ratio(), 1e-9)
	assert.InDelta(t, -1, Space{}.Ratio(), 0)
}
