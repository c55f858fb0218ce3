package pocketmq

import (
	"context"
	"log/slog"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/consume"
	"github.com/pocketmq/pocketmq/internal/node"
)

// clusterClient is a client that was started through the cluster.
type clusterClient struct {
	life     *node.Lifecycle
	consumer *consume.Consumer // nil for other clients
	close    func() error
	shutdown func(context.Context) error
	client   func() *client.Client
}

// StartProducer starts a producer of this cluster; it is closed with the
// cluster. NameServers, Transport, Timings and Logger are filled in where they
// are not set.
func (c *Cluster) StartProducer(ctx context.Context, cfg ProducerConfig) (*Producer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	p, err := newProducer(cfg, c.wire.events, c.wire.faults)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, p.Start, clusterClient{
		life: &p.impl.Life, close: p.Close, shutdown: p.Shutdown, client: p.impl.Client,
	}); err != nil {
		return nil, err
	}
	return p, nil
}

// StartConsumer starts a consumer of this cluster; see StartProducer.
func (c *Cluster) StartConsumer(ctx context.Context, cfg ConsumerConfig) (*Consumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	co, err := newConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, co.Start, consumerClient(&co.impl)); err != nil {
		return nil, err
	}
	return co, nil
}

// StartPullConsumer starts a pull consumer of this cluster; see StartProducer.
func (c *Cluster) StartPullConsumer(ctx context.Context, cfg PullConsumerConfig) (*PullConsumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	co, err := newPullConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, co.Start, consumerClient(&co.impl)); err != nil {
		return nil, err
	}
	return co, nil
}

// StartSimpleConsumer starts a simple consumer of this cluster; see StartProducer.
func (c *Cluster) StartSimpleConsumer(ctx context.Context, cfg SimpleConsumerConfig) (*SimpleConsumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	co, err := newSimpleConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, co.Start, consumerClient(&co.impl)); err != nil {
		return nil, err
	}
	return co, nil
}

func consumerClient(c *consume.Consumer) clusterClient {
	return clusterClient{life: &c.Life, consumer: c, close: c.Close, shutdown: c.Shutdown, client: c.Client}
}

// StartTable starts a table of this cluster; see StartProducer.
func (c *Cluster) StartTable(ctx context.Context, cfg TableConfig) (*Table, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	t, err := newTable(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	if err := c.startClient(ctx, t.Start, clusterClient{
		life: &t.impl.Life, close: t.Close, shutdown: func(context.Context) error { return t.Close() }, client: t.impl.Client,
	}); err != nil {
		return nil, err
	}
	return t, nil
}

func (c *Cluster) fillIn(servers *[]string, tr *Transport, t *Timings, l **slog.Logger) {
	if len(*servers) == 0 {
		*servers = c.NameServerAddrs()
	}
	if *tr == nil {
		*tr = c.cfg.Transport
	}
	*t = t.over(c.cfg.Timings)
	if *l == nil {
		*l = c.cfg.Logger
	}
}

func (c *Cluster) startClient(ctx context.Context, start func(context.Context) error, cl clusterClient) error {
	if err := c.whileOpen(ctx, func(ctx context.Context) error { return c.do(ctx, start) }); err != nil {
		return err
	}
	c.mu.Lock()
	if c.ctx.Err() == nil { // else Close has already copied the list
		c.clients = slices.DeleteFunc(c.clients, func(o clusterClient) bool { return o.life.State() == node.Closed })
		c.clients = append(c.clients, cl)
		c.mu.Unlock()
		for _, addr := range c.NameServerAddrs() { // those added while it started
			cl.client().AddNameServer(addr)
		}
		return nil
	}
	c.mu.Unlock()
	_ = cl.close() // the caller never sees this client
	return c.life.ErrClosed()
}
