package main

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/pocketmq/pocketmq"
)

// The ordinary workloads make the calls of an application. A message has a tag, a key, two
// properties and a sharding key, which selects one of 8 queues. Its context can be cancelled.
// JetStream gets the same as headers and 8 subjects.

const customers = 1000 // sharding keys

// orders yields the keys of successive messages. Safe for concurrent use.
type orders struct {
	ids  []string
	sent atomic.Int64
}

func newOrders() *orders {
	o := &orders{ids: make([]string, 1<<16)}
	for i := range o.ids {
		o.ids[i] = "order-" + strconv.Itoa(i)
	}
	return o
}

func (o *orders) next() (key []string, customer int) {
	i := int(o.sent.Add(1))
	return o.ids[i%len(o.ids):][:1], i % customers
}

// context returns a context that ends with b.
func (b *broker) context() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	stop := b.close
	b.close = func() {
		cancel()
		stop()
	}
	return ctx
}

func (b *broker) sendOrdinary(p *pocketmq.Producer, a *acks) {
	ctx := b.context()
	o := newOrders()
	properties := map[string]string{"region": "eu", "source": "checkout"}
	message := func(body []byte) *pocketmq.Message {
		key, customer := o.next()
		return &pocketmq.Message{Topic: benchTopic, Body: body, Tag: "created", Keys: key, ShardingKey: o.ids[customer], Properties: properties}
	}
	acked := func(_ *pocketmq.SendResult, err error) { a.done(err) }
	b.batch = nil
	b.send = func(body []byte) error {
		_, err := p.Send(ctx, message(body))
		return err
	}
	b.async = func(body []byte) error {
		a.pending.Add(1)
		return p.SendAsync(ctx, message(body), acked)
	}
}

func subjects() (names []string) {
	for i := range defaultQueues {
		names = append(names, benchTopic+"."+strconv.Itoa(i))
	}
	return names
}

func (b *broker) publishOrdinary(js jetstream.JetStream) {
	ctx := b.context()
	o := newOrders()
	names := subjects()
	tag := []string{"created"}
	region := []string{"eu"}
	source := []string{"checkout"}
	message := func(body []byte) *nats.Msg {
		key, customer := o.next()
		return &nats.Msg{Subject: names[customer%len(names)], Data: body, Header: nats.Header{"tag": tag, "key": key, "region": region, "source": source}}
	}
	b.send = func(body []byte) error {
		_, err := js.PublishMsg(ctx, message(body))
		return err
	}
	b.async = func(body []byte) error {
		_, err := js.PublishMsgAsync(message(body), jetstream.WithStallWait(time.Minute))
		return err
	}
}
