package mqtest

import (
	"testing"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest/internal/conformance"
)

// TestTransport runs the conformance suite for a custom [pocketmq.Transport]. It checks
// that clusters give the same results and errors over that transport as in memory and over
// TCP.
//
//	func TestMyTransport(t *testing.T) {
//		mqtest.TestTransport(t, func(t *testing.T) pocketmq.Transport { return mine.New() })
//	}
//
// make is called once per case with that case's t, and should release resources with
// t.Cleanup. The cases run sequentially in real time, as subtests whose names state the
// rule that they check. About half use stub servers, which isolates faults in the
// transport. The rest run whole clusters. The suite waits for events rather than for fixed
// times, so it takes seconds.
//
// The transport must work within one process, use IP literals with ports as addresses, and
// be able to listen on 127.0.0.1. It needs no Handle method: the suite uses only the
// commands that have a method in protocol.BrokerConn, NameServerConn or Peer.
func TestTransport(t *testing.T, make func(t *testing.T) pocketmq.Transport) {
	conformance.Test(t, conformance.Env{Run: Run, Fast: Fast}, make)
}

// TestTransportInBubble is like [TestTransport], but runs each case in its own
// testing/synctest bubble, in virtual time and with RocketMQ's timings. make is called
// inside the bubble. Every wait in the transport must be durably blocking, as channels and
// net.Pipe are and sockets are not.
func TestTransportInBubble(t *testing.T, make func(t *testing.T) pocketmq.Transport) {
	conformance.Test(t, conformance.Env{Run: Run, Fast: Fast, InBubble: true}, make)
}
