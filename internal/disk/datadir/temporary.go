package datadir

import "context"

type temporaryKey struct{}

// WithTemporary marks the calls of a program that made its cluster's directory and deletes it on
// exit. They may reset the cluster.
func WithTemporary(ctx context.Context) context.Context {
	return context.WithValue(ctx, temporaryKey{}, true)
}

// IsTemporary reports whether ctx derives from WithTemporary.
func IsTemporary(ctx context.Context) bool { return ctx.Value(temporaryKey{}) != nil }
