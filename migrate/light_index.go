package migrate

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A message names its light queues permanently, also after they are deleted or have expired. Their
// offsets are then gone, so a plain copy would be delivered again.

// lightPosition is where a message has entered a light queue. Its offset is -1 if that is unknown.
type lightPosition struct {
	queue
	offset int64
}

func (b *broker) lightPositions(rec record) (positions []lightPosition) {
	if rec.lightOffsets == nil {
		return nil
	}
	offsets := strings.Split(string(rec.lightOffsets), ",")
	for i, wire := range strings.Split(rec.property(message.PropInnerMultiDispatch), ",") {
		name, inside := b.ns.Unwrap(wire)
		offset, err := strconv.ParseInt(offsets[min(i, len(offsets)-1)], 10, 64)
		if err != nil || i >= len(offsets) || !inside || !message.IsLightQueue(name) {
			offset = -1
		}
		positions = append(positions, lightPosition{queue{b, name, 0}, offset})
	}
	return positions
}

func (b *broker) addLightNames(names map[string]bool, rec record) {
	for _, p := range b.lightPositions(rec) {
		names[p.topic] = true
	}
}

// lightQueues returns the names of the broker's light queues. RocketMQ has no request for them.
func (b *broker) lightQueues(ctx context.Context, rep *reporter) (names []string, _ error) {
	for q := (protocol.ListLightQueuesRequest{}); !b.apache; {
		page, err := call(ctx, b, new(q))
		if errors.Is(err, protocol.ErrNotSupported) {
			rep.warn("%s is an older PocketMQ that cannot list its light queues: those whose parent has none of their messages may be missing", b.name)
			break
		} else if err != nil {
			return nil, err
		}
		for _, wire := range page.Topics {
			if name, inside := b.ns.Unwrap(wire); inside {
				names = append(names, name)
			}
		}
		if q.After = page.Next; q.After == "" {
			break
		}
	}
	return names, nil
}

// lightIndex caches the ranges of light queues. Clear it after a parent's reader is extended.
type lightIndex map[queue]lightRange

// lightRange has the offsets of a light queue, and the store time of its first message or 0.
type lightRange struct{ first, end, stored int64 }

// has reports whether a light queue still has a record.
func (x lightIndex) has(ctx context.Context, p lightPosition, rec record) (bool, error) {
	if p.offset < 0 {
		return true, nil
	}
	at := func(offset int64) (record, error) {
		return (&reader{queue: p.queue, next: offset, end: offset + 1}).peek(ctx)
	}
	held, known := x[p.queue]
	if !known {
		r, err := p.reader(ctx, 0)
		if err != nil {
			return false, err
		}
		held = (lightRange{first: r.first, end: r.end})
		if r.first < r.end {
			if oldest, err := at(r.first); err != nil {
				return false, err
			} else if oldest.View != nil {
				held.stored = oldest.StoreTime()
			}
		}
		x[p.queue] = held
	}
	if later := held.stored > 0 && rec.StoreTime() > held.stored; later || p.offset < held.first || p.offset >= held.end {
		return later, nil
	}
	found, err := at(p.offset) // a queue that began again uses the offsets again
	return found.View != nil && found.StoreTime() == rec.StoreTime() && found.timerID(origin{}) == rec.timerID(origin{}), err
}

// omitDeletedLightQueues takes a copy out of the light queues that no longer have the original. It returns
// the original's offsets in the others.
func (qc *queueCopier) omitDeletedLightQueues(ctx context.Context, rec record, out *outgoing) (string, error) {
	var names, offsets []string
	var dropped []string // properties
	for _, p := range qc.from.lightPositions(rec) {
		switch has, err := qc.lightIndex.has(ctx, p, rec); {
		case err != nil:
			return "", err
		case has:
			names, offsets = append(names, p.topic), append(offsets, strconv.FormatInt(p.offset, 10))
		case lite.IsQueue(p.topic):
			qc.warn("topic %s has messages of expired lite topics: their copies are in no lite topic, and lack the property %s", rec.topic, lite.Property)
			dropped = append(dropped, lite.Property)
			fallthrough
		default:
			dropped = append(dropped, message.PropInnerMultiDispatch)
		}
	}
	if len(dropped) > 0 {
		out.properties = message.AppendWithout(nil, string(out.properties), dropped...)
		if len(names) > 0 {
			out.addProperty(message.PropInnerMultiDispatch, strings.Join(names, ","), qc.to)
		}
	}
	return strings.Join(offsets, ","), nil
}
