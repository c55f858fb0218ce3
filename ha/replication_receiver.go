package ha

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Receiver is the slave's side of replication. It connects to the current master and copies
// its log. It is safe for concurrent use. Java: HAClient.
type Receiver struct {
	guards
	cfg   ReceiverConfig
	rate  rate
	hurry chan struct{} // capacity 1: skips the pause before the next dial

	mu     sync.Mutex // guards what follows
	status ReceiverStatus
}

// NewReceiver validates cfg and returns a Receiver. Nothing runs until Run is called.
func NewReceiver(cfg ReceiverConfig) (*Receiver, error) {
	cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	r := &Receiver{cfg: cfg, hurry: make(chan struct{}, 1)}
	r.status.MasterID = -1
	return r, nil
}

// firstRedial is the first pause between attempts. It doubles with each failure.
const firstRedial = 100 * time.Millisecond

// Run follows the master until ctx ends, and does not use the log after it returns. It
// redials with exponential backoff after every error, because even a refusal may be fixed
// on the master's side.
//
// Run notifies the master that it is stopping. If ctx is cancelled with a custom cause, it
// drops the connection without notice, as in a crash.
func (r *Receiver) Run(ctx context.Context) {
	pause := time.Duration(0)
	reported := ""
	for ctx.Err() == nil {
		begun := time.Now()
		followed, addr, err := r.connect(ctx)
		if followed {
			reported = ""
		}
		if followed && time.Since(begun) >= r.cfg.Redial {
			pause = 0
		}
		pause = min(max(2*pause, min(firstRedial, r.cfg.Redial)), r.cfg.Redial)
		if ctx.Err() != nil {
			return
		}
		if err.Error() != reported {
			reported = err.Error()
			r.cfg.OnEvent(MasterDisconnected{Addr: addr, Err: err, Retry: pause})
		}
		if r.pause(ctx, pause) {
			pause = 0
		}
	}
}

// Hurry makes a disconnected slave redial immediately. Call it when the master is likely to
// be reachable again. It does not block.
func (r *Receiver) Hurry() {
	r.mu.Lock()
	following := r.status.Connected
	r.mu.Unlock()
	if following {
		return
	}
	signal(r.hurry)
}

// ReceiverStatus is a slave's snapshot of replication progress.
type ReceiverStatus struct {
	Connected bool
	Addr      string    // address of the current or last master
	MasterID  int64     // -1 before the first connection
	Epoch     int64     // the master's epoch
	Since     time.Time // when it connected or disconnected
	Position  int64     // end of the slave's log
	MasterEnd int64     // end of the master's log, as last reported
	Confirmed int64     // as last reported by the master, at most Position
	// LastRead is when data or a heartbeat last arrived, and LastWrite when an
	// acknowledgement was last sent. The zero time means never.
	LastRead, LastWrite time.Time
	// BytesPerSecond is the receive rate over the last one or two seconds.
	BytesPerSecond float64
	Err            error // why the slave is not following
}

// Status returns the slave's progress.
func (r *Receiver) Status() ReceiverStatus {
	_, end := r.cfg.Log.Bounds()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.status
	s.Position = end
	s.Confirmed = min(s.Confirmed, end)
	s.BytesPerSecond = r.rate.perSecond(time.Now())
	return s
}

// connect follows the master until the connection ends. err is never nil.
func (r *Receiver) connect(ctx context.Context) (followed bool, addr string, err error) {
	dialling, cancel := context.WithTimeout(ctx, r.cfg.Redial)
	conn, err := r.cfg.Dial(dialling)
	cancel()
	if err != nil {
		err = fmt.Errorf("ha: dial the master: %w", err)
		r.lost(err)
		return false, "", err
	}
	w := newWire(conn, readBytes, r.cfg.Housekeeping, expecting(kindMasterHello, maxHelloBytes))
	detach := context.AfterFunc(ctx, func() { w.stop(endOf(ctx)) })
	f := &follower{r: r, wire: w}
	err = f.run(ctx)
	detach()
	if ctx.Err() != nil {
		err = endOf(ctx) // the same error whether the log or the connection noticed first
	}
	if errors.Is(err, ErrConfirmedMissing) || errors.Is(err, ErrDiverged) {
		err = fmt.Errorf("%w; to keep the slave's log, stop the master, move its directory away and start it again; "+
			"to keep the master's, do that with the slave", err)
	}
	r.lost(err)
	w.close(err)
	return f.followed, w.peer(), err
}

// pause waits before the next attempt. It returns true if Hurry ended the wait.
func (r *Receiver) pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	case <-r.hurry:
		return true
	}
	return false
}

// lost records that the slave is disconnected, and why.
func (r *Receiver) lost(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.status.Connected {
		r.status.Connected, r.status.Since = false, time.Now()
	}
	r.status.Err = err
}

// follower is the slave's side of one connection, and runs on one goroutine. While it
// writes to the log, new frames wait in the connection's buffers. It then writes them as
// one batch.
type follower struct {
	r        *Receiver
	wire     *wire
	master   *masterHello
	first    int64 // first position of the slave's log
	end      int64 // last position of the slave's log
	known    int64 // last position passed to Log.Confirm; starts at 0 because a reopened log needs it again
	followed bool
	records  [][]byte
	out      []byte
}

// run is the whole protocol of a slave: exchange hellos, make the log match the master's, then
// append and acknowledge until an error.
func (f *follower) run(ctx context.Context) error {
	mine, err := f.handshake()
	if err != nil {
		return err
	}
	if err := f.agree(ctx, mine); err != nil {
		return err
	}
	// The first ack of an empty log can put the slave in sync, so a broker gets ready before it.
	if log, ok := f.r.cfg.Log.(interface{ PrepareEmpty(context.Context) error }); ok && f.end == 0 {
		if err := log.PrepareEmpty(ctx); err != nil {
			return fmt.Errorf("ha: prepare the empty log: %w", err)
		}
	}
	f.wire.limit = expecting(kindData, f.r.cfg.MaxFrameBytes)
	if err := f.ack(); err != nil {
		return err
	}
	f.followed = true
	r := f.r
	r.mu.Lock()
	r.status.Connected = true
	r.status.Addr = f.wire.peer()
	r.status.MasterID = f.master.id
	r.status.Epoch = f.master.epoch
	r.status.Since = time.Now()
	r.status.MasterEnd = f.master.end
	r.status.Confirmed = f.master.confirmed
	r.status.Err = nil
	r.mu.Unlock()
	r.cfg.OnEvent(MasterConnected{ID: f.master.id, Addr: f.wire.peer(), Epoch: f.master.epoch, Position: f.end})
	for {
		if err := f.receive(ctx); err != nil {
			return err
		}
	}
}

// handshake sends the slave's hello and reads the master's.
func (f *follower) handshake() (mine *slaveHello, err error) {
	cfg := &f.r.cfg
	mine = &slaveHello{
		cluster: cfg.Cluster, group: cfg.Group, id: cfg.ID, incarnation: cfg.Incarnation,
		highest: cfg.Promises.Highest(), fromLast: cfg.FromLastFile,
	}
	// Retention may delete files at any time, so take the first position from the epochs.
	mine.epochs = cfg.Log.Epochs()
	mine.first, mine.end = cfg.Log.Bounds()
	if len(mine.epochs) > 0 {
		mine.first = mine.epochs[0].First
	}
	if err := f.wire.write(appendSlaveHello(nil, mine), cfg.Housekeeping); err != nil {
		return nil, err
	}
	body, err := f.next(kindMasterHello, time.Time{})
	if err != nil {
		return nil, err
	}
	f.master, err = parseMasterHello(body)
	return mine, err
}

// agree truncates or resets the log so that it matches the master's (rule 6). It computes
// the divergence itself from the master's epochs, rather than trust the master's result.
func (f *follower) agree(ctx context.Context, mine *slaveHello) error {
	cfg, m := &f.r.cfg, f.master
	if m.id == cfg.ID || m.id < 0 {
		return fmt.Errorf("ha: the master at %s has id %d and this slave has id %d; give each replica its own id, 0 or more: %w",
			f.wire.peer(), m.id, cfg.ID, ErrWrongGroup)
	}
	if m.epoch < cfg.Promises.Highest() {
		return f.oldEpoch()
	}
	if len(m.epochs) > 0 && m.epochs[len(m.epochs)-1].Number > m.epoch {
		return fmt.Errorf("ha: master of epoch %d: %w: its log has epoch %d", m.epoch, ErrBadEpochs, m.epochs[len(m.epochs)-1].Number)
	}
	keep, divergeErr := Diverge(m.epochs, m.first, m.end, mine.epochs, mine.end)
	confirmed := cfg.Log.Confirmed()
	givenUp := GivenUp(mine.epochs, confirmed, cfg.LossEpoch, m.epoch)
	mayDiscardLog := !cfg.KeepOld && m.begin > mine.first && (confirmed < m.begin || givenUp)
	switch {
	case errors.Is(divergeErr, ErrTooFarBehind) && mayDiscardLog:
		keep = 0
	case divergeErr != nil:
		return divergeErr
	case m.contradicts(mine, keep):
		return fmt.Errorf("ha: the master at %s expects this log to end at %d and restart at %d, but the epoch histories match up to %d: %w",
			f.wire.peer(), m.keep, m.begin, keep, ErrBadEpochs)
	}
	if keep > 0 {
		common, err := f.compare(keep)
		if err != nil {
			return err
		}
		if common < keep && (m.epoch > 0 || common < mine.first) {
			return fmt.Errorf("ha: the epoch histories of this slave (%s) and the master at %s (%s) match up to position %d, but the records differ; "+
				"if one log is from another group or was salvaged, clear it: %w",
				epochsText(mine.epochs), f.wire.peer(), epochsText(m.epochs), keep, ErrDiverged)
		}
		keep = common
	}
	truncatesConfirmed := keep > 0 && keep < confirmed
	discardsConfirmed := keep == 0 && confirmed >= max(mine.first, 1)
	lost := int64(0)
	if divergeErr == nil && (truncatesConfirmed || discardsConfirmed) {
		lost = confirmed - keep
	}
	if lost > 0 && !givenUp {
		return fmt.Errorf("ha: the log of the master at %s (epoch %d) matches this slave's only up to position %d, but records up to %d are confirmed: %w",
			f.wire.peer(), m.epoch, keep, confirmed, ErrConfirmedMissing)
	}
	// Rule 3: promise the epoch before the first ack under it, so that no older master is
	// followed afterwards.
	if m.epoch > cfg.Promises.Highest() {
		if err := cfg.Promises.Promise(ctx, m.epoch); err != nil {
			return fmt.Errorf("ha: promise epoch %d: %w", m.epoch, err)
		}
	}
	f.first, f.end = mine.first, mine.end
	switch {
	case keep == 0 && m.begin > 0:
		return f.resetLog(ctx, mine, divergeErr)
	case keep < mine.end || hasUnusedEpoch(mine.epochs, m.epochs, keep):
		if err := cfg.Log.Cut(ctx, keep); err != nil {
			return fmt.Errorf("ha: truncate the log after position %d: %w", keep, err)
		}
		f.end = keep
		if keep < mine.end {
			cfg.OnEvent(Truncated{From: mine.end, To: keep, Epoch: m.epoch, Confirmed: lost})
		}
	}
	return f.checkEnd()
}

// contradicts reports whether the master's instructions do not fit keep, the last position that
// the slave has found to be in both logs.
func (m *masterHello) contradicts(mine *slaveHello, keep int64) bool {
	logWasUsed := mine.end > 0 || mine.first > 1
	restartMissing := keep == 0 && m.begin == 0 && logWasUsed
	restartNeedless := keep > 0 && m.begin > 0
	return keep != m.keep || restartMissing || restartNeedless
}

// hasUnusedEpoch reports whether the slave has an epoch that starts after end and that the
// master lacks. That happens when the slave was elected and then replaced. The epoch must
// be removed, because the next records may belong to an older one.
func hasUnusedEpoch(mine, masters []Epoch, end int64) bool {
	return slices.ContainsFunc(mine, func(e Epoch) bool { return e.First > end && !slices.Contains(masters, e) })
}

// compare returns the last position up to keep at which the master's checksums show that
// the records match. It returns 0 if none matches, and keep if the master sent none.
func (f *follower) compare(keep int64) (int64, error) {
	common := keep
	for _, s := range f.master.sums {
		if s.position > common || s.position < 1 {
			return 0, fmt.Errorf("ha: from %s: %w: record checksum at position %d is outside 1..%d", f.wire.peer(), ErrBadFrame, s.position, common)
		}
		sum, ok, err := sumOf(f.r.cfg.Log, s.position)
		if err != nil {
			return 0, err
		}
		if !ok || sum == s.sum {
			return s.position, nil
		}
		common = s.position - 1
	}
	if common < keep {
		return 0, nil
	}
	return keep, nil
}

// resetLog discards the log and restarts it at the position that the master sent.
func (f *follower) resetLog(ctx context.Context, mine *slaveHello, divergeErr error) error {
	cfg, m := &f.r.cfg, f.master
	f.wire.limit = expecting(kindState, cfg.MaxFrameBytes)
	state, err := f.next(kindState, time.Time{})
	if err != nil {
		return err
	}
	if err := cfg.Log.Begin(ctx, m.begin, state); err != nil {
		return fmt.Errorf("ha: restart the log at position %d: %w", m.begin, err)
	}
	f.first, f.end = m.begin, m.begin-1
	cfg.OnEvent(Restarted{From: mine.end, Position: m.begin, Epoch: m.epoch, Err: divergeErr})
	return f.checkEnd()
}

// checkEnd verifies that the log ends at the expected position.
func (f *follower) checkEnd() error {
	if _, end := f.r.cfg.Log.Bounds(); end != f.end {
		return fmt.Errorf("ha: the log ends at position %d, want %d", end, f.end)
	}
	return nil
}

// receive writes and acknowledges all buffered data frames together. If none arrives in
// time, it sends an ack as a heartbeat.
func (f *follower) receive(ctx context.Context) error {
	r := f.r
	body, err := f.next(kindData, f.wire.lastWrite.Add(r.cfg.Heartbeat))
	if errors.Is(err, errIdle) {
		if cap(f.records) > 4096 {
			f.records = nil
		}
		return f.ack()
	}
	if err != nil {
		return err
	}
	var b Batch
	var head dataHead
	bytes := 0
	f.records = f.records[:0]
	for {
		had := len(f.records)
		if head, f.records, err = parseData(body, f.records); err == nil {
			err = f.check(head, f.end+1+int64(had))
		}
		if err != nil {
			return fmt.Errorf("ha: from %s: %w", f.wire.peer(), err)
		}
		bytes += headerBytes + len(body)
		if head.count > 0 && had > 0 && head.epoch != b.Epoch {
			// A batch has one epoch, so write the earlier records first.
			b.Records = f.records[:had]
			if err := f.append(ctx, b); err != nil {
				return err
			}
			f.records = f.records[:copy(f.records, f.records[had:])]
			had = 0
		}
		if had == 0 {
			b = Batch{First: head.first, Epoch: head.epoch}
		}
		if !f.wire.ready(kindData) {
			break
		}
		if body, err = f.next(kindData, time.Time{}); err != nil {
			return err
		}
	}
	if b.Records = f.records; len(b.Records) > 0 {
		if err := f.append(ctx, b); err != nil {
			return err
		}
		if err := f.ack(); err != nil {
			return err
		}
	}
	now := time.Now()
	r.rate.add(now, int64(bytes))
	r.mu.Lock()
	r.status.LastRead = now
	r.status.MasterEnd, r.status.Confirmed = head.end, max(r.status.Confirmed, head.confirmed)
	r.mu.Unlock()
	if up := min(head.confirmed, f.end); up > f.known {
		if err := r.cfg.Log.Confirm(up); err != nil {
			return fmt.Errorf("ha: confirm position %d: %w", up, err)
		}
		f.known = up
	}
	return nil
}

// check refuses a data frame that does not continue the log, or does not fit the master's
// epoch history.
func (f *follower) check(h dataHead, next int64) error {
	m := f.master
	if h.first != next {
		return fmt.Errorf("%w: the records start at position %d, want %d", ErrBadFrame, h.first, next)
	}
	if h.confirmed > h.end || h.end < m.end {
		return fmt.Errorf("%w: confirmed position %d and log end %d are inconsistent; the previous end was %d", ErrBadFrame, h.confirmed, h.end, m.end)
	}
	m.end = h.end
	if h.count == 0 {
		if h.epoch != m.epoch {
			return fmt.Errorf("%w: a heartbeat of epoch %d from the master of epoch %d", ErrBadFrame, h.epoch, m.epoch)
		}
		return nil
	}
	last := h.first + int64(h.count) - 1
	for k, e := range m.epochs {
		if e.Number == h.epoch && h.first >= e.First && (k+1 == len(m.epochs) || last < m.epochs[k+1].First) {
			return nil
		}
	}
	return fmt.Errorf("%w: records %d..%d of epoch %d do not fit the master's epochs %s", ErrBadFrame, h.first, last, h.epoch, epochsText(m.epochs))
}

// append writes records to the log.
func (f *follower) append(ctx context.Context, b Batch) error {
	if err := f.oldEpoch(); err != nil {
		return err
	}
	if err := f.r.cfg.Log.Append(ctx, b); err != nil {
		return fmt.Errorf("ha: write records %d..%d to the log: %w", b.First, b.Last(), err)
	}
	f.end = b.Last()
	return nil
}

// ack acknowledges the end of the log. Rule 3: it checks the promise after the records are
// written. A later promise reads the end of the log afterwards, so its report covers this
// ack.
func (f *follower) ack() error {
	if err := f.oldEpoch(); err != nil {
		return err
	}
	f.out = appendAck(f.out[:0], ackBody{position: f.end, epoch: f.master.epoch})
	// Time already spent waiting for the master counts against the write timeout.
	if err := f.wire.write(f.out, f.wire.silence-f.wire.quiet); err != nil {
		return err
	}
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	f.r.status.LastWrite = f.wire.lastWrite
	return nil
}

// oldEpoch returns an error if the replica has promised an epoch above the master's.
func (f *follower) oldEpoch() error {
	if highest := f.r.cfg.Promises.Highest(); highest > f.master.epoch && !f.r.lacks(guardFence) {
		return fmt.Errorf("ha: the master at %s has epoch %d, but this replica has promised epoch %d: %w", f.wire.peer(), f.master.epoch, highest, ErrOldEpoch)
	}
	return nil
}

// next returns the body of the next frame, which must be of kind want. A goodbye becomes an
// error.
func (f *follower) next(want frameKind, until time.Time) ([]byte, error) {
	kind, body, err := f.wire.next(until)
	switch {
	case err != nil:
		return nil, err
	case kind == want:
		return body, nil
	case kind != kindGoodbye:
		return nil, fmt.Errorf("ha: from %s: %w: want %v, got %v", f.wire.peer(), ErrBadFrame, want, kind)
	}
	g, err := parseGoodbye(body)
	if err == nil {
		err = refusedBy(f.wire.peer(), g)
	}
	return nil, err
}
