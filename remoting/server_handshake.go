package remoting

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// handshakeLimit is how long a PROXY preamble, and then a TLS handshake, may
// take once it has begun. Java: SslHandler's handshakeTimeout.
const handshakeLimit = 10 * time.Second

// helloByte is the first byte of a TLS hello. A frame begins with a 0.
const helloByte = 0x16

// errPlain refuses a plaintext connection when TLS is enforced.
var errPlain = errors.New("plaintext connection refused: the server enforces TLS")

// http2Preface begins a plaintext gRPC connection.
const http2Preface = "PRI * HTTP/2"

var errGRPC = errors.New("the client speaks gRPC")

// refuseGRPC makes a TLS server fail with errGRPC if the client offers HTTP/2 but not
// HTTP/1.1, as gRPC clients do.
func refuseGRPC(cfg *tls.Config) {
	next := cfg.GetConfigForClient
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		switch {
		case slices.Contains(hello.SupportedProtos, "h2") && !slices.Contains(hello.SupportedProtos, "http/1.1") && !slices.Contains(cfg.NextProtos, "h2"):
			return nil, errGRPC
		case next == nil:
			return nil, nil
		}
		return next(hello)
	}
}

// handshake reads the PROXY preamble and runs the TLS handshake, where enabled. It
// returns the preamble's source address, if any. It runs on the reader goroutine
// before anything is written.
func (s *security) handshake(l *link) (from netip.AddrPort, err error) {
	first, err := l.in.Peek(1)
	if err != nil {
		return from, err
	}
	if ahead, _ := l.in.Peek(l.in.Buffered()); bytes.HasPrefix(ahead, []byte(http2Preface)) { // peeking at buffered bytes cannot fail
		return from, errGRPC
	}
	if s.proxy && (first[0] == proxyText[0] || first[0] == proxyBinary[0]) {
		if err := l.within(handshakeLimit, func() error {
			from, err = readProxy(l.in)
			return err
		}); err != nil {
			return from, err
		}
		if first, err = l.in.Peek(1); err != nil {
			return from, err
		}
	}
	switch hello := first[0] == helloByte; {
	case hello && s.mode != TLSDisabled:
		return from, s.startTLS(l)
	case !hello && s.mode == TLSEnforcing:
		return from, errPlain
	}
	return from, nil // a refused hello then fails as a malformed frame
}

// startTLS switches l to TLS.
func (s *security) startTLS(l *link) error {
	ahead, err := l.in.Peek(l.in.Buffered())
	if err != nil {
		return err
	}
	secured := tls.Server(&begun{l.conn, bytes.NewReader(bytes.Clone(ahead))}, s.server)
	if err := l.within(handshakeLimit, secured.Handshake); err != nil {
		return err
	}
	l.use(secured)
	return nil
}

// begun is a connection that first replays the bytes read ahead.
type begun struct {
	net.Conn
	ahead *bytes.Reader
}

func (c *begun) Read(b []byte) (int, error) {
	if c.ahead.Len() > 0 {
		return c.ahead.Read(b)
	}
	return c.Conn.Read(b)
}

// Beginnings of a PROXY preamble. https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt
const (
	proxyText   = "PROXY "
	proxyBinary = "\r\n\r\n\x00\r\nQUIT\n"
)

// maxProxyText is the maximum size of a text preamble in bytes, including its line ending.
const maxProxyText = 107

// errProxy reports a malformed preamble.
var errProxy = errors.New("bad PROXY preamble")

// readProxy consumes a PROXY preamble from r, if there is one, and returns its source address. The
// address is invalid if there is no preamble or it has no source, as in a health check.
func readProxy(r *bufio.Reader) (from netip.AddrPort, err error) {
	first, err := r.Peek(1)
	if err != nil {
		return from, err
	}
	switch first[0] {
	case proxyText[0]:
		return readProxyText(r)
	case proxyBinary[0]:
		return readProxyBinary(r)
	}
	return from, nil
}

// readProxyText reads "PROXY TCP4 source destination port port\r\n".
func readProxyText(r *bufio.Reader) (from netip.AddrPort, err error) {
	var line []byte
	for len(line) < maxProxyText && !bytes.HasSuffix(line, []byte("\r\n")) {
		b, err := r.ReadByte()
		if err != nil {
			return from, err
		}
		if line = append(line, b); !strings.HasPrefix(proxyText, string(line[:min(len(line), len(proxyText))])) {
			return from, errProxy
		}
	}
	text, ended := strings.CutSuffix(string(line), "\r\n")
	parts := strings.Split(text, " ")
	if !ended || len(parts) < 2 {
		return from, errProxy
	}
	if parts[1] == "UNKNOWN" {
		return from, nil
	}
	if len(parts) != 6 || parts[1] != "TCP4" && parts[1] != "TCP6" {
		return from, errProxy
	}
	source, err := netip.ParseAddr(parts[2])
	if err != nil || source.Is4() != (parts[1] == "TCP4") {
		return from, errProxy
	}
	port, err := strconv.ParseUint(parts[4], 10, 16)
	if err != nil {
		return from, errProxy
	}
	return netip.AddrPortFrom(source.Unmap().WithZone(""), uint16(port)), nil
}

// readProxyBinary reads the signature, version and command, family, a length
// and as many bytes, of which the addresses come first.
func readProxyBinary(r *bufio.Reader) (from netip.AddrPort, err error) {
	for i := range len(proxyBinary) {
		b, err := r.ReadByte()
		if err != nil {
			return from, err
		}
		if b != proxyBinary[i] {
			return from, errProxy
		}
	}
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return from, err
	}
	const version, local, proxied = 0x20, 0x00, 0x01
	left := int(binary.BigEndian.Uint16(head[2:]))
	if head[0] != version|local && head[0] != version|proxied {
		return from, fmt.Errorf("%w: version and command %#x", errProxy, head[0])
	}
	const tcp4, tcp6 = 0x11, 0x21
	size := map[byte]int{tcp4: 4, tcp6: 16}[head[1]]
	if head[0] == version|local {
		size = 0
	}
	if size > 0 {
		addrs := make([]byte, 2*size+4) // source, destination, and their ports
		if left < len(addrs) {
			return from, fmt.Errorf("%w: %d bytes of addresses", errProxy, left)
		}
		if _, err := io.ReadFull(r, addrs); err != nil {
			return from, err
		}
		left -= len(addrs)
		source, _ := netip.AddrFromSlice(addrs[:size]) // the sizes are right
		from = netip.AddrPortFrom(source.Unmap(), binary.BigEndian.Uint16(addrs[2*size:]))
	}
	_, err = r.Discard(left)
	return from, err
}
