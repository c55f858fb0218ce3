package replication

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
)

// PrepareBackup gives a master what only its slaves hold: tables that it has lost, and offsets
// that were committed to them. It fails while the master waits to restore its log.
func (r *Replica) PrepareBackup(ctx context.Context, slaves []*Replica) error {
	if err := r.LacksRecords(); err != nil {
		return err
	}
	errs := []error{r.RestoreTables(ctx, metadata.AllTables)}
	for _, s := range slaves {
		epoch := s.lastEpoch() // read first: offsets are clamped before the epoch grows
		errs = append(errs, r.meta.MergeOffsets(s.meta.Offsets.Own(), epoch))
	}
	return errors.Join(errs...)
}

// BackupFiles returns the state file, by name, for a copy of a master's log that ends at a
// position. It has no election state: the restored group starts as if failover were new, with
// broker 0 as its master.
func BackupFiles(end int64) map[string][]byte {
	data, _ := json.Marshal(savedState{Confirmed: end, DropsApplied: end}) // integers
	return map[string][]byte{stateName: statefile.Seal(data)}
}
