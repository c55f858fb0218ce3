package store

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/vfs"
)

// The disk guard measures the free space and refuses appends before the disk is full, because a full disk affects
// more than this store. Before that, the oldest files are deleted if that frees enough; see space. Reads
// continue, and appends resume as soon as there is space.
//
// It measures at Open, every Config.CleanInterval, when this store may have used a part of the allowed space, and
// after a refused append. Config.FreeBytes may be user code, so each call runs in its own goroutine, one at a time.
// The janitor starts it and collects the result later. Close waits for it for at most hookTimeout.

// DiskFullError reports too little free disk space. It matches [ErrDiskFull].
type DiskFullError struct {
	Dir       string // the data directory
	Free, Min int64  // free and required bytes
	Max       int64  // Config.MaxBytes if the space is that below it, and 0 if it is the disk's
	Used      int64  // with Max, the size of Dir, which may exceed Max
}

func (e *DiskFullError) Error() string {
	if e.Max > 0 {
		return fmt.Sprintf("store: %v: %s takes %d of at most %d KiB (Config.MaxBytes), and %d KiB must stay free; reads continue",
			ErrDiskFull, e.Dir, e.Used>>10, e.Max>>10, e.Min>>10)
	}
	return fmt.Sprintf("store: %v: %d MiB free on %s, minimum %d MiB (Config.MinFreeBytes); reads continue; free disk space, and appends resume automatically",
		ErrDiskFull, e.Free>>20, e.Dir, e.Min>>20)
}

// Is reports whether target is [ErrDiskFull].
func (e *DiskFullError) Is(target error) bool { return target == ErrDiskFull }

const (
	// openTimeout limits how long Open waits for Config.FreeBytes, and hookTimeout how long Close does.
	openTimeout = time.Second
	hookTimeout = 10 * time.Second
)

// errNoResult is the result of a call of Config.FreeBytes that does not return.
var errNoResult = errors.New("FreeBytes has not returned")

// diskGuard tracks the free disk space and keeps the reserve.
type diskGuard struct {
	base

	reserve     *vfs.Reserve
	configBytes atomic.Int64 // size of the owner's files, which the reserve includes
	reservedAt  int64        // first position of the last file when the janitor sized the reserve

	// At the last measurement: the free space and the minimum of the tighter limit, and the free
	// space of the disk. A free space is 0 if it is unknown.
	free, min, diskFree, pledged atomic.Int64
	// Until this time in Unix milliseconds, Store.Carry counts as copying on a full disk, for which it
	// needs the pledged space. Each step extends it.
	carriesUntil atomic.Int64
	usesPledge   atomic.Bool // see notePledgeUse
	// pledge is retention.pledgedBytes from the start of the janitor on.
	pledge func(spare int64) int64

	// For Config.MaxBytes: the diskBytes of the batches that were admitted, those of the batches whose write has
	// ended, and the sum at which the directory is full.
	admitted         int64 // guarded by appender.mu
	written, ceiling atomic.Int64

	next int64 // total written bytes at which to measure again; owned by the leader

	// Owned by the janitor, or by Open and Close. probe is the running or uncollected call of FreeBytes, or nil.
	probe *diskProbe
	// fresh is the last measurement until a deletion has used it. It does not include the space that one frees.
	fresh         []space
	tight         space // the tighter limit, when it was last known
	stalledAt     int64 // since when appends with UseReserve are refused without a step of Store.Carry; 0 = they are not
	warnedUnknown bool  // it was logged that the free space is unknown
	warnedShort   bool  // it was logged that deleting would not suffice
}

// diskProbe is one call of Config.FreeBytes.
type diskProbe struct {
	begun time.Time
	done  chan struct{} // closed when the other fields are set
	free  int64
	err   error
}

// isTight reports whether a limit was near its minimum at the last measurement.
func (g *diskGuard) isTight() bool {
	free := g.free.Load()
	return free > 0 && free < g.min.Load()/2*3+g.pledged.Load()
}

// active reports whether the guard has a limit to watch.
func (g *diskGuard) active() bool { return g.cfg.MinFreeBytes > 0 || g.cfg.MaxBytes > 0 }

// measure collects the result of a finished probe, or starts one if none is running. Its end wakes the janitor.
func (g *diskGuard) measure() {
	if g.cfg.MinFreeBytes <= 0 {
		if g.active() {
			g.noteFree(0, nil)
		}
		return
	}
	if g.probe != nil {
		select {
		case <-g.probe.done:
			probe := g.probe
			g.probe = nil
			g.noteFree(probe.free, probe.err)
		default:
			if time.Since(g.probe.begun) >= g.cfg.CleanInterval {
				g.noteFree(0, errNoResult)
			}
		}
		return
	}
	probe := &diskProbe{begun: time.Now(), done: make(chan struct{})}
	g.probe = probe
	go func() {
		defer g.signals.wakeJanitor()
		defer close(probe.done)
		defer func() {
			if p := recover(); p != nil {
				probe.err = fmt.Errorf("FreeBytes panicked: %v", p)
			}
		}()
		probe.err = errNoResult  // in case FreeBytes exits the goroutine
		lent := g.reserve.Lent() // not for ordinary appends
		if free, full := g.log.Faults.Free(); full {
			probe.free, probe.err = free, nil
		} else {
			probe.free, probe.err = g.cfg.FreeBytes(g.cfg.Dir)
		}
		probe.free = max(probe.free-max(lent, g.reserve.Lent()), 0)
	}()
}

// measureFirst measures the free space during Open.
func (g *diskGuard) measureFirst() {
	g.min.Store(g.cfg.MinFreeBytes)
	g.measure()
	if g.awaitProbe(openTimeout) {
		g.measure()
	} else if g.cfg.MaxBytes > 0 {
		g.noteFree(0, errNoResult)
	}
}

// awaitProbe waits for the running call of Config.FreeBytes, and reports whether it has returned.
func (g *diskGuard) awaitProbe(patience time.Duration) bool {
	probe := g.probe
	if probe == nil {
		return true
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-probe.done:
		return true
	case <-timer.C:
		return false
	}
}

// noteFree acts on a measurement of the disk, and adds one of the directory. After an error the free space of the
// disk is unknown, and causes no refusal or deletion.
func (g *diskGuard) noteFree(free int64, err error) {
	g.fresh = g.fresh[:0]
	if err != nil && !g.warnedUnknown {
		g.cfg.Logger.Warn("store: the free disk space is unknown; appends are accepted until a write fails", "dir", g.cfg.Dir, "err", err)
	}
	if g.warnedUnknown = err != nil; err != nil || g.cfg.MinFreeBytes <= 0 {
		g.diskFree.Store(0)
	} else {
		g.diskFree.Store(max(free, 1))
		g.fresh = append(g.fresh, space{free: free, min: g.cfg.MinFreeBytes, wanted: g.cfg.trimBelow})
	}
	ceiling := g.written.Load() // read first and stored last, so that a write or its pledge counts twice rather than never
	if g.cfg.MaxBytes > 0 {
		dir := g.measureDir()
		g.fresh, ceiling = append(g.fresh, dir), ceiling+dir.free
	}
	g.notePledge()
	g.ceiling.Store(ceiling)
	var full *DiskFullError
	if len(g.fresh) == 0 {
		g.free.Store(0)
	} else {
		g.tight = slices.MinFunc(g.fresh, compareTightness)
		g.free.Store(max(g.tight.free, 1))
		g.notePledgeUse()
		if g.min.Store(g.tight.min); g.tight.free < g.tight.needed() {
			full = &DiskFullError{Dir: g.cfg.Dir, Free: g.tight.free, Min: g.tight.needed()}
		} else {
			g.carriesUntil.Store(0)
		}
		if full != nil && g.tight.ofDir {
			full.Max, full.Used = g.cfg.MaxBytes, g.dirBytes()
		}
	}
	if before := g.health.full.Swap(full); (before == nil) == (full == nil) {
		return
	}
	g.health.refusalChanged()
	if full != nil {
		g.cfg.Logger.Error("store: too little disk space; appends are refused until space is freed", "dir", g.cfg.Dir, "free", full.Free, "min", full.Min)
	} else {
		g.cfg.Logger.Info("store: enough disk space is free; appends resume", "dir", g.cfg.Dir, "free", g.free.Load())
	}
	if g.cfg.Full != nil && (full != nil || g.health.err() == nil) {
		g.cfg.Full(full)
	}
}

// notePledge adds the pledged bytes to the fresh limits. A MinFreeBytes that was configured stays as it is.
func (g *diskGuard) notePledge() {
	var pledged int64
	for i := range g.fresh {
		if s := &g.fresh[i]; g.pledge != nil && (s.ofDir || g.cfg.scalesToDisk) {
			if pledged == 0 {
				spare := s.free - s.wanted
				if s.ofDir { // admitLocked adds to the result
					spare = 0
				}
				pledged = g.pledge(spare)
			}
			s.pledged = pledged
		}
	}
	g.pledged.Store(pledged)
}

// excessForSpace returns how many of the deletable bytes to delete for the last measurement.
func (g *diskGuard) excessForSpace(deletable int64) (bytes int64) {
	for _, s := range g.fresh {
		excess, short := s.excess(deletable)
		if bytes = max(bytes, excess); s.ofDir {
			continue
		}
		if short && !g.warnedShort {
			g.cfg.Logger.Warn("store: disk space is low, and deleting all old commit-log files would not free enough", "dir", g.cfg.Dir,
				"free", s.free, "wanted", s.wanted, "log", g.log.Size())
		}
		g.warnedShort = short
	}
	g.fresh = g.fresh[:0]
	return bytes
}

// noteUse requests a measurement when a part of the allowed space may have been used. Only the leader calls it.
func (g *diskGuard) noteUse() {
	if !g.active() {
		return
	}
	f := g.log.Active()
	if used := f.Header.Bytes + f.Bytes(); used >= g.next {
		g.next = used + max(g.min.Load()/16, 64<<10)
		g.signals.wakeJanitor()
	}
}

// lacksSpace reports whether free space or a larger limit would fix a file system error.
func lacksSpace(err error) bool { return errors.Is(err, ErrDiskFull) || vfs.IsTooLarge(err) }

// IsDiskFull reports whether err is [ErrDiskFull], or the operating system's error for a full
// disk or an exhausted quota.
func IsDiskFull(err error) bool { return errors.Is(err, ErrDiskFull) || vfs.IsDiskFull(err) }
