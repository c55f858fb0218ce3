package consume

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// ErrUnreadable marks an error about a message that is corrupt or does not decode.
var ErrUnreadable = errors.New("unreadable message")

// Unreadable describes a message that the consumer has skipped without delivering it.
type Unreadable struct {
	Queue      message.Queue
	Offset     int64
	DeadLetter bool // a broker has stored it as a dead letter
	Err        error
}

// unreadableError names the message that cause is about.
func unreadableError(q message.Queue, offset int64, cause error) error {
	return protocol.Tagged(fmt.Sprintf("the message at offset %d of %v cannot be read: %v", offset, q, cause), ErrUnreadable, cause)
}

// decoder turns stored records into messages and reports those that are unreadable.
type decoder struct {
	shared
	buffers bufpool.Pool // for the copies that accept makes
}

// accept parses the response to a pull at offset, splits inner batches, applies the
// exact tag filter (the broker compares hashes only), and copies what is left into one
// buffer if the response may belong to a far larger piece of memory, such as a broker's
// log file. A batch that cannot be split stays whole, for decode to refuse.
//
// It appends to the empty slice records and takes over resp.Release. release, if not nil, frees
// the memory of the result.
func (d *decoder) accept(records []record, q message.Queue, offset int64, tags filter.Tags, resp *protocol.PullMessageResponse) (_ []record, release func()) {
	d.cfg.codec.SetCluster(q.BrokerName, resp.Cluster)
	all, raw := tags.All(), resp.Records
	records = slices.Grow(records, len(raw))
	next := offset
	add := func(view message.View) {
		at := view.QueueOffset()
		if message.IsLightQueue(q.Topic) { // Apache's broker leaves the parent's offset in the record
			if light, ok := view.LightOffset(q.Topic); ok {
				at = light
			}
		}
		next = at + 1
		if all || passes(tags, q.Topic, view) {
			records = append(records, record{at, view})
		}
	}
	for _, b := range raw {
		view, err := message.ParseView(b)
		if err != nil { // without a position it cannot become a dead letter
			d.reportUnreadable(q, next, false, err)
			next++
			continue
		}
		if client.IsInnerBatch(view) {
			if items, err := client.SplitBatch(d.cfg.codec, view); err == nil {
				for _, item := range items {
					if item.QueueOffset() >= offset { // a pull may begin inside the batch
						add(item)
					}
				}
				continue
			}
		}
		add(view)
	}
	var releaseResponse func()
	if d.cfg.OwnsResponses {
		releaseResponse = resp.Release
	}
	if resp.Private && len(records) == len(raw) {
		return records, releaseResponse
	}
	size := 0
	for i := range records {
		size += len(records[i].data)
	}
	var buf []byte
	if size < bufpool.MinSize {
		buf = make([]byte, 0, size)
	} else {
		b := d.buffers.Get(size)
		buf = b.Bytes
		b.Bytes = b.Bytes[:size]
		release = b.Release
	}
	for i := range records {
		buf = append(buf, records[i].data...)
		records[i].data, buf = slices.Clip(buf), buf[len(buf):]
	}
	if releaseResponse != nil {
		releaseResponse()
	}
	return records, release
}

// passes applies the exact tag filter to a record of topic. A message that the group has tried
// is not filtered again, nor is a batch that could not be split.
func passes(tags filter.Tags, topic string, v message.View) bool {
	tag, _ := message.PropertyBytes(v.Properties(), message.PropTags)
	return tags.MatchTag(string(tag)) || client.IsInnerBatch(v) || v.ReconsumeTimes() > 0 && !message.HoldsCopies(topic)
}

// decode returns the message of a record that accept returned.
func (d *decoder) decode(q message.Queue, data []byte) (*message.Ext, error) {
	if client.IsInnerBatch(data) { // accept could not split it
		if _, err := client.SplitBatch(d.cfg.codec, data); err != nil {
			return nil, err
		}
	}
	return d.cfg.codec.DecodeExt(data, q.BrokerName, q.Topic)
}

// decodeLeading returns the messages of the first claimed records, which share
// allocations. decode has to look at the rest.
func (d *decoder) decodeLeading(q message.Queue, claimed []taken) []*message.Ext {
	msgs := make([]*message.Ext, 0, len(claimed))
	if len(claimed) == 1 {
		return msgs
	}
	records := make([][]byte, 0, 32) // on the stack
	for _, t := range claimed {
		if client.IsInnerBatch(t.data) {
			break
		}
		records = append(records, t.data)
	}
	msgs, _ = d.cfg.codec.AppendExts(msgs, records, q.BrokerName, q.Topic) // decode meets the error again
	return msgs
}

// decodeLeadingInto is decodeLeading for reused memory.
func (d *decoder) decodeLeadingInto(memory *callMemory, q message.Queue, claimed []taken) []*message.Ext {
	memory.msgs = memory.msgs[:0]
	for i := range claimed {
		if client.IsInnerBatch(claimed[i].data) {
			break
		}
		m, err := memory.exts.Decode(d.cfg.codec, claimed[i].data, q.BrokerName, q.Topic)
		if err != nil {
			break // decode meets the error again
		}
		memory.msgs = append(memory.msgs, m)
	}
	return slices.Clip(memory.msgs)
}

var errLost = errors.New("its record was corrupt, and the broker has no copy")

// reportLost reports the lost messages that a response passes.
func (d *decoder) reportLost(q message.Queue, resp *protocol.PullMessageResponse) {
	for _, offset := range resp.Lost {
		if offset < resp.NextBeginOffset {
			d.reportUnreadable(q, offset, false, errLost)
		}
	}
}

// reportUnreadable must be called before the commit offset can pass the message.
func (d *decoder) reportUnreadable(q message.Queue, offset int64, dead bool, cause error) {
	d.log.Error("a message cannot be read and is not delivered", "queue", q, "offset", offset, "deadLetter", dead, "error", cause, risk.Lost())
	d.table.mu.Lock()
	d.stats.counters.Undecodable++
	d.table.mu.Unlock()
	if d.cfg.OnUnreadable != nil {
		d.cfg.OnUnreadable(Unreadable{Queue: q, Offset: offset, DeadLetter: dead, Err: unreadableError(q, offset, cause)})
	}
}
