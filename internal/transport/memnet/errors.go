package memnet

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// errDead reports that the caller's side of a session is closed. It never leaves the package.
var errDead = errors.New("session over")

// notTCP explains an address that the network does not know.
const notTCP = "the transport is in memory and reaches only servers started on the same InMemory(): for a TCP address use pocketmq.TCP"

// errRefused reports a refused dial.
func errRefused(server *end) error {
	if server.node == nil {
		return protocol.Tagged(fmt.Sprintf("%v: connection refused; %s", server, notTCP), protocol.ErrUnreachable)
	}
	return protocol.Tagged(fmt.Sprintf("%v: connection refused", server), protocol.ErrUnreachable)
}

// errOther reports a dial to a server of another kind.
func errOther(server *end, l *listener) error {
	return protocol.Tagged(fmt.Sprintf("%v: a %s listens there", server, l.kind), protocol.ErrUnreachable)
}

// errOtherBroker reports a dial to a broker of another cluster or broker group.
func errOtherBroker(addr string, l *listener) error {
	return protocol.Tagged(fmt.Sprintf("%s: %s of cluster %s listens there", addr, l.group(), l.cluster), protocol.ErrUnreachable)
}

// errDialEnded reports a dial whose ctx ended before it connected.
func errDialEnded(server *end, waited time.Duration, cause error) error {
	return protocol.Tagged(fmt.Sprintf("%v: no connection within %v: %v", server, waited.Round(time.Millisecond), cause),
		protocol.ErrUnreachable, cause)
}

// errLost reports a call whose session closed while it was in flight.
func errLost(server *end) error {
	return protocol.Tagged(fmt.Sprintf("connection to %v lost", server), protocol.ErrUnknownOutcome)
}

// errGone reports a call on a session that was already closed. Nothing was sent.
func errGone(server *end) error {
	return protocol.Tagged(fmt.Sprintf("connection to %v is closed; dial again", server), protocol.ErrUnreachable)
}

// errNotSent reports a call whose ctx had already ended. Nothing was sent.
func errNotSent(server *end, cause error) error {
	return protocol.Tagged(fmt.Sprintf("request to %v not sent: %v", server, cause), protocol.ErrUnreachable, cause)
}

// errNoResponse reports a call whose ctx ended while it waited. since is zero if the start of the
// wait was not recorded.
func errNoResponse(server *end, since time.Time, cause error) error {
	text := fmt.Sprintf("no response from %v: %v", server, cause)
	if !since.IsZero() {
		text = fmt.Sprintf("no response from %v within %v: %v", server, time.Since(since).Round(time.Millisecond), cause)
	}
	return protocol.Tagged(text, protocol.ErrUnknownOutcome, cause)
}

// errAddress reports an invalid socket address.
func errAddress(what, addr string) error {
	return fmt.Errorf("%w: %s %q: want an IP literal with a port, such as 127.0.0.1:10911", protocol.ErrInvalidConfig, what, addr)
}

func isContextError(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
