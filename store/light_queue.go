package store

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A light queue is queue 0 of a topic named %LMQ%..., whose entries point at records of other queues. A record lists
// its light queues in a property. Append adds their offsets as another property and sets message.FlagLightQueues, so
// the log alone rebuilds them.
//
// A lost entry names only one queue. Light queues therefore accept a jump in their offsets, and fill it with void
// entries.

// Byte offsets in a message record.
const (
	recordQueueIDAt  = 12
	recordPositionAt = 28
	recordSysFlagAt  = 36
)

// lightTarget is the place of a batch's record in one light queue.
type lightTarget struct {
	name   string
	queue  *consumequeue.Queue // set by Append, like offset
	offset int64
}

// lightOffsetsRoom is the most that the offsets of n light queues add to the properties.
func lightOffsetsRoom(n int) int {
	return len(message.PropInnerMultiQueueOffset) + 1 + n*len("9223372036854775807,")
}

// withLightQueues returns the light queues that list names, and r as it is to be stored. A
// list that brokers refuse names none: earlier releases stored the property unchecked.
func withLightQueues(r *message.Record, list string) (*message.Record, []string, error) {
	names, err := message.ParseLightQueues(r.Topic, strings.Clone(list))
	if err != nil {
		return r, nil, nil
	}
	own := *r
	own.Properties = string(message.AppendWithout(nil, r.Properties, message.PropInnerMultiQueueOffset))
	if size := len(own.Properties) + lightOffsetsRoom(len(names)); size > message.MaxStoredPropertiesLength {
		return nil, nil, fmt.Errorf("%w: with the offsets of %d light queues the properties may take %d bytes, maximum %d; use fewer light queues",
			message.ErrIllegalMessage, len(names), size, message.MaxStoredPropertiesLength)
	}
	return &own, names, nil
}

// assignLightLocked assigns the light offsets of a batch, and writes them into the space after each record.
func (a *appender) assignLightLocked(b *Batch) {
	targets := b.light
	for i := range b.records {
		r := &b.records[i]
		if r.light == 0 {
			continue
		}
		properties := len(message.View(b.buf[r.at : r.at+r.size]).Properties())
		rec := append(b.buf[r.at:r.at+r.size], message.PropInnerMultiQueueOffset+"\x01"...)
		for j := range targets[:r.light] {
			t := &targets[j]
			t.queue = a.queues.Ensure(t.name, 0)
			t.offset = t.queue.Next
			t.queue.Next++
			rec = append(strconv.AppendInt(rec, t.offset, 10), ',')
		}
		rec[len(rec)-1] = '\x02'
		added := len(rec) - r.size
		binary.BigEndian.PutUint32(rec, uint32(len(rec)))
		binary.BigEndian.PutUint16(rec[r.size-properties-2:], uint16(properties+added))
		r.size = len(rec)
		b.bytes += added
		targets = targets[r.light:]
	}
}

// lightPlaces reads the light queues and offsets of a record with message.FlagLightQueues.
// It returns none if they are malformed: in format 1 senders could set any flag.
func lightPlaces(v message.View) []place {
	names, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
	offsets, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiQueueOffset)
	var places []place
	rest := string(offsets)
	for name := range strings.SplitSeq(string(names), ",") {
		var text string
		text, rest, _ = strings.Cut(rest, ",")
		offset, err := strconv.ParseInt(text, 10, 64)
		if err != nil || offset < 0 || offset >= v.Position() || !message.IsLightQueue(name) {
			return nil
		}
		places = append(places, place{consumequeue.Key{Topic: name}, offset})
	}
	return places
}

// inLightQueue returns the slot of r's record in one of its light queues.
func (r *slot) inLightQueue(at place) slot {
	return slot{key: at.key, offset: at.offset, unit: r.unit, time: r.time}
}

// isLight reports whether the queue may hold records of other queues.
func isLight(id consumequeue.Key) bool { return id.ID == 0 && message.IsLightQueue(id.Topic) }

// follows reports whether a record may have this place in a queue that continues at next.
func (p place) follows(next int64) bool {
	return p.offset == next || p.offset > next && isLight(p.key)
}

// asLightRecord returns rec with the queue ID and offset that it has in a light queue.
//
// Differs: RocketMQ returns those of the parent queue, which its push consumer then commits.
func asLightRecord(rec []byte, queue string) []byte {
	v := message.View(rec)
	if v.SysFlag()&message.FlagLightQueues == 0 {
		return rec
	}
	offset, ok := v.LightOffset(queue)
	if !ok {
		return rec
	}
	rec = slices.Clone(rec)
	message.PatchRecord(rec, offset, v.Position(), v.StoreTime())
	binary.BigEndian.PutUint32(rec[recordQueueIDAt:], 0)
	return rec
}
