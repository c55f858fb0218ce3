package store

import "time"

const (
	// freeDelay is how long a file system may take to show the space of deleted files.
	freeDelay = 30 * time.Second
	// While appends are refused, one file is deleted as a test. The pause between two tests grows by this factor.
	testBackoff = 4
)

// growthSum adds up the increases of a size.
type growthSum struct{ last, total int64 }

func (s *growthSum) add(size int64) (total int64) {
	s.total += max(size-s.last, 0)
	s.last = size
	return s.total
}

// unfreed tracks deletions for disk space until the disk shows them. It never does while a
// snapshot or a hard link keeps the blocks, and further deletions would then lose messages for
// nothing. The janitor owns it.
type unfreed struct {
	bytes int64     // deleted, and not shown yet
	since time.Time // of the first of those deletions
	// lowest is the lowest capacity since then. The capacity is the free space plus all that the directory has
	// grown by, so only deletions and other programs change it.
	lowest, capacity int64

	stopped  bool
	nextTest time.Time
	pause    time.Duration // before the test after that
}

// deleted notes a deletion for disk space.
func (u *unfreed) deleted(bytes int64, now time.Time) {
	switch {
	case u.stopped:
		u.bytes, u.lowest = bytes, u.capacity
		u.nextTest = now.Add(u.pause)
		u.pause *= testBackoff
	case u.bytes == 0:
		u.bytes = bytes
		u.lowest = u.capacity
		u.since = now
	default:
		u.bytes += bytes
	}
}

// measured notes the capacity, and reports whether deletions stop now.
func (u *unfreed) measured(capacity int64, now time.Time) (stops bool) {
	u.capacity, u.lowest = capacity, min(u.lowest, capacity)
	switch {
	case u.bytes == 0:
	case capacity-u.lowest >= u.bytes/4: // a file system may compress
		*u = unfreed{capacity: capacity}
	case !u.stopped && now.Sub(u.since) >= freeDelay:
		u.stopped = true
		u.nextTest = now
		u.pause = 2 * freeDelay
		return true
	}
	return false
}

// allow reduces the bytes to delete. Those that the disk has yet to show count as free.
func (u *unfreed) allow(excess int64, refusing bool, now time.Time) int64 {
	switch {
	case !u.stopped:
		return max(excess-u.bytes, 0)
	case refusing && !u.isPaused(now):
		return min(excess, 1)
	}
	return 0
}

// isPaused reports whether not even a test is due.
func (u *unfreed) isPaused(now time.Time) bool { return u.stopped && now.Before(u.nextTest) }
