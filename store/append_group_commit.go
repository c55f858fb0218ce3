package store

import (
	"context"
	"errors"
	"runtime"
	"time"
)

// Appends use group commit. A write costs far more than its record, and an fsync a hundred times more, so callers
// that arrive during one share the next.
//
//	Append:  lock; assign offsets and position
//	         no write in flight -> lead: write the caller's batch at once
//	         otherwise          -> join the last pending group, or open one
//	         unlock; the group's opener waits for its turn to lead, the others for the write
//	lead:    seal the entries, call WriteBatch once, dispatch, pass the turn to the
//	         opener of the next group, wake the callers of this group
//
// A single caller uses no channel and no other goroutine. A leader writes only its own group, so no caller writes for
// others indefinitely. Positions are assigned under the lock in the order of joining, and groups are written in the
// order of opening, so the log has no gaps under any schedule.
//
// Rejected: one writer goroutine fed by a channel (the hand-off costs a single caller more than the write), a done
// channel per caller (three allocations), and syncing in the leader (the next group could not be written meanwhile,
// and a hanging fsync would block all callers).
const (
	// A group that has reached either limit is full. A larger batch still goes into one group and one file.
	maxGroupBytes   = 1 << 20
	maxGroupEntries = 4096
	// A leader yields at most maxGather times so that others can join, and at most maxIdleGather times without a new
	// caller. Once is not enough: an idle processor may resume the leader before any other goroutine has run.
	maxGather     = 16
	maxIdleGather = 3
	// maxFlushWait limits how long a group that needs an fsync stays open while the previous fsync runs.
	maxFlushWait = 20 * time.Millisecond
	// maxReturn limits the following wait for the callers that this fsync released. maxSkip limits how many groups
	// skip that wait after it was unsuccessful.
	maxReturn = time.Millisecond
	maxSkip   = 63
)

// group holds batches that are written together.
type group struct {
	batches []*Batch
	room    int64 // bytes until it is full
	entries int
	callers int
	waiters int // callers that wait for the sync

	syncLater int // batches with AppendOptions.SyncLater

	// done is closed when the group is written or has failed, and is created on demand. synced is closed when the
	// group is synced or has failed.
	done, synced chan struct{}
	// turn makes the opener the leader, and is nil without one. Capacity 1, so the previous leader never blocks.
	turn chan struct{}
	// hurry makes a leader stop holding the group open. One signal suffices. It is nil unless the leader waits.
	hurry chan struct{}
	// Guarded by appender.mu: the turn has been given; the opener has left.
	given, orphan bool
	// awaited is the number of known callers: those present when the lead was passed on, and those that the previous
	// group then released. Guarded by appender.mu.
	awaited int
	// expected is the number of callers that the leader waits for, or 0 if unknown. Guarded by appender.mu.
	expected int

	// act runs instead of a write of batches; see appender.exclusive.
	act func() error

	err      error // of the write; set before done is closed
	flushErr error // of the sync; set before synced is closed
}

func (g *group) complete() bool { return g.expected > 0 && g.callers >= g.expected }

func (g *group) full() bool {
	return g.act != nil || g.room <= 0 || g.entries >= maxGroupEntries
}

// role is what a caller of Append does for its group.
type role int

const (
	follower role = iota // wait
	leader               // write: the group has only the caller's batch
	gatherer             // let others join, then write
	opener               // wait for the turn, then act as a gatherer
)

// joinLocked puts the batch into a group.
func (a *appender) joinLocked(b *Batch, wait bool, callers int) (*group, role) {
	var g *group
	var r role
	n := len(a.mu.pending)
	alone := a.mu.lastCallers <= 1
	switch {
	case !a.mu.writing && alone && !wait:
		g, r = &a.solo, leader
		*g = group{batches: g.batches[:0]}
	case !a.mu.writing && alone && a.flusher.busy.Load() == nil:
		g, r = &group{}, leader // the flusher will hold it
	case !a.mu.writing:
		g, r = &group{given: true, awaited: a.mu.lastCallers}, gatherer // this caller may be one of lastCallers
		a.mu.pending = append(a.mu.pending, g)
	case n > 0 && !a.mu.pending[n-1].full():
		g, r = a.mu.pending[n-1], follower
	default:
		g, r = &group{turn: a.newTurn()}, opener
		a.mu.pending = append(a.mu.pending, g)
	}
	a.mu.writing = true
	if len(g.batches) == 0 {
		g.room = a.cfg.writeBytes()
	}
	g.batches = append(g.batches, b)
	g.room -= int64(b.bytes)
	g.entries += len(b.records)
	if !wait {
		callers = 1 // only the wait for an fsync's callers takes time
	}
	g.callers += callers
	if wait {
		g.waiters += callers
		if g.synced == nil {
			g.synced = make(chan struct{})
		}
	} else if r == follower && g.done == nil {
		g.done = make(chan struct{})
	}
	return g, r
}

func (a *appender) newTurn() chan struct{} {
	if c, ok := a.turns.Get().(chan struct{}); ok {
		return c
	}
	return make(chan struct{}, 1)
}

// awaitWrite performs the caller's role until its group is written or ctx is done. A follower that waits for the
// group's sync does not also wait for the write.
func (a *appender) awaitWrite(ctx context.Context, g *group, r role, sync bool) error {
	switch r {
	case leader:
		return a.leadWhile(ctx, g, func(a *appender, _ context.Context, g *group) error { return a.lead(g) })
	case gatherer:
		return a.leadWhile(ctx, g, (*appender).leadPending)
	case opener:
		if err := a.flusher.await(ctx, g.turn); err != nil {
			if a.leave(g) {
				return err
			}
			<-g.turn // the turn is already given, so the group needs this caller
		}
		a.turns.Put(g.turn)
		return a.leadWhile(ctx, g, (*appender).leadPending)
	}
	if sync {
		return nil
	}
	if err := a.flusher.await(ctx, g.done); err != nil {
		return err
	}
	return g.err
}

// leadWhile leads the group. An injected disk fault may block the write for long. Another goroutine then leads, so
// that the caller can return when ctx is done.
func (a *appender) leadWhile(ctx context.Context, g *group, lead func(*appender, context.Context, *group) error) error {
	if !a.log.Faults.Active() {
		return lead(a, ctx, g)
	}
	led := make(chan error, 1) // the caller may have left
	a.background.Go(func() { led <- lead(a, context.Background(), g) })
	select {
	case err := <-led:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leave gives up the role of an opener. It returns false if the turn was already given.
func (a *appender) leave(g *group) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	g.orphan = !g.given
	return g.orphan
}

// leadPending leads the first pending group, which is g.
func (a *appender) leadPending(ctx context.Context, g *group) error {
	a.awaitFlusher(ctx, g)
	a.gather(g)
	a.mu.Lock()
	n := copy(a.mu.pending, a.mu.pending[1:])
	a.mu.pending[n] = nil
	a.mu.pending = a.mu.pending[:n]
	a.mu.Unlock()
	return a.lead(g)
}

// gather yields while callers keep joining and known callers are missing. Otherwise those that the last group
// released would miss this one, and small groups would alternate. A leader whose predecessor was alone does not wait.
// The write does not release callers that wait for fsync, so their number is unknown.
func (a *appender) gather(g *group) {
	callers, idle := 0, 0
	for range maxGather {
		a.mu.Lock()
		now, enough := g.callers, a.mu.lastCallers <= 1 || g.full() || g.waiters == 0 && g.callers >= g.awaited
		a.mu.Unlock()
		if now == callers {
			idle++
		} else {
			callers, idle = now, 0
		}
		if enough || idle == maxIdleGather {
			return
		}
		runtime.Gosched()
	}
}

// awaitFlusher keeps a group open if all its callers wait for fsync, until the running fsync has finished and its
// callers have appended again. This costs them no time, and one fsync serves them all. Otherwise they would split
// into sets that alternate.
//
// It returns early when the group is full, a caller that needs no fsync joins, the fsync takes unusually long, or the
// others do not return within half the last fsync's duration. Such timeouts make it back off.
func (a *appender) awaitFlusher(ctx context.Context, g *group) {
	if !a.cfg.SyncFlush {
		return
	}
	a.mu.Lock()
	open := g.waiters == g.callers && !g.full()
	if open {
		g.hurry = make(chan struct{}, 1)
	}
	a.mu.Unlock()
	if !open {
		return
	}
	here := 0
	if busy := a.flusher.busy.Load(); busy != nil {
		if !a.leaveOpen(ctx, g, *busy, maxFlushWait) {
			return
		}
		a.mu.Lock()
		here = g.callers
		a.mu.Unlock()
	}
	released := int(a.flusher.served.Load())
	patience := min(time.Duration(a.flusher.took.Load())/2, maxReturn)
	if released <= 1 || patience <= 0 {
		return
	}
	if a.skip > 0 {
		a.skip--
		return
	}
	a.mu.Lock()
	g.expected = here + released
	complete := g.complete()
	a.mu.Unlock()
	if complete {
		return
	}
	a.leaveOpen(ctx, g, nil, patience)
	a.mu.Lock()
	complete = g.complete()
	a.mu.Unlock()
	if complete {
		a.missed = 0
		return
	}
	a.missed = min(2*a.missed+1, maxSkip)
	a.skip = a.missed
}

// leaveOpen reports whether c was closed within the time limit. A signal on hurry or the end of ctx ends it early.
func (a *appender) leaveOpen(ctx context.Context, g *group, c <-chan struct{}, patience time.Duration) bool {
	timer := a.flusher.newTimer(patience)
	defer a.flusher.putTimer(timer)
	select {
	case <-c:
		return true
	case <-g.hurry:
	case <-ctx.Done():
	case <-timer.C:
	}
	return false
}

// lead writes the group, passes the lead on and wakes the callers.
func (a *appender) lead(g *group) error {
	a.log.Faults.AwaitWrite()
	err := a.write(g)
	g.err = err
	done, synced := g.done, g.synced
	syncsLater := g.syncLater > 0 && g.syncLater == len(g.batches)
	readersWait := a.cfg.SyncFlush && a.cfg.ReadSynced && !a.cfg.Throwaway && !syncsLater

	a.mu.Lock()
	a.mu.lastCallers = g.callers
	var next *group
	var idle chan struct{}
	orphan := false
	if len(a.mu.pending) > 0 {
		next = a.mu.pending[0]
		next.given, next.awaited = true, next.callers+g.callers
		orphan = next.orphan
	} else {
		a.mu.writing = false
		idle, a.mu.idle = a.mu.idle, nil
	}
	a.mu.Unlock()

	// From here on another leader may run, and owns a.solo.
	if done != nil {
		close(done)
	}
	if synced != nil {
		if err != nil {
			close(synced)
		} else {
			a.flusher.enqueueSync(g)
		}
	} else if readersWait {
		a.flusher.syncEarly()
	}
	switch {
	case idle != nil:
		close(idle)
	case orphan:
		a.background.Go(func() { _ = a.leadPending(context.Background(), next) }) // its callers get the error
	case next != nil:
		next.turn <- struct{}{}
	}
	return err
}

// exclusive runs act between two writes, ordered with the appends. before runs first, under the lock that assigns
// positions. act does not run if before fails, or if ctx ends before its turn.
func (a *appender) exclusive(ctx context.Context, before, act func() error) error {
	return a.exclusiveFreeing(ctx, 0, before, act)
}

// exclusiveFreeing is exclusive for a write of bytes that frees space (AppendOptions.Frees). 0 means any other write.
func (a *appender) exclusiveFreeing(ctx context.Context, bytes int64, before, act func() error) error {
	a.mu.Lock()
	err := a.mu.refuse
	if errors.Is(err, ErrNoEpoch) || bytes > 0 && a.fitsLocked(bytes) { // only appends need an epoch
		err = nil
	}
	if _, guarded := err.(*DiskFullError); guarded && a.guard.allowsReplication() {
		err = nil
	}
	if err == nil && before != nil {
		err = before()
	}
	if err != nil {
		a.mu.Unlock()
		return err
	}
	g, r := &group{act: act, callers: 1}, leader
	if a.mu.writing {
		g.turn, r = a.newTurn(), opener
		a.mu.pending = append(a.mu.pending, g)
	}
	a.mu.writing = true
	a.mu.Unlock()
	return a.awaitWrite(ctx, g, r, false)
}

// actFor runs the action of a group without batches, unless its caller has left.
func (a *appender) actFor(g *group) error {
	a.mu.Lock()
	orphan := g.orphan
	a.mu.Unlock()
	if orphan {
		return nil
	}
	return g.act()
}

// idleLocked returns a channel that is closed when the leader has finished, or nil without one.
func (a *appender) idleLocked() chan struct{} {
	if a.mu.writing && a.mu.idle == nil {
		a.mu.idle = make(chan struct{})
	}
	return a.mu.idle
}

// awaitLeaders waits until no appender is the leader. While appends are refused, each leader
// returns at once and no new one starts.
func (a *appender) awaitLeaders(stop <-chan struct{}) error {
	a.mu.Lock()
	idle := a.idleLocked()
	a.mu.Unlock()
	if idle == nil {
		return nil
	}
	select {
	case <-idle:
		return nil
	case <-stop:
		return ErrClosed
	}
}
