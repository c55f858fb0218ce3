package neterr

import (
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
)

func fromSocket(n syscall.Errno) error {
	return &net.OpError{Op: "read", Err: os.NewSyscallError("read", n)}
}

func TestWindowsErrorNumbersCountOnlyOnWindows(t *testing.T) {
	for _, goos := range []string{"linux", "windows"} {
		assert.True(t, isReset(goos, fromSocket(syscall.ECONNRESET)), "the in-memory transport returns it everywhere")
		assert.True(t, isReset(goos, fromSocket(syscall.EPIPE)))
		assert.False(t, isReset(goos, io.EOF))
		for _, n := range []syscall.Errno{64, 10053, 10054} {
			assert.Equal(t, goos == "windows", isReset(goos, fromSocket(n)), "%d on %s", n, goos)
		}
		assert.True(t, isForeignAddr(goos, fromSocket(syscall.EADDRNOTAVAIL)))
		assert.Equal(t, goos == "windows", isForeignAddr(goos, fromSocket(10049)))
	}
}
