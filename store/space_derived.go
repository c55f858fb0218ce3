package store

import (
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// The debt of the files that are derived from the log: the checkpoint, the key index and the extents.

// usualKeyDensity is the survey.keyDensity of the smallest messages without keys. The shares allow for it.
const usualKeyDensity = 0.25

// withKeys returns the space that some bytes of log take with the index entries of many keys.
func (s *survey) withKeys(bytes int64) int64 {
	return bytes + scaled(bytes, max(s.keyDensity-usualKeyDensity, 0))
}

// withMostKeys is withKeys for records that may have more keys than the average.
func (s *survey) withMostKeys(bytes int64) int64 {
	keys := min(scaled(bytes, s.peakKeyDensity-usualKeyDensity), s.indexBytes+s.waitingKeyBytes)
	return max(bytes+keys, s.withKeys(bytes))
}

// keysAfterReset returns the index entries of a step that moves a whole file, beyond those of a step of some bytes.
func (s *survey) keysAfterReset(step int64) int64 {
	if len(s.files) == 1 { // no deletion would return that room, and the store is empty enough
		return 0
	}
	var logBytes, largestFile int64
	for _, f := range s.files {
		logBytes += f.Bytes()
		largestFile = max(largestFile, f.Bytes())
	}
	density := max(s.peakKeyDensity, float64(s.indexBytes)/float64(max(logBytes, 1)))
	keys := scaled(largestFile+fileOverhead, density-usualKeyDensity)
	return max(min(keys, s.indexBytes)-(s.withMostKeys(step)-step), 0)
}

// addDerivedFiles adds the most by which they grow while the live records are moved.
func (c *counting) addDerivedFiles() {
	if c.records > 0 {
		c.owed += c.checkpointGrowth()
	}
	if !c.cfg.keeps() {
		return
	}
	size := c.index.Size()
	c.indexBytes = size.Total
	if c.records > 0 || c.waiting {
		c.keyDensity = float64(size.Total) / float64(max(c.log.Size(), c.cfg.FileSize))
		c.owed += c.indexGrowth(size) + c.extentGrowth()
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
