package inprocess

import (
	"context"
)

type directKey struct{}

// WithDirectCalls returns the context of a dial whose sends and acknowledgements may skip the socket,
// if the same transport serves its address.
func WithDirectCalls(ctx context.Context) context.Context {
	return context.WithValue(ctx, directKey{}, true)
}

// DirectCalls reports whether ctx is from WithDirectCalls.
func DirectCalls(ctx context.Context) bool { return ctx.Value(directKey{}) != nil }
