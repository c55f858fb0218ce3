package statefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// ErrDamaged reports that both the file and its backup are corrupt or missing.
var ErrDamaged = errors.New("corrupt state file")

// The trailer is a line of its own, so that the content before it may be
// opened in any editor. Its length is fixed: it is found from the end.
const (
	trailerFormat = "\n#crc32c %08x\n"
	trailerSize   = len("\n#crc32c 00000000\n")
)

// fileMode is the permission of all files.
const fileMode = 0o644

// mainState is what is known of the main file's content.
type mainState int

const (
	mainUnknown mainState = iota // neither loaded nor saved yet
	mainGood                     // may become the backup
	mainBad                      // missing or corrupt: must not replace a backup
)

// File is a state file with its backup. Safe for concurrent use; one File per path and process.
type File struct {
	path   string
	nosync bool

	turn    slowlock.Mutex // serializes saves and loads, and guards the rest
	disk    vfs.FS
	main    mainState
	damaged error // why the last Load used the backup
}

// Options says where and how a table is saved.
type Options struct {
	File   string       // "" = memory only
	NoSync bool         // survive a process crash but not a power loss
	Disk   *vfs.FS      // nil = the operating system
	Logger *slog.Logger // nil = silent
}

// Open is New on o.Disk.
func (o Options) Open() *File {
	f := New(o.File, o.NoSync)
	f.On(o.Disk)
	return f
}

// New returns a state file without touching the disk. With nosync, saves survive a process
// crash but not a power loss.
func New(path string, nosync bool) *File {
	f := &File{path: path, nosync: nosync, turn: slowlock.New()}
	f.On(nil)
	return f
}

// On makes later saves go through disk, which may inject faults and track what is unsynced.
// nil means the operating system. On waits for a save in progress.
func (f *File) On(disk *vfs.FS) {
	f.turn.Lock()
	defer f.turn.Unlock()
	f.disk = vfs.Durable()
	if disk != nil {
		f.disk = *disk
	}
	if f.nosync {
		f.disk = f.disk.WithoutSync()
	}
}

// Path returns the path of the main file.
func (f *File) Path() string { return f.path }

func (f *File) backup() string { return f.path + ".bak" }

// Save replaces the content by data and keeps the former content as the backup. After it has
// returned nil, Load returns data, also after a crash and, unless nosync, a power loss. After an
// error Load returns either the former content or data. Save creates a missing directory, blocks
// on file I/O and does not retain data.
func (f *File) Save(data []byte) error {
	f.turn.Lock()
	defer f.turn.Unlock()
	return f.run(f.stepsLocked(data))
}

func (f *File) run(steps []step) error {
	for _, s := range steps {
		if err := s.do(); err != nil {
			return fmt.Errorf("state file %s: %s: %w", f.path, s.what, err)
		}
	}
	return nil
}

// step is one part of a save. A crash during or after any step leaves files that load.
type step struct {
	what string
	do   func() error
}

// stepsLocked returns the steps that save data. The main file exists throughout.
func (f *File) stepsLocked(data []byte) []step {
	if f.main == mainUnknown {
		_, err := Read(f.path)
		f.noteMain(err)
	} else if _, err := os.Stat(f.path); errors.Is(err, fs.ErrNotExist) {
		f.main = mainBad // removed by another process
	}
	tmp, backupTmp := f.path+".tmp", f.backup()+".tmp"
	steps := []step{{"write the new version", func() error { return f.write(tmp, data) }}}
	// A corrupt main file must not replace a good backup.
	if f.main == mainGood {
		steps = append(steps,
			step{"link the former version", func() error { return f.link(backupTmp) }},
			step{"keep the former version as " + f.backup(), func() error { return f.disk.Replace(backupTmp, f.backup()) }})
	}
	return append(steps,
		step{"put the new version in place", func() error {
			err := f.disk.Replace(tmp, f.path)
			if err == nil {
				f.main = mainGood
			}
			return err
		}},
		step{"sync its directory", f.syncDir})
}

// link gives the main file's content a second name.
func (f *File) link(name string) error {
	if f.disk.Link(f.path, name) == nil {
		return nil
	}
	// Some file systems have no hard links.
	data, err := Read(f.path)
	if err != nil {
		return err
	}
	return f.write(name, data)
}

// write creates and syncs a file of data and its trailer.
func (f *File) write(path string, data []byte) error {
	err := f.disk.WriteFile(path, Seal(data), fileMode)
	if vfs.IsDiskFull(err) {
		_ = f.disk.Unlink(path) // a part of it would keep the disk full
	}
	return err
}

// Seal returns the content of a state file from which Load returns data.
func Seal(data []byte) []byte {
	buf := append(make([]byte, 0, len(data)+trailerSize), data...)
	return fmt.Appendf(buf, trailerFormat, checksum(data))
}

func (f *File) syncDir() error { return f.disk.SyncDir(filepath.Dir(f.path)) }

// Load returns the content of the last save, which the caller owns. If the main file is corrupt
// or missing it returns the backup, which is the previous version, and Damaged gives the reason.
// found is false, with a nil error, if nothing was ever saved.
//
// Errors: ErrDamaged, which names both files, or an error of the file system.
func (f *File) Load() (data []byte, found bool, err error) {
	f.turn.Lock()
	defer f.turn.Unlock()
	f.damaged = nil
	data, mainErr := Read(f.path)
	f.noteMain(mainErr)
	if mainErr == nil {
		return data, true, nil
	}
	if !unusable(mainErr) {
		return nil, false, fmt.Errorf("state file %s: read: %w", f.path, mainErr)
	}
	data, backupErr := Read(f.backup())
	switch {
	case backupErr == nil:
		f.damaged = fmt.Errorf("state file %s: %w; its backup was used: %s", f.path, mainErr, f.backup())
		return data, true, nil
	case !unusable(backupErr):
		return nil, false, fmt.Errorf("state file %s: %w; read its backup: %w", f.path, mainErr, backupErr)
	case errors.Is(mainErr, fs.ErrNotExist) && errors.Is(backupErr, fs.ErrNotExist):
		return nil, false, nil
	}
	return nil, false, fmt.Errorf("%w: %s: %s; its backup %s: %s; put a good copy in place of the first, or move both away to start without this state",
		ErrDamaged, f.path, reason(mainErr), f.backup(), reason(backupErr))
}

// LoadJSON is Load into v, which it leaves alone if nothing was ever saved. remedy ends the error for invalid content.
func LoadJSON[T any](f *File, v *T, remedy string) error {
	data, found, err := f.Load()
	if err != nil || !found {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("%s: %w; %s", f.path, err, remedy)
	}
	return nil
}

// Damaged returns the reason why the last Load used the backup, or nil if it did not.
func (f *File) Damaged() error {
	f.turn.Lock()
	defer f.turn.Unlock()
	return f.damaged
}

// noteMain records the result of reading the main file.
func (f *File) noteMain(err error) {
	f.main = mainBad
	if err == nil {
		f.main = mainGood
	}
}

// corruption is the reason why a file's content is invalid.
type corruption string

func (d corruption) Error() string { return string(d) }

// unusable reports whether err means that the file is corrupt or missing, rather than unreadable.
func unusable(err error) bool {
	var d corruption
	return errors.As(err, &d) || errors.Is(err, fs.ErrNotExist)
}

func reason(err error) string {
	if errors.Is(err, fs.ErrNotExist) {
		return "missing"
	}
	return err.Error()
}

// Read returns the content of a sealed file without its trailer.
func Read(path string) ([]byte, error) {
	raw, err := vfs.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Unseal(raw)
}

// Unseal verifies and removes the trailer.
func Unseal(raw []byte) ([]byte, error) {
	if len(raw) == 0 {
		return nil, corruption("the file is empty")
	}
	if len(raw) < trailerSize {
		return nil, corruption(fmt.Sprintf("no checksum line at the end of its %d bytes", len(raw)))
	}
	data, trailer := raw[:len(raw)-trailerSize], raw[len(raw)-trailerSize:]
	want := fmt.Sprintf(trailerFormat, checksum(data))
	switch {
	case string(trailer) == want:
		return data, nil
	case string(trailer[:len("\n#crc32c ")]) == want[:len("\n#crc32c ")]:
		return nil, corruption("the checksum line at its end does not match the content")
	}
	return nil, corruption(fmt.Sprintf("no checksum line at the end of its %d bytes", len(raw)))
}

// checksum returns the CRC-32C of data.
func checksum(data []byte) uint32 {
	return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
}
