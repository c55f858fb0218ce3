package broker

import (
	"context"
	"strings"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// holding is something that a connection keeps after a request: a place in a group, a queue's lock, or lite topics.
type holding struct {
	producer, consumer string // groups
	brief              bool   // from a heartbeat without subscriptions, which leaves the known ones
	locked             message.Queue
	liteParent         string
}

// serveRevocable serves a runtime account. A revocation ends its reads, which include all long
// polls, and takes away its holdings. A write that has been admitted completes.
func (c *conn) serveRevocable(ctx context.Context, caller *access.Caller, route node.Route, role *replication.Role, q protocol.Request) (resp any, err error) {
	serve := func(ctx context.Context) (err error) {
		resp, err = c.serveWithFaults(ctx, route, role, q)
		return err
	}
	if route.Traits&(node.MasterOnly|node.Replicated|node.NoLease) != 0 {
		err = serve(ctx)
		c.watchHoldings(caller, q) // an injected fault may hide a success
	} else if err = caller.Guard(ctx, route.Access, q, serve); err != nil {
		if pulled, _ := resp.(*protocol.PullMessageResponse); pulled != nil && pulled.Code == protocol.PullOffsetMoved {
			return resp, nil // a reset is handed out only once
		}
		return nil, err
	}
	return resp, err
}

func (c *conn) watchHoldings(caller *access.Caller, request protocol.Request) {
	member := func(h holding, consumers ...protocol.ConsumerData) {
		c.watch(caller, h, access.Typed(access.Heartbeat), &protocol.HeartbeatRequest{Consumers: consumers}, func() {
			c.broker.clients.Evict(c.session.ID, h.producer, h.consumer)
			if h.consumer != "" && c.session.Peer != nil { // it must give up the queues that it may still read
				c.broker.env.Notify(c.session.Peer, &protocol.NotifyConsumerIDsChangedRequest{Group: h.consumer})
			}
		})
	}
	switch q := request.(type) {
	case *protocol.HeartbeatRequest:
		for _, group := range q.Producers {
			member(holding{producer: strings.Clone(group)})
		}
		for _, consumer := range q.Consumers {
			own := protocol.ConsumerData{Group: strings.Clone(consumer.Group)}
			for _, sub := range consumer.Subscriptions {
				own.Subscriptions = append(own.Subscriptions, protocol.Subscription{Topic: strings.Clone(sub.Topic)})
			}
			member(holding{consumer: own.Group, brief: q.WithoutSubscriptions}, own)
		}
	case *protocol.UnregisterClientRequest:
		c.setWatch(holding{producer: q.ProducerGroup}, nil)
		c.setWatch(holding{consumer: q.ConsumerGroup}, nil)
		c.setWatch(holding{consumer: q.ConsumerGroup, brief: true}, nil)
	case *protocol.LockQueuesRequest:
		group, client := strings.Clone(q.Group), strings.Clone(q.ClientID)
		for _, queue := range q.Queues {
			queue.Topic, queue.BrokerName = strings.Clone(queue.Topic), strings.Clone(queue.BrokerName)
			own := &protocol.LockQueuesRequest{Group: group, Queues: []message.Queue{queue}}
			c.watch(caller, holding{consumer: group, locked: queue}, access.Lock, own, func() {
				c.broker.clients.RevokeLocks(group, client, own.Queues)
			})
		}
	case *protocol.SyncLiteRequest:
		own := &protocol.SyncLiteRequest{Group: strings.Clone(q.Group), Topic: strings.Clone(q.Topic)}
		c.watch(caller, holding{consumer: own.Group, liteParent: own.Topic}, access.Consume, own, func() {
			c.broker.lite.Evict(c.session.ID, own.Group, own.Topic)
		})
	case *protocol.UnlockQueuesRequest:
		for _, queue := range q.Queues {
			c.setWatch(holding{consumer: q.Group, locked: queue}, nil)
		}
	}
}

// watch runs release once the caller may no longer make request q.
func (c *conn) watch(caller *access.Caller, h holding, rule access.Rule, q protocol.Request, release func()) {
	c.setWatch(h, caller.Watch(rule, q, func(error) {
		_ = c.session.Register(func() { c.afterPause(func(context.Context) { release() }) }) // the broker of an ended session may have stopped
	}))
}

// setWatch replaces the watch of a holding. A nil stop only ends it.
func (c *conn) setWatch(h holding, stop func()) {
	unused := stop
	_ = c.session.Register(func() { // an ended session needs no watch
		if c.watches == nil {
			c.watches = make(map[holding]func())
		}
		unused, c.watches[h] = c.watches[h], stop
		if stop == nil {
			delete(c.watches, h)
		}
	})
	if unused != nil {
		unused()
	}
}
