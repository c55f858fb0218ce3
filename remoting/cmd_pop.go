package remoting

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

func popCommands() []codec {
	// Java: PopMessageRequestHeader.
	pop := define(spec{to: toBroker, traits: held}, popRequest, popResponse)
	pop.outcome = foundOrNot

	// Java: PeekMessageRequestHeader.
	peek := define(spec{to: toBroker},
		func(b *binder, q *protocol.PeekMessageRequest) {
			b.groupQueue(&q.Group, &q.Topic, &q.QueueID)
			b.int("maxMsgNums", &q.MaxMessages)
		},
		func(b *binder, r *protocol.PeekMessageResponse) {
			b.constant("popTime", "0")
			b.constant("invisibleTime", "0")
			b.constant("reviveQid", "0")
			b.long("restNum", &r.Remaining, optional)
			b.foundRecords(&r.Records, protocol.PullNotFound)
		})
	peek.outcome = foundOrNot

	return []codec{
		pop, peek, batchAck(),

		// Java: AckMessageRequestHeader.
		define(spec{to: toBroker, traits: lasting | directCall | deferrable},
			func(b *binder, q *protocol.AckMessageRequest) {
				b.ack(&q.Ack)
				b.bool(fieldDeferrable, &q.Deferrable, omitZero)
			}, nil),

		// Java: ChangeInvisibleTimeRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.ChangeInvisibleTimeRequest) {
				b.ack(&q.Ack)
				b.duration("invisibleTime", &q.Invisible)
				b.bool("suspend", &q.Suspend, omitZero)
				b.bool("renew", &q.Renew, omitZero)
				b.text("lastError", &q.LastError, omitZero)
				b.long("lastOffset", &q.LastOffset, omitZero)
			},
			func(b *binder, r *protocol.ChangeInvisibleTimeResponse) {
				b.delivery(&r.PopTime, &r.Invisible, &r.ReviveQueueID)
			}),

		// Java: NotificationRequestHeader.
		define(spec{to: toBroker, traits: held},
			func(b *binder, q *protocol.NotificationRequest) {
				b.groupQueue(&q.Group, &q.Topic, &q.QueueID)
				b.poll(&q.Poll, new(time.Time), &q.Order, &q.AttemptID)
				b.text("liteClient", &q.LiteClient, omitZero)
			},
			func(b *binder, r *protocol.NotificationResponse) {
				b.bool("hasMsg", &r.HasMessages)
				b.constant("pollingFull", "false")
			}),

		// Java: PollingInfoRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.PollingInfoRequest) { b.groupQueue(&q.Group, &q.Topic, &q.QueueID) },
			func(b *binder, r *protocol.PollingInfoResponse) { b.int("pollingNum", &r.Waiting) }),
	}
}

func foundOrNot(code protocol.Code) outcome {
	switch code {
	case protocol.Success, protocol.PollingTimeout, protocol.PullNotFound:
		return responded
	}
	return failed
}

func popRequest(b *binder, q *protocol.PopMessageRequest) {
	b.text("consumerGroup", &q.Group)
	b.text("topic", &q.Topic)
	b.int("queueId", &q.QueueID, optional)
	b.int("maxMsgNums", &q.MaxMessages, optional)
	b.duration("invisibleTime", &q.Invisible)
	b.poll(&q.Poll, &q.BornTime, &q.Order, &q.AttemptID)
	initMode := 0
	if q.FromLast {
		initMode = 1
	}
	b.int("initMode", &initMode, optional)
	decoded(b, &q.FromLast, initMode != 0)
	b.text("expType", &q.ExpressionType, omitZero)
	b.text("exp", &q.Expression, omitZero)
	b.retryLimit(&q.MaxReconsumeTimes)
	b.int("prefetch", &q.Prefetch, omitZero)
	b.bool("omitOrigin", &q.OmitOrigin, omitZero)
	b.text("liteClient", &q.LiteClient, omitZero)
	b.int("maxLiteTopics", &q.MaxLiteTopics, omitZero)
}

func popResponse(b *binder, r *protocol.PopMessageResponse) {
	b.delivery(&r.PopTime, &r.Invisible, &r.ReviveQueueID)
	b.long("restNum", &r.Remaining, optional)
	b.retryLimit(&r.MaxReconsumeTimes)
	b.int("maxPrefetch", &r.MaxPrefetch, omitZero)
	b.text("cluster", &r.Cluster, omitZero)
	starts, offsets, counts := formatPoppedQueues(r.Queues)
	b.text("startOffsetInfo", &starts, omitZero)
	b.text("msgOffsetInfo", &offsets, omitZero)
	b.text("orderCountInfo", &counts, omitZero)
	if b.decoding {
		var ok bool
		if r.Queues, ok = parsePoppedQueues(starts, offsets, counts); !ok {
			b.check(fmt.Errorf("%w: malformed offsets of a pop: %q, %q, %q",
				errBadHeader, truncate.To(starts, maxQuoted), truncate.To(offsets, maxQuoted), truncate.To(counts, maxQuoted)))
		}
	}
	b.foundRecords(&r.Records, protocol.PollingTimeout)
}

// retryLimit binds a field that only PocketMQ has in a pop.
func (b *binder) retryLimit(v **int32) {
	const name = "maxReconsumeTimes"
	switch {
	case b.decoding && b.h.text(name) != "":
		*v = new(int32(b.h.int(name)))
	case !b.decoding && *v != nil:
		b.f.putInt(name, int(**v))
	}
}

func (b *binder) groupQueue(group, topic *string, id *int) {
	b.text("consumerGroup", group)
	b.queue(topic, id)
}

// duration binds milliseconds, rounded up. Negative values stay negative, for the handler
// to refuse.
func (b *binder) duration(name string, v *time.Duration, p ...presence) {
	ms := v.Milliseconds()
	if rest := *v % time.Millisecond; rest > 0 {
		ms++
	} else if rest < 0 {
		ms--
	}
	b.long(name, &ms, p...)
	if ms < 0 {
		decoded(b, v, -duration(-(ms+1))-time.Millisecond)
	} else {
		decoded(b, v, duration(ms))
	}
}

// poll binds the fields that a pop shares with a notification.
func (b *binder) poll(timeout *time.Duration, born *time.Time, order *bool, attemptID *string) {
	b.duration("pollTime", timeout, optional)
	b.time("bornTime", born, toMillis, fromMillis, optional) // for 0, RocketMQ substitutes the time of arrival
	b.bool("order", order)
	b.text("attemptId", attemptID, omitZero)
}

// delivery binds the fields that a response contributes to receipts.
func (b *binder) delivery(popTime *time.Time, invisible *time.Duration, reviveQueueID *int) {
	b.time("popTime", popTime, toMillis, fromMillis, optional)
	b.duration("invisibleTime", invisible, optional)
	b.int("reviveQid", reviveQueueID, optional)
}

// foundRecords binds a body of stored records. A response without any has the code none.
func (b *binder) foundRecords(records *[][]byte, none protocol.Code) {
	switch {
	case b.decoding:
		var err error
		*records, err = splitRecords(b.f.Body)
		b.check(err)
	case len(*records) == 0:
		b.f.Code = int32(none)
	default:
		b.f.parts = *records
	}
}

// ack binds a receipt. On the wire the topic is the one that holds the message.
func (b *binder) ack(a *protocol.Ack) {
	var topic, text string
	id, offset := a.Receipt.QueueID, a.Receipt.Offset
	if !b.decoding {
		topic, text = a.Receipt.Source.TopicPrefix(a.Group)+a.Topic, a.Receipt.String()
	}
	b.groupQueue(&a.Group, &topic, &id)
	b.text("extraInfo", &text)
	b.long("offset", &offset)
	if !b.decoding {
		return
	}
	if strings.Count(text, " ") == 6 { // Java's broker takes the offset from its own field
		text += " " + strconv.FormatInt(offset, 10)
	}
	r, err := protocol.ParseReceipt(text)
	if err == nil && (r.QueueID != id || r.Offset != offset) {
		err = protocol.Errorf(protocol.NoMessage, "malformed receipt %q: the request names offset %d of queue %d", truncate.To(text, 2*maxQuoted), offset, id)
	}
	b.check(err)
	a.Topic, a.Receipt = strings.TrimPrefix(topic, r.Source.TopicPrefix(a.Group)), r
}

// formatPoppedQueues returns three lists of "source queue value" items. Java:
// ExtraInfoUtil.buildStartOffsetInfo and the following.
func formatPoppedQueues(queues []protocol.PoppedQueue) (starts, offsets, counts string) {
	var s, o, c []byte
	item := func(list []byte, source protocol.PopSource, queue string, value int64) []byte {
		if len(list) > 0 {
			list = append(list, ';')
		}
		list = append(strconv.AppendInt(list, int64(source), 10), ' ')
		return strconv.AppendInt(append(append(list, queue...), ' '), value, 10)
	}
	for _, q := range queues {
		id := strconv.Itoa(q.QueueID)
		s = item(s, q.Source, id, q.StartOffset)
		for i, offset := range q.Offsets {
			if i == 0 {
				o = item(o, q.Source, id, offset)
			} else {
				o = strconv.AppendInt(append(o, ','), offset, 10)
			}
			if i < len(q.Redeliveries) {
				c = item(c, q.Source, orderCountKey(q.QueueID, offset), int64(q.Redeliveries[i]))
			}
		}
	}
	return string(s), string(o), string(c)
}

func orderCountKey(queueID int, offset int64) string { return fmt.Sprintf("qo%d%%%d", queueID, offset) }

// parsePoppedQueues is the inverse of formatPoppedQueues.
func parsePoppedQueues(starts, offsets, counts string) (queues []protocol.PoppedQueue, ok bool) {
	ok = true
	number := func(text string, bits int) int64 {
		n, err := strconv.ParseInt(text, 10, bits)
		ok = ok && err == nil
		return n
	}
	each := func(list string, f func(source protocol.PopSource, queue, value string)) {
		for item := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ';' }) {
			source, rest, _ := strings.Cut(item, " ")
			queue, value, _ := strings.Cut(rest, " ")
			if ok = ok && len(queues) <= maxPoppedQueues; ok {
				f(protocol.PopSource(number(source, 32)), queue, value)
			}
		}
	}
	find := func(source protocol.PopSource, queue string) *protocol.PoppedQueue {
		id := int(number(queue, 32))
		i := slices.IndexFunc(queues, func(q protocol.PoppedQueue) bool { return q.Source == source && q.QueueID == id })
		if i < 0 {
			i, queues = len(queues), append(queues, protocol.PoppedQueue{Source: source, QueueID: id})
		}
		return &queues[i]
	}
	each(starts, func(source protocol.PopSource, queue, value string) {
		find(source, queue).StartOffset = number(value, 64)
	})
	each(offsets, func(source protocol.PopSource, queue, value string) {
		q := find(source, queue)
		q.Offsets = slices.Grow(q.Offsets, strings.Count(value, ",")+1)
		for text := range strings.SplitSeq(value, ",") {
			q.Offsets = append(q.Offsets, number(text, 64))
		}
	})
	if counts == "" {
		return queues, ok
	}
	type key struct {
		source protocol.PopSource
		queue  string
	}
	byKey := map[key]int{}
	each(counts, func(source protocol.PopSource, queue, value string) {
		byKey[key{source, queue}] = int(number(value, 32))
	})
	for i, q := range queues {
		for _, offset := range q.Offsets {
			n, own := byKey[key{q.Source, orderCountKey(q.QueueID, offset)}]
			if !own {
				n = byKey[key{q.Source, strconv.Itoa(q.QueueID)}]
			}
			queues[i].Redeliveries = append(queues[i].Redeliveries, n)
		}
	}
	return queues, ok
}

// maxPoppedQueues bounds the search in parsePoppedQueues. A queue has at least one message.
const maxPoppedQueues = 1024
