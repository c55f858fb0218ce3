package store

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// removal is a request to remove records: whole files, or the start of some queues.
type removal struct {
	why   DeletionReason
	rules map[QueueID]Rule

	files  []*commitlog.File // the log
	n      int               // how many of its first files to delete
	wanted Deletion          // before admit has reduced n

	below map[*consumequeue.Queue]int64 // by queue, the offset below which a sweep removes records
}

// beginRemoval calls Config.BeginRemoval, if it is set.
func (c *Config) beginRemoval() (end func(), allowed bool) {
	if c.BeginRemoval == nil {
		return func() {}, true
	}
	return c.BeginRemoval()
}

// admit is the gate that every removal of records passes, except for a topic's deletion and a truncation. It reduces
// r to what may be removed, and reports that through Config.Removed. The caller removes it afterwards, so a crash can
// repeat a report but cannot lose one.
//
// A queue that causes an error loses nothing. Only the janitor requests the removal of files.
func (rt *retention) admit(r *removal) (errs error) {
	if r.n > 0 {
		r.wanted = r.deletion()
	}
	for _, limit := range []func(*removal) (int64, error){
		rt.limitByRules, rt.limitByOwner, rt.limitByCurrentRules, rt.limitByCompacted, rt.limitByReaders,
	} {
		if r.n == 0 {
			break
		}
		first, err := limit(r)
		if err != nil {
			r.n = 0
			return err
		}
		r.n = min(r.n, max(rt.log.Search(r.files, first), 0))
	}
	starts := make(map[*consumequeue.Queue]int64)
	if r.n > 0 && rt.cfg.reportsRemovals() {
		for _, q := range rt.queues.All() {
			t, err := q.PlanTrim(rt.extents, r.end())
			if err != nil {
				r.n = 0
				return fmt.Errorf("find the first kept offset: %w", err)
			}
			if start := q.MinAfterTrim(t, r.end()); start > q.Readable().Min {
				starts[q] = start
			}
		}
	}
	for q, wanted := range r.below {
		kept, err := rt.keptFrom(q, r.rules[QueueID(q.Key)], r.why)
		if err != nil {
			kept, errs = 0, errors.Join(errs, rt.queues.UnlessDropped(q, err))
		}
		r.below[q] = min(wanted, kept)
		starts[q] = r.below[q]
	}
	if !rt.reportStarts(r, starts) {
		r.cancel()
	}
	return errs
}

// cancel reduces r to nothing.
func (r *removal) cancel() {
	r.n = 0
	for q := range r.below {
		r.below[q] = 0
	}
}

// end returns the position at which the log begins after the deletion of files.
func (r *removal) end() int64 { return r.files[r.n].Base }

func (r *removal) deletion() Deletion {
	return Deletion{Reason: r.why, Files: r.n, First: r.files[0].Base, Last: r.end() - 1}
}

// Each limit returns the first position that a deletion of files must keep.

// limitByRules leaves the files that the rules need to Store.Carry.
func (rt *retention) limitByRules(r *removal) (int64, error) {
	if !rt.hasRules(r) {
		return r.end(), nil
	}
	needs, err := rt.needs(rt.ruledQueues(), r.rules, r.why)
	if err != nil {
		return 0, err
	}
	first := r.end()
	for _, e := range needs {
		first = min(first, e.pin)
	}
	if rt.cfg.Released != nil {
		first = max(first, rt.cfg.Released())
	}
	rt.noteBlocked(r, first)
	return first, nil
}

// noteBlocked requests Store.Carry if live records from a position on block a deletion.
func (rt *retention) noteBlocked(r *removal, first int64) {
	if first < r.end() && r.why != DeletedForCompaction {
		rt.blocked.Store(new(r.wanted))
	}
}

func (rt *retention) hasRules(r *removal) bool {
	return r.why != DeletedForCompaction && (len(r.rules) > 0 || rt.dispatcher.carried.Load())
}

// release is a position before which the rules need no record, once the log is durable up to
// asOf. A crash could otherwise lose the copy or the retry that let a rule advance.
type release struct{ before, asOf int64 }

// limitByCurrentRules applies the rules again, freshly read. The broker may still have been starting when it
// returned r.rules, which could then keep too little. A starting broker refuses deletions in limitByOwner,
// so rules that are read after that limit are complete. It also holds a deletion back until the
// records that let the rules advance are durable; see release.
func (rt *retention) limitByCurrentRules(r *removal) (int64, error) {
	r.rules = rt.rules()
	first, err := rt.limitByRules(r)
	if err != nil || !rt.hasRules(r) {
		return first, err
	}
	now := release{before: first, asOf: rt.log.Written()}
	switch durable, earlier := rt.dispatcher.durable(), rt.releases[r.why]; {
	case now.asOf <= durable:
		return now.before, nil
	case earlier.asOf <= durable:
		rt.releases[r.why] = now
		return min(earlier.before, now.before), nil
	}
	return 0, nil
}

// limitByOwner asks the store's owner, which is the broker, through Config.KeepFrom. The broker keeps the records of
// pending timers, open transactions and POP state, and at a slave the records that the master still has.
// If the broker can write the blocking records again, this requests Store.Carry, so that a later deletion succeeds.
func (rt *retention) limitByOwner(r *removal) (int64, error) {
	if rt.cfg.KeepFrom == nil {
		return r.end(), nil
	}
	first := rt.cfg.KeepFrom(r.deletion())
	if rt.cfg.MovePins != nil {
		rt.noteBlocked(r, first)
	}
	return first, nil
}

// limitByCompacted requests a compaction if compacted queues need one of the files.
func (rt *retention) limitByCompacted(r *removal) (int64, error) {
	if rt.dispatcher.compactedAt.Load() == 0 {
		return r.end(), nil
	}
	pin, err := rt.reader.compactionPin()
	if err != nil {
		return 0, err
	}
	// After the pin was read: it may rest on a sweep or topic deletion that a crash would undo.
	if durable := rt.dispatcher.durable(); rt.dispatcher.dropped.Load() > durable || pin > 0 && rt.dispatcher.sweptAt.Load() > durable {
		return 0, nil
	}
	if pin == 0 || pin >= r.end() {
		return r.end(), nil
	}
	if rt.cfg.CompactionDue != nil {
		rt.cfg.CompactionDue(r.deletion())
	}
	appendsWait := rt.guard.ledger.state().Plan.Least > 0
	if r.why == DeletedForSpace || appendsWait {
		rt.noteBlocked(r, pin)
	}
	return pin, nil
}

// limitByReaders waits for checks, replays and snapshots.
func (rt *retention) limitByReaders(r *removal) (int64, error) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if rt.pinnedLocked(r.end()) {
		return 0, nil
	}
	return r.end(), nil
}

// compactedAway returns how many files hold no record of any queue since a compaction.
func (rt *retention) compactedAway(files []*commitlog.File) int {
	first := rt.dispatcher.sweptAt.Load()
	if first == 0 || first > rt.dispatcher.durable() {
		return 0
	}
	carried := rt.dispatcher.carried.Load()
	for _, q := range rt.queues.All() {
		pin, err := q.Pin(rt.extents)
		if err != nil {
			return 0
		}
		if !carried || q.Key.Topic != message.ScheduleTopic { // Config.KeepFrom keeps those that are pending
			first = min(first, cmp.Or(pin, first))
		}
	}
	n := 0
	for n+1 < len(files) && files[n+1].Base <= first && !files[n].InMemory() {
		n++
	}
	return n
}
