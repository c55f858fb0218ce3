package store

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// smallCheckpoint is the size, in bytes, up to which a checkpoint is rewritten after every change.
const smallCheckpoint = 64 << 10

// errCheckpointEarly refuses a checkpoint whose queues would reflect a topic deletion or a
// compaction after its position.
var errCheckpointEarly = errors.New("a topic was deleted or compacted after the position of the checkpoint")

// checkpointer writes the checkpoint and commitlog/synced. Only the janitor writes, or Open and
// Close while it is not running.
type checkpointer struct {
	base
	dispatcher *dispatcher

	mark syncedMark
	last struct { // the checkpoint file
		position, min atomic.Int64 // the part of the log that it covers
		size          atomic.Int64 // bytes
		churn         atomic.Int64 // of the log, when it was written
	}
	invalidated bool // the file no longer holds the queues; see dropStale
}

// note records the range and the size of the current checkpoint file.
func (c *checkpointer) note(position, first, size int64) {
	c.last.position.Store(position)
	c.last.min.Store(first)
	c.last.size.Store(size)
	c.last.churn.Store(c.log.Churn())
}

// wanted reports whether a new checkpoint is worth writing. A large one waits until the log has grown or shrunk by
// the checkpoint's size. Replaying that much is cheap, and checkpoints never cost more writes than the log.
func (c *checkpointer) wanted() bool {
	last := &c.last
	if c.health.readOnly != nil || c.health.syncFailed.Load() ||
		min(c.dispatcher.dispatched.Load(), c.log.Synced()) <= last.position.Load() && c.log.First() <= last.min.Load() {
		return false
	}
	size := last.size.Load()
	return size <= smallCheckpoint || c.log.Churn()-last.churn.Load() >= size
}

// markWanted reports whether commitlog/synced is behind the durable position.
func (c *checkpointer) markWanted() bool {
	return c.health.readOnly == nil && !c.cfg.Throwaway && !c.health.syncFailed.Load() && c.log.Durable() > c.mark.position.Load()
}

// markSynced writes the durable position to commitlog/synced. Only recovery uses it, so an error is only logged.
func (c *checkpointer) markSynced() {
	if c.cfg.Throwaway || c.health.readOnly != nil || c.health.syncFailed.Load() {
		return
	}
	if err := c.mark.raise(c.log.Durable()); err != nil {
		c.cfg.Logger.Warn("store: cannot save the synced position; retrying later", "file", c.mark.path, "err", err)
	}
}

// writeDue writes the synced position, and a checkpoint if one is wanted.
func (c *checkpointer) writeDue() {
	c.markSynced()
	if c.cfg.Throwaway || !c.wanted() {
		return
	}
	c.signals.checkpoints.Add(1)
	err := c.write(false)
	if errors.Is(err, errCheckpointEarly) {
		c.signals.checkpointDue.Store(true) // it will be synced soon
		return
	}
	if err != nil {
		// No data is lost: the last checkpoint stays valid, and the replay is longer.
		c.cfg.Logger.Warn("store: cannot write a checkpoint; retrying later", "dir", c.cfg.Dir, "err", err)
		c.signals.checkpointDue.Store(true)
	}
}

// write replaces the checkpoint with one that covers what is dispatched and synced now. Only the janitor calls it, or
// Close after the janitor has exited.
func (c *checkpointer) write(clean bool) error {
	cp := checkpoint{clean: clean, min: c.log.First()}
	cp.index, cp.position = c.index.StateAt(c.dispatcher.durable)
	cp.synced = c.log.Durable()
	covered := cp.position
	queues := c.queues.All()
	if c.health.stale.Load() {
		cp.position = 0
		cp.index = keyindex.State{}
		queues = nil
	}
	if cp.position > 0 && max(c.dispatcher.dropped.Load(), c.dispatcher.compactedAt.Load()) > cp.position { // checked after the queues were read
		return errCheckpointEarly
	}
	err := replaceCheckpoint(c.cfg.Dir, c.log.Disk, func(f *os.File) error {
		err := c.fill(f, &cp, queues)
		if info, e := f.Stat(); e == nil {
			cp.size = info.Size()
		}
		return err
	})
	if cp.position > 0 && errors.Is(err, consumequeue.ErrCorrupt) {
		c.cfg.Logger.Error("store: the checkpoint omits the consume queues", "dir", c.cfg.Dir, "err", err)
		c.health.noteStale(err)
		return c.write(clean)
	}
	if err == nil {
		c.note(covered, cp.min, cp.size)
		err = c.extents.RemoveRetired() // nothing refers to them any more
	}
	return err
}

func (c *checkpointer) fill(f *os.File, cp *checkpoint, queues []*consumequeue.Queue) error {
	w := newCheckpointWriter(f)
	if err := w.start(cp, len(queues)); err != nil {
		return err
	}
	for _, q := range queues {
		st, err := q.StateAt(c.extents, cp.position)
		if err != nil {
			return fmt.Errorf("topic %q queue %d: %w", q.Key.Topic, q.Key.ID, err)
		}
		if err := w.queue(st); err != nil {
			return err
		}
	}
	if c.health.stale.Load() && cp.position > 0 {
		return consumequeue.ErrCorrupt // detected meanwhile
	}
	// After the queues, so that every block they refer to is synced.
	extents, next, err := c.extents.Flush()
	if err != nil {
		return err
	}
	if err := c.index.Sync(); err != nil {
		return fmt.Errorf("store: sync key index: %w", err)
	}
	if err := w.finish(extents, next, cp.index, queues...); err != nil {
		return err
	}
	if cp.position > 0 && c.dispatcher.compactedAt.Load() > cp.position { // after the survivors were read
		return errCheckpointEarly
	}
	return nil
}

// dropStale removes the queues and the key index from the checkpoint file if one of them is corrupt. It keeps the
// file's synced position, which a read-only store may not know. Only the janitor calls it.
func (c *checkpointer) dropStale() {
	if !c.health.stale.Load() || c.invalidated {
		return
	}
	cp, err := loadCheckpoint(c.cfg.Dir)
	if err == nil && cp != nil && cp.position > 0 {
		err = replaceCheckpoint(c.cfg.Dir, c.log.Disk, func(f *os.File) error { return writeWithoutQueues(f, *cp) })
	}
	if err != nil {
		c.cfg.Logger.Warn("store: cannot invalidate the checkpoint of a corrupt consume queue or key index; retrying later", "dir", c.cfg.Dir, "err", err)
		return
	}
	c.invalidated = true
}
