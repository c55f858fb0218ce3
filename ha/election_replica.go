package ha

import (
	"fmt"
	"slices"
	"time"
)

// Replica tracks one replica's role in its group. It is a state machine without goroutines
// or clocks. The caller serializes the calls. No method blocks.
//
//	        promise              elected             confirmed
//	any  ------------>  none  ------------> promoting ---------> master
//	                     |  a master of an epoch not below Seen
//	                     +------------> slave
//
// After a replica promises an epoch, neither this incarnation nor a later one acknowledges
// or serves under a lower epoch. The promise also reports the log as it is at that point.
// Both depend on this order (rule 3): store Seen, stop all activity, read the end of the
// log, send the promise.
type Replica struct {
	guards
	cfg   ReplicaConfig
	state ReplicaState
	begun time.Time

	registered            bool
	controllerIncarnation int64 // of the controller that last requested a registration
	role                  Role
	epoch                 int64  // of the role; for RoleNone, of the last promise
	master                int64  // the master that a slave follows
	addr                  string // that master's address
	reported              bool   // as RoleNone, it has reported its log for epoch
	resignedEpoch         int64  // the last epoch that it resigned from
	step                  Do     // current promotion step; DoServe while the confirmation is in flight
	former                string // the old master's address, in a planned handover
	lease                 time.Time
	last                  Message // the last log report, for registrations
	sent                  time.Time
}

// ReplicaConfig configures a [Replica].
type ReplicaConfig struct {
	ID   int64
	Addr string // address at which it serves replication while it is master
	// ClientAddr is the address at which it serves clients. Its successor copies the broker
	// metadata from there; see [DoInherit].
	ClientAddr string
	// Lease and Renew are as in [ControllerConfig].
	Lease, Renew time.Duration
	// Unelected is the highest epoch that the replica knows from before its group had
	// failover.
	Unelected int64
}

// ReplicaState is a replica's durable election state, which is stored outside its log.
type ReplicaState struct {
	// Seen is the highest epoch that the replica knows. It follows no master of a lower
	// one.
	Seen int64 `json:"seen"`
	// Incarnation identifies this run of the replica's process. It is non-zero, and unique
	// among all runs of all replicas.
	Incarnation int64 `json:"incarnation"`
	// Before lists the earlier incarnations, starting with the last one that is known to
	// have registered. A long list keeps only the first and the most recent; see
	// [NextLife].
	Before []int64 `json:"before,omitempty"`
	// Clean means that none of those incarnations lost acknowledged records.
	Clean bool `json:"clean"`
}

// NextLife returns the state for a new incarnation of a replica. former is the stored
// state, or nil if there is none. The caller must store the result before it carries out
// any output of the [Replica].
//
// clean states that the log still has every record that the previous incarnation
// acknowledged. After a process crash, that holds if records were written before they were
// acknowledged. After a power failure, it holds if they were synced.
//
// The controller treats a replica as clean only if Clean is set and Before contains the
// incarnation that it knows (rule 4). Shortening Before is safe. Clean covers the omitted
// incarnations too, and the first entry, which the controller normally knows, is always
// kept. If the controller knows an omitted one, because the response to its registration
// was lost, the replica merely counts as unclean.
func NextLife(former *ReplicaState, incarnation int64, clean bool) ReplicaState {
	if former == nil {
		return ReplicaState{Incarnation: incarnation, Clean: true}
	}
	before := append(slices.Clone(former.Before), former.Incarnation)
	if n := len(before); n > maxBefore {
		before = append(before[:1], before[n-maxBefore+1:]...)
	}
	return ReplicaState{Seen: former.Seen, Incarnation: incarnation, Before: before, Clean: former.Clean && clean}
}

// Role is a replica's current function in its group.
type Role int

// The roles of a replica.
const (
	// RoleNone is a fenced replica. It does not serve, follow or acknowledge.
	RoleNone Role = iota
	// RoleSlave follows a master.
	RoleSlave
	// RolePromoting is elected but not yet serving.
	RolePromoting
	// RoleMaster serves while its lease is valid.
	RoleMaster
)

// String returns the name of the role.
func (r Role) String() string {
	switch r {
	case RoleNone:
		return "none"
	case RoleSlave:
		return "slave"
	case RolePromoting:
		return "promoting"
	case RoleMaster:
		return "master"
	}
	return fmt.Sprintf("role %d", int(r))
}

// Do is the kind of an [Action].
type Do int

// The actions that a [Replica] requests. Its driver performs them one at a time, in the
// order of [Ready.Do].
const (
	// DoFence stops serving, stops the receiver and closes the slaves' connections. Once it
	// is done, no record may be written or acknowledged.
	DoFence Do = iota
	// DoReport reads the last epoch and the end of the log, and passes them to
	// [Replica.Reported].
	DoReport
	// DoFollow starts following Master at Addr, under Epoch. LossEpoch is as in
	// [ReceiverConfig].
	DoFollow
	// DoInherit is the first step of a promotion in a planned handover. It copies the
	// broker metadata from the old master at Addr, which no longer changes it. It times out
	// after about Renew, and a failure does not stop the promotion. The driver then calls
	// [Replica.Done].
	DoInherit
	// DoCutTail, DoBeginEpoch, DoDispatch and DoClamp are the steps of a promotion. Each
	// must be durable before the driver calls [Replica.Done].
	//
	//   - DoCutTail removes an incomplete record from the end of the log.
	//   - DoBeginEpoch starts Epoch at the end of the log.
	//   - DoDispatch dispatches the log to the consume queues, up to its end.
	//   - DoClamp moves offsets that lie outside their queues into range.
	//
	// The driver may defer the last two until DoServe. Otherwise it must undo them if the
	// confirmation fails.
	DoCutTail
	DoBeginEpoch
	DoDispatch
	DoClamp
	// DoServe starts an [InSync] with Set and SetEpoch, accepts slaves, registers with the
	// name servers and serves clients.
	DoServe
	// DoSet passes Set and SetEpoch to [InSync.Stored].
	DoSet
	// DoRefused passes SetEpoch to [InSync.Refused].
	DoRefused
)

// Action is one task that a [Replica] gives its driver. Do determines which fields apply.
type Action struct {
	Do       Do
	Epoch    int64
	Master   int64
	Addr     string
	Set      []Member
	SetEpoch int64
	// LossEpoch is the epoch of the last unclean election. It is at most Epoch.
	LossEpoch int64
}

// Ready is the work that a [Replica] step leaves to its driver: store State, perform the
// actions, then send the messages.
type Ready struct {
	// State, if not nil, must be durable before the rest is done. If storing it fails, the
	// driver skips the rest, calls [Replica.Halt] and stores the state later.
	State *ReplicaState
	Do    []Action
	Send  []Message
}

// NewReplica returns a new incarnation of a replica. state comes from [NextLife], and
// lastEpoch and end describe its log. It has RoleNone until the controller assigns a role.
func NewReplica(now time.Time, cfg ReplicaConfig, state ReplicaState, lastEpoch, end int64) *Replica {
	if cfg.Lease <= 0 {
		cfg.Lease = 5 * time.Second
	}
	if cfg.Renew <= 0 {
		cfg.Renew = time.Second
	}
	return &Replica{
		cfg: cfg, state: state, begun: now, master: NoReplica,
		last: Message{LastEpoch: lastEpoch, End: end},
	}
}

// Role returns the current role and its epoch.
func (r *Replica) Role() (Role, int64) { return r.role, r.epoch }

// Master returns the id of the master that a slave follows, or a master's own id. In other
// roles it returns [NoReplica].
func (r *Replica) Master() int64 {
	switch r.role {
	case RoleMaster:
		return r.cfg.ID
	case RoleSlave:
		return r.master
	}
	return NoReplica
}

// Seen returns the highest epoch that the replica knows. The caller must refuse traffic
// from a lower epoch and close its connection.
func (r *Replica) Seen() int64 { return r.state.Seen }

// State returns the durable state. The caller must not modify it.
func (r *Replica) State() ReplicaState { return r.state }

// MayAnswer returns nil if the replica is master under epoch and its lease is valid.
// Otherwise it returns [ErrOldEpoch] or [ErrNoLease]. Call it just before responding to a
// client, because the lease may expire during an operation (rule 5).
//
// Appends that wait for the in-sync set are safe without the lease. Reads, asynchronous
// appends, locks and offset commits are not.
func (r *Replica) MayAnswer(now time.Time, epoch int64) error {
	switch {
	case r.role != RoleMaster || r.epoch != epoch:
		return fmt.Errorf("ha: replica %d has role %v in epoch %d, and is not the master of epoch %d: %w", r.cfg.ID, r.role, r.epoch, epoch, ErrOldEpoch)
	case !r.leased(now) && !r.lacks(guardLease):
		return fmt.Errorf("ha: replica %d has not heard from the controller for longer than its lease of %v: %w", r.cfg.ID, r.cfg.Lease, ErrNoLease)
	}
	return nil
}

// LeaseEnd returns when the master's lease expires unless it is renewed, or the zero time
// if the replica has no lease.
func (r *Replica) LeaseEnd() time.Time { return r.lease }

// Step processes a message from the controller.
func (r *Replica) Step(now time.Time, m Message) Ready {
	var out Ready
	if m.Incarnation != 0 && m.Incarnation != r.state.Incarnation && !r.lacks(guardIncarnation) {
		return out // addressed to another incarnation
	}
	switch m.Kind {
	case MessageState:
		r.onState(now, m, &out)
	case MessagePromise:
		r.promise(m, &out)
	case MessageElected:
		r.elected(now, m, &out)
	}
	return out
}

// Tick returns the messages that are due. Call it at [Replica.Deadline].
func (r *Replica) Tick(now time.Time) Ready {
	var out Ready
	if now.Before(r.Deadline()) {
		return out
	}
	r.sent = now
	switch {
	case !r.registered:
		out.Send = append(out.Send, r.registration())
	case r.role == RolePromoting && r.step == DoServe:
		out.Send = append(out.Send, r.confirmation(now))
	default:
		if r.role == RoleNone && r.resignedEpoch > 0 && r.resignedEpoch == r.epoch {
			out.Send = append(out.Send, r.resignation()) // the first one may have been lost
		}
		out.Send = append(out.Send, r.renewal(now))
	}
	return out
}

// Deadline returns when [Replica.Tick] should next be called.
func (r *Replica) Deadline() time.Time {
	if r.sent.IsZero() {
		return r.begun
	}
	return r.sent.Add(r.cfg.Renew)
}

// Reported takes the result of [DoReport] and returns the promise to send.
func (r *Replica) Reported(epoch, lastEpoch, end int64) Ready {
	var out Ready
	if r.role != RoleNone || r.epoch != epoch {
		return out // superseded by a later promise
	}
	r.reported = true
	r.last = Message{LastEpoch: lastEpoch, End: end}
	m := r.message(MessagePromised)
	m.Epoch = epoch
	m.LastEpoch = lastEpoch
	m.End = end
	out.Send = append(out.Send, m)
	return out
}

// Done takes the result of a promotion step. If err is not nil, the replica resigns.
func (r *Replica) Done(now time.Time, epoch int64, step Do, err error) Ready {
	var out Ready
	if r.role != RolePromoting || r.epoch != epoch || r.step != step {
		return out
	}
	if err != nil {
		return r.Resign(now)
	}
	r.advancePromotion(now, &out)
	return out
}

// Resign gives up the role of master or elected candidate, for example because the log has
// failed or the process is about to exit. [Replica.MayAnswer] fails from then on.
func (r *Replica) Resign(time.Time) Ready {
	var out Ready
	if r.role != RoleMaster && r.role != RolePromoting {
		return out
	}
	r.drop(&out)
	r.resignedEpoch = r.epoch
	out.Send = append(out.Send, r.resignation())
	return out
}

// Halt drops the current role after the driver has failed to carry out a [Ready]. The
// driver must discard its outstanding actions and messages. The controller's next response
// assigns a role again, and an outstanding promise is given when the controller repeats its
// request.
func (r *Replica) Halt() Ready {
	var out Ready
	if r.role == RoleMaster || r.role == RolePromoting {
		r.resignedEpoch = r.epoch
		out.Send = append(out.Send, r.resignation())
	}
	r.drop(&out)
	r.epoch = 0
	return out
}

// Observe takes an epoch that a peer reports. A master steps down if that epoch is above
// its own, because it has been or is being replaced.
func (r *Replica) Observe(epoch int64) Ready {
	var out Ready
	if r.role == RoleMaster && epoch > r.epoch {
		r.drop(&out)
	}
	return out
}

// Renounce starts a new, unclean incarnation, so that the replica may discard its log. A
// slave calls it when it must restart its log at the master's oldest record. The caller may
// truncate or clear the log once [Replica.Registered] is true again. The replica cannot be
// elected until it has rejoined the in-sync set. incarnation must be new, as for
// [NextLife].
func (r *Replica) Renounce(incarnation int64) Ready {
	var out Ready
	r.drop(&out)
	r.state = NextLife(&r.state, incarnation, false)
	r.registered = false
	r.epoch = 0
	r.sent = time.Time{}
	r.last = Message{}
	r.store(&out)
	return out
}

// Registered reports whether the controller knows this incarnation.
func (r *Replica) Registered() bool { return r.registered }

// Alter returns the message that requests the change c to the in-sync set. It returns false
// if the replica is not the master.
func (r *Replica) Alter(c Change) (Message, bool) {
	if r.role != RoleMaster {
		return Message{}, false
	}
	m := r.message(MessageAlter)
	m.Epoch = r.epoch
	m.SetEpoch = c.Base
	m.Set = c.Set
	return m, true
}

// promise handles a request for a promise. An incarnation fences itself once per epoch. A
// later incarnation promises again, with a new report.
func (r *Replica) promise(m Message, out *Ready) {
	switch {
	case m.Epoch < r.state.Seen:
		return // rule 3: a higher epoch is promised
	case m.Epoch > r.state.Seen, r.role != RoleNone && r.epoch < m.Epoch:
	case r.role != RoleNone:
		return // it has promised, and taken a role since
	case r.epoch == m.Epoch && r.reported:
		// A repeated request: the response may have been lost.
		out.Do = append(out.Do, Action{Do: DoReport, Epoch: m.Epoch})
		return
	case r.epoch == m.Epoch:
		return // the report is in progress
	}
	r.see(m.Epoch, out)
	if r.lacks(guardReport) {
		// Mutation: read the log before fencing.
		out.Do = append(out.Do, Action{Do: DoReport, Epoch: m.Epoch})
		r.role = RoleNone
		r.epoch = m.Epoch
		r.reported = false
		r.lease = time.Time{}
		out.Do = append(out.Do, Action{Do: DoFence})
		return
	}
	if r.lacks(guardFence) {
		out.Do = append(out.Do, Action{Do: DoReport, Epoch: m.Epoch})
		r.role = RoleNone
		r.epoch = m.Epoch
		r.reported = false
		return
	}
	r.drop(out)
	r.epoch, r.reported = m.Epoch, false
	out.Do = append(out.Do, Action{Do: DoReport, Epoch: m.Epoch})
}

// elected starts a promotion, if this incarnation has promised the epoch.
func (r *Replica) elected(now time.Time, m Message, out *Ready) {
	if r.role != RoleNone || !r.reported || m.Epoch != r.epoch || m.Epoch != r.state.Seen {
		return
	}
	r.role = RolePromoting
	r.step = DoFence
	r.former = m.ClientAddr
	r.advancePromotion(now, out)
}

// advancePromotion starts the next promotion step. The promise has already stored the epoch
// and stopped the receiver. Each step starts only when the previous one is done.
func (r *Replica) advancePromotion(now time.Time, out *Ready) {
	switch r.step {
	case DoFence:
		r.step = DoCutTail
		if r.former != "" {
			r.step = DoInherit
		}
	case DoInherit:
		r.step = DoCutTail
	case DoCutTail:
		r.step = DoBeginEpoch
	case DoBeginEpoch:
		r.step = DoDispatch
	case DoDispatch:
		r.step = DoClamp
	case DoClamp:
		r.step = DoServe
		r.sent = now
		out.Send = append(out.Send, r.confirmation(now))
		if r.lacks(guardConfirmFirst) {
			r.serve(out, []Member{{r.cfg.ID, r.state.Incarnation}}, 0)
			r.lease = now.Add(r.cfg.Lease)
		}
		return
	}
	out.Do = append(out.Do, Action{Do: r.step, Epoch: r.epoch, Addr: r.former})
}

// onState handles a MessageState: the controller's stored state and its response.
func (r *Replica) onState(now time.Time, m Message, out *Ready) {
	switch m.Refusal {
	case RefusedUnknown:
		r.registered = false
		r.sent = time.Time{}
		if m.Life != 0 {
			r.controllerIncarnation = m.Life
		}
		return
	case RefusedFormer:
		if r.role != RoleNone {
			r.drop(out) // another process has registered with this id
		}
		return
	case RefusedLost, RefusedBehind, RefusedEarly:
		return // no lease; the controller is waiting for registrations or an operator
	}
	if m.Answers == MessageRegister && !r.registered {
		r.registered = true
		r.state.Before, r.state.Clean = nil, true // the controller has stored them
		r.store(out)
	}
	mine := m.Master == r.cfg.ID && m.MasterEpoch > 0 && m.MasterEpoch == r.epoch
	switch {
	case mine && r.role == RolePromoting && r.step == DoServe:
		// The confirmation is stored, and this replica alone is the in-sync set.
		r.serve(out, m.Set, m.SetEpoch)
	case r.lacks(guardResume) && r.role == RoleNone && r.epoch == 0 && m.Master == r.cfg.ID && m.MasterEpoch == r.state.Seen:
		r.epoch = m.MasterEpoch // mutation: resume the term after a restart
		r.serve(out, m.Set, m.SetEpoch)
		mine = true
	case mine && r.role == RoleMaster:
		out.Do = append(out.Do, Action{Do: DoSet, Set: m.Set, SetEpoch: m.SetEpoch})
		if m.Answers == MessageAlter && m.Refusal != "" {
			out.Do = append(out.Do, Action{Do: DoRefused, SetEpoch: m.Base})
		}
	case m.Master != NoReplica && m.Master != r.cfg.ID:
		r.follow(m, out)
	}
	if mine && r.role == RoleMaster && m.Leased {
		// Rule 5: the lease counts from before the renewal was sent, however late the
		// response is.
		from := r.begun.Add(m.Stamp)
		if r.lacks(guardLeaseSent) {
			from = now
		}
		if end := from.Add(r.cfg.Lease); end.After(r.lease) && !from.After(now) {
			r.lease = end
		}
	}
}

// follow makes the replica a slave of the master in m, unless it knows a higher epoch.
func (r *Replica) follow(m Message, out *Ready) {
	switch {
	case m.MasterEpoch < r.state.Seen: // rule 3
		return
	case r.role == RoleSlave && r.epoch == m.MasterEpoch && r.addr == m.Addr:
		return
	case r.role != RoleNone && r.epoch >= m.MasterEpoch && r.role != RoleSlave:
		return
	}
	r.see(m.MasterEpoch, out) // stored before the first ack under this epoch
	r.drop(out)
	r.role = RoleSlave
	r.epoch = m.MasterEpoch
	r.master = m.Master
	r.addr = m.Addr
	out.Do = append(out.Do, Action{Do: DoFollow, Epoch: m.MasterEpoch, Master: m.Master, Addr: m.Addr, LossEpoch: m.LossEpoch})
}

func (r *Replica) serve(out *Ready, set []Member, setEpoch int64) {
	r.role = RoleMaster
	out.Do = append(out.Do, Action{Do: DoServe, Epoch: r.epoch, Set: set, SetEpoch: setEpoch})
}

// drop gives up the role and fences the replica.
func (r *Replica) drop(out *Ready) {
	r.role = RoleNone
	r.master = NoReplica
	r.addr = ""
	r.reported = false
	r.lease = time.Time{}
	out.Do = append(out.Do, Action{Do: DoFence})
}

// see raises Seen to epoch.
func (r *Replica) see(epoch int64, out *Ready) {
	if epoch > r.state.Seen {
		r.state.Seen = epoch
		if !r.lacks(guardPersist) {
			r.store(out)
		}
	}
}

func (r *Replica) store(out *Ready) {
	s := r.state
	s.Before = slices.Clone(s.Before)
	out.State = &s
}

// leased reports whether the lease is valid.
func (r *Replica) leased(now time.Time) bool { return leaseValid(r.lease, now) }

// leaseValid reports whether now is before end on both the monotonic and the wall clock.
// The monotonic clock may stop while a machine is suspended.
func leaseValid(end, now time.Time) bool {
	return !end.IsZero() && now.Before(end) && now.Round(0).Before(end.Round(0))
}

func (r *Replica) stamp(now time.Time) time.Duration { return max(0, now.Sub(r.begun)) }

func (r *Replica) message(kind MessageKind) Message {
	return Message{Kind: kind, From: r.cfg.ID, To: NoReplica, Incarnation: r.state.Incarnation, Seen: r.state.Seen}
}

func (r *Replica) registration() Message {
	m := r.message(MessageRegister)
	m.Before = r.state.Before
	m.Clean = r.state.Clean
	m.Addr = r.cfg.Addr
	m.ClientAddr = r.cfg.ClientAddr
	m.LastEpoch, m.End = r.last.LastEpoch, r.last.End
	m.Unelected, m.Life = r.cfg.Unelected, r.controllerIncarnation
	return m
}

func (r *Replica) resignation() Message {
	m := r.message(MessageResigned)
	m.Epoch = r.resignedEpoch
	return m
}

func (r *Replica) renewal(now time.Time) Message {
	m := r.message(MessageRenew)
	m.Stamp = r.stamp(now)
	if r.role == RoleMaster {
		m.MasterEpoch = r.epoch
	}
	return m
}

func (r *Replica) confirmation(now time.Time) Message {
	m := r.message(MessageConfirmed)
	m.Epoch, m.Stamp = r.epoch, r.stamp(now)
	return m
}
