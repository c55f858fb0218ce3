package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// Truncation removes the unconfirmed end of a log that its master lacks. It runs while the store is closed, and the
// next Open does the rest, as after a crash:
//
//  1. Remove the checkpoint if it covers truncated records. Otherwise lower its synced position.
//  2. Lower commitlog/synced.
//  3. Remove the files after the new end, last first.
//  4. Truncate the file that holds the new end.
//
// A crash between two steps leaves a valid log that is too long, and is truncated again.

// CutEnd truncates the log of a closed store after position last, and returns the number of
// records removed. The caller must know that none of them is needed. Java:
// AutoSwitchHAService.truncateInvalidMsg.
//
// Errors: [ErrInUse], [ErrForeign], [ErrNoRecord] below the start of the log, [ErrDamaged] for
// a log that is corrupt at or before last, and file system errors.
func CutEnd(cfg Config, last int64) (cut int64, err error) {
	cfg = cfg.withDefaults()
	disk, unlock, err := lockToChange(cfg)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	f, err := lookAt(cfg.Dir)
	if err != nil {
		return 0, err
	}
	r := &f.recovery
	switch {
	case r.Bad != nil && r.Corrupt() && r.Bad.Position <= last:
		return 0, fmt.Errorf("store: truncate %s after position %d: %s is corrupt at position %d: %s; salvage it first: %w",
			cfg.Dir, last, r.Path(&f.log, r.Bad), r.Bad.Position, r.Bad.Reason, ErrDamaged)
	case last < r.First-1:
		return 0, fmt.Errorf("store: truncate %s after position %d: the log begins at %d: %w", cfg.Dir, last, r.First, ErrNoRecord)
	}
	cut = max(0, r.End-last)
	c := cutter{dir: cfg.Dir, disk: disk, last: last}
	if err := c.run(f); err != nil {
		return 0, fmt.Errorf("store: truncate %s after position %d: %w", cfg.Dir, last, err)
	}
	return cut, nil
}

// checkpointSyncedAt is the byte offset of synced in a checkpoint, after magic, version and flags.
const checkpointSyncedAt = 12

// cutter truncates one log.
type cutter struct {
	dir  string
	disk vfs.FS
	last int64
}

func (c *cutter) run(f *dataDir) error {
	if err := c.checkpoint(f.checkpoint); err != nil {
		return err
	}
	var mark syncedMark
	if err := mark.load(f.log.Dir, c.disk); err != nil {
		return err
	}
	if err := mark.lower(c.last); err != nil {
		return err
	}
	files := f.recovery.Files
	for ; len(files) > 0 && files[len(files)-1].Base > c.last; files = files[:len(files)-1] {
		if err := errors.Join(c.disk.Remove(files[len(files)-1].Dir), c.disk.SyncDir(f.log.Dir)); err != nil {
			return err
		}
	}
	if len(files) == 0 {
		return nil
	}
	return c.file(&files[len(files)-1])
}

// checkpoint removes the checkpoint's references to truncated records.
func (c *cutter) checkpoint(cp *checkpoint) error {
	path := filepath.Join(c.dir, checkpointName)
	switch {
	case cp == nil || cp.position <= c.last && cp.synced <= c.last:
		return nil
	case cp.position > c.last:
		return errors.Join(c.disk.Remove(path), c.disk.SyncDir(c.dir))
	}
	b, err := vfs.ReadFile(path)
	if err != nil {
		return err
	}
	be := binary.BigEndian
	be.PutUint64(b[checkpointSyncedAt:], uint64(c.last))
	be.PutUint32(b[len(b)-4:], crc32.Checksum(b[:len(b)-4], castagnoli))
	if cp, ok := parseCheckpoint(b); !ok || cp.synced != c.last {
		return fmt.Errorf("%w: checkpoint", ErrDamaged)
	}
	return replaceFile(path, b, c.disk)
}

// file truncates the file that holds the last remaining position.
func (c *cutter) file(f *commitlog.FoundFile) error {
	data, err := vfs.ReadStart(f.Path, f.DiskSize)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	off := f.HeadSize
	for position := f.Base; position <= c.last; position++ {
		_, n, ok := commitlog.CutEntry(data[off:])
		if !ok {
			return nil // the file ends earlier
		}
		off += n
	}
	if int64(off) == f.DiskSize {
		return nil
	}
	return commitlog.TruncateFile(c.disk, f.Path, int64(off))
}
