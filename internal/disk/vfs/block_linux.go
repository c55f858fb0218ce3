package vfs

import (
	"cmp"
	"syscall"
)

// blockSize returns the unit of the block counts. Bsize is only the best size for a transfer: a
// VirtioFS mount reports 1 MiB there, and counts blocks of 4 KiB.
func blockSize(st *syscall.Statfs_t) int64 { return int64(cmp.Or(st.Frsize, st.Bsize)) }
