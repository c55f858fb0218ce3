package rpc

import (
	"crypto/md5"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// An outcome shows this many items of a list, and this many bytes of a text.
const maxItems, maxText = 6, 40

func code(s *pb.Status) string { return s.GetCode().String() }

// failure describes a call that has failed without a status of the API.
func failure(err error) string { return "gRPC " + status.Code(err).String() }

func short(text string) string {
	if len(text) > maxText {
		return fmt.Sprintf("<%d bytes>", len(text))
	}
	if quoted := strconv.Quote(text); text == "" || strings.Contains(text, " ") || quoted[1:len(quoted)-1] != text {
		return quoted
	}
	return text
}

// field omits an empty value.
func field(name, value string) string {
	if value == "" {
		return ""
	}
	return " " + name + "=" + short(value)
}

func list(items []string) (text string) {
	for _, item := range items[:min(len(items), maxItems)] {
		text += " " + item
	}
	if len(items) > maxItems {
		text += fmt.Sprintf(" of %d", len(items))
	}
	return text
}

func describeSettings(set *pb.Settings) string {
	policy := set.GetBackoffPolicy()
	text := fmt.Sprint(" attempts=", policy.GetMaxAttempts())
	if e := policy.GetExponentialBackoff(); e != nil {
		text += fmt.Sprintf(" backoff=%v*%v..%v", e.Initial.AsDuration(), e.Multiplier, e.Max.AsDuration())
	}
	if next := policy.GetCustomizedBackoff().GetNext(); len(next) > 0 {
		text += fmt.Sprintf(" delays=%d:%v..%v", len(next), next[0].AsDuration(), next[len(next)-1].AsDuration())
	}
	if p := set.GetPublishing(); p != nil {
		text += fmt.Sprint(" body=", p.MaxBodySize, " validate=", p.ValidateMessageType)
	}
	if s := set.GetSubscription(); s != nil {
		text += fmt.Sprint(" fifo=", s.GetFifo(), " batch=", s.GetReceiveBatchSize(), " wait=", s.LongPollingTimeout.AsDuration())
		if isLite(set.GetClientType()) {
			text += fmt.Sprint(" quota=", s.GetLiteSubscriptionQuota(), " name=", s.GetMaxLiteTopicSize())
		}
	}
	if set.GetMetric().GetOn() {
		text += " metrics"
	}
	return text
}

// describeQueues shows what the queues have in common once. It omits the server's own address.
func (c *call) describeQueues(queues []*pb.MessageQueue) string {
	var items, common []string
	for _, q := range queues {
		items = append(items, fmt.Sprint(q.Id, ":", q.Permission))
		text := fmt.Sprint(" ", q.Topic.GetName(), field("namespace", q.Topic.GetResourceNamespace()),
			" ", q.Broker.GetName(), "/", q.Broker.GetId(), " ", q.AcceptMessageTypes)
		if e := q.Broker.GetEndpoints(); !proto.Equal(e, c.server.Endpoint) {
			text += " " + e.GetScheme().String()
			for _, a := range e.GetAddresses() {
				text += " " + a.Host
				if a.Port != c.server.Endpoint.Addresses[0].Port {
					text += fmt.Sprint(":", a.Port)
				}
			}
		}
		common = append(common, text)
	}
	return strings.Join(slices.Compact(common), "") + list(items)
}

// describeEntries omits the offset of a message that is not in its queue yet, or whose queue the server chooses.
func (c *call) describeEntries(q *pb.SendMessageRequest, entries []*pb.SendResultEntry) string {
	var items []string
	for i, e := range entries {
		text, sys := "[other-id", q.Messages[min(i, len(q.Messages)-1)].SystemProperties
		if e.MessageId == sys.MessageId {
			text = "[" + short(e.MessageId)
		}
		if c.options["queues"]+c.options["write"] == "" && sys.DeliveryTimestamp == nil && sys.MessageType != pb.MessageType_TRANSACTION {
			text += fmt.Sprint(" offset=", e.Offset)
		}
		if e.TransactionId != e.MessageId {
			text += " transaction=" + short(e.TransactionId)
		}
		if e.RecallHandle != "" {
			text += " recallable"
		}
		items = append(items, text+"]")
	}
	return list(items)
}

func (c *call) describeAll(messages []*pb.Message) string {
	var items []string
	for _, m := range messages {
		items = append(items, c.describe(m))
	}
	if !slices.Contains(c.shown, "order") {
		slices.Sort(items)
	}
	return list(items)
}

// describe shows the fields of a message that are not the defaults of a send.
func (c *call) describe(m *pb.Message) string {
	sys := m.SystemProperties
	text := "[" + short(sys.MessageId)
	unless := func(name, value, usual string) {
		if value != usual {
			text += " " + name + "=" + short(value)
		}
	}
	body := string(m.Body)
	if sys.BodyEncoding == pb.Encoding_GZIP { // its bytes depend on the version of Go
		body = "compressed"
	}
	unless("body", body, strings.TrimSuffix(sys.MessageId, c.unique("")))
	unless("topic", m.Topic.GetName(), c.unique("T"))
	unless("namespace", m.Topic.GetResourceNamespace(), "")
	usual := "NORMAL"
	if c.isLite() {
		usual = "LITE"
	}
	unless("type", sys.MessageType.String(), usual)
	unless("attempt", fmt.Sprint(sys.GetDeliveryAttempt()), "1")
	unless("encoding", sys.BodyEncoding.String(), "IDENTITY")
	unless("digest", fmt.Sprint(sys.BodyDigest.GetType(), sys.BodyDigest.GetChecksum()), fmt.Sprint(pb.DigestType_MD5, fmt.Sprintf("%X", md5.Sum(m.Body))))
	unless("due", fmt.Sprint(sys.DeliveryTimestamp != nil), "false")
	text += field("tag", sys.GetTag()) + field("keys", strings.Join(sys.Keys, ",")) + field("group", sys.GetMessageGroup()) +
		field("trace", sys.GetTraceContext()) + field("lite", sys.GetLiteTopic())
	if sys.Priority != nil {
		text += fmt.Sprint(" priority=", *sys.Priority)
	}
	if d := sys.DeadLetterQueue; d != nil {
		text += " dead=" + d.Topic + "/" + d.MessageId
	}
	var properties []string
	for _, name := range slices.Sorted(maps.Keys(m.UserProperties)) {
		if name == "INNER_MULTI_DISPATCH" && c.isLite() && !slices.Contains(c.shown, "dispatch") { // Apache adds it to every lite message
			continue
		}
		properties = append(properties, "."+short(name)+"="+short(m.UserProperties[name]))
	}
	text += list(properties)
	for _, name := range c.shown {
		text += field(name, shownField(sys, name))
	}
	return text + "]"
}

func shownField(sys *pb.SystemProperties, name string) string {
	age := func(at *timestamppb.Timestamp) string {
		if at.AsTime().Unix() == 0 {
			return "1970"
		}
		return time.Since(at.AsTime()).Round(time.Hour).String()
	}
	switch name {
	case "born_host":
		return sys.BornHost
	case "born_age":
		return age(sys.BornTimestamp)
	case "store_age":
		return age(sys.StoreTimestamp)
	case "position":
		return fmt.Sprint(sys.QueueId, "@", sys.GetQueueOffset())
	case "queue":
		return fmt.Sprint(sys.QueueId)
	case "order", "seconds", "dispatch": // not system properties
		return ""
	}
	panic("cannot show " + name)
}
