package store

import (
	"errors"
	"fmt"
	"slices"
)

// removal is a request to remove records: whole files, or the start of some queues.
type removal struct {
	why   DeletionReason
	rules map[QueueID]Rule

	files []*logFile // the log
	n     int        // how many of its first files to delete

	below map[*queue]int64 // by queue, the offset below which a sweep removes records
}

// admit is the gate that every removal of records passes, except for a topic's deletion and a
// truncation. It reduces r to what may be removed, and reports that through Config.Removed. The
// caller removes it afterwards, so a crash can repeat a report but cannot lose one.
//
// A queue that causes an error loses nothing. Only the janitor asks for files.
func (s *Store) admit(r *removal) (errs error) {
	for _, limit := range []func(*removal) (int64, error){
		s.limitByRules, s.limitByOwner, s.limitByCurrentRules, s.limitByCompacted, s.limitByReaders,
	} {
		if r.n == 0 {
			break
		}
		first, err := limit(r)
		if err != nil {
			r.n = 0
			return err
		}
		r.n = min(r.n, max(s.log.search(r.files, first), 0))
	}
	starts := make(map[*queue]int64)
	if r.n > 0 && s.cfg.Removed != nil {
		for _, q := range s.queues.all() {
			t, err := q.planTrim(&s.extents, r.end())
			if err != nil {
				r.n = 0
				return fmt.Errorf("find the first kept offset: %w", err)
			}
			if start := q.minAfterTrim(t, r.end()); start > q.readable().Min {
				starts[q] = start
			}
		}
	}
	for q, wanted := range r.below {
		kept, err := s.keptFrom(q, r.rules[q.key], r.why)
		if err != nil {
			kept, errs = 0, errors.Join(errs, s.unlessDropped(q, err))
		}
		r.below[q] = min(wanted, kept)
		starts[q] = r.below[q]
	}
	s.report(r, starts)
	return errs
}

// end returns the position at which the log begins after the deletion of files.
func (r *removal) end() int64 { return r.files[r.n].base }

func (r *removal) deletion() Deletion {
	return Deletion{Reason: r.why, Files: r.n, First: r.files[0].base, Last: r.end() - 1}
}

// Each limit returns the first position that a deletion of files must keep.

// limitByRules leaves the files that the rules need to Store.Carry.
func (s *Store) limitByRules(r *removal) (int64, error) {
	if !s.hasRules(r) {
		return r.end(), nil
	}
	needs, err := s.needs(s.ruledQueues(), r.rules, r.why)
	if err != nil {
		return 0, err
	}
	first := r.end()
	for _, e := range needs {
		first = min(first, e.pin)
	}
	if first < r.end() {
		wanted := r.deletion()
		s.blocked.Store(&wanted)
	}
	return first, nil
}

func (s *Store) hasRules(r *removal) bool {
	return r.why != DeletedForCompaction && (len(r.rules) > 0 || s.carried.Load())
}

// release is a position before which the rules need no record, once the log is durable up to
// asOf. A crash could otherwise lose the copy or the retry that let a rule advance.
type release struct{ before, asOf int64 }

// limitByCurrentRules reads the rules again: the owner may have been starting when it gave the
// earlier ones. Its consent shows that they are complete now.
func (s *Store) limitByCurrentRules(r *removal) (int64, error) {
	r.rules = s.rules()
	first, err := s.limitByRules(r)
	if err != nil || !s.hasRules(r) {
		return first, err
	}
	now := release{before: first, asOf: s.log.written.Load()}
	switch durable, earlier := s.indexUpTo(), s.janitor.releases[r.why]; {
	case now.asOf <= durable:
		return now.before, nil
	case earlier.asOf <= durable:
		s.janitor.releases[r.why] = now
		return min(earlier.before, now.before), nil
	}
	return 0, nil
}

func (s *Store) limitByOwner(r *removal) (int64, error) {
	if s.cfg.KeepFrom == nil {
		return r.end(), nil
	}
	return s.cfg.KeepFrom(r.deletion()), nil
}

// limitByCompacted asks for a compaction if compacted queues need one of the files.
func (s *Store) limitByCompacted(r *removal) (int64, error) {
	if s.compactedAt.Load() == 0 {
		return r.end(), nil
	}
	pin, err := s.CompactionPin()
	if err != nil {
		return 0, err
	}
	// After the pin was read: it may rest on a sweep or topic deletion that a crash would undo.
	if durable := s.indexUpTo(); s.dropped.Load() > durable || pin > 0 && s.sweptAt.Load() > durable {
		return 0, nil
	}
	if pin == 0 || pin >= r.end() {
		return r.end(), nil
	}
	if s.cfg.CompactionDue != nil {
		s.cfg.CompactionDue(r.deletion())
	}
	return pin, nil
}

// limitByReaders waits for checks, replays and snapshots.
func (s *Store) limitByReaders(r *removal) (int64, error) {
	s.trimmer.mu.Lock()
	defer s.trimmer.mu.Unlock()
	if s.trimmer.pinnedLocked(r.end()) {
		return 0, nil
	}
	return r.end(), nil
}

// report passes to Config.Removed what the queues lose when they start at the given offsets. It
// omits what it has reported for an earlier attempt, and the superseded records of compacted queues.
func (s *Store) report(r *removal, starts map[*queue]int64) {
	if s.cfg.Removed == nil {
		return
	}
	byReason := map[DeletionReason]map[QueueID]Range{DeletedForAge: {}, r.why: {}}
	for q, start := range starts {
		first := max(q.readable().Min, q.reported.Load())
		if start = min(start, q.bounds().Max); start <= first || q.isCompacted() || s.queues.get(q.key) != q {
			continue
		}
		if own := r.rules[q.key].Retention; own > 0 && r.why != DeletedForAge {
			young, err := s.keptFrom(q, Rule{Retention: own}, DeletedForAge)
			if young = min(young, start); err == nil && young > first { // after an error, all count as unexpired
				byReason[DeletedForAge][q.key], first = Range{first, young}, young
			}
		}
		if first < start {
			byReason[r.why][q.key] = Range{first, start}
		}
		defer q.reported.Store(start)
	}
	for _, why := range slices.Compact([]DeletionReason{DeletedForAge, r.why}) {
		if len(byReason[why]) > 0 {
			s.cfg.Removed(why, byReason[why])
		}
	}
}

// unlessDropped returns err, or nil if the queue's topic was deleted meanwhile.
func (s *Store) unlessDropped(q *queue, err error) error {
	if err != nil && s.queues.get(q.key) != q {
		return nil
	}
	return err
}
