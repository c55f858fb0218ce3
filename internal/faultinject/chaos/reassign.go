package chaos

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// awayFor is how long a member stays without its queues, once all members have rebalanced.
	awayFor = 200 * time.Millisecond
	// firstPullDelay is added if an official client takes them over. Java's waits that long.
	firstPullDelay = 500 * time.Millisecond
	// queryPatience limits the wait for the members' rebalance. Java keeps 1 s between two.
	queryPatience = 1500 * time.Millisecond
	// phantoms is the number of made-up members. With no more queues, they get all.
	phantoms = 128
)

// reassignment makes a consumer group rebalance as if one member had left and returned. That
// member is shown made-up members that sort before it, and the others are not shown it.
type reassignment struct {
	from string // the member's client ID

	// Engine.mu guards the rest.
	begun, returned bool
	pending         map[string]bool // members that have not queried since the last notification
}

// reassign starts a reassignment of a reader's queues, and reports whether it has.
func (r *run) reassign(b Broker, s *node.Session, group string, reader Reader) bool {
	// Official orderly consumers keep a lock for another 20 s, and repeat a refused one after 20 s.
	if reader.Member == "" || reader.Orderly && s.Node == "" && !r.spec.named {
		return false
	}
	away := awayFor
	if s.Node == "" && len(b.Members(group)) > 1 {
		away += firstPullDelay
	}
	a := &reassignment{from: reader.Member, pending: make(map[string]bool)}
	r.mu.Lock()
	r.orderly = r.orderly || reader.Orderly
	idle := r.reassigned[group] == nil
	if idle {
		r.reassigned[group] = a
	}
	r.mu.Unlock()
	// notify returns when all members have begun to rebalance.
	notify := func(ctx context.Context, returned bool) {
		r.mu.Lock()
		a.begun, a.returned = true, returned
		r.mu.Unlock()
		members := b.Members(group)
		r.mu.Lock()
		clear(a.pending)
		for id := range members {
			a.pending[id] = true
		}
		r.mu.Unlock()
		for _, peer := range members {
			_, _ = peer.Handle(context.WithoutCancel(ctx), &protocol.NotifyConsumerIDsChangedRequest{Group: group}) // members also rebalance periodically
		}
		for end, waiting := time.Now().Add(queryPatience), true; waiting && time.Now().Before(end) && node.Sleep(ctx, Poll) == nil; {
			r.mu.Lock()
			waiting = len(a.pending) > 0
			r.mu.Unlock()
		}
	}
	return idle && r.spawn(func(ctx context.Context) {
		_ = node.Sleep(ctx, Poll) // or the notification could overtake the message
		notify(ctx, false)
		_ = node.Sleep(ctx, away) // the queues return also when chaos ends
		notify(ctx, true)
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.reassigned, group)
	})
}

// noteQuery notes that a member rebalances. It returns the reassignment that applies, if any.
func (r *run) noteQuery(group, member string) *reassignment {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.reassigned[group]
	if a == nil {
		return nil
	}
	delete(a.pending, member)
	if !a.begun || a.returned {
		return nil
	}
	return a
}

// listMembers returns the members of a consumer group as one of them is to see them.
func (r *run) listMembers(ctx context.Context, b Broker, s *node.Session, q *protocol.GetConsumerListRequest, serve inject.ServeFunc) (any, error) {
	member := b.Reader(q.Group, "", 0, s).Member
	a := r.noteQuery(q.Group, member)
	if a == nil || member == "" {
		return serve(ctx, q)
	}
	resp, err := serve(ctx, &protocol.GetConsumerListRequest{Group: q.Group})
	if err != nil {
		return nil, err
	}
	ids := slices.Clone(resp.(*protocol.GetConsumerListResponse).ClientIDs)
	if member != a.from {
		return &protocol.GetConsumerListResponse{ClientIDs: slices.DeleteFunc(ids, func(id string) bool { return id == a.from })}, nil
	}
	for i := range phantoms {
		ids = append(ids, fmt.Sprintf("0.0.0.0@chaos-%d", i))
	}
	return &protocol.GetConsumerListResponse{ClientIDs: ids}, nil
}
