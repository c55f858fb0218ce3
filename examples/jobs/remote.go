package main

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/pocketmq/pocketmq"
)

// remote starts clients of Apache RocketMQ or pocketmq serve. An embedded queue does not need this file.
type remote struct {
	nameServers []string
	transport   pocketmq.Transport
	log         *slog.Logger
	admin       *pocketmq.Admin
	shutdowns   []func(context.Context) error
}

func (s *shop) connect(ctx context.Context, nameServer string) (broker, error) {
	r := &remote{nameServers: []string{nameServer}, transport: pocketmq.TCP("127.0.0.1"), log: s.log}
	admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: r.nameServers, Transport: r.transport})
	if err != nil {
		return nil, err
	}
	r.admin = admin
	return r, admin.Start(ctx)
}

func (r *remote) Admin() *pocketmq.Admin { return r.admin }

func (r *remote) StartProducer(ctx context.Context, cfg pocketmq.ProducerConfig) (*pocketmq.Producer, error) {
	cfg.NameServers, cfg.Transport, cfg.Logger = r.nameServers, r.transport, r.log
	p, err := pocketmq.NewProducer(cfg)
	if err != nil {
		return nil, err
	}
	r.shutdowns = append(r.shutdowns, p.Shutdown)
	return p, p.Start(ctx)
}

func (r *remote) StartConsumer(ctx context.Context, cfg pocketmq.ConsumerConfig) (*pocketmq.Consumer, error) {
	cfg.NameServers, cfg.Transport, cfg.Logger = r.nameServers, r.transport, r.log
	c, err := pocketmq.NewConsumer(cfg)
	if err != nil {
		return nil, err
	}
	r.shutdowns = append(r.shutdowns, c.Shutdown)
	return c, c.Start(ctx)
}

func (r *remote) Shutdown(ctx context.Context) error {
	errs := make([]error, len(r.shutdowns))
	var clients sync.WaitGroup
	for i, shutdown := range r.shutdowns {
		clients.Go(func() { errs[i] = shutdown(ctx) })
	}
	clients.Wait()
	return errors.Join(append(errs, r.admin.Close())...)
}
