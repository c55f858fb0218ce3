//go:build !linux

package vfs

import (
	"errors"
	"os"
)

func syncFile(f *os.File) error { return f.Sync() }

// HasStableIDs is false, because only Linux supports [Identify].
func HasStableIDs(string) bool { return false }

// Identify returns [errors.ErrUnsupported].
func Identify(string) (FileID, error) { return FileID{}, errors.ErrUnsupported }
