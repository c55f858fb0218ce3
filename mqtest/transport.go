package mqtest

import (
	"testing"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest/internal/conformance"
)

// TestTransport is the conformance suite of transports: whoever writes a
// pocketmq.Transport runs it, and learns whether clusters work over it as they
// do in memory and over TCP, with the same results and the same errors.
//
//	func TestMyTransport(t *testing.T) {
//		mqtest.TestTransport(t, func(t *testing.T) pocketmq.Transport { return mine.New() })
//	}
//
// make is called once for each case, with the case's t; what the transport holds
// is given back by t.Cleanup. Cases run one after the other, in real time, each
// as a subtest whose name states the rule that it tests: half of them talk to
// servers of the suite, which shows what a transport does wrong, the others to
// whole clusters. The suite waits for events, never for a time to pass, so that it
// takes seconds. It needs a transport within one process, whose addresses are IP
// literals with ports; 127.0.0.1 has to be one that can be listened on.
//
// The suite uses only the commands that have a method in protocol.BrokerConn,
// NameServerConn or Peer, so a transport passes without a Handle method.
func TestTransport(t *testing.T, make func(t *testing.T) pocketmq.Transport) {
	conformance.Test(t, conformance.Env{Run: Run, Fast: Fast}, make)
}

// TestTransportInBubble is TestTransport with each case in a testing/synctest
// bubble of its own: with RocketMQ's timings, in virtual time. It is for
// transports of which everything that waits is durably blocked, as it is in
// memory and on a net.Pipe, but not on a socket. make is called in the bubble.
func TestTransportInBubble(t *testing.T, make func(t *testing.T) pocketmq.Transport) {
	conformance.Test(t, conformance.Env{Run: Run, Fast: Fast, InBubble: true}, make)
}
