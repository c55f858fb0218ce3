package store

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// The disk guard watches two limits alike: the disk, and Config.MaxBytes.

const (
	// filesPerLimit keeps a log, extent or index file small against the shares of a limit.
	filesPerLimit = 64
	// minScaledFileSize is the smallest log file that a small disk causes.
	minScaledFileSize = 64 << 10
)

const (
	// trimFactor is the multiple of MinFreeBytes below which old files are deleted.
	trimFactor = 4
	// headroomShare is the part of a small limit that sends leave free.
	headroomShare = 6
)

// fitDisk scales the defaults to the disk of Dir and to MaxBytes. It expects those of withDefaults.
func (c Config) fitDisk() Config {
	c.trimBelow, c.capacity = trimFactor*c.MinFreeBytes, c.MaxBytes
	if disk, _ := vfs.DiskSpace(c.Dir); disk.Total >= headroomShare { // 0 if unknown
		c.capacity = min(cmp.Or(c.capacity, disk.Total), disk.Total)
		if c.scalesToDisk {
			c.MinFreeBytes, c.trimBelow = min(c.MinFreeBytes, disk.Total/headroomShare), min(c.trimBelow, 2*disk.Total/headroomShare)
		}
		if c.FileSize == DefaultFileSize {
			c.FileSize = min(c.FileSize, max(disk.Total/filesPerLimit, minScaledFileSize))
		}
	}
	if c.hasFreeBytes && c.keeps() && c.MinFreeBytes > 0 { // a quota, whose size only its minimum suggests
		quota := headroomShare * min(max(c.MinFreeBytes, space.MinUnit*space.UnitsPerMinimum), DefaultMinFreeBytes)
		c.capacity = min(cmp.Or(c.capacity, quota), quota)
	}
	if c.capacity > 0 { // a checkpoint holds the key index's table
		c.tableEntries = int(min(int64(c.tableEntries), max(c.capacity>>11, 1024)))
	}
	if blocks := int(c.derivedBlocks()); blocks > 0 { // one burst can write many runs
		c.indexBlocks = min(c.indexBlocks, blocks/2)
	}
	return c
}

// deferSmallerFiles keeps the size of the stored files for this run if Config.FileSize was lowered, and
// the overhead of moving the log into smaller files could take the shares. It follows measureFirst.
func (g *diskGuard) deferSmallerFiles() {
	files, size := int64(len(g.log.Files())), g.log.Size()
	room := g.ledger.room()
	if !g.cfg.keeps() || files == 0 || room < 0 {
		return
	}
	earlier := min(size/files, DefaultFileSize, max(g.cfg.capacity/filesPerLimit, minScaledFileSize))
	moreFiles := min(size/g.cfg.FileSize, g.log.Written()-g.log.First()+1) - files
	if earlier > 2*g.cfg.FileSize && moreFiles*space.FileOverhead > room/4 {
		g.cfg.Logger.Warn("store: there is no room to move the log into smaller files, so they keep their size until a start with more room",
			"dir", g.cfg.Dir, "configured", g.cfg.FileSize, "size", earlier)
		g.cfg.FileSize = earlier
		g.log.FileSize = earlier
	}
}

// writeBytes returns the size at which a write takes no further batch or copy. A write goes into
// one file, which the cleaner must copy at once.
func (c *Config) writeBytes() int64 {
	if c.capacity == 0 {
		return maxGroupBytes
	}
	return min(c.capacity/filesPerLimit/4, maxGroupBytes)
}

// derivedBlocks returns the size in blocks at which an extent or index file is closed, because only
// whole files are deleted. It returns 0 if their own limit is small enough.
func (c *Config) derivedBlocks() uint32 {
	if blocks := c.capacity / filesPerLimit / vfs.BlockSize; c.capacity > 0 && blocks < maxDerivedBlocks {
		return uint32(max(blocks, 32))
	}
	return 0
}

// diskLimit returns the limit of a disk with some free bytes.
func (c *Config) diskLimit(free int64) space.Limit {
	return space.Limit{Free: free, Min: c.MinFreeBytes, Wanted: c.trimBelow, Keeps: c.keeps()}
}

// dirLimit returns the limit MaxBytes for a directory of some size.
func (c *Config) dirLimit(used int64) space.Limit {
	least := min(c.MaxBytes/headroomShare, DefaultMinFreeBytes)
	wanted := min(trimFactor*least, 2*c.MaxBytes/headroomShare)
	return space.Limit{Free: c.MaxBytes - used, Min: least, Wanted: wanted, OfDir: true, Keeps: c.keeps()}
}

// dirBytes returns the size of the directory. It counts whole blocks, as the disk does.
func (g *diskGuard) dirBytes() int64 {
	size := g.log.Size() + int64(len(g.log.Files())+2)*space.FileOverhead
	if info, err := os.Stat(filepath.Join(g.log.Dir, commitlog.FirstName)); err == nil { // space.FileOverhead covers its last block
		size += info.Size()
	}
	_ = filepath.WalkDir(g.cfg.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil { // it was removed meanwhile
			return nil
		}
		if path == g.log.Dir {
			return filepath.SkipDir
		}
		if info, err := e.Info(); err == nil {
			size += (info.Size() + vfs.BlockSize - 1) / vfs.BlockSize * vfs.BlockSize
		}
		return nil
	})
	return size
}
