package store

import (
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// surveyor counts the live records of each log file: those that a deletion of the file would have to copy first.
// Admission and the cleaner both decide from its count.
type surveyor struct {
	base
	dispatcher *dispatcher
	reader     *reader

	latest atomic.Pointer[map[*consumequeue.Queue]latestRecords] // see compactor.findLatest
	// tombstoneRetention is the time.Duration of the last Compaction, or 0.
	tombstoneRetention atomic.Int64

	// mu guards what earlier surveys have read, so that a survey reads only what is new. It is taken with no other lock.
	mu struct {
		sync.Mutex
		runs    map[DeletionReason]runCache
		waiting map[int64]waitingRecord // by position
	}
}

// waitingRecord is a record that Config.Pins names.
type waitingRecord struct {
	size, later int64
	fanOut      int64
	keyDensity  float64 // see cost
	keyBytes    int64   // see furtherKeyBytes
	isOutcome   bool
	liteTopic   string // the queue of the one that it will enter, or ""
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
	// held counts the live records that have no copy in their queue yet, by queue.
	held map[*consumequeue.Queue]int64
}

// count surveys the log for a deletion for a reason.
func (sv *surveyor) count(needs []need, pins []pin, rules map[QueueID]Rule, why DeletionReason) (*survey, error) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	files := sv.log.Files()
	c := counting{surveyor: sv, survey: &survey{files: files, loads: make([]fileLoad, len(files))}, known: sv.mu.runs[why], next: make(runCache)}
	c.held = make(map[*consumequeue.Queue]int64, len(needs))
	for _, e := range lightFirst(needs) {
		if err := sv.queues.UnlessDropped(e.q, c.addQueue(e)); err != nil {
			return nil, err
		}
	}
	c.addConsumed()
	if why == DeletedForSpace || why == DeletedForCompaction { // other deletions have them compacted regardless of their size
		if err := c.addCompacted(why); err != nil {
			return nil, err
		}
	}
	c.addPins(pins)
	c.addReaders(rules)
	c.addUndispatched()
	c.addDerivedFiles()
	if sv.mu.runs == nil {
		sv.mu.runs = make(map[DeletionReason]runCache)
	}
	sv.mu.runs[why] = c.next
	return c.survey, nil
}

// lightFirst orders the needs so that the other queues find the records that they share with light queues.
func lightFirst(needs []need) []need {
	var light, others []need
	for _, e := range needs {
		if isLight(e.q.Key) {
			light = append(light, e)
		} else {
			others = append(others, e)
		}
	}
	return append(light, others...)
}

// addConsumed adds what the records that no rule holds would cost if an offset reset or a subscription did.
// It also derives the fan-out of the log from the light queues.
func (c *counting) addConsumed() {
	var lightBytes int64
	for _, q := range c.queues.All() {
		if q.Key.Topic == message.ScheduleTopic || q.IsCompacted() {
			continue
		}
		stored := q.Bounds()
		originals := stored.Max - max(stored.Min, q.SparseEnd())
		if isLight(q.Key) {
			lightBytes += c.moveCost(q, originals)
		}
		if c.cfg.keeps() {
			c.consumed += c.moveCost(q, max(originals-c.held[q], 0))
		}
	}
	if lightBytes > 0 {
		c.fanOut = lightBytes/max(c.log.Size(), 1) + 1
	}
}

// moveCost returns what the first move of some records of a queue adds, with a sweep for each file.
func (c *counting) moveCost(q *consumequeue.Queue, records int64) int64 {
	perRecord := int64(firstCopyBytes)
	if isLight(q.Key) {
		perRecord = sharedCopyBytes
	}
	return records*perRecord + min(records, int64(len(c.files)))*c.cfg.sweepOf(len(q.Key.Topic)).total()
}

func (c *counting) fileOf(position int64) *fileLoad {
	return &c.loads[max(c.log.Search(c.files, position), 0)]
}

// addCompacted adds the compacted queues. For space, that includes the records that await their compaction.
func (c *counting) addCompacted(why DeletionReason) error {
	c.tombstonesDue = nowMillis() - c.tombstonePass().Milliseconds()
	for _, q := range c.dispatcher.compactedQueues() {
		if why != DeletedForSpace {
			q.EachSurvivor(0, c.log.Written(), c.newQueueCount(q).addSurvivor)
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
		c.peakKeyDensity = max(c.peakKeyDensity, w.keyDensity)
		c.waitingKeyBytes += w.keyBytes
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
		size:       int64(len(record)),
		later:      c.cfg.waitingCost(record),
		fanOut:     c.cfg.fanOutOf(record),
		keyDensity: keyDensityOf(keyCount(record), int64(len(record))),
		keyBytes:   furtherKeyBytes(record),
		isOutcome:  isOutcomeTopic(destinationOf(record)),
		liteTopic:  liteQueueOf(record),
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
	consumed    int64      // see load
	readers     readerLoad // see load
	waiting     bool       // see load
	fanOut      int64      // about the largest of a live record; see cost
	keyDensity  float64    // bytes of key index per byte of log
	indexBytes  int64      // of the key index
	// waitingKeyBytes is what the waiting records will add to the key index.
	waitingKeyBytes int64
	// peakKeyDensity is the largest cost.keyDensity of a waiting record. The ledger adds those of this run.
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
	tombstones int64     // bytes; see latestRecords
	inLight    bitSet    // the records that light queues need, counted from the file's first

	lastQueue *consumequeue.Queue // that has added records; a survey counts one queue at a time
}
