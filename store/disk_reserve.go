package store

import (
	"os"
	"path/filepath"
)

// Freeing a disk takes space: for commitlog/first, and for the owner's records and files that give
// messages up. The file "reserve" holds that space back. The part for commitlog/first is lent to
// nothing else, so a deletion needs no free byte.

const (
	reserveName = "reserve"
	// reserveWork is the part for Store.WithReserve, in addition to the size of the owner's files.
	reserveWork = 128 << 10
	// reserveSlack covers the rounding of commitlog/first to blocks, and queues that are added later.
	reserveSlack = 16 << 10
)

// WithReserve runs f, which must lead to the deletion of records. If the disk has almost no free
// byte, f can use space that the store has held back: 128 KiB and the size of the directory "config".
// That suffices to replace the owner's files and for small appends with AppendOptions.Frees, which
// also repair a store that a full disk has fenced. It returns the error of f. Calls may overlap.
func (s *Store) WithReserve(f func() error) error {
	free, simulated := s.log.faults.Free()
	var err error
	if !simulated {
		free, err = freeBytes(s.cfg.Dir)
	}
	if known := s.guard.free.Load(); known > 0 && (err != nil || known < free) {
		free, err = known, nil
	}
	if err == nil && free < reserveWork+s.configBytes.Load() {
		defer s.reserve.Lend(s.markBytes())()
	}
	return f()
}

// markBytes returns an upper bound of the space that the next commitlog/first takes.
func (s *Store) markBytes() int64 {
	bytes := int64(reserveSlack)
	for _, q := range s.queues.all() {
		bytes += int64(4 + len(q.key.Topic) + 8 + 8)
	}
	return bytes
}

// keepReserve refills the reserve, and adjusts its size when the log has another file or measure
// is set. After Open it is a job of the janitor.
func (s *Store) keepReserve(measure bool) {
	if s.damage != nil {
		return
	}
	var size int64
	if files := *s.log.files.Load(); !s.cfg.Throwaway && (measure || files[len(files)-1].base != s.janitor.reservedAt) {
		s.janitor.reservedAt = files[len(files)-1].base
		entries, _ := os.ReadDir(filepath.Join(s.cfg.Dir, configName)) // the owner may have none
		for _, e := range entries {
			if info, err := e.Info(); err == nil {
				size += info.Size()
			}
		}
		s.configBytes.Store(size)
		size = (size + reserveWork + s.markBytes() + reserveSlack - 1) / reserveSlack * reserveSlack
	}
	s.reserve.Resize(size)
}

// usableBytes returns the free space at the last look and the lent reserve, or 0 if it is unknown.
func (s *Store) usableBytes() int64 {
	if free := s.guard.free.Load(); free > 0 {
		return free + s.reserve.Lent()
	}
	return 0
}

// repairInReserve repairs a store that lacked space, if the reserve is lent. It reports success.
func (s *Store) repairInReserve(cancel <-chan struct{}) bool {
	if err := s.fenced.Load(); err == nil || !lacksSpace(*err) || s.reserve.Lent() == 0 {
		return false
	}
	r := s.requestRepair()
	select {
	case <-r.done:
		return r.err == nil
	case <-cancel:
		return false
	}
}

// fitsLocked reports whether only the guard refuses a write that frees space, and the write fits.
func (s *Store) fitsLocked(bytes int64) bool {
	_, guarded := s.mu.refuse.(*DiskFullError)
	return guarded && !s.mu.noEpoch && s.usableBytes() >= min(4*bytes, s.cfg.MinFreeBytes/2)
}
