package lastrun

import "context"

type lastingKey struct{}

// WithLasting returns the context of a pop whose invisible time outlasts the run. Only the in-memory
// transport passes it on. Over any other, all invisible times do.
func WithLasting(ctx context.Context) context.Context {
	return context.WithValue(ctx, lastingKey{}, true)
}

// Lasting reports whether ctx is from WithLasting.
func Lasting(ctx context.Context) bool { return ctx.Value(lastingKey{}) != nil }
