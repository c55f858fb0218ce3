package store

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

// Disk injects faults for tests through [Config].Disk: a slow, full or stalled disk. It can
// serve successive stores, and other files too. The zero value and a nil *Disk inject nothing.
// It is safe for concurrent use.
type Disk struct{ state vfs.Faults }

// Slow adds a delay to each write and fsync of the log. One write still serves many appends. 0
// removes the delay, also from operations in progress.
func (d *Disk) Slow(perOperation time.Duration) { d.state.Slow(perOperation) }

// Full(true) makes every operation that needs space fail as on a full disk, and makes
// Config.FreeBytes count as 0. Reads and fsyncs still work. The log files that retention deletes
// meanwhile become free space, which appends use up again. After Full(false), the store
// detects the free space as it would on a real disk.
func (d *Disk) Full(full bool) { d.state.Full(full) }

// Hold blocks a store's writes and fsyncs until Release, as if its process were stopped.
// Timeouts such as Config.FlushTimeout still apply.
func (d *Disk) Hold() { d.state.Hold() }

// Release ends Hold and Abandon.
func (d *Disk) Release() { d.state.Release() }

// Abandon prepares for stopping the store without waiting: it unblocks pending writes and
// removes the delay of Slow. After Hold, nothing is synced until Close.
func (d *Disk) Abandon() { d.state.Abandon() }

// BeforeWrite applies the faults to a write of a file outside the store. It waits for the delay
// of Slow and, after Hold, for Release or Abandon. It fails while the disk is full.
func (d *Disk) BeforeWrite(path string) error { return d.faults().BeforeWrite(path) }

// BeforeSync is like BeforeWrite for an fsync, which a full disk does not fail.
func (d *Disk) BeforeSync() { d.faults().BeforeSync() }

// faults returns nil for a nil Disk.
func (d *Disk) faults() *vfs.Faults {
	if d == nil {
		return nil
	}
	return &d.state
}
