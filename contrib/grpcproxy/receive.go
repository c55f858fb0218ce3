package grpcproxy

import (
	"cmp"
	"context"
	"crypto/md5"
	"fmt"
	"strconv"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	maxInvisible = 12 * time.Hour
	// sdkTimeout is what the SDKs add to a wait, by default, to get the call's deadline.
	sdkTimeout = 3 * time.Second
	maxFilter  = 16 << 10

	// Limits of the bodies in running receives. A receive runs until its client has read them.
	maxUnread           = 256 << 20
	maxConnectionUnread = 32 << 20
)

func subscriptionOf(topic *pb.Resource, e *pb.FilterExpression) (sub protocol.Subscription, err error) {
	if err := checkTopic(topic); err != nil {
		return sub, err
	}
	sub = protocol.Subscription{Topic: topic.Name, Expression: e.GetExpression(), ExpressionType: protocol.ExpressionTag}
	switch {
	case len(sub.Expression) > maxFilter:
		err = fmt.Errorf("it has %d bytes, at most %d are allowed", len(sub.Expression), maxFilter)
	case e.GetType() == pb.FilterType_SQL:
		sub.ExpressionType = "SQL92"
		_, err = filter.CompileSQL(sub.Expression)
	default:
		var tags filter.Tags
		sub.Expression = cmp.Or(sub.Expression, "*")
		tags, err = filter.ParseTags(sub.Expression)
		sub.Codes = tags.Codes()
	}
	if err != nil {
		return sub, refuse(pb.Code_ILLEGAL_FILTER_EXPRESSION, "the filter of topic %s: %v", topic.Name, err)
	}
	return sub, nil
}

// sdkFaults are those of an SDK's push consumer that a response can avoid.
type sdkFaults struct {
	// In a FIFO batch, Go and C# continue while a failed message waits, and C++ retries it without limit.
	breaksFIFOBatch bool
	pausesIfEmpty   bool // for 1 s after MESSAGE_NOT_FOUND
}

func pushFaultsOf(language string) sdkFaults {
	return sdkFaults{breaksFIFOBatch: language == "GO" || language == "DOTNET" || language == "CPP", pausesIfEmpty: language == "GO"}
}

// ReceiveMessage sends a status, the messages and the time.
func (s *service) ReceiveMessage(q *pb.ReceiveMessageRequest, stream pb.MessagingService_ReceiveMessageServer) error {
	ctx, cancel := s.untilClose(stream.Context())
	defer cancel()
	conn := connectionOf(ctx)
	begun := false
	held := int64(0)
	defer func() {
		s.unread.Add(-held)
		conn.unread.Add(-held)
	}()
	begin := func(err error) error {
		if begun {
			return err
		}
		begun = true
		return stream.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Status{Status: statusOf(err)}})
	}
	if err := begin(s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		r, err := s.receiveOf(stream.Context(), session, q)
		if err != nil {
			return err
		}
		var faults sdkFaults
		if r.Renew && !s.policy.IgnoreSDKFaults {
			faults = pushFaultsOf(session.Language())
		}
		r.OneIfFIFO, r.Connection = faults.breaksFIFOBatch, conn.id
		err = session.Receive(ctx, r, func(d proxy.Delivery) error {
			if s.unread.Load() >= maxUnread || conn.unread.Load() >= maxConnectionUnread {
				return proxy.ErrNoRoom
			}
			size := int64(len(d.Body))
			held += size
			s.unread.Add(size)
			conn.unread.Add(size)
			if err := begin(nil); err != nil {
				return err
			}
			m := s.messageOf(d.Ext, q.MessageQueue.Topic.ResourceNamespace)
			m.SystemProperties.ReceiptHandle, m.SystemProperties.InvisibleDuration = &d.Handle, durationpb.New(d.Invisible)
			return stream.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Message{Message: m}})
		})
		switch {
		case begun:
		case s.closing.Err() != nil:
			return refuse(pb.Code_INTERNAL_SERVER_ERROR, "the endpoint is closing")
		case err == nil && !faults.pausesIfEmpty:
			return refuse(pb.Code_MESSAGE_NOT_FOUND, "no new message")
		}
		return err
	})); err != nil {
		return err
	}
	return stream.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_DeliveryTimestamp{DeliveryTimestamp: timestamppb.Now()}})
}

func (s *service) receiveOf(ctx context.Context, session *proxy.Session, q *pb.ReceiveMessageRequest) (r proxy.Receive, err error) {
	if s.policy.NeedSettings && session.Role() == proxy.Undeclared {
		return r, errNoSettings(pb.Code_INTERNAL_SERVER_ERROR)
	}
	r = proxy.Receive{
		Group: q.Group.GetName(), Broker: q.MessageQueue.GetBroker().GetName(), Max: int(q.BatchSize),
		Invisible: q.InvisibleDuration.AsDuration(), AttemptID: q.GetAttemptId(), Queue: int(q.MessageQueue.GetId()),
		// Go's lite push consumer omits the flag, but keeps a failed message for its own retries.
		Renew: q.AutoRenew || session.Role() == proxy.LitePushConsumer && !s.policy.IgnoreSDKFaults,
	}
	r.Deadline, _ = ctx.Deadline()
	r.Subscription, err = subscriptionOf(q.MessageQueue.GetTopic(), q.FilterExpression)
	if err = cmp.Or(err, checkGroup(q.Group)); err != nil {
		return r, err
	}
	if r.Max < 1 {
		return r, refuse(pb.Code_BAD_REQUEST, "the batch size is %d, must be at least 1", r.Max)
	}
	if !q.AutoRenew {
		least := time.Millisecond
		if r.Invisible < proxy.ApacheMinInvisible && !session.Tolerates(proxy.ShortInvisible(), r.Group) {
			least = proxy.ApacheMinInvisible
		}
		if err := checkInvisible(r.Invisible, least); err != nil {
			return r, err
		}
	}
	ownWait := session.Role() != proxy.LitePushConsumer && !(q.AutoRenew && s.policy.PushWait < proxy.ApacheMinWait) // else the endpoint has chosen it
	if left := time.Until(r.Deadline); ownWait && !r.Deadline.IsZero() && left < proxy.ApacheMinWait && !session.Tolerates(proxy.ShortPoll(), r.Group) {
		return r, refuse(pb.Code_ILLEGAL_POLLING_TIME, "the call's deadline is in %v, and a receive needs at least %v: wait longer",
			left.Round(time.Millisecond), proxy.ApacheMinWait)
	}
	r.Wait, err = s.waitOf(ctx, q.LongPollingTimeout)
	return r, err
}

// checkInvisible begins its texts with Apache's phrases, which tests of applications match.
func checkInvisible(d, least time.Duration) error {
	switch {
	case d < least:
		return refuse(pb.Code_ILLEGAL_INVISIBLE_TIME, "the invisibleTime is too small: it is %v, must be at least %v", d, least)
	case d > maxInvisible:
		return refuse(pb.Code_ILLEGAL_INVISIBLE_TIME, "the invisibleTime is too large: it is %v, must be at most %v", d, maxInvisible)
	}
	return nil
}

// waitOf returns how long a receive waits. It always ends before the call's deadline.
func (s *service) waitOf(ctx context.Context, asked *durationpb.Duration) (time.Duration, error) {
	wait, left := asked.AsDuration(), s.policy.MaxWait+sdkTimeout
	deadline, limited := ctx.Deadline()
	if limited {
		left = time.Until(deadline)
	}
	switch {
	case wait < 0:
		return 0, refuse(pb.Code_ILLEGAL_POLLING_TIME, "the long polling timeout is %v, must not be negative", wait)
	case asked != nil:
	case limited:
		wait = max(left-sdkTimeout, 0)
	default:
		wait = proxy.ApacheMaxWait
	}
	return min(max(wait, s.policy.MinWait), s.policy.MaxWait, left-min(left/4, time.Second)), nil
}

// messageOf converts a stored message. Protobuf refuses strings that are not UTF-8, which
// remoting clients can store.
func (s *service) messageOf(m *message.Ext, namespace string) *pb.Message {
	text := func(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
	optional := func(s string) *string {
		if s == "" {
			return nil
		}
		return new(text(s))
	}
	timeOf := func(property string) *timestamppb.Timestamp {
		ms, err := strconv.ParseInt(m.Property(property), 10, 64)
		if at := timestamppb.New(time.UnixMilli(ms)); err == nil && at.IsValid() {
			return at
		}
		return nil
	}
	sys := &pb.SystemProperties{
		MessageId: text(m.MsgID), Tag: optional(m.Tag), MessageGroup: optional(m.ShardingKey), TraceContext: optional(m.Property(message.PropTraceContext)),
		// Every SDK verifies upper-case MD5. Their CRC32 formats differ.
		BodyDigest: &pb.Digest{Type: pb.DigestType_MD5, Checksum: fmt.Sprintf("%X", md5.Sum(m.Body))}, BodyEncoding: pb.Encoding_IDENTITY,
		BornTimestamp:  cmp.Or(timeOf(message.PropBornTimestamp), timestamppb.New(m.BornTime)),
		BornHost:       text(cmp.Or(m.Property(message.PropBornHost), m.BornHost.String())),
		StoreTimestamp: timestamppb.New(m.StoreTime), StoreHost: m.StoreHost.String(),
		DeliveryTimestamp: cmp.Or(timeOf(message.PropTimerDeliverMs), timeOf(message.PropTimerOutMs)),
		QueueId:           int32(m.Queue.QueueID), QueueOffset: new(m.QueueOffset), DeliveryAttempt: new(int32(m.ReconsumeTimes + 1)),
	}
	for _, key := range m.Keys {
		sys.Keys = append(sys.Keys, text(key))
	}
	user := make(map[string]string, len(m.Properties))
	for name, value := range m.Properties {
		if n, err := strconv.ParseInt(value, 10, 32); name == propPriority && err == nil {
			sys.Priority = new(int32(n))
		} else if name == lite.Property {
			sys.LiteTopic = optional(value)
		} else {
			user[text(name)] = text(value)
		}
	}
	if m.ShardingKey != "" {
		user[message.PropShardingKey] = text(m.ShardingKey)
	}
	if m.TransactionID != "" {
		user[message.PropTransactionID] = text(m.TransactionID)
	}
	if origin := cmp.Or(m.Property(message.PropDLQOriginTopic), m.Property(message.PropRetryTopic)); origin != "" && message.IsDLQTopic(m.Topic) {
		sys.DeadLetterQueue = &pb.DeadLetterQueue{Topic: text(origin), MessageId: text(cmp.Or(m.Property(message.PropDLQOriginMessage), m.MsgID))}
	}
	if s.policy.ApacheFields {
		for _, name := range [...]string{message.PropTraceContext, message.PropTransactionCheckTimes, message.PropCheckImmunityTime} {
			if value := m.Property(name); value != "" {
				user[name] = text(value)
			}
		}
		if keys := strings.TrimRight(m.Property(message.PropKeys), " "); keys != "" {
			sys.Keys = strings.Split(text(keys), " ")
		}
		namespace, sys.DeadLetterQueue = "", nil
	}
	switch {
	case m.Property(message.PropTransactionPrepared) == "true" || m.SysFlag&message.FlagTransactionMask != 0 && m.TransactionID != "":
		sys.MessageType = pb.MessageType_TRANSACTION
	case sys.DeliveryTimestamp != nil || m.Property(message.PropDelay) != "" && m.ReconsumeTimes == 0:
		sys.MessageType = pb.MessageType_DELAY
	case sys.LiteTopic != nil:
		sys.MessageType = pb.MessageType_LITE
	case sys.MessageGroup != nil:
		sys.MessageType = pb.MessageType_FIFO
	case sys.Priority != nil:
		sys.MessageType = pb.MessageType_PRIORITY
	default:
		sys.MessageType = pb.MessageType_NORMAL
	}
	return &pb.Message{Topic: &pb.Resource{ResourceNamespace: text(namespace), Name: text(m.Topic)}, UserProperties: user, SystemProperties: sys, Body: m.Body}
}
