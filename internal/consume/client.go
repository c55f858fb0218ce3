package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
)

// Client is what the engine needs of a client's connections and routes:
// *client.Client. Safe for concurrent use.
type Client interface {
	// Route returns the topic's route, from the cache or a name server.
	// protocol.ErrNoRoute when the topic has none.
	Route(ctx context.Context, topic string) (*client.Route, error)
	// Refresh asks a name server and tells whether the route changed. Whoever
	// owns the client passes every change on to Engine.RoutesChanged.
	Refresh(ctx context.Context, topic string) (*client.Route, bool, error)
	// Cached returns the cached route, nil without one. It does not block.
	Cached(topic string) *client.Route
	// Watch has the topic's route kept fresh until Unwatch.
	Watch(topic string)
	Unwatch(topic string)
	// AbsentBrokers lists the broker groups that have recently left the topic's route.
	AbsentBrokers(ctx context.Context, topic string) ([]string, error)

	// MasterAddr returns the address of a broker group's master.
	MasterAddr(broker string) (addr string, ok bool)
	// MemberAddr returns the member of a broker group with an id, else its master,
	// else another one; those that could not be dialled lately come last.
	MemberAddr(broker string, want int64) (addr string, id int64, ok bool)
	// Broker returns the connection to addr, dialling if there is none.
	Broker(ctx context.Context, addr string) (protocol.Conn, error)
	// Current reports whether conn is the connection to addr still, and not known
	// to be over. It takes no lock and does not block.
	Current(addr string, conn protocol.Conn) bool
	// Lost gives up a connection that failed.
	Lost(addr string, conn protocol.Conn)

	// HeartbeatAll registers the client's groups with every known broker.
	HeartbeatAll(ctx context.Context) error
	// HeartbeatTo registers them with one broker.
	HeartbeatTo(ctx context.Context, addr string) error
	// Unregister takes the client out of its groups at every broker.
	Unregister(ctx context.Context, producerGroup, consumerGroup string)
}

var _ Client = (*client.Client)(nil)

// Timeouts of one call. Java: 3 s for the member list, 5 s for offsets.
const (
	routeTimeout     = 3 * time.Second
	heartbeatTimeout = 3 * time.Second
	membersTimeout   = 3 * time.Second
	offsetTimeout    = 5 * time.Second
	// pullSlack is added to PullSuspend: Java's 30 s for a pull held 15 s.
	pullSlack = 15 * time.Second
	// leaveTimeout bounds the last commits and the farewell together, so that
	// a silent broker cannot hold up Close, nor a Shutdown without deadline.
	leaveTimeout = 3 * time.Second
	// startLeaveTimeout bounds the farewell of a Start that failed.
	startLeaveTimeout = time.Second
)

// addr returns the master of a broker group, or another member when there is none that
// could be dialled lately. id is 0 for a master.
func (r *run) addr(broker string) (addr string, id int64, ok bool) {
	return r.cfg.client.MemberAddr(broker, protocol.MasterID)
}

// detours are the addresses of the slaves that a series of calls has turned to, by broker
// group: the series waits for a silent master once.
type detours map[string]string

// call runs f on a connection to the broker group: to its master, or, when that cannot be
// reached, to a slave.
func (r *run) call(ctx context.Context, via detours, broker string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	if addr, ok := via[broker]; ok {
		return r.callAt(ctx, broker, addr, timeout, f)
	}
	_, hasMaster := r.cfg.client.MasterAddr(broker)
	err := r.callRouted(ctx, broker, timeout, f)
	if hasMaster && errors.Is(err, protocol.ErrUnreachable) && ctx.Err() == nil {
		if addr, id, ok := r.addr(broker); ok && id != protocol.MasterID {
			via[broker] = addr
			return r.callAt(ctx, broker, addr, timeout, f)
		}
	}
	return err
}

// callRouted is call that takes a slave only when the routes name no master. It is for
// commits: while there is a master, the rest of the group goes by its offsets.
func (r *run) callRouted(ctx context.Context, broker string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	addr, ok := r.cfg.client.MasterAddr(broker)
	if !ok {
		addr, _, ok = r.addr(broker)
	}
	if !ok {
		return fmt.Errorf("broker %q has no address in any route: %w", broker, protocol.ErrUnreachable)
	}
	return r.callAt(ctx, broker, addr, timeout, f)
}

// callMaster is call for what only a master does.
func (r *run) callMaster(ctx context.Context, broker string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	addr, ok := r.cfg.client.MasterAddr(broker)
	if !ok {
		return fmt.Errorf("broker %q has no master in any route: %w", broker, protocol.ErrUnreachable)
	}
	return r.callAt(ctx, broker, addr, timeout, f)
}

// callAt runs f on the connection to addr. One that broke is given up; one whose answer is
// only late is kept, because giving it up would end the client's registrations there.
func (r *run) callAt(ctx context.Context, broker, addr string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := r.cfg.client.Broker(ctx, addr)
	if err != nil {
		return fmt.Errorf("%s at %s: %w", broker, addr, err)
	}
	if err = f(ctx, conn); err == nil || client.IsServerError(err) {
		return err
	}
	if ctx.Err() == nil {
		r.cfg.client.Lost(addr, conn)
	}
	return fmt.Errorf("%s at %s: %w", broker, addr, err)
}

// heartbeat registers the client with one broker group.
func (r *run) heartbeat(ctx context.Context, broker string) error {
	addr, _, ok := r.addr(broker)
	if !ok {
		return fmt.Errorf("broker %q has no address in any route: %w", broker, protocol.ErrUnreachable)
	}
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	if err := r.cfg.client.HeartbeatTo(ctx, addr); err != nil {
		return fmt.Errorf("heartbeat to %s at %s: %w", broker, addr, err)
	}
	return nil
}

// refresh asks for the topic's route again; a change comes back as
// RoutesChanged.
func (r *run) refresh(ctx context.Context, topic string) {
	ctx, cancel := context.WithTimeout(ctx, routeTimeout)
	defer cancel()
	if _, _, err := r.cfg.client.Refresh(ctx, topic); err != nil {
		r.log.Debug("route not refreshed", "topic", topic, "error", err)
	}
}

// sendOnly returns a call that sends q and discards the response.
func sendOnly(q protocol.Request) func(context.Context, protocol.Conn) error {
	return func(ctx context.Context, conn protocol.Conn) error {
		_, err := conn.Handle(ctx, q)
		return err
	}
}
