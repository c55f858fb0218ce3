package remoting

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/pocketmq/pocketmq/internal/transport/neterr"
	"github.com/pocketmq/pocketmq/protocol"
)

// As in every transport, a call without a response fails with ErrUnreachable if nothing was sent,
// and with ErrUnknownOutcome otherwise.

// errRefused reports a refused dial.
func errRefused(addr string, cause error) error {
	return protocol.Tagged(fmt.Sprintf("%s: no connection: %v", addr, cause), protocol.ErrUnreachable, cause)
}

// errDialEnded reports a dial whose ctx ended before it connected.
func errDialEnded(addr string, waited time.Duration, cause error) error {
	return protocol.Tagged(fmt.Sprintf("%s: no connection within %v: %v", addr, waited.Round(time.Millisecond), cause), protocol.ErrUnreachable, cause)
}

// errLost reports a call whose connection closed while it was in flight. why is the result of
// whyEnded.
func errLost(addr, why string) error {
	return protocol.Tagged(fmt.Sprintf("connection to %s lost%s", addr, why), protocol.ErrUnknownOutcome)
}

// whyEnded describes why a connection closed and how to fix it, or returns "". hint is the likely
// cause if the peer gave none.
func whyEnded(cause error, hint string) string {
	switch {
	case isAlert(cause):
		return fmt.Sprintf(": %v; %s", cause, remedy(cause))
	case errors.Is(cause, ErrBadFrame), errors.As(cause, new(otherBrokerError)):
		return fmt.Sprintf(": %v", cause)
	case hint != "":
		return " before its first response; " + hint
	}
	return ""
}

// isAlert reports whether the peer sent a TLS alert.
func isAlert(err error) bool {
	var alert tls.AlertError
	var remote *net.OpError
	return errors.As(err, &alert) || errors.As(err, &remote) && remote.Op == "remote error"
}

// isReset reports whether the peer reset the connection.
func isReset(err error) bool {
	return neterr.IsReset(err) || errors.Is(err, io.ErrClosedPipe)
}

// errGone reports a call on a connection that was already closed. why is the result of whyEnded.
func errGone(addr, why string) error {
	return protocol.Tagged(fmt.Sprintf("connection to %s is closed%s; dial again", addr, why), protocol.ErrUnreachable)
}

// errTooLarge reports a request that exceeds the frame limit. It has the code that a server would
// refuse it with, because a retry cannot succeed on any server.
func errTooLarge(addr string, cause error) error {
	return protocol.Errorf(protocol.MessageIllegal, "%s request to %s not sent: %v", protocol.RemarkBodyTooBig, addr, cause)
}

// errNotSent reports a request that was not sent because ctx ended.
func errNotSent(addr string, cause error) error {
	return protocol.Tagged(fmt.Sprintf("request to %s not sent: %v", addr, cause), protocol.ErrUnreachable, cause)
}

// errNoResponse reports a call whose ctx ended while it waited.
func errNoResponse(addr string, waited time.Duration, cause error) error {
	return protocol.Tagged(fmt.Sprintf("no response from %s within %v: %v", addr, waited.Round(time.Millisecond), cause), protocol.ErrUnknownOutcome, cause)
}

// errUnreadable reports a malformed response.
func errUnreadable(addr, command string, cause error) error {
	return protocol.Tagged(fmt.Sprintf("%s: malformed response to %s: %v", addr, command, cause), protocol.ErrUnknownOutcome, cause)
}

// pastDeadline returns ctx's error, even if the deadline has passed but its timer has not fired yet.
func pastDeadline(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if at, ok := ctx.Deadline(); ok && !time.Now().Before(at) {
		return context.DeadlineExceeded
	}
	return nil
}
