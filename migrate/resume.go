package migrate

import (
	"context"
	"maps"
	"slices"
)

// held is the part of a source queue that a target queue has copies of.
type held struct {
	lineage
	to     queue
	first  sample
	copied trail
	gaps   [][2]int64
	light  map[string]bool // the light queues that the copies name
	last   int64           // target offset of the last copy
}

// surveyed is what a target queue holds.
type surveyed struct {
	queue
	found  []*held
	hasOwn bool  // it has messages that are not copies
	lost   int64 // one past the last offset whose message is gone
}

// read reads the queue. It notes the timers that have fired there, and finds the lineages.
func (s *surveyed) read(ctx context.Context, fired *timers, progress *tally) error {
	r, err := s.reader(ctx, 0)
	if err != nil {
		return err
	}
	if progress != nil {
		r.track(progress)
	}
	byLineage, next := make(map[lineage]*held), int64(0)
	reach := func(offset int64) {
		if offset > next { // the lost message may have filled a gap
			s.lost = offset
			for _, h := range s.found {
				h.gaps = nil
			}
		}
		next = offset + 1
	}
	defer reach(r.end)
	return r.each(ctx, func(rec record) error {
		reach(rec.offset)
		switch o := rec.origin(); {
		case o.token != "":
			h := byLineage[o.lineage]
			if h == nil {
				h = &held{lineage: o.lineage, to: s.queue, first: rec.sampleOfCopy(o), light: make(map[string]bool)}
				byLineage[o.lineage], s.found = h, append(s.found, h)
			}
			h.add(rec, o, h.last >= s.lost)
		case rec.isTimer(o), o.imported:
			fired.add(rec.timerID(o), "")
			if rec.isKnownByID(o) {
				fired.hasImports.Store(true)
			}
		default:
			s.hasOwn = true
		}
		return nil
	})
}

// add takes the next copy. whole is set if the target has lost no message since the last one.
func (h *held) add(rec record, o origin, whole bool) {
	next := h.copied.Last.Offset + 1
	if h.copied.Latest == 0 {
		next = 0
	}
	if o.offset > next && whole {
		h.gaps = append(h.gaps, [2]int64{next, o.offset})
	} else if o.offset < next { // the source has used offsets again
		h.gaps = slices.DeleteFunc(h.gaps, func(gap [2]int64) bool { return gap[1] > o.offset })
	}
	h.copied.advance(rec.sampleOfCopy(o))
	h.to.addLightNames(h.light, rec)
	h.last = rec.offset
}

// plan makes a stream of each source queue, and finds what the target has of it.
func (m *migration) plan(ctx context.Context) error {
	var all []*surveyed
	m.streams, m.tables = make(map[string][]*stream), make(map[string]table)
	for _, topic := range m.topics {
		m.tables[topic] = make(table)
		for _, q := range m.source.queues(topic) {
			s := &stream{migration: m, from: q, marks: m.marks[q.key()], homes: make(map[lineage]*home), lightNames: make(map[string]bool)}
			m.streams[topic] = append(m.streams[topic], s)
		}
		for _, q := range m.target.queues(topic) {
			all = append(all, &surveyed{queue: q})
		}
	}
	if err := each(ctx, all, func(s *surveyed, ctx context.Context) error { return s.read(ctx, m.timers, m.tally) }); err != nil {
		return err
	}
	byTopic := make(map[string][]*held)
	hasOwn := make(map[string]bool)
	hasLost := make(map[string]bool)
	for _, s := range all {
		byTopic[s.topic] = append(byTopic[s.topic], s.found...)
		hasOwn[s.topic], hasLost[s.topic] = hasOwn[s.topic] || s.hasOwn, hasLost[s.topic] || s.lost > 0
	}
	atTarget, err := m.target.readCheckpoints(ctx)
	if err != nil {
		return err
	}
	atSource, err := m.source.readCheckpoints(ctx)
	if err != nil {
		return err
	}
	return each(ctx, m.topics, func(topic string, ctx context.Context) error {
		list := atTarget.of(topic)
		saved, err := m.deletedLineages(ctx, topic, list)
		if err == nil && hasOwn[topic] {
			err = m.findOriginals(ctx, topic)
		}
		if err != nil {
			return err
		}
		for _, s := range m.streams[topic] {
			if err := s.resume(ctx, slices.Concat(saved, byTopic[topic])); err != nil {
				return err
			}
			s.passed, s.gaps.plainOnly = make(map[string]int64), hasLost[topic]
			for _, c := range list {
				if s.to.broker != nil && s.token == c.Token && s.to.name == c.To && s.to.id == c.ToQueue {
					maps.Copy(s.passed, c.Passed)
				}
			}
		}
		return m.pairWithHomes(ctx, topic, atSource.of(topic))
	})
}

// pairWithHomes leads the streams that have no queue yet back to the queues that an earlier move
// has copied to them, so that a queue's old and new messages stay in one order.
func (m *migration) pairWithHomes(ctx context.Context, topic string, list []checkpoint) error {
	streams := m.streams[topic]
	for _, c := range list {
		i := slices.IndexFunc(streams, func(s *stream) bool { return s.from.name == c.To && s.from.id == c.ToQueue })
		home, ok := m.target.queue(c.From, topic, c.FromQueue)
		if i < 0 || !ok || streams[i].to.broker != nil || slices.ContainsFunc(streams, func(s *stream) bool { return s.to == home }) {
			continue
		}
		if original, err := home.at(ctx, c.Copied.Last.Offset); err != nil {
			return err
		} else if original.View != nil && original.sample() == c.Copied.Last {
			streams[i].to = home
		}
	}
	return nil
}

// resume opens the stream, and continues the lineage whose originals the source queue has.
func (s *stream) resume(ctx context.Context, candidates []*held) (err error) {
	if s.reader, err = s.from.reader(ctx, 0); err != nil {
		return err
	}
	s.reader.nameCorrupt(s.tally)
	s.reader.track(s.tally)
	if !s.DryRun {
		s.expected = s.reader.end - s.reader.next
		s.total.Add(s.expected)
	}
	best := 0
	for _, h := range candidates {
		if h.broker != s.from.name || h.queue != s.from.id {
			continue
		}
		score, err := s.recognize(ctx, h)
		if err != nil {
			return err
		}
		if score > best || score == best && h.token == s.token && !s.copied.covers(h.copied.Last) {
			best = score
			s.to = h.to
			s.token = h.token
			s.copied = h.copied
			s.gaps.ranges = h.gaps
			maps.Copy(s.lightNames, h.light)
		}
	}
	return nil
}

// recognize returns 2 if the source queue has the first or the last original of h, 1 if it has
// deleted the last one, and otherwise 0.
func (s *stream) recognize(ctx context.Context, h *held) (score int, _ error) {
	for _, want := range []sample{h.copied.Last, h.first} {
		switch rec, err := s.from.at(ctx, want.Offset); {
		case err != nil:
			return 0, err
		case rec.View != nil && rec.sample() == want:
			return 2, nil
		case rec.View == nil && want == h.copied.Last && want.Offset < s.reader.end:
			score = 1
		}
	}
	return score, nil
}

// deletedLineages returns the saved lineages whose copies may have been deleted. A topic that was
// created again has no such queue.
func (m *migration) deletedLineages(ctx context.Context, topic string, list []checkpoint) (found []*held, _ error) {
	for _, c := range list {
		q, ok := m.target.queue(c.To, topic, c.ToQueue)
		if !ok {
			continue
		}
		r, err := q.reader(ctx, 0)
		if err != nil {
			return nil, err
		}
		if r.first >= c.End || q.compacted() && r.end >= c.End {
			found = append(found, &held{lineage: lineage{c.Token, c.From, c.FromQueue}, to: q, first: c.Copied.Last, copied: trail{frontier: c.Copied}})
		}
	}
	return found, nil
}
