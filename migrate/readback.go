package migrate

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// arrival compares a target queue with the source. Besides the copies of its stream, it may hold
// originals and timers that are in any of the topic's source queues.
type arrival struct {
	queue
	m      *migration
	stream *stream // nil if no source queue is copied to it
	homes  []*home

	placed  []*placement
	expired bool  // it has lost messages to retention
	others  int64 // messages that the source has never had, or has lost

	seen       frontier
	duplicates int64
}

func (m *migration) newArrival(q queue) *arrival {
	a := &arrival{queue: q, m: m}
	for _, s := range m.streams[q.topic] {
		if s.to == q {
			a.stream = s
		}
		for _, h := range s.homes {
			if h.queue == q {
				a.homes = append(a.homes, h)
			}
		}
	}
	return a
}

// match is what the source knows of a message at the target.
type match struct {
	marks     []*mark // of its source queue; nil if it is in none
	offset    int64
	atSource  bool // stored or scheduled
	counted   bool // it is a copy that the stream expects
	duplicate bool
}

func (a *arrival) match(rec record) match {
	o := rec.origin()
	if s := a.stream; s != nil && o.token != "" && o.lineage == s.lineage() {
		if !a.seen.advance(rec.sampleOfCopy(o)) {
			a.duplicates++
			return match{duplicate: true}
		}
		s.copiesEnd = max(s.copiesEnd, rec.offset+1)
		if o.offset < s.reader.end && !s.copied.replaced(o) {
			kept := o.offset >= s.reader.first
			return match{marks: s.marks, offset: o.offset, atSource: kept, counted: kept}
		}
	}
	for _, h := range a.homes {
		if offset, ok := h.sourceOf(rec.offset); ok {
			return match{marks: h.holder.marks, offset: offset, atSource: true}
		}
	}
	if rec.isTimer(o) || o.token == "" && a.m.timers.hasImports.Load() {
		switch t := a.m.timers.get(rec.timerID(o)); {
		case t != nil && t.queue.broker != nil:
			return match{marks: a.m.marks[t.queue.key()], offset: t.offset, atSource: true}
		case t != nil && t.atSource:
			return match{atSource: true}
		}
	}
	a.others++
	return match{}
}

// readBack reads the queue, and finds the offsets of the groups in it.
func (a *arrival) readBack(ctx context.Context) error {
	r, err := a.reader(ctx, 0)
	if err != nil {
		return err
	}
	s := a.stream
	if s == nil { // the groups of the topic, without offsets
		s = &stream{passed: make(map[string]int64)}
		for name := range a.m.readers[a.topic] {
			if g := a.m.groups[name]; g != nil {
				s.marks = append(s.marks, &mark{group: g, name: name, popped: g.modes[a.topic].Pop, unstarted: true})
			}
		}
	}
	r.end, a.expired = max(r.end, s.copiesEnd), r.first > 0 // the last copies may not be indexed yet
	r.track(a.m.tally)
	a.m.total.Add(-s.expected)
	if a.placed, err = newPlacements(ctx, a.queue, s.marks); err != nil {
		return err
	}
	if err := r.each(ctx, func(rec record) error {
		found := a.match(rec)
		if found.counted {
			s.found++
		}
		for _, p := range a.placed {
			p.compare(rec, found, s.passed[p.name])
		}
		return nil
	}); err != nil {
		return err
	}
	if a.duplicates > 0 {
		a.m.warn("the target's %v has %d duplicates: a send was stored long after it had failed, or two runs have overlapped", a.queue, a.duplicates)
	}
	for _, p := range a.placed {
		switch {
		case p.absent <= 0 || !a.expired || a.compacted() || p.released(a.topic, a.m.source):
		case p.from > s.passed[p.name] && p.from >= r.first:
			p.ahead += p.absent
		default:
			a.m.miss("group %s does not get %d messages of %v: the target has deleted their copies; delete the topic there, raise the retention and run again",
				p.name, p.absent, s.from)
		}
		next := r.end
		p.queueEnd = r.end
		if p.first != nil {
			next = p.first.offset
		}
		if p.commits && next > max(p.from, 0) {
			s.passed[p.name] = next
		} else if p.from < s.passed[p.name] { // it was reset at the target
			s.passed[p.name] = max(p.from, 0)
		}
	}
	return nil
}

// compare adds a message to the placement, and counts it if the group would get it at one side only.
func (p *placement) compare(rec record, found match, passed int64) {
	u, open := (*unfinished)(nil), !found.duplicate
	i := slices.IndexFunc(found.marks, func(k *mark) bool { return k.name == p.name })
	if i >= 0 {
		k := found.marks[i]
		if u, open = k.state(rec, found.offset); u != nil {
			u.placed.Store(true)
		}
		p.commits = p.commits || !k.unstarted
	}
	if open && found.counted {
		p.absent--
	}
	switch {
	case !open:
	case rec.offset >= p.from && !found.atSource:
		p.extra++
	case rec.offset >= p.from || i < 0 || !found.atSource:
	case u != nil && !p.to.current: // an earlier run has made it a retry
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

// compareTable names the keys of a compacted topic whose values differ at the two sides.
func (m *migration) compareTable(topic string, ctx context.Context) error {
	if !slices.ContainsFunc(m.streams[topic], func(s *stream) bool { return s.from.compacted() }) {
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
			m.missMessage("table %s: the key %.130q is only at the target; delete it there", topic, key)
		}
	}
	for key, sum := range want {
		if other, ok := got[key]; !ok || other != sum {
			m.missMessage("table %s: the key %.130q has another value at the target, or none; write it again", topic, key)
		}
	}
	return nil
}
