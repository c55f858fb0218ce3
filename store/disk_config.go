package store

import (
	"os"
	"path/filepath"
	"strings"
)

// The owner's files, such as those of topics and groups, share the disk with the log.

// configState describes the owner's files. Two states differ if a file was written in between.
type configState struct {
	bytes     int64 // without temporary
	temporary int64 // bytes of the files that are about to replace others
	modified  int64 // the latest change, in Unix nanoseconds
}

func (g *diskGuard) readConfigState() (c configState) {
	entries, _ := os.ReadDir(filepath.Join(g.cfg.Dir, configName)) // the owner may have none
	for _, e := range entries {
		info, err := e.Info()
		if err != nil { // it was renamed meanwhile
			continue
		}
		c.modified = max(c.modified, info.ModTime().UnixNano())
		if strings.HasSuffix(e.Name(), ".tmp") {
			c.temporary += info.Size()
		} else {
			c.bytes += info.Size()
		}
	}
	return c
}

// AdmitMetadata returns nil.
//
// Deprecated: The store no longer limits the growth of the owner's files. Remove the call.
func (s *Store) AdmitMetadata(bytes int64) error { return nil }
