package store

import (
	"cmp"
	"errors"
	"slices"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// queueCount adds the live records of one queue to a survey.
type queueCount struct {
	*counting
	q          *consumequeue.Queue
	light      bool
	compacted  bool
	tombstones []int64 // see latestRecords
	// unswept has the copies of an unfinished step, by offset. The next step uses them in place of their originals.
	unswept []consumequeue.Survivor
}

func (c *counting) newQueueCount(q *consumequeue.Queue) *queueCount {
	return &queueCount{counting: c, q: q, light: isLight(q.Key), compacted: q.IsCompacted()}
}

// addQueue adds the records of a need.
func (c *counting) addQueue(e need) error {
	qc := c.newQueueCount(e.q)
	qc.tombstones = c.latestRecords()[e.q].tombstones
	first := qc.addSurvivors(e)
	stored := e.q.Bounds()
	first = max(first, stored.Min)
	qc.unswept = slices.DeleteFunc(e.q.Unswept(), func(v consumequeue.Survivor) bool {
		return v.Offset < first || !e.includes(v.Offset) || qc.isTombstone(v.Offset)
	})
	dense := max(first, e.sparseTo)
	if err := c.reader.eachUnitAt(e.q, e.listed(first, dense), qc.addUnit); err != nil {
		return err
	}
	for i, part := range e.allowed(dense, stored.Max) {
		if err := qc.addRange(runKey{q: e.q, part: i}, part.Min, part.Max); err != nil {
			return err
		}
	}
	for _, v := range qc.unswept {
		qc.addSurvivor(v)
	}
	c.checkpoint += queueBytes(len(e.q.Key.Topic), stored.Max)
	return nil
}

func (qc *queueCount) add(position, records int64, copies space.Footprint, largest int64) *fileCount {
	file := qc.fileOf(position)
	if file.lastQueue != qc.q { // each step ends with a sweep of the queue
		file.lastQueue = qc.q
		file.Copies.Add(qc.cfg.sweepOf(len(qc.q.Key.Topic)))
	}
	file.Copies.Add(copies)
	qc.records += records
	qc.Largest = max(qc.Largest, largest)
	if isOutcomeTopic(qc.q.Key.Topic) {
		qc.Outcomes += copies.Total()
	}
	return file
}

// isShared reports whether a light queue has already counted the copy of a record. It notes those that this queue counts.
func (qc *queueCount) isShared(position int64) bool {
	i := qc.log.Search(qc.files, position)
	if i < 0 || qc.compacted {
		return false
	}
	inLight, record := &qc.loads[i].inLight, position-qc.files[i].Base
	shared := inLight.has(record)
	if qc.light {
		inLight.add(record)
	}
	return shared
}

// addSurvivors adds the copies that a need includes, and returns the offset of its first ordinary record.
// Every survey visits them all, which can be millions, so it adds them as sums where it can.
func (qc *queueCount) addSurvivors(e need) (first int64) {
	var sum survivorSum
	hasGaps := e.within != nil || e.sparseTo > e.from
	first = e.q.EachSurvivor(e.from, qc.log.Written(), func(v consumequeue.Survivor) {
		switch {
		case hasGaps && !e.includes(v.Offset):
		case sum.from <= v.Position && v.Position < sum.end:
			sum.add(qc.cfg, int64(v.Size))
		default:
			qc.addSum(sum)
			qc.addSurvivor(v)
			sum = qc.sumAfter(v.Position)
		}
	})
	qc.addSum(sum)
	return first
}

// survivorSum is some copies of a queue in one file.
type survivorSum struct {
	from, end        int64 // the positions that it may include
	records, largest int64
	copies           space.Footprint

	lastSize int64 // of the last copy
	last     space.Footprint
}

// sumAfter returns a sum for the rest of the file with a position. It may include
// nothing if the copies there must be counted singly, because they can be shared or tombstones.
func (qc *queueCount) sumAfter(position int64) survivorSum {
	if qc.light || len(qc.tombstones) > 0 {
		return survivorSum{}
	}
	i := qc.log.Search(qc.files, position)
	if i < 0 || i+1 == len(qc.files) || len(qc.loads[i].inLight) > 0 {
		return survivorSum{}
	}
	return survivorSum{from: position, end: qc.files[i+1].Base}
}

func (s *survivorSum) add(cfg *Config, size int64) {
	if size != s.lastSize {
		s.lastSize = size
		s.last = cfg.footprintOf(size)
		s.largest = max(s.largest, size)
	}
	s.records++
	s.copies.Add(s.last)
}

func (qc *queueCount) addSum(sum survivorSum) {
	if sum.records > 0 {
		qc.add(sum.from, sum.records, sum.copies, sum.largest)
	}
}

func (qc *queueCount) addSurvivor(v consumequeue.Survivor) {
	var copies space.Footprint // the size of a shared copy includes its sharers
	if !qc.isShared(v.Position) {
		copies = qc.cfg.footprintOf(int64(v.Size))
	}
	qc.add(v.Position, 1, copies, int64(v.Size))
	qc.addIfTombstone(v.Offset, v.Position, int64(v.Size))
}

func (qc *queueCount) addUnit(u Unit) {
	r := qc.runOf(u)
	switch {
	case qc.hasUnswept(r):
		qc.held[qc.q]++
		qc.add(u.Position, 0, space.Footprint{}, 0)
		return
	case qc.isShared(u.Position):
		r.copies = space.Footprint{Entries: sharerBytes}
	}
	qc.addRun(r)
	qc.addIfTombstone(u.Offset, u.Position, int64(u.Size))
}

func (qc *queueCount) addRun(r run) {
	records := r.end - r.first
	qc.held[qc.q] += records
	qc.add(r.position, records, r.copies, r.largest).Originals += records
}

func (qc *queueCount) isTombstone(offset int64) bool {
	_, found := slices.BinarySearch(qc.tombstones, offset)
	return found
}

func (qc *queueCount) addIfTombstone(offset, position, size int64) {
	if qc.isTombstone(offset) {
		qc.fileOf(position).Tombstones += size
	}
}

func (qc *queueCount) hasUnswept(r run) bool {
	i, _ := slices.BinarySearchFunc(qc.unswept, r.first, func(v consumequeue.Survivor, offset int64) int { return cmp.Compare(v.Offset, offset) })
	return i < len(qc.unswept) && qc.unswept[i].Offset < r.end
}

// addRange adds the original records in a range of offsets. It counts them singly where they may
// share a copy, and otherwise by runs.
func (qc *queueCount) addRange(key runKey, first, end int64) error {
	if qc.light || end-first <= consumequeue.BlockUnits {
		return qc.reader.eachUnitIn(qc.q, first, end, qc.addUnit)
	}
	runs, err := qc.runsIn(key, first, end)
	for _, r := range runs {
		mayShare := len(qc.fileOf(r.position).inLight) > 0
		if r.first < first || mayShare || qc.hasUnswept(r) {
			err = errors.Join(err, qc.reader.eachUnitIn(qc.q, max(first, r.first), r.end, qc.addUnit))
		} else {
			qc.addRun(r)
		}
	}
	return err
}

// runCache holds the runs of long ranges of offsets.
type runCache map[runKey][]run

type runKey struct {
	q    *consumequeue.Queue
	part int // of need.allowed
}

// run is consecutive original records of a queue in one log file.
type run struct {
	first, end int64 // offsets
	position   int64 // of the first
	copies     space.Footprint
	largest    int64
}

func (c *counting) runOf(u Unit) run {
	size := int64(u.Size + copyFixed)
	return run{first: u.Offset, end: u.Offset + 1, position: u.Position, copies: c.cfg.footprintOf(size), largest: size}
}

// runsIn returns the runs of a range of offsets, the first of which may begin earlier. It reads only the records
// that the last survey has not.
func (c *counting) runsIn(key runKey, first, end int64) ([]run, error) {
	known := c.known[key]
	if len(known) > 0 && (known[0].first > first || known[len(known)-1].end > end) {
		known = nil
	}
	runs := slices.DeleteFunc(slices.Clone(known), func(r run) bool { return r.end <= first })
	next := first
	if len(runs) > 0 {
		next = runs[len(runs)-1].end
	}
	err := c.reader.eachUnitIn(key.q, next, end, func(u Unit) {
		one := c.runOf(u)
		if len(runs) == 0 || c.fileOf(runs[len(runs)-1].position) != c.fileOf(u.Position) {
			runs = append(runs, one)
			return
		}
		last := &runs[len(runs)-1]
		last.end = one.end
		last.copies.Add(one.copies)
		last.largest = max(last.largest, one.largest)
	})
	c.next[key] = runs
	return runs, err
}

// bitSet is a set of small numbers from 0 on.
type bitSet []uint64

func (s bitSet) has(n int64) bool { return n/64 < int64(len(s)) && s[n/64]&(1<<(n%64)) != 0 }

func (s *bitSet) add(n int64) {
	for int64(len(*s)) <= n/64 {
		*s = append(*s, 0)
	}
	(*s)[n/64] |= 1 << (n % 64)
}
