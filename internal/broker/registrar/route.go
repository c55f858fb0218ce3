package registrar

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// Route returns a topic's route from the first name server that has it.
func (r *Registrar) Route(ctx context.Context, topic string) (route protocol.TopicRoute, _ error) {
	if err := r.turn.LockContext(ctx); err != nil {
		return route, err
	}
	defer r.turn.Unlock()
	errs := []error{fmt.Errorf("topic %s: %w", topic, protocol.ErrNoRoute)}
	for l := range slices.Chunk(r.links, 1) {
		// Not ctx: a client's short deadline must not count against the name server.
		err := r.callAll(r.env.Tasks.Context(), l, Timeout, func(ctx context.Context, l *link) error {
			resp, err := protocol.Call(ctx, l.conn, &protocol.GetRouteRequest{Topic: topic})
			if err == nil {
				route = resp.Route
			}
			return err
		})
		if err == nil {
			return route, nil
		}
		errs = append(errs, err)
	}
	return route, errors.Join(errs...)
}
