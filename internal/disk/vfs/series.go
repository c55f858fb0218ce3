package vfs

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
)

// BlockSize is the size of a block of a numbered file, in bytes.
const BlockSize = 4096

// Stamp is a random value that distinguishes a file from an earlier one with the same name.
type Stamp [16]byte

// FileState describes a numbered file in a checkpoint.
type FileState struct {
	Number, Blocks uint32
	Stamp          Stamp
}

// NumberedFile is a file of a Series. The series' Mu guards Blocks, Dirty and File.
type NumberedFile struct {
	FileState
	Path   string
	File   *os.File // for writing; nil once the file is full and synced
	Dirty  bool     // written to since the last sync
	listed bool     // its directory entry is synced
}

// Series is a directory of consecutively numbered files that are derived from the log, such as
// consume-queue extents. Only the last file grows. The first block of each holds its stamp.
// Sync, Retire, RemoveRetired, Open, Reset and Close must not overlap.
type Series struct {
	Dir     string
	Magic   uint32
	FS      FS
	Handles *Handles // for reading

	// Mu guards the fields below, and the owner's state that must agree with them.
	Mu    sync.RWMutex
	Files []*NumberedFile
	// SyncErr is permanent: after a failed fsync the kernel may have dropped written pages.
	SyncErr error
	retired []*NumberedFile // no longer in use, but a checkpoint may list them
}

// NumberedName returns the name of the file with a number.
func NumberedName(number uint32) string { return fmt.Sprintf("%010d", number) }

// Describe returns the file that st describes, without opening it.
func (s *Series) Describe(st FileState) *NumberedFile {
	return &NumberedFile{FileState: st, Path: filepath.Join(s.Dir, NumberedName(st.Number)), listed: true}
}

// stampBlock returns a file's first block: magic 4, number 4, stamp 16 bytes, zeros.
func (s *Series) stampBlock(st FileState) []byte {
	b := make([]byte, BlockSize)
	binary.BigEndian.PutUint32(b, s.Magic)
	binary.BigEndian.PutUint32(b[4:], st.Number)
	copy(b[8:], st.Stamp[:])
	return b
}

// Create creates a file with a new stamp. The caller appends it to Files.
func (s *Series) Create(number uint32) (*NumberedFile, error) {
	if err := s.FS.Mkdir(s.Dir); err != nil {
		return nil, err
	}
	f := s.Describe(FileState{Number: number, Blocks: 1})
	f.Dirty, f.listed = true, false
	rand.Read(f.Stamp[:]) // never fails
	file, err := s.FS.Create(f.Path)
	if err != nil {
		return nil, err
	}
	if err := s.FS.WriteAt(file, s.stampBlock(f.FileState), 0); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	f.File = file
	return f, nil
}

// Sync makes all earlier writes durable, and closes the write handles of full files. After a
// failed fsync every call fails.
func (s *Series) Sync() error {
	s.Mu.Lock()
	err := s.SyncErr
	var dirty []*NumberedFile
	for _, f := range s.Files {
		if f.Dirty && err == nil {
			f.Dirty = false
			dirty = append(dirty, f)
		}
	}
	s.Mu.Unlock()
	for _, f := range dirty {
		if err = s.FS.SyncFile(f.File); err == nil && !f.listed {
			err = s.FS.SyncDir(s.Dir)
			f.listed = err == nil
		}
		if err != nil {
			break
		}
	}
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.SyncErr = err
	if err != nil {
		return err
	}
	return s.closeFullLocked()
}

func (s *Series) closeFullLocked() error {
	for _, f := range s.Files[:max(0, len(s.Files)-1)] {
		if f.File != nil && !f.Dirty {
			if err := closeFiles(f); err != nil {
				return err
			}
			s.FS.Untrack(f.Path)
		}
	}
	return nil
}

func closeFiles(files ...*NumberedFile) (err error) {
	for _, f := range files {
		if f.File != nil {
			err, f.File = errors.Join(err, f.File.Close()), nil
		}
	}
	return err
}

// Retire takes the files below a number out of use, except the last one, which is written to.
func (s *Series) Retire(below uint32) error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	n := 0
	for n < len(s.Files)-1 && s.Files[n].Number < below {
		n++
	}
	s.retired = append(s.retired, s.Files[:n]...)
	s.Files = slices.Clone(s.Files[n:])
	return closeFiles(s.retired...)
}

// RetiredBytes returns what RemoveRetired would free.
func (s *Series) RetiredBytes() (bytes int64) {
	s.Mu.RLock()
	defer s.Mu.RUnlock()
	for _, f := range s.retired {
		bytes += int64(f.Blocks) * BlockSize
	}
	return bytes
}

// RemoveRetired deletes the retired files. The next call retries those that it cannot delete.
func (s *Series) RemoveRetired() (err error) {
	s.Mu.Lock()
	retired := s.retired
	s.retired = nil
	s.Mu.Unlock()
	retired = slices.DeleteFunc(retired, func(f *NumberedFile) bool {
		failure := s.Handles.Remove(s.FS, f.Path, f.Path)
		err = errors.Join(err, failure)
		return failure == nil
	})
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.retired = append(retired, s.retired...)
	return err
}

// Stamped reports whether the file that st describes exists with that stamp.
func (s *Series) Stamped(st FileState) bool {
	head, err := ReadStart(s.Describe(st).Path, BlockSize)
	return err == nil && string(head) == string(s.stampBlock(st))
}

// Match reports whether states are consecutive, and each file has its stamp and at least its size.
func (s *Series) Match(states []FileState) bool {
	for i, st := range states {
		info, err := os.Stat(s.Describe(st).Path)
		incomplete := err != nil || st.Blocks < 1 || info.Size() < int64(st.Blocks)*BlockSize
		followsGap := i > 0 && st.Number != states[i-1].Number+1
		if incomplete || !s.Stamped(st) || followsGap {
			return false
		}
	}
	return true
}

// Open adopts the files of a checkpoint, truncates them to their sizes and removes all others.
// If they do not match or cannot be opened, it returns false and changes nothing.
func (s *Series) Open(states []FileState) (ok bool, err error) {
	if !s.Match(states) {
		return false, nil
	}
	var files []*NumberedFile
	for _, st := range states {
		f := s.Describe(st)
		if f.File, err = s.FS.Open(f.Path); err != nil {
			return false, closeFiles(files...) // the owner rebuilds the series
		}
		files = append(files, f)
	}
	for _, f := range files {
		if err := s.FS.Truncate(f.File, int64(f.Blocks)*BlockSize); err != nil {
			return false, errors.Join(err, closeFiles(files...))
		}
	}
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Files, s.retired = files, nil
	return true, errors.Join(s.removeOthersLocked(), s.closeFullLocked())
}

// Reset removes all files.
func (s *Series) Reset() error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	err := closeFiles(s.Files...)
	s.Files, s.retired = nil, nil
	return errors.Join(err, s.removeOthersLocked())
}

// removeOthersLocked removes the numbered files that are not in Files.
func (s *Series) removeOthersLocked() error {
	entries, err := os.ReadDir(s.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		n, invalid := strconv.ParseUint(entry.Name(), 10, 32)
		used := slices.ContainsFunc(s.Files, func(f *NumberedFile) bool { return f.Number == uint32(n) })
		if err == nil && invalid == nil && NumberedName(uint32(n)) == entry.Name() && !used {
			err = s.FS.Remove(filepath.Join(s.Dir, entry.Name()))
		}
	}
	return err
}

// Close closes the write handles.
func (s *Series) Close() error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return closeFiles(s.Files...)
}

// ReadStart returns the first size bytes of a file, or all of a shorter file.
func ReadStart(path string, size int64) ([]byte, error) {
	f, err := OpenRead(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only, so nothing can be lost
	data := make([]byte, size)
	n, err := io.ReadFull(f, data)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	return data[:n], err
}
