package migrate

import (
	"context"
	"maps"
	"slices"
)

// copiedRange is the part of a source queue that a target queue has copies of.
type copiedRange struct {
	sourceID
	to     queue
	first  fingerprint
	copied copyHistory
	gaps   [][2]int64
	light  map[string]bool // the light queues that the copies name
	last   int64           // target offset of the last copy
}

// targetScan is what a target queue holds.
type targetScan struct {
	queue
	found  []*copiedRange
	hasOwn bool  // it has messages that are not copies
	lost   int64 // one past the last offset whose message is gone
}

// read reads the queue. It notes the timers that have fired there, and finds the copied ranges.
func (s *targetScan) read(ctx context.Context, fired *timers, progress *reporter) error {
	r, err := s.reader(ctx, 0)
	if err != nil {
		return err
	}
	if progress != nil {
		r.track(progress)
	}
	bySource, next := make(map[sourceID]*copiedRange), int64(0)
	reach := func(offset int64) {
		if offset > next { // the lost message may have filled a gap
			s.lost = offset
			for _, cr := range s.found {
				cr.gaps = nil
			}
		}
		next = offset + 1
	}
	defer reach(r.end)
	return r.each(ctx, func(rec record) error {
		reach(rec.offset)
		switch o := rec.origin(); {
		case o.token != "":
			cr := bySource[o.sourceID]
			if cr == nil {
				cr = &copiedRange{sourceID: o.sourceID, to: s.queue, first: rec.originalFingerprint(o), light: make(map[string]bool)}
				bySource[o.sourceID], s.found = cr, append(s.found, cr)
			}
			cr.add(rec, o, cr.last >= s.lost)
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
func (cr *copiedRange) add(rec record, o origin, whole bool) {
	next := cr.copied.Last.Offset + 1
	if cr.copied.Latest == 0 {
		next = 0
	}
	if o.offset > next && whole {
		cr.gaps = append(cr.gaps, [2]int64{next, o.offset})
	} else if o.offset < next { // the source has used offsets again
		cr.gaps = slices.DeleteFunc(cr.gaps, func(gap [2]int64) bool { return gap[1] > o.offset })
	}
	cr.copied.advance(rec.originalFingerprint(o))
	cr.to.addLightNames(cr.light, rec)
	cr.last = rec.offset
}

// plan creates a copier for each source queue, and finds what the target has of it.
func (m *migration) plan(ctx context.Context) error {
	var all []*targetScan
	m.copiers, m.tables = make(map[string][]*queueCopier), make(map[string]table)
	for _, topic := range m.topics {
		m.tables[topic] = make(table)
		for _, q := range m.source.queues(topic) {
			s := &queueCopier{
				migration: m, from: q, consumers: m.sourceProgress[q.key()],
				originQueues: make(map[sourceID]*originQueue), lightNames: make(map[string]bool),
			}
			m.copiers[topic] = append(m.copiers[topic], s)
		}
		for _, q := range m.target.queues(topic) {
			all = append(all, &targetScan{queue: q})
		}
	}
	if err := each(ctx, all, func(s *targetScan, ctx context.Context) error { return s.read(ctx, m.timers, m.reporter) }); err != nil {
		return err
	}
	byTopic := make(map[string][]*copiedRange)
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
		saved, err := m.checkpointedRanges(ctx, topic, list)
		if err == nil && hasOwn[topic] {
			err = m.findOriginals(ctx, topic)
		}
		if err != nil {
			return err
		}
		for _, s := range m.copiers[topic] {
			if err := s.resume(ctx, slices.Concat(saved, byTopic[topic])); err != nil {
				return err
			}
			s.skippedBelow, s.gaps.plainOnly = make(map[string]int64), hasLost[topic]
			for _, c := range list {
				if s.to.broker != nil && s.token == c.Token && s.to.name == c.To && s.to.id == c.ToQueue {
					maps.Copy(s.skippedBelow, c.Passed)
				}
			}
		}
		return m.pairWithOrigins(ctx, topic, atSource.of(topic))
	})
}

// pairWithOrigins assigns each copier without a target queue the one that an earlier migration
// has copied to its source queue, so that a queue's old and new messages stay in one order.
func (m *migration) pairWithOrigins(ctx context.Context, topic string, list []checkpoint) error {
	copiers := m.copiers[topic]
	for _, c := range list {
		i := slices.IndexFunc(copiers, func(qc *queueCopier) bool { return qc.from.name == c.To && qc.from.id == c.ToQueue })
		originalQueue, ok := m.target.queue(c.From, topic, c.FromQueue)
		if i < 0 || !ok || copiers[i].to.broker != nil || slices.ContainsFunc(copiers, func(qc *queueCopier) bool { return qc.to == originalQueue }) {
			continue
		}
		if original, err := originalQueue.at(ctx, c.Copied.Last.Offset); err != nil {
			return err
		} else if original.View != nil && original.fingerprint() == c.Copied.Last {
			copiers[i].to = originalQueue
		}
	}
	return nil
}

// resume opens the source queue, and continues the copied range whose originals the source queue has.
func (qc *queueCopier) resume(ctx context.Context, candidates []*copiedRange) (err error) {
	if qc.reader, err = qc.from.reader(ctx, 0); err != nil {
		return err
	}
	qc.reader.reportCorrupt(qc.reporter)
	qc.reader.track(qc.reporter)
	if !qc.DryRun {
		qc.expected = qc.reader.end - qc.reader.next
		qc.total.Add(qc.expected)
	}
	best := 0
	for _, cr := range candidates {
		if cr.broker != qc.from.name || cr.queue != qc.from.id {
			continue
		}
		score, err := qc.matchScore(ctx, cr)
		if err != nil {
			return err
		}
		if score > best || score == best && cr.token == qc.token && !qc.copied.covers(cr.copied.Last) {
			best = score
			qc.to = cr.to
			qc.token = cr.token
			qc.copied = cr.copied
			qc.gaps.ranges = cr.gaps
			maps.Copy(qc.lightNames, cr.light)
		}
	}
	return nil
}

// matchScore returns 2 if the source queue has the first or the last original of cr, 1 if it has
// deleted the last one, and otherwise 0.
func (qc *queueCopier) matchScore(ctx context.Context, cr *copiedRange) (score int, _ error) {
	for _, want := range []fingerprint{cr.copied.Last, cr.first} {
		switch rec, err := qc.from.at(ctx, want.Offset); {
		case err != nil:
			return 0, err
		case rec.View != nil && rec.fingerprint() == want:
			return 2, nil
		case rec.View == nil && want == cr.copied.Last && want.Offset < qc.reader.end:
			score = 1
		}
	}
	return score, nil
}

// checkpointedRanges returns the saved ranges whose copies may have been deleted. A topic that was
// created again has no such queue.
func (m *migration) checkpointedRanges(ctx context.Context, topic string, list []checkpoint) (found []*copiedRange, _ error) {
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
			id := sourceID{c.Token, c.From, c.FromQueue}
			found = append(found, &copiedRange{sourceID: id, to: q, first: c.Copied.Last, copied: copyHistory{watermark: c.Copied}})
		}
	}
	return found, nil
}
