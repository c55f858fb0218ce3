package store

import (
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// The debt of the files that are derived from the log: the checkpoint, the key index and the extents.

// addDerivedFiles adds the most by which they grow while the live records are moved.
func (c *counting) addDerivedFiles() {
	if c.records > 0 {
		c.Owed += c.checkpointGrowth()
	}
	if !c.cfg.keeps() {
		return
	}
	size := c.index.Size()
	c.IndexBytes = size.Total
	if c.records > 0 || c.Waiting {
		c.KeyDensity = float64(size.Total) / float64(max(c.log.Size(), c.cfg.FileSize))
		c.Owed += c.indexGrowth(size) + c.extentGrowth()
	}
}

// checkpointGrowth includes the file that replaces the checkpoint.
func (c *counting) checkpointGrowth() int64 {
	const keysPerCopy = 3
	size := c.checkpoint + c.records*consumequeue.SurvivorSize + min(int64(c.cfg.tableEntries), keysPerCopy*c.records)*keyBytes
	present := checkpointFileSize(c.cfg.Dir)
	return 2*max(size, present) - present
}

// indexGrowth returns that of the key index. Its first file stays until all its records are moved.
// The key for a copy's first position takes the place of its consume-queue entry.
func (c *counting) indexGrowth(size keyindex.Size) int64 {
	return size.Unwritten + size.FirstFile
}

// extentGrowth returns that of the extents. Their first file stays until none of its blocks is in use.
// Until then nothing makes up for the key that each copy adds to the index.
func (c *counting) extentGrowth() int64 {
	firstInUse := c.queues.LowestBlock(c.extents.NextBlock()) % consumequeue.ExtentBlocks
	unused := int64(firstInUse)*vfs.BlockSize + c.extents.RetiredBytes()
	growth := max(int64(c.cfg.derivedBlocks())*vfs.BlockSize-unused, 0)
	return min(growth, c.records*storedKeyBytes) + c.extents.UnwrittenBytes()
}
