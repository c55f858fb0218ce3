package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// Versions in the FORMAT file. A change that an older build cannot read adds one.
const (
	baseFormat      = 1 // of a new directory without Config.StateChanged
	stateFormat     = 2 // from its first state record on
	carryFormat     = 3 // from its first record of Store.Carry on
	recordFormat    = 4 // from its first pause on
	statelessFormat = 5 // by Store.RequireFormat; from here on it has identity.Stateless
	movedFormat     = 6 // of a new directory with Config.StateChanged, from its first shared copy on, or by Store.RequireFormat
	currentFormat   = movedFormat
)

// Names inside the data directory.
const (
	formatName     = "FORMAT"
	lockName       = vfs.LockName
	configName     = "config" // belongs to the broker
	commitLogName  = "commitlog"
	queuesName     = "consumequeue"
	indexName      = "index"
	checkpointName = "checkpoint"
	tempSuffix     = ".tmp"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// formatFile keeps the version in the FORMAT file, which only rises.
type formatFile struct {
	base

	version   atomic.Int64
	stateless atomic.Bool   // see identity
	saving    chan struct{} // one slot, held while the file is replaced
}

// raise precedes the write of a record that needs a format. An older build would misread or
// ignore the record, so it must refuse the directory.
func (f *formatFile) raise(format int) error {
	if err := f.save(format, format >= stateFormat); err != nil {
		return f.health.fence(err)
	}
	return nil
}

// RequireFormat raises the directory's storage format to at least format, so that builds which do
// not know it refuse the directory. The owner calls it before it saves state that they would mishandle.
//
// Errors: ErrNewerFormat for a format that this build does not know, ErrClosed, or that of the write.
func (s *Store) RequireFormat(format int) error {
	switch {
	case int64(format) <= s.format.version.Load():
		return nil
	case format > currentFormat:
		return fmt.Errorf("store: format %d is required, this build writes %d: %w", format, currentFormat, ErrNewerFormat)
	case s.health.closed.Load():
		return ErrClosed
	}
	return s.format.save(format, false)
}

// save raises the format. state means that the log may get a state record.
func (f *formatFile) save(format int, state bool) error {
	saved := func() bool { return int64(format) <= f.version.Load() && !(state && f.stateless.Load()) }
	if saved() {
		return nil
	}
	f.saving <- struct{}{}
	defer func() { <-f.saving }()
	if saved() {
		return nil
	}
	id := f.cfg.identity(max(format, int(f.version.Load())))
	id.Stateless = id.Format >= statelessFormat && !state && !f.hasState()
	if err := id.save(f.cfg.Dir, f.log.Disk); err != nil {
		return err
	}
	f.stateless.Store(id.Stateless)
	f.version.Store(int64(id.Format))
	return nil
}

func (f *formatFile) hasState() bool { return f.version.Load() >= stateFormat && !f.stateless.Load() }

// identity is the content of the FORMAT file.
type identity struct {
	Format  int    `json:"format"`
	Cluster string `json:"cluster"`
	Broker  string `json:"broker"`
	ID      int64  `json:"id"`
	// Stateless means that the log has never held a state record, as in format 1, so it needs no replay.
	Stateless bool `json:"stateless,omitempty"`
	// CRC is the checksum of the line without it, in hexadecimal. Directories from before it was added have none.
	CRC string `json:"crc32c,omitempty"`
}

// sealed returns i with its checksum.
func (i identity) sealed() identity {
	i.CRC = ""
	text, _ := json.Marshal(i) // strings and integers
	i.CRC = fmt.Sprintf("%08x", crc32.Checksum(text, castagnoli))
	return i
}

func (c Config) identity(format int) identity {
	return identity{Format: format, Cluster: c.Cluster, Broker: c.Broker, ID: c.ID}
}

func (i identity) save(dir string, sync vfs.FS) error {
	text, _ := json.Marshal(i.sealed()) // strings and integers
	if err := replaceFile(filepath.Join(dir, formatName), append(text, '\n'), sync); err != nil {
		return fmt.Errorf("store: write %s: %w", formatName, err)
	}
	return nil
}

func (i identity) String() string {
	return fmt.Sprintf("broker %q with id %d of cluster %q", i.Broker, i.ID, i.Cluster)
}

// claimDir creates or verifies the data directory of cfg and locks it. It changes nothing in a directory that it
// refuses. The lock is nil with Config.Claim, and the owner in an ephemeral store.
func claimDir(cfg Config, disk vfs.FS) (lock *vfs.DirLock, owner *vfs.Owner, err error) {
	claim := cfg.Claim
	if claim == nil {
		lock, err = disk.LockDir(cfg.Dir, lockName)
		if err != nil {
			return nil, nil, err
		}
		claim = lock.Claim
	}
	if !cfg.Throwaway {
		owner = vfs.NewOwner(claim)
	}
	err = cfg.identify(disk)
	if err == nil {
		err = owner.Check()
	}
	if err != nil {
		return nil, nil, errors.Join(err, lock.Undo())
	}
	return lock, owner, nil
}

// misplaced returns the first file that has the name of a subdirectory, and the remedy.
func misplaced(dir string) (path, remedy string, err error) {
	for _, name := range []string{commitLogName, queuesName, indexName} {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return "", "", fmt.Errorf("store: %w", err)
		case info.IsDir():
		case name == commitLogName:
			return path, "restore that directory from a copy", nil
		default:
			return path, "move it away: the next start rebuilds the directory from the commit log", nil
		}
	}
	return "", "", nil
}

// checkSubdirs refuses a data directory that has a file in place of a subdirectory.
func checkSubdirs(dir string) error {
	path, remedy, err := misplaced(dir)
	if path != "" {
		err = fmt.Errorf("store: %s is a file, but must be a directory; %s: %w", path, remedy, ErrNotAStore)
	}
	return err
}

// identify compares the directory's identity with the configured one, or writes it in a new directory.
func (c Config) identify(sync vfs.FS) error {
	mine := c.identity(baseFormat)
	if c.StateChanged != nil { // its owner would raise the format next, which costs two syncs
		mine.Format, mine.Stateless = movedFormat, true
	}
	theirs, err := readIdentity(c.Dir)
	if err != nil {
		return err
	}
	if theirs == nil {
		if err := mine.save(c.Dir, sync); err != nil {
			return err
		}
		// Sync the directory's entry in its parent.
		if err := sync.SyncDir(filepath.Dir(filepath.Clean(c.Dir))); err != nil {
			return fmt.Errorf("store: sync parent of %s: %w", c.Dir, err)
		}
		return nil
	}
	theirs.Format = mine.Format
	theirs.Stateless = mine.Stateless
	theirs.CRC = ""
	if *theirs != mine {
		return fmt.Errorf("store: directory %s belongs to %v, not to %v; give each broker its own directory: %w", c.Dir, *theirs, mine, ErrForeign)
	}
	return nil
}

// readIdentity reads the FORMAT file. It returns nil for a new directory, which holds at most the broker's files and
// those of an interrupted start.
func readIdentity(dir string) (*identity, error) {
	text, err := vfs.ReadFile(filepath.Join(dir, formatName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, checkNew(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("store: read %s: %w", formatName, err)
	}
	var id identity
	if err := json.Unmarshal(text, &id); err != nil || id.Format < 1 {
		return nil, fmt.Errorf("store: directory %s has an invalid %s file; choose an empty directory or restore that file: %w", dir, formatName, ErrNotAStore)
	}
	whole := id.CRC == "" || id == id.sealed()
	switch { // the version comes first: a newer format may have another checksum
	case id.Format > currentFormat && whole:
		return nil, fmt.Errorf("store: directory %s has format %d, this build reads %d; upgrade pocketmq: %w", dir, id.Format, currentFormat, ErrNewerFormat)
	case id.Format > currentFormat:
		return nil, fmt.Errorf("store: directory %s has format %d, this build reads %d; "+
			"upgrade pocketmq, or restore file %s from a copy if no newer build has written it: %w",
			dir, id.Format, currentFormat, formatName, ErrNewerFormat)
	case !whole:
		return nil, fmt.Errorf("store: file %s in directory %s is corrupt: it fails its checksum; restore it from a copy: %w", formatName, dir, ErrNotAStore)
	}
	return &id, nil
}

func checkNew(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("store: read directory %s: %w", dir, err)
	}
	for _, e := range entries {
		switch e.Name() {
		case lockName, configName, reserveName, formatName + tempSuffix, "lost+found": // a new file system has the last one
		default:
			return fmt.Errorf("store: directory %s is not empty and has no %s file (it holds %q); choose an empty directory: %w",
				dir, formatName, e.Name(), ErrNotAStore)
		}
	}
	return nil
}

// replaceFile writes a file atomically, through a temporary name.
func replaceFile(path string, data []byte, sync vfs.FS) error {
	temp := path + tempSuffix
	f, err := sync.Create(temp)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = sync.SyncFile(f)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := sync.Rename(temp, path); err != nil {
		return err
	}
	return sync.SyncDir(filepath.Dir(path))
}
