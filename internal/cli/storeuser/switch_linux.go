package storeuser

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

const launcher = "/usr/local/libexec/as-rocketmq"

// The modes of access(2).
const (
	mayExecute = 1
	mayWrite   = 2
)

// Switch replaces the process with one of Apache's user, if dir needs that user. Otherwise, and
// outside the image, it returns nil.
func Switch(dir string) error {
	hasLauncher := syscall.Access(launcher, mayExecute) == nil
	switched := os.Geteuid() == Apache
	if !hasLauncher || switched || dir == "" || !needsApache(dir) {
		return nil
	}
	err := syscall.Exec(launcher, os.Args, os.Environ())
	return fmt.Errorf("switch to the owner of %s: %w: run the container as user %d", dir, err, Apache)
}

// needsApache reports whether Apache's user owns dir, and this user cannot write it. For a missing
// directory its parent counts.
func needsApache(dir string) bool {
	var stat syscall.Stat_t
	err := syscall.Stat(dir, &stat)
	if err != nil {
		parent := filepath.Dir(dir)
		return parent != dir && needsApache(parent)
	}
	denied := errors.Is(syscall.Access(dir, mayWrite), fs.ErrPermission)
	return denied && stat.Uid == Apache
}
