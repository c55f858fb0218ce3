package remoting

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

func sendCommands() []codec {
	return []codec{
		sendMessage(),

		// Java: ConsumerSendMsgBackRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.ConsumerSendMsgBackRequest) {
				b.long("offset", &q.Position)
				b.text("group", &q.Group)
				b.int("delayLevel", &q.DelayLevel)
				b.text("originMsgId", &q.MsgID, omitZero)
				b.text("originTopic", &q.Topic, omitZero)
				b.bool("unitMode", &q.UnitMode)
				b.text("lastError", &q.LastError, omitZero)
				b.duration("delay", &q.Delay, omitZero)
				b.int("attempts", &q.Attempts, omitZero)
				if b.decoding {
					q.MaxReconsumeTimes = b.f.maxReconsume(&b.h, "maxReconsumeTimes")
				} else {
					b.f.putMaxReconsume("maxReconsumeTimes", q.MaxReconsumeTimes)
				}
			},
			func(b *binder, r *protocol.ConsumerSendMsgBackResponse) {
				b.bool("deadLetter", &r.DeadLetter, omitZero)
			}),

		// Java: RecallMessageRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.RecallMessageRequest) {
				b.text("producerGroup", &q.ProducerGroup, omitZero)
				b.text("topic", &q.Topic)
				b.text("recallHandle", &q.Handle)
			},
			func(b *binder, r *protocol.RecallMessageResponse) {
				b.text("msgId", &r.MsgID)
				b.constant(fieldRegion, protocol.DefaultRegion) // Java's client writes no trace without it
			}),
	}
}

// Wire codes that protocol.CodeSendMessage stands for.
const (
	codeSendMessage      = 10  // long names
	codeSendMessageV2    = 310 // short names
	codeSendBatchMessage = 320 // short names; only the batch field makes it a batch
)

// sendNames are the fields of a send. Java: SendMessageRequestHeader,
// SendMessageRequestHeaderV2.
type sendNames struct {
	group, topic, defaultTopic, defaultTopicQueues, queueID, sysFlag, bornTime, flag string
	properties, reconsumeTimes, unitMode, maxReconsumeTimes, batch                   string
}

var (
	longSendNames = sendNames{
		"producerGroup", "topic", "defaultTopic", "defaultTopicQueueNums", "queueId", "sysFlag", "bornTimestamp", "flag",
		"properties", "reconsumeTimes", "unitMode", "maxReconsumeTimes", "batch",
	}
	shortSendNames = sendNames{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m"}
)

// namesOfSend returns a pointer: copies would make each asynchronous send grow its
// goroutine's stack once more.
func namesOfSend(code int32) *sendNames {
	if code == codeSendMessage || code == codeSendReply {
		return &longSendNames
	}
	return &shortSendNames
}

// fieldShared is PocketMQ's own field of a send.
const fieldShared = "shared"

// Fields of every send response. Java: MessageConst.
const (
	fieldRegion  = "MSG_REGION"
	fieldTraceOn = "TRACE_ON"
)

// Java: SendMessageProcessor.
func sendMessage() *command[*protocol.SendMessageRequest, protocol.SendMessageResponse] {
	return &command[*protocol.SendMessageRequest, protocol.SendMessageResponse]{
		spec: spec{
			name:   "SendMessage",
			codes:  []protocol.Code{codeSendMessageV2, codeSendBatchMessage, codeSendMessage},
			to:     toBroker,
			traits: lasting | lendsBody | directCall,
			body:   bodyBytes,
		},
		encodeRequest:  encodeSend,
		decodeRequest:  decodeSend,
		encodeResponse: encodeSendResponse,
		decodeResponse: decodeSendResponse,
		onFailure: func(f *Frame) {
			f.put(fieldRegion, protocol.DefaultRegion)
			f.putBool(fieldTraceOn, true)
		},
		outcome: func(code protocol.Code) outcome {
			switch code {
			case protocol.Success:
				return responded
			case protocol.FlushDiskTimeout, protocol.SlaveNotAvailable, protocol.FlushSlaveTimeout:
				return both
			}
			return failed
		},
	}
}

func encodeSend(q *protocol.SendMessageRequest, f *Frame) {
	if q.Batch {
		f.Code = codeSendBatchMessage
	}
	n := namesOfSend(f.Code)
	f.Ext = slices.Grow(f.Ext, 15)
	f.put(n.group, q.ProducerGroup)
	f.put(n.topic, q.Topic)
	f.put(n.defaultTopic, q.DefaultTopic)
	f.putInt(n.defaultTopicQueues, q.DefaultTopicQueues)
	f.putInt(n.queueID, q.QueueID)
	f.putInt(n.sysFlag, int(q.SysFlag))
	f.putLong(n.bornTime, q.BornTime.UnixMilli())
	f.putInt(n.flag, int(q.Flag))
	f.put(n.properties, q.Properties)
	f.putInt(n.reconsumeTimes, int(q.ReconsumeTimes))
	f.put(n.unitMode, "false")
	f.putMaxReconsume(n.maxReconsumeTimes, q.MaxReconsumeTimes)
	f.putBool(n.batch, q.Batch)
	if q.Shared {
		f.put(fieldShared, "true")
	}
	f.Body = q.Body
}

func decodeSend(f *Frame) (*protocol.SendMessageRequest, error) {
	n, h := namesOfSend(f.Code), f.lettered()
	q := &protocol.SendMessageRequest{
		ProducerGroup:      h.text(n.group),
		Topic:              h.must(n.topic),
		DefaultTopic:       h.text(n.defaultTopic),
		DefaultTopicQueues: h.intOr(n.defaultTopicQueues, 0),
		QueueID:            h.int(n.queueID),
		SysFlag:            int32(h.int(n.sysFlag)),
		BornTime:           time.UnixMilli(h.long(n.bornTime)),
		Flag:               int32(h.int(n.flag)),
		Properties:         h.text(n.properties),
		ReconsumeTimes:     int32(h.intOr(n.reconsumeTimes, 0)),
		MaxReconsumeTimes:  f.maxReconsume(&h, n.maxReconsumeTimes),
		Batch:              h.bool(n.batch),
		Body:               f.Body,
		Oneway:             f.Oneway(),
	}
	q.Shared = q.Batch && h.bool(fieldShared)
	return q, h.err
}

func encodeSendResponse(_ site, _ *protocol.SendMessageRequest, r *protocol.SendMessageResponse, f *Frame) {
	f.Ext = slices.Grow(f.Ext, 6)
	f.put("msgId", r.MsgID)
	f.putInt("queueId", r.QueueID)
	f.putLong("queueOffset", r.QueueOffset)
	f.putIfAny("transactionId", r.TransactionID)
	f.putIfAny("recallHandle", r.RecallHandle)
	f.putIfAny(fieldRegion, r.Region)
	f.putBool(fieldTraceOn, r.TraceOn)
}

// putMaxReconsume writes the redelivery limit. nil means the group's limit.
func (f *Frame) putMaxReconsume(name string, most *int32) {
	if most != nil {
		f.putInt(name, int(*most))
	}
}

// versionMaxReconsume is the first client version that sends a redelivery limit.
// Java: MQVersion.Version.V3_4_9.
const versionMaxReconsume = 121

// maxReconsume reads the redelivery limit, and ignores an older client's.
func (f *Frame) maxReconsume(h *header, name string) *int32 {
	if f.Version < versionMaxReconsume || h.text(name) == "" {
		return nil
	}
	n := int32(h.int(name))
	return &n
}

func decodeSendResponse(f *Frame) (*protocol.SendMessageResponse, error) {
	h := f.header()
	r := &protocol.SendMessageResponse{
		MsgID:         h.text("msgId"),
		QueueID:       h.int("queueId"),
		QueueOffset:   h.long("queueOffset"),
		TransactionID: h.text("transactionId"),
		RecallHandle:  h.text("recallHandle"),
		Region:        h.text(fieldRegion),
		TraceOn:       h.bool(fieldTraceOn),
	}
	return r, h.err
}
