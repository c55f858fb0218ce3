package store

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/vfs"
)

// Disk does to a store, and to other files, what a bad disk does, for tests of what depends on it: it
// is slow, or full, or holds still as for a process that is stopped. The zero value
// does nothing. Put it into [Config].Disk; it may serve one store after the other.
// Safe for concurrent use. A nil *Disk is a good disk, too.
type Disk struct{ state vfs.Faults }

// Slow makes each write to the log, and each fsync of it, take that much longer.
// One write carries what many appends had to say, as always. 0 ends it, for what is
// under way, too.
func (d *Disk) Slow(perOperation time.Duration) { d.state.Slow(perOperation) }

// Full makes whatever needs space fail as a full disk does, and Config.FreeBytes
// count as 0. What is stored can be read and synced. With false there is space
// again; the store finds out as it always does.
func (d *Disk) Full(full bool) { d.state.Full(full) }

// Hold keeps a store from writing and syncing until Release. What waits for either
// waits, as long as it may: an append with SyncFlush for Config.FlushTimeout.
func (d *Disk) Hold() { d.state.Hold() }

// Release ends Hold and Abandon.
func (d *Disk) Release() { d.state.Release() }

// Abandon is for who is about to end the store: what waits to be written is, and
// no write or fsync is slow any more, so that nobody has to be waited for; but after
// Hold nothing is synced before Close does.
func (d *Disk) Abandon() { d.state.Abandon() }

// BeforeWrite is for files on the disk that are not the store's: it takes what a write
// takes longer, and says what one says, nil while the disk is not full. After Hold it
// waits for Release or Abandon.
func (d *Disk) BeforeWrite(path string) error { return d.faults().BeforeWrite(path) }

// BeforeSync is the same for a sync, which is never short of space.
func (d *Disk) BeforeSync() { d.faults().BeforeSync() }

// faults returns nil for a nil Disk.
func (d *Disk) faults() *vfs.Faults {
	if d == nil {
		return nil
	}
	return &d.state
}
