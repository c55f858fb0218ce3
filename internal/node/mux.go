package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/protocol"
)

// Traits tell a broker's dispatcher when a command may be served. Without any, a
// slave serves it from its own copy, and a master with failover needs its lease.
type Traits uint16

const (
	// MasterOnly marks a write to the log or to state that only the master holds.
	MasterOnly Traits = 1 << iota
	// MasterOnlyAtShutdown is MasterOnly while a broker with failover shuts down.
	// A change accepted as a slave would then never reach the next master.
	MasterOnlyAtShutdown
	// NoLease marks a request about this broker or its connections rather than
	// about the data of its group.
	NoLease
	// Replicated marks a change of metadata, which is logged before the response. With failover,
	// the response also waits for the in-sync replicas.
	Replicated
	// ExportsTables marks a request with whose response a slave replaces its own copy.
	ExportsTables
	// GivesUp marks a Replicated request that can release kept messages. It works on a full disk.
	GivesUp
	// WholeLog marks a query that a master refuses while it waits for records of its slaves.
	WholeLog
	// NeedsSettings and NeedsOffsets mark a request that would take a lost entry of those tables for one that never
	// existed. A master refuses it until a slave has restored them.
	NeedsSettings
	NeedsOffsets
)

// Route is the handler of one command.
type Route struct {
	Access access.Rule
	Traits Traits
	Serve  func(context.Context, *Session, protocol.Request) (any, error)
}

// Mux maps request codes to handlers. It is filled before the server serves and
// is read-only afterwards.
type Mux map[protocol.Code]Route

// Handle registers the handler of the request type that it takes, with the rule that authorizes its callers.
func Handle[Q, R any, P interface {
	*Q
	protocol.RequestOf[R]
}](m Mux, handler func(context.Context, *Session, P) (*R, error), rule access.Rule, traits ...Traits) {
	code := P(new(Q)).Info().Code
	if _, taken := m[code]; taken {
		panic(fmt.Sprintf("two handlers for request code %d", code))
	}
	if rule == nil {
		panic(fmt.Sprintf("no access rule for request code %d", code))
	}
	route := Route{Access: rule, Serve: func(ctx context.Context, s *Session, q protocol.Request) (any, error) {
		typed, ok := q.(P)
		if !ok {
			return notSupported(ctx, s, q)
		}
		resp, err := handler(ctx, s, typed)
		if resp == nil {
			return nil, err // not a nil *R inside an interface
		}
		return resp, err
	}}
	for _, t := range traits {
		route.Traits |= t
	}
	m[code] = route
}

// Route returns the route of a code. That of an unknown code refuses the request.
func (m Mux) Route(code protocol.Code) Route {
	if route, ok := m[code]; ok {
		return route
	}
	return Route{Access: access.Account, Traits: NoLease, Serve: notSupported}
}

func notSupported(_ context.Context, _ *Session, q protocol.Request) (any, error) {
	return nil, protocol.Errorf(protocol.RequestCodeNotSupported, "request code %d (%T) is not supported by this server", q.Info().Code, q)
}

// WireError converts a handler's error to a *protocol.Error with the server's
// name. The context error of a caller that has given up passes unchanged.
func WireError(ctx context.Context, server string, err error) error {
	if err == nil || ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return err
	}
	e := protocol.AsError(err)
	if e.Broker == server {
		return e
	}
	return &protocol.Error{Code: e.Code, Remark: e.Remark, Broker: server}
}
