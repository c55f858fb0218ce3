package ha

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// InSync is a master's view of its slaves' progress during one epoch. It decides when an
// append may be acknowledged, and which replicas belong in the in-sync set. It is a state
// machine without goroutines or clocks. The caller reports each event to it under one
// mutex. No method blocks.
//
//	required  = the stored set + the requested set + a joining replica
//	confirmed = the position that all required replicas have; it never decreases
//
// Every replica that can be elected must have every acknowledged append. The controller
// elects from the stored set, so the required set must always contain the stored set (rule
// 1). This holds although the controller's responses may be delayed, duplicated or lost:
//
//   - The stored set grows only at the request of InSync.
//   - A requested set is required from before the request is sent until InSync sees a
//     higher version. That proves that the request was applied or never will be. A refusal
//     proves nothing, because a duplicate may still be in flight.
//   - A joining replica becomes required first, so all later appends wait for it. InSync
//     requests its addition once it also has all earlier acknowledged appends.
type InSync struct {
	guards
	cfg InSyncConfig

	set      []Member // as stored, sorted by id
	setEpoch int64
	asked    *Change // sent or about to be sent, with unknown outcome
	refused  bool    // the controller has refused asked
	joining  *join
	required []int64 // union of set, asked and joining, sorted

	end       int64 // last position of the log
	own       int64 // position up to which the master's own copy is durable enough
	confirmed int64
	slaves    []*slave  // sorted by id
	looked    time.Time // time of the last review
	conns     ConnID
}

// ErrImpossibleAck reports that a slave has acknowledged, or claims to have, records that
// it cannot have. The caller must close its connection.
var ErrImpossibleAck = errors.New("impossible acknowledgement")

// ErrStaleConnection reports that a slave has opened a newer connection. Acknowledgements
// on the old one are ignored, and the caller must close it.
var ErrStaleConnection = errors.New("stale connection")

// ErrOldEpoch reports that a request, an acknowledgement or a master does not belong to the
// current epoch.
var ErrOldEpoch = errors.New("not the current epoch")

// ErrNotAcknowledged reports that not all required replicas have acknowledged a record. The
// record may or may not survive.
var ErrNotAcknowledged = errors.New("not acknowledged by all required replicas")

// ErrNoLease reports that a master's lease has expired because it has not heard from the
// controller. Another master may have been elected.
var ErrNoLease = errors.New("the master's lease has expired")

// ErrTooFewReplicas reports that too few replicas are in sync to acknowledge an append.
var ErrTooFewReplicas = errors.New("too few replicas are in sync")

// TooFewError gives the replica counts behind [ErrTooFewReplicas], which it matches.
type TooFewError struct {
	// There is the number of replicas that are in sync and connected, and Need the
	// number that an append requires. Both include the master.
	There, Need int
	// Enough is true if There reaches [InSyncConfig.MinInSync] but not InSyncReplicas. The
	// master may then store the append, but cannot report success.
	Enough bool
}

// Error implements error.
func (e *TooFewError) Error() string {
	return fmt.Sprintf("only %d of the %d required replicas are in sync and connected", e.There, e.Need)
}

// Is reports whether target is [ErrTooFewReplicas].
func (e *TooFewError) Is(target error) bool { return target == ErrTooFewReplicas }

// Acks selects the replicas that must have an append before the master acknowledges it.
type Acks int

// The acknowledgement modes.
const (
	// AckNone waits for no slave. Java: ASYNC_MASTER.
	AckNone Acks = iota
	// AckCount waits for InSyncReplicas distinct replicas, including the master. It is not
	// safe with failover, which may elect any replica in the in-sync set. Java: SYNC_MASTER
	// with inSyncReplicas. Differs: two connections from one slave count once.
	AckCount
	// AckAll waits for every replica in the in-sync set. Java: allAckInSyncStateSet.
	// Differs: it also waits for the replicas of a requested set, until the outcome of the
	// request is known.
	AckAll
)

// InSyncConfig configures an [InSync].
type InSyncConfig struct {
	ID    int64 // the master's replica id
	Epoch int64 // the master's epoch; 0 without failover
	End   int64 // last position of its log at the start of the epoch
	// Set is the stored in-sync set and SetEpoch its version, from the controller's
	// response to the master's confirmation. An empty Set means only the master.
	Set      []Member
	SetEpoch int64
	// Controlled means that a controller stores the set and must approve each change.
	// Otherwise changes take effect immediately.
	Controlled bool
	Acks       Acks
	// InSyncReplicas is the number of replicas that AckCount waits for, including the
	// master. It is at least 1. Java: inSyncReplicas.
	InSyncReplicas int
	// MinInSync is the number of replicas, including the master, that must be in sync to
	// acknowledge an append. With failover it must be at least 2, or losing the master
	// loses acknowledged appends. Java: minInSyncReplicas.
	//
	// A Controlled set never shrinks below MinInSync. A smaller set could acknowledge
	// nothing, and the removed replica, which has every acknowledged append, could no
	// longer be elected.
	MinInSync int
	// MaxLag is how long a slave may lag behind the master before it leaves the set. Java:
	// haMaxTimeSlaveNotCatchup (15 s).
	MaxLag time.Duration
	// MaxGone is how long a slave stays in the set after it loses its connection, unless it
	// reconnects and catches up. With 0 it leaves immediately.
	MaxGone time.Duration
	// JoinWithin is the largest lag at which a slave starts to join the set. Appends wait
	// for a joining slave, so the join is abandoned after twice this time. 0 means 500 ms.
	JoinWithin time.Duration
	// AckWithin is how long an acknowledgement may take. A slave whose acknowledgements
	// have all taken longer for MaxLag leaves the set, even if it catches up in between.
	// A lower limit applies to a slave that has made a [Slaves.Wait] time out. 0 means no limit.
	AckWithin time.Duration
}

// Member identifies a replica in an in-sync set.
type Member struct {
	ID int64
	// Incarnation identifies one run of the replica's process.
	Incarnation int64
}

// Change is a master's request to the controller to replace the in-sync set.
type Change struct {
	Base int64 // version of the stored set that it replaces
	Set  []Member
}

// ConnID identifies one connection from a slave. It is unique within an [InSync].
type ConnID int64

// join is a slave that is already required, but whose addition is not yet requested.
type join struct {
	member Member
	// has is the position that it must reach. It covers every append acknowledged before
	// the slave became required.
	has   int64
	since time.Time
}

// slave is the state of a replica that is or was connected.
type slave struct {
	id, incarnation int64
	conn            ConnID // 0 while disconnected
	since           time.Time
	kept            int64 // end of its log when it connected
	sent, acked     int64
	// mark was the end of the log at markAt. A slave that acknowledges it was caught up as
	// of that time.
	mark     int64
	markAt   time.Time
	caughtUp time.Time // when it last had the whole log
	// goneAt is when it lost its connection. It is cleared only when the slave reaches the
	// log end as of its reconnection, so a slave that keeps reconnecting but cannot write
	// still counts as gone.
	goneAt time.Time
	left   bool // it announced that it is stopping, and has not reconnected
	near   bool // it lags little enough to join quickly
	// notBefore is the earliest time to rejoin after a refusal or after being slow.
	notBefore time.Time
	lateSince time.Time // markAt of its first late ack since the last timely one
	slow      bool      // it must leave the set because of late acks
	// within replaces AckWithin from an append that timed out until a timely ack; 0 = none.
	within time.Duration
}

// SlaveState is what an [InSync] knows about one slave.
type SlaveState struct {
	ID, Incarnation int64
	Connected       bool
	Since           time.Time // when it connected or disconnected
	Sent, Acked     int64     // positions; Acked is 0 before the first ack of a connection
	Kept            int64     // last position that it kept when it connected
	CaughtUp        time.Time // when it last had the whole log
	InSync          bool      // it is in the stored in-sync set
}

// maxKnown limits the remembered slaves that are neither connected nor required.
const maxKnown = 64

// NewInSync returns the state for a new epoch, or for a master without failover that has
// just started.
func NewInSync(now time.Time, cfg InSyncConfig) *InSync {
	if len(cfg.Set) == 0 {
		cfg.Set = []Member{{ID: cfg.ID}}
	}
	if cfg.JoinWithin <= 0 {
		cfg.JoinWithin = 500 * time.Millisecond
	}
	s := &InSync{cfg: cfg, set: sorted(cfg.Set), setEpoch: cfg.SetEpoch, end: cfg.End, own: cfg.End}
	for _, m := range s.set {
		if m.ID != cfg.ID {
			s.slaves = append(s.slaves, &slave{id: m.ID, incarnation: m.Incarnation, goneAt: now, caughtUp: now})
		}
	}
	s.recount()
	s.note()
	return s
}

// Connect registers a connection from a slave that keeps its log up to position keep and
// has acknowledged nothing yet. It replaces any other connection with the same id. It
// returns [ErrImpossibleAck] if id is the master's or keep is outside the master's log.
func (s *InSync) Connect(now time.Time, id, incarnation, keep int64) (ConnID, error) {
	switch {
	case id == s.cfg.ID:
		return 0, fmt.Errorf("ha: a slave connects as replica %d, which is the master; give each replica its own id: %w", id, ErrImpossibleAck)
	case keep < 0 || keep > s.end:
		return 0, fmt.Errorf("ha: replica %d claims the log up to %d, but the master's log ends at %d: %w", id, keep, s.end, ErrImpossibleAck)
	}
	f := s.slave(id)
	if f == nil || s.lacks(guardDistinct) {
		f = &slave{id: id}
		s.slaves = slices.Insert(s.slaves, 0, f)
		slices.SortStableFunc(s.slaves, func(a, b *slave) int { return cmp.Compare(a.id, b.id) })
		s.forget(f)
	}
	s.conns++
	gone := f.goneAt
	if f.conn != 0 && gone.IsZero() {
		gone = now // the replaced connection counts as lost
	}
	// Forget the previous connection's acks: the slave may have lost those records since.
	*f = slave{
		id: id, incarnation: incarnation, conn: s.conns, since: now, sent: keep, kept: keep,
		mark: s.end, markAt: now, caughtUp: f.caughtUp, goneAt: gone,
	}
	if f.caughtUp.IsZero() {
		f.caughtUp = now // MaxLag counts from now
	}
	s.review(now)
	return f.conn, nil
}

// Disconnect records that a connection has closed. It ignores a connection that was already
// replaced.
func (s *InSync) Disconnect(now time.Time, conn ConnID) {
	if f := s.connected(conn); f != nil {
		f.conn, f.near = 0, false
		if f.goneAt.IsZero() {
			f.goneAt = now
		}
		if s.lacks(guardUnknown) && s.asked != nil && has(s.asked.Set, f.id) && !has(s.set, f.id) {
			s.asked = nil // mutation: forget the request when its joiner disconnects
			s.recount()
		}
		s.review(now)
	}
}

// Leave records that a connection has closed because the slave is stopping. The slave
// leaves the set immediately, if enough replicas remain.
func (s *InSync) Leave(now time.Time, conn ConnID) {
	if f := s.connected(conn); f != nil {
		f.left = true
		s.Disconnect(now, conn)
	}
}

// Sent records that the log up to position is being sent on conn. Call it before writing to
// the connection.
func (s *InSync) Sent(conn ConnID, position int64) {
	if f := s.connected(conn); f != nil {
		f.sent = max(f.sent, position)
	}
}

// Ack records that a slave has the log up to position, under epoch. On an error the caller
// must close the connection. The errors are [ErrStaleConnection], [ErrOldEpoch], and
// [ErrImpossibleAck] for a position that is negative, was never sent, or is below the
// previous one.
func (s *InSync) Ack(now time.Time, conn ConnID, epoch, position int64) error {
	f := s.connected(conn)
	switch {
	case f == nil:
		return fmt.Errorf("ha: acknowledgement of position %d on connection %d: %w", position, conn, ErrStaleConnection)
	case epoch != s.cfg.Epoch && !s.lacks(guardAckEpoch):
		return fmt.Errorf("ha: replica %d acknowledges position %d under epoch %d, but the master's epoch is %d: %w",
			f.id, position, epoch, s.cfg.Epoch, ErrOldEpoch)
	case (position < 0 || position > f.sent || position > s.end) && !s.lacks(guardAckBound):
		return fmt.Errorf("ha: replica %d acknowledges position %d, but was sent the log only up to %d: %w", f.id, position, f.sent, ErrImpossibleAck)
	case position < f.acked && !s.lacks(guardAckBound):
		return fmt.Errorf("ha: replica %d acknowledges position %d, below its earlier %d: %w", f.id, position, f.acked, ErrImpossibleAck)
	}
	if s.cfg.AckWithin > 0 && position >= f.mark && position > max(f.acked, f.kept) {
		s.timeAck(now, f)
	}
	f.acked = position
	if position >= f.mark {
		f.near = f.near || position >= s.confirmed || now.Sub(f.markAt) <= s.cfg.JoinWithin
		f.caughtUp = f.markAt
		f.mark = s.end
		f.markAt = now
		f.goneAt = time.Time{}
	}
	if position >= s.end {
		f.near, f.caughtUp = true, now
	}
	s.review(now)
	return nil
}

// slowPause is how long a slow slave stays out of the set without a timely ack, in
// multiples of MaxLag.
const slowPause = 4

// timeAck records whether the ack of a slave's mark is late.
func (s *InSync) timeAck(now time.Time, f *slave) {
	switch {
	case now.Sub(f.markAt) <= cmp.Or(f.within, s.cfg.AckWithin):
		f.within = 0
		if !f.lateSince.IsZero() {
			f.lateSince = time.Time{}
			f.notBefore = time.Time{}
			f.slow = false
		}
	case f.lateSince.IsZero():
		f.lateSince = f.markAt
	case now.Sub(f.lateSince) > s.cfg.MaxLag:
		f.slow, f.notBefore = true, now.Add(slowPause*s.cfg.MaxLag)
	}
}

// minAckWithin keeps callers with very short deadlines from removing healthy slaves.
const minAckWithin = 50 * time.Millisecond

// timedOut records that a caller gave up on position after waiting. If enough replicas have
// it, the others must now acknowledge in half that time, as a write may wait for the previous one.
func (s *InSync) timedOut(position int64, waited time.Duration) {
	var behind []*slave
	for _, m := range s.set {
		if f := s.slave(m.ID); f != nil && f.acked < position {
			behind = append(behind, f)
		}
	}
	if s.own < position || !s.canShrink(len(behind)) {
		return
	}
	for _, f := range behind {
		f.within = min(max(waited/2, minAckWithin), cmp.Or(f.within, s.cfg.AckWithin))
	}
}

// Appended records the new end of the master's log, which need not be durable yet.
func (s *InSync) Appended(now time.Time, end int64) {
	if end <= s.end {
		return
	}
	for _, f := range s.slaves {
		if f.acked >= s.end && f.conn != 0 {
			f.caughtUp = now
			f.mark, f.markAt = end, now
		}
	}
	s.end = end
}

// Durable records that the master's own log is durable enough to acknowledge up to
// position. Depending on the flush mode, that means written or synced.
func (s *InSync) Durable(now time.Time, position int64) {
	s.own = max(s.own, position)
	s.review(now)
}

// Tick applies the time limits: it removes slaves that have been disconnected or lagging
// for too long, and lets others join.
func (s *InSync) Tick(now time.Time) { s.review(now) }

// Deadline returns when [InSync.Tick] should next be called, or the zero time if no time
// limit is pending.
func (s *InSync) Deadline() time.Time {
	var at time.Time
	sooner := func(t time.Time) {
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	if s.joining != nil {
		sooner(s.joining.since.Add(s.joinTimeout()))
	}
	if s.asked != nil {
		return at
	}
	for _, f := range s.slaves {
		if f.conn != 0 && f.near && !f.notBefore.IsZero() && s.joining == nil && !has(s.set, f.id) {
			sooner(f.notBefore)
		}
	}
	for _, m := range s.set {
		f := s.slave(m.ID)
		switch {
		case f == nil || !s.canShrink(1):
		case f.conn == 0:
			sooner(f.goneAt.Add(s.cfg.MaxGone))
		case f.acked < s.end:
			sooner(f.caughtUp.Add(s.cfg.MaxLag + 1))
			if !f.goneAt.IsZero() {
				sooner(f.goneAt.Add(s.cfg.MaxGone))
			}
		}
	}
	return at
}

// Asked returns the pending request to change the in-sync set, if there is one. The caller
// resends it to the controller until [InSync.Stored] reports a higher version. The caller
// may keep the set but must not modify it.
func (s *InSync) Asked() (Change, bool) {
	if s.asked == nil || !s.cfg.Controlled {
		return Change{}, false
	}
	if s.refused {
		// Rule 1: request the stored set again to use up its version. A duplicate of the
		// refused request can then never be applied.
		return Change{Base: s.asked.Base, Set: s.set}, true
	}
	return *s.asked, true
}

// Stored records the stored in-sync set and its version, from any response of the
// controller. Delayed and duplicate responses are harmless.
func (s *InSync) Stored(now time.Time, set []Member, setEpoch int64) {
	if setEpoch <= s.setEpoch {
		// Rule 1: only a higher version settles a request that is in flight.
		return
	}
	s.set, s.setEpoch = sorted(set), setEpoch
	// The version is above the request's base, so it was applied or never will be.
	s.asked, s.refused = nil, false
	s.recount()
	s.review(now)
}

// Refused records that the controller has refused the change based on version base. A slave
// that the change would have added waits before it tries to join again.
func (s *InSync) Refused(base int64) {
	if s.asked == nil || s.asked.Base != base || s.refused {
		return
	}
	s.refused = true
	for _, m := range s.asked.Set {
		if f := s.slave(m.ID); f != nil && !has(s.set, m.ID) {
			backOff := 2 * s.cfg.JoinWithin
			f.notBefore = s.looked.Add(backOff)
		}
	}
}

// Required returns the sorted ids of the replicas that AckAll waits for, including the
// master. The caller must not modify the slice.
func (s *InSync) Required() []int64 { return s.required }

// Set returns the stored in-sync set, sorted by id, and its version. The caller must not
// modify the slice.
func (s *InSync) Set() ([]Member, int64) { return s.set, s.setEpoch }

// Confirmed returns the position that every replica in the in-sync set has reached. Only an
// unclean election can lose records up to it.
func (s *InSync) Confirmed() int64 { return s.confirmed }

// End returns the end of the master's log, as reported to [InSync.Appended].
func (s *InSync) End() int64 { return s.end }

// MayAppend reports, before an append, whether enough replicas are connected to acknowledge
// it. If not, it returns a [*TooFewError], which matches [ErrTooFewReplicas].
func (s *InSync) MayAppend() error {
	need, there := s.cfg.MinInSync, 1
	switch s.cfg.Acks {
	case AckNone:
		return nil
	case AckCount:
		for _, f := range s.slaves {
			if f.conn != 0 {
				there++
			}
		}
		if there >= need && there < s.cfg.InSyncReplicas {
			return &TooFewError{There: there, Need: s.cfg.InSyncReplicas, Enough: true}
		}
	case AckAll:
		for _, id := range s.required {
			if f := s.slave(id); f != nil && f.conn != 0 {
				there++
			}
		}
	}
	if there < need {
		return &TooFewError{There: there, Need: need}
	}
	return nil
}

// Answer returns nil if the master may now acknowledge an append that ends at position.
// Otherwise it returns [ErrNotAcknowledged] or [ErrTooFewReplicas]. It does not check the
// lease; see [Replica.MayAnswer].
func (s *InSync) Answer(position int64) error {
	if position <= s.Answerable() {
		return nil
	}
	// The set may have shrunk since MayAppend, so check MinInSync again.
	if s.tooFew() {
		return fmt.Errorf("ha: acknowledge position %d: the in-sync set has %d replicas, but %d are required: %w",
			position, len(s.required), s.cfg.MinInSync, ErrTooFewReplicas)
	}
	who := fmt.Sprintf("the %d in-sync replicas", len(s.required))
	if s.cfg.Acks == AckCount {
		who = fmt.Sprintf("%d replicas, including the master,", max(s.cfg.InSyncReplicas, 1))
	}
	return fmt.Errorf("ha: %s have reached position %d, not %d: %w", who, s.Answerable(), position, ErrNotAcknowledged)
}

// Answerable returns the highest position that the master may acknowledge now. It can
// decrease when a slave joins or reconnects. Earlier acknowledgements stay valid.
func (s *InSync) Answerable() int64 {
	switch {
	case s.cfg.Acks == AckNone:
		return s.end
	case s.tooFew():
		return 0
	case s.cfg.Acks == AckAll && !s.lacks(guardDistinct):
		return s.allHave()
	}
	acked := append(make([]int64, 0, 8), s.own) // on the stack
	for _, f := range s.slaves {
		acked = append(acked, f.acked)
	}
	need := max(s.cfg.InSyncReplicas, 1)
	if s.cfg.Acks == AckAll {
		need = len(s.required)
	}
	if len(acked) < need {
		return 0
	}
	slices.SortFunc(acked, func(a, b int64) int { return cmp.Compare(b, a) })
	return acked[need-1]
}

// forget drops the slave that has been disconnected longest, if there are more than
// maxKnown. It keeps required slaves and fresh.
func (s *InSync) forget(fresh *slave) {
	gone, at := 0, -1
	for i, f := range s.slaves {
		if f == fresh || f.conn != 0 || slices.Contains(s.required, f.id) {
			continue
		}
		gone++
		if at < 0 || f.goneAt.Before(s.slaves[at].goneAt) {
			at = i
		}
	}
	if gone > maxKnown {
		s.slaves = slices.Delete(s.slaves, at, at+1)
	}
}

// Slaves returns the state of the slaves, sorted by id: all that are connected or in the
// in-sync set, and the 64 others that disconnected most recently.
func (s *InSync) Slaves() []SlaveState {
	out := make([]SlaveState, 0, len(s.slaves))
	for _, f := range s.slaves {
		in := has(s.set, f.id)
		since := f.since
		if f.conn == 0 {
			since = f.goneAt
		}
		out = append(out, SlaveState{
			ID: f.id, Incarnation: f.incarnation, Connected: f.conn != 0, Since: since,
			Sent: f.sent, Acked: f.acked, Kept: f.kept, CaughtUp: f.caughtUp, InSync: in,
		})
	}
	return out
}

// review runs after every event. It decides which slaves leave or join, and advances the
// confirmed position.
func (s *InSync) review(now time.Time) {
	s.looked = now
	s.note()
	if s.joining != nil {
		s.advanceJoin(now)
	}
	for {
		// Rule 1: at most one change is in flight.
		if s.asked == nil {
			s.shrink(now)
		}
		if s.asked == nil && s.joining == nil {
			s.beginJoin(now)
		}
		if s.asked == nil || s.cfg.Controlled {
			break
		}
		s.set = s.asked.Set
		s.setEpoch++
		s.asked = nil
		s.recount()
	}
	s.note()
}

// recount rebuilds required. It must follow every change to set, asked or joining.
func (s *InSync) recount() {
	ids := make([]int64, 0, len(s.set)+2)
	add := func(id int64) {
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	add(s.cfg.ID)
	for _, m := range s.set {
		if s.asked == nil || has(s.asked.Set, m.ID) || !s.lacks(guardUnion) {
			add(m.ID)
		}
	}
	if s.asked != nil && !s.lacks(guardJoinOrder) {
		for _, m := range s.asked.Set {
			add(m.ID)
		}
	}
	if s.joining != nil && !s.lacks(guardJoinOrder) {
		add(s.joining.member.ID)
	}
	slices.Sort(ids)
	s.required = ids
}

// shrink requests a set without the slaves that have been disconnected or lagging for too
// long. They stay required until the controller has stored it.
func (s *InSync) shrink(now time.Time) {
	var leave []Member
	for _, m := range s.set {
		f := s.slave(m.ID)
		switch {
		case m.ID == s.cfg.ID:
		case f.left, f.slow && now.Before(f.notBefore),
			(f.conn == 0 || f.acked < s.end && !f.goneAt.IsZero()) && now.Sub(f.goneAt) >= s.cfg.MaxGone,
			f.conn != 0 && f.acked < s.end && now.Sub(f.caughtUp) > s.cfg.MaxLag:
			leave = append(leave, m)
			f.near = false // otherwise it would rejoin immediately
		}
	}
	for len(leave) > 0 && !s.canShrink(len(leave)) {
		leave = leave[1:]
	}
	if len(leave) > 0 {
		stay := slices.DeleteFunc(slices.Clone(s.set), func(m Member) bool { return has(leave, m.ID) })
		s.asked = &Change{Base: s.setEpoch, Set: stay}
		s.recount()
	}
}

func (s *InSync) canShrink(by int) bool {
	return !s.cfg.Controlled || len(s.set)-by >= s.cfg.MinInSync
}

// beginJoin starts the join of a slave that is outside the set and lags little.
func (s *InSync) beginJoin(now time.Time) {
	for _, f := range s.slaves {
		if f.conn == 0 || !f.near || now.Before(f.notBefore) || has(s.set, f.id) {
			continue
		}
		// Rule 1: the slave becomes required in the same step that reads its target
		// position. The confirmed position covers every acknowledged append.
		s.joining = &join{member: Member{f.id, f.incarnation}, has: max(s.confirmed, s.cfg.End), since: now}
		s.recount()
		s.advanceJoin(now)
		return
	}
}

// advanceJoin requests the set with the joining slave once that has every acknowledged
// append. It abandons a join that has failed or timed out.
func (s *InSync) advanceJoin(now time.Time) {
	j := s.joining
	f := s.slave(j.member.ID)
	switch {
	case f == nil || f.conn == 0 || f.incarnation != j.member.Incarnation || now.Sub(j.since) >= s.joinTimeout():
		// No request was sent, so no stored set can contain the slave.
		s.joining = nil
		s.recount()
		if f != nil {
			f.near = false
		}
	case f.acked >= j.has && s.asked == nil: // rule 1: it has caught up, and no change is in flight
		s.asked = &Change{Base: s.setEpoch, Set: sorted(append(slices.Clone(s.set), j.member))}
		s.joining = nil
		s.recount()
	}
}

// note advances the confirmed position.
func (s *InSync) note() { s.confirmed = max(s.confirmed, s.allHave()) }

// allHave returns the position that every required replica has reached.
func (s *InSync) allHave() int64 {
	low := min(s.own, s.end)
	for _, id := range s.required {
		if id == s.cfg.ID {
			continue
		}
		if f := s.slave(id); f == nil {
			low = 0
		} else {
			low = min(low, f.acked)
		}
	}
	return low
}

// tooFew reports whether fewer than MinInSync replicas are required.
func (s *InSync) tooFew() bool {
	return s.cfg.Acks != AckNone && len(s.required) < s.cfg.MinInSync && !s.lacks(guardSecondMin)
}

// slave returns the state of a replica, or nil if it is unknown.
func (s *InSync) slave(id int64) *slave {
	for _, f := range s.slaves {
		if f.id == id {
			return f
		}
	}
	return nil
}

// connected returns the slave whose current connection is conn, or nil.
func (s *InSync) connected(conn ConnID) *slave {
	for _, f := range s.slaves {
		if f.conn == conn && conn != 0 {
			return f
		}
	}
	return nil
}

func has(set []Member, id int64) bool {
	return slices.ContainsFunc(set, func(m Member) bool { return m.ID == id })
}

// sorted returns a copy of set, sorted by id.
func sorted(set []Member) []Member {
	set = slices.Clone(set)
	slices.SortFunc(set, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return set
}

// joinTimeout limits how long appends wait for a slave that joins the set.
func (s *InSync) joinTimeout() time.Duration { return 2 * s.cfg.JoinWithin }
