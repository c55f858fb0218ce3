package consume

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/protocol"
)

// RocketMQ's broker pops an inner batch as one record with one receipt. The consumer gives each of
// its messages a receipt, and acknowledges the record once all of them are acknowledged.

// innerBatches holds the popped inner batches until they are visible again.
type innerBatches struct {
	byItem  map[itemID]*poppedBatch
	sweepAt time.Time

	spare      []Popped // messages that a Receive had no room for
	spareUntil time.Time
}

// poppedBatch is one delivery of an inner batch.
type poppedBatch struct {
	changing slowlock.Mutex // held during a change, which replaces the receipt

	// Guarded by queueTable.mu.
	record  protocol.Ack
	pending []int64 // offsets of the messages that are not acknowledged
	until   time.Time
}

// itemID identifies one delivery of a message.
type itemID struct {
	topic, broker   string
	queue           int
	source          protocol.PopSource
	offset, popTime int64
}

func itemOf(a protocol.Ack) itemID {
	return itemID{a.Topic, a.Receipt.BrokerName, a.Receipt.QueueID, a.Receipt.Source, a.Receipt.Offset, a.Receipt.PopTime.UnixMilli()}
}

// split returns the messages of a popped inner batch.
func (pp *popper) split(h *heldQueue, whole Popped) ([]Popped, error) {
	records, err := client.SplitBatch(pp.cfg.codec, whole.record)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	batch := &poppedBatch{changing: slowlock.New(), record: pp.ackOf(whole), until: now.Add(whole.Receipt.Invisible)}
	items := make([]Popped, len(records))
	for i, record := range records {
		p := whole
		if p.Msg, err = pp.cfg.codec.DecodeExt(record, h.queue.BrokerName, h.queue.Topic); err != nil {
			return nil, err
		}
		p.Msg.Topic = whole.Msg.Topic
		p.Msg.ReconsumeTimes = whole.retries
		p.record = record
		p.Receipt.Offset = whole.Receipt.Offset + int64(i)
		items[i], batch.pending = p, append(batch.pending, p.Receipt.Offset)
	}
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	in := &pp.inner
	if in.byItem == nil {
		in.byItem = make(map[itemID]*poppedBatch)
	}
	if now.After(in.sweepAt) {
		in.sweepAt = now.Add(time.Minute)
		maps.DeleteFunc(in.byItem, func(_ itemID, b *poppedBatch) bool { return now.Sub(b.until) > time.Minute })
	}
	for _, p := range items {
		in.byItem[itemOf(pp.ackOf(p))] = batch
	}
	return items, nil
}

// batchOf returns the inner batch of a message, or nil.
func (pp *popper) batchOf(a protocol.Ack) *poppedBatch {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	return pp.inner.byItem[itemOf(a)]
}

// wholeRecords returns the acknowledgements to send, in a new slice. The messages of an inner batch
// give one, with the last of them.
func (pp *popper) wholeRecords(acks []protocol.Ack) []protocol.Ack {
	whole := make([]protocol.Ack, 0, len(acks))
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	for _, a := range acks {
		if batch := pp.inner.byItem[itemOf(a)]; batch != nil {
			batch.pending = slices.DeleteFunc(batch.pending, func(offset int64) bool { return offset == a.Receipt.Offset })
			if a = batch.record; len(batch.pending) > 0 || slices.Contains(whole, a) {
				continue
			}
		}
		whole = append(whole, a)
	}
	return whole
}

// changeBatch applies the change of one message to its inner batch.
func (pp *popper) changeBatch(ctx context.Context, batch *poppedBatch, q protocol.ChangeInvisibleTimeRequest) error {
	if err := batch.changing.LockContext(ctx); err != nil {
		return err
	}
	defer batch.changing.Unlock()
	pp.table.mu.Lock()
	q.Ack = batch.record
	renewed := q.Renew && !q.Suspend && time.Until(batch.until) > q.Invisible*5/6 // for another message
	pp.table.mu.Unlock()
	if renewed {
		return nil
	}
	receipt, err := pp.changeRecord(ctx, q)
	if err == nil {
		pp.table.mu.Lock()
		batch.record.Receipt, batch.until = receipt, time.Now().Add(q.Invisible)
		pp.table.mu.Unlock()
	}
	return err
}

// keepSpare returns the first most messages of a pop, and keeps the others for takeSpare.
func (pp *popper) keepSpare(msgs []Popped, most int, invisible time.Duration) []Popped {
	if len(msgs) <= most {
		return msgs
	}
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	pp.inner.spare, pp.inner.spareUntil = append(pp.inner.spare, msgs[most:]...), time.Now().Add(invisible)
	return msgs[:most]
}

// takeSpare returns up to most messages that are left from an earlier pop and still invisible.
func (pp *popper) takeSpare(most int) (msgs []Popped) {
	pp.table.mu.Lock()
	defer pp.table.mu.Unlock()
	if in := &pp.inner; len(in.spare) > 0 && time.Now().Before(in.spareUntil) {
		n := min(most, len(in.spare))
		msgs, in.spare = in.spare[:n], in.spare[n:]
	} else {
		in.spare = nil
	}
	return msgs
}
