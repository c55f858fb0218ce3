package store

import (
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/space"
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
	*space.Survey
	files       []*commitlog.File
	loads       []fileCount // by file
	known, next runCache    // of the last survey, and for the next
	records     int64       // live, in queues
	checkpoint  int64       // its size once they have been moved, without the key index
	// held counts the live records that have no copy in their queue yet, by queue.
	held map[*consumequeue.Queue]int64
}

// count surveys the log for a deletion for a reason.
func (sv *surveyor) count(needs []need, pins []pin, rules map[QueueID]Rule, why DeletionReason) (*space.Survey, error) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	files := sv.log.Files()
	c := counting{surveyor: sv, Survey: new(space.Survey), files: files, loads: make([]fileCount, len(files)), known: sv.mu.runs[why], next: make(runCache)}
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
	return c.result(), nil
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
			c.Consumed += c.moveCost(q, max(originals-c.held[q], 0))
		}
	}
	if lightBytes > 0 {
		c.FanOut = lightBytes/max(c.log.Size(), 1) + 1
	}
}

// moveCost returns what the first move of some records of a queue adds, with a sweep for each file.
func (c *counting) moveCost(q *consumequeue.Queue, records int64) int64 {
	perRecord := int64(firstCopyBytes)
	if isLight(q.Key) {
		perRecord = sharedCopyBytes
	}
	return records*perRecord + min(records, int64(len(c.files)))*c.cfg.sweepOf(len(q.Key.Topic)).Total()
}

func (c *counting) fileOf(position int64) *fileCount {
	return &c.loads[max(c.log.Search(c.files, position), 0)]
}

// addCompacted adds the compacted queues. For space, that includes the records that await their compaction.
func (c *counting) addCompacted(why DeletionReason) error {
	c.TombstonesDue = nowMillis() - c.tombstonePass().Milliseconds()
	for _, q := range c.dispatcher.compactedQueues() {
		if why != DeletedForSpace {
			q.EachSurvivor(0, c.log.Written(), c.newQueueCount(q).addSurvivor)
			continue
		}
		latest := c.latestRecords()[q]
		c.Compacted = true
		c.UnreadKeys = c.UnreadKeys || latest.end < q.Bounds().Max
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
			file.Copies.Entries += max(p.bytes, 0)
			c.PinnedState += max(p.bytes, 0)
			continue
		}
		w, known := c.mu.waiting[p.position]
		if !known {
			w = c.readWaiting(p.position)
		}
		waiting[p.position] = w
		copies := c.cfg.footprintOf(w.size + waitingBytes)
		file.Copies.Add(copies)
		c.Owed += w.later
		c.Largest = max(c.Largest, w.size)
		c.FanOut = max(c.FanOut, w.fanOut)
		c.PeakKeyDensity = max(c.PeakKeyDensity, w.keyDensity)
		c.WaitingKeyBytes += w.keyBytes
		if w.isOutcome {
			c.Outcomes += copies.Total()
			c.Postponed += w.later
		}
	}
	c.mu.waiting = waiting
	c.Waiting = len(waiting) > 0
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
		c.loads[i].Copies.Entries += max(f.Bytes()-settled, 0)
	}
}

// fileCount is a log file while a survey counts its live records.
type fileCount struct {
	space.File
	inLight   bitSet              // the records that light queues need, counted from the file's first
	lastQueue *consumequeue.Queue // that has added records; a survey counts one queue at a time
}

// result completes the survey with its files, as large as they are now.
func (c *counting) result() *space.Survey {
	c.Files = make([]space.File, len(c.files))
	for i, f := range c.files {
		file := c.loads[i].File
		file.Base, file.Bytes, file.Created = f.Base, f.Bytes(), f.Header.Created
		c.Files[i] = file
	}
	return c.Survey
}
