package migrate

import (
	"context"
	"sort"
)

// gaps are the ranges of source offsets that the copies in a target queue skip, in order. They have
// the messages that an earlier run could not read or store, and those that the target has otherwise.
type gaps struct {
	ranges [][2]int64 // first and end
	// plainOnly is set if the target topic has lost messages, which may be the timers and originals of a gap.
	plainOnly bool
}

// lacks reports whether a record is in a gap. In a compacted topic it could replace a later value.
func (s *stream) lacks(rec record, o origin) bool {
	all := s.gaps.ranges
	i := sort.Search(len(all), func(i int) bool { return all[i][1] > rec.offset })
	inGap := i < len(all) && all[i][0] <= rec.offset && s.copied.covers(rec.sample())
	if !inGap || s.from.compacted() || s.to.compacted() {
		return false
	}
	isPlain := !rec.isTimer(o) && o == origin{}
	return isPlain || !s.gaps.plainOnly
}

// fill copies a record of a gap. The copy is out of order, so it is known by its ID, as a timer is.
func (s *stream) fill(ctx context.Context, w *writer, rec record, o origin) error {
	out, _, err := s.outgoing(ctx, rec)
	if err == nil {
		err = w.flush(ctx)
	}
	if err != nil {
		return err
	}
	out.sign(rec.topic, origin{timer: rec.timerID(o)})
	before := w.ends[s.to]
	err = w.sendOne(ctx, s.to, out)
	stored := w.ends[s.to] > before && !s.DryRun
	s.countRemaining(rec, stored)
	if stored {
		s.warn("topic %s: messages that an earlier run has not carried are stored after their successors", rec.topic)
		s.timers.add(rec.timerID(o), "")
		s.timers.hasImports.Store(true)
		s.timers.firedAtSource(rec, o, s.from)
		s.elsewhere++
	}
	return err
}
