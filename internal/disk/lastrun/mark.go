package lastrun

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

const markName = "inProcess.json"

// mark is the file in a broker's directory that says since when all its clients have lived in its process.
// It has no backup: without it, a start only waits longer.
type mark struct {
	path string
	log  *slog.Logger
}

type savedMark struct {
	Since int64 `json:"since"` // Unix milliseconds
}

// read returns 0 for a missing or corrupt file.
func (m mark) read() (since int64) {
	var saved savedMark
	data, err := statefile.Read(m.path)
	if err != nil || json.Unmarshal(data, &saved) != nil {
		return 0
	}
	return saved.Since
}

func (m mark) write(since int64) {
	data, _ := json.Marshal(savedMark{since}) // a number
	disk := vfs.Durable()
	err := disk.WriteFile(m.path, statefile.Seal(data), 0o640)
	if err == nil {
		err = disk.SyncDir(filepath.Dir(m.path))
	}
	if err != nil {
		m.log.Warn("not recorded that all clients are in this process: the next start waits for their invisible times", "err", err)
	}
}

func (m mark) remove() {
	_, err := os.Stat(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	disk := vfs.Durable()
	err = errors.Join(disk.Unlink(m.path), disk.SyncDir(filepath.Dir(m.path)))
	if err != nil {
		m.log.Warn("not recorded that clients may be in other processes: delete the file, or the next start redelivers their messages early",
			"file", m.path, "err", err)
	}
}
