package backup

import (
	"context"
	"fmt"
	"path"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// verify reads the copied files. A corrupt log does not end the backup, which then has what a
// salvage can keep. State files come from the servers' memory, so only the copy can be at fault.
func (w *Writer) verify(ctx context.Context, m Manifest) error {
	for _, file := range m.Files {
		if path.Ext(file.Name) != ".json" {
			continue
		}
		data, err := vfs.ReadFile(filepath.Join(w.dir, file.localName()))
		if err == nil {
			_, err = statefile.Unseal(data)
		}
		if err != nil {
			return fmt.Errorf("verify the copy of %s: %w; check the disk, and back up again", file.localName(), err)
		}
	}
	for _, group := range m.Groups {
		findings, err := store.Verify(ctx, datadir.Broker(w.dir, group, protocol.MasterID))
		if err != nil {
			return fmt.Errorf("verify the copy of broker group %s: %w", group, err)
		}
		if len(findings) > 0 {
			w.corrupt = append(w.corrupt, fmt.Errorf("%w in the copy of broker group %s (finding 1 of %d): %s; inspect its master too. "+
				"The backup is kept, and pocketmq inspect --salvage %s makes its readable records usable",
				store.ErrDamaged, group, len(findings), findings[0].Text, w.dir))
		}
	}
	return nil
}
