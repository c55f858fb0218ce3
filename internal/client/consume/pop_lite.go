package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// With LiteTopics, a held queue is the parent at one broker group. The consumer group is a wildcard
// group, and the master chooses the lite topics of each pop.

// callPopping runs a pop or a notification at the master of q. A master knows a lite client only
// for one connection and role, so the client registers again whenever it is refused.
func (pp *popper) callPopping(ctx context.Context, q message.Queue, timeout time.Duration,
	call func(_ context.Context, _ protocol.Conn, liteClient string) error) error {
	return pp.brokers.callMaster(ctx, q.BrokerName, timeout, func(ctx context.Context, conn protocol.Conn) error {
		if pp.cfg.popMode(q.Topic) != popLite {
			return call(ctx, conn, "")
		}
		if err := call(ctx, conn, pp.cfg.ClientID); client.ErrorCode(err) != protocol.SubscriptionNotExist {
			return err
		}
		if err := pp.registerLite(ctx, conn, q); err != nil {
			return err
		}
		return call(ctx, conn, pp.cfg.ClientID)
	})
}

// registerLite subscribes the client to all lite topics of q's topic at one master.
func (pp *popper) registerLite(ctx context.Context, conn protocol.Conn, q message.Queue) error {
	resp, err := protocol.Call(ctx, conn, &protocol.SyncLiteRequest{
		Group: pp.cfg.Group, Topic: q.Topic, ClientID: pp.cfg.ClientID, Replace: true, Wildcard: true,
	})
	if client.ErrorCode(err) == protocol.RequestCodeNotSupported || err == nil && !resp.Wildcard {
		return protocol.Errorf(protocol.RequestCodeNotSupported, "%s is RocketMQ's broker or an older one, and cannot serve LiteTopics: "+
			"use a lite consumer of a gRPC SDK", q.BrokerName)
	}
	return err
}

// checkLite fails if a master of the topic would refuse registerLite. It runs before the heartbeat,
// which would begin a subscription that no consumer reads. Other failures are left to the rebalance.
func (bc *brokerCalls) checkLite(ctx context.Context, topic string) error {
	if !bc.cfg.LiteTopics {
		return nil
	}
	route, err := bc.route(ctx, topic, false, nil)
	if err != nil {
		return nil
	}
	check := sendOnly(&protocol.SyncLiteRequest{
		Group: bc.cfg.Group, Topic: topic, ClientID: bc.cfg.ClientID, Replace: true, Wildcard: true, CheckOnly: true,
	})
	return node.Each(popQueues(route), func(q message.Queue) error {
		err := bc.callMaster(ctx, q.BrokerName, popTimeout, check)
		if client.ErrorCode(err) == protocol.InvalidParameter || errors.Is(err, protocol.ErrDiskFull) {
			return fmt.Errorf("topic %q: %w", topic, err)
		}
		return nil
	})
}

// poppedQueue returns the queue that the receipt of a record names, after a pop of q.
func (pp *popper) poppedQueue(q message.Queue, record []byte) message.Queue {
	if pp.cfg.popMode(q.Topic) != popLite {
		return q
	}
	v, err := message.ParseView(record)
	if err != nil { // decoding reports it
		return q
	}
	name, _ := message.PropertyBytes(v.Properties(), lite.Property)
	q.Topic = lite.Queue(q.Topic, string(name))
	return q
}
