package store

import (
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// Close finishes the appends in flight, syncs all data, writes a checkpoint, and releases the
// files and the directory lock. The store is closed even if Close fails. Later calls wait for
// the first and return the same error, except as [ErrHookRunning] describes.
func (s *Store) Close() error {
	return s.end(func() error {
		s.stopParts(true)
		var errs []error
		s.checkpointer.markSynced()
		if s.checkpointer.wanted() {
			if err := s.checkpointer.write(s.health.fenced.Load() == nil); !errors.Is(err, errCheckpointEarly) {
				errs = append(errs, err) // else the last checkpoint stays valid
			}
		}
		if s.health.readOnly == nil {
			errs = append(errs, s.log.DropPrepared())
		}
		if s.health.fenced.Load() == nil {
			errs = append(errs, s.log.RemoveZeros())
		}
		return errors.Join(append(errs, s.closeFiles())...)
	})
}

// Kill stops the store as a process crash would. It starts no fsync or cleanup, and writes a
// checkpoint only to invalidate a corrupt consume queue. It releases the files and the directory
// lock. Appends in flight may or may not be stored. Data in the kernel's cache survives.
func (s *Store) Kill() error {
	return s.end(func() error {
		s.stopParts(false)
		return s.closeFiles() // this syncs, but a crash may keep the same data
	})
}

// PowerOff simulates a power failure for tests. It acts like Kill, then discards every byte and
// directory entry that no fsync has covered. That is the worst case: a real disk often keeps
// more. It does not touch the subdirectory "config", which belongs to the broker.
//
// For an ephemeral store it only returns an error.
func (s *Store) PowerOff() error {
	if s.cfg.Throwaway {
		return fmt.Errorf("store: cannot power off %s: an ephemeral store never syncs; open it without Config.Throwaway", s.cfg.Dir)
	}
	s.BeginPowerOff()
	return s.end(func() error {
		s.stopParts(false)
		closed := s.log.CloseFiles((*commitlog.File).CloseUnsynced)
		return errors.Join(closed, s.extents.Close(), s.index.Close(), s.log.Disk.Tracker.PowerOff(), s.log.RestoreZeros())
	})
}

// BeginPowerOff marks the instant of a power failure: no fsync of the log completes afterwards,
// including one that Config.Disk is delaying. [Store.PowerOff] must follow. Use it if the
// store's users must be stopped in between.
func (s *Store) BeginPowerOff() { s.log.PoweredOff.Store(true) }

// Discard stops an ephemeral store (Config.Throwaway) and removes its whole directory. For any
// other store it only returns an error.
func (s *Store) Discard() error {
	if !s.cfg.Throwaway {
		return fmt.Errorf("store: cannot discard %s: the store is not ephemeral; close it and remove the directory instead", s.cfg.Dir)
	}
	return s.end(func() error {
		s.stopParts(false)
		err := errors.Join(s.log.CloseFiles(s.log.Closer()), s.extents.Close(), s.index.Close(), s.lock.Unlock())
		s.lock = nil // Windows cannot remove a directory with an open file
		return errors.Join(err, vfs.Volatile().Remove(s.cfg.Dir))
	})
}

// end closes the store with how. Later calls wait for the first.
func (s *Store) end(how func() error) error {
	if s.health.closed.Swap(true) {
		<-s.closeDone
		return s.ended()
	}
	s.closeErr = how()
	s.closeErr = errors.Join(s.closeErr, s.lock.Unlock())
	close(s.closeDone)
	return s.ended()
}

// ended waits for Config.FreeBytes to return, and returns the result of closing.
func (s *Store) ended() error {
	if !s.guard.awaitProbe(hookTimeout) {
		return errors.Join(s.closeErr, fmt.Errorf("store: directory %s: %w", s.cfg.Dir, ErrHookRunning))
	}
	return s.closeErr
}

// stopParts refuses further appends and waits for those in flight. It then stops the janitor and
// the flusher, which syncs once more if sync is set.
func (s *Store) stopParts(sync bool) {
	s.appender.stop()
	s.janitor.stop()
	s.guard.reserve.Close()
	s.flusher.shutDown(sync)
	s.dispatcher.stop()
}

func (s *Store) closeFiles() error {
	err := s.log.CloseFiles(s.log.Closer())
	if s.health.fenced.Load() != nil {
		err = nil // the failure is already reported
	}
	return errors.Join(err, s.extents.Close(), s.index.Close())
}
