package store

import (
	"context"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Only the keys of a compacted queue tell its live records from the superseded ones. Until they are
// read, a survey counts all as live.

// minRescanMillis is the least time between two reads of a compacted queue for a survey.
const minRescanMillis = 5000

// latestRecords lists the records below an offset that a compaction would keep.
type latestRecords struct {
	need
	at int64 // of the read, in Unix milliseconds
}

// findLatest reads the compacted queues that have changed, and reports whether there was any.
func (cm *compactor) findLatest(ctx context.Context) (found bool, _ error) {
	surveyor := cm.retention.surveyor
	known, next := surveyor.latestRecords(), make(map[*consumequeue.Queue]latestRecords)
	for _, q := range cm.dispatcher.compactedQueues() {
		end := q.Bounds().Max
		if last, ok := known[q]; ok && (last.sparseTo == end || nowMillis()-last.at < minRescanMillis) {
			next[q] = last
			continue
		}
		run, err := cm.newRun(q, Compaction{Queue: QueueID(q.Key), UpTo: math.MaxInt64})
		if err == nil {
			err = run.scan(ctx)
		}
		if err != nil {
			return false, cm.queues.UnlessDropped(q, err)
		}
		e := need{q: q, sparseTo: end}
		for _, record := range run.latest {
			e.needed = append(e.needed, record.offset)
		}
		slices.Sort(e.needed)
		next[q], found = latestRecords{e, nowMillis()}, true
	}
	surveyor.latest.Store(&next)
	return found, nil
}

func (sv *surveyor) latestRecords() map[*consumequeue.Queue]latestRecords {
	if known := sv.latest.Load(); known != nil {
		return *known
	}
	return nil
}
