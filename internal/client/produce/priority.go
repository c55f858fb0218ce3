package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A priority is only a choice of queue. RocketMQ's property for it is not sent, because brokers
// do not apply that to a batch, and RocketMQ's not to a delayed or transactional message.

// priorityQueues returns the writable queues that a message with a priority may enter: one on each
// broker group. Priority 0 may enter any queue where the route shows no priority topic.
func priorityQueues(route *client.Route, priority int) []message.Queue {
	if priority == 0 && !slices.ContainsFunc(route.Queues, hasPriorities) {
		return route.Publish
	}
	var queues []message.Queue
	for rest := route.Publish; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].BrokerName == rest[0].BrokerName {
			n++
		}
		data := queueDataOf(route, rest[0].BrokerName)
		rank := min(priority, n-1)
		switch {
		case priority == 0 && !hasPriorities(data):
			queues = append(queues, rest[:n]...)
		case data.SysFlag&protocol.SysFlagReversePriorities != 0:
			queues = append(queues, rest[n-1-rank])
		default:
			queues = append(queues, rest[rank])
		}
		rest = rest[n:]
	}
	return queues
}

// withLowestPriority returns the queue of a key whose hash has selected q among queues. In a priority topic
// that is the lowest priority at q's broker group, so a key has the same broker group in every type of topic.
func withLowestPriority(route *client.Route, queues []message.Queue, q message.Queue) message.Queue {
	data := queueDataOf(route, q.BrokerName)
	if !hasPriorities(data) {
		return q
	}
	isReversed := data.SysFlag&protocol.SysFlagReversePriorities != 0
	for _, other := range queues {
		isLower := other.QueueID < q.QueueID
		if isReversed {
			isLower = other.QueueID > q.QueueID
		}
		if isLower && other.BrokerName == q.BrokerName {
			q = other
		}
	}
	return q
}

func hasPriorities(data protocol.QueueData) bool { return data.SysFlag&protocol.SysFlagPriorities != 0 }

// queueDataOf returns the zero value if the route is nil or lacks the broker group.
func queueDataOf(route *client.Route, broker string) protocol.QueueData {
	if route != nil {
		for _, data := range route.Queues {
			if data.BrokerName == broker {
				return data
			}
		}
	}
	return protocol.QueueData{}
}

// requirePriorities refuses a topic in which a priority would have no effect. RocketMQ's routes
// do not show the type, so its broker is queried once.
func (p *Producer) requirePriorities(ctx context.Context, addr string, q message.Queue) error {
	if hasPriorities(queueDataOf(p.client.Cached(q.Topic), q.BrokerName)) {
		return nil
	}
	checked := &p.rotationOf(q.Topic).priorityBrokers
	_, known := checked.Load(q.BrokerName)
	if known {
		return nil
	}
	resp, err := client.Call(ctx, p.client, addr, &protocol.GetTopicConfigRequest{Topic: q.Topic})
	missing := client.ErrorCode(err) == protocol.TopicNotExist
	otherType := err == nil && resp.Config.Attributes.Map()["message.type"] != "PRIORITY"
	switch {
	case missing || otherType:
		return protocol.Errorf(protocol.MessageIllegal,
			"the message has a priority, but %s is not a priority topic: create it with the message type PRIORITY and a queue for each priority", q.Topic)
	case errors.Is(err, protocol.ErrAccessDenied): // the account may still send
	case client.IsServerError(err):
		return err
	case err != nil: // not ErrUnknownOutcome: the message has not left
		return protocol.Tagged(fmt.Sprintf("query for the topic's type: %v", err), protocol.ErrUnreachable)
	}
	checked.Store(q.BrokerName, struct{}{})
	return nil
}
