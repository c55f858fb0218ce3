package statefile

import "context"

// Turn is a lock that may be held during slow file I/O. Unlike with a sync.Mutex, a waiter blocks
// on a channel, so the time of a testing/synctest bubble advances meanwhile. It is not fair.
// Create it with [NewTurn].
type Turn struct{ taken chan struct{} }

// NewTurn returns an unlocked Turn.
func NewTurn() Turn { return Turn{make(chan struct{}, 1)} }

// Lock blocks until it has the turn.
func (t Turn) Lock() { t.taken <- struct{}{} }

// LockContext is Lock, but returns the error of ctx if that ends first. It takes a free turn even
// if ctx has ended.
func (t Turn) LockContext(ctx context.Context) error {
	select {
	case t.taken <- struct{}{}:
		return nil
	default:
	}
	select {
	case t.taken <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Unlock releases the turn.
func (t Turn) Unlock() { <-t.taken }
