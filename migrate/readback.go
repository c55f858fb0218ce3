package migrate

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// queueCheck compares a target queue with the source. Besides the copies of its copier, it may hold
// originals and timers that are in any of the topic's source queues.
type queueCheck struct {
	queue
	m            *migration
	copier       *queueCopier // nil if no source queue is copied to it
	originQueues []*originQueue

	offsets []*targetOffset
	expired bool  // it has lost messages to retention
	others  int64 // messages that the source has never had, or has lost

	seen       watermark
	duplicates int64
}

func (m *migration) newQueueCheck(q queue) *queueCheck {
	check := &queueCheck{queue: q, m: m}
	for _, qc := range m.copiers[q.topic] {
		if qc.to == q {
			check.copier = qc
		}
		for _, oq := range qc.originQueues {
			if oq.queue == q {
				check.originQueues = append(check.originQueues, oq)
			}
		}
	}
	return check
}

// match is what the source knows of a message at the target.
type match struct {
	consumers []*groupProgress // of its source queue; nil if it is in none
	offset    int64
	atSource  bool // stored or scheduled
	counted   bool // it is a copy that the copier expects
	duplicate bool
}

func (check *queueCheck) match(rec record) match {
	o := rec.origin()
	if qc := check.copier; qc != nil && o.token != "" && o.sourceID == qc.sourceID() {
		if !check.seen.advance(rec.originalFingerprint(o)) {
			check.duplicates++
			return match{duplicate: true}
		}
		qc.copiesEnd = max(qc.copiesEnd, rec.offset+1)
		if o.offset < qc.reader.end && !qc.copied.replaced(o) {
			kept := o.offset >= qc.reader.first
			return match{consumers: qc.consumers, offset: o.offset, atSource: kept, counted: kept}
		}
	}
	for _, oq := range check.originQueues {
		if offset, ok := oq.sourceOf(rec.offset); ok {
			return match{consumers: oq.copier.consumers, offset: offset, atSource: true}
		}
	}
	if rec.isTimer(o) || o.token == "" && check.m.timers.hasImports.Load() {
		switch t := check.m.timers.get(rec.timerID(o)); {
		case t != nil && t.queue.broker != nil:
			return match{consumers: check.m.sourceProgress[t.queue.key()], offset: t.offset, atSource: true}
		case t != nil && t.atSource:
			return match{atSource: true}
		}
	}
	check.others++
	return match{}
}

// readBack reads the queue, and finds the offsets of the groups in it.
func (check *queueCheck) readBack(ctx context.Context) error {
	r, err := check.reader(ctx, 0)
	if err != nil {
		return err
	}
	qc := check.copier
	if qc == nil { // the groups of the topic, without offsets
		qc = &queueCopier{skippedBelow: make(map[string]int64)}
		for name := range check.m.readers[check.topic] {
			if g := check.m.groups[name]; g != nil {
				qc.consumers = append(qc.consumers, &groupProgress{group: g, name: name, popped: g.modes[check.topic].Pop, unstarted: true})
			}
		}
	}
	r.end, check.expired = max(r.end, qc.copiesEnd), r.first > 0 // the last copies may not be indexed yet
	r.track(check.m.reporter)
	check.m.total.Add(-qc.expected)
	if check.offsets, err = newTargetOffsets(ctx, check.queue, qc.consumers); err != nil {
		return err
	}
	if err := r.each(ctx, func(rec record) error {
		found := check.match(rec)
		if found.counted {
			qc.found++
		}
		for _, p := range check.offsets {
			p.compare(rec, found, qc.skippedBelow[p.name])
		}
		return nil
	}); err != nil {
		return err
	}
	if check.duplicates > 0 {
		check.m.warn("the target's %v has %d duplicates: a send was stored long after it had failed, or two runs have overlapped",
			check.queue, check.duplicates)
	}
	for _, p := range check.offsets {
		switch {
		case p.missing <= 0 || !check.expired || check.compacted() || p.released(check.topic, check.m.source):
		case p.from > qc.skippedBelow[p.name] && p.from >= r.first:
			p.ahead += p.missing
		default:
			check.m.reportMissing("group %s does not get %d messages of %v: the target has deleted their copies; "+
				"delete the topic there, raise the retention and run again",
				p.name, p.missing, qc.from)
		}
		next := r.end
		p.queueEnd = r.end
		if p.first != nil {
			next = p.first.offset
		}
		if p.commits && next > max(p.from, 0) {
			qc.skippedBelow[p.name] = next
		} else if p.from < qc.skippedBelow[p.name] { // it was reset at the target
			qc.skippedBelow[p.name] = max(p.from, 0)
		}
	}
	return nil
}

// compare passes a message to add, and counts it if the group would get it at one side only.
func (p *targetOffset) compare(rec record, found match, passed int64) {
	u, open := (*unfinished)(nil), !found.duplicate
	i := slices.IndexFunc(found.consumers, func(gp *groupProgress) bool { return gp.name == p.name })
	if i >= 0 {
		gp := found.consumers[i]
		if u, open = gp.state(rec, found.offset); u != nil {
			u.atTarget.Store(true)
		}
		p.commits = p.commits || !gp.unstarted
	}
	if open && found.counted {
		p.missing--
	}
	switch {
	case !open:
	case rec.offset >= p.from && !found.atSource:
		p.extra++
	case rec.offset >= p.from || i < 0 || !found.atSource:
	case u != nil && !p.to.hasMigrationAPI: // an earlier run has made it a retry
	case rec.offset < passed:
		p.reset++
	default:
		p.ahead++
	}
	p.add(rec, u, open)
}

// table has the body checksum of each key's latest message in a compacted topic.
type table map[string]uint32

func (t table) put(rec record) {
	if key := rec.property(message.PropKeys); len(rec.Body()) == 0 || rec.property(message.PropTombstone) == "true" {
		delete(t, key)
	} else if key != "" {
		t[key] = rec.BodyCRC()
	}
}

// compareTable reports the keys of a compacted topic whose values differ at the two sides.
func (m *migration) compareTable(topic string, ctx context.Context) error {
	if !slices.ContainsFunc(m.copiers[topic], func(qc *queueCopier) bool { return qc.from.compacted() }) {
		return nil
	}
	var readers []*reader
	for _, q := range m.target.queues(topic) {
		r, err := q.reader(ctx, 0)
		if err != nil {
			return err
		}
		readers = append(readers, r)
	}
	want, got := m.tables[topic], make(table)
	if err := merge(ctx, readers, func(_ int, rec record) error {
		got.put(rec)
		return nil
	}); err != nil {
		return err
	}
	for key := range got {
		if _, ok := want[key]; !ok {
			m.reportMissingMessage("table %s: the key %.130q is only at the target; delete it there", topic, key)
		}
	}
	for key, sum := range want {
		if other, ok := got[key]; !ok || other != sum {
			m.reportMissingMessage("table %s: the key %.130q has another value at the target, or none; write it again", topic, key)
		}
	}
	return nil
}
