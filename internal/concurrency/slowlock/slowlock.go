package slowlock

import "context"

// Mutex is a lock that may be held during slow file I/O. Unlike with a sync.Mutex, a waiter blocks
// on a channel, so the time of a testing/synctest bubble advances meanwhile. It is not fair.
// Create it with [New].
type Mutex struct{ taken chan struct{} }

// New returns an unlocked Mutex.
func New() Mutex { return Mutex{make(chan struct{}, 1)} }

// Lock blocks until it has the lock.
func (m Mutex) Lock() { m.taken <- struct{}{} }

// LockContext is Lock, but returns the error of ctx if that ends first. It takes a free lock even
// if ctx has ended.
func (m Mutex) LockContext(ctx context.Context) error {
	select {
	case m.taken <- struct{}{}:
		return nil
	default:
	}
	select {
	case m.taken <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Unlock releases the lock.
func (m Mutex) Unlock() { <-m.taken }
