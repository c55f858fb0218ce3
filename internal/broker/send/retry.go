package send

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/discarded"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// firstRetryLevel is the delay level of the first retry. Each further retry uses
// the next level.
const firstRetryLevel = 3

// errDropped means that a message is acknowledged without being stored.
var errDropped = errors.New("the consumer group has no retry queues: failed message dropped")

// maySendBack checks the stored message, not the topic that the request names: the group
// could otherwise read any message through its %RETRY% topic.
func (h *Handlers) maySendBack(c *access.Caller, q *protocol.ConsumerSendMsgBackRequest) error {
	if err := c.Group(q.Group); err != nil {
		return err
	}
	return c.RecordAt(q.Position, q.Group, h.Storage.Record)
}

// sendBack stores a copy of a message that a consumer failed to handle: in the
// group's %RETRY% topic after a delay, or in its %DLQ% topic after the last retry.
// Java: AbstractSendMessageProcessor.consumerSendMsgBack.
//
// Differs: with failover it waits for the slaves. The consumer commits the original
// next, so the copy has to survive the master. A read-only broker accepts it, so that it can be drained.
func (h *Handlers) sendBack(ctx context.Context, _ *node.Session, q *protocol.ConsumerSendMsgBackRequest) (*protocol.ConsumerSendMsgBackResponse, error) {
	if err := h.enter(protocol.PermRead | protocol.PermWrite); err != nil {
		return nil, err
	}
	defer h.inFlight.Leave()
	group, err := h.Meta.UseGroup(q.Group)
	if err != nil {
		return nil, err
	}
	if err := h.checkResend(group, q); err != nil {
		return nil, err
	}
	if dropsFailed(group) && hasFailed(q) {
		return &protocol.ConsumerSendMsgBackResponse{}, nil
	}
	retry, err := h.writableTopic(metadata.RetryTopic(group, q.UnitMode))
	if err != nil {
		return nil, err
	}
	v, err := h.failedMessage(q)
	if err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "look message by offset failed, %d: %v", q.Position, err)
	}
	if h.IsReplaced(q.Group, v) {
		return &protocol.ConsumerSendMsgBackResponse{}, nil
	}
	rec, err := h.retryRecord(group, retry, v, q)
	if err != nil {
		return nil, err
	}
	var at replication.Appended
	var bytes int
	var illegal error
	write := func(purpose store.Purpose, rec message.Record) (err error) {
		batch := h.Storage.Store().NewBatch()
		if illegal = batch.Add(&rec); illegal != nil {
			return illegal
		}
		bytes = batch.Bytes()
		serves := cmp.Or(statemark.ClosedBy(&rec), q.Position) // the mark of a replacement has the position after any move
		at, err = h.Replica.Append(ctx, batch, replication.Options{Wait: replication.WaitIfFailover, Purpose: purpose, Serves: serves})
		return err
	}
	err = h.Outcome(q.Group, q.Position, rec, h.markingReplacements(ctx, q.Group, v, write))
	if illegal != nil {
		return nil, illegalMessage(illegal)
	}
	dead := message.IsDLQTopic(rec.Topic)
	// RocketMQ reports every failure here as code 1 with the name of a status.
	switch refusal, refused := errors.AsType[*protocol.Error](err); {
	case refused:
		return nil, protocol.Errorf(protocol.SystemError, "SERVICE_NOT_AVAILABLE: %s", refusal.Remark)
	case err != nil:
		return nil, err
	case at.FlushTimedOut:
		return nil, protocol.Errorf(protocol.SystemError, "FLUSH_DISK_TIMEOUT: stored, but not flushed within %v", h.FlushTimeout)
	case at.ReplicaErr != nil:
		return nil, protocol.Errorf(protocol.SystemError, "FLUSH_SLAVE_TIMEOUT: %v", at.ReplicaErr)
	}
	topic := rec.Topic
	if !dead {
		topic = message.RetryTopic(q.Group)
	}
	h.Stats.Stored(at.StoreTime, topic, stats.Normal, 1, bytes)
	h.countSentBack(at.StoreTime, q.Group, rec.Properties, dead)
	return &protocol.ConsumerSendMsgBackResponse{DeadLetter: dead}, nil
}

// hasFailed reports whether a handler got the message of a send-back.
func hasFailed(q *protocol.ConsumerSendMsgBackRequest) bool { return q.Attempts >= 0 }

// isUnlimited reports the retry limit of a resend, and of a retry that a consumer leaves to other members.
func isUnlimited(limit *int32) bool { return limit != nil && *limit == math.MaxInt32 }

// isResend reports whether a send-back has the form that Admin.ResendDeadLetter gives it.
func isResend(q *protocol.ConsumerSendMsgBackRequest) bool {
	return q.DelayLevel == 1 && isUnlimited(q.MaxReconsumeTimes)
}

// markResent marks the copy of a dead letter. Its ReconsumeTimes counts the resend as a failure.
func markResent(props string) string {
	others := message.AppendWithout(nil, props, message.PropDLQOriginMessage)
	return string(message.AppendProperty(others, message.PropDLQOriginMessage, ResentMark))
}

// ResentMark is no message ID, so it differs from what RocketMQ stores in that property.
const ResentMark = "resent"

// discountResend leaves only failed attempts in the ReconsumeTimes of a new dead letter.
func discountResend(rec *message.Record) {
	if mark, _ := message.Property(rec.Properties, message.PropDLQOriginMessage); mark == ResentMark {
		rec.Properties = string(message.AppendWithout(nil, rec.Properties, message.PropDLQOriginMessage))
		rec.ReconsumeTimes--
	}
}

// checkResend refuses the send-back of Admin.ResendDeadLetter if the group would not get it.
func (h *Handlers) checkResend(group protocol.GroupConfig, q *protocol.ConsumerSendMsgBackRequest) error {
	if !isResend(q) {
		return nil
	}
	v, err := h.failedMessage(q)
	if err != nil || !message.IsDLQTopic(string(v.Topic())) {
		return nil // sendBack reports the error
	}
	topic, _ := message.PropertyBytes(v.Properties(), message.PropRetryTopic)
	switch {
	case h.IsDeleted(v):
		return protocol.Errorf(protocol.QueryNotFound, "the dead letter was deleted")
	case dropsFailed(group):
		return protocol.Errorf(protocol.IllegalOperation, "group %s has no retry queues; give it one, or send the message to topic %s again", q.Group, topic)
	case h.OnlyAssigned(q.Group, string(topic)):
		return protocol.Errorf(protocol.IllegalOperation, "group %s reads only assigned queues, not its retry topic; send the message to topic %s again",
			q.Group, topic)
	}
	return nil
}

// countSentBack counts a failed message under the topic that it was first sent to.
func (h *Handlers) countSentBack(now time.Time, group, props string, dead bool) {
	topic, _ := message.Property(props, message.PropRetryTopic)
	if _, ok := h.Meta.Topics.Get(topic); !ok {
		topic = message.RetryTopic(group)
	}
	h.Stats.SentBack(now, group, topic, dead)
}

// retryRecord returns the next copy of a failed message, with its destination.
func (h *Handlers) retryRecord(
	group protocol.GroupConfig, retry protocol.TopicConfig, v message.View, q *protocol.ConsumerSendMsgBackRequest,
) (rec message.Record, err error) {
	rec = h.copyRecord(v)
	countsAsAttempt := hasFailed(q) || q.DelayLevel < 0 // an undecodable message becomes a dead letter with its error
	if countsAsAttempt {
		rec.Properties = message.WithLastError(rec.Properties, q.LastError)
	} else {
		rec.ReconsumeTimes = v.ReconsumeTimes()
	}
	if isResend(q) && string(v.Topic()) == message.DLQTopic(q.Group) {
		rec.Properties = markResent(rec.Properties)
	}
	sentBack := int(rec.ReconsumeTimes) - 1 // decides the delay, as in RocketMQ
	rec.ReconsumeTimes = max(rec.ReconsumeTimes+h.PopFailures(q.Group, v), int32(min(q.Attempts, math.MaxInt32)))
	if q.DelayLevel < 0 || int(rec.ReconsumeTimes) > retryLimit(group, q.MaxReconsumeTimes) {
		dlq, err := h.deadLetterTopic(q.Group)
		rec.Topic = dlq.Name
		discountResend(&rec)
		return rec, err
	}
	rec.Topic, rec.QueueID = retry.Name, int32(rand.IntN(max(retry.WriteQueues, 1)))
	if q.Delay > 0 {
		err = h.setTimer(&rec, min(q.Delay, protocol.MaxRetryWait))
		return rec, err
	}
	err = h.schedule(&rec, cmp.Or(q.DelayLevel, firstRetryLevel+sentBack))
	return rec, err
}

// DeadLetter returns the copy of a message for a group's %DLQ% topic, which it creates.
func (h *Handlers) DeadLetter(group string, v message.View) (message.Record, error) {
	dlq, err := h.deadLetterTopic(group)
	rec := h.copyRecord(v)
	rec.Topic = dlq.Name
	discountResend(&rec)
	return rec, err
}

// failedMessage reads the record that a consumer sends back. After a power loss
// another message may be at that position; the consumer then sends its own copy.
//
// Differs: RocketMQ does not check the message's identity.
func (h *Handlers) failedMessage(q *protocol.ConsumerSendMsgBackRequest) (message.View, error) {
	v, err := h.Storage.Message(q.Position)
	if err != nil {
		return nil, err
	}
	if id, differs := compareID(v, q.MsgID); differs {
		return nil, fmt.Errorf("found message %s instead of %s: the end of the log was lost", id, q.MsgID)
	}
	if q.Topic != "" {
		first, _ := message.PropertyBytes(v.Properties(), message.PropRetryTopic)
		want := withoutNamespace(q.Topic)
		if withoutNamespace(string(v.Topic())) != want && withoutNamespace(string(first)) != want {
			return nil, fmt.Errorf("found a message of topic %s instead of %s: the end of the log was lost", v.Topic(), q.Topic)
		}
	}
	return v, nil
}

// compareID reports whether id certainly names another message than v, and returns
// v's ID of the same kind. Official clients send the unique key, or the offset
// message ID of a message without one.
func compareID(v message.View, id string) (stored string, differs bool) {
	if host, position, err := message.ParseOffsetMsgID(id); err == nil {
		return message.OffsetMsgID(v.StoreHost(), v.Position()), position == v.Position() && host != v.StoreHost()
	}
	key, _ := message.PropertyBytes(v.Properties(), message.PropUniqKey)
	if _, err := message.ParseUniqKey(id); err != nil {
		return "", false
	}
	if _, err := message.ParseUniqKey(string(key)); err != nil {
		return "", false
	}
	return string(key), !strings.EqualFold(id, string(key))
}

// withoutNamespace strips "namespace%" from a topic. Java: NamespaceUtil.
func withoutNamespace(topic string) string {
	prefix := ""
	for _, p := range []string{message.RetryPrefix, message.DLQPrefix} {
		if strings.HasPrefix(topic, p) {
			prefix = p
		}
	}
	rest := topic[len(prefix):]
	if i := strings.IndexByte(rest, '%'); i > 0 {
		rest = rest[i+1:]
	}
	return prefix + rest
}

// copyRecord returns v as its next delivery attempt, without a topic or queue.
func (h *Handlers) copyRecord(v message.View) message.Record {
	old := withoutOrigin(string(v.Properties()))
	props := make([]byte, 0, len(old)+len(v.Topic())+128)
	props = message.AppendWithout(props, old, message.PropDelay, message.PropWait, message.PropRealTopic, message.PropRealQueueID, message.PropPopCK)
	props = discarded.AppendDestination(props, v)
	if _, ok := message.Property(old, message.PropRetryTopic); !ok {
		props = message.AppendProperty(props, message.PropRetryTopic, string(v.Topic()))
	}
	if _, ok := message.Property(old, message.PropOriginMessageID); !ok {
		props = message.AppendProperty(props, message.PropOriginMessageID, message.OffsetMsgID(v.StoreHost(), v.Position()))
	}
	rec := message.Record{
		Flag: v.Flag(), SysFlag: v.SysFlag(), BornTime: v.BornTime(), BornHost: v.BornHost(), StoreHost: h.Addr,
		ReconsumeTimes: v.ReconsumeTimes() + 1, Body: v.Body(), Properties: string(props), Accepted: true,
	}
	h.Meta.Mark.Inherit(&rec, v)
	return rec
}

// retryOrDeadLetter routes a plain send to a %RETRY% topic. The message becomes a
// dead letter after too many retries, or if the group is orderly: such consumers
// retry locally and send only what they give up on.
// Java: SendMessageProcessor.handleRetryAndDLQ.
//
// Differs: a group without retry queues drops a failed message, as in sendBack.
func (h *Handlers) retryOrDeadLetter(q *protocol.SendMessageRequest) (topic protocol.TopicConfig, deadLetter bool, err error) {
	group, err := h.Meta.UseGroup(strings.TrimPrefix(q.Topic, message.RetryPrefix))
	switch {
	case err != nil:
		return topic, false, err
	case dropsFailed(group) && q.ReconsumeTimes > 0 && !isUnlimited(q.MaxReconsumeTimes):
		return topic, false, errDropped
	case int(q.ReconsumeTimes) > retryLimit(group, q.MaxReconsumeTimes) || h.Locks.Holds(group.Name, time.Now()):
		topic, err = h.deadLetterTopic(group.Name)
		return topic, true, err
	}
	topic, err = h.writableTopic(metadata.RetryTopic(group, false))
	return topic, false, err
}

// dropsFailed reports whether a group's failed messages are discarded.
func dropsFailed(group protocol.GroupConfig) bool { return group.RetryQueues <= 0 }

// retryLimit prefers the client's limit to the group's.
func retryLimit(group protocol.GroupConfig, requested *int32) int {
	if requested != nil {
		return int(*requested)
	}
	return group.RetryMaxTimes
}

func (h *Handlers) deadLetterTopic(group string) (protocol.TopicConfig, error) {
	return h.writableTopic(metadata.PlainTopic(message.DLQTopic(group), 1))
}

// writableTopic returns one of the broker's own topics, creating it as c if missing.
func (h *Handlers) writableTopic(c protocol.TopicConfig) (protocol.TopicConfig, error) {
	topic, ok := h.Meta.Topics.Get(c.Name)
	if !ok {
		if err := h.Meta.CreateSystemTopics(c); err != nil {
			return topic, err
		}
		if topic, ok = h.Meta.Topics.Get(c.Name); !ok {
			return topic, protocol.Errorf(protocol.SystemError, "topic[%s] not exist", c.Name)
		}
	}
	if topic.Perm&protocol.PermWrite == 0 {
		return topic, protocol.Errorf(protocol.NoPermission, "the topic[%s] is not writable on %s", c.Name, h.env.Name)
	}
	return topic, nil
}
