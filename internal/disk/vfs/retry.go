package vfs

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"time"
)

// Windows' errors for a file that another program, such as a virus scanner, has open.
const (
	errorAccessDenied     syscall.Errno = 5
	errorSharingViolation syscall.Errno = 32
	errorLockViolation    syscall.Errno = 33
)

// retryLimit limits the wait for such a program. A lasting denial takes this long to fail.
const retryLimit = 2 * time.Second

// Retry runs op, and repeats it while another program's handle blocks it on Windows.
func Retry(op func() error) error { return FS{}.retry(op) }

// OpenRead is os.Open with retries.
func OpenRead(path string) (*os.File, error) { return FS{}.openFile(path, os.O_RDONLY, 0) }

// ReadFile is os.ReadFile with retries.
func ReadFile(path string) (data []byte, err error) {
	err = Retry(func() error {
		data, err = os.ReadFile(path)
		return err
	})
	return data, err
}

// RemoveAll is os.RemoveAll with retries, for a directory that no server uses.
func RemoveAll(path string) error { return FS{}.Remove(path) }

func (d FS) retry(op func() error) error {
	if runtime.GOOS != "windows" && d.blocker == nil {
		return op()
	}
	start := time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		var err error
		if d.blocker != nil {
			err = d.blocker()
		}
		if err == nil {
			err = op()
		}
		blocked := errors.Is(err, errorAccessDenied) || errors.Is(err, errorSharingViolation) || errors.Is(err, errorLockViolation)
		if !blocked || time.Since(start) >= retryLimit {
			return err
		}
		time.Sleep(pause)
	}
}

// openFile is os.OpenFile with retries.
func (d FS) openFile(path string, flags int, perm os.FileMode) (f *os.File, err error) {
	err = d.retry(func() error {
		f, err = OpenFile(path, flags, perm)
		return err
	})
	return f, err
}
