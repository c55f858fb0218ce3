package apache

import (
	"context"

	"github.com/pocketmq/pocketmq/protocol"
)

type missingKey struct{}

// WithMissingField returns the context of a request without a field that RocketMQ requires. The
// decoded request cannot show that, because it has the field's default.
func WithMissingField(ctx context.Context, field string) context.Context {
	return context.WithValue(ctx, missingKey{}, field)
}

// CheckFields applies Policy.MissingFields to the request of ctx. of is "topic" or "group".
func (w *Warnings) CheckFields(ctx context.Context, p *Policy, of, subject string) error {
	if field, missing := ctx.Value(missingKey{}).(string); missing && !w.Use(p.MissingFields, missingField(of, field), subject) {
		return protocol.Errorf(protocol.SystemError, "the field %s is missing or empty: send it", field)
	}
	return nil
}
