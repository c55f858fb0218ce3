package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Broker returns the session with the broker at addr, dialled on first use and
// kept until Lost or Close. A new session of a client that has heartbeat data
// begins with a heartbeat, so that a restarted broker knows its members at
// once (Java 5.x: heartbeat when a channel becomes active). Concurrent callers
// share one dial of at most 3 s; ctx bounds only this caller's wait.
//
// The error matches protocol.ErrUnreachable, ctx's error as well if that ended the wait, or
// protocol.ErrClosed after Close. A session that is known to be closed is replaced. Callers detect
// other failures by an error, and report them with Lost.
func (c *Client) Broker(ctx context.Context, addr string) (protocol.Conn, error) {
	return c.brokers.get(ctx, addr)
}

// Call sends q to the broker at addr. A broken session is dropped. After a timeout
// the session is kept, because other calls may be waiting on it.
func Call[R any](ctx context.Context, c *Client, addr string, q protocol.RequestOf[R]) (*R, error) {
	conn, err := c.Broker(ctx, addr)
	if err != nil {
		return nil, err
	}
	return CallOn(ctx, c, addr, conn, q)
}

// CallOn is Call on a session that Broker has returned.
func CallOn[R any](ctx context.Context, c *Client, addr string, conn protocol.Conn, q protocol.RequestOf[R]) (*R, error) {
	resp, err := protocol.Call(ctx, conn, q)
	c.check(ctx, addr, conn, err)
	return resp, err
}

// Handle is Call for a request of any type.
func (c *Client) Handle(ctx context.Context, addr string, q protocol.Request) (any, error) {
	conn, err := c.Broker(ctx, addr)
	if err != nil {
		return nil, err
	}
	resp, err := conn.Handle(ctx, q)
	c.check(ctx, addr, conn, err)
	return resp, err
}

// check closes conn if err is the transport's.
func (c *Client) check(ctx context.Context, addr string, conn protocol.Conn, err error) {
	if err != nil && !IsServerError(err) && ctx.Err() == nil {
		c.Lost(addr, conn)
	}
}

// Current reports whether conn is still the session with addr and is not known to be closed. It
// takes no lock and does not block.
func (c *Client) Current(addr string, conn protocol.Conn) bool {
	held, ok := c.brokers.conns.get(addr)
	return ok && held == conn && alive(held)
}

// noteDial tracks the brokers that MemberAddr avoids.
func (c *Client) noteDial(addr string, err error) {
	switch {
	case err == nil:
		c.silent.remove(addr)
	case !errors.Is(err, context.Canceled):
		c.silent.change(func(m map[string]time.Time) bool {
			maps.DeleteFunc(m, func(other string, _ time.Time) bool { return !c.isUnresponsive(other) })
			m[addr] = time.Now()
			return true
		})
	}
}

// isUnresponsive reports whether the last dial of a broker failed so recently that no heartbeat has retried it yet.
func (c *Client) isUnresponsive(addr string) bool {
	at, ok := c.silent.get(addr)
	return ok && time.Since(at) <= c.cfg.Heartbeat+connectTimeout
}

func (c *Client) dialBroker(ctx context.Context, addr string) (_ *session, err error) {
	defer func() { c.noteDial(addr, err) }()
	peer := c.cfg.Peer
	if c.cfg.PeerFor != nil {
		peer = c.cfg.PeerFor(addr)
	}
	to, _ := c.owners.get(addr)
	typed, err := c.cfg.Transport.DialBroker(ctx,
		protocol.Dial{Node: c.cfg.Node, Addr: addr, Peer: protocol.AsPeer(peer), Cluster: to.cluster, Broker: to.group})
	if err != nil {
		return nil, err
	}
	conn := &session{Conn: protocol.FromBrokerConn(typed), owner: to}
	if c.cfg.FollowsMasters {
		conn.watch = &stallWatch{c: c, addr: addr, session: conn}
	}
	data := c.heartbeatData()
	if data == nil {
		return conn, nil
	}
	_, err = protocol.Call(ctx, conn, data)
	switch {
	case err == nil:
	case IsServerError(err):
		// The broker is up. Later calls on the session will get the same error.
		c.cfg.Logger.Warn("first heartbeat of a session refused", "broker", addr, "err", err)
		if errors.Is(err, protocol.ErrAccessDenied) {
			conn.denial = err
		}
	default:
		_ = conn.Close() // It has failed already.
		return nil, unreachable(err, "%s: first heartbeat: %v", addr, err)
	}
	return conn, nil
}

func (c *Client) heartbeatData() *protocol.HeartbeatRequest {
	if c.cfg.HeartbeatData == nil {
		return nil
	}
	data := c.cfg.HeartbeatData()
	if data == nil {
		return nil
	}
	own := *data
	own.Language, own.Version = cmp.Or(data.Language, protocol.ClientLanguage), protocol.ClientVersion
	return &own
}

// HeartbeatAll heartbeats the brokers of all routes at the same time: masters only, when the client
// has only producer groups, slaves too when it has consumers. It returns when each has responded or
// failed, in at most 3 s. A broker that does not respond loses its session, as by Lost; the error names each
// that failed. Without heartbeat data nothing is done. Java: sendHeartbeatToAllBrokerWithLock.
func (c *Client) HeartbeatAll(ctx context.Context) error {
	data := c.heartbeatData()
	if data == nil {
		return nil
	}
	var addrs []string
	for _, b := range c.addresses.all() {
		for id, addr := range b.Addrs {
			if id == protocol.MasterID || len(data.Consumers) > 0 {
				addrs = append(addrs, addr)
			}
		}
	}
	slices.Sort(addrs)
	return node.Each(slices.Compact(addrs), func(addr string) error { return c.HeartbeatTo(ctx, addr) })
}

// HeartbeatTo heartbeats the broker at addr, in at most 3 s. Heartbeats to one broker are
// serialized, and each reads its data when its turn comes, so stale data never follows newer data.
// Errors as for HeartbeatAll.
func (c *Client) HeartbeatTo(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	give, err := c.beats.take(ctx, addr)
	if err != nil {
		return fmt.Errorf("heartbeat to %s: the previous one has no response yet: %w", addr, err)
	}
	defer give()
	data := c.heartbeatData()
	if data == nil {
		return nil
	}
	if conn, ok := c.brokers.held(addr); ok {
		err := c.heartbeat(ctx, conn.(*session), data)
		if err == nil {
			return nil
		}
		if !IsServerError(err) && c.life.Err() == nil && ctx.Err() != context.Canceled {
			c.Lost(addr, conn)
		}
		if !errors.Is(err, protocol.ErrUnreachable) || ctx.Err() != nil {
			return fmt.Errorf("heartbeat to %s: %w", addr, err)
		}
	}
	// A session that is dialled now begins with a heartbeat.
	conn, err := c.Broker(ctx, addr)
	if err == nil {
		err = conn.(*session).denial
	}
	if err != nil {
		return fmt.Errorf("heartbeat to %s: %w", addr, err)
	}
	return nil
}

// Unregister takes the client out of its groups, "" for none, at every broker it has a session with, all at
// the same time. Best effort: failures are logged, since the broker forgets the client when the session ends.
// It returns when each has responded or failed, in at most 3 s. Java: unregisterClient.
func (c *Client) Unregister(ctx context.Context, producerGroup, consumerGroup string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conns := c.brokers.conns.all()
	addrs := slices.Sorted(maps.Keys(conns))
	err := node.Each(addrs, func(addr string) error {
		if err := c.endHeartbeats(ctx, addr, conns[addr].(*session)); err != nil {
			return fmt.Errorf("unregister at %s: a heartbeat has no response yet: %w", addr, err)
		}
		_, err := protocol.Call(ctx, conns[addr], &protocol.UnregisterClientRequest{
			ClientID: c.cfg.Node, ProducerGroup: producerGroup, ConsumerGroup: consumerGroup,
		})
		if err != nil {
			return fmt.Errorf("unregister at %s: %w", addr, err)
		}
		return nil
	})
	if err != nil {
		c.cfg.Logger.Debug("unregistration failed at some brokers", "err", err)
	}
}
