package remoting

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func offsetCommands() []codec {
	return []codec{
		// Java: QueryConsumerOffsetRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.QueryConsumerOffsetRequest) {
				b.text("consumerGroup", &q.Group)
				b.queue(&q.Topic, &q.QueueID)
				if setZero := !q.CommittedOnly; b.decoding || !setZero {
					b.bool("setZeroIfNotFound", &setZero, optional)
					decoded(b, &q.CommittedOnly, !setZero)
				}
				b.bool("withIncarnation", &q.WithIncarnation, omitZero)
				b.bool("fromLast", &q.FromLast, omitZero)
			},
			func(b *binder, r *protocol.QueryConsumerOffsetResponse) {
				b.long("offset", &r.Offset)
				b.long(fieldEpoch, &r.Epoch, omitZero)
				b.text(fieldIncarnation, &r.Incarnation, omitZero)
			}),

		// Java: UpdateConsumerOffsetRequestHeader.
		define(spec{to: toBroker, traits: lasting | ordered},
			func(b *binder, q *protocol.UpdateConsumerOffsetRequest) {
				if b.decoding && (b.h.text("queueId") == "" || b.h.text("commitOffset") == "") {
					b.check(protocol.Errorf(protocol.InvalidParameter, "QueueId and offset can't be null, topic=%s", truncate.To(b.h.text("topic"), maxQuoted)))
				}
				b.text("consumerGroup", &q.Group)
				b.queue(&q.Topic, &q.QueueID)
				b.long("commitOffset", &q.Offset)
				b.long(fieldEpoch, &q.Epoch, omitZero)
				b.text(fieldIncarnation, &q.Incarnation, omitZero)
				b.window(&q.Window)
				b.bool("replay", &q.Replay, omitZero)
				b.oneway(&q.Oneway)
			},
			func(b *binder, r *protocol.UpdateConsumerOffsetResponse) {
				if b.decoding {
					r.Ignored = b.f.Remark == remarkReset
				} else if r.Ignored {
					b.f.Remark = remarkReset
				}
			}),

		// Java: GetMaxOffsetRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetMaxOffsetRequest) { b.queue(&q.Topic, &q.QueueID) },
			func(b *binder, r *protocol.GetMaxOffsetResponse) { b.long("offset", &r.Offset) }),

		// Java: GetMinOffsetRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetMinOffsetRequest) { b.queue(&q.Topic, &q.QueueID) },
			func(b *binder, r *protocol.GetMinOffsetResponse) { b.long("offset", &r.Offset) }),

		// Java: SearchOffsetRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.SearchOffsetRequest) {
				b.queue(&q.Topic, &q.QueueID)
				b.time("timestamp", &q.Time, time.Time.UnixMilli, time.UnixMilli)
				boundary := "LOWER"
				if q.Boundary == protocol.BoundaryUpper {
					boundary = "UPPER"
				}
				b.text("boundaryType", &boundary, optional)
				if strings.EqualFold(boundary, "UPPER") {
					decoded(b, &q.Boundary, protocol.BoundaryUpper)
				}
			},
			func(b *binder, r *protocol.SearchOffsetResponse) { b.long("offset", &r.Offset) }),

		// Java: GetEarliestMsgStoretimeRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetEarliestStoreTimeRequest) { b.queue(&q.Topic, &q.QueueID) },
			func(b *binder, r *protocol.GetEarliestStoreTimeResponse) {
				b.time("timestamp", &r.Time, toInstant, fromMillis)
			}),

		// Java: ResetOffsetRequestHeader, INVOKE_BROKER_TO_RESET_OFFSET.
		define(spec{to: toBroker, traits: lasting}, resetOffsetRequest, resetOffsetResponse),

		// Java: CloneGroupOffsetRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.CloneGroupOffsetRequest) {
				b.text("srcGroup", &q.From)
				b.text("destGroup", &q.To)
				b.text("topic", &q.Topic, omitZero)
				b.constant("offline", "true") // or RocketMQ skips topics that live members of From do not subscribe to
			}, nil),
	}
}

// queue binds the fields that name a queue of the receiving broker.
func (b *binder) queue(topic *string, id *int) {
	b.text("topic", topic)
	b.int("queueId", id)
}

func resetOffsetRequest(b *binder, q *protocol.ResetOffsetRequest) {
	b.text("topic", &q.Topic)
	b.text("group", &q.Group)
	b.time("timestamp", &q.Time, toInstant, fromInstant)
	force := !q.BackwardOnly
	b.bool("isForce", &force, optional)
	decoded(b, &q.BackwardOnly, !force)
	if b.decoding {
		q.QueueID = b.h.intOr("queueId", -1)
		if offset := b.h.longOr("offset", -1); offset != -1 { // Java sends -1 for none
			q.Offset = &offset
		}
		return
	}
	b.f.putInt("queueId", max(q.QueueID, -1))
	if q.Offset != nil {
		b.f.putLong("offset", *q.Offset)
	}
}

func resetOffsetResponse(b *binder, r *protocol.ResetOffsetResponse) {
	b.irregular(func(w *writer) {
		w.object("offsetTable")
		for _, id := range sortedKeys(r.Offsets) {
			w.queueName(b.ownQueue(id))
			w.number(r.Offsets[id])
		}
		w.close('}')
	}, func(v Value) {
		r.Offsets = make(map[int]int64)
		v.Get("offsetTable").Each(func(name, value Value) { r.Offsets[queueOf(name).QueueID] = value.Int(0) })
	})
}

// ownQueue names a queue of the request's topic on the responding broker.
func (b *binder) ownQueue(id int) message.Queue {
	return message.Queue{BrokerName: b.broker, Topic: b.requestInfo().Topic, QueueID: id}
}

// remarkReset marks the successful response to an ignored commit.
const remarkReset = "Offset has been previously reset"

// window binds a field that only PocketMQ has in a commit: "position:end", followed by
// " offset:reconsumeTimes" for each unfinished message.
func (b *binder) window(v **protocol.Window) {
	const name = "window"
	if !b.decoding {
		if w := *v; w != nil {
			text := fmt.Appendf(nil, "%d:%d", w.Position, w.End)
			for _, offset := range slices.Sorted(maps.Keys(w.Unfinished)) {
				text = fmt.Appendf(text, " %d:%d", offset, w.Unfinished[offset])
				if due, ok := w.Due[offset]; ok {
					text = fmt.Appendf(text, "@%d", due.UnixMilli())
				}
			}
			b.f.put(name, string(text))
		}
		return
	}
	text := b.h.text(name)
	if text == "" {
		return
	}
	var err error
	pair := func(item string, rightBits int) (int64, int64) {
		left, right, _ := strings.Cut(item, ":")
		a, leftErr := strconv.ParseInt(left, 10, 64)
		b, rightErr := strconv.ParseInt(right, 10, rightBits)
		err = cmp.Or(err, leftErr, rightErr)
		return a, b
	}
	first, rest, _ := strings.Cut(text, " ")
	w := &protocol.Window{Unfinished: make(map[int64]int32)}
	w.Position, w.End = pair(first, 64)
	for item := range strings.FieldsSeq(rest) {
		if err != nil || len(w.Unfinished) > protocol.MaxBatchAcks { // the broker refuses a longer list
			break
		}
		item, due, delayed := strings.Cut(item, "@")
		offset, times := pair(item, 32)
		w.Unfinished[offset] = int32(times)
		if delayed {
			if w.Due == nil {
				w.Due = make(map[int64]time.Time)
			}
			_, ms := pair("0:"+due, 64)
			w.Due[offset] = fromMillis(ms)
		}
	}
	*v = w
	if err != nil {
		b.check(protocol.Errorf(protocol.InvalidParameter, "the field %s is %q, it must be position:end followed by offset:count pairs",
			name, truncate.To(text, maxQuoted)))
	}
}
