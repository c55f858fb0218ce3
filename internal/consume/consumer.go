package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Consumer implements the common part of pocketmq.Consumer and PullConsumer. Each
// Start creates a client and an Engine. Subscriptions, assignments and pauses made
// before it are kept for that engine.
type Consumer struct {
	Life      node.Lifecycle
	clientCfg client.Config
	pauses    Pauses

	// mu guards cfg.Subscriptions and assigned. Start holds it while it creates the
	// engine, so that no change is missed.
	mu       sync.Mutex
	cfg      Config
	assigned []message.Queue // sorted; not nil after Assign

	client  *client.Client
	engine  atomic.Pointer[Engine]
	codec   *message.Codec
	release func() // frees the claimed client ID
}

// Init configures a zero Consumer. Start supplies the Client, Codec and Pauses of cfg,
// and the Peer and callbacks of clientCfg.
func (c *Consumer) Init(kind string, cfg Config, clientCfg client.Config) {
	c.Life.Name, c.cfg, c.clientCfg = kind+" "+cfg.ClientID, cfg, clientCfg
}

// ID returns the client ID.
func (c *Consumer) ID() string { return c.cfg.ClientID }

// Client returns the routes and sessions of a started consumer.
func (c *Consumer) Client() *client.Client { return c.client }

// Engine returns the engine of the last Start, or nil before the first.
func (c *Consumer) Engine() *Engine { return c.engine.Load() }

// Start claims the client ID and starts a new engine. A failed Start may be repeated.
func (c *Consumer) Start(ctx context.Context) error {
	return c.Life.Start(ctx, func(ctx context.Context) (err error) {
		var u node.Undo
		started := false
		defer func() {
			if !started { // failed, or a Strategy called runtime.Goexit
				u.Run()
			}
		}()
		if c.release, err = c.clientCfg.Transport.Claim(c.cfg.Group, c.ID()); err != nil {
			return err
		}
		u.Add(c.release)
		c.codec = &message.Codec{InflateLimit: c.cfg.InflateLimit}
		u.Add(c.codec.Close)
		if c.cfg.OffsetFile != "" && c.cfg.RandomID {
			c.cfg.Logger.Warn("the offsets of this consumer are not found again, since its client id is new each time: give it an InstanceName", "file", c.cfg.OffsetFile)
		}
		p := new(peer)
		c.client = c.newClient(p)
		c.mu.Lock()
		cfg := c.cfg
		cfg.Client, cfg.Codec, cfg.Pauses = c.client, c.codec, &c.pauses
		engine := New(cfg)
		p.engine, p.client = engine, c.client
		if c.assigned != nil {
			err = engine.Assign(ctx, c.assigned) // does not block before Start
		}
		c.engine.Store(engine)
		c.mu.Unlock()
		c.client.Start()
		u.Add(func() { _ = c.client.Close() })
		if err == nil {
			err = engine.Start(ctx)
		}
		started = err == nil
		return err
	})
}

// newClient creates the client for p, whose engine must be set before the client starts.
func (c *Consumer) newClient(p *peer) *client.Client {
	cfg := c.clientCfg
	cfg.Peer = p
	cfg.RoutesChanged = func(topics []string) { p.engine.RoutesChanged(topics) }
	cfg.HeartbeatData = func() *protocol.HeartbeatRequest {
		if !p.engine.Member() {
			return nil
		}
		return &protocol.HeartbeatRequest{ClientID: c.ID(), Consumers: []protocol.ConsumerData{p.engine.ConsumerData()}}
	}
	return client.New(cfg)
}

// Shutdown is Engine.Shutdown, and then releases the client.
func (c *Consumer) Shutdown(ctx context.Context) error {
	if c.Life.Check() != nil {
		return c.Close()
	}
	engine := c.engine.Load()
	err := engine.Shutdown(ctx)
	if errors.Is(err, ErrUnderWay) {
		return err // the other call closes
	}
	cerr := c.close(func() error {
		if errors.Is(err, protocol.ErrHandlersRunning) {
			return err // no time is left to wait for user code
		}
		return engine.Close()
	})
	if err == nil {
		err = cerr
	}
	return err
}

// Close is Engine.Close, and then releases the client.
func (c *Consumer) Close() error {
	return c.close(func() error { return c.engine.Load().Close() })
}

// close runs stop once. The codec stays open until all user code has returned.
func (c *Consumer) close(stop func() error) error {
	return c.Life.Close(func() error {
		err := errors.Join(stop(), c.client.Close())
		c.release()
		if err == nil {
			c.codec.Close()
		}
		return err
	}, func() error {
		err := c.engine.Load().Close()
		if err == nil {
			c.codec.Close()
		}
		return err
	})
}

// update runs change under the lock and returns the engine that must follow it, if any.
func (c *Consumer) update(change func() error) (*Engine, error) {
	if c.Life.State() >= node.Closing {
		return nil, c.Life.ErrClosed()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := change(); err != nil {
		return nil, err
	}
	return c.Engine(), nil
}

// CheckLightParent refuses a light queue that could never be found.
func CheckLightParent(topic, parent string) error {
	if message.IsLightQueue(topic) && parent == "" {
		return protocol.Tagged(fmt.Sprintf("%s is a light queue and has no route: set LightParent to the topic that its messages are sent to", topic), protocol.ErrInvalidConfig)
	}
	return nil
}

// Subscribe adds a topic or changes its filter. It is refused after Assign.
func (c *Consumer) Subscribe(ctx context.Context, topic string, f Filter) error {
	if err := CheckLightParent(topic, c.clientCfg.LightParent); err != nil {
		return err
	}
	if engine := c.Engine(); engine != nil {
		if err := engine.checkFilter(ctx, topic, f); err != nil {
			return err
		}
	}
	engine, err := c.update(func() error {
		if c.assigned != nil {
			return protocol.Tagged(fmt.Sprintf("%s: subscription to topic %q: queues were assigned to it, and it can't share queues with its group too: use another PullConsumer", c.Life.Name, topic), protocol.ErrInvalidConfig)
		}
		c.cfg.Subscriptions[topic] = f
		return nil
	})
	if engine == nil {
		return err
	}
	if err = engine.Subscribe(ctx, topic, f); errors.Is(err, protocol.ErrAccessDenied) {
		_ = c.Unsubscribe(ctx, topic) // or brokers would deny every heartbeat; the denial matters more
	}
	return err
}

// Unsubscribe removes a topic.
func (c *Consumer) Unsubscribe(ctx context.Context, topic string) error {
	engine, err := c.update(func() error {
		delete(c.cfg.Subscriptions, topic)
		return nil
	})
	if engine == nil {
		return err
	}
	return engine.Unsubscribe(ctx, topic)
}

// Assign replaces the assigned queues. It is refused if there are subscriptions.
func (c *Consumer) Assign(ctx context.Context, queues []message.Queue) error {
	queues = append([]message.Queue{}, queues...)
	slices.SortFunc(queues, message.Queue.Compare)
	queues = slices.Compact(queues)
	engine, err := c.update(func() error {
		if len(c.cfg.Subscriptions) > 0 {
			return protocol.Tagged(fmt.Sprintf("%s: assignment of queues: it shares those of its Subscriptions with its group, and can't be assigned others too: use another PullConsumer", c.Life.Name), protocol.ErrInvalidConfig)
		}
		c.assigned = queues
		return nil
	})
	if engine == nil {
		return err
	}
	return engine.Assign(ctx, queues)
}

// Assignment returns the assigned queues, or else those that the engine holds.
func (c *Consumer) Assignment() []message.Queue {
	if c.Life.State() >= node.Closing {
		return nil
	}
	c.mu.Lock()
	assigned := slices.Clone(c.assigned)
	c.mu.Unlock()
	if assigned != nil {
		return assigned
	}
	if c.Life.Check() != nil {
		return nil
	}
	return c.engine.Load().Assignment()
}

// Pause pauses the given queues, or all if none is given.
func (c *Consumer) Pause(queues ...message.Queue) {
	c.pauses.Pause(queues...)
	c.pausesChanged()
}

// Resume undoes Pause.
func (c *Consumer) Resume(queues ...message.Queue) {
	c.pauses.Resume(queues...)
	c.pausesChanged()
}

func (c *Consumer) pausesChanged() {
	if engine := c.engine.Load(); engine != nil {
		engine.PausesChanged()
	}
}

// Announce looks up the subscribed topics that have no route yet, and sends every broker a
// heartbeat. The background work would do so a little later, so errors are left to it.
func (c *Consumer) Announce(ctx context.Context) {
	if c.Life.Check() != nil {
		return
	}
	for _, sub := range c.Engine().subs.all() {
		if !sub.internal && c.client.Cached(sub.topic) == nil {
			_, _, _ = c.client.Refresh(ctx, sub.topic)
		}
	}
	_ = c.client.HeartbeatAll(ctx)
}
