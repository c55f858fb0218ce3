package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// cachedRoute is a route and the number of its lookup. Of two overlapping lookups, the later started wins.
type cachedRoute struct {
	route *Route
	seq   atomic.Uint64 // only grows
	// missed counts the refreshes that did not find the topic since it was last found or used.
	missed atomic.Int32
}

// maxMissed is the value of cachedRoute.missed at which a route is dropped.
const maxMissed = 3

func (e *cachedRoute) advance(seq uint64) {
	e.missed.Store(0)
	for {
		if old := e.seq.Load(); old >= seq || e.seq.CompareAndSwap(old, seq) {
			return
		}
	}
}

// Route returns the route of topic: the cached one, otherwise that of a
// lookup that concurrent callers share. The loop keeps it fresh from then on.
// ctx bounds only this caller's wait.
//
// A lookup queries the chosen name server, then each other once, after an error or an unknown
// topic. If no reachable name server knows the topic, the error matches protocol.ErrNoRoute. If
// none responds, it matches protocol.ErrUnreachable. A failed one is skipped for 100 ms, doubling
// to 5 s if it timed out. If all are in back-off, Route waits for the first if ctx leaves the time.
func (c *Client) Route(ctx context.Context, topic string) (*Route, error) {
	route, err := c.route(ctx, topic, true)
	return route, Explain(ctx, err) // it may have shared a lookup with Probe
}

// Probe is Route for a topic that need not exist. Its error names no similar topic,
// because finding one costs a list of all topics.
func (c *Client) Probe(ctx context.Context, topic string) (*Route, error) {
	return c.route(ctx, topic, false)
}

// Explain turns an error of Probe into that of Route. It may query a name server.
func Explain(ctx context.Context, err error) error {
	if e, ok := err.(*unexplained); ok {
		return e.explain(ctx)
	}
	return err
}

// unexplained is the error for an unknown topic before the search for a similar one.
type unexplained struct {
	error
	explain func(context.Context) error
}

func (e *unexplained) Unwrap() error { return e.error }

func (c *Client) route(ctx context.Context, topic string, suggest bool) (*Route, error) {
	if r := c.Cached(topic); r != nil {
		return r, nil
	}
	route, err := c.lookups.do(c, ctx, topic, 0, func(ctx context.Context) (*Route, error) {
		if r := c.Cached(topic); r != nil {
			return r, nil // by a lookup that ended just before
		}
		route, _, err := c.lookup(ctx, topic, lookupHow{patient: true, suggest: suggest})
		return route, err
	})
	if err != nil && err == ctx.Err() {
		return nil, unreachable(err, "waiting for the route of topic %q: %v", topic, err)
	}
	return route, err
}

// Refresh looks up the route of topic now, on the caller's goroutine, and reports whether it has
// changed; a first route has. If so, RoutesChanged is called before Refresh returns. On an error,
// that of Route, the cached route stays. It does not wait for name servers that are in back-off.
// Java: updateTopicRouteInfoFromNameServer.
func (c *Client) Refresh(ctx context.Context, topic string) (route *Route, changed bool, err error) {
	if c.life.Err() != nil {
		return nil, false, c.errClosed()
	}
	route, changed, err = c.lookup(ctx, topic, lookupHow{suggest: true})
	if changed && c.cfg.RoutesChanged != nil {
		c.cfg.RoutesChanged([]string{topic})
	}
	return route, changed, err
}

// Renew looks up the route of topic now because the cached one seems wrong, and reports whether it
// has changed. Concurrent callers share the lookup. If it has not changed, or a broker group has no
// master, the client switches to the next name server, as routeLoop does. RoutesChanged is called
// as by Refresh. The error is that of Route, and the cached route stays. Name servers in back-off
// are not waited for. ctx bounds only this caller's wait.
func (c *Client) Renew(ctx context.Context, topic string) (changed bool, err error) {
	return c.renewals.do(c, ctx, topic, 0, func(ctx context.Context) (bool, error) {
		asked := c.names.current()
		route, changed, err := c.lookup(ctx, topic, lookupHow{})
		if err == nil && (!changed || route.MissesMaster()) {
			c.names.turn(asked)
		}
		if changed && c.cfg.RoutesChanged != nil {
			c.cfg.RoutesChanged([]string{topic})
		}
		return changed, err
	})
}

// Cached returns the route of topic if one is known, otherwise nil. It does
// not block.
func (c *Client) Cached(topic string) *Route {
	if e, ok := c.routes.get(topic); ok {
		if e.missed.Load() != 0 {
			e.missed.Store(0)
		}
		return e.route
	}
	return nil
}

// Watch makes the loop look up topic although it may have no route yet.
func (c *Client) Watch(topic string) { c.watched.put(topic, struct{}{}) }

// Unwatch undoes Watch and forgets the route of topic, so that the loop stops refreshing it.
func (c *Client) Unwatch(topic string) {
	c.watched.remove(topic)
	c.routes.remove(topic)
}

// MasterAddr returns the address of the master of a broker group, as the
// latest route that mentions the group has it. It does not block.
func (c *Client) MasterAddr(brokerName string) (addr string, ok bool) {
	b, _ := c.addresses.get(brokerName)
	addr, ok = b.Addrs[protocol.MasterID]
	return addr, ok
}

// MasterIsDown reports whether the last dial of a broker group's master has failed recently. It does not block.
func (c *Client) MasterIsDown(brokerName string) bool {
	addr, _ := c.MasterAddr(brokerName)
	return c.isUnresponsive(addr)
}

// TopicOn returns a topic that a known route has on a broker group, the first by
// name; false when there is none. It does not block.
func (c *Client) TopicOn(brokerName string) (topic string, ok bool) {
	for name, e := range c.routes.all() {
		if ok && name >= topic {
			continue
		}
		if slices.ContainsFunc(e.route.Queues, func(q protocol.QueueData) bool { return q.BrokerName == brokerName }) {
			topic, ok = name, true
		}
	}
	return topic, ok
}

// MemberAddr returns the member of a broker group that has an id, else its master, else
// the slave with the lowest id. Java: MQClientInstance.findBrokerAddressInSubscribe.
//
// Differs: members that could not be dialled recently come last.
func (c *Client) MemberAddr(brokerName string, want int64) (addr string, id int64, ok bool) {
	b, ok := c.addresses.get(brokerName)
	if !ok || len(b.Addrs) == 0 {
		return "", 0, false
	}
	if addr, ok := b.Addrs[want]; ok && !c.isUnresponsive(addr) {
		return addr, want, true
	}
	ids := slices.Sorted(maps.Keys(b.Addrs))
	id = ids[max(0, slices.IndexFunc(ids, func(id int64) bool { return !c.isUnresponsive(b.Addrs[id]) }))]
	return b.Addrs[id], id, true
}

// lookupHow holds the options of a lookup: wait for a name server in back-off, and suggest a
// similar name for an unknown topic.
type lookupHow struct{ patient, suggest bool }

// lookup queries the name servers for a route and caches it.
func (c *Client) lookup(ctx context.Context, topic string, how lookupHow) (*Route, bool, error) {
	seq := c.lookupSeq.Add(1)
	routed := topic
	if !lite.Topic(topic).HasRoute() {
		routed = cmp.Or(c.cfg.LightParent, topic)
	}
	answer, attempts, err := query(ctx, c.names, how.patient, &protocol.GetRouteRequest{Topic: routed})
	switch {
	case err == errAllFailed:
		return nil, false, c.routeError(ctx, routed, attempts, how.suggest)
	case err != nil:
		return nil, false, err
	}
	found := answer.Route
	if routed != topic {
		found = lightRoute(found.Brokers)
	}
	route, err := newRoute(topic, found)
	if err != nil {
		return nil, false, err
	}
	route, changed := c.keepRoute(route, seq)
	if changed && route.MissesMaster() {
		c.Suspect()
	}
	return route, changed, nil
}

// keepRoute caches what lookup seq found, unless a later one has been faster.
// It returns the route that counts and whether this call has changed it.
func (c *Client) keepRoute(route *Route, seq uint64) (_ *Route, changed bool) {
	if old, ok := c.routes.get(route.Topic); ok && old.route.equal(route) {
		if old.seq.Load() < seq && !c.knowsAddresses(route) { // that of another topic was older, or wrong
			c.keepAddresses(route)
		}
		old.advance(seq)
		return old.route, false
	}
	c.routing.Lock()
	defer c.routing.Unlock()
	if old, ok := c.routes.get(route.Topic); ok && (old.seq.Load() > seq || old.route.equal(route)) {
		old.advance(seq)
		return old.route, false
	}
	c.keepAddresses(route) // first: a reader of the route may need them
	next := &cachedRoute{route: route}
	next.seq.Store(seq)
	c.routes.put(route.Topic, next)
	return route, true
}

// knowsAddresses reports whether the broker addresses of a route equal the cached ones.
func (c *Client) knowsAddresses(r *Route) bool {
	return !slices.ContainsFunc(r.Brokers, func(b protocol.BrokerData) bool {
		known, ok := c.addresses.get(b.BrokerName)
		return !ok || !sameBroker(known, b)
	})
}

// keepAddresses caches the broker addresses of a route.
func (c *Client) keepAddresses(r *Route) {
	c.addresses.change(func(m map[string]protocol.BrokerData) bool {
		for _, b := range r.Brokers {
			if master := b.Addrs[protocol.MasterID]; master != m[b.BrokerName].Addrs[protocol.MasterID] {
				c.silent.remove(master) // it is new, or back
			}
			m[b.BrokerName] = b
		}
		c.noteOwnersLocked(m, r.Brokers)
		return true
	})
}

// refreshRoutes looks up every topic in use in turn, passes the changed ones to RoutesChanged, and reports
// whether there were any. It stops if no name server responds, because the remaining lookups would fail too.
func (c *Client) refreshRoutes(ctx context.Context) (changed bool) {
	topics := append(c.routes.topics(), c.watched.topics()...)
	slices.Sort(topics)
	var changes []string
	for _, topic := range slices.Compact(topics) {
		_, news, err := c.lookup(ctx, topic, lookupHow{})
		if news {
			changes = append(changes, topic)
		}
		switch {
		case ctx.Err() != nil:
			return len(changes) > 0
		case errors.Is(err, protocol.ErrNoRoute):
			c.cfg.Logger.Debug("route refresh found no topic", "topic", topic, "err", err)
			c.missRoute(topic)
		case err != nil:
			c.cfg.Logger.Warn("route refresh failed, keeping the cached route", "topic", topic, "err", err)
		}
		if errors.Is(err, protocol.ErrUnreachable) {
			break
		}
	}
	c.forgetBrokers()
	if len(changes) > 0 && c.cfg.RoutesChanged != nil {
		c.cfg.RoutesChanged(changes)
	}
	return len(changes) > 0
}

// missRoute drops the route of a topic that stays unknown, unused and unwatched. A route in use
// stays, because its brokers may be up although the name servers have lost them.
func (c *Client) missRoute(topic string) {
	e, cached := c.routes.get(topic)
	if _, watched := c.watched.get(topic); watched || !cached || e.missed.Add(1) < maxMissed {
		return
	}
	c.routes.remove(topic)
	if c.cfg.RouteForgotten != nil {
		c.cfg.RouteForgotten(topic)
	}
}

// forgetBrokers drops the addresses that no route mentions any more.
// Java: MQClientInstance.cleanOfflineBroker.
func (c *Client) forgetBrokers() {
	c.routing.Lock()
	defer c.routing.Unlock()
	mentioned := make(map[string]bool)
	for _, e := range c.routes.all() {
		for _, b := range e.route.Brokers {
			mentioned[b.BrokerName] = true
		}
	}
	c.addresses.change(func(m map[string]protocol.BrokerData) bool {
		before := len(m)
		maps.DeleteFunc(m, func(name string, _ protocol.BrokerData) bool { return !mentioned[name] })
		return len(m) != before
	})
}

// routeError explains why no name server gave a route.
func (c *Client) routeError(ctx context.Context, topic string, attempts []attempt, suggest bool) error {
	var unknown *protocol.Error // the first "not found"
	var at string
	for _, a := range attempts {
		var answer *protocol.Error
		if !errors.As(a.err, &answer) {
			continue
		}
		if answer.Code != protocol.TopicNotExist {
			return failure(attempts, "", fmt.Sprintf("route of topic %q not known", topic))
		}
		if unknown == nil {
			unknown, at = answer, a.addr
		}
	}
	if unknown == nil {
		return failure(attempts, fmt.Sprintf("no name server responded for the route of topic %q", topic), "")
	}
	create := "; create it with Admin.CreateTopic or ClusterConfig.Topics"
	if !lite.Topic(topic).HasRoute() {
		create = "; a light queue has no route of its own: send with Message.LightQueues, and set the consumer's LightParent"
	} else if suggest {
		if similar := c.similarTopic(ctx, topic, at); similar != "" {
			create = fmt.Sprintf("; did you mean %q? Create it with Admin.CreateTopic or ClusterConfig.Topics", similar)
		}
	}
	err := protocol.Tagged(fmt.Sprintf("no route for topic %q: %s%s", topic, describe(attempts), create), protocol.ErrNoRoute, unknown)
	if suggest {
		return err
	}
	return &unexplained{err, func(ctx context.Context) error { return c.routeError(ctx, topic, attempts, true) }}
}

// similarTopic returns a topic for which topic may be a typo, or "". It searches the cache and
// addr, a name server that has just responded.
func (c *Client) similarTopic(ctx context.Context, topic, addr string) string {
	known := c.routes.topics()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if conn, ok := c.names.pool.held(addr); ok && ctx.Err() == nil {
		// Without a response there are only fewer candidates.
		if r, err := protocol.Call(ctx, conn, &protocol.GetAllTopicsRequest{}); err == nil {
			known = append(known, r.Topics...)
		}
	}
	return similar(topic, known)
}
