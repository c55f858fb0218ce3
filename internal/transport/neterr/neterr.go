package neterr

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// Error numbers of Windows.
const (
	errorNetnameDeleted syscall.Errno = 64 // an overlapped operation on a reset connection
	wsaEAddrNotAvail    syscall.Errno = 10049
	wsaEConnAborted     syscall.Errno = 10053 // a write after the peer's close; EPIPE elsewhere
	wsaEConnReset       syscall.Errno = 10054
)

// IsReset reports whether the peer has broken the connection.
func IsReset(err error) bool { return isReset(runtime.GOOS, err) }

// IsForeignAddr reports whether a listen failed because the machine lacks the address.
func IsForeignAddr(err error) bool { return isForeignAddr(runtime.GOOS, err) }

func isReset(goos string, err error) bool {
	return is(err, syscall.ECONNRESET, syscall.EPIPE) || goos == "windows" && is(err, wsaEConnReset, wsaEConnAborted, errorNetnameDeleted)
}

func isForeignAddr(goos string, err error) bool {
	return is(err, syscall.EADDRNOTAVAIL) || goos == "windows" && is(err, wsaEAddrNotAvail)
}

func is(err error, numbers ...syscall.Errno) bool {
	return slices.ContainsFunc(numbers, func(n syscall.Errno) bool { return errors.Is(err, n) })
}

// ErrNoNameServer marks an error for which no name server has responded.
var ErrNoNameServer = errors.New("no name server responded")

// ErrKilled is the cause with which a killed broker breaks off its replication links, without a closing message.
var ErrKilled = errors.New("killed")
