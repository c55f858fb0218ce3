package migrate

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/message"
)

// Equal parents do not imply equal light queues. The source's keep messages that retention,
// compaction or a deletion has taken from the parent, and the target's lite topics expire.

// lightBacklog is the part of a source's light queue that has unfinished messages.
type lightBacklog struct {
	queue
	from, end int64
	marks     []*mark // of the groups that read it, also without an offset

	absent, passed map[string]int64 // by group: messages that the target lacks, or has below the group's offset
}

// findLightBacklogs runs between two copies: the first finds the lite topics, and the second
// reaches the ends that it notes.
func (m *migration) findLightBacklogs(ctx context.Context) error {
	if m.lightBacklogs = nil; m.DryRun {
		return nil
	}
	names := setOf(slices.Collect(maps.Keys(m.readers)))
	for _, s := range m.allStreams() {
		maps.Copy(names, s.liteQueues)
	}
	for topic := range names {
		if !message.IsLightQueue(topic) || lite.IsQueue(topic) && !m.carries(lite.Parent(topic)) {
			continue
		}
		for _, b := range m.source.brokers {
			if backlog := m.newLightBacklog(queue{b, topic, 0}); len(backlog.marks) > 0 {
				m.lightBacklogs = append(m.lightBacklogs, backlog)
			}
		}
	}
	return each(ctx, m.lightBacklogs, func(b *lightBacklog, ctx context.Context) (err error) {
		b.end, err = b.queue.end(ctx)
		return err
	})
}

func (m *migration) newLightBacklog(q queue) *lightBacklog {
	b, parent := &lightBacklog{queue: q, from: math.MaxInt64}, lite.Parent(q.topic)
	readers := make(map[string]bool)
	maps.Copy(readers, m.readers[parent])
	maps.Copy(readers, m.readers[q.topic])
	for name := range readers {
		g := m.groups[name]
		if g == nil || g.released(parent, m.source) || !g.reads[q.topic] && !g.coversLite(parent, m.source) {
			continue
		}
		b.marks, b.from = append(b.marks, m.markOf(name, q.key())), min(b.from, g.offsets[q])
	}
	return b
}

// compareLightBacklogs names the unfinished messages that a group does not get at the target.
func (m *migration) compareLightBacklogs(ctx context.Context) error {
	if err := each(ctx, m.lightBacklogs, m.compareLightBacklog); err != nil {
		return err
	}
	type key struct{ group, what string }
	absent, passed := make(map[key]int64), make(map[key]int64)
	for _, b := range m.lightBacklogs {
		what := b.topic
		if lite.IsQueue(what) {
			what = "the lite topics of " + lite.Parent(what)
		}
		for group, n := range b.absent {
			absent[key{group, what}] += n
		}
		for group, n := range b.passed {
			passed[key{group, what}] += n
		}
	}
	for k, n := range absent {
		m.miss("group %s does not get %d messages of %s: consume or skip them at the source if their parent topic no longer has them, "+
			"or delete the parent at the target if their copies have expired; then run again", k.group, n, k.what)
	}
	for k, n := range passed {
		m.warn("group %s does not get %d messages of %s that are unfinished at the source: it has already passed them at the target; "+
			"after a reset at the source, reset it there too", k.group, n, k.what)
	}
	return nil
}

func (m *migration) compareLightBacklog(b *lightBacklog, ctx context.Context) error {
	if b.from >= b.end {
		return nil
	}
	r, err := b.reader(ctx, b.from)
	if err != nil {
		return err
	}
	r.end = min(r.end, b.end)
	open := make(map[string][]*mark) // by message ID
	if err := r.each(ctx, func(rec record) error {
		for _, k := range b.marks {
			if _, unfinished := k.state(rec, rec.offset); unfinished && (len(m.Topics) == 0 || m.carries(rec.topic)) {
				open[rec.id()] = append(open[rec.id()], k)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	copied := make(map[string]bool)
	for _, broker := range m.target.brokers {
		if err := b.findCopies(ctx, queue{broker, b.topic, 0}, open, copied); err != nil {
			return err
		}
	}
	b.absent, b.passed = make(map[string]int64), make(map[string]int64)
	for id, marks := range open {
		for _, k := range marks {
			if copied[id] {
				b.passed[k.name]++
			} else {
				b.absent[k.name]++
				k.remaining++
			}
		}
	}
	return nil
}

// findCopies notes the messages of open that a target queue has, and removes the groups that will get them.
func (b *lightBacklog) findCopies(ctx context.Context, to queue, open map[string][]*mark, copied map[string]bool) (err error) {
	offsets := make(map[*mark]int64)
	for _, k := range b.marks {
		if offsets[k], err = to.committed(ctx, k.name); err != nil && !rejected(err) { // the target may lack the group
			return err
		}
	}
	return to.scan(ctx, 0, func(rec record) error {
		if id := rec.id(); open[id] != nil {
			open[id], copied[id] = slices.DeleteFunc(open[id], func(k *mark) bool { return rec.offset >= offsets[k] }), true
		}
		return nil
	})
}
