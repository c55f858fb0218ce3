package vfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOperationsWaitForAnotherProgramsHandle(t *testing.T) {
	closed := func(f *os.File, err error) error {
		if err != nil {
			return err
		}
		return f.Close()
	}
	for name, op := range map[string]func(d FS, path string) error{
		"rename":  func(d FS, path string) error { return d.Rename(path, path+"2") },
		"replace": func(d FS, path string) error { return d.Replace(path, path+"2") },
		"link":    func(d FS, path string) error { return d.Link(path, path+"2") },
		"remove":  FS.Remove,
		"unlink":  FS.Unlink,
		"write":   func(d FS, path string) error { return d.WriteFile(path, nil, 0o600) },
		"append":  func(d FS, path string) error { return d.AppendFile(path, nil) },
		"create":  func(d FS, path string) error { return closed(d.Create(path)) },
		"open":    func(d FS, path string) error { return closed(d.Open(path)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "f")
				require.NoError(t, os.WriteFile(path, nil, 0o600))
				try := func(cause error, held time.Duration) (time.Duration, error) {
					d, start := Volatile(), time.Now()
					d.blocker = func() error {
						if time.Since(start) >= held {
							return nil
						}
						return &fs.PathError{Op: name, Path: path, Err: cause}
					}
					err := op(d, path)
					return time.Since(start), err
				}
				took, err := try(errorAccessDenied, time.Hour)
				assert.ErrorIs(t, err, errorAccessDenied)
				assert.InDelta(t, 2, took.Seconds(), 0.1)
				took, err = try(fs.ErrInvalid, time.Hour)
				assert.ErrorIs(t, err, fs.ErrInvalid)
				assert.Zero(t, took)
				took, err = try(errorSharingViolation, time.Second)
				assert.NoError(t, err)
				assert.InDelta(t, 1, took.Seconds(), 0.1)
			})
		})
	}
}
