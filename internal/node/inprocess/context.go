package inprocess

import (
	"context"

	"github.com/pocketmq/pocketmq/protocol"
)

type (
	directKey struct{}
	faultsKey struct{}
)

// WithDirectCalls returns the context of a dial whose sends and acknowledgements may skip the socket,
// if the same transport serves its address.
func WithDirectCalls(ctx context.Context) context.Context {
	return context.WithValue(ctx, directKey{}, true)
}

// DirectCalls reports whether ctx is from WithDirectCalls.
func DirectCalls(ctx context.Context) bool { return ctx.Value(directKey{}) != nil }

// Faults reports whether an injected fault may act on some request with a code.
type Faults func(protocol.Code) bool

// WithFaults returns the context in which a cluster starts a service.
func WithFaults(ctx context.Context, f Faults) context.Context {
	return context.WithValue(ctx, faultsKey{}, f)
}

// FaultsOf returns the faults of a service's cluster. Without one, any request may have a fault.
func FaultsOf(ctx context.Context) Faults {
	if f, ok := ctx.Value(faultsKey{}).(Faults); ok {
		return f
	}
	return func(protocol.Code) bool { return true }
}
