package consume

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/concurrency/deadline"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Client is the part of *client.Client that a run uses. It is safe for concurrent use.
type Client interface {
	// Route returns the topic's route, from the cache or a name server.
	// protocol.ErrNoRoute when the topic has none.
	Route(ctx context.Context, topic string) (*client.Route, error)
	// Refresh queries a name server and reports whether the route changed. The client passes every
	// change to Consumer.routesChanged.
	Refresh(ctx context.Context, topic string) (*client.Route, bool, error)
	// Cached returns the cached route, nil without one. It does not block.
	Cached(topic string) *client.Route
	// Watch keeps the topic's route fresh until Unwatch.
	Watch(topic string)
	Unwatch(topic string)
	// AbsentBrokers lists the broker groups that have recently left the topic's route.
	AbsentBrokers(ctx context.Context, topic string) ([]string, error)

	// MasterAddr returns the address of a broker group's master.
	MasterAddr(broker string) (addr string, ok bool)
	// MemberAddr returns the replica with the wanted ID, else the master, else another replica.
	// Replicas whose last dial failed come last.
	MemberAddr(broker string, want int64) (addr string, id int64, ok bool)
	// Broker returns the connection to addr, dialling if there is none.
	Broker(ctx context.Context, addr string) (protocol.Conn, error)
	// Current reports whether conn is still the open connection to addr. It takes no lock and does
	// not block.
	Current(addr string, conn protocol.Conn) bool
	// Lost closes a connection that failed.
	Lost(addr string, conn protocol.Conn)

	// HeartbeatAll registers the client's groups with every known broker.
	HeartbeatAll(ctx context.Context) error
	// HeartbeatTo registers them with one broker.
	HeartbeatTo(ctx context.Context, addr string) error
	// RecordSubscription has a master record that a consumer group reads a topic.
	RecordSubscription(ctx context.Context, group, topic string, deferred bool) error
	// Unregister removes the client from its groups at every broker.
	Unregister(ctx context.Context, producerGroup, consumerGroup string)
}

var _ Client = (*client.Client)(nil)

// Timeouts of one call. Java: 3 s for the member list, 5 s for offsets.
const (
	routeTimeout     = 3 * time.Second
	heartbeatTimeout = 3 * time.Second
	membersTimeout   = 3 * time.Second
	offsetTimeout    = 5 * time.Second
	// pullSlack is added to PullSuspend. Java allows 30 s for a long poll of 15 s.
	pullSlack = 15 * time.Second
	// leaveTimeout limits the last commits and the unregistration together, so that an
	// unresponsive broker cannot block Close, or a Shutdown without a deadline.
	leaveTimeout = 3 * time.Second
	// startLeaveTimeout limits the unregistration after a failed Start.
	startLeaveTimeout = time.Second
)

// brokerCalls sends a consumer's requests to the right replica of a broker group. It has no state
// of its own and is safe for concurrent use.
type brokerCalls struct {
	cfg *Config
	log *slog.Logger
}

// addr returns the master of a broker group, or a slave if there is no master or its last dial
// failed.
func (bc *brokerCalls) addr(broker string) (addr string, id int64, ok bool) {
	return bc.cfg.client.MemberAddr(broker, protocol.MasterID)
}

// detours holds, by broker group, the slave that a series of calls has switched to. The series
// thus waits only once for an unresponsive master.
type detours map[string]string

// call runs f on a connection to the master of a broker group, or to a slave if the master is
// unreachable.
func (bc *brokerCalls) call(ctx context.Context, via detours, broker string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	if addr, ok := via[broker]; ok {
		return bc.callAt(ctx, broker, addr, timeout, f)
	}
	_, hasMaster := bc.cfg.client.MasterAddr(broker)
	err := bc.callRouted(ctx, broker, timeout, f)
	if hasMaster && errors.Is(err, protocol.ErrUnreachable) && ctx.Err() == nil {
		if addr, id, ok := bc.addr(broker); ok && id != protocol.MasterID {
			via[broker] = addr
			return bc.callAt(ctx, broker, addr, timeout, f)
		}
	}
	return err
}

// callRouted is like call, but uses a slave only if no route has a master. Commits need that,
// because the other consumers read the master's offsets.
func (bc *brokerCalls) callRouted(ctx context.Context, broker string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	addr, ok := bc.cfg.client.MasterAddr(broker)
	if !ok {
		addr, _, ok = bc.addr(broker)
	}
	if !ok {
		return notRouted(broker, "address")
	}
	return bc.callAt(ctx, broker, addr, timeout, f)
}

// callMaster is like call, but never uses a slave.
func (bc *brokerCalls) callMaster(ctx context.Context, broker string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	addr, ok := bc.cfg.client.MasterAddr(broker)
	if !ok {
		return notRouted(broker, "master")
	}
	return bc.callAt(ctx, broker, addr, timeout, f)
}

// callAt runs f on the connection to addr, and closes the connection if it broke. It keeps the
// connection after a timeout, because closing it would end the client's registrations there.
func (bc *brokerCalls) callAt(ctx context.Context, broker, addr string, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	// If ctx ends first, the call must not end before ctx.Err says so: the caller would retry.
	limit := time.Now().Add(timeout)
	if end, ok := ctx.Deadline(); !ok || limit.Before(end) {
		limited := new(deadline.Context)
		limited.Set(ctx, limit)
		defer limited.End()
		ctx = limited
	}
	conn, err := bc.cfg.client.Broker(ctx, addr)
	if err != nil {
		return fmt.Errorf("%s at %s: %w", broker, addr, err)
	}
	if err = f(ctx, conn); err == nil || client.IsServerError(err) {
		return err
	}
	if ctx.Err() == nil {
		bc.cfg.client.Lost(addr, conn)
	}
	return fmt.Errorf("%s at %s: %w", broker, addr, err)
}

// heartbeat registers the client with one broker group.
func (bc *brokerCalls) heartbeat(ctx context.Context, broker string) error {
	addr, _, ok := bc.addr(broker)
	if !ok {
		return notRouted(broker, "address")
	}
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	if err := bc.cfg.client.HeartbeatTo(ctx, addr); err != nil {
		return fmt.Errorf("heartbeat to %s at %s: %w", broker, addr, err)
	}
	return nil
}

// refresh looks up the topic's route again. A change arrives at Consumer.routesChanged.
func (bc *brokerCalls) refresh(ctx context.Context, topic string) {
	ctx, cancel := context.WithTimeout(ctx, routeTimeout)
	defer cancel()
	if _, _, err := bc.cfg.client.Refresh(ctx, topic); err != nil {
		bc.log.Debug("route not refreshed", "topic", topic, "error", err)
	}
}

// callQueue is call for the broker group of q. It looks up the topic's route if necessary.
func (bc *brokerCalls) callQueue(ctx context.Context, q message.Queue, timeout time.Duration, f func(context.Context, protocol.Conn) error) error {
	if _, err := bc.route(ctx, q.Topic, false, nil); err != nil {
		return err
	}
	return bc.call(ctx, detours{}, q.BrokerName, timeout, f)
}

// callInRound is like call, but waits only once per round for an unresponsive broker group.
func (bc *brokerCalls) callInRound(ctx context.Context, rd *round, broker string, f func(context.Context, protocol.Conn) error) error {
	err := rd.down[broker]
	if err == nil {
		err = bc.call(ctx, rd.detours, broker, offsetTimeout, f)
	}
	if err != nil && !client.IsServerError(err) {
		rd.down[broker] = err
	}
	return err
}

// route returns the cached route, or else looks it up. With fresh it tries a lookup first. If
// fails is not nil, it is returned in place of the lookup of an uncached route.
func (bc *brokerCalls) route(ctx context.Context, topic string, fresh bool, fails error) (*client.Route, error) {
	if route := bc.cfg.client.Cached(topic); route != nil && !fresh {
		return route, nil
	}
	ctx, cancel := context.WithTimeout(ctx, routeTimeout)
	defer cancel()
	if fresh {
		if route, _, err := bc.cfg.client.Refresh(ctx, topic); err == nil {
			return route, nil
		}
	}
	if route := bc.cfg.client.Cached(topic); route != nil {
		return route, nil
	}
	if fails != nil {
		return nil, fails
	}
	return bc.cfg.client.Route(ctx, topic)
}

func (bc *brokerCalls) masterChanged(broker, former string) bool {
	now, ok := bc.cfg.client.MasterAddr(broker)
	return ok && now != former
}

// replicasOf returns the addresses of a queue's broker group by broker ID. It is read-only.
func (bc *brokerCalls) replicasOf(q message.Queue) map[int64]string {
	if route := bc.cfg.client.Cached(q.Topic); route != nil {
		for _, b := range route.Brokers {
			if b.BrokerName == q.BrokerName {
				return b.Addrs
			}
		}
	}
	return nil
}

// slaveOf returns the lowest slave ID of a queue's broker group.
func (bc *brokerCalls) slaveOf(q message.Queue) (id int64, ok bool) {
	for one := range bc.replicasOf(q) {
		if one != protocol.MasterID && (!ok || one < id) {
			id, ok = one, true
		}
	}
	return id, ok
}

// offsetBy queries the offset of a start point in q.
func (bc *brokerCalls) offsetBy(ctx context.Context, conn protocol.Conn, q message.Queue, from startPoint) (int64, error) {
	switch from.policy {
	case protocol.ConsumeFromLast:
		resp, err := protocol.Call(ctx, conn, &protocol.GetMaxOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
		if errors.Is(err, protocol.ErrAccessDenied) {
			_, end, err := bc.boundsByPull(ctx, conn, q)
			return end, err
		}
		if err != nil {
			return 0, fmt.Errorf("query max offset: %w", err)
		}
		return resp.Offset, nil
	case protocol.ConsumeFromTime:
		resp, err := protocol.Call(ctx, conn, &protocol.SearchOffsetRequest{Topic: q.Topic, QueueID: q.QueueID, Time: from.time})
		if err != nil {
			return 0, fmt.Errorf("search offset at %v: %w", from.time, err)
		}
		return resp.Offset, nil
	}
	resp, err := protocol.Call(ctx, conn, &protocol.GetMinOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
	if errors.Is(err, protocol.ErrAccessDenied) {
		first, _, err := bc.boundsByPull(ctx, conn, q)
		return first, err
	}
	if err != nil {
		return 0, fmt.Errorf("query min offset: %w", err)
	}
	return resp.Offset, nil
}

// boundsByPull returns the first and the end offset of a queue to an account that may only
// consume. RocketMQ 5 requires a further permission, Get, for the direct queries.
func (bc *brokerCalls) boundsByPull(ctx context.Context, conn protocol.Conn, q message.Queue) (first, end int64, _ error) {
	resp, err := protocol.Call(ctx, conn, &protocol.PullMessageRequest{
		Group: bc.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, MaxMessages: 1, Peek: true,
		HasExpression: true, Expression: "*", ExpressionType: protocol.ExpressionTag,
	})
	if err != nil {
		return 0, 0, fmt.Errorf("query offset range: %w", err)
	}
	return resp.MinOffset, resp.MaxOffset, nil
}

// committedOffset returns the consumer group's offset in q, or nil if there is none.
func (bc *brokerCalls) committedOffset(ctx context.Context, conn protocol.Conn, q message.Queue) (*protocol.QueryConsumerOffsetResponse, error) {
	query := commitQuery(bc.cfg.Group, q)
	if !bc.cfg.exactStart() {
		query.CommittedOnly, query.FromLast = false, bc.cfg.From == protocol.ConsumeFromLast
	}
	return queryOffset(ctx, conn, query)
}

// commitQuery queries a group's committed offset in q, without a fallback.
func commitQuery(group string, q message.Queue) *protocol.QueryConsumerOffsetRequest {
	return &protocol.QueryConsumerOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, CommittedOnly: true, WithIncarnation: true}
}

// queryOffset returns nil when there is no offset.
func queryOffset(ctx context.Context, conn protocol.Conn, query *protocol.QueryConsumerOffsetRequest) (*protocol.QueryConsumerOffsetResponse, error) {
	resp, err := protocol.Call(ctx, conn, query)
	switch {
	case client.ErrorCode(err) == protocol.QueryNotFound:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("query committed offset: %w", err)
	}
	return resp, nil
}

// sendOnly returns a call that sends q and discards the response.
func sendOnly(q protocol.Request) func(context.Context, protocol.Conn) error {
	return func(ctx context.Context, conn protocol.Conn) error {
		_, err := conn.Handle(ctx, q)
		return err
	}
}

// notRouted returns the error for a broker group whose master or address no route has.
func notRouted(broker, missing string) error {
	return fmt.Errorf("broker %.150q has no %s in any route: %w", broker, missing, protocol.ErrUnreachable)
}
