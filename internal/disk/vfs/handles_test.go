package vfs

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHandlesKeepTheLastUsedFilesOpen(t *testing.T) {
	dir := t.TempDir()
	var h Handles
	path := func(i int) string { return filepath.Join(dir, fmt.Sprint(i)) }
	for i := range MaxHandles + 5 {
		require.NoError(t, os.WriteFile(path(i), []byte{byte(i)}, 0o640))
	}
	first, err := h.Acquire(path(0))
	require.NoError(t, err)
	for i := 1; i < MaxHandles+5; i++ {
		f, err := h.Acquire(path(i))
		require.NoError(t, err)
		h.Release(f)
	}
	assert.Len(t, h.open, MaxHandles)
	b := make([]byte, 1)
	_, err = first.ReadAt(b, 0)
	require.NoError(t, err, "in use, so not closed")
	h.Release(first)
	_, err = first.ReadAt(b, 0)
	require.ErrorIs(t, err, os.ErrClosed, "the last user closes it")

	again, err := h.Acquire(path(MaxHandles))
	require.NoError(t, err)
	h.Close()
	_, err = again.ReadAt(b, 0)
	require.NoError(t, err)
	h.Release(again)
	_, err = again.ReadAt(b, 0)
	require.ErrorIs(t, err, os.ErrClosed)
	_, err = h.Acquire(path(1))
	require.ErrorIs(t, err, ErrClosed)
}
