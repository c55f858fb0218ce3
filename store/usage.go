package store

import (
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// Usage describes the resources of a store.
type Usage struct {
	LogBytes int64 // of the commit log's records
	// Estimates of the written bytes that are not yet synced, and not yet dispatched.
	UnsyncedBytes, UndispatchedBytes int64
	Oldest                           time.Time // store time of the first record; zero if there is none
	DiskBytes, FreeBytes             int64     // of the file system; 0 = unknown
	DirBytes                         int64     // of the directory, in whole blocks
	// RoomBytes is what ordinary appends may still add under the tighter of Config.MaxBytes and the
	// disk, as of the last measurement. It is -1 if the store watches neither.
	RoomBytes int64

	// The block cache serves random reads of older files. The counts are since Open.
	CacheBytes, CacheLimit, CacheHits, CacheMisses int64
}

// Usage returns a snapshot. It may block for the disk. FreeBytes is the last result of
// Config.FreeBytes while the store watches the disk.
func (s *Store) Usage() Usage {
	at, cache := s.Positions(), &s.log.Cache
	u := Usage{
		LogBytes: s.log.Size(), CacheBytes: cache.Size(), CacheLimit: max(cache.Budget, 0),
		CacheHits: cache.Hits.Load(), CacheMisses: cache.Misses.Load(),
	}
	if at.Written >= at.Min && len(s.log.Files()) > 0 {
		u.UnsyncedBytes, u.UndispatchedBytes = s.BytesBetween(at.Synced, at.Written), s.BytesBetween(at.Dispatched, at.Written)
		if stored, ok := s.LoggedAt(at.Min); ok {
			u.Oldest = stored
		}
	}
	disk, _ := vfs.DiskSpace(s.cfg.Dir) // zero if unknown
	u.FreeBytes, u.DiskBytes = disk.Free, disk.Total
	if free := s.guard.diskFree.Load(); free > 0 {
		u.FreeBytes = free
	}
	u.DirBytes, u.RoomBytes = s.guard.dirBytes(), s.guard.ledger.room()
	return u
}

// LimitsPins reports whether the state that Config.Pins gives in bytes must stop growing, because it
// would take the space that delivers the kept records. It reflects the last measurement.
func (s *Store) LimitsPins() bool {
	state := s.guard.ledger.state()
	return slices.ContainsFunc(state.Limits, func(l space.Limit) bool { return l.LimitsPins(state.Load) })
}

// Deficits reports whether the disk and Config.MaxBytes lack so much of the room for deliveries that the
// largest kept record may not fit. It reflects the last measurement.
func (s *Store) Deficits() (ofDisk, ofMaxBytes bool) {
	state := s.guard.ledger.state()
	for _, l := range state.Limits {
		lacksUnit := l.Missing(state.Load) > l.Unit()
		if l.OfDir {
			ofMaxBytes = lacksUnit
		} else {
			ofDisk = lacksUnit
		}
	}
	return ofDisk, ofMaxBytes
}

// freeBytes is the default of Config.FreeBytes.
func freeBytes(dir string) (int64, error) {
	disk, err := vfs.DiskSpace(dir)
	if err == nil && disk.Total == 0 { // as on ramfs
		return 0, fmt.Errorf("the file system of %s reports no size", dir)
	}
	return disk.Free, err
}
