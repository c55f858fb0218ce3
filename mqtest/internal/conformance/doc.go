// Package conformance is the test suite for implementations of pocketmq.Transport.
// Users run it through mqtest.TestTransport and mqtest.TestTransportInBubble.
//
// Each case checks one rule, which its name states. The cases for dialling,
// calls, sessions, listeners and streams use stub servers, so that a failure
// points at the transport. The others run whole clusters.
package conformance
