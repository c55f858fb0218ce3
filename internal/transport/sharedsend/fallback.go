package sharedsend

import (
	"context"
	"errors"

	"github.com/pocketmq/pocketmq/protocol"
)

// Is reports whether several sends share q.
func Is(q protocol.Request) bool {
	send, ok := q.(*protocol.SendMessageRequest)
	return ok && send.Shared
}

// ForFault returns the refusal of a shared request that an injected fault would act on.
func ForFault() error {
	return protocol.Errorf(protocol.RequestCodeNotSupported, "an injected fault acts on single sends: send each message of the batch alone")
}

// Refused reports whether err may be due to one message of a batch, or to its size.
func Refused(err error) bool {
	return errors.Is(err, protocol.ErrIllegalMessage) || errors.Is(err, protocol.ErrMessageTooLarge) || errors.Is(err, protocol.ErrNotSupported)
}

type repeatedKey struct{}

// Repeat returns the context for a send whose shared request was refused.
func Repeat(ctx context.Context) context.Context { return context.WithValue(ctx, repeatedKey{}, true) }

// Repeated reports whether q is such a send, and not a request that its handler makes.
func Repeated(ctx context.Context, q protocol.Request) bool {
	return q.Info().Code == protocol.CodeSendMessage && ctx.Value(repeatedKey{}) != nil
}
