package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq/internal/disk/abspath"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/protocol"
)

// syncers is the number of files that are synced while the next one is copied.
const syncers = 8

// Writer fills the directory of a backup.
type Writer struct {
	dir  string
	disk vfs.FS
	dirs []string // created below dir

	corrupt []error // one for each broker group whose log is
}

// Write creates a backup in dir, which must be new, empty or an incomplete backup. The backup is
// durable and complete once fill has returned nil and so has Write. Until then, and after an
// error, dir holds the file datadir.Incomplete, and no cluster starts from it. The exception is a
// corrupt log: the backup is then complete, and the error matches store.ErrDamaged.
func Write(dir string, fill func(*Writer) error) (err error) {
	if dir == "" {
		return fmt.Errorf("%w: the directory for the backup is not named", protocol.ErrInvalidConfig)
	}
	w := &Writer{disk: vfs.Durable()}
	if w.dir, err = abspath.Resolve(dir); err != nil {
		return err
	}
	marker, err := w.claim()
	if err != nil {
		return err
	}
	if err = errors.Join(w.disk.SyncDir(w.dir), w.clear()); err == nil {
		err = fill(w)
	}
	if err == nil {
		err = w.syncDirs()
	}
	if err != nil {
		return errors.Join(err, w.clear(), vfs.Unlock(marker)) // the copy is of no use, and may fill the disk
	}
	if err := vfs.Unlock(marker); err != nil { // Windows removes no locked file
		return err
	}
	if err := w.disk.Unlink(marker.Name()); err != nil {
		return err
	}
	return cmp.Or(w.disk.SyncDir(w.dir), errors.Join(w.corrupt...))
}

// claim creates the directory and locks its marker.
func (w *Writer) claim() (*os.File, error) {
	if err := w.disk.MkdirAll(w.dir, 0o750); err != nil {
		return nil, err
	}
	names, err := w.content()
	if err != nil {
		return nil, err
	}
	if len(names) > 0 && datadir.CheckComplete(w.dir) == nil {
		return nil, fmt.Errorf("%w: the directory is not empty (it holds %q); choose a new or empty one", protocol.ErrInvalidConfig, names[0])
	}
	marker, err := vfs.Lock(filepath.Join(w.dir, datadir.Incomplete))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: another backup is writing to the directory; choose another one", protocol.ErrInvalidConfig)
	}
	return marker, err
}

// content returns the names in the directory, except the marker and that of a new disk.
func (w *Writer) content() (names []string, err error) {
	entries, err := os.ReadDir(w.dir)
	for _, e := range entries {
		if name := e.Name(); name != datadir.Incomplete && name != "lost+found" {
			names = append(names, name)
		}
	}
	return names, err
}

// clear removes what an incomplete backup has written, and refuses to remove anything else.
func (w *Writer) clear() error {
	names, err := w.content()
	if i := slices.IndexFunc(names, func(name string) bool { return !datadir.InBackups(name) }); i >= 0 {
		return fmt.Errorf("%w: the directory holds %q next to an incomplete backup; move it, or use another directory", protocol.ErrInvalidConfig, names[i])
	}
	for _, name := range names {
		err = errors.Join(err, w.disk.Remove(filepath.Join(w.dir, name)))
	}
	w.dirs, w.corrupt = nil, nil
	return err
}

// Restart discards what was copied so far.
func (w *Writer) Restart() error { return w.clear() }

// Copy writes and verifies the files of a Stream. progress, which may be nil, gets the bytes copied
// and their total after each chunk.
func (w *Writer) Copy(ctx context.Context, stream io.Reader, progress func(done, total int64)) (m Manifest, err error) {
	r := bufio.NewReader(stream)
	line, err := r.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &m)
	}
	if err != nil {
		return m, err
	}
	var syncs errgroup.Group
	syncs.SetLimit(syncers)
	defer func() { err = cmp.Or(err, syncs.Wait()) }()
	total, done := m.Size(), int64(0)
	chunk := make([]byte, max(0, min(total, ChunkSize)))
	for _, file := range m.Files {
		f, err := w.create(file)
		if err != nil {
			return m, err
		}
		for left := file.Size; left > 0 && err == nil; left -= ChunkSize {
			part := chunk[:min(left, ChunkSize)]
			if _, err = io.ReadFull(r, part); err == nil {
				_, err = f.Write(part)
			}
			done, err = done+int64(len(part)), cmp.Or(ctx.Err(), err)
			if err == nil && progress != nil {
				progress(done, total)
			}
		}
		if err != nil {
			_ = f.Close() // it is removed
			return m, err
		}
		syncs.Go(func() error { return errors.Join(w.disk.SyncFile(f), f.Close()) })
	}
	return m, w.verify(ctx, m)
}

func (w *Writer) create(file File) (*os.File, error) {
	name := file.localName()
	if !filepath.IsLocal(name) {
		return nil, fmt.Errorf("file %q would lie outside the directory", name)
	}
	path := filepath.Join(w.dir, name)
	if err := w.mkdir(filepath.Dir(path)); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
}

// mkdir creates a directory below w.dir with its parents. syncDirs makes them durable.
func (w *Writer) mkdir(dir string) error {
	if _, err := os.Stat(dir); err == nil || dir == w.dir {
		return nil
	}
	if err := w.mkdir(filepath.Dir(dir)); err != nil {
		return err
	}
	w.dirs = append(w.dirs, dir)
	return w.disk.Mkdir(dir)
}

func (w *Writer) syncDirs() error {
	var syncs errgroup.Group
	syncs.SetLimit(syncers)
	for _, dir := range append(w.dirs, w.dir) {
		syncs.Go(func() error { return w.disk.SyncDir(dir) })
	}
	return syncs.Wait()
}
