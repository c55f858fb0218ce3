//go:build linux && !nats

package main

import (
	"context"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
)

var ctx = context.Background()

type queue struct {
	c *pocketmq.Cluster
	p *pocketmq.Producer
}

func open(dir string, mode flushMode) queue {
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
		Dir:           dir,
		Durable:       mode == synced,
		Topics:        map[string]int{"jobs": 4},
		Subscriptions: map[string][]string{"workers": {"jobs"}},
		Groups:        []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{KeepUnconsumed: true}}},
	})
	check(err)
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{SendTimeout: time.Minute}) // for busy machines
	check(err)
	return queue{c, p}
}

func (q queue) send(body []byte) {
	_, err := q.p.Send(ctx, &pocketmq.Message{Topic: "jobs", Body: body})
	check(err)
}

// fill sends n messages asynchronously, and waits for their acknowledgements.
func (q queue) fill(n int, body []byte) {
	var sent sync.WaitGroup
	for range n {
		sent.Add(1)
		check(q.p.SendAsync(ctx, &pocketmq.Message{Topic: "jobs", Body: body}, func(_ *pocketmq.SendResult, err error) {
			check(err)
			sent.Done()
		}))
	}
	sent.Wait()
}

func (q queue) consume(handle func()) {
	_, err := q.c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group: "workers", Subscriptions: map[string]pocketmq.Filter{"jobs": {}},
		Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
			handle()
			return nil
		}),
	})
	check(err)
}

func (q queue) close() { check(q.c.Shutdown(ctx)) }
