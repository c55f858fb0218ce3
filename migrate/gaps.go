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

// isInGap reports whether a record is in a gap. In a compacted topic it could replace a later value.
func (qc *queueCopier) isInGap(rec record, o origin) bool {
	all := qc.gaps.ranges
	i := sort.Search(len(all), func(i int) bool { return all[i][1] > rec.offset })
	inGap := i < len(all) && all[i][0] <= rec.offset && qc.copied.covers(rec.fingerprint())
	if !inGap || qc.from.compacted() || qc.to.compacted() {
		return false
	}
	isPlain := !rec.isTimer(o) && o == origin{}
	return isPlain || !qc.gaps.plainOnly
}

// fillGap copies a record of a gap. The copy is out of order, so it is known by its ID, as a timer is.
func (qc *queueCopier) fillGap(ctx context.Context, w *writer, rec record, o origin) error {
	out, _, err := qc.outgoing(ctx, rec)
	if err == nil {
		err = w.flush(ctx)
	}
	if err != nil {
		return err
	}
	out.setOrigin(rec.topic, origin{timer: rec.timerID(o)})
	before := w.ends[qc.to]
	err = w.sendOne(ctx, qc.to, out)
	stored := w.ends[qc.to] > before && !qc.DryRun
	qc.countRemaining(rec, stored)
	if stored {
		qc.warn("topic %s: messages that an earlier run has not copied are stored after their successors", rec.topic)
		qc.timers.add(rec.timerID(o), "")
		qc.timers.hasImports.Store(true)
		qc.timers.firedAtSource(rec, o, qc.from)
		qc.elsewhere++
	}
	return err
}
