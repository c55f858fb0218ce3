package listen

import (
	"context"
	"net"
	"runtime"
	"syscall"
	"time"
)

// probeLimit ends the dial of a local port that neither accepts nor refuses, as behind a firewall.
const probeLimit = 250 * time.Millisecond

// TCP listens on addr, unless another socket accepts its connections.
//
// Only Linux refuses a bind that overlaps a listener. On macOS and Windows, one on 127.0.0.1 takes
// the local clients from one on all addresses, whichever came first.
func TCP(ctx context.Context, addr string) (net.Listener, error) {
	return listenTCP(ctx, runtime.GOOS, new(net.ListenConfig).Listen, addr)
}

type bindFunc func(ctx context.Context, network, addr string) (net.Listener, error)

func listenTCP(ctx context.Context, goos string, bind bindFunc, addr string) (net.Listener, error) {
	if goos != "linux" {
		if at, err := net.ResolveTCPAddr("tcp", addr); err == nil && at.Port != 0 && accepts(ctx, at) { // else bind reports it
			return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: at, Err: syscall.EADDRINUSE}
		}
	}
	return bind(ctx, "tcp", addr)
}

// accepts reports whether a socket of this machine accepts connections to at.
func accepts(ctx context.Context, at *net.TCPAddr) bool {
	hosts := []net.IP{at.IP}
	if at.IP == nil || at.IP.IsUnspecified() { // Go listens on both families then
		hosts = []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}
	}
	for _, ip := range hosts {
		// The local address makes the dial of another machine fail before it sends a packet.
		d := net.Dialer{Timeout: probeLimit, LocalAddr: &net.TCPAddr{IP: ip, Zone: at.Zone}}
		if conn, err := d.DialContext(ctx, "tcp", (&net.TCPAddr{IP: ip, Port: at.Port, Zone: at.Zone}).String()); err == nil {
			_ = conn.Close() // never used
			return true
		}
	}
	return false
}
