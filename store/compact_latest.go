package store

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Only the keys of a compacted queue tell its live records from the superseded ones. Until they are
// read, a survey counts all as live.

const (
	// minRescanMillis is the least time between two reads of a compacted queue for a survey.
	minRescanMillis = 5000
	// The bounds of tombstonePass.
	minTombstonePass, maxTombstonePass = time.Minute, time.Hour
)

// tombstonePass returns how often a full store compacts tombstones. Only a compaction starts
// their retention, and removes them after it.
func (sv *surveyor) tombstonePass() time.Duration {
	return min(max(time.Duration(sv.tombstoneRetention.Load()), minTombstonePass), maxTombstonePass)
}

// latestRecords lists the records below an offset that a compaction would keep.
type latestRecords struct {
	need
	tombstones []int64     // sorted offsets; no rule holds them
	end        int64       // of the queue, at the read
	held       heldOffsets // at the read
	at         int64       // of the read, in Unix milliseconds
}

// findLatest reads the compacted queues that have changed, and reports whether there was any.
func (cm *compactor) findLatest(ctx context.Context) (found bool, errs error) {
	surveyor := cm.retention.surveyor
	known, next := surveyor.latestRecords(), make(map[*consumequeue.Queue]latestRecords)
	for _, q := range cm.dispatcher.compactedQueues() {
		run, err := cm.newRun(q, Compaction{Queue: QueueID(q.Key), UpTo: math.MaxInt64})
		now := latestRecords{end: q.Bounds().Max, held: run.held, at: nowMillis()}
		last, wasRead := known[q]
		isUnchanged := last.sparseTo == now.end && last.held.equal(now.held)
		if wasRead && (isUnchanged || now.at-last.at < minRescanMillis) {
			next[q] = last
			continue
		}
		if err == nil {
			err = run.scan(ctx)
		}
		if err == nil { // otherwise all records count as live
			now.list(run.latest)
		}
		errs = errors.Join(errs, cm.queues.UnlessDropped(q, err))
		next[q], found = now, true
	}
	surveyor.latest.Store(&next)
	return found, errs
}

func (l *latestRecords) list(records []candidate) {
	l.sparseTo = l.end
	for _, record := range records {
		l.needed = append(l.needed, record.offset)
		if record.isTombstone() && !l.held.contains(record.offset) {
			l.tombstones = append(l.tombstones, record.offset)
		}
	}
	slices.Sort(l.needed)
	slices.Sort(l.tombstones)
}

func (sv *surveyor) latestRecords() map[*consumequeue.Queue]latestRecords {
	if known := sv.latest.Load(); known != nil {
		return *known
	}
	return nil
}
