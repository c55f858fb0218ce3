package metadata

import (
	"encoding/json"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/statefile"
)

// The state files of a backup, by name. Call ProgressFiles, take the snapshot of the log, and call
// ConfigFiles, all within BetweenDeletions.

// ProgressFiles returns the consumer offsets and the delay progress, which must not lead the log.
func (m *Metadata) ProgressFiles() map[string][]byte {
	return map[string][]byte{
		filepath.Base(m.cfg.file(OffsetTable)): statefile.Seal(m.Offsets.Encode()),
		delaysName:                             statefile.Seal(m.Delays.Encode()),
	}
}

// ConfigFiles returns the tables that must not lag a log that ends at a position of an epoch.
// Consumers that outlive a restore may have read beyond that end, so the copy has lost its tail.
func (m *Metadata) ConfigFiles(end, epoch int64) map[string][]byte {
	tail, _ := json.Marshal(m.nextLostTail(end+1, epoch).snapshot()) // strings and integers
	return map[string][]byte{
		filepath.Base(m.cfg.file(TopicTable)): statefile.Seal(m.Topics.Encode()),
		filepath.Base(m.cfg.file(GroupTable)): statefile.Seal(m.Groups.Encode()),
		filepath.Base(m.lostTailFile.Path()):  statefile.Seal(tail),
	}
}
