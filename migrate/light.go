package migrate

import (
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/message"
)

// A message enters the target's light queues as the copy of its parent's message.

// placeInLightQueues is readBack for the light queues in which groups have offsets.
func (m *migration) placeInLightQueues(ctx context.Context) (placed []*placement, _ error) {
	byName := make(map[string]map[string]*mark) // one mark for each light queue and group
	for q, marks := range m.marks {
		for _, k := range marks {
			if message.IsLightQueue(q.Topic) {
				if byName[q.Topic] == nil {
					byName[q.Topic] = make(map[string]*mark)
				}
				byName[q.Topic][k.name] = k
			}
		}
	}
	for name, marks := range byName {
		for _, b := range m.target.brokers {
			to := queue{b, name, 0}
			r, err := to.reader(ctx, 0)
			if err != nil {
				return nil, err
			}
			if r.end <= 0 {
				continue
			}
			all, err := newPlacements(ctx, to, slices.Collect(maps.Values(marks)))
			if err != nil {
				return nil, err
			}
			if err := r.each(ctx, func(rec record) error {
				from, offset := m.lightSource(rec, to)
				for _, p := range all {
					u, open := (*unfinished)(nil), true
					for _, k := range m.marks[from] {
						if k.name == p.name {
							if u, open = k.state(rec, offset); open {
								k.remaining++
							}
						}
					}
					if from == (message.Queue{}) && rec.offset >= p.from {
						p.extra++
					}
					p.add(rec, u, open)
				}
				return nil
			}); err != nil {
				return nil, err
			}
			for _, p := range all {
				p.queueEnd = r.end
			}
			placed = append(placed, all...)
		}
	}
	return placed, nil
}

// lightSource returns where a message of a target's light queue is at the source, or a zero queue.
func (m *migration) lightSource(rec record, in queue) (message.Queue, int64) {
	o := rec.origin()
	i, offsets := slices.Index(strings.Split(rec.property(message.PropInnerMultiDispatch), ","), in.wireTopic()), strings.Split(o.light, ",")
	if i >= 0 && i < len(offsets) && slices.ContainsFunc(m.streams[rec.topic], func(s *stream) bool { return s.lineage() == o.lineage }) {
		if offset, err := strconv.ParseInt(offsets[i], 10, 64); err == nil {
			return message.Queue{Topic: in.topic, BrokerName: o.broker}, offset
		}
	}
	return message.Queue{}, 0
}

// lightBacklog is a source's light queue, up to its end before the run has copied any message.
type lightBacklog struct {
	*reader
	marks []*mark // of the groups that read it, also without an offset
}

// findLightBacklogs notes the light queues with unfinished messages. It skips lite topics, whose
// parents keep their messages.
func (m *migration) findLightBacklogs(ctx context.Context) error {
	m.lightBacklogs = nil
	for topic, groups := range m.readers {
		if !message.IsLightQueue(topic) || lite.IsQueue(topic) {
			continue
		}
		for _, b := range m.source.brokers {
			q, from := queue{b, topic, 0}, int64(math.MaxInt64)
			var marks []*mark
			for name := range groups {
				if g := m.groups[name]; g != nil && !g.released(topic, m.source) {
					marks, from = append(marks, m.markOf(name, q.key())), min(from, g.offsets[q])
				}
			}
			if r, err := q.reader(ctx, from); err != nil {
				return err
			} else if r.next < r.end {
				m.lightBacklogs = append(m.lightBacklogs, lightBacklog{r, marks})
			}
		}
	}
	return nil
}

// compareLightBacklog names the unfinished messages that the target's light queues lack. A light
// queue keeps those that retention, compaction or a deletion has taken from their parent.
func (m *migration) compareLightBacklog(backlog lightBacklog, ctx context.Context) error {
	absent := make(map[string][]string) // the groups that need a message, by its ID
	if err := backlog.each(ctx, func(rec record) error {
		for _, k := range backlog.marks {
			if _, open := k.state(rec, rec.offset); open && (len(m.Topics) == 0 || m.carries(rec.topic)) {
				absent[rec.id()] = append(absent[rec.id()], k.name)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	for _, b := range m.target.brokers {
		if err := (queue{b, backlog.topic, 0}).scan(ctx, 0, func(rec record) error { delete(absent, rec.id()); return nil }); err != nil {
			return err
		}
	}
	counts := make(map[string]int)
	for _, groups := range absent {
		for _, name := range groups {
			counts[name]++
		}
	}
	for name, n := range counts {
		m.miss("group %s does not get %d messages of %v: their parent topic no longer has them, or the target has not kept their copies; "+
			"consume or skip them at the source, and run again", name, n, backlog.queue)
	}
	return nil
}
