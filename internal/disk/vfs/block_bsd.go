//go:build darwin || dragonfly || freebsd

package vfs

import "syscall"

// blockSize returns the unit of the block counts.
func blockSize(st *syscall.Statfs_t) int64 { return int64(st.Bsize) }
