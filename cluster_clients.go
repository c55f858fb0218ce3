package pocketmq

import (
	"context"
	"log/slog"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/node"
)

// clusterClient is a client that was started through the cluster.
type clusterClient struct {
	life     *node.Lifecycle
	consumer *consume.Consumer // nil for other clients
	producer *Producer         // likewise
	service  Service           // nil for clients
	close    func() error
	shutdown func(context.Context) error
	client   func() *client.Client // nil for a service
}

// addNameServers gives a client name servers of the cluster, unless it uses those of another cluster.
func (c *Cluster) addNameServers(cl clusterClient, addrs ...string) {
	if cl.client == nil || !slices.ContainsFunc(c.NameServerAddrs(), cl.client().HasNameServer) {
		return
	}
	for _, addr := range addrs {
		cl.client().AddNameServer(addr)
	}
}

// StartProducer starts a producer of this cluster; it is closed with the
// cluster. NameServers, Transport, Timings and Logger are filled in where they
// are not set. If NameServers lists a name server of this cluster, the producer also
// uses the cluster's other ones. Otherwise it uses only those listed.
func (c *Cluster) StartProducer(ctx context.Context, cfg ProducerConfig) (*Producer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	cl, err := newProducer(cfg, c.wire.events, &c.wire)
	if err != nil {
		return nil, err
	}
	return startClient(ctx, c, cl, clusterClient{life: &cl.impl.Life, producer: cl, close: cl.Close, shutdown: cl.Shutdown, client: cl.impl.Client})
}

// Producers returns the running producers that StartProducer has started, oldest first.
func (c *Cluster) Producers() (running []*Producer) {
	for _, cl := range c.startedClients() {
		if cl.producer != nil && cl.life.Check() == nil {
			running = append(running, cl.producer)
		}
	}
	return running
}

// StartConsumer starts a consumer of this cluster; see StartProducer.
func (c *Cluster) StartConsumer(ctx context.Context, cfg ConsumerConfig) (*Consumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	cl, err := newConsumer(cfg, c.wire.events, c.wire.faults)
	if err != nil {
		return nil, err
	}
	return startClient(ctx, c, cl, consumerClient(&cl.impl))
}

// StartPullConsumer starts a pull consumer of this cluster; see StartProducer.
func (c *Cluster) StartPullConsumer(ctx context.Context, cfg PullConsumerConfig) (*PullConsumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	cl, err := newPullConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	return startClient(ctx, c, cl, consumerClient(&cl.impl))
}

// StartSimpleConsumer starts a simple consumer of this cluster; see StartProducer.
func (c *Cluster) StartSimpleConsumer(ctx context.Context, cfg SimpleConsumerConfig) (*SimpleConsumer, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	cl, err := newSimpleConsumer(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	return startClient(ctx, c, cl, consumerClient(&cl.impl))
}

func consumerClient(c *consume.Consumer) clusterClient {
	return clusterClient{life: &c.Life, consumer: c, close: c.Close, shutdown: c.Shutdown, client: c.Client}
}

// StartTable starts a table of this cluster; see StartProducer.
func (c *Cluster) StartTable(ctx context.Context, cfg TableConfig) (*Table, error) {
	c.fillIn(&cfg.NameServers, &cfg.Transport, &cfg.Timings, &cfg.Logger)
	cl, err := newTable(cfg, c.wire.events)
	if err != nil {
		return nil, err
	}
	return startClient(ctx, c, cl, clusterClient{
		life: &cl.impl.Life, close: cl.Close, shutdown: func(context.Context) error { return cl.Close() }, client: cl.impl.Client,
	})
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

// startClient starts public, which cl describes, and has the cluster close it.
func startClient[T interface{ Start(context.Context) error }](ctx context.Context, c *Cluster, public T, cl clusterClient) (none T, _ error) {
	if err := c.whileOpen(ctx, func(ctx context.Context) error { return c.do(ctx, public.Start) }); err != nil {
		return none, err
	}
	c.mu.Lock()
	if c.ctx.Err() == nil { // else Close has already copied the list
		c.clients = slices.DeleteFunc(c.clients, func(o clusterClient) bool { return o.life.State() == node.Closed })
		c.clients = append(c.clients, cl)
		c.mu.Unlock()
		c.addNameServers(cl, c.NameServerAddrs()...) // some may have been added while it started
		return public, nil
	}
	c.mu.Unlock()
	_ = cl.close() // the caller never sees this client
	return none, c.life.ErrClosed()
}

// startedClients returns a copy of the list of clients.
func (c *Cluster) startedClients() []clusterClient {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.clients)
}
