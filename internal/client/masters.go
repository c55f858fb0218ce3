package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// HeartbeatMasters keeps the client registered with every master, including those in none
// of its routes. It blocks until ctx ends.
func (c *Client) HeartbeatMasters(ctx context.Context) {
	var masters []string
	interval, backoff := min(c.cfg.Heartbeat, c.cfg.RouteRefresh), c.cfg.RouteRetry
	for {
		found, err := c.allMasters(ctx)
		if len(found) > 0 { // brokers outlive an outage of the name servers
			masters = found
		}
		err = errors.Join(err, node.Each(masters, func(addr string) error { return c.HeartbeatTo(ctx, addr) }))
		pause := interval
		if err == nil && len(found) > 0 {
			backoff = c.cfg.RouteRetry
		} else {
			c.cfg.Logger.Debug("not registered with every master", "masters", len(found), "err", err)
			pause = min(backoff, interval)
			backoff = 2 * pause
		}
		if node.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// allMasters merges the master addresses of all name servers, because a partitioned one
// responds with an incomplete list. It returns a partial result with an error.
func (c *Client) allMasters(ctx context.Context) ([]string, error) {
	var mu sync.Mutex // guards addrs
	addrs := make(map[string]bool)
	err := c.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		r, err := protocol.Call(ctx, conn, &protocol.GetClusterInfoRequest{})
		if err != nil {
			return err
		}
		c.noteOwners(r.Brokers)
		mu.Lock()
		defer mu.Unlock()
		for _, b := range r.Brokers {
			if addr, ok := b.Addrs[protocol.MasterID]; ok {
				addrs[addr] = true
			}
		}
		return nil
	})
	return slices.Collect(maps.Keys(addrs)), err
}

// recordTimeout limits RecordSubscription.
const recordTimeout = 3 * time.Second

// RecordSubscription has a master record that a consumer group reads a topic: one of the topic's,
// or any if it has no route. It returns at the first success, because masters copy each other's records.
// With deferred, the master saves it later.
func (c *Client) RecordSubscription(ctx context.Context, group, topic string, deferred bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	var masters []string
	if route := c.Cached(topic); route == nil {
		masters, err = c.allMasters(ctx)
	} else {
		for _, b := range route.TopicRoute.Brokers {
			if addr, ok := b.Addrs[protocol.MasterID]; ok {
				masters = append(masters, addr)
			}
		}
	}
	if len(masters) == 0 {
		return cmp.Or(err, protocol.ErrUnreachable)
	}
	var recorded atomic.Bool
	err = node.Each(masters, func(addr string) error {
		_, err := Call(ctx, c, addr, &protocol.UpdateSubscriptionRequest{Group: group, Topic: topic, State: protocol.SubscriptionActive, Deferred: deferred})
		if err == nil {
			recorded.Store(true)
			cancel()
		}
		return err
	})
	if recorded.Load() {
		return nil
	}
	if errors.Is(err, protocol.ErrNotMaster) {
		_, _, _ = c.Refresh(ctx, topic) // for the next attempt
	}
	return err
}
