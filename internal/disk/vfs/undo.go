package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Undo returns a function that removes path if it does not exist now, and otherwise the entries that are
// added to it meanwhile.
func Undo(path string) func() error {
	if IsMissing(path) {
		return func() error { return RemoveAll(path) }
	}
	before, err := os.ReadDir(path)
	if err != nil {
		return func() error { return nil } // a file, or unreadable: nothing is known to be new
	}
	return func() error {
		after, err := os.ReadDir(path)
		for _, e := range after {
			if !slices.ContainsFunc(before, func(old fs.DirEntry) bool { return old.Name() == e.Name() }) {
				err = errors.Join(err, RemoveAll(filepath.Join(path, e.Name())))
			}
		}
		return err
	}
}
