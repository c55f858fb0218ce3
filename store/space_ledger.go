package store

import (
	"sync"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// ledger gives a space.Ledger a lock, the time, and what it needs to know of the log.
type ledger struct {
	base
	reserve *vfs.Reserve

	mu struct { // taken after appender.mu, and before the lock of reserve
		sync.Mutex
		space.Ledger
	}
}

func (c *Config) forSpace() space.Config {
	return space.Config{FileSize: c.FileSize, WriteBytes: c.writeBytes(), EmptyBytes: 2 * reserveWork, MaxBytes: c.MaxBytes, Keeps: c.keeps()}
}

// admit counts a batch that ends at a position, or refuses it.
func (l *ledger) admit(b *Batch, opt AppendOptions, end int64) error {
	p := opt.purpose()
	a := space.Append{Purpose: space.Purpose(p), Cost: l.cfg.costOf(b, p), End: end, Served: space.Served{Position: opt.Serves}}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.mu.IsMeasured() {
		return nil
	}
	state := l.mu.State()
	switch {
	case p == ForMessage && a.Cost.PerReader > 0:
		a.Cost.PerNewReader = l.newQueueBytes(b)
	case p == ForCleaning:
		a.Lent = l.reserve.Lent()
	case p >= ForDelivery && state.HasDeficit():
		a.Lent = l.reserve.Lent()
		a.Served = l.locate(opt.Serves)
	}
	cfg := l.cfg.forSpace()
	if short, isShort := l.mu.Check(cfg, &a); isShort {
		log := space.Log{First: l.log.First(), Bytes: l.log.Size(), Files: len(l.log.Files())}
		return l.errorOf(state, l.mu.Refuse(cfg, &a, short, log, nowMillis()))
	}
	l.mu.Count(&a)
	return nil
}

// locate tells how close to the start of the log a served record is.
func (l *ledger) locate(position int64) space.Served {
	files := l.log.Files()
	preceding := l.log.BytesUpTo(files, position-1) - files[0].Header.Bytes
	return space.Served{
		Position:    position,
		LogStart:    l.log.First(),
		InFirstFile: l.log.Search(files, position) == 0,
		NearStart:   preceding <= 2*l.cfg.FileSize,
	}
}

func (l *ledger) errorOf(state *space.State, short space.Shortage) *DiskFullError {
	full := &DiskFullError{Dir: l.cfg.Dir, Free: max(short.Free, 0), Min: max(short.Needed, 0), Oversized: short.Oversized}
	if state.Limits[short.Limit].OfDir {
		full.Max, full.Used = l.cfg.MaxBytes, state.Used
	}
	return full
}

// The remaining methods call those of space.Ledger under the lock.

func (l *ledger) state() *space.State {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.State()
}

func (l *ledger) mayGainRoom() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.MayGainRoom(nowMillis())
}

func (l *ledger) beginMeasurement(next int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.BeginMeasurement(next)
}

func (l *ledger) publish(state *space.State, written, dispatched int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.Publish(state, written, dispatched)
}

func (l *ledger) beginStep(s *space.Survey, n int) space.Step {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.BeginStep(s, n)
}

func (l *ledger) endCopying() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.EndCopying()
}

func (l *ledger) endStep() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.EndStep()
}

func (l *ledger) noteFanOut(fanOut int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.NoteFanOut(fanOut)
}

func (l *ledger) demands() space.Demands {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.Demands(l.log.First(), nowMillis())
}

func (l *ledger) room() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.RoomForSends()
}

func (l *ledger) growReserve(wanted int64) (granted int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.GrowReserve(wanted)
}
