package access

import (
	"errors"
	"strings"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Rule returns nil if the caller may make a request. It changes nothing. The rules of
// this file take the topic and the group from the request's Info.
type Rule func(*Caller, protocol.Request) error

// ErrAllowAnyone is a Rule's result for a request that needs no account.
var ErrAllowAnyone = errors.New("allowed without an account")

// Typed returns a Rule for one request type.
func Typed[Q protocol.Request](rule func(*Caller, Q) error) Rule {
	return func(c *Caller, q protocol.Request) error {
		typed, ok := q.(Q)
		if !ok {
			return Admin(c, q)
		}
		return rule(c, typed)
	}
}

// Account allows every account. Use it for requests that touch no topic or group.
func Account(*Caller, protocol.Request) error { return nil } // Authorize denies other callers

// Admin allows administrators and servers. Use it for changes of settings, and for
// queries that span topics or groups. A runtime account may make those that Caller.uses lists.
func Admin(c *Caller, q protocol.Request) error {
	switch info := q.Info(); {
	case c.IsAdmin(), c.Revocable() && len(c.uses(q)) > 0: // Authorize checks them
		return nil
	case info.Topic != "":
		return c.deny("admin permission for request code %d on topic %.127q", info.Code, info.Topic)
	case info.Group != "":
		return c.deny("admin permission for request code %d on group %.127q", info.Code, info.Group)
	default:
		return c.deny("admin permission for request code %d", info.Code)
	}
}

// Publish needs PUB on the topic.
func Publish(c *Caller, q protocol.Request) error { return c.Topic(q.Info().Topic, acl.Pub) }

// Read needs SUB or Get on the topic.
func Read(c *Caller, q protocol.Request) error { return c.Topic(q.Info().Topic, acl.Sub|actGet) }

// Consume needs SUB on the topic and on the group.
func Consume(c *Caller, q protocol.Request) error {
	info := q.Info()
	return c.Consume(info.Group, info.Topic)
}

// Pull is Consume. A tool that commits nothing may also read the dead letters of a group that the caller may consume as.
func Pull(c *Caller, q *protocol.PullMessageRequest) error {
	owner, holdsDeadLetters := strings.CutPrefix(q.Topic, message.DLQPrefix)
	browses := q.Group == message.ToolsGroup && !q.Commit
	if holdsDeadLetters && browses && c.Consume(owner, q.Topic) == nil {
		return nil
	}
	return Consume(c, q)
}

// Commit needs SUB or Update on the topic and on the group.
func Commit(c *Caller, q protocol.Request) error {
	info := q.Info()
	return c.both(info.Group, info.Topic, acl.Sub|actUpdate)
}

// ChangeJob allows administrators, and the accounts that may commit.
func ChangeJob(c *Caller, q protocol.Request) error {
	if c.IsAdmin() {
		return nil
	}
	return Commit(c, q)
}

// DescribeTopic allows administrators, and accounts with PUB, SUB or Get on the topic. Use
// it for queries that return no message.
func DescribeTopic(c *Caller, q protocol.Request) error {
	if c.IsAdmin() {
		return nil
	}
	return c.Topic(q.Info().Topic, acl.Pub|acl.Sub|actGet)
}

// DescribeGroup allows administrators, and accounts with SUB or Get on the group and on the
// topic, if the request names one. Use it for queries that return no message.
func DescribeGroup(c *Caller, q protocol.Request) error {
	switch info := q.Info(); {
	case c.IsAdmin():
		return nil
	case info.Topic == "":
		return c.group(info.Group, acl.Sub|actGet)
	default:
		return c.both(info.Group, info.Topic, acl.Sub|actGet)
	}
}

// Reply needs PUB on the cluster's reply topic, and what Send needs for the stored copy.
func Reply(c *Caller, q *protocol.SendReplyRequest) error {
	if err := Send(c, &q.Message); err != nil {
		return err
	}
	return c.Topic(c.policy.replyTopic, acl.Pub)
}

// Send needs PUB on the topic and on every light queue. A retry must not be of a denied
// topic, because its consumers see it under the original topic.
func Send(c *Caller, q *protocol.SendMessageRequest) error {
	switch err := c.Topic(q.Topic, acl.Pub); {
	case err != nil:
		return err
	case message.IsRetryTopic(q.Topic) && c.deniesOrigin(q.Topic, q.Topic, q.Properties):
		return c.denyCopy(q.Topic)
	case message.HoldsCopies(q.Topic): // copies enter no light queue
		return nil
	}
	if err := c.lightQueues(q.Properties); err != nil || !q.Batch {
		return err
	}
	for item, err := range message.BatchItems(q.Body) {
		if err != nil {
			return protocol.Errorf(protocol.MessageIllegal, "%v", err)
		}
		if err := c.lightQueues(string(item.Properties)); err != nil {
			return err
		}
	}
	return nil
}

func (c *Caller) lightQueues(properties string) error {
	for name, list := range message.Properties(properties) {
		if name != message.PropInnerMultiDispatch {
			continue
		}
		for queue := range strings.SplitSeq(list, ",") {
			if err := c.Topic(queue, acl.Pub); err != nil {
				return err
			}
		}
	}
	return nil
}

// Heartbeat needs SUB on every consumer group and subscribed topic.
func Heartbeat(c *Caller, q *protocol.HeartbeatRequest) error {
	for _, consumer := range q.Consumers {
		if err := c.Group(consumer.Group); err != nil {
			return err
		}
		for _, sub := range consumer.Subscriptions {
			if err := c.Topic(sub.Topic, acl.Sub); err != nil {
				return err
			}
		}
	}
	return nil
}

// Unregister needs SUB on the consumer group, if there is one.
func Unregister(c *Caller, q *protocol.UnregisterClientRequest) error {
	if q.ConsumerGroup == "" {
		return nil
	}
	return c.Group(q.ConsumerGroup)
}

// Lock needs SUB on the group and on the topic of every queue to lock or unlock.
func Lock(c *Caller, request protocol.Request) error {
	var queues []message.Queue
	switch q := request.(type) {
	case *protocol.LockQueuesRequest:
		queues = q.Queues
	case *protocol.UnlockQueuesRequest:
		queues = q.Queues
	default:
		return Admin(c, request)
	}
	for _, queue := range queues {
		if err := c.Topic(queue.Topic, acl.Sub); err != nil {
			return err
		}
	}
	return c.Group(request.Info().Group)
}

// BatchAck needs SUB on the topic and the group of every acknowledgement.
func BatchAck(c *Caller, q *protocol.BatchAckRequest) error {
	for i := range q.Acks {
		if err := c.Consume(q.Acks[i].Group, q.Acks[i].Topic); err != nil {
			return err
		}
	}
	return nil
}

// UpdateSubscription lets a consumer begin its subscription. Other changes need an admin.
func UpdateSubscription(c *Caller, q *protocol.UpdateSubscriptionRequest) error {
	if begins(q) && !c.IsAdmin() {
		return Commit(c, q)
	}
	return Admin(c, q)
}

func begins(q *protocol.UpdateSubscriptionRequest) bool {
	return q.State == protocol.SubscriptionActive && !q.FromStart
}

// ListSubscriptions is DescribeGroup for one group, and Admin for all.
func ListSubscriptions(c *Caller, q *protocol.ListSubscriptionsRequest) error {
	if q.Group == "" {
		return Admin(c, q)
	}
	return DescribeGroup(c, q)
}
