package remoting

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

func metadataCommands() []codec {
	return []codec{
		// RocketMQ ignores the body members that it does not know.
		// Java: AdminBrokerProcessor.getAllConsumerOffset.
		define(spec{to: toBroker}, allOffsetsRequest, allOffsetsResponse),

		// The response body is the broker's state file, which Java slaves save unchanged.
		// Java: AdminBrokerProcessor.getAllDelayOffset.
		define(spec{to: toBroker}, noFields[protocol.GetAllDelayOffsetRequest], delayOffsetsResponse),

		define(spec{to: toBroker}, snapshotRequest, func(b *binder, r *protocol.ReadSnapshotResponse) {
			b.bool("last", &r.Last, omitZero)
			b.position(&r.Position)
			b.bytes(&r.Data)
		}),
	}
}

func snapshotRequest(b *binder, q *protocol.ReadSnapshotRequest) {
	b.long("offset", &q.Offset, omitZero)
	b.bool("settings", &q.Settings, omitZero)
	b.bool("progress", &q.Progress, omitZero)
	b.bool("own", &q.Own, omitZero)
	b.bytes(&q.Digest)
}

func allOffsetsRequest(b *binder, q *protocol.GetAllConsumerOffsetRequest) {
	b.long(fieldEpoch, &q.Epoch, omitZero)
	b.bool("onlyOwn", &q.OnlyOwn, omitZero)
	if len(q.Own) == 0 && len(b.f.Body) == 0 {
		return // no body to write or to read
	}
	b.object(func(o object) { o.ownOffsets(&q.Own) })
}

const memberOwnOffsets = "ownOffsets"

func (o object) ownOffsets(all *[]protocol.OwnOffset) {
	list(o, memberOwnOffsets, all, func(o object, own *protocol.OwnOffset) {
		decoded(o.b, &own.GroupOffset, protocol.GroupOffset{QueueID: -1, Offset: -1})
		o.text("group", &own.Group)
		o.long("moved", &own.Moved)
		o.long("offset", &own.Offset)
		o.int("queueId", &own.QueueID)
		o.text("topic", &own.Topic)
	})
}

func allOffsetsResponse(b *binder, r *protocol.GetAllConsumerOffsetResponse) {
	b.object(func(o object) {
		nested(o, "dataVersion", &r.Version, dataVersion) // Java slaves require it
		member(o, "offsetTable", &r.Offsets, (*writer).groupOffsets, groupOffsetsOf)
		if o.decoding {
			r.Offsets = withLightOffsets(r.Offsets, o.v.Get("lmqOffsetTable"))
		}
		if o.decoding || len(r.Resets) > 0 {
			member(o, "resetOffsetTable", &r.Resets, (*writer).groupOffsets, groupOffsetsOf)
		}
		if r.Moved > 0 || o.v.Get("moved").Int(0) > 0 {
			member(o, "movedTable", &r.Moves, (*writer).groupOffsets, groupOffsetsOf)
			o.long("moved", &r.Moved)
			o.long("movedBefore", &r.MovedBefore)
		}
		if o.has(memberOwnOffsets, len(r.Own) > 0) {
			o.ownOffsets(&r.Own)
		}
	})
	b.position(&r.Position)
}

func delayOffsetsResponse(b *binder, r *protocol.GetAllDelayOffsetResponse) {
	levels := func(o object, name string, v *map[int]int64) { member(o, name, v, (*writer).levels, levelsOf) }
	b.object(func(o object) {
		nested(o, "dataVersion", &r.Version, dataVersion)
		levels(o, "offsetTable", &r.Offsets)
		if o.decoding || len(r.Deleted) > 0 {
			mapping(o, "deletedTopics", &r.Deleted, levels)
		}
	})
	b.position(&r.Position)
}

// position binds fieldPosition. It is 0 from RocketMQ, and never negative.
func (b *binder) position(v *int64) {
	position := max(*v, 0)
	b.long(fieldPosition, &position, omitZero)
	decoded(b, v, max(position, 0))
}

// fieldPosition is the log position that a response depends on.
const fieldPosition = "pmq.position"

// groupSeparator joins topic and group in a key.
// Java: ConsumerOffsetManager.TOPIC_GROUP_SEPARATOR.
const groupSeparator = "@"

// groupOffsets writes a sorted list as {"topic@group":{"0":12}}.
func (w *writer) groupOffsets(name string, all []protocol.GroupOffset) {
	w.object(name)
	for i, o := range all {
		if i == 0 || all[i-1].Topic != o.Topic || all[i-1].Group != o.Group {
			if i > 0 {
				w.close('}')
			}
			w.object(o.Topic + groupSeparator + o.Group)
		}
		w.int(strconv.Itoa(o.QueueID), o.Offset)
	}
	if len(all) > 0 {
		w.close('}')
	}
	w.close('}')
}

// groupOffsetsOf reads what groupOffsets writes. It skips entries with a malformed key,
// queue or number. The last entry for a queue wins.
func groupOffsetsOf(table Value) []protocol.GroupOffset {
	var all []protocol.GroupOffset
	table.Each(func(name, queues Value) {
		topic, group, ok := strings.Cut(name.Text(), groupSeparator)
		if !ok {
			return
		}
		queues.Each(func(id, offset Value) {
			q, ok := parseInteger(id.Text())
			n, isNumber := parseInteger(offset.Text())
			if ok && isNumber && q == int64(int32(q)) && q >= -1 {
				all = append(all, protocol.GroupOffset{Group: group, Topic: topic, QueueID: int(q), Offset: n})
			}
		})
	})
	return latestOffsets(all)
}

// withLightOffsets adds the offsets of RocketMQ's consumer groups named %LMQ%..., which have one
// number for each topic. Java: LmqConsumerOffsetManager.
func withLightOffsets(all []protocol.GroupOffset, table Value) []protocol.GroupOffset {
	before := len(all)
	table.Each(func(name, offset Value) {
		topic, group, ok := strings.Cut(name.Text(), groupSeparator)
		if n, isNumber := parseInteger(offset.Text()); ok && isNumber {
			all = append(all, protocol.GroupOffset{Group: group, Topic: topic, Offset: n})
		}
	})
	if len(all) == before {
		return all
	}
	return latestOffsets(all)
}

// latestOffsets sorts offsets in place, and keeps the last one for each queue.
func latestOffsets(all []protocol.GroupOffset) []protocol.GroupOffset {
	slices.SortStableFunc(all, compareGroupQueues)
	last := all[:0]
	for i, o := range all {
		if i+1 == len(all) || compareGroupQueues(o, all[i+1]) != 0 {
			last = append(last, o)
		}
	}
	return last
}

func compareGroupQueues(a, b protocol.GroupOffset) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group), cmp.Compare(a.QueueID, b.QueueID))
}

// levels writes offsets by delay level: {"1":120}.
func (w *writer) levels(name string, offsets map[int]int64) {
	w.object(name)
	for _, level := range sortedKeys(offsets) {
		w.int(strconv.Itoa(level), offsets[level])
	}
	w.close('}')
}

// levelsOf reads offsets by level, or nil if there are none. Java's keys are unquoted.
func levelsOf(v Value) map[int]int64 {
	var offsets map[int]int64
	v.Each(func(level, offset Value) {
		n, ok := parseInteger(level.Text())
		at, isNumber := parseInteger(offset.Text())
		if !ok || !isNumber || n != int64(int32(n)) {
			return
		}
		if offsets == nil {
			offsets = make(map[int]int64, v.Len())
		}
		offsets[int(n)] = at
	})
	return offsets
}

// page binds the requested page to the fields first, limit and dataVersion. A request
// without them, as from clients before RocketMQ 5.3, has a nil page: the whole table.
func (b *binder) page(first, limit string, page **protocol.Page) {
	if b.decoding {
		*page = b.h.page(first, limit)
	} else if p := *page; p != nil {
		b.f.putInt(first, p.First)
		if p.Most > 0 {
			b.f.putInt(limit, p.Most)
		}
		var w writer
		object{w: &w}.bind(Value{}, func(o object) { dataVersion(o, &p.Version) })
		b.f.put("dataVersion", string(w.b))
	}
}

func (h *header) page(first, limit string) *protocol.Page {
	version := h.text("dataVersion")
	if version == "" && h.text(first) == "" && h.text(limit) == "" {
		return nil
	}
	v, err := parseDataVersion([]byte(version))
	p := &protocol.Page{First: h.intOr(first, 0), Most: h.intOr(limit, 0), Version: v}
	if err != nil {
		h.fail("the field dataVersion: %v", err)
	}
	return p
}
