package migrate

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// Equal parents do not imply equal light queues. The source's keep messages that retention,
// compaction or a deletion has taken from the parent, and the target's lite topics expire.

// lightBacklog compares a light queue of one source broker with the target's.
type lightBacklog struct {
	queue
	end       int64
	consumers []*groupProgress // of the groups that read it, also without an offset

	absent, skipped map[string]int64 // by group: messages that the target lacks, or has below the group's offset
	unneeded        int64            // messages that the target lacks, and that no group has yet to finish
	deleted         int64            // copies whose originals were deleted with the queue
}

// findLightBacklogs runs between two copies: the first finds names of light queues, and the second
// reaches the ends that it notes.
func (m *migration) findLightBacklogs(ctx context.Context) error {
	m.lightBacklogs = nil
	if m.DryRun {
		return nil
	}
	names := setOf(slices.Collect(maps.Keys(m.readers)))
	for _, qc := range m.allCopiers() {
		maps.Copy(names, qc.lightNames)
	}
	for _, b := range m.source.brokers {
		listed, err := b.lightQueues(ctx, m.reporter)
		if err != nil {
			return err
		}
		maps.Copy(names, setOf(listed))
	}
	for topic := range names {
		if !message.IsLightQueue(topic) || m.inTargetNamespace(topic) || lite.IsQueue(topic) && !m.migrates(lite.Topic(topic).Owner()) {
			continue
		}
		for _, b := range m.source.brokers {
			m.lightBacklogs = append(m.lightBacklogs, m.newLightBacklog(queue{b, topic, 0}))
		}
	}
	return each(ctx, m.lightBacklogs, func(b *lightBacklog, ctx context.Context) (err error) {
		b.end, err = b.queue.end(ctx)
		return err
	})
}

func (m *migration) newLightBacklog(q queue) *lightBacklog {
	b, parent := &lightBacklog{queue: q}, lite.Topic(q.topic).Owner()
	readers := make(map[string]bool)
	maps.Copy(readers, m.readers[parent])
	maps.Copy(readers, m.readers[q.topic])
	for name := range readers {
		g := m.groups[name]
		if g == nil || g.released(parent, m.source) || !g.reads[q.topic] && !g.coversLite(parent, m.source) {
			continue
		}
		b.consumers = append(b.consumers, m.progressOf(name, q.key()))
	}
	return b
}

// compareLightBacklogs reports the differences between the light queues of the two sides.
func (m *migration) compareLightBacklogs(ctx context.Context) error {
	if err := each(ctx, m.lightBacklogs, m.compareLightBacklog); err != nil {
		return err
	}
	type key struct{ group, what string }
	absent, passed := make(map[key]int64), make(map[key]int64)
	unread := make(map[string]int64)
	deleted := make(map[string]int64)
	finished := int64(0)
	for _, b := range m.lightBacklogs {
		what := lightName(b.topic)
		if len(b.consumers) > 0 {
			finished += b.unneeded
		} else if b.unneeded > 0 {
			unread[what] += b.unneeded
		}
		if b.deleted > 0 && lite.IsQueue(b.topic) {
			m.warn("some of %s have expired at the source since an earlier run, and still have their messages at the target", what)
		} else if b.deleted > 0 {
			deleted[what] += b.deleted
		}
		for group, n := range b.absent {
			absent[key{group, what}] += n
		}
		for group, n := range b.skipped {
			passed[key{group, what}] += n
		}
	}
	for what, n := range unread {
		m.reportMissing("%d messages of %s, which no group reads: consume or delete them at the source if their parent topic no longer has them, "+
			"or delete the parent at the target if their copies are gone; then run again", n, what)
	}
	for what, n := range deleted {
		m.reportMissing("the deletion of %s: the target still has %d of its messages; delete it there, with its parent if it has newer ones, and run again",
			what, n)
	}
	if finished > 0 {
		m.warn("%d finished messages of light queues or lite topics are not in those of the target, so a reset or a new group does not get them", finished)
	}
	for k, n := range absent {
		m.reportMissing("group %s does not get %d messages of %s: consume or skip them at the source if their parent topic no longer has them, "+
			"or delete the parent at the target if their copies have expired; then run again", k.group, n, k.what)
	}
	for k, n := range passed {
		m.warn("group %s does not get %d messages of %s that are unfinished at the source: it has already passed them at the target; "+
			"after a reset at the source, reset it there too", k.group, n, k.what)
	}
	return nil
}

func (m *migration) compareLightBacklog(b *lightBacklog, ctx context.Context) error {
	r, err := b.reader(ctx, 0)
	if err != nil {
		return err
	}
	originals := make(map[string]*lightOriginal) // by message ID
	if err := r.each(ctx, func(rec record) error {
		o := cmp.Or(originals[rec.id()], new(lightOriginal))
		originals[rec.id()] = o
		if rec.offset < b.end && (len(m.Topics) == 0 || m.migrates(rec.topic)) {
			o.expected = true
			for _, gp := range b.consumers {
				if _, unfinished := gp.state(rec, rec.offset); unfinished {
					o.open = append(o.open, gp)
				}
			}
		}
		return nil
	}); err != nil {
		return err
	}
	for _, broker := range m.target.brokers {
		if err := m.findCopies(ctx, b, queue{broker, b.topic, 0}, r.first, originals); err != nil {
			return err
		}
	}
	b.absent, b.skipped = make(map[string]int64), make(map[string]int64)
	for _, o := range originals {
		if o.expected && !o.copied && len(o.open) == 0 {
			b.unneeded++
		}
		for _, gp := range o.open {
			if o.copied {
				b.skipped[gp.name]++
			} else {
				b.absent[gp.name]++
				gp.remaining++
			}
		}
	}
	return nil
}

// lightOriginal is a message of a source's light queue.
type lightOriginal struct {
	expected, copied bool
	open             []*groupProgress // of the groups that have not finished it, and do not get it at the target
}

// findCopies notes the originals that a target queue has. first is the first offset of the source's queue.
func (m *migration) findCopies(ctx context.Context, b *lightBacklog, to queue, first int64, originals map[string]*lightOriginal) error {
	r, err := to.reader(ctx, 0)
	if err != nil || r.end <= 0 {
		return err
	}
	offsets := make(map[*groupProgress]int64)
	for _, gp := range b.consumers {
		if offsets[gp], err = to.committed(ctx, gp.name); err != nil && !rejected(err) { // the target may lack the group
			return err
		}
	}
	return r.each(ctx, func(rec record) error {
		if o := originals[rec.id()]; o != nil {
			o.open, o.copied = slices.DeleteFunc(o.open, func(gp *groupProgress) bool { return rec.offset >= offsets[gp] }), true
		} else if from, offset := m.lightSource(rec, to); from == b.key() && offset >= first {
			b.deleted++
		}
		return nil
	})
}
