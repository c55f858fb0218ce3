package ha

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Controller elects the master of one group. It is a state machine without goroutines or
// clocks. The caller serializes the calls. No method blocks.
//
// It maintains three invariants:
//
//   - No two masters have the same epoch. Each election raises Epoch, which is stored
//     before it is announced.
//   - An elected replica has every acknowledged append (rules 2 and 3). Only replicas in
//     Set are elected. A candidate first promises the new epoch, and then sends no more
//     acknowledgements to the old master. That master still requires them, because it
//     cannot change Set once Epoch is above its own. So it cannot acknowledge an append
//     that the candidate lacks. Set becomes the candidate alone only when the candidate
//     confirms.
//   - Leases do not overlap (rule 5). A master counts its lease from before it sends a
//     renewal. The controller counts from when the renewal arrives, and adds Drift.
type Controller struct {
	guards
	cfg   ControllerConfig
	state ControllerState

	// leaseFrom is when Master's last renewal arrived. It starts as the controller's start
	// time, because an earlier incarnation may have granted a lease just before.
	leaseFrom time.Time
	leaseOver bool // Master has given up its lease
	serving   bool // Master's current incarnation is the one that has served
	left      bool // Master is alive and gave up a valid lease, so its broker metadata is final

	heard       map[int64]time.Time // last message from each replica's current incarnation
	promised    map[int64]Message   // promises for Epoch
	since       time.Time           // start of the phase
	asked       time.Time           // when promises were last requested, or Pending notified
	requestedID int64               // replica that an operator requested for Epoch
	unclean     bool                // the request allows an unclean election
	failed      map[int64]bool      // resigned or failed promotion, and has not restarted, rejoined or served since
	begun       time.Time
	lost        int64             // highest epoch above Epoch that a replica reported, or 0
	behind      bool              // lost is set because First lacks records at the first election
	roll        map[int64]Message // registrations collected by the roll call
}

// ErrBadState reports that the stored state of a controller or replica is invalid.
var ErrBadState = errors.New("invalid controller or replica state")

// ControllerConfig configures a [Controller]. All replicas of the group must use the same
// Lease.
type ControllerConfig struct {
	Lease time.Duration // how long a master may serve after sending a renewal; default 5 s
	Renew time.Duration // interval between a replica's renewals; default 1 s
	// Drift is the extra time that the controller waits after a lease expires. It must
	// exceed the drift between two clocks over one lease. The default is Lease / 10.
	Drift time.Duration
	// First is the id of the group's first master. If the group has replicated without
	// failover, it must be the replica that was master. The default is 0.
	First int64
	// Members lists all replicas of the group. The controller waits for all of them before
	// the first election, and after its state is lost. The default is First alone.
	Members []int64
	// Life identifies this incarnation of the controller. It must differ from that of every
	// other incarnation for the group.
	Life int64
}

func (c ControllerConfig) withDefaults() ControllerConfig {
	if c.Lease <= 0 {
		c.Lease = 5 * time.Second
	}
	if c.Renew <= 0 {
		c.Renew = time.Second
	}
	if c.Drift <= 0 {
		c.Drift = c.Lease / 10
	}
	if len(c.Members) == 0 {
		c.Members = []int64{c.First}
	}
	return c
}

// ControllerState is a controller's durable state for one group. It is in one of four
// phases:
//
//	Epoch == 0                       no election has taken place
//	Epoch == MasterEpoch             Master is the master
//	Epoch > MasterEpoch, no Pending  an election is collecting promises
//	Epoch > MasterEpoch, Pending     Pending is elected but has not confirmed
type ControllerState struct {
	Epoch       int64 `json:"epoch"`       // highest epoch announced to any replica
	MasterEpoch int64 `json:"masterEpoch"` // epoch of the last confirmed master
	Master      int64 `json:"master"`      // last confirmed master; its lease may still be valid
	Pending     int64 `json:"pending"`     // elected candidate, or NoReplica
	// PendingUnclean means that an operator chose Pending although it may lack acknowledged
	// appends.
	PendingUnclean bool `json:"pendingUnclean,omitempty"`
	// Set is the in-sync set. Each replica in it has every acknowledged append, unless it
	// is unclean.
	Set      []int64        `json:"set"`
	SetEpoch int64          `json:"setEpoch"` // version of Set
	Replicas []ReplicaEntry `json:"replicas"` // sorted by id
	// Losses lists the unclean elections whose candidate confirmed.
	Losses []Loss `json:"losses,omitempty"`
}

// ReplicaEntry is a controller's durable state for one replica.
type ReplicaEntry struct {
	ID          int64   `json:"id"`
	Incarnation int64   `json:"incarnation"`
	Former      []int64 `json:"former,omitempty"` // earlier incarnations, oldest first
	// Unclean means that the replica may have lost acknowledged records, and has not
	// rejoined the in-sync set since.
	Unclean bool   `json:"unclean,omitempty"`
	Addr    string `json:"addr,omitempty"` // replication address
	// ClientAddr is the address at which it serves clients.
	ClientAddr string `json:"clientAddr,omitempty"`
}

// Loss records an unclean election, which may have lost acknowledged appends.
type Loss struct {
	Epoch int64 `json:"epoch"`
	ID    int64 `json:"id"`
}

// maxFormer is the number of earlier incarnations remembered per replica, so that their
// delayed messages can be recognized.
const maxFormer = maxBefore + 8

// Output is the work that a [Controller] step leaves to its caller: first store State, then
// send the messages.
type Output struct {
	// State, if not nil, must be durable before any message is sent. If storing it fails,
	// the caller must discard the Controller and create a new one from the stored state. It
	// must store that state again first, because the failed write may be visible without
	// being durable.
	State *ControllerState
	Send  []Message
}

// NewController returns a new incarnation of a controller. state is its stored state, or
// nil if it has none. The caller must store [Controller.State] before doing anything else.
// An invalid state gives [ErrBadState].
func NewController(now time.Time, cfg ControllerConfig, state *ControllerState) (*Controller, error) {
	c := &Controller{
		cfg: cfg.withDefaults(), state: ControllerState{Master: NoReplica, Pending: NoReplica},
		leaseFrom: now, since: now, begun: now, requestedID: NoReplica,
		heard: make(map[int64]time.Time), promised: make(map[int64]Message), failed: make(map[int64]bool),
		roll: make(map[int64]Message),
	}
	if state != nil {
		if err := state.check(); err != nil {
			return nil, err
		}
		c.state = state.clone()
		if c.state.PendingUnclean {
			// The operator's request went to an earlier incarnation and can no longer be
			// withdrawn, so it lapses.
			c.state.Epoch++
			c.state.Pending, c.state.PendingUnclean = NoReplica, false
		}
	}
	return c, nil
}

// State returns a copy of the durable state.
func (c *Controller) State() ControllerState { return c.state.clone() }

// Lost returns the highest epoch that a replica knows and the controller does not, or 0. A
// non-zero result means that the controller's state is missing or outdated, or that the
// first master lacks records that another replica has. The controller then elects no master
// until an operator requests an unclean election.
func (c *Controller) Lost() int64 { return c.lost }

// Step processes a message from a replica or an operator.
func (c *Controller) Step(now time.Time, m Message) Output {
	var out Output
	switch m.Kind {
	case MessageDesignate:
		c.designate(now, m, &out)
		return out
	case MessageWithdraw:
		c.withdraw(now, m, &out)
		return out
	case MessageRegister, MessageRenew, MessageAlter, MessagePromised, MessageConfirmed, MessageResigned:
	default:
		return out
	}
	// Rule 8: if a replica knows a higher epoch, the controller's state was lost.
	if known := m.known(); c.state.Epoch > 0 && known > c.state.Epoch {
		c.lost = max(c.lost, known)
	}
	if c.lost > 0 || c.state.Epoch == 0 {
		c.rollCall(now, m, &out)
		return out
	}
	if m.Kind == MessageRegister {
		c.register(now, m, &out)
		c.advance(now, &out)
		return out
	}
	if e := c.entry(m.From); e == nil || e.Incarnation != m.Incarnation && !c.lacks(guardIncarnation) {
		why := RefusedUnknown
		if e != nil && slices.Contains(e.Former, m.Incarnation) {
			why = RefusedFormer
		}
		c.respond(&out, m, why)
		return out
	}
	c.heard[m.From] = now
	switch m.Kind {
	case MessageRenew:
		c.renew(now, m, &out)
	case MessageAlter:
		c.alter(m, &out)
	case MessagePromised:
		if m.Epoch == c.state.Epoch && c.voting() {
			c.promised[m.From] = m
			// A replica that has promised no longer serves under a lower epoch.
			c.leaving(now, m)
			c.leaseOver = c.leaseOver || m.From == c.state.Master
		}
	case MessageConfirmed:
		c.confirmed(now, m, &out)
	case MessageResigned:
		c.resigned(now, m, &out)
	}
	c.advance(now, &out)
	return out
}

// Tick handles timeouts. Call it at [Controller.Deadline]. Extra calls are harmless.
func (c *Controller) Tick(now time.Time) Output {
	var out Output
	c.advance(now, &out)
	return out
}

// Deadline returns when [Controller.Tick] should next be called, or the zero time if no
// timeout is pending.
func (c *Controller) Deadline() time.Time {
	switch {
	case c.lost > 0 || c.state.Epoch == 0:
		return time.Time{}
	case c.state.Epoch == c.state.MasterEpoch:
		return c.leaseEnd()
	case c.asked.IsZero():
		return c.since
	}
	return c.asked.Add(c.cfg.Renew / 4)
}

// register handles the registration of a replica's incarnation.
func (c *Controller) register(now time.Time, m Message, out *Output) {
	e := c.entry(m.From)
	switch {
	case e != nil && e.Incarnation == m.Incarnation: // a duplicate
		c.heard[m.From] = now
		if e.Addr != m.Addr || e.ClientAddr != m.ClientAddr {
			e.Addr, e.ClientAddr = m.Addr, m.ClientAddr
			c.store(out)
		}
		c.respond(out, m, "")
		return
	case e != nil && slices.Contains(e.Former, m.Incarnation):
		c.respond(out, m, RefusedFormer)
		return
	}
	c.enrol(m)
	c.heard[m.From] = now
	if c.state.Master == m.From {
		c.serving, c.left = false, false // its metadata may be older than the slaves' copies
	}
	delete(c.promised, m.From)
	delete(c.failed, m.From)
	c.store(out)
	switch {
	case c.state.Pending == m.From:
		c.elect(now, out) // rule 3: it has acknowledged nothing, so another replica can replace it
	case c.state.Master == m.From && c.state.Epoch == c.state.MasterEpoch:
		// Rule 4: a restart ends a master's term. A process locks its directory, so the
		// previous one has exited and its lease is unused.
		if c.lacks(guardResume) {
			break
		}
		c.leaseOver = true
		c.elect(now, out)
	case c.state.Master == m.From:
		c.leaseOver = true
	}
	c.respond(out, m, "")
}

// enrol records a replica's new incarnation, and whether it is unclean.
func (c *Controller) enrol(m Message) {
	switch e := c.entry(m.From); {
	case e == nil:
		c.state.Replicas = append(c.state.Replicas, ReplicaEntry{ID: m.From, Incarnation: m.Incarnation, Addr: m.Addr, ClientAddr: m.ClientAddr})
		slices.SortFunc(c.state.Replicas, func(a, b ReplicaEntry) int { return cmp.Compare(a.ID, b.ID) })
	default:
		// Rule 4: the replica is clean only if it reports so and descends from the
		// incarnation known here. An empty directory or an old copy does not.
		if !m.Clean || !slices.Contains(m.Before, e.Incarnation) {
			e.Unclean = !c.lacks(guardClean)
		}
		// Also remember incarnations that never registered: their messages may still
		// arrive.
		for _, incarnation := range append([]int64{e.Incarnation}, m.Before...) {
			if !slices.Contains(e.Former, incarnation) {
				e.Former = append(e.Former, incarnation)
			}
		}
		e.Former = e.Former[max(0, len(e.Former)-maxFormer):]
		e.Incarnation = m.Incarnation
		e.Addr = m.Addr
		e.ClientAddr = m.ClientAddr
		if e.Unclean && len(c.state.Set) > 1 && slices.Contains(c.state.Set, m.From) {
			// A smaller set is always safe, and the master will add the replica again. The
			// last replica stays in the set, to show an operator which one it was.
			c.state.Set = without(c.state.Set, m.From)
			c.state.SetEpoch++
		}
	}
}

// renew responds with the current state, and grants a lease if the sender is the master.
func (c *Controller) renew(now time.Time, m Message, out *Output) {
	a := c.respond(out, m, "")
	if c.isMaster(m.From, m.MasterEpoch) {
		c.leaseFrom = now
		c.leaseOver = false
		c.serving = true
		a.Leased = true
	}
}

// alter applies the master's request to change the in-sync set.
func (c *Controller) alter(m Message, out *Output) {
	refuse := func(why Refusal) {
		a := c.respond(out, m, why)
		a.Base = m.SetEpoch
	}
	switch {
	// Rule 3: the set is frozen once an election has started.
	case !c.isMaster(m.From, m.Epoch) && !(c.lacks(guardAlterEpoch) && m.From == c.state.Master):
		refuse(RefusedEpoch)
		return
	case m.SetEpoch != c.state.SetEpoch && !c.lacks(guardSetEpoch): // rule 1
		refuse(RefusedSetEpoch)
		return
	case !has(m.Set, m.From):
		refuse(RefusedMember)
		return
	}
	for _, one := range m.Set {
		e := c.entry(one.ID)
		joins := !slices.Contains(c.state.Set, one.ID)
		// Rule 4: a joining replica's acks count only for the incarnation that sent them.
		if e == nil || joins && e.Incarnation != one.Incarnation && !c.lacks(guardIncarnation) {
			refuse(RefusedMember)
			return
		}
	}
	var set []int64
	for _, one := range m.Set {
		if !slices.Contains(c.state.Set, one.ID) {
			c.entry(one.ID).Unclean = false // rule 1: it caught up before it joined
			delete(c.failed, one.ID)
		}
		set = append(set, one.ID)
	}
	c.state.Set = set
	c.state.SetEpoch++
	c.store(out)
	c.respond(out, m, "")
}

// confirmed handles a candidate's confirmation, which makes it the master.
func (c *Controller) confirmed(now time.Time, m Message, out *Output) {
	switch {
	case c.isMaster(m.From, m.Epoch): // a duplicate
	case m.Epoch == c.state.Epoch && m.From == c.state.Pending:
		if c.state.PendingUnclean {
			// The operator has overridden rule 2. Record that permanently.
			c.state.Losses = append(c.state.Losses, Loss{Epoch: m.Epoch, ID: m.From})
			c.state.PendingUnclean = false
			c.entry(m.From).Unclean = false
		}
		// Rule 3: only now does the set become the new master alone.
		c.state.Master = m.From
		c.state.MasterEpoch = m.Epoch
		c.state.Pending = NoReplica
		c.state.Set = []int64{m.From}
		c.state.SetEpoch++
		c.since, c.left = now, false
		delete(c.failed, m.From)
		c.store(out)
		for _, e := range c.state.Replicas {
			if e.ID != m.From {
				out.Send = append(out.Send, c.view(e.ID))
			}
		}
	default:
		c.respond(out, m, RefusedEpoch)
		return
	}
	c.leaseFrom = now
	c.leaseOver = false
	c.serving = true
	c.respond(out, m, "").Leased = true
}

// resigned ends the term of a master or an elected candidate.
func (c *Controller) resigned(now time.Time, m Message, out *Output) {
	if m.Epoch != c.state.Epoch || m.From != c.state.Pending && !c.isMaster(m.From, m.Epoch) {
		return
	}
	c.leaving(now, m)
	c.leaseOver = c.leaseOver || m.From == c.state.Master
	c.failed[m.From] = true
	c.elect(now, out)
}

// leaving handles a sender that has stopped serving. It sets left if that is the master and
// its lease was still valid.
func (c *Controller) leaving(now time.Time, m Message) {
	c.left = c.left || m.From == c.state.Master && c.serving && !c.isLeaseOver(now)
}

// elect starts an election under a new epoch, which is stored before it is announced.
func (c *Controller) elect(now time.Time, out *Output) {
	c.state.Epoch++
	c.state.Pending = NoReplica
	clear(c.promised)
	c.state.PendingUnclean = false
	c.requestedID, c.unclean = NoReplica, false
	c.since, c.asked = now, time.Time{}
	c.store(out)
}

// advance does the work that is due in the current phase.
func (c *Controller) advance(now time.Time, out *Output) {
	switch {
	case c.state.Epoch == 0 || c.lost > 0:
	case c.state.Epoch == c.state.MasterEpoch:
		if c.isLeaseOver(now) {
			c.elect(now, out)
			c.vote(now, out)
		}
	case c.state.Pending == NoReplica:
		c.vote(now, out)
	default:
		c.await(now, out)
	}
}

// vote requests promises, and chooses a candidate once it has enough.
func (c *Controller) vote(now time.Time, out *Output) {
	if c.unclean && !c.responsive(now, c.requestedID) {
		c.elect(now, out) // the request lapses; start a normal election
	}
	best, waiting := c.best(now)
	over := now.Sub(c.since) >= c.cfg.Renew
	switch {
	case best == NoReplica, waiting && !over, !c.isLeaseOver(now):
	case c.failed[best] && now.Sub(c.since) < c.cfg.Lease: // the only candidate has just failed; pause first
	default:
		c.state.Pending, c.state.PendingUnclean = best, c.unclean
		c.since, c.asked = now, time.Time{}
		if c.lacks(guardPending) {
			c.state.Set = []int64{best}
		}
		c.store(out)
		c.await(now, out)
		return
	}
	if now.Sub(c.asked) < c.cfg.Renew/4 {
		return
	}
	c.asked = now
	for _, e := range c.state.Replicas {
		if _, done := c.promised[e.ID]; !done && (c.canBeElected(e.ID) || c.unclean && e.ID == c.requestedID) {
			out.Send = append(out.Send, Message{Kind: MessagePromise, From: NoReplica, To: e.ID, Incarnation: e.Incarnation, Epoch: c.state.Epoch})
		}
	}
}

// best returns the best candidate that has promised, and whether a promise from another
// responsive replica is outstanding.
func (c *Controller) best(now time.Time) (best int64, waiting bool) {
	best = NoReplica
	if c.unclean {
		if _, done := c.promised[c.requestedID]; !done {
			return NoReplica, true
		}
		return c.requestedID, false
	}
	for _, e := range c.state.Replicas {
		if !c.canBeElected(e.ID) {
			continue
		}
		m, done := c.promised[e.ID]
		switch {
		case !done:
			waiting = waiting || !c.failed[e.ID] && c.responsive(now, e.ID)
		case best == NoReplica || c.better(m, c.promised[best]):
			best = e.ID
		}
	}
	if _, done := c.promised[c.requestedID]; done && c.canBeElected(c.requestedID) {
		return c.requestedID, false
	}
	return best, waiting
}

// better reports whether a is the better candidate. It compares the logs as reported after
// the promise (rule 3), because an earlier report may be outdated.
func (c *Controller) better(a, b Message) bool {
	if c.failed[a.From] != c.failed[b.From] {
		return !c.failed[a.From]
	}
	if c.lacks(guardLongest) {
		return false
	}
	return cmp.Or(cmp.Compare(a.LastEpoch, b.LastEpoch), cmp.Compare(a.End, b.End)) > 0
}

// await notifies the elected candidate repeatedly. It starts a new election if the
// candidate is unresponsive.
func (c *Controller) await(now time.Time, out *Output) {
	e := c.entry(c.state.Pending)
	if now.Sub(c.since) > c.cfg.Renew && now.Sub(c.lastHeard(e.ID)) > c.silence() {
		c.elect(now, out)
		c.vote(now, out)
		return
	}
	if now.Sub(c.asked) >= c.cfg.Renew/4 {
		c.asked = now
		m := Message{Kind: MessageElected, From: NoReplica, To: e.ID, Incarnation: e.Incarnation, Epoch: c.state.Epoch}
		if c.left && c.state.Master != e.ID {
			m.ClientAddr = c.entry(c.state.Master).ClientAddr
		}
		out.Send = append(out.Send, m)
	}
}

// canBeElected reports whether a replica is clean and in the in-sync set (rules 2 and 4).
func (c *Controller) canBeElected(id int64) bool {
	e := c.entry(id)
	return e != nil && !e.Unclean && (slices.Contains(c.state.Set, id) || c.lacks(guardMembers))
}

// isMaster reports whether id is the master under epoch and no election has started.
func (c *Controller) isMaster(id, epoch int64) bool {
	return id == c.state.Master && epoch == c.state.MasterEpoch && c.state.Epoch == c.state.MasterEpoch && epoch > 0
}

func (c *Controller) voting() bool {
	return c.state.Epoch > c.state.MasterEpoch && c.state.Pending == NoReplica
}

// leaseEnd returns the time by which every granted lease has expired.
func (c *Controller) leaseEnd() time.Time {
	if c.lacks(guardLeaseWait) {
		return c.leaseFrom.Add(c.silence()) // mutation: treat an unresponsive master as dead
	}
	return c.leaseFrom.Add(c.cfg.Lease + c.cfg.Drift)
}

func (c *Controller) isLeaseOver(now time.Time) bool {
	return c.leaseOver || !now.Before(c.leaseEnd()) || c.leaseFrom.Equal(c.begun) && c.lacks(guardRestartWait)
}

// silence returns how long a replica may send nothing before it counts as unresponsive.
func (c *Controller) silence() time.Duration { return 2*c.cfg.Renew + c.cfg.Renew/2 }

func (c *Controller) responsive(now time.Time, id int64) bool {
	return now.Sub(c.lastHeard(id)) <= c.silence()
}

func (c *Controller) lastHeard(id int64) time.Time {
	if t, ok := c.heard[id]; ok {
		return t
	}
	return c.begun
}

// respond appends the response to m.
func (c *Controller) respond(out *Output, m Message, why Refusal) *Message {
	a := c.view(m.From)
	a.Answers = m.Kind
	a.Refusal = why
	a.Incarnation = m.Incarnation
	a.Stamp = m.Stamp
	out.Send = append(out.Send, a)
	return &out.Send[len(out.Send)-1]
}

// view returns a message that reports the stored state to a replica.
func (c *Controller) view(to int64) Message {
	v := Message{
		Kind: MessageState, From: NoReplica, To: to, Epoch: c.state.Epoch,
		Master: NoReplica, SetEpoch: c.state.SetEpoch,
	}
	for _, id := range c.state.Set {
		v.Set = append(v.Set, Member{id, c.entry(id).Incarnation})
	}
	if c.state.Epoch == c.state.MasterEpoch && c.state.Epoch > 0 {
		v.Master, v.MasterEpoch, v.Addr = c.state.Master, c.state.MasterEpoch, c.entry(c.state.Master).Addr
		if n := len(c.state.Losses); n > 0 {
			v.LossEpoch = c.state.Losses[n-1].Epoch
		}
	}
	return v
}

// store adds the current state to the output, for the caller to store.
func (c *Controller) store(out *Output) {
	s := c.state.clone()
	out.State = &s
}

func (c *Controller) entry(id int64) *ReplicaEntry {
	for k := range c.state.Replicas {
		if c.state.Replicas[k].ID == id {
			return &c.state.Replicas[k]
		}
	}
	return nil
}

func (s ControllerState) clone() ControllerState {
	s.Set = slices.Clone(s.Set)
	s.Replicas = slices.Clone(s.Replicas)
	s.Losses = slices.Clone(s.Losses)
	for k := range s.Replicas {
		s.Replicas[k].Former = slices.Clone(s.Replicas[k].Former)
	}
	return s
}

// check returns an error for a state that no controller could have stored.
func (s *ControllerState) check() error {
	known := func(id int64) bool {
		return slices.ContainsFunc(s.Replicas, func(e ReplicaEntry) bool { return e.ID == id })
	}
	fail := func(what string) error {
		return fmt.Errorf("ha: epoch %d, master %d since epoch %d, set %v: %s: %w", s.Epoch, s.Master, s.MasterEpoch, s.Set, what, ErrBadState)
	}
	switch {
	case s.Epoch < 0 || s.MasterEpoch < 0 || s.MasterEpoch > s.Epoch || s.SetEpoch < 0:
		return fail("negative or inconsistent epochs")
	case s.Pending != NoReplica && (!known(s.Pending) || s.Epoch == s.MasterEpoch):
		return fail("the pending replica is unknown, or no election is in progress")
	case s.PendingUnclean && s.Pending == NoReplica:
		return fail("an unclean election has no candidate")
	case s.MasterEpoch > 0 != (s.Master != NoReplica) || s.Master != NoReplica && !known(s.Master):
		return fail("the master is unknown or inconsistent with its epoch")
	case s.Epoch > 0 && len(s.Set) == 0:
		return fail("the in-sync set is empty")
	}
	for k, id := range s.Set {
		if !known(id) || k > 0 && id <= s.Set[k-1] {
			return fail("the in-sync set is unsorted or has an unknown replica")
		}
	}
	for k, e := range s.Replicas {
		if e.ID < 0 || k > 0 && e.ID <= s.Replicas[k-1].ID {
			return fail("replicas are not sorted")
		}
	}
	return nil
}

func without(ids []int64, id int64) []int64 {
	return slices.DeleteFunc(slices.Clone(ids), func(one int64) bool { return one == id })
}
