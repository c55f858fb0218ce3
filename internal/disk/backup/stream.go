package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"path"
	"path/filepath"
	"slices"

	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// ChunkSize is the number of bytes that are read, sent and written at a time.
const ChunkSize = 1 << 20

// Manifest lists the content of a Stream.
type Manifest struct {
	Groups []string `json:"groups"` // broker groups
	Files  []File   `json:"files"`
}

// File is one file of a Stream.
type File struct {
	Group string `json:"group,omitempty"` // the broker group whose directory has the file; "" = the cluster's
	Name  string `json:"name"`            // slash-separated
	Size  int64  `json:"size"`
}

// localName returns the file's path in the directory of a backup.
func (f File) localName() string {
	if f.Group == "" {
		return filepath.FromSlash(f.Name)
	}
	return filepath.Join(datadir.Broker("", f.Group, protocol.MasterID), filepath.FromSlash(f.Name))
}

// Size returns the number of bytes of all files.
func (m *Manifest) Size() (n int64) {
	for _, f := range m.Files {
		n += f.Size
	}
	return n
}

// Stream is a backup that is being read. Add all files before the first Read. It is not safe for
// concurrent use.
type Stream struct {
	manifest  Manifest
	contents  []io.Reader
	snapshots []*store.Snapshot
	all       io.Reader
}

// AddFiles adds files, by name, to a subdirectory of a broker group's directory or the cluster's.
func (s *Stream) AddFiles(group, dir string, files map[string][]byte) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		s.manifest.Files = append(s.manifest.Files, File{group, path.Join(dir, name), int64(len(files[name]))})
		s.contents = append(s.contents, bytes.NewReader(files[name]))
	}
}

// AddStore adds the store of a broker group, after its other files. Close closes the snapshot.
func (s *Stream) AddStore(group string, snapshot *store.Snapshot) {
	for name, size := range snapshot.Files() {
		s.manifest.Files = append(s.manifest.Files, File{group, name, size})
	}
	s.manifest.Groups = append(s.manifest.Groups, group)
	s.contents, s.snapshots = append(s.contents, snapshot), append(s.snapshots, snapshot)
}

func (s *Stream) Read(b []byte) (int, error) {
	if s.all == nil {
		line, _ := json.Marshal(s.manifest) // strings and integers
		s.all = io.MultiReader(slices.Insert(s.contents, 0, io.Reader(bytes.NewReader(append(line, '\n'))))...)
	}
	n, err := s.all.Read(b)
	if n > 0 && errors.Is(err, store.ErrDamaged) {
		return n, nil // the Writer finds the zeros
	}
	return n, err
}

// Close lets retention delete the log files that were not read.
func (s *Stream) Close() {
	for _, snapshot := range s.snapshots {
		_ = snapshot.Close() // never fails
	}
}
