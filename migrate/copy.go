package migrate

import (
	"context"
	"errors"
	"sort"
	"strconv"
)

// stream copies one source queue to one target queue, which no other stream of the run uses.
// Each run reads the whole queue, to count it and to find the timers that have fired in it.
type stream struct {
	*migration
	from, to queue // to is zero until it is chosen
	reader   *reader
	marks    []*mark

	token  string // of the lineage; "" = the target has no copy yet
	copied trail
	gaps   gaps
	passed map[string]int64 // see checkpoint.Passed
	// serial is set if the order between this queue and others matters.
	serial bool
	// A message that came from the target is not copied back, whichever queue it is in now.
	homes map[lineage]*home
	// lightNames has the light queues that the messages and their earlier copies name.
	lightNames map[string]bool

	read      int64 // messages of the source
	present   int64 // those that the target had before
	elsewhere int64 // those that it has as originals, or as timers
	found     int64 // copies that were read back
	copiesEnd int64 // one past the last copy's offset at the target
	expected  int64 // the share of the read-back in the total of the progress
	buf       []byte
}

// home is the target queue that a lineage at the source names.
type home struct {
	queue
	holder         *stream // which has the copies
	first          int64   // of the queue
	known, matches bool    // whether it has the originals
	returned       []span
}

// span maps n consecutive offsets of the target to the source.
type span struct{ target, source, n int64 }

var errSerial = errors.New("the queue must be copied in order with others")

// copyMessages copies up to the present ends of the source queues. Light queues and tables depend on the
// order between queues, so the queues that have them are merged by store time.
func (m *migration) copyMessages(ctx context.Context) error {
	streams := m.allStreams()
	if err := each(ctx, streams, (*stream).copyAlone); err != nil {
		return err
	}
	m.lightIndex = make(lightIndex)
	var serial []*stream
	var readers []*reader
	for _, s := range streams {
		if s.serial {
			serial, readers = append(serial, s), append(readers, s.reader)
		}
	}
	w := newWriter(m.tally, m.DryRun)
	if err := merge(ctx, readers, func(i int, rec record) error { return serial[i].copy(ctx, w, rec) }); err != nil {
		return err
	}
	return endCopy(ctx, w, serial...)
}

func (s *stream) copyAlone(ctx context.Context) error {
	if err := s.reader.extend(ctx); err != nil {
		return err
	}
	if s.serial = s.serial || s.from.compacted(); s.serial {
		return nil
	}
	w := newWriter(s.tally, s.DryRun)
	if err := s.reader.each(ctx, func(rec record) error {
		if s.serial = rec.lightOffsets != nil; s.serial {
			return errSerial
		}
		return s.copy(ctx, w, rec)
	}); err != nil && !errors.Is(err, errSerial) {
		return err
	}
	return endCopy(ctx, w, s)
}

// endCopy sends the last batch of streams.
func endCopy(ctx context.Context, w *writer, streams ...*stream) error {
	err := w.flush(ctx)
	for _, s := range streams {
		s.copiesEnd = max(s.copiesEnd, w.ends[s.to])
	}
	return err
}

// copy passes a record to w, unless the target has it.
func (s *stream) copy(ctx context.Context, w *writer, rec record) error {
	s.read++
	s.from.addLightNames(s.lightNames, rec)
	o := rec.origin()
	elsewhere, err := s.isHome(ctx, rec, o)
	if err != nil {
		return err
	}
	elsewhere = elsewhere || s.timers.firedAtSource(rec, o, s.from)
	if !elsewhere && s.lacks(rec, o) {
		return s.fill(ctx, w, rec, o)
	}
	s.countRemaining(rec, elsewhere)
	if s.from.compacted() {
		s.tables[rec.topic].put(rec)
	}
	switch {
	case elsewhere:
		s.present, s.elsewhere = s.present+1, s.elsewhere+1
		return nil
	case !s.copied.advance(rec.sample()):
		s.present++
		return nil
	case s.token == "":
		s.token = strconv.FormatUint(uint64(uint32(rec.StoreTime())^rec.BodyCRC()), 36)
	}
	out, light, err := s.outgoing(ctx, rec)
	if err != nil {
		return err
	}
	out.sign(rec.topic, origin{lineage: s.lineage(), offset: rec.offset, stored: rec.StoreTime(), light: light})
	s.buf = out.properties
	return w.add(ctx, s.to, out)
}

// outgoing returns the copy of a record without its origin, and the original's offsets in light queues.
func (s *stream) outgoing(ctx context.Context, rec record) (out outgoing, light string, err error) {
	out = copyOf(rec, s.source, s.to, s.buf[:0])
	if rec.lightOffsets == nil {
		return out, "", nil
	}
	light, err = s.leaveDeleted(ctx, rec, &out)
	lmq, dispatch := s.to.settings["enableLmq"], s.to.settings["enableMultiDispatch"]
	lightQueuesOff := lmq == "false" || s.to.apache && (lmq != "true" || dispatch != "true")
	if light != "" && lightQueuesOff {
		s.miss("the light queues of topic %s: %s needs enableLmq and enableMultiDispatch", rec.topic, s.to.name)
	}
	return out, light, err
}

func (s *stream) lineage() lineage { return lineage{s.token, s.from.name, s.from.id} }

// countRemaining counts a record for the groups that have not finished it.
func (s *stream) countRemaining(rec record, elsewhere bool) {
	for _, k := range s.marks {
		if _, open := k.state(rec, rec.offset); open {
			k.remaining++
			if !elsewhere {
				k.absent++
			}
		}
	}
}

// isHome reports whether a record is a copy whose original is at the target.
func (s *stream) isHome(ctx context.Context, rec record, o origin) (bool, error) {
	if o.token == "" {
		return false, nil
	}
	h := s.homes[o.lineage]
	if h == nil {
		q, exists := s.target.queue(o.broker, rec.topic, o.queue)
		h = &home{queue: q, holder: s, known: !exists}
		s.homes[o.lineage] = h
	}
	if !h.known && o.offset >= h.first {
		r, err := h.reader(ctx, o.offset)
		if s.DryRun && rejected(err) { // the queue is only planned
			h.known = true
			return false, nil
		} else if err != nil {
			return false, err
		}
		h.first, r.end = r.first, min(r.end, o.offset+1)
		original, err := r.peek(ctx)
		if err != nil {
			return false, err
		}
		h.matches = original.View != nil && original.sample() == rec.sampleOfCopy(o)
		h.known = original.View != nil || o.offset >= r.end // a gap of compaction or retention tells nothing
	}
	if !h.matches {
		return false, nil
	}
	if i := len(h.returned) - 1; i >= 0 && h.returned[i].target+h.returned[i].n == o.offset && h.returned[i].source+h.returned[i].n == rec.offset {
		h.returned[i].n++
	} else {
		h.returned = append(h.returned, span{o.offset, rec.offset, 1})
	}
	return true, nil
}

// sourceOf returns the source offset of the copy that was made of a target offset.
func (h *home) sourceOf(target int64) (offset int64, ok bool) {
	i := sort.Search(len(h.returned), func(i int) bool { return h.returned[i].target+h.returned[i].n > target })
	if i == len(h.returned) || h.returned[i].target > target {
		return 0, false
	}
	return h.returned[i].source + target - h.returned[i].target, true
}
