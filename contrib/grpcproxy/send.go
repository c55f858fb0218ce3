package grpcproxy

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"compress/zlib"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Limits of sends. Those of one message are Apache's.
const (
	requestRoom      = 12 << 20  // of a request beyond one body; a larger one fails without a status
	maxSendBytes     = 256 << 20 // of the bodies in flight
	maxProperties    = 128
	maxPropertyBytes = 16 << 10 // with the tag and the keys
	maxContextBytes  = 12 << 10 // of the born host and the trace context; all properties must fit 32 KiB
	maxMessageGroup  = 63
	maxRecovery      = time.Hour
)

const propPriority = "_SYS_MSG_PRIORITY_"

// SendMessage validates all messages, and then stores them one by one.
func (s *service) SendMessage(ctx context.Context, q *pb.SendMessageRequest) (*pb.SendMessageResponse, error) {
	resp := new(pb.SendMessageResponse)
	if err := s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		if n := len(q.Messages); n == 0 || n > maxEntries {
			return refuse(pb.Code_MESSAGE_CORRUPTED, "the request has %d messages, must be 1 to %d", n, maxEntries)
		}
		var held int64
		defer func() { s.sendBytes.Add(-held) }()
		messages := make([]*proxy.Outgoing, len(q.Messages))
		for i, m := range q.Messages {
			out, err := s.outgoing(ctx, session, m)
			if err != nil {
				return err
			}
			messages[i] = out
			if out.Topic != messages[0].Topic {
				return refuse(pb.Code_MESSAGE_CORRUPTED, "the request mixes topics %s and %s: send each topic in its own request", messages[0].Topic, out.Topic)
			}
			size := int64(len(out.Body))
			held += size
			if s.sendBytes.Add(size) > maxSendBytes {
				return refuse(pb.Code_TOO_MANY_REQUESTS, "the endpoint is storing %d MiB of messages, which is the limit; try again later", maxSendBytes>>20)
			}
		}
		var failed error // later messages must not overtake a failed one
		for _, m := range messages {
			entry, err := &pb.SendResultEntry{MessageId: m.MsgID}, failed
			var sent *proxy.Sent
			if err == nil {
				sent, err = session.Send(ctx, m)
			}
			if sent != nil {
				entry.TransactionId = m.MsgID
				entry.Offset = sent.Offset
				entry.RecallHandle = sent.RecallHandle
			} else {
				failed = err
				illegalDelay := m.Type == proxy.Delay && errors.Is(err, protocol.ErrIllegalMessage)
				if illegalDelay && strings.Contains(protocol.AsError(err).Remark, message.PropTimerDeliverMs) { // the broker names the property
					err = refuse(pb.Code_ILLEGAL_DELIVERY_TIME, "%v", err)
				}
			}
			entry.Status = statusOf(err)
			resp.Status, resp.Entries = merged(resp.Status, entry.Status), append(resp.Entries, entry)
		}
		return nil
	}); err != nil {
		resp.Status = statusOf(err)
	}
	return resp, nil
}

// outgoing validates and encodes a message.
func (s *service) outgoing(ctx context.Context, session *proxy.Session, m *pb.Message) (*proxy.Outgoing, error) {
	sys := cmp.Or(m.GetSystemProperties(), new(pb.SystemProperties))
	if err := cmp.Or(checkTopic(m.GetTopic()), s.checkProperties(m.GetUserProperties(), sys)); err != nil {
		return nil, err
	}
	kind, err := typeOf(sys)
	if err != nil {
		return nil, err
	}
	if at := sys.DeliveryTimestamp; at != nil && time.Until(at.AsTime()) > proxy.ApacheMaxDelay && !session.Tolerates(proxy.FarDelivery(), m.Topic.Name) {
		return nil, refuse(pb.Code_ILLEGAL_DELIVERY_TIME, "the delivery time %v is more than %v ahead", at.AsTime(), proxy.ApacheMaxDelay)
	}
	if s.policy.ApacheFields && kind == proxy.Normal && m.UserProperties[message.PropShardingKey] != "" {
		kind = proxy.FIFO
	}
	body, err := s.bodyOf(m.Body, sys.BodyEncoding)
	if err != nil {
		return nil, err
	}
	user := m.UserProperties
	out := &proxy.Outgoing{Type: kind, Topic: m.Topic.Name, MsgID: sys.MessageId,
		ShardingKey: cmp.Or(sys.GetMessageGroup(), user[message.PropShardingKey]), Body: body}
	out.Properties = make([]byte, 0, 256)
	add := func(name, value string) {
		if name != "" && value != "" {
			out.Properties = message.AppendProperty(out.Properties, name, value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(user)) {
		if !message.IsReserved(name) {
			add(name, user[name])
		}
	}
	add(message.PropKeys, strings.Join(sys.Keys, " "))
	add(message.PropTags, sys.GetTag())
	add(message.PropShardingKey, out.ShardingKey)
	add(lite.Property, sys.GetLiteTopic())
	out.ShardingKey = cmp.Or(sys.GetLiteTopic(), out.ShardingKey)
	add(message.PropUniqKey, sys.MessageId)
	add(message.PropTraceContext, cmp.Or(sys.GetTraceContext(), user[message.PropTraceContext]))
	add(message.PropTransactionID, user[message.PropTransactionID])
	if host := sys.BornHost; !isBlank(host) {
		add(message.PropBornHost, host)
	} else if addr := addrOf(ctx); addr.IsValid() {
		add(message.PropBornHost, addr.String())
	}
	if sys.BornTimestamp.IsValid() {
		add(message.PropBornTimestamp, strconv.FormatInt(sys.BornTimestamp.AsTime().UnixMilli(), 10))
	}
	if at := sys.DeliveryTimestamp; at != nil {
		add(message.PropTimerDeliverMs, strconv.FormatInt(at.AsTime().Add(time.Millisecond-1).UnixMilli(), 10))
	}
	if sys.Priority != nil {
		add(propPriority, strconv.Itoa(int(*sys.Priority)))
	}
	if d := sys.OrphanedTransactionRecoveryDuration; d != nil {
		add(message.PropCheckImmunityTime, strconv.FormatInt(d.Seconds, 10))
	} else {
		add(message.PropCheckImmunityTime, user[message.PropCheckImmunityTime])
	}
	return out, nil
}

// typeOf returns the first type that applies to a message.
func typeOf(sys *pb.SystemProperties) (proxy.Type, error) {
	at, recovery := sys.DeliveryTimestamp, sys.OrphanedTransactionRecoveryDuration.AsDuration()
	switch {
	case at != nil && !at.IsValid():
		return "", refuse(pb.Code_ILLEGAL_DELIVERY_TIME, "the delivery time is invalid: %v", at.CheckValid())
	case recovery < 0 || recovery > maxRecovery:
		return "", refuse(pb.Code_BAD_REQUEST, "the transaction's recovery duration is %v, must be 0 to %v", recovery, maxRecovery)
	case sys.GetPriority() < 0:
		return "", refuse(pb.Code_BAD_REQUEST, "the priority is %d, must not be negative", sys.GetPriority())
	case sys.GetLiteTopic() != "":
		if at != nil || sys.GetMessageGroup() != "" || sys.Priority != nil || sys.MessageType == pb.MessageType_TRANSACTION {
			return "", refuse(pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE,
				"a message with a lite topic can have no message group, delivery time, priority or transaction")
		}
		return proxy.Lite, checkLiteTopic(sys.GetLiteTopic())
	case sys.MessageType == pb.MessageType_TRANSACTION:
		return proxy.Transaction, nil
	case at != nil:
		return proxy.Delay, nil
	case sys.GetMessageGroup() != "":
		return proxy.FIFO, nil
	case sys.Priority != nil:
		return proxy.Priority, nil
	}
	return proxy.Normal, nil
}

func (s *service) checkProperties(user map[string]string, sys *pb.SystemProperties) error {
	hasControl := func(text string) bool { return strings.ContainsFunc(text, unicode.IsControl) }
	invalid := func(text string) bool { return isBlank(text) || hasControl(text) }
	refuseEmpty := !s.policy.ApacheFields
	tag, group := sys.GetTag(), sys.GetMessageGroup()
	size := len(tag)
	for name, value := range user {
		size += len(name) + len(value)
		empty := isBlank(name) || value == ""
		switch {
		case hasControl(name) || hasControl(value) || refuseEmpty && empty:
			return refuse(pb.Code_ILLEGAL_MESSAGE_PROPERTY_KEY, "the name or the value of property %q is empty or has a control character: omit or encode it",
				truncate.Name(name))
		case name == message.PropShardingKey, name == message.PropTraceContext, name == message.PropCheckImmunityTime, name == message.PropTransactionID:
			// Apache allows these.
		case message.IsReserved(name) || name == propPriority || name == lite.Property:
			return refuse(pb.Code_ILLEGAL_MESSAGE_PROPERTY_KEY, "property %q is reserved: choose another name", truncate.Name(name))
		}
	}
	for _, key := range sys.Keys {
		size += len(key)
		if invalid(key) && (refuseEmpty || key != "") {
			return refuse(pb.Code_ILLEGAL_MESSAGE_KEY, "key %q is blank or has a control character", truncate.Name(key))
		}
	}
	switch {
	case len(user) > maxProperties || size > maxPropertyBytes:
		return refuse(pb.Code_MESSAGE_PROPERTIES_TOO_LARGE,
			"%d properties take %d bytes with the tag and keys; the limits are %d and %d: move content to the body",
			len(user), size, maxProperties, maxPropertyBytes)
	case len(sys.BornHost)+len(sys.GetTraceContext()) > maxContextBytes:
		return refuse(pb.Code_MESSAGE_PROPERTIES_TOO_LARGE, "the born host and the trace context have more than %d bytes: shorten them", maxContextBytes)
	case tag != "" && (invalid(tag) || strings.Contains(tag, "|")):
		return refuse(pb.Code_ILLEGAL_MESSAGE_TAG, "tag %q is blank, or has a vertical bar or a control character", truncate.Name(tag))
	case group != "" && (invalid(group) || len(group) > maxMessageGroup):
		return refuse(pb.Code_ILLEGAL_MESSAGE_GROUP, "message group %q is blank, has a control character or has more than %d bytes",
			truncate.Name(group), maxMessageGroup)
	case invalid(sys.MessageId) || len(sys.MessageId) > maxID:
		return refuse(pb.Code_ILLEGAL_MESSAGE_ID, "message ID %q is blank, has a control character or exceeds %d bytes", truncate.Name(sys.MessageId), maxID)
	case hasControl(sys.BornHost) || hasControl(sys.GetTraceContext()):
		return refuse(pb.Code_BAD_REQUEST, "the born host or the trace context has a control character")
	}
	return nil
}

// bodyOf decompresses a body. The encoding GZIP also stands for zlib in some SDKs.
func (s *service) bodyOf(body []byte, encoding pb.Encoding) (_ []byte, err error) {
	switch {
	case encoding == pb.Encoding_GZIP && len(body) > 0:
		var r io.Reader
		if body[0] == 0x1f {
			r, err = gzip.NewReader(bytes.NewReader(body))
		} else {
			r, err = zlib.NewReader(bytes.NewReader(body))
		}
		if err == nil {
			body, err = io.ReadAll(io.LimitReader(r, int64(s.maxBody)+1))
		}
		if err != nil {
			return nil, refuse(pb.Code_MESSAGE_CORRUPTED, "decompress the body: %v", err)
		}
	case encoding < 0 || encoding > pb.Encoding_GZIP:
		return nil, refuse(pb.Code_MESSAGE_CORRUPTED, "body encoding %v is not supported: use IDENTITY or GZIP", encoding)
	}
	switch {
	case len(body) == 0:
		return nil, refuse(pb.Code_MESSAGE_BODY_EMPTY, "the body is empty")
	case len(body) > s.maxBody:
		return nil, refuse(pb.Code_MESSAGE_BODY_TOO_LARGE, "the body has more than %d bytes: send less, or raise the brokers' maxMessageSize", s.maxBody)
	}
	return body, nil
}

func (s *service) RecallMessage(ctx context.Context, q *pb.RecallMessageRequest) (*pb.RecallMessageResponse, error) {
	resp := new(pb.RecallMessageResponse)
	resp.Status = statusOf(s.serve(ctx, func(ctx context.Context, session *proxy.Session) (err error) {
		if err = checkTopic(q.Topic); err == nil {
			resp.MessageId, err = session.Recall(ctx, q.Topic.Name, q.RecallHandle)
		}
		return err
	}))
	return resp, nil
}

func (s *service) EndTransaction(ctx context.Context, q *pb.EndTransactionRequest) (*pb.EndTransactionResponse, error) {
	return &pb.EndTransactionResponse{Status: statusOf(s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		if err := checkTopic(q.Topic); err != nil {
			return err
		}
		if isBlank(q.TransactionId) || len(q.TransactionId) > maxID {
			return refuse(pb.Code_INVALID_TRANSACTION_ID, "the transaction ID is blank or too long: pass that of the send's result")
		}
		state := protocol.TransactionUnknown
		switch q.Resolution {
		case pb.TransactionResolution_COMMIT:
			state = protocol.TransactionCommit
		case pb.TransactionResolution_ROLLBACK:
			state = protocol.TransactionRollback
		}
		return session.End(ctx, q.Topic.Name, q.TransactionId, state)
	}))}, nil
}
