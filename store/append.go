package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
)

// appender assigns positions and queue offsets, and writes the log. append_group_commit.go describes the group commit.
type appender struct {
	base
	format     *formatFile
	dispatcher *dispatcher
	guard      *diskGuard
	flusher    *flusher

	// mu also guards the fields Next and Dropped of every queue.
	mu struct {
		sync.Mutex
		refuse      error         // why appends are refused, or nil
		writing     bool          // a leader is writing, or has been given its turn
		pending     []*group      // in the order of their writes; only the last can be joined
		lastCallers int           // callers of the last group
		next        int64         // next position to assign
		storeTime   int64         // last assigned, in milliseconds
		idle        chan struct{} // if set, the last leader closes it
		ended       bool          // closing has begun
		noEpoch     bool          // see Store.AwaitEpoch
		drops       []unwrittenDrop
	}

	// Owned by the leader.
	solo         group // reused by a leader without followers
	missed, skip int   // back-off of awaitFlusher: its last length, and the groups left to skip
	rolledAt     int64 // see beginWrite

	background sync.WaitGroup // leaders that replace callers that left
	// A pool of the package would be shared between synctest bubbles.
	batches, turns sync.Pool
}

// AppendOptions are the options of one append.
type AppendOptions struct {
	// NoWait acknowledges after the write, even with Config.SyncFlush. Java: Message.isWaitStoreMsgOK.
	NoWait bool
	// SyncLater, with NoWait and Config.ReadSynced, starts no fsync. The batch becomes readable with the next
	// one: that of another append, of [Store.Sync], or after Config.FlushInterval.
	SyncLater bool
	// Purpose decides how much free space the append must leave.
	Purpose Purpose
	// UseReserve is short for the Purpose ForDelivery.
	UseReserve bool
	// Frees is short for the Purpose ForCleaning.
	Frees bool
	// Serves, with ForDelivery or ForReceipt, is the position of the oldest record that the batch
	// helps to finish; 0 = none. The last bytes of a disk that cannot be cleaned are for the oldest files.
	Serves int64
	// Callers is how many independent callers wait for the batch; 0 = 1. A write that needs an
	// fsync waits briefly for as many callers as the last fsync has released.
	Callers int
}

// Appended locates the first record of a batch. The other records follow consecutively.
type Appended struct {
	QueueOffset int64 // for a record that enters no queue: 0, or see [Batch.Number]
	Position    int64
	StoreTime   time.Time // of the whole batch, in whole milliseconds; never decreases
}

// Append writes a batch to the end of the log and its queue. A crash may keep only a prefix of the
// batch. The caller must not use b again. On success the records are readable, unless
// Config.Confirming or Config.ReadSynced defers that. With Config.SyncFlush and without opt.NoWait
// they are also synced. Append blocks for the write and that fsync. Appends that do not overlap in
// time are stored in call order.
//
// Errors: [ErrBadBatch] for an empty batch, [ErrFenced], [ErrReadOnly], [ErrDiskFull],
// [ErrNoEpoch], [ErrClosed], and the error of ctx, which Append may notice 5 ms late. After
// [ErrFlushTimeout] the records are stored and Appended is valid, but they may be unsynced. After
// [ErrBehind] they are not stored: the unsynced data stayed at its limit for Config.FlushTimeout.
// An append in flight that fails with the error of ctx, ErrFenced or ErrClosed may still be stored.
func (s *Store) Append(ctx context.Context, b *Batch, opt AppendOptions) (Appended, error) {
	if len(b.records) == 0 {
		b.recycle()
		return Appended{}, fmt.Errorf("store: append an empty batch: %w", ErrBadBatch)
	}
	if err := ctx.Err(); err != nil {
		b.recycle()
		return Appended{}, err
	}
	return s.appender.appendBatch(ctx, b, s.cfg.SyncFlush && !opt.NoWait && !s.cfg.Throwaway, opt)
}

// appendBatch implements Append. With wait it returns only when the batch is synced.
func (a *appender) appendBatch(ctx context.Context, b *Batch, wait bool, opt AppendOptions) (Appended, error) {
	if a.flusher.backpressure.on.Load() {
		if err := a.flusher.awaitRoom(ctx); err != nil {
			b.recycle()
			return Appended{}, err
		}
	}
	millis := nowMillis()
	q := a.queues.Find(b.topic, int(b.queueID))

	a.mu.Lock()
	nextVerdict := a.guard.nextVerdict.Load() // before a refusal, so that none is missed
	if err := a.refusalLocked(opt.purpose()); err != nil {
		isOnlyFull := a.onlyFullLocked()
		a.mu.Unlock()
		if opt.purpose() >= ForReceipt && a.flusher.repairInReserve(ctx.Done()) {
			return a.appendBatch(ctx, b, wait, opt)
		}
		if isOnlyFull && a.awaitCleaner(ctx, b, *nextVerdict) {
			return a.appendBatch(ctx, b, wait, opt)
		}
		b.recycle()
		if errors.Is(err, ErrDiskFull) {
			a.guard.noteRefusal(opt.purpose())
		}
		return Appended{}, err
	}
	if b.compacts != nil || b.drop {
		if err := a.outdatedLocked(b); err != nil {
			a.mu.Unlock()
			b.recycle()
			return Appended{}, err
		}
	}
	if err := a.admitLocked(b, opt); err != nil {
		a.mu.Unlock()
		// The ledger counts the cleaner's copies at once, but only a measurement sees the files that it has deleted.
		isDeletion := opt.purpose() == ForCleaning && b.compacts == nil
		mayFit := (opt.purpose() == ForMessage || isDeletion) && !b.remeasured && a.guard.ledger.mayGainRoom()
		if mayFit && a.remeasure(ctx, b) == nil {
			return a.appendBatch(ctx, b, wait, opt)
		}
		if opt.purpose() == ForMessage && a.awaitCleaner(ctx, b, *nextVerdict) {
			return a.appendBatch(ctx, b, wait, opt)
		}
		b.recycle()
		a.guard.noteRefusal(opt.purpose())
		return Appended{}, err
	}
	result := a.assignLocked(b, q, millis)
	position := result.Position + int64(len(b.records)) - 1
	g, role := a.joinLocked(b, wait, max(opt.Callers, 1))
	if opt.SyncLater {
		g.syncLater++
	}
	hurry, now := g.hurry, !wait || g.full() || g.complete()
	a.mu.Unlock() // the leader owns b from here on
	if hurry != nil && now {
		notify(hurry)
	}

	var err error
	if role == leader && !a.log.Faults.Active() { // each call that is open during a system call costs 1% of a send
		err = a.lead(g)
	} else {
		err = a.awaitWrite(ctx, g, role, wait)
	}
	if wait && err == nil {
		err = a.flusher.awaitSync(ctx, g, position)
	}
	if err != nil && !errors.Is(err, ErrFlushTimeout) {
		return Appended{}, err
	}
	return result, err
}

// write writes the group to the log and dispatches it. An error fences the store.
func (a *appender) write(g *group) error {
	defer func() {
		for i, b := range g.batches {
			b.recycle()
			g.batches[i] = nil
		}
	}()
	if err := a.health.fenced.Load(); err != nil {
		return *err
	}
	if g.act != nil {
		return a.actFor(g)
	}
	for _, b := range g.batches {
		if err := a.format.raise(b.format); err != nil {
			return err
		}
	}
	before := a.log.Active()
	if err := a.beginWrite(g.batches[0].storeTime, slices.ContainsFunc(g.batches, func(b *Batch) bool { return b.rolls })); err != nil {
		return a.health.fence(fmt.Errorf("start a file: %w", err))
	}
	synced := a.log.Durable()
	for _, b := range g.batches {
		offset, position := b.offset, b.position
		for i := range b.records {
			r := &b.records[i]
			queueOffset := b.number
			if !r.silent {
				queueOffset = offset
				offset++
			}
			switch rec := b.buf[r.at : r.at+r.size]; {
			case b.drop:
				patchDrop(rec, position, b.storeTime)
			case b.compacts != nil:
				patchCompaction(rec, position, b.storeTime)
			default:
				message.PatchRecord(rec, queueOffset, position, b.storeTime)
			}
			a.log.Add(b.buf, r.at, r.size, position, synced)
			position++
		}
	}
	if err := a.log.Commit(); err != nil {
		return a.health.fence(err)
	}
	a.log.Active().Newest.Store(g.batches[len(g.batches)-1].storeTime)
	for _, b := range g.batches {
		if a.cfg.defersDispatch() {
			break
		}
		if err := a.dispatcher.dispatchBatch(b); err != nil {
			// The records are written and their queue entries are in memory. This group succeeds, but no other may
			// follow.
			_ = a.health.fence(err) // reported by Err and Config.Fenced
		}
	}
	a.wrote(a.log.Active() != before)
	return nil
}

// rollMillis is the minimum time between two log files that compactions start.
const rollMillis = 1000

// beginWrite prepares the log for a write at a store time. A compaction starts new files of
// every kind, so that its copies do not keep the files of the records that it removes.
func (a *appender) beginWrite(now int64, compacts bool) error {
	if compacts && now-a.rolledAt >= rollMillis && a.log.Active() != nil && a.log.Written() >= a.log.Active().Base {
		a.rolledAt = now
		a.signals.rollDue.Store(true)
		a.signals.wakeJanitor()
		if err := a.log.Roll(now); err != nil {
			return err
		}
	}
	return a.log.Begin(now)
}

// wrote notifies the other parts of a write. rolled means that it started a file.
func (a *appender) wrote(rolled bool) {
	if a.cfg.SyncFlush && !a.cfg.Throwaway && !a.guard.tight.Load() { // the rule for space does not count zeros
		a.log.WriteZerosAhead()
	}
	written := a.log.Written()
	if !a.cfg.defersDispatch() {
		a.dispatcher.dispatched.Store(written)
	}
	a.flusher.noteWritten(rolled)
	a.guard.noteUse()
	if a.cfg.Written != nil {
		a.cfg.Written(written)
	}
}

// start resumes positions, store times and queue offsets from the end of the log.
func (a *appender) start() error {
	last := a.log.Written()
	if a.health.readOnly == nil && last >= a.log.First() {
		rec, err := a.log.ReadOne(last)
		if err != nil {
			return err
		}
		if a.mu.storeTime, err = storeTimeOfEntry(rec); err != nil {
			return commitlog.Corruptf(a.log.Dir, last, "%v", err)
		}
		a.log.Active().Newest.Store(a.mu.storeTime)
	} else if f := a.log.Active(); f != nil {
		a.mu.storeTime = f.Header.Created
	}
	if err := a.resumeOffsets(); err != nil {
		return err
	}
	if a.cfg.Throwaway { // it is unknown whether the last file deletes a topic
		a.dispatcher.dropped.Store(max(last, a.dispatcher.dropped.Load()))
	}
	a.mu.next = last + 1
	a.refuseLocked()
	a.log.Frozen = a.health.readOnly != nil
	a.dispatcher.live = true
	return nil
}

// stop refuses further appends and waits for those in flight.
func (a *appender) stop() {
	a.mu.Lock()
	a.mu.ended = true
	a.refuseLocked()
	idle := a.idleLocked()
	a.mu.Unlock()
	if idle != nil {
		<-idle
	}
	a.background.Wait()
}

// updateRefusal applies a change of the store's health to new appends.
func (a *appender) updateRefusal() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refuseLocked()
}

// refuseLocked sets the error that new appends get.
func (a *appender) refuseLocked() {
	switch full, fenced := a.health.full.Load(), a.health.fenced.Load(); {
	case a.mu.ended:
		a.mu.refuse = ErrClosed
	case fenced != nil:
		a.mu.refuse = *fenced
	case a.health.readOnly != nil:
		a.mu.refuse = a.health.readOnly
	case full != nil:
		a.mu.refuse = full
	case a.mu.noEpoch:
		a.mu.refuse = ErrNoEpoch
	default:
		a.mu.refuse = nil
	}
}

func (a *appender) setNoEpoch(v bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.noEpoch = v
	a.refuseLocked()
}

func (o AppendOptions) purpose() Purpose {
	switch {
	case o.Frees:
		return ForCleaning
	case o.UseReserve:
		return max(o.Purpose, ForDelivery)
	}
	return o.Purpose
}

// refusalLocked returns the error for an append before its admission. A full store refuses only new messages here.
func (a *appender) refusalLocked(p Purpose) error {
	if p != ForMessage && a.onlyFullLocked() {
		return nil
	}
	return a.mu.refuse
}

// onlyFullLocked reports whether the disk guard refuses appends, and nothing else does.
func (a *appender) onlyFullLocked() bool {
	_, full := a.mu.refuse.(*DiskFullError)
	return full && !a.mu.noEpoch
}

func (a *appender) admitLocked(b *Batch, opt AppendOptions) error {
	if !a.guard.active() {
		return nil
	}
	return a.guard.ledger.admit(b, opt, a.mu.next+int64(len(b.records))-1)
}

// fitsLocked reports whether only the guard refuses a write that frees space, and the write fits.
func (a *appender) fitsLocked(bytes int64) bool { return a.onlyFullLocked() && a.guard.fits(bytes) }

func (a *appender) nextPosition() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.next
}

// rollIdle starts an empty file, so that the last one can be deleted. It does nothing while a write is in flight.
func (a *appender) rollIdle() {
	a.mu.Lock()
	if a.mu.refuse != nil && !a.fitsLocked(reserveSlack) || a.mu.writing {
		a.mu.Unlock()
		return
	}
	a.mu.writing = true
	a.mu.Unlock()
	err := a.lead(&group{act: func() error {
		if err := a.log.StartFile(nowMillis()); err != nil {
			return a.health.fence(fmt.Errorf("start a file: %w", err))
		}
		a.flusher.noteWritten(true)
		return nil
	}})
	if err == nil {
		a.signals.wakeFlusher() // which closes the file
	}
}

// prepareFile creates the next commit-log file in advance, if the leader has requested it.
func (a *appender) prepareFile() {
	if !a.signals.prepareDue.Swap(false) {
		return
	}
	if err := a.log.PrepareNext(); err != nil {
		a.cfg.Logger.Warn("store: cannot prepare the next commit-log file; it will be created when needed", "dir", a.cfg.Dir, "err", err)
	}
}
