package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// verbs has each verb's default client, and the method that returns its outcome.
var verbs = map[string]struct {
	client string
	do     func(*call) string
}{
	"settings": {"n", (*call).settings}, "close": {"n", (*call).closeStream}, "heartbeat": {"n", (*call).heartbeat}, "terminate": {"n", (*call).terminate},
	"route": {"n", (*call).route}, "assignment": {"x", (*call).assignment},
	"send": {"p", (*call).send}, "recall": {"p", (*call).recall}, "end": {"p", (*call).end}, "check": {"p", (*call).check},
	"receive": {"c", (*call).receive}, "drain": {"c", (*call).drain}, "ack": {"c", (*call).ack},
	"change": {"c", (*call).change}, "forward": {"c", (*call).forward},
	"offset": {"c", (*call).offset}, "lite": {"c", (*call).lite}, "evicted": {"c", (*call).evicted}, "spread": {"p", (*call).spread},
}

// unary makes a call. Its outcome is the status code, and after it the result of details, if that is not nil.
func unary[Q any, R interface{ GetStatus() *pb.Status }](
	c *call, method func(context.Context, Q, ...grpc.CallOption) (R, error), q Q, details func(R) string,
) string {
	ctx, cancel := c.within(0)
	defer cancel()
	switch resp, err := method(ctx, q); {
	case err != nil:
		return failure(err)
	case details == nil:
		return code(resp.GetStatus())
	default:
		return code(resp.GetStatus()) + details(resp)
	}
}

// edited applies the step's arguments to a request.
func edited[Q proto.Message](c *call, q Q) Q {
	edit(c.parts[0], q)
	return q
}

func (c *call) ownGroup() *pb.Resource {
	if c.kind == pb.ClientType_PRODUCER {
		return nil
	}
	return c.resource("G")
}

func (c *call) heartbeat() string {
	return unary(c, c.stub.Heartbeat, edited(c, &pb.HeartbeatRequest{ClientType: c.kind, Group: c.ownGroup()}), nil)
}

func (c *call) terminate() string {
	return unary(c, c.stub.NotifyClientTermination, edited(c, &pb.NotifyClientTerminationRequest{Group: c.ownGroup()}), nil)
}

// endpoints takes the arguments "hosts" and "port".
func (c *call) endpoints() *pb.Endpoints {
	own := c.server.Endpoint.Addresses[0]
	e, port := &pb.Endpoints{Scheme: c.server.Endpoint.Scheme}, must(strconv.Atoi(take(&c.parts[0], "port", fmt.Sprint(own.Port))))
	for host := range strings.SplitSeq(take(&c.parts[0], "hosts", own.Host), ",") {
		e.Addresses = append(e.Addresses, &pb.Address{Host: host, Port: int32(port)})
	}
	return e
}

func (c *call) route() string {
	q := edited(c, &pb.QueryRouteRequest{Topic: c.resource("T"), Endpoints: c.endpoints()})
	return unary(c, c.stub.QueryRoute, q, func(r *pb.QueryRouteResponse) string {
		return c.describeQueues(r.MessageQueues)
	})
}

func (c *call) assignment() string {
	q := edited(c, &pb.QueryAssignmentRequest{Topic: c.resource("T"), Group: c.resource("G"), Endpoints: c.endpoints()})
	return unary(c, c.stub.QueryAssignment, q, func(r *pb.QueryAssignmentResponse) string {
		var queues []*pb.MessageQueue
		for _, a := range r.Assignments {
			queues = append(queues, a.MessageQueue)
		}
		return c.describeQueues(queues)
	})
}

// send takes "count", which repeats the last message, and "properties", which adds that many.
func (c *call) send() string {
	last := len(c.parts) - 1
	count := must(strconv.Atoi(take(&c.parts[last], "count", "1")))
	q := new(pb.SendMessageRequest)
	for _, args := range append(c.parts[:last:last], slices.Repeat(c.parts[last:], count)...) {
		c.sent++
		c.latest, args = fmt.Sprint("m", c.sent), slices.Clone(args)
		m := &pb.Message{Topic: c.resource("T"), Body: []byte(c.latest), UserProperties: make(map[string]string), SystemProperties: &pb.SystemProperties{
			MessageId: c.unique(c.latest), MessageType: pb.MessageType_NORMAL,
			BodyEncoding: pb.Encoding_IDENTITY, BornHost: "shop", BornTimestamp: timestamppb.Now(),
		}}
		if c.isLite() {
			m.SystemProperties.MessageType, m.SystemProperties.LiteTopic = pb.MessageType_LITE, new("l")
		}
		for i := range must(strconv.Atoi(take(&args, "properties", "0"))) {
			m.UserProperties[fmt.Sprint("p", i)] = "v"
		}
		edit(slices.DeleteFunc(args, func(arg string) bool {
			name, value, _ := strings.Cut(arg[1:], "=")
			if arg[0] == '.' {
				m.UserProperties[name] = value
			}
			return arg[0] == '.'
		}), m, m.SystemProperties)
		q.Messages = append(q.Messages, m)
	}
	return unary(c, c.stub.SendMessage, q, func(r *pb.SendMessageResponse) (text string) {
		if r.Status.GetCode() != pb.Code_OK { // the SDKs read no entry then
			return ""
		}
		for _, e := range r.Entries {
			k := c.message(e.MessageId)
			k.transactionID, k.recallHandle = e.TransactionId, e.RecallHandle
		}
		return c.describeEntries(q, r.Entries)
	})
}

func (c *call) recall() string {
	_, k, _ := c.subject(&c.parts[0])
	q := edited(c, &pb.RecallMessageRequest{Topic: c.resource("T"), RecallHandle: k.recallHandle})
	return unary(c, c.stub.RecallMessage, q, func(r *pb.RecallMessageResponse) string {
		return field("id", r.MessageId)
	})
}

func (c *call) end() string {
	id, k, _ := c.subject(&c.parts[0])
	return unary(c, c.stub.EndTransaction, edited(c, &pb.EndTransactionRequest{
		Topic: c.resource("T"), MessageId: id, TransactionId: k.transactionID,
		Resolution: pb.TransactionResolution_COMMIT, Source: pb.TransactionSource_SOURCE_CLIENT,
	}), nil)
}

// filterOf takes the arguments "filter" and "sql".
func filterOf(args *[]string) *pb.FilterExpression {
	const absent = "\x00"
	if sql := take(args, "sql", absent); sql != absent {
		return &pb.FilterExpression{Type: pb.FilterType_SQL, Expression: strings.ReplaceAll(sql, `"`, "'")}
	}
	return &pb.FilterExpression{Type: pb.FilterType_TAG, Expression: take(args, "filter", "*")}
}

// receiveRequest takes "wait" and "invisible" for the long names of those fields.
func (c *call) receiveRequest() *pb.ReceiveMessageRequest {
	args := c.parts[0]
	duration := func(name, otherwise string) *durationpb.Duration {
		return durationpb.New(must(time.ParseDuration(take(&args, name, otherwise))))
	}
	q := &pb.ReceiveMessageRequest{
		Group: c.resource("G"), MessageQueue: &pb.MessageQueue{Topic: c.resource("T"), Broker: &pb.Broker{Name: "broker-a"}}, FilterExpression: filterOf(&args),
		BatchSize: 32, AutoRenew: c.kind == pb.ClientType_PUSH_CONSUMER || c.kind == pb.ClientType_LITE_PUSH_CONSUMER,
		InvisibleDuration: duration("invisible", "5m"), LongPollingTimeout: duration("wait", "5s"),
	}
	edit(args, q, q.MessageQueue)
	return q
}

func (c *call) receiveOnce(q *pb.ReceiveMessageRequest) (status string, messages []*pb.Message) {
	ctx, cancel := c.within(max(q.LongPollingTimeout.AsDuration(), 0))
	defer cancel()
	stream, err := c.stub.ReceiveMessage(ctx, q)
	for err == nil {
		var r *pb.ReceiveMessageResponse
		if r, err = stream.Recv(); r.GetStatus() != nil {
			status = code(r.GetStatus())
		} else if m := r.GetMessage(); m != nil {
			k := c.message(m.SystemProperties.GetMessageId())
			k.handles, messages = append(k.handles, m.SystemProperties.GetReceiptHandle()), append(messages, m)
			k.liteTopic = m.SystemProperties.LiteTopic
			c.latest = strings.TrimSuffix(m.SystemProperties.GetMessageId(), c.unique(""))
		}
	}
	if !errors.Is(err, io.EOF) {
		return failure(err), nil
	}
	return status, messages
}

// receive shows the seconds that it has taken with ?seconds, rounded down to a multiple of 5.
func (c *call) receive() string {
	began := time.Now()
	status, messages := c.receiveOnce(c.receiveRequest())
	if slices.Contains(c.shown, "seconds") {
		status += fmt.Sprint(" seconds=", (time.Since(began) + 500*time.Millisecond).Truncate(5*time.Second).Seconds())
	}
	return status + c.describeAll(messages)
}

// drain receives and acknowledges until a receive is empty.
func (c *call) drain() string {
	var all []*pb.Message
	for q := c.receiveRequest(); ; {
		status, messages := c.receiveOnce(q)
		if len(messages) == 0 {
			return cmp.Or(strings.TrimSpace(strings.TrimPrefix(status, pb.Code_MESSAGE_NOT_FOUND.String())+c.describeAll(all)), "nothing")
		}
		ack := &pb.AckMessageRequest{Group: q.Group, Topic: q.MessageQueue.Topic}
		for _, m := range messages {
			id := m.SystemProperties.MessageId
			ack.Entries = append(ack.Entries,
				&pb.AckMessageEntry{MessageId: id, ReceiptHandle: m.SystemProperties.GetReceiptHandle(), LiteTopic: c.liteTopicOf(id)})
		}
		all, status = append(all, messages...), unary(c, c.stub.AckMessage, ack, nil)
		if status != "OK" {
			return "ack " + status + c.describeAll(all)
		}
	}
}

func (c *call) ack() string {
	q := &pb.AckMessageRequest{Group: c.resource("G"), Topic: c.resource("T")}
	for _, args := range c.parts {
		id, _, handle := c.subject(&args)
		e := &pb.AckMessageEntry{MessageId: id, ReceiptHandle: handle, LiteTopic: c.liteTopicOf(id)}
		q.Entries = append(q.Entries, e)
		edit(args, q, e)
	}
	return unary(c, c.stub.AckMessage, q, func(r *pb.AckMessageResponse) (text string) {
		if r.Status.GetCode() == pb.Code_MULTIPLE_RESULTS {
			for _, e := range r.Entries {
				text += " [" + e.MessageId + " " + code(e.Status) + "]"
			}
		}
		return text
	})
}

func (c *call) change() string {
	id, k, handle := c.subject(&c.parts[0])
	invisible := durationpb.New(must(time.ParseDuration(take(&c.parts[0], "invisible", "5m"))))
	q := edited(c, &pb.ChangeInvisibleDurationRequest{Group: c.resource("G"),
		Topic: c.resource("T"), MessageId: id, ReceiptHandle: handle, InvisibleDuration: invisible, LiteTopic: c.liteTopicOf(id)})
	return unary(c, c.stub.ChangeInvisibleDuration, q, func(r *pb.ChangeInvisibleDurationResponse) string {
		if r.Status.GetCode() != pb.Code_OK {
			return ""
		}
		k.handles = append(k.handles, r.ReceiptHandle)
		return fmt.Sprint(" handle=", r.ReceiptHandle != "")
	})
}

func (c *call) forward() string {
	id, _, handle := c.subject(&c.parts[0])
	return unary(c, c.stub.ForwardMessageToDeadLetterQueue, edited(c, &pb.ForwardMessageToDeadLetterQueueRequest{
		Group: c.resource("G"), Topic: c.resource("T"), MessageId: id, ReceiptHandle: handle,
		DeliveryAttempt: 17, MaxDeliveryAttempts: 17, LiteTopic: c.liteTopicOf(id),
	}), nil)
}

// offset makes the three unary calls of a pull consumer.
func (c *call) offset() string {
	group, queue := c.resource("G"), &pb.MessageQueue{Topic: c.resource("T"), Broker: &pb.Broker{Name: "broker-a"}}
	return unary(c, c.stub.UpdateOffset, &pb.UpdateOffsetRequest{Group: group, MessageQueue: queue}, nil) + ", " +
		unary(c, c.stub.GetOffset, &pb.GetOffsetRequest{Group: group, MessageQueue: queue}, nil) + ", " +
		unary(c, c.stub.QueryOffset, &pb.QueryOffsetRequest{MessageQueue: queue}, nil)
}
