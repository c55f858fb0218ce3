package testenv

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
)

// Forward forwards a free port of 127.0.0.1 to addr until the test's cleanup, as a container
// engine or a tunnel does. It returns the address of that port.
func Forward(t testing.TB, addr string) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var running sync.WaitGroup
	relay := func(to, from net.Conn) {
		defer context.AfterFunc(ctx, func() { _ = from.Close() })()
		_, _ = io.Copy(to, from) // either end may reset
		_ = to.Close()
	}
	running.Go(func() {
		for {
			outer, err := ln.Accept()
			if err != nil {
				return
			}
			inner, err := net.Dial("tcp", addr)
			if err != nil {
				_ = outer.Close()
				continue
			}
			running.Go(func() { relay(inner, outer) })
			running.Go(func() { relay(outer, inner) })
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = ln.Close()
		running.Wait()
	})
	return ln.Addr().String()
}
