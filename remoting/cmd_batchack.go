package remoting

import (
	"encoding/base64"
	"fmt"
	"math/bits"
	"slices"
	"strconv"

	"github.com/pocketmq/pocketmq/protocol"
)

// maxAckDistance bounds the bit set of a batch. RocketMQ's broker scans far fewer entries
// for one pop, and PocketMQ's does not need the start offset.
const maxAckDistance = 1 << 16

// Java: BatchAckMessageRequestBody, BatchAck. The response body is our extension.
func batchAck() codec {
	c := define(spec{to: toBroker, traits: lasting | directCall | deferrable},
		func(b *binder, q *protocol.BatchAckRequest) {
			b.bool(fieldDeferrable, &q.Deferrable, omitZero)
			b.irregular(func(w *writer) { w.acks(q.Acks) }, func(v Value) {
				for _, batch := range b.strict.objects(v, "acks") {
					q.Acks = b.appendAcks(q.Acks, batch, v.Get("brokerName").Text())
				}
			})
		},
		func(b *binder, r *protocol.BatchAckResponse) {
			if len(r.Refused) == 0 && b.f.Code == int32(protocol.Success) && len(b.f.Body) == 0 {
				return
			}
			b.object(func(o object) {
				member(o, "refused", &r.Refused, writeNumbers, func(v Value) []int { return itemsOf(v, func(i Value) int { return i.int32(0) }) })
			})
		})
	c.outcome = func(code protocol.Code) outcome {
		switch code {
		case protocol.Success:
			return responded
		case protocol.NoMessage:
			return both
		}
		return failed
	}
	return c
}

// acks merges runs of receipts that differ only in their ascending offsets, which keeps
// the indexes of BatchAckResponse.Refused valid.
func (w *writer) acks(acks []protocol.Ack) {
	broker := ""
	w.list("acks")
	for len(acks) > 0 {
		first := acks[0]
		r := &first.Receipt
		start := r.StartOffset
		if r.Offset < start || r.Offset-start >= maxAckDistance {
			start = r.Offset
		}
		var set []byte
		for last := int64(-1); len(acks) > 0; acks = acks[1:] {
			a := acks[0]
			bit := a.Receipt.Offset - start
			a.Receipt.Offset = r.Offset
			if last >= 0 && (a != first || bit <= last || bit >= maxAckDistance) {
				break
			}
			set = append(set, make([]byte, int(bit/8)+1-len(set))...)
			set[bit/8] |= 1 << (bit % 8)
			last = bit
		}
		w.open('{')
		w.text("b", base64.StdEncoding.EncodeToString(set))
		w.text("c", first.Group)
		w.int("it", r.Invisible.Milliseconds())
		w.int("pt", r.PopTime.UnixMilli())
		w.int("q", int64(r.QueueID))
		w.text("r", strconv.Itoa(int(r.Source)))
		w.int("rq", int64(r.ReviveQueueID))
		w.int("so", start)
		w.text("t", first.Topic)
		w.close('}')
		broker = r.BrokerName
	}
	w.close(']')
	w.text("brokerName", broker)
}

// appendAcks appends one receipt for each bit of a batch. Members have a short and a long
// name.
func (b *binder) appendAcks(acks []protocol.Ack, batch Value, broker string) []protocol.Ack {
	name := object{decoding: true, v: batch}.alias
	set, err := base64.StdEncoding.DecodeString(batch.Get(name("b", "bitSet")).Text())
	if err != nil {
		b.check(fmt.Errorf("%w: the bit set of an acknowledgement is not base64", errBadBody))
	}
	source, err := strconv.ParseUint(batch.Get(name("r", "retry")).Text(), 10, 8)
	if err != nil || source > uint64(protocol.FromRetryV2) {
		b.check(fmt.Errorf("%w: the retry mark of an acknowledgement is not 0, 1 or 2", errBadBody))
	}
	a := protocol.Ack{
		Group: batch.Get(name("c", "consumerGroup")).Text(),
		Topic: batch.Get(name("t", "topic")).Text(),
		Receipt: protocol.Receipt{
			StartOffset:   b.strict.long(batch, name("so", "startOffset"), 0),
			PopTime:       fromMillis(b.strict.long(batch, name("pt", "popTime"), 0)),
			Invisible:     duration(b.strict.long(batch, name("it", "invisibleTime"), 0)),
			ReviveQueueID: b.strict.int(batch, name("rq", "reviveQueueId"), 0),
			Source:        protocol.PopSource(source),
			BrokerName:    broker,
			QueueID:       b.strict.int(batch, name("q", "queueId"), 0),
		},
	}
	acks = slices.Grow(acks, min(8*len(set), protocol.MaxPopMessages))
	for i, octet := range set {
		for ; octet != 0; octet &= octet - 1 {
			if len(acks) == protocol.MaxBatchAcks {
				b.check(protocol.Errorf(protocol.InvalidParameter, "the batch has more than %d receipts; split it", protocol.MaxBatchAcks))
				return acks
			}
			a.Receipt.Offset = a.Receipt.StartOffset + int64(8*i+bits.TrailingZeros8(octet))
			acks = append(acks, a)
		}
	}
	return acks
}
