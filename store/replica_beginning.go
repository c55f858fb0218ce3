package store

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// Beginning describes the start of a log whose older files have been deleted. It has the state
// that the remaining records lack, so that another store can replicate the log from there.
type Beginning struct {
	Position int64 // of the first record
	Bytes    int64 // size of the log before it
	Epoch    int64 // of the preceding record
	Queues   []QueueStart
}

// QueueStart is the offset at which a queue continues after a [Beginning].
type QueueStart struct {
	Topic string
	ID    int
	Next  int64 // offset of the first record that the log holds, or will hold
}

// Beginning returns the current start of the log.
func (s *Store) Beginning() Beginning { return s.retention.beginning() }

func (rt *retention) beginning() Beginning {
	rt.mu.Lock() // nothing is deleted meanwhile
	defer rt.mu.Unlock()
	first := rt.log.Origin
	if files := rt.log.Files(); len(files) > 0 {
		first = files[0].Header
	}
	b := Beginning{Position: first.Base, Bytes: first.Bytes, Epoch: first.Epoch}
	if first.Base == 1 {
		return b
	}
	for _, q := range rt.queues.All() {
		if !q.IsVacant() {
			b.Queues = append(b.Queues, QueueStart{Topic: q.Key.Topic, ID: q.Key.ID, Next: q.Bounds().Min})
		}
	}
	return b
}

// BeginningOfLastFile returns a Beginning at the current last file, or earlier if compacted
// queues need that. It may read from disk. Errors: those of [Store.Append] and [Store.ReadLog].
// Java: the start of a slave with isSyncFromLastFile.
func (s *Store) BeginningOfLastFile(ctx context.Context) (Beginning, error) {
	var next map[consumequeue.Key]int64 // of all queues, at position end
	var end int64
	note := func() error {
		next, end = s.appender.nextLocked()
		return nil
	}
	dispatched := s.dispatcher.dispatched.Load() // the pin does not cover later records
	pin, err := s.CompactionPin()
	if err != nil {
		return Beginning{}, err
	}
	var b Beginning
	err = s.appender.exclusive(ctx, note, func() error {
		files := s.log.Files()
		last := files[len(files)-1]
		b = Beginning{Position: last.Base, Bytes: last.Header.Bytes, Epoch: last.Header.Epoch}
		return nil
	})
	if err != nil || b.Position == 1 {
		return b, err
	}
	if pin > 0 && pin < b.Position || dispatched < b.Position-1 {
		return s.Beginning(), nil
	}
	// Go back to the start of the file: a queue with records in it starts at the first of them.
	seen := make(map[consumequeue.Key]bool)
	for at := b.Position; at < end; {
		batch, err := s.ReadLog(at, confirmBytes)
		if err != nil {
			return Beginning{}, err
		}
		for i, rec := range batch.Records {
			r, err := slotOf(s.log.Dir, at+int64(i), rec)
			if err != nil {
				return Beginning{}, err
			}
			if r.kind != slotDrop && !r.silent && !seen[r.key] {
				seen[r.key], next[r.key] = true, r.offset
			}
			for _, at := range r.light {
				if !seen[at.key] {
					seen[at.key], next[at.key] = true, at.offset
				}
			}
		}
		at = batch.Last() + 1
	}
	for key, n := range next {
		b.Queues = append(b.Queues, QueueStart{Topic: key.Topic, ID: key.ID, Next: n})
	}
	return b, nil
}

// Clear removes the log and all derived data from the directory of a closed store, so that a
// new log can begin there. Other files stay. A crash leaves the whole log or none of it.
// Errors: [ErrInUse], [ErrForeign] and file system errors.
func Clear(cfg Config) error {
	cfg = cfg.withDefaults()
	disk, unlock, err := lockToChange(cfg)
	if err != nil {
		return err
	}
	return errors.Join(clearDir(cfg.Dir, disk), unlock())
}

func clearDir(dir string, disk vfs.FS) error {
	log := filepath.Join(dir, commitLogName)
	gone := log + tempSuffix
	// Remove the evidence of a longer log first, then the whole log in one step.
	checkpointPath, statePath := filepath.Join(dir, checkpointName), filepath.Join(dir, StateDir)
	if err := errors.Join(disk.Remove(gone), disk.Remove(checkpointPath), disk.Remove(statePath), disk.SyncDir(dir)); err != nil {
		return err
	}
	if err := disk.Rename(log, gone); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := disk.SyncDir(dir); err != nil {
		return err
	}
	return errors.Join(disk.Remove(gone), disk.Remove(filepath.Join(dir, queuesName)), disk.Remove(filepath.Join(dir, indexName)))
}

// lockToChange locks a directory that belongs to the broker of cfg.
func lockToChange(cfg Config) (vfs.FS, func() error, error) {
	if err := cfg.validate(); err != nil {
		return vfs.FS{}, nil, err
	}
	disk := vfs.Durable()
	if cfg.Throwaway {
		disk = vfs.Volatile()
	}
	lock, owner, err := claimDir(cfg, disk)
	if err != nil {
		return vfs.FS{}, nil, err
	}
	disk.Owner = owner
	return disk, lock.Unlock, nil
}
