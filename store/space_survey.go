package store

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// surveyor counts the live records of each log file: those that a deletion of the file would have to copy first.
// Admission and the cleaner both decide from its count.
type surveyor struct {
	base
	dispatcher   *dispatcher
	reader       *reader
	checkpointer *checkpointer

	latest atomic.Pointer[map[*consumequeue.Queue]latestRecords] // see compactor.findLatest
	// tombstoneRetention is the time.Duration of the last Compaction, or 0.
	tombstoneRetention atomic.Int64

	// mu guards what earlier surveys have read, so that a survey reads only what is new. It is taken with no other lock.
	mu struct {
		sync.Mutex
		runs      map[DeletionReason]runCache
		waiting   map[int64]waitingRecord // by position
		discarded map[*consumequeue.Queue]discardedScan
	}
}

// runCache holds the runs of long ranges of offsets.
type runCache map[runKey][]run

type runKey struct {
	q        *consumequeue.Queue
	consumed bool // the range precedes the live records
	part     int  // of need.allowed
}

// run is consecutive original records of a queue in one log file.
type run struct {
	first, end int64 // offsets
	position   int64 // of the first
	copies     footprint
	largest    int64
}

// waitingRecord is a record that Config.Pins names.
type waitingRecord struct {
	size, later int64
	fanOut      int64
	isOutcome   bool
	resume      *resumeCost // of the retry of a discarded transaction
}

// pin is an item of Config.Pins.
type pin struct{ position, bytes int64 }

func (p pin) isRecord() bool { return p.bytes <= 0 }

func (c *Config) pins() (list []pin) {
	if c.Pins != nil {
		for position, bytes := range c.Pins() {
			list = append(list, pin{position, bytes})
		}
	}
	return list
}

// counting is one survey in progress.
type counting struct {
	*surveyor
	*survey
	known, next runCache // of the last survey, and for the next
	records     int64    // live, in queues
	checkpoint  int64    // its size once they have been moved, without the key index
	lightBytes  int64    // of the originals that light queues have yet to copy
}

// count surveys the log for a deletion for a reason. It counts the records of lite topics that the rules do not hold.
func (sv *surveyor) count(needs []need, pins []pin, rules map[QueueID]Rule, why DeletionReason) (*survey, error) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	files := sv.log.Files()
	c := counting{surveyor: sv, survey: &survey{files: files, loads: make([]fileLoad, len(files))}, known: sv.mu.runs[why], next: make(runCache)}
	for _, e := range needs {
		if err := sv.queues.UnlessDropped(e.q, c.addQueue(e)); err != nil {
			return nil, err
		}
	}
	c.addNewReaders(rules)
	if err := c.addConsumed(rules); err != nil {
		return nil, err
	}
	if why == DeletedForSpace || why == DeletedForCompaction { // other deletions have them compacted regardless of their size
		if err := c.addCompacted(why); err != nil {
			return nil, err
		}
	}
	c.noteFanOut()
	c.addPins(pins)
	if why == DeletedForSpace {
		if err := c.addDiscarded(needs); err != nil {
			return nil, err
		}
	}
	c.addUndispatched()
	c.addDerivedFiles()
	if sv.mu.runs == nil {
		sv.mu.runs = make(map[DeletionReason]runCache)
	}
	sv.mu.runs[why] = c.next
	return c.survey, nil
}

// noteFanOut derives the light queues per record from the copies of each file.
func (c *counting) noteFanOut() {
	if c.queues.Light() == 0 {
		return
	}
	for i, f := range c.files {
		c.fanOut = max(c.fanOut, c.loads[i].copies.entries/max(f.Bytes(), 1))
	}
}

// addNewReaders adds the offsets that the readers of light queues have yet to store.
func (c *counting) addNewReaders(rules map[QueueID]Rule) {
	for id, rule := range rules {
		c.owed += int64(rule.NewReaders) * consumerBytes(len(id.Topic))
		c.newReaders = max(c.newReaders, int64(rule.NewReaders))
	}
}

// addConsumed adds what the records of lite topics that no rule holds would cost if an offset reset or a subscription did.
func (c *counting) addConsumed(rules map[QueueID]Rule) error {
	if !c.cfg.keeps() {
		return nil
	}
	for _, q := range c.queues.All() {
		if !lite.IsQueue(q.Key.Topic) {
			continue
		}
		part, stored := q.SparseFrom(0, 0)
		err := c.eachRun(runKey{q: q, consumed: true}, part.End, min(rules[QueueID(q.Key)].heldFrom(), stored.Max), func(r run) {
			c.fileOf(r.position).consumed += r.copies.total() + (r.end-r.first)*firstCopyBytes
		})
		if err = c.queues.UnlessDropped(q, err); err != nil {
			return err
		}
	}
	return nil
}

func (c *counting) fileOf(position int64) *fileLoad {
	return &c.loads[max(c.log.Search(c.files, position), 0)]
}

// queueCount adds the live records of one queue.
type queueCount struct {
	*counting
	q          *consumequeue.Queue
	last       *fileLoad
	tombstones []int64 // see latestRecords
}

func (qc *queueCount) add(position, records int64, copies footprint, largest int64) *fileLoad {
	file := qc.fileOf(position)
	if file != qc.last { // each step ends with a sweep of the queue
		qc.last = file
		file.copies.add(qc.cfg.sweepOf(len(qc.q.Key.Topic)))
	}
	file.copies.add(copies)
	qc.records += records
	qc.largest = max(qc.largest, largest)
	if isOutcomeTopic(qc.q.Key.Topic) {
		qc.outcomes += copies.total()
	}
	return file
}

func (qc *queueCount) addSurvivor(v consumequeue.Survivor) {
	qc.add(v.Position, 1, qc.cfg.footprintOf(int64(v.Size)), int64(v.Size))
	qc.addIfTombstone(v.Offset, v.Position, int64(v.Size))
}

func (qc *queueCount) addIfTombstone(offset, position, size int64) {
	if _, found := slices.BinarySearch(qc.tombstones, offset); found {
		qc.fileOf(position).tombstones += size
	}
}

func (qc *queueCount) addRun(r run) {
	qc.add(r.position, r.end-r.first, r.copies, r.largest).originals += r.end - r.first
	if isLight(qc.q.Key) {
		qc.lightBytes += r.copies.entries - (r.end-r.first)*copyFixed
	}
}

func (qc *queueCount) addUnit(u Unit) {
	qc.addRun(qc.runOf(u))
	qc.addIfTombstone(u.Offset, u.Position, int64(u.Size))
}

func (c *counting) runOf(u Unit) run {
	size := int64(u.Size + copyFixed)
	return run{first: u.Offset, end: u.Offset + 1, position: u.Position, copies: c.cfg.footprintOf(size), largest: size}
}

// addQueue adds the records of a need.
func (c *counting) addQueue(e need) error {
	qc := queueCount{counting: c, q: e.q, tombstones: c.latestRecords()[e.q].tombstones}
	first := e.q.EachSurvivor(e.from, c.log.Written(), func(v consumequeue.Survivor) {
		if e.includes(v.Offset) {
			qc.addSurvivor(v)
		}
	})
	stored := e.q.Bounds()
	first = max(first, stored.Min)
	dense := max(first, e.sparseTo)
	if err := c.reader.eachUnitAt(e.q, e.listed(first, dense), qc.addUnit); err != nil {
		return err
	}
	for i, part := range e.allowed(dense, stored.Max) {
		if err := c.eachRun(runKey{q: e.q, part: i}, part.Min, part.Max, qc.addRun); err != nil {
			return err
		}
	}
	c.checkpoint += queueBytes(len(e.q.Key.Topic), stored.Max)
	return qc.preferUnswept(e, first)
}

// eachRun calls f for the original records in a range of offsets. It reads only those that the last survey has not.
func (c *counting) eachRun(key runKey, first, end int64, f func(run)) error {
	single := func(u Unit) { f(c.runOf(u)) }
	if end-first <= consumequeue.BlockUnits {
		return c.reader.eachUnitIn(key.q, first, end, single)
	}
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
		last.copies.add(one.copies)
		last.largest = max(last.largest, one.largest)
	})
	for _, r := range runs {
		if r.first >= first {
			f(r)
		} else {
			err = errors.Join(err, c.reader.eachUnitIn(key.q, first, r.end, single))
		}
	}
	c.next[key] = runs
	return err
}

// preferUnswept counts the copies of an unfinished step in place of their originals. The next step uses them.
func (qc *queueCount) preferUnswept(e need, first int64) error {
	var offsets []int64
	for _, v := range e.q.Unswept() {
		_, isTombstone := slices.BinarySearch(qc.tombstones, v.Offset)
		if v.Offset >= first && e.includes(v.Offset) && !isTombstone {
			qc.addSurvivor(v)
			offsets = append(offsets, v.Offset)
		}
	}
	return qc.reader.eachUnitAt(e.q, offsets, func(u Unit) {
		saved := qc.runOf(u).copies
		qc.add(u.Position, -1, footprint{-saved.entries, -saved.overhead}, 0).originals--
	})
}

// addCompacted adds the compacted queues. For space, that includes the records that await their compaction.
func (c *counting) addCompacted(why DeletionReason) error {
	c.tombstonesDue = nowMillis() - c.tombstonePass().Milliseconds()
	for _, q := range c.dispatcher.compactedQueues() {
		if why != DeletedForSpace {
			q.EachSurvivor(0, c.log.Written(), (&queueCount{counting: c, q: q}).addSurvivor)
			continue
		}
		latest := c.latestRecords()[q]
		c.compacted = true
		c.unreadKeys = c.unreadKeys || latest.end < q.Bounds().Max
		e := latest.need
		e.q = q
		if err := c.queues.UnlessDropped(q, c.addQueue(e)); err != nil {
			return err
		}
	}
	return nil
}

func (c *counting) addPins(pins []pin) {
	waiting := make(map[int64]waitingRecord)
	for _, p := range pins {
		file := c.fileOf(p.position)
		if p.bytes != 0 {
			file.copies.entries += max(p.bytes, 0)
			c.pinnedState += max(p.bytes, 0)
			continue
		}
		w, known := c.mu.waiting[p.position]
		if !known {
			w = c.readWaiting(p.position)
		}
		waiting[p.position] = w
		copies := c.cfg.footprintOf(w.size + waitingBytes)
		file.copies.add(copies)
		c.owed += w.later
		c.largest = max(c.largest, w.size)
		c.fanOut = max(c.fanOut, w.fanOut)
		if w.isOutcome {
			c.outcomes += copies.total()
			c.postponed += w.later
		}
	}
	c.mu.waiting = waiting
	c.waiting = len(waiting) > 0
}

// readWaiting returns the zero value for an unreadable record, which its owner reports or gives up.
func (c *counting) readWaiting(position int64) waitingRecord {
	entry, err := c.log.Record(position)
	if err != nil {
		return waitingRecord{}
	}
	record, err := message.ParseView(entry)
	if err != nil {
		return waitingRecord{}
	}
	return waitingRecord{
		size:      int64(len(record)),
		later:     c.cfg.waitingCost(record),
		fanOut:    fanOutOf(record),
		isOutcome: isOutcomeTopic(destinationOf(record)),
		resume:    c.cfg.resumeCostOf(record),
	}
}

// addUndispatched counts the records that are in no queue yet as live.
func (c *counting) addUndispatched() {
	dispatched := c.dispatcher.dispatched.Load()
	if c.log.Written() <= dispatched {
		return
	}
	for i := max(c.log.Search(c.files, dispatched+1), 0); i < len(c.files); i++ {
		f := c.files[i]
		settled := max(c.log.BytesUpTo(c.files, dispatched)-f.Header.Bytes, 0)
		c.loads[i].copies.entries += max(f.Bytes()-settled, 0)
	}
}

// survey is the result of a count.
type survey struct {
	files       []*commitlog.File
	loads       []fileLoad // by file
	owed        int64      // later costs outside the log's copies
	largest     int64      // of the live records
	outcomes    int64      // see load
	pinnedState int64      // see load
	postponed   int64      // see load
	resumes     int64      // see load
	newReaders  int64      // see load
	waiting     bool       // see load
	fanOut      int64      // about the largest of a live record; see cost
	keyDensity  float64    // bytes of key index per byte of log
	indexBytes  int64      // of the key index
	// peakKeyDensity is the largest cost.keyDensity of this run. The ledger supplies it.
	peakKeyDensity float64

	compacted  bool // it has counted compacted queues for space
	unreadKeys bool // some of their records may supersede others
	// tombstonesDue is the time in Unix milliseconds before which a file must have been full to compact its tombstones.
	tombstonesDue int64
}

// fileLoad is the live part of a log file.
type fileLoad struct {
	copies     footprint // at the end of the log
	originals  int64     // records that have never been copied
	consumed   int64     // see load
	tombstones int64     // bytes; see latestRecords
}
