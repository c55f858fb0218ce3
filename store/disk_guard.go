package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/text/size"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// The disk guard measures the free space and refuses appends before the disk is full, because a full disk affects
// more than this store. Before that, the oldest files are deleted if that frees enough; see package space. Reads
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
	Oversized bool   // the append would be refused by an empty store too
}

func (e *DiskFullError) Error() string {
	if e.Oversized {
		return fmt.Sprintf("store: %v: the batch is too large for %s: it needs %s free; raise Config.MaxBytes or use a larger disk",
			ErrDiskFull, e.Dir, size.MiB(e.Min))
	}
	if e.Max > 0 {
		return fmt.Sprintf("store: %v: %s takes %s of %s (Config.MaxBytes), and %s must stay free; free messages, or raise the limit",
			ErrDiskFull, e.Dir, size.MiB(e.Used), size.MiB(e.Max), size.MiB(e.Min))
	}
	return fmt.Sprintf("store: %v: %s free on %s, minimum %s (Config.MinFreeBytes); free disk space, and appends resume automatically",
		ErrDiskFull, size.MiB(e.Free), e.Dir, size.MiB(e.Min))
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
	// As of the last sizeReserve: the size of the owner's files and of commitlog/first, and the reserve for that. The janitor owns them.
	metadataBytes, wantedReserve int64

	ledger ledger
	// Hooks: appender.nextPosition, dispatcher.dispatched, and from the start of the janitor on retention.surveyForSpace.
	nextPosition, dispatched func() int64
	count                    func() (*space.Survey, error)

	// At the last measurement: the free space and the minimum of the tighter limit, and the free
	// space of the disk. A free space is 0 if it is unknown.
	free, min, diskFree atomic.Int64
	tight               atomic.Bool  // a limit was near the space that it needs
	measuredAt          atomic.Int64 // Unix milliseconds
	near                atomic.Bool  // a limit was near enough for a survey
	earlier             atomic.Int32 // see earlierCounted
	// awaited is closed after the next measurement that begins; nil while no caller waits.
	awaited atomic.Pointer[chan struct{}]
	// nextVerdict is closed and replaced when a measurement has been concluded. Waiting for it requests none.
	nextVerdict atomic.Pointer[chan struct{}]

	next int64 // total written bytes at which to measure again; owned by the leader

	// Owned by the janitor, or by Open and Close. probe is the running or uncollected call of FreeBytes, or nil.
	probe *diskProbe
	// fresh is the last measurement until a deletion has used it. It does not include the space that one frees.
	fresh          *space.State
	tightest       space.Limit     // when it was last known
	verdict        *verdict        // until conclude
	measuring      []chan struct{} // values of awaited that conclude closes
	unfreed        unfreed
	indexGrowth    growthSum
	metadataGrowth growthSum // with the reserve
	deletesForDisk bool      // the deletion for the last measurement is for the disk, not only for Config.MaxBytes
	warnedUnknown  bool      // it was logged that the free space is unknown
	warnedShort    bool      // it was logged that deleting would not suffice

	warnedUncleanable bool // it was logged that the cleaner lacks its share
}

// diskProbe is one call of Config.FreeBytes.
type diskProbe struct {
	begun   time.Time
	awaited *chan struct{}
	// The positions of the log then, and all bytes that it, the key index and the owner's files had grown by.
	first, dispatched, written int64
	grown                      int64
	checkpoints                int64 // signals.checkpoints then
	unwrittenKeys              int64 // bytes of the key index that were only in memory
	config                     configState
	isDeleting                 bool // a reader may have kept a deleted file open

	done chan struct{} // closed when the other fields are set
	free int64
	err  error
}

// active reports whether the guard has a limit to watch.
func (g *diskGuard) active() bool { return g.cfg.MinFreeBytes > 0 || g.cfg.MaxBytes > 0 }

// warnIfUnchecked reports that the invariant of package space does not hold.
func (g *diskGuard) warnIfUnchecked() {
	if g.cfg.keeps() && !g.active() && !g.cfg.Throwaway {
		g.cfg.Logger.Warn("store: free space is not checked, so a full disk leaves no room for delivery; set MinFreeBytes to 1 or more, or set MaxBytes",
			"dir", g.cfg.Dir)
	}
}

// measure collects the result of a finished probe, or starts one if none is running. Its end wakes the janitor.
func (g *diskGuard) measure() {
	if g.cfg.MinFreeBytes <= 0 {
		if g.active() {
			g.noteFree(g.beginMeasurement(), 0, nil)
		}
		return
	}
	if g.probe != nil {
		select {
		case <-g.probe.done:
			probe := g.probe
			g.probe = nil
			g.noteFree(probe, probe.free, probe.err)
		default:
			if time.Since(g.probe.begun) >= g.cfg.CleanInterval {
				g.noteFree(g.beginMeasurement(), 0, errNoResult)
			}
		}
		return
	}
	probe := g.beginMeasurement()
	probe.done = make(chan struct{})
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

func (g *diskGuard) beginMeasurement() *diskProbe {
	g.measuredAt.Store(nowMillis())
	probe := &diskProbe{begun: time.Now(), first: g.log.First(), dispatched: g.dispatched(), written: g.log.Written()}
	probe.checkpoints = g.signals.checkpoints.Load()
	probe.isDeleting = g.log.Handles.MayHoldRemoved()
	probe.config = g.readConfigState()
	index := g.index.Size()
	probe.unwrittenKeys = index.Unwritten
	probe.grown = g.indexGrowth.add(index.Total-index.Unwritten) + g.metadataGrowth.add(g.configBytes.Load()+g.reserve.Size())
	g.ledger.beginMeasurement(g.nextPosition())
	probe.awaited = g.awaited.Swap(nil)
	if files := g.log.Files(); len(files) > 0 {
		last := files[len(files)-1]
		probe.grown += last.Header.Bytes + last.Bytes()
	}
	return probe
}

// indexedSince returns the bytes of the key index that neither a probe nor the debt may include, because they were written in between.
func (g *diskGuard) indexedSince(probe *diskProbe) int64 {
	return max(probe.unwrittenKeys-g.index.Size().Unwritten, 0)
}

// measureFirst measures the free space during Open.
func (g *diskGuard) measureFirst() {
	g.nextVerdict.Store(new(make(chan struct{})))
	g.min.Store(g.cfg.MinFreeBytes)
	if g.cfg.keeps() && g.log.Written() >= g.log.First() {
		g.earlier.Store(earlierUnknown)
	}
	g.measure()
	if g.awaitProbe(openTimeout) {
		g.measure()
	} else if g.cfg.MaxBytes > 0 {
		g.noteFree(g.beginMeasurement(), 0, errNoResult)
	}
	g.conclude(false)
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
func (g *diskGuard) noteFree(probe *diskProbe, free int64, err error) {
	if err != nil && !g.warnedUnknown {
		g.cfg.Logger.Warn("store: the free disk space is unknown; appends are accepted until a write fails", "dir", g.cfg.Dir, "err", err)
	}
	g.warnedUnknown = err != nil
	state := &space.State{Usable: math.MaxInt64, Metadata: g.metadataBytes}
	if err != nil || g.cfg.MinFreeBytes <= 0 {
		g.diskFree.Store(0)
	} else {
		free = min(free, math.MaxInt64/4) // so that sums cannot overflow
		g.diskFree.Store(max(free, 1))
		g.noteCapacity(free + probe.grown)
		free = max(free-g.indexedSince(probe), 0)
		state.Limits = append(state.Limits, g.cfg.diskLimit(free))
		state.Usable = g.usableBytes(free)
	}
	if g.cfg.MaxBytes > 0 {
		state.Used = g.dirBytes() + g.reserve.Lent()
		state.Limits = append(state.Limits, g.cfg.dirLimit(state.Used))
	}
	g.apply(state, probe)
	if probe.awaited != nil {
		g.measuring = append(g.measuring, *probe.awaited)
	}
}

// Measure makes admission count what Config.Rules and Config.Pins keep now. Call it once they are
// complete after Open, and before the first append. It returns at once unless a limit is near, and
// otherwise waits for at most Config.FlushTimeout. Errors: [ErrClosed] and that of ctx.
func (s *Store) Measure(ctx context.Context) error {
	g := &s.guard
	g.earlier.CompareAndSwap(earlierUnknown, earlierCountable)
	if !g.near.Load() || s.health.readOnly != nil {
		return nil
	}
	return g.awaitMeasurement(ctx, s.cfg.FlushTimeout)
}

// awaitMeasurement waits for one that begins after the call. A timeout is no error.
func (g *diskGuard) awaitMeasurement(ctx context.Context, patience time.Duration) error {
	done := new(make(chan struct{}))
	for !g.awaited.CompareAndSwap(nil, done) {
		if shared := g.awaited.Load(); shared != nil {
			done = shared
			break
		}
	}
	g.signals.wakeJanitor()
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-*done:
	case <-timer.C:
	case <-g.signals.janitorStop:
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// minRemeasureMillis is the time after a measurement in which the owner's refused records request no other.
const minRemeasureMillis = 200

// noteRefusal requests a measurement, because space may be free again. The janitor causes some of
// the owner's records, so their refusal must not wake it at once.
func (g *diskGuard) noteRefusal(p Purpose) {
	if p == ForMessage || nowMillis()-g.measuredAt.Load() >= minRemeasureMillis {
		g.signals.wakeJanitor()
	}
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
