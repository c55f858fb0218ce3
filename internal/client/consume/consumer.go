package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Consumer implements the common part of pocketmq.Consumer, PullConsumer and SimpleConsumer.
// Each Start creates a client and a run. Subscriptions, assignments and pauses belong to the
// Consumer, so they may be set before Start and survive a failed one. All methods are safe for
// concurrent use. Java: DefaultMQPushConsumerImpl.
type Consumer struct {
	Life      node.Lifecycle
	cfg       Config
	clientCfg client.Config
	subs      *subscriptions
	pauses    pauseSet

	// connect returns a started client and the function that closes it. Tests replace it.
	connect    func() (Client, func() error, error)
	disconnect func() error
	client     *client.Client
	run        atomic.Pointer[run] // nil before Start and after a failed one
}

// Init configures a zero Consumer. Start supplies the Peer and the callbacks of clientCfg.
func (c *Consumer) Init(kind string, cfg Config, clientCfg client.Config) {
	c.Life.Name = kind + " " + cfg.ClientID
	c.cfg = cfg
	c.clientCfg = clientCfg
	c.subs, c.connect = newSubscriptions(&cfg), c.newClient
	if _, own := cfg.Subscriptions[c.subs.retryTopic]; !own {
		c.pauses.retryTopic = c.subs.retryTopic
	}
}

// ID returns the client ID.
func (c *Consumer) ID() string { return c.cfg.ClientID }

// Group returns the consumer group.
func (c *Consumer) Group() string { return c.cfg.Group }

// Client returns the routes and sessions of a started consumer.
func (c *Consumer) Client() *client.Client { return c.client }

// Start claims the client ID and joins the consumer group. It returns after the first rebalance
// of every subscribed topic with a route, with start offsets resolved, so no message sent
// afterwards is skipped. A topic without a route is looked up every RouteRetry.
//
// While a broker fails, Start retries every RebalanceRetry. After brokerPatience it returns if
// another broker serves. The remaining queues are taken later, and nothing in them is skipped.
// Otherwise it retries until ctx ends, and the error names the last failure. It fails at once if
// no name server responds, a broker refuses permanently, or the strategy fails.
//
// ctx limits only the start, but its values reach the handlers. A failed Start has called no
// handler, leaves nothing running and may be repeated. It may take startLeaveTimeout to leave
// the group.
func (c *Consumer) Start(ctx context.Context) error {
	var r *run
	var first outcome
	returned := make(chan struct{})
	defer close(returned)
	err := c.Life.Start(ctx, func(ctx context.Context) error {
		var u node.Undo
		defer func() { u.Run() }() // also if a Strategy calls runtime.Goexit
		conn, disconnect, err := c.connect()
		if err != nil {
			return err
		}
		u.Add(func() { _ = disconnect() }) // the error of the start matters more
		cfg, now := c.cfg, time.Now()
		cfg.client, cfg.codec = conn, &message.Codec{InflateLimit: cfg.InflateLimit}
		cfg.retryTopic = message.RetryTopic(cfg.Group)
		u.Add(cfg.codec.Close)
		c.subs.start(now)
		r = newRun(context.WithoutCancel(ctx), &cfg, c.subs, &c.pauses, now)
		r.started = returned
		c.run.Store(r)
		u.Add(func() {
			c.run.Store(nil)
			r.abandon()
		})
		if first, err = r.rebalancer.join(ctx); err != nil {
			return fmt.Errorf("join consumer group %q: %w", cfg.Group, err)
		}
		c.disconnect, u = disconnect, nil
		return nil
	})
	if err == nil {
		r.activate(first)
	}
	return err
}

// newClient is the default of Consumer.connect.
func (c *Consumer) newClient() (Client, func() error, error) {
	release, err := c.clientCfg.Transport.Claim(c.cfg.Group, c.ID())
	if err != nil {
		return nil, nil, err
	}
	if c.cfg.OffsetFile != "" && c.cfg.RandomID {
		c.cfg.Logger.Warn("the next consumer will not find this offset file because the client ID is random; set InstanceName", "file", c.cfg.OffsetFile,
			risk.Unprotected())
	}
	cfg, p := c.clientCfg, &peer{consumer: c}
	cfg.Peer, cfg.RoutesChanged = p, c.routesChanged
	cfg.HeartbeatData = func() *protocol.HeartbeatRequest {
		if r := c.run.Load(); r == nil || !r.rebalancer.checked.Load() || !c.subs.member() {
			return nil
		}
		return &protocol.HeartbeatRequest{ClientID: c.ID(), Consumers: []protocol.ConsumerData{c.consumerData()}}
	}
	p.client = client.New(cfg)
	c.client = p.client
	p.client.Start()
	return p.client, func() error {
		defer release()
		return p.client.Close()
	}, nil
}

// Shutdown stops pulling, waits for running handlers, commits their results as they finish, and
// leaves the group. Messages that no handler has, including failed ones that wait for a local
// retry, are left to the group. Unless the consumer is running, Shutdown is Close.
//
// It returns as soon as ctx ends, and cancels the handlers. If user code is still running, the
// error matches protocol.ErrHandlersRunning and ctx's error. An unresponsive broker costs
// leaveTimeout if ctx has no deadline, and otherwise up to 5 s for a commit and 3 s to unregister.
//
// If the last offset of a queue may not be stored, the error names the queue and matches the
// cause. Nothing is stored if ctx has already ended.
//
// A concurrent Close takes over with its own time limits. A second Shutdown waits for the first
// until its own ctx ends.
func (c *Consumer) Shutdown(ctx context.Context) error {
	if c.Life.Check() != nil {
		return c.Close()
	}
	err := c.run.Load().shutdown(ctx)
	if errors.Is(err, errStopping) {
		return err // the other call closes the client
	}
	return cmp.Or(err, c.close(func(*run) error {
		if errors.Is(err, protocol.ErrHandlersRunning) {
			return err // makes a later Close wait for them
		}
		return nil
	}))
}

// Close cancels the handlers' context, waits up to CloseTimeout for them, commits finished
// messages and leaves the group. Unresponsive brokers get leaveTimeout. Messages whose handler
// fails after the cancellation, or returns after the wait, stay unfinished. Failed commits are
// only logged, because the brokers may already be closed.
//
// It returns protocol.ErrHandlersRunning while handlers are running, and so always when a handler
// calls it. A later Close waits again. Concurrent calls wait for the first.
func (c *Consumer) Close() error { return c.close((*run).close) }

// close calls stop once and closes the client. The codec stays open until all user code has returned.
func (c *Consumer) close(stop func(*run) error) error {
	closeCodec := func(err error) error {
		if err == nil {
			c.run.Load().cfg.codec.Close()
		}
		return err
	}
	return c.Life.Close(
		func() error { return closeCodec(errors.Join(stop(c.run.Load()), c.disconnect())) },
		func() error { return closeCodec(c.run.Load().awaitCancelled()) })
}

// Announce looks up the subscribed topics that have no route yet, and sends every broker a
// heartbeat. The background work would do so a little later, so errors are left to it.
func (c *Consumer) Announce(ctx context.Context) {
	if c.Life.Check() != nil {
		return
	}
	for _, sub := range c.subs.all() {
		if !sub.internal && c.client.Cached(sub.topic) == nil {
			_, _, _ = c.client.Refresh(ctx, sub.topic)
		}
	}
	_ = c.client.HeartbeatAll(ctx)
}

// running returns the run of a consumer that has started and is not closed.
func (c *Consumer) running() (*run, error) {
	if err := c.Life.Check(); err != nil {
		return nil, err
	}
	return c.run.Load(), nil
}

// awaitStart waits for a Start in progress and returns the run, or nil if the consumer has not
// started. It fails if ctx ends, or once Shutdown or Close has been called.
func (c *Consumer) awaitStart(ctx context.Context) (*run, error) {
	for r := c.run.Load(); r != nil; r = c.run.Load() {
		if c.Life.State() < node.Running {
			select {
			case <-r.started:
			case <-ctx.Done():
				return nil, fmt.Errorf("%s: wait for Start: %w", c.Life.Name, ctx.Err())
			}
		}
		if c.run.Load() != r { // that Start failed
			continue
		}
		if r.tasks.ctx.Err() != nil {
			return nil, c.Life.ErrClosed()
		}
		return r, nil
	}
	return nil, nil
}

// membersChanged triggers a rebalance. It does not block.
func (c *Consumer) membersChanged() {
	if r := c.run.Load(); r != nil {
		r.rebalancer.trigger(membersChanged)
	}
}

// masterElected looks up the routes of the queues that only a master can serve, and that wait for
// one. The client's own refresh may be up to RouteRetry away. It does not block.
func (c *Consumer) masterElected() {
	r := c.run.Load()
	if r == nil || !r.tasks.begin() {
		return
	}
	defer r.tasks.done()
	topics := make(map[string]string) // one for each broker group
	r.table.mu.Lock()
	for q, h := range r.table.held {
		if h.pop != nil && h.pop.failing || r.locks.required(q) {
			topics[q.BrokerName] = q.Topic
		}
	}
	r.table.mu.Unlock()
	for _, topic := range topics {
		r.tasks.spawn(func() { r.brokers.refresh(r.tasks.ctx, topic) })
	}
}

// routesChanged redirects pulls to new masters, and triggers a rebalance if one of the topics is
// subscribed. It does not block.
func (c *Consumer) routesChanged(topics []string) {
	r := c.run.Load()
	if r == nil {
		return
	}
	r.puller.followMasters()
	node.Signal(r.locks.missing)
	if slices.ContainsFunc(topics, c.subs.has) {
		r.rebalancer.trigger(routeChanged)
	}
}

// consumerData returns the consumer group's part of a heartbeat. The caller owns the result.
func (c *Consumer) consumerData() protocol.ConsumerData {
	return protocol.ConsumerData{Group: c.cfg.Group, Model: c.cfg.Model, From: c.cfg.From, Passive: !c.cfg.Polled, Subscriptions: c.subs.forHeartbeat()}
}
