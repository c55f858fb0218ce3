// Package memnet is the in-memory [protocol.Transport]: members of a cluster
// that live in one process call each other directly, over links that a test
// can cut, drop and delay.
//
// A session forwards every command, in both directions, through
// Handle. A call runs on the caller's goroutine and costs two atomic additions
// and one small allocation over the bare method call while no fault rule
// exists. There are no goroutines, only timers for delayed traffic.
//
//	caller                     link                       server
//	conn.Handle            --> rules as the request leaves --> Conn.Handle
//	                       <-- rules as the reply leaves   <--
//	Dial.Peer              <-- rules as the notice leaves  <-- Session.Peer
//
// # Names and addresses
//
// A node is the set of listeners and callers with one name. A node that listens
// without an address gets its own IPv4 literal, 127.1.x.y, with RocketMQ's port
// (9876, 10911). That is only a label, and the node keeps it when it closes and
// listens again. Callers get such a label as their born host. Live nodes that
// share a name each have their own address, but a rule that names a caller
// applies to all callers of that name.
//
// # Dropped traffic
//
// A rule that drops traffic in one direction also drops closes. While a link is
// dropped, a killed server looks alive to its callers, and a closed client looks
// alive to its server. The close arrives when the link is healed, as with TCP's
// retransmission. A cut instead resets the session, so both sides see it at once.
//
// # Streams
//
// A stream is a pair of 64 KiB buffers under the same rules, so a writer blocks
// on a slow reader. A dropped link loses no stream data, because TCP would
// retransmit it: the sender holds the bytes and any close, which arrive after
// Heal. If only the reverse direction is dropped, bytes arrive unacknowledged, and
// the sender blocks after 64 KiB. A cut resets the stream and loses the bytes in flight.
//
// # Lock order
//
// A stream's buffer, then the Network, then a session.
//
// # What is not modelled
//
// Bandwidth, loss of single packets, and half-open connections after a crash
// of the network itself. A dropped request stays lost after Heal.
package memnet
