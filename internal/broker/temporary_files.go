package broker

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/store"
)

// removeTemporaryFiles frees the space of the replacements that a crash has interrupted. The
// directory must be locked, and the broker must not have begun to save its files.
func (b *Broker) removeTemporaryFiles() {
	for _, dir := range []string{b.cfg.Metadata.Dir, filepath.Join(b.cfg.Store.Dir, store.StateDir)} {
		entries, _ := os.ReadDir(dir) // a new broker has neither, and loading reports other errors
		for _, e := range entries {
			replaced, isTemporary := strings.CutSuffix(e.Name(), ".tmp")
			isShared := replaced == access.FileName // another server of the process may be saving it
			if !isTemporary || isShared || e.IsDir() {
				continue
			}
			path := filepath.Join(dir, e.Name())
			if err := b.disk.Remove(path); err != nil {
				b.env.Log.Warn("cannot remove a temporary file: it keeps its space until the next start", "file", path, "err", err)
			}
		}
	}
}
