package migrate

import (
	"context"
	"errors"
	"sort"
	"strconv"
)

// queueCopier copies one source queue to one target queue, which no other copier of the run uses.
// Each run reads the whole queue, to count it and to find the timers that have fired in it.
type queueCopier struct {
	*migration
	from, to  queue // to is zero until it is chosen
	reader    *reader
	consumers []*groupProgress

	token        string // of the sourceID; "" = the target has no copy yet
	copied       copyHistory
	gaps         gaps
	skippedBelow map[string]int64 // see checkpoint.Passed
	// serial is set if the order between this queue and others matters.
	serial bool
	// A message that came from the target is not copied back, whichever queue it is in now.
	originQueues map[sourceID]*originQueue
	// lightNames has the light queues that the messages and their earlier copies name.
	lightNames map[string]bool

	read      int64 // messages of the source
	present   int64 // those that the target had before
	elsewhere int64 // those that it has as originals, or as timers
	found     int64 // copies that were read back
	copiesEnd int64 // one past the last copy's offset at the target
	expected  int64 // the read-back's part of the progress total
	buf       []byte
}

// originQueue is the target queue that an earlier migration in the other direction has copied from.
type originQueue struct {
	queue
	copier         *queueCopier // which has the copies
	first          int64        // of the queue
	known, matches bool         // whether it has the originals
	spans          []span
}

// span maps n consecutive offsets of the target to the source.
type span struct{ target, source, n int64 }

var errSerial = errors.New("the queue must be copied in order with others")

// copyMessages copies up to the present ends of the source queues. Light queues and tables depend on the
// order between queues, so the queues that have them are merged by store time.
func (m *migration) copyMessages(ctx context.Context) error {
	copiers := m.allCopiers()
	if err := each(ctx, copiers, (*queueCopier).copyAlone); err != nil {
		return err
	}
	m.lightIndex = make(lightIndex)
	var serial []*queueCopier
	var readers []*reader
	for _, qc := range copiers {
		if qc.serial {
			serial, readers = append(serial, qc), append(readers, qc.reader)
		}
	}
	w := newWriter(m.reporter, m.DryRun)
	if err := merge(ctx, readers, func(i int, rec record) error { return serial[i].copy(ctx, w, rec) }); err != nil {
		return err
	}
	return endCopy(ctx, w, serial...)
}

func (qc *queueCopier) copyAlone(ctx context.Context) error {
	if err := qc.reader.extend(ctx); err != nil {
		return err
	}
	if qc.serial = qc.serial || qc.from.compacted(); qc.serial {
		return nil
	}
	w := newWriter(qc.reporter, qc.DryRun)
	if err := qc.reader.each(ctx, func(rec record) error {
		if qc.serial = rec.lightOffsets != nil; qc.serial {
			return errSerial
		}
		return qc.copy(ctx, w, rec)
	}); err != nil && !errors.Is(err, errSerial) {
		return err
	}
	return endCopy(ctx, w, qc)
}

// endCopy sends the last batch of copiers.
func endCopy(ctx context.Context, w *writer, copiers ...*queueCopier) error {
	err := w.flush(ctx)
	for _, qc := range copiers {
		qc.copiesEnd = max(qc.copiesEnd, w.ends[qc.to])
	}
	return err
}

// copy passes a record to w, unless the target has it.
func (qc *queueCopier) copy(ctx context.Context, w *writer, rec record) error {
	qc.read++
	qc.from.addLightNames(qc.lightNames, rec)
	o := rec.origin()
	elsewhere, err := qc.cameFromTarget(ctx, rec, o)
	if err != nil {
		return err
	}
	elsewhere = elsewhere || qc.timers.firedAtSource(rec, o, qc.from)
	if !elsewhere && qc.isInGap(rec, o) {
		return qc.fillGap(ctx, w, rec, o)
	}
	qc.countRemaining(rec, elsewhere)
	if qc.from.compacted() {
		qc.tables[rec.topic].put(rec)
	}
	switch {
	case elsewhere:
		qc.present, qc.elsewhere = qc.present+1, qc.elsewhere+1
		return nil
	case !qc.copied.advance(rec.fingerprint()):
		qc.present++
		return nil
	case qc.token == "":
		qc.token = strconv.FormatUint(uint64(uint32(rec.StoreTime())^rec.BodyCRC()), 36)
	}
	out, light, err := qc.outgoing(ctx, rec)
	if err != nil {
		return err
	}
	out.setOrigin(rec.topic, origin{sourceID: qc.sourceID(), offset: rec.offset, stored: rec.StoreTime(), light: light})
	qc.buf = out.properties
	return w.add(ctx, qc.to, out)
}

// outgoing returns the copy of a record without its origin, and the original's offsets in light queues.
func (qc *queueCopier) outgoing(ctx context.Context, rec record) (out outgoing, light string, err error) {
	out = copyOf(rec, qc.source, qc.to, qc.buf[:0])
	if rec.lightOffsets == nil {
		return out, "", nil
	}
	light, err = qc.omitDeletedLightQueues(ctx, rec, &out)
	lmq, dispatch := qc.to.settings["enableLmq"], qc.to.settings["enableMultiDispatch"]
	lightQueuesOff := lmq == "false" || qc.to.apache && (lmq != "true" || dispatch != "true")
	if light != "" && lightQueuesOff {
		qc.reportMissing("the light queues of topic %s: %s needs enableLmq and enableMultiDispatch", rec.topic, qc.to.name)
	}
	return out, light, err
}

func (qc *queueCopier) sourceID() sourceID { return sourceID{qc.token, qc.from.name, qc.from.id} }

// countRemaining counts a record for the groups that have not finished it.
func (qc *queueCopier) countRemaining(rec record, elsewhere bool) {
	for _, gp := range qc.consumers {
		if _, open := gp.state(rec, rec.offset); open {
			gp.remaining++
			if !elsewhere {
				gp.missing++
			}
		}
	}
}

// cameFromTarget reports whether a record is a copy whose original is at the target.
func (qc *queueCopier) cameFromTarget(ctx context.Context, rec record, o origin) (bool, error) {
	if o.token == "" {
		return false, nil
	}
	oq := qc.originQueues[o.sourceID]
	if oq == nil {
		q, exists := qc.target.queue(o.broker, rec.topic, o.queue)
		oq = &originQueue{queue: q, copier: qc, known: !exists}
		qc.originQueues[o.sourceID] = oq
	}
	if !oq.known && o.offset >= oq.first {
		r, err := oq.reader(ctx, o.offset)
		if qc.DryRun && rejected(err) { // the queue is only planned
			oq.known = true
			return false, nil
		} else if err != nil {
			return false, err
		}
		oq.first, r.end = r.first, min(r.end, o.offset+1)
		original, err := r.peek(ctx)
		if err != nil {
			return false, err
		}
		oq.matches = original.View != nil && original.fingerprint() == rec.originalFingerprint(o)
		oq.known = original.View != nil || o.offset >= r.end // a gap of compaction or retention proves nothing
	}
	if !oq.matches {
		return false, nil
	}
	if i := len(oq.spans) - 1; i >= 0 && oq.spans[i].target+oq.spans[i].n == o.offset && oq.spans[i].source+oq.spans[i].n == rec.offset {
		oq.spans[i].n++
	} else {
		oq.spans = append(oq.spans, span{o.offset, rec.offset, 1})
	}
	return true, nil
}

// sourceOf returns the source offset of the copy of a target offset.
func (oq *originQueue) sourceOf(target int64) (offset int64, ok bool) {
	i := sort.Search(len(oq.spans), func(i int) bool { return oq.spans[i].target+oq.spans[i].n > target })
	if i == len(oq.spans) || oq.spans[i].target > target {
		return 0, false
	}
	return oq.spans[i].source + target - oq.spans[i].target, true
}
