package store

import (
	"cmp"
	"io/fs"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/lite"
	"github.com/pocketmq/pocketmq/internal/vfs"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// The disk guard watches two limits alike: the disk, and Config.MaxBytes.

const (
	// trimFactor is the multiple of MinFreeBytes below which old files are deleted.
	trimFactor = 4
	// headroomShare is the part of a small limit that sends leave free. It has to hold the records
	// of POP, and the copies that let Store.Carry delete those.
	headroomShare = 6
	// filesPerLimit keeps an extent or index file small against that part.
	filesPerLimit = 64
	// recordOverhead is an upper bound of what a record with few keys adds to the directory besides its own bytes.
	recordOverhead = 64
	// fileOverhead is the directory of a log file, and the rest of its last block.
	fileOverhead = 2 * vfs.BlockSize
	// carryBytes is what its first copy adds to a record, in the log and the checkpoint.
	carryBytes = 100
	// stallMillis is how long refused appends wait for Store.Carry before they may use the pledged space.
	stallMillis = 3000
)

// space is the state of one limit, in bytes.
type space struct {
	free   int64
	min    int64 // below it, appends are refused
	wanted int64 // below it, old files are deleted
	ofDir  bool  // the limit is Config.MaxBytes
	// pledged must stay free besides min, so that the held records can be consumed; see pledgedBytes.
	pledged int64
}

func (s space) needed() int64 { return s.min + s.pledged }

// compareTightness orders limits by their free space relative to their minimum.
func compareTightness(a, b space) int {
	return cmp.Compare(float64(a.free-a.pledged)/float64(a.min), float64(b.free-b.pledged)/float64(b.min))
}

// excess returns how many of the deletable bytes to delete to reach the wanted space. If they do not
// suffice, it aims for a margin above the minimum, and then for the minimum. It returns 0 if deleting
// would not help. short reports that the wanted space is out of reach.
func (s space) excess(deletable int64) (bytes int64, short bool) {
	for i, target := range [...]int64{s.wanted, s.min + s.min/4, s.min} {
		if missing := target + s.pledged - s.free; missing <= deletable {
			return max(missing, 0), i > 0
		}
	}
	return 0, true
}

// pledgedBytes returns by how much the log grows when all held records are carried, which frees the
// records of POP behind them. A lite topic and its parent share a record, but each gets its own copy.
// It returns 0 without a count if the result could not exceed spare.
func (rt *retention) pledgedBytes(spare int64) (bytes int64) {
	if rt.log.Size()+(rt.log.Written()-rt.log.First()+1)*3*carryBytes <= spare {
		return 0
	}
	for id, rule := range rt.rules() {
		q := rt.queues.Get(consumequeue.Key(id))
		if q == nil || !rule.Hold {
			continue
		}
		copied, stored := q.SparseFrom(0, 0)
		if first := max(copied.End, stored.Min); !lite.IsQueue(id.Topic) {
			bytes += need{sparseTo: rule.SparseTo, needed: rule.Needed}.count(max(first, rule.From), stored.Max) * carryBytes
		} else if first < stored.Max { // also the consumed ones, which an offset reset or a new group holds again
			size, _ := rt.reader.meanSize(q, first, stored.Max)   // after an error they cannot be copied either
			bytes += (stored.Max - first) * (size + 2*carryBytes) // with a sweep, as a step has few of one name
		}
	}
	return rt.cfg.withFileOverhead(bytes)
}

// notePledgeUse decides whether appends with UseReserve must spare the pledged space. They need not
// if it is missing already, or if Store.Carry has nothing to free, for then only consuming helps.
func (g *diskGuard) notePledgeUse() {
	slack, now := g.tight.free-g.tight.pledged, nowMillis()
	if slack >= g.tight.min/2 {
		g.stalledAt = 0
	} else if g.stalledAt == 0 || now < g.carriesUntil.Load() {
		g.stalledAt = now
	}
	g.usesPledge.Store(slack < g.tight.min/8 || g.stalledAt > 0 && now-g.stalledAt >= stallMillis)
}

// fitDisk scales the defaults to the disk of Dir and to MaxBytes. It expects those of withDefaults.
func (c Config) fitDisk() Config {
	c.trimBelow, c.capacity = trimFactor*c.MinFreeBytes, c.MaxBytes
	if disk, _ := vfs.DiskSpace(c.Dir); disk.Total >= headroomShare { // 0 if unknown
		c.capacity = min(cmp.Or(c.capacity, disk.Total), disk.Total)
		if c.scalesToDisk {
			c.MinFreeBytes, c.trimBelow = min(c.MinFreeBytes, disk.Total/headroomShare), min(c.trimBelow, 2*disk.Total/headroomShare)
		}
	}
	if c.capacity > 0 { // a checkpoint holds the key index's table
		c.tableEntries = int(min(int64(c.tableEntries), max(c.capacity>>11, 1024)))
	}
	return c
}

// derivedBlocks returns the size in blocks at which an extent or index file is closed, because only
// whole files are deleted. It returns 0 if their own limit is small enough.
func (c *Config) derivedBlocks() uint32 {
	if blocks := c.capacity / filesPerLimit / vfs.BlockSize; c.capacity > 0 && blocks < maxDerivedBlocks {
		return uint32(max(blocks, 32))
	}
	return 0
}

// dirMinFree is for MaxBytes what MinFreeBytes is for the disk.
func (c *Config) dirMinFree() int64 { return min(c.MaxBytes/headroomShare, DefaultMinFreeBytes) }

// roomBytes returns Usage.RoomBytes.
func (g *diskGuard) roomBytes() int64 {
	free := g.free.Load()
	if free == 0 {
		return -1
	}
	return max(free-g.min.Load()-g.pledged.Load(), 0)
}

// dirBytes returns the size of the directory. It counts whole blocks, as the disk does.
func (g *diskGuard) dirBytes() int64 {
	size := g.log.Size() + int64(len(g.log.Files())+2)*fileOverhead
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

// measureDir returns the state of Config.MaxBytes.
func (g *diskGuard) measureDir() space {
	size, least := g.dirBytes(), g.cfg.dirMinFree()
	wanted := min(trimFactor*least, 2*g.cfg.MaxBytes/headroomShare)
	return space{free: max(g.cfg.MaxBytes-size-g.reserve.Lent(), 0), min: least, wanted: wanted, ofDir: true}
}

// admitLocked counts a batch against Config.MaxBytes, or refuses it. Measurements alone come too late
// for a fast writer. The caller holds appender.mu.
func (g *diskGuard) admitLocked(b *Batch, opt AppendOptions) error {
	if g.cfg.MaxBytes == 0 {
		return nil
	}
	least := g.cfg.dirMinFree()
	free, needed := g.ceiling.Load()-g.admitted, least+g.pledged.Load()
	floor := needed - least/4 // the batch that crosses the minimum lets a measurement see that
	switch {
	case opt.Frees || opt.UseReserve && b.compacts != nil && !b.rolls:
		floor = 0
	case opt.UseReserve:
		if floor = g.reserveFloor(least, opt); free >= floor {
			floor = least / 4
		}
	case free < needed:
		floor = needed
	}
	if free-g.diskBytes(b) < floor {
		return &DiskFullError{Dir: g.cfg.Dir, Free: max(free, 0), Min: needed, Max: g.cfg.MaxBytes, Used: g.cfg.MaxBytes - free}
	}
	g.admitted += g.diskBytes(b)
	return nil
}

// reserveFloor returns the free space that an append with UseReserve must leave of a minimum. One
// that waits is a client's and stops first, so that the owner can still deliver what it has stored.
func (g *diskGuard) reserveFloor(least int64, opt AppendOptions) int64 {
	floor := least / 2
	if !g.usesPledge.Load() || nowMillis() < g.carriesUntil.Load() {
		floor += g.pledged.Load()
	}
	if !opt.NoWait && (g.cfg.MaxBytes > 0 || g.cfg.scalesToDisk) {
		floor += least / 4
	}
	return floor
}

// diskBytes includes what the next measurement may pledge for the batch.
func (g *diskGuard) diskBytes(b *Batch) int64 {
	bytes := b.bytes + recordOverhead*len(b.records)
	if len(b.light) > 0 {
		bytes += b.bytes + 3*carryBytes*len(b.records)
	}
	return g.cfg.withFileOverhead(int64(bytes))
}

func (c *Config) withFileOverhead(logBytes int64) int64 {
	return logBytes + logBytes*fileOverhead/max(c.FileSize, vfs.BlockSize)
}
