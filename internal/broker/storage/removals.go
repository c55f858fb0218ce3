package storage

import (
	"context"
	"sync"
)

// removals counts the running removals of messages, and the pauses during which none begins.
type removals struct {
	mu      sync.Mutex // guards the rest
	running int
	pauses  int
	ended   chan struct{} // closed when running returns to 0
}

// BeginRemoval precedes the decision to remove messages. It refuses during a pause. Otherwise the caller calls end after the removal.
func (s *Storage) BeginRemoval() (end func(), allowed bool) {
	r := &s.removals
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pauses > 0 {
		return nil, false
	}
	if r.running == 0 {
		r.ended = make(chan struct{})
	}
	r.running++
	return r.end, true
}

func (r *removals) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running--
	if r.running == 0 {
		close(r.ended)
		r.ended = nil
	}
}

// PauseRemovals waits for the running removals. Unless it fails, BeginRemoval then refuses until the caller calls resume.
// It does not pause compaction or the deletion of a topic.
func (s *Storage) PauseRemovals(ctx context.Context) (resume func(), _ error) {
	r := &s.removals
	r.mu.Lock()
	r.pauses++
	ended := r.ended
	r.mu.Unlock()

	resume = func() {
		r.mu.Lock()
		r.pauses--
		r.mu.Unlock()
		s.Store().DeleteExpired()
	}
	if ended == nil {
		return resume, nil
	}
	select {
	case <-ended:
		return resume, nil
	case <-ctx.Done():
		resume()
		return nil, ctx.Err()
	}
}
