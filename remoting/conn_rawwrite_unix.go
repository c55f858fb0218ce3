//go:build unix

package remoting

import (
	"cmp"
	"errors"
	"net"
	"syscall"
)

// direct writes as much to a connection as the OS accepts without blocking. It is not safe for
// concurrent use.
type direct struct {
	raw syscall.RawConn
	try func(fd uintptr) bool // allocated once
	b   []byte
	n   int
	err error
}

// directOf returns nil for a connection that does not support non-blocking writes.
func directOf(conn net.Conn) nonblocking {
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return nil
	}
	d := &direct{raw: raw}
	d.try = func(fd uintptr) bool {
		d.n, d.err = syscall.Write(int(fd), d.b)
		return true // otherwise raw would wait until the socket is writable
	}
	return d
}

func (d *direct) write(b []byte) (int, error) {
	d.b = b
	d.n = 0
	d.err = nil
	err := d.raw.Write(d.try)
	d.b = nil
	err = cmp.Or(err, d.err)
	if errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR) {
		err = nil
	}
	return max(d.n, 0), err
}
