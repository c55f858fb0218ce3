package ha

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// The simulator runs a controller and some replicas on virtual time; one seed decides
// everything. The state machines are the real ones. Logs, disks, the network and the
// drivers are models with these faults:
//
//	disk        a kill keeps written data, a power failure keeps synced data and some of
//	            the rest, and a wipe keeps nothing
//	network     messages are delayed, duplicated or lost; a replication connection
//	            delivers in order or closes; partitions may be one-way
//	clocks      run at different rates, within the controller's drift
//	pause       the node runs and receives nothing, but its clock advances
//	controller  a write of its state succeeds, fails, or has an unknown outcome
//
// After each step of a replica the invariants are checked (see sim.violation).

const ms = int64(time.Millisecond)

type simConfig struct {
	replicas  int
	minInSync int
	leaseless bool // replicated appends are acknowledged without the lease, which they do not need
	syncAcks  bool // acks stand for synced records, else for written ones
	guard     guard
	lease     time.Duration
	renew     time.Duration
	maxLag    time.Duration
	maxGone   time.Duration
	calm      bool       // no random network faults; for scripts
	unled     bool       // the group has replicated without elections before
	disks     func(*sim) // sets the initial disk contents; for scripts
	trace     func(string, ...any)
}

func (c simConfig) controller(life int) ControllerConfig {
	cfg := ControllerConfig{Lease: c.lease, Renew: c.renew, Life: int64(life)}
	for id := range c.replicas {
		cfg.Members = append(cfg.Members, int64(id))
	}
	return cfg
}

// simRecord is one record of a log; replicas share it.
type simRecord struct {
	id    int64
	epoch int64
	ever  uint16 // replicas that ever had it durably enough to acknowledge
}

// simDisk is the state that outlives a process.
type simDisk struct {
	log       []*simRecord
	synced    int
	epochs    []Epoch
	state     *ReplicaState
	confirmed int64 // as reported by masters, within the log
	unelected int64 // the highest epoch from before failover
}

func (d *simDisk) end() int64 { return int64(len(d.log)) }

func (d *simDisk) lastEpoch() int64 {
	if len(d.epochs) == 0 {
		return 0
	}
	return d.epochs[len(d.epochs)-1].Number
}

// history is the disk's epochs for Diverge: a log without any has number 0.
func (d *simDisk) history() []Epoch {
	if len(d.epochs) == 0 {
		return []Epoch{{0, 1}}
	}
	if d.epochs[0].First > 1 {
		return append([]Epoch{{0, 1}}, d.epochs...)
	}
	return slices.Clone(d.epochs)
}

// cut truncates the log to a position, and removes the epochs that start after it.
func (d *simDisk) cut(keep int64, join bool) {
	d.log = d.log[:keep:keep]
	d.synced = min(d.synced, int(keep))
	d.confirmed = min(d.confirmed, keep)
	for len(d.epochs) > 0 {
		first := d.epochs[len(d.epochs)-1].First
		if first <= keep || first == keep+1 && !join {
			break
		}
		d.epochs = d.epochs[:len(d.epochs)-1]
	}
}

type simEvent struct {
	to   *simNode // nil: a global event
	life int      // incarnation of to; -1 for any
	do   func()
}

// simTime is when an event happens. Without pointers, so that the heap is cheap.
type simTime struct {
	at, seq int64
	slot    int // of the event
}

// eventHeap has the next event at 0.
type eventHeap []simTime

func (h eventHeap) before(a, b int) bool {
	return h[a].at < h[b].at || h[a].at == h[b].at && h[a].seq < h[b].seq
}

func (h *eventHeap) push(e simTime) {
	*h = append(*h, e)
	l := *h
	for k := len(l) - 1; k > 0; {
		up := (k - 1) / 2
		if !l.before(k, up) {
			break
		}
		l[k], l[up] = l[up], l[k]
		k = up
	}
}

func (h *eventHeap) pop() simTime {
	l := *h
	first, n := l[0], len(l)-1
	l[0] = l[n]
	l = l[:n]
	for k := 0; ; {
		low := 2*k + 1
		if low >= n {
			break
		}
		if low+1 < n && l.before(low+1, low) {
			low++
		}
		if !l.before(low, k) {
			break
		}
		l[k], l[low] = l[low], l[k]
		k = low
	}
	*h = l
	return first
}

type sim struct {
	cfg    simConfig
	rng    *rand.Rand
	now    int64
	seq    int64
	events eventHeap
	slots  []simEvent
	free   []int

	nodes []*simNode // replicas, by id
	ctl   *simNode
	cut   map[[2]int64]bool // from, to

	nextRecord, nextLife int64
	registered           map[int64]int64 // each replica's latest incarnation whose registration has arrived

	served                            map[int64]*simTerm   // master's term by epoch
	topEpoch                          int64                // the highest that was served
	acknowledged                      map[int64]*simRecord // acknowledged records by position
	confirmed                         []*simRecord         // what consumers may have read, by position - 1
	oks, oksAsync, unknown, elections int
	violated                          error
	lastOK                            int64
	quiet                             bool

	orders     map[int64]int64 // operators' election requests by epoch: the replica that may lack acknowledged appends
	lossEpochs []int64         // of unclean elections, as they were stored
	forgiven   int64           // the last of lossEpochs whose losses were written off
	ahead      bool            // a slave had more than the first master, before the first election
}

type simTerm struct {
	node *simNode
	life int
}

// simNode is a replica, or the controller, with its driver.
type simNode struct {
	s       *sim
	id      int64
	up      bool
	paused  bool
	backlog []func()
	life    int
	rate    float64 // of its clock
	slow    int64   // its disk takes that much longer

	// Of the controller.
	stored       *ControllerState
	c            *Controller
	failNext     bool    // the next write fails
	crashes      bool    // the write after which it crashes before anything is sent
	lastResponse Message // its last response to an operator

	// Of a replica.
	heard   int // the latest controller incarnation that it has received a message from
	disk    simDisk
	r       *Replica
	actions []Action
	acting  bool
	heirOf  string // the old master that it inherited from at its last promotion
	syncing bool
	clean   bool // whether its process last exited cleanly

	in      *InSync
	epoch   int64
	out     map[int64]*simOut // by slave
	waiting []*simWait
	asked   Change // the last requested change
	askedAt int64

	rcv *simIn
}

// simOut is the master's side of a connection.
type simOut struct {
	conn  ConnID
	slave int64
	next  int64
	heard int64
	lane  *simLane
}

// simIn is a slave's side.
type simIn struct {
	master, epoch int64
	lossEpoch     int64
	addr          string
	conn          ConnID // 0: not yet
	heard         int64
	asked         int64
	lane, dial    *simLane // dial belongs to the pending or current connection
}

// simLane keeps the messages of one direction of a connection in order. After one is lost, no more
// arrive.
type simLane struct {
	last   int64
	broken bool
}

type simWait struct {
	position int64
	record   *simRecord
	until    int64
}

func newSim(seed uint64, cfg simConfig) *sim {
	s := &sim{
		cfg: cfg, rng: rand.New(rand.NewPCG(seed, 0x9e3779b97f4a7c15)),
		cut: make(map[[2]int64]bool), served: make(map[int64]*simTerm), registered: make(map[int64]int64), acknowledged: make(map[int64]*simRecord),
		orders: make(map[int64]int64),
	}
	for id := range cfg.replicas {
		n := &simNode{s: s, id: int64(id), rate: 1 + (s.rng.Float64()-0.5)*0.04, clean: true}
		if cfg.calm {
			n.rate = 1
		}
		s.nodes = append(s.nodes, n)
	}
	switch {
	case cfg.disks != nil:
		cfg.disks(s)
	case cfg.unled:
		s.unled()
	}
	s.ctl = &simNode{s: s, id: NoReplica, rate: 1}
	s.startController()
	for _, n := range s.nodes {
		s.start(n)
	}
	return s
}

func (s *sim) trace(format string, args ...any) {
	if s.cfg.trace != nil {
		s.cfg.trace("%9.3f "+format, append([]any{float64(s.now) / 1e9}, args...)...)
	}
}

func (s *sim) fail(format string, args ...any) {
	if s.violated == nil {
		s.violated = fmt.Errorf("at %v: "+format, append([]any{time.Duration(s.now)}, args...)...)
		s.trace("VIOLATION %v", s.violated)
	}
}

func (s *sim) at(delay int64, to *simNode, life int, do func()) {
	s.seq++
	slot := len(s.slots)
	if n := len(s.free); n > 0 {
		slot, s.free = s.free[n-1], s.free[:n-1]
		s.slots[slot] = simEvent{to, life, do}
	} else {
		s.slots = append(s.slots, simEvent{to, life, do})
	}
	s.events.push(simTime{s.now + max(delay, 0), s.seq, slot})
}

// runFor runs the simulation for a duration, or until a violation.
func (s *sim) runFor(d time.Duration) {
	end := s.now + int64(d)
	for s.violated == nil && len(s.events) > 0 && s.events[0].at <= end {
		next := s.events.pop()
		s.now = next.at
		e := s.slots[next.slot]
		s.slots[next.slot] = simEvent{}
		s.free = append(s.free, next.slot)
		if n := e.to; n != nil {
			if !n.up || e.life >= 0 && e.life != n.life {
				continue
			}
			if n.paused {
				n.backlog = append(n.backlog, e.do)
				continue
			}
		}
		e.do()
	}
	s.now = max(s.now, end)
}

// until runs until a condition holds or a timeout expires.
func (s *sim) until(d time.Duration, cond func() bool) bool {
	for end := s.now + int64(d); !cond() && s.now < end && s.violated == nil; {
		s.runFor(time.Millisecond)
	}
	return cond()
}

func (n *simNode) clock() time.Time {
	return start.Add(time.Duration(float64(n.s.now) * n.rate))
}

// after converts a delay on the node's clock to simulation time.
func (n *simNode) after(t time.Time) int64 {
	return int64(float64(t.Sub(start))/n.rate) - n.s.now + 1
}

func (s *sim) delay() int64 {
	if s.cfg.calm {
		return 2 * ms
	}
	switch s.rng.IntN(50) {
	case 0:
		if !s.quiet {
			return int64(s.rng.IntN(1200)) * ms
		}
	case 1, 2:
		return int64(s.rng.IntN(30)) * ms
	}
	return ms/2 + int64(s.rng.IntN(4))*ms
}

// --- the controller

func (s *sim) startController() {
	n := s.ctl
	n.life++
	n.up, n.paused, n.backlog = true, false, nil
	c, err := NewController(n.clock(), s.cfg.controller(n.life), n.stored)
	if err != nil {
		s.fail("controller: %v", err)
		return
	}
	c.guards = guardsWithout(s.cfg.guard)
	state := c.State()
	n.c, n.stored = c, &state
	s.trace("controller starts incarnation %d", n.life)
	n.wake()
}

// wake runs Tick when it is due.
func (n *simNode) wake() {
	if n.c != nil {
		if at := n.c.Deadline(); !at.IsZero() {
			n.s.at(max(n.after(at), ms), n, n.life, func() {
				if !n.c.Deadline().After(n.clock()) {
					n.output(n.c.Tick(n.clock()))
				}
				n.wake()
			})
		} else {
			n.s.at(50*ms, n, n.life, n.wake)
		}
	}
}

func (n *simNode) output(o Output) {
	s := n.s
	if o.State != nil {
		switch {
		case n.failNext:
			n.failNext = false
			if s.rng.IntN(2) == 0 {
				n.stored = o.State
				s.checkLosses(o.State)
			}
			s.trace("controller fails to store")
			s.kill(n)
			s.at(int64(s.rng.IntN(300))*ms, nil, -1, func() {
				if !n.up {
					s.startController()
				}
			})
			return
		case guardsWithout(s.cfg.guard).lacks(guardStored):
			state := o.State
			s.at(30*ms, n, n.life, func() { n.stored = state })
		default:
			n.stored = o.State
		}
		s.checkLosses(o.State)
		s.trace("stored epoch %d masterEpoch %d master %d pending %d set %v/%d", o.State.Epoch, o.State.MasterEpoch, o.State.Master, o.State.Pending, o.State.Set, o.State.SetEpoch)
		if n.crashes {
			n.crashes = false
			s.trace("controller crashes before it announces the state")
			s.kill(n)
			return
		}
	}
	for _, m := range o.Send {
		if m.To == NoReplica {
			n.lastResponse = m // it is for the operator
		} else {
			s.send(n, s.nodes[m.To], m)
		}
	}
}

// send delivers a message between a replica and the controller.
func (s *sim) send(from, to *simNode, m Message) {
	copies := 1
	if !s.cfg.calm && !s.quiet {
		switch s.rng.IntN(40) {
		case 0:
			copies = 2
		case 1:
			copies = 0
		}
		if m.Kind == MessageAlter && s.rng.IntN(8) == 0 {
			s.at(int64(s.rng.IntN(2500))*ms, to, -1, func() { to.output(to.c.Step(to.clock(), m)) }) // a late copy
		}
	}
	if s.cut[[2]int64{from.id, to.id}] {
		return
	}
	life := from.life
	for range copies {
		s.at(s.delay(), to, -1, func() {
			if s.cfg.unled && from == s.ctl {
				// A replica has one connection at a time, and reads it to its end.
				if life < to.heard {
					return
				}
				to.heard = life
			}
			if s.cut[[2]int64{from.id, to.id}] && (s.cfg.calm || s.rng.IntN(2) == 0) {
				return // otherwise it was already delivered
			}
			if to == s.ctl {
				// A replica's newest connection replaces the others, so a late registration has no
				// connection and is dropped. Other messages can arrive late here.
				if m.Kind == MessageRegister && m.Incarnation < s.registered[m.From] {
					return
				}
				s.registered[m.From] = max(s.registered[m.From], m.Incarnation)
				to.output(to.c.Step(to.clock(), m))
			} else {
				to.ready(to.r.Step(to.clock(), m))
				to.settle()
			}
		})
	}
}

// --- incarnations

// start starts a new incarnation of a replica.
func (s *sim) start(n *simNode) {
	n.life++
	n.up, n.paused, n.backlog = true, false, nil
	n.actions, n.acting, n.syncing, n.rcv, n.slow = nil, false, false, nil, 0
	n.leave()
	s.nextLife++
	state := NextLife(n.disk.state, s.nextLife, n.clean)
	n.clean = true
	n.disk.state = &state
	n.r = NewReplica(n.clock(), ReplicaConfig{ID: n.id, Addr: fmt.Sprint("node", n.id), ClientAddr: fmt.Sprint("client", n.id), Lease: s.cfg.lease, Renew: s.cfg.renew, Unelected: n.disk.unelected}, state, n.disk.lastEpoch(), n.disk.end())
	n.r.guards = guardsWithout(s.cfg.guard)
	s.trace("node %d starts run %d (incarnation %d, before %v, clean %v, seen %d, end %d, last epoch %d)", n.id, n.life, state.Incarnation, state.Before, state.Clean, state.Seen, n.disk.end(), n.disk.lastEpoch())
	n.beat()
}

// beat is the timer of a replica's driver.
func (n *simNode) beat() {
	n.ready(n.r.Tick(n.clock()))
	n.housekeeping()
	n.s.at(int64(n.s.cfg.renew)/4, n, n.life, n.beat)
}

// kill ends a process. Written data survives.
func (s *sim) kill(n *simNode) {
	if !n.up {
		return
	}
	s.trace("node %d is killed", n.id)
	n.up, n.paused, n.backlog = false, false, nil
	if n != s.ctl {
		n.leave()
		n.rcv = nil
	}
}

// powerOff simulates a power failure.
func (s *sim) powerOff(n *simNode) {
	if n.up {
		s.kill(n)
	}
	keep := n.disk.synced
	if tail := len(n.disk.log) - keep; tail > 0 {
		keep += s.rng.IntN(tail + 1)
	}
	s.trace("node %d loses power: keeps %d of %d, synced %d", n.id, keep, len(n.disk.log), n.disk.synced)
	n.disk.cut(int64(keep), false)
	n.disk.synced = keep // the surviving records are durable
	n.markDurable(0)
	n.clean = n.clean && s.cfg.syncAcks
}

// wipe replaces the disk.
func (s *sim) wipe(n *simNode) {
	if n.up {
		s.kill(n)
	}
	s.trace("node %d loses its disk", n.id)
	n.disk = simDisk{}
	n.clean = true // no earlier incarnation is known
}

func (s *sim) pause(n *simNode) {
	if n.up && !n.paused {
		s.trace("node %d pauses", n.id)
		n.paused = true
	}
}

func (s *sim) resume(n *simNode) {
	if n.up && n.paused {
		s.trace("node %d resumes", n.id)
		n.paused = false
		backlog, life := n.backlog, n.life
		n.backlog = nil
		for _, do := range backlog { // before anything else: connections keep their order
			if n.up && n.life == life {
				do()
			}
		}
	}
}

// --- the driver of a replica

func (n *simNode) ready(r Ready) {
	if r.State != nil {
		n.disk.state = r.State
	}
	n.actions = append(n.actions, r.Do...)
	n.act()
	for _, m := range r.Send {
		n.s.send(n, n.s.ctl, m)
	}
}

// act carries out actions, one at a time; each takes its time.
func (n *simNode) act() {
	for !n.acting && len(n.actions) > 0 {
		a := n.actions[0]
		n.actions = n.actions[1:]
		var d int64
		switch a.Do {
		case DoFence, DoSet, DoRefused:
		default:
			d = int64(n.s.rng.IntN(4)) * ms
			if !n.s.cfg.calm && !n.s.quiet && n.s.rng.IntN(20) == 0 {
				d = int64(n.s.rng.IntN(300)) * ms
			}
		}
		if d == 0 {
			n.perform(a)
			continue
		}
		n.acting = true
		n.s.at(d, n, n.life, func() {
			n.acting = false
			n.perform(a)
			n.act()
		})
	}
}

func (n *simNode) perform(a Action) {
	s := n.s
	switch a.Do {
	case DoFence:
		n.leave()
		n.rcv, n.heirOf = nil, ""
	case DoReport:
		if n.r.lacks(guardReport) || n.r.lacks(guardFence) {
			// The receiver may continue between the read and the response.
			last, end, epoch := n.disk.lastEpoch(), n.disk.end(), a.Epoch
			s.at(5*ms, n, n.life, func() { n.ready(n.r.Reported(epoch, last, end)) })
			return
		}
		n.ready(n.r.Reported(a.Epoch, n.disk.lastEpoch(), n.disk.end()))
	case DoFollow:
		if role, epoch := n.r.Role(); role != RoleSlave || epoch != a.Epoch {
			return // superseded
		}
		s.trace("node %d follows %d under epoch %d", n.id, a.Master, a.Epoch)
		n.rcv = &simIn{master: a.Master, epoch: a.Epoch, lossEpoch: a.LossEpoch, addr: a.Addr, asked: -1}
		n.housekeeping()
	case DoInherit:
		n.heirOf = a.Addr
		n.ready(n.r.Done(n.clock(), a.Epoch, a.Do, nil))
	case DoCutTail, DoDispatch, DoClamp:
		n.ready(n.r.Done(n.clock(), a.Epoch, a.Do, nil))
	case DoBeginEpoch:
		if _, epoch := n.r.Role(); epoch != a.Epoch {
			return
		}
		if a.Epoch <= n.disk.lastEpoch() {
			s.fail("node %d begins epoch %d after %d", n.id, a.Epoch, n.disk.lastEpoch())
		}
		n.disk.synced = len(n.disk.log)
		n.markDurable(0)
		n.disk.epochs = append(n.disk.epochs, Epoch{a.Epoch, n.disk.end() + 1})
		s.trace("node %d begins epoch %d at %d", n.id, a.Epoch, n.disk.end()+1)
		n.ready(n.r.Done(n.clock(), a.Epoch, a.Do, nil))
	case DoServe:
		if role, epoch := n.r.Role(); role != RoleMaster || epoch != a.Epoch {
			return
		}
		n.serve(a)
	case DoSet:
		if n.in != nil {
			n.in.Stored(n.clock(), a.Set, a.SetEpoch)
			n.settle()
		}
	case DoRefused:
		if n.in != nil {
			n.in.Refused(a.SetEpoch)
		}
	}
}

func (n *simNode) serve(a Action) {
	s := n.s
	if n.in != nil && n.epoch == a.Epoch {
		n.in.Stored(n.clock(), a.Set, a.SetEpoch) // the driver of a mutated replica
		return
	}
	s.elections++
	s.trace("node %d serves under epoch %d from %d, set %v/%d", n.id, a.Epoch, n.disk.end(), a.Set, a.SetEpoch)
	if was := s.served[a.Epoch]; was != nil && (was.node != n || was.life != n.life) {
		s.fail("epoch %d has two masters: %d and %d", a.Epoch, was.node.id, n.id)
	}
	s.served[a.Epoch] = &simTerm{n, n.life}
	s.topEpoch = max(s.topEpoch, a.Epoch)
	s.forgive(n, a.Epoch)
	if a.Epoch == s.topEpoch { // otherwise it was paused, and lateOK and okAlone check its acknowledgements
		s.checkElected(n)
	}
	n.rcv = nil
	n.epoch = a.Epoch
	n.out = make(map[int64]*simOut)
	n.in = NewInSync(n.clock(), InSyncConfig{
		ID: n.id, Epoch: a.Epoch, End: n.disk.end(), Set: a.Set, SetEpoch: a.SetEpoch, Controlled: true,
		Acks: AckAll, MinInSync: s.cfg.minInSync, MaxLag: s.cfg.maxLag, MaxGone: s.cfg.maxGone, JoinWithin: 100 * time.Millisecond,
	})
	n.in.guards = guardsWithout(s.cfg.guard)
	n.settle()
}

// leave stops serving.
func (n *simNode) leave() {
	n.in, n.out = nil, nil
	n.s.unknown += len(n.waiting)
	n.waiting = nil
}

// housekeeping redials, sends heartbeats, and drops unresponsive connections.
func (n *simNode) housekeeping() {
	s := n.s
	silent := 4 * int64(s.cfg.renew)
	if rcv := n.rcv; rcv != nil {
		if rcv.conn != 0 && s.now-rcv.heard > silent {
			rcv.conn, rcv.asked = 0, -1
		}
		switch {
		case rcv.conn != 0:
			n.acknowledge()
		case rcv.asked < 0 || s.now-rcv.asked > int64(s.cfg.renew):
			rcv.asked = s.now
			n.hello()
		}
	}
	if n.in == nil {
		return
	}
	for _, id := range sortedKeys(n.out) {
		o := n.out[id]
		if s.now-o.heard > silent {
			if s.rng.IntN(4) == 0 {
				n.in.Leave(n.clock(), o.conn) // its goodbye has arrived
			} else {
				n.in.Disconnect(n.clock(), o.conn)
			}
			delete(n.out, id)
			continue
		}
		n.stream(o, true)
	}
	n.in.Tick(n.clock())
	n.settle()
}

func sortedKeys(m map[int64]*simOut) []int64 {
	keys := make([]int64, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// hello dials the master.
func (n *simNode) hello() {
	s, rcv := n.s, n.rcv
	to := s.nodes[rcv.master]
	rcv.lane = &simLane{}
	lane := rcv.lane
	history, end, seen, incarnation := n.disk.history(), n.disk.end(), n.r.Seen(), n.disk.state.Incarnation
	rcv.dial = lane
	s.carry(n, to, lane, func() { to.welcome(n, rcv, lane, history, end, seen, incarnation) })
}

// carry is a message on one direction of a replication connection.
func (s *sim) carry(from, to *simNode, l *simLane, do func()) {
	if s.cut[[2]int64{from.id, to.id}] || !s.cfg.calm && !s.quiet && s.rng.IntN(500) == 0 {
		l.broken = true
	}
	if l.broken {
		return
	}
	at := max(s.now+s.delay(), l.last)
	l.last = at
	s.at(at-s.now, to, -1, func() {
		if l.broken = l.broken || s.cut[[2]int64{from.id, to.id}]; !l.broken {
			do()
		}
	})
}

// welcome is the master's response to a slave's hello.
func (n *simNode) welcome(slave *simNode, rcv *simIn, back *simLane, history []Epoch, end, seen, incarnation int64) {
	s := n.s
	n.ready(n.r.Observe(seen))
	if n.in == nil {
		return
	}
	if rcv.epoch != n.epoch {
		return
	}
	keep, err := Diverge(n.disk.history(), 1, n.disk.end(), history, end)
	if err != nil {
		s.fail("node %d refuses %d: %v", n.id, slave.id, err)
		return
	}
	conn, err := n.in.Connect(n.clock(), slave.id, incarnation, keep)
	if err != nil {
		s.fail("node %d: %v", n.id, err)
		return
	}
	o := &simOut{conn: conn, slave: slave.id, next: keep + 1, heard: s.now, lane: &simLane{}}
	n.out[slave.id] = o
	epoch, confirmed := n.epoch, n.in.Confirmed()
	s.trace("node %d accepts %d, which keeps %d, conn %d", n.id, slave.id, keep, conn)
	s.carry(n, slave, o.lane, func() { slave.welcomed(rcv, back, epoch, conn, keep, confirmed) })
	n.settle()
	n.stream(o, false)
}

// welcomed handles that response on the slave.
func (n *simNode) welcomed(rcv *simIn, dial *simLane, epoch int64, conn ConnID, keep, confirmed int64) {
	s := n.s
	if n.rcv != rcv || rcv.dial != dial || rcv.epoch != epoch {
		return
	}
	if keep > n.disk.end() {
		return // the log of another incarnation
	}
	if keep < n.disk.confirmed && !GivenUp(n.disk.history(), n.disk.confirmed, rcv.lossEpoch, epoch) {
		s.fail("node %d would truncate to %d, but records up to %d are confirmed", n.id, keep, n.disk.confirmed)
		return
	}
	if keep < n.disk.end() {
		s.trace("node %d truncates %d to %d", n.id, n.disk.end(), keep)
	}
	n.disk.cut(keep, true)
	rcv.conn, rcv.heard = conn, s.now
	rcv.lane = &simLane{}
	n.disk.confirmed = max(n.disk.confirmed, min(confirmed, keep))
	n.acknowledge()
	n.sync()
}

// stream sends a slave its unsent records.
func (n *simNode) stream(o *simOut, heartbeat bool) {
	s := n.s
	slave := s.nodes[o.slave]
	for o.next <= n.disk.end() || heartbeat {
		heartbeat = false
		first := o.next
		batch := n.disk.log[first-1 : min(n.disk.end(), first+15)]
		batch = batch[:len(batch):len(batch)]
		o.next += int64(len(batch))
		n.in.Sent(o.conn, o.next-1)
		epoch, confirmed, conn, from := n.epoch, n.in.Confirmed(), o.conn, n.id
		s.carry(n, slave, o.lane, func() { slave.data(from, epoch, conn, first, batch, confirmed) })
	}
}

// data handles records from a master.
func (n *simNode) data(from, epoch int64, conn ConnID, first int64, batch []*simRecord, confirmed int64) {
	s, rcv := n.s, n.rcv
	if rcv == nil || rcv.master != from || rcv.conn != conn || rcv.epoch != epoch {
		return
	}
	if epoch < n.r.Seen() && !n.r.lacks(guardFence) {
		return // rule 3
	}
	rcv.heard = s.now
	if first != n.disk.end()+1 {
		s.fail("node %d has %d records and is sent %d", n.id, n.disk.end(), first)
		return
	}
	for _, rec := range batch {
		if rec.epoch != n.disk.lastEpoch() {
			n.disk.epochs = append(n.disk.epochs, Epoch{rec.epoch, n.disk.end() + 1})
		}
		n.disk.log = append(n.disk.log, rec)
	}
	if !s.cfg.syncAcks {
		n.markDurable(int(first) - 1)
	}
	n.disk.confirmed = max(n.disk.confirmed, min(confirmed, n.disk.end()))
	n.sync()
	if !s.cfg.syncAcks && len(batch) > 0 {
		n.acknowledge()
	}
}

// acknowledge reports to the master the records that are durable enough.
func (n *simNode) acknowledge() {
	rcv := n.rcv
	if rcv == nil || rcv.conn == 0 {
		return
	}
	position := n.disk.end()
	if n.s.cfg.syncAcks {
		position = int64(n.disk.synced)
	}
	master, conn, epoch, from := n.s.nodes[rcv.master], rcv.conn, rcv.epoch, n.id
	n.s.carry(n, master, rcv.lane, func() { master.acked(from, conn, epoch, position) })
	if !n.s.cfg.calm && !n.s.quiet && n.s.rng.IntN(10) == 0 {
		// A late ack from a connection of an earlier epoch, whose number has been reused.
		n.s.at(int64(n.s.rng.IntN(3000))*ms, master, -1, func() {
			if o := master.out[from]; o != nil && master.epoch != epoch {
				master.acked(from, o.conn, epoch, position)
			}
		})
	}
}

func (n *simNode) acked(from int64, conn ConnID, epoch, position int64) {
	if n.in == nil {
		return
	}
	if err := n.in.Ack(n.clock(), conn, epoch, position); err != nil {
		if o := n.out[from]; errors.Is(err, ErrImpossibleAck) && o != nil && o.conn == conn {
			n.in.Disconnect(n.clock(), conn) // the connection is closed
			delete(n.out, from)
			n.settle()
		}
		return
	}
	if o := n.out[from]; o != nil && o.conn == conn {
		o.heard = n.s.now
		n.settle()
		n.stream(o, false)
		return
	}
	n.settle()
}

// sync makes the written records durable, after a delay.
func (n *simNode) sync() {
	if n.syncing || n.disk.synced == len(n.disk.log) {
		return
	}
	n.syncing = true
	d := n.slow + int64(n.s.rng.IntN(3))*ms
	if !n.s.cfg.syncAcks {
		d += 100 * ms
	}
	target := len(n.disk.log)
	n.s.at(d, n, n.life, func() {
		n.syncing = false
		was := n.disk.synced
		if target = min(target, len(n.disk.log)); target > was {
			n.disk.synced = target
			if n.s.cfg.syncAcks {
				n.markDurable(was)
				if n.in != nil {
					n.in.Durable(n.clock(), int64(target))
					n.settle()
				} else {
					n.acknowledge()
				}
			}
		}
		n.sync()
	})
}

func (n *simNode) markDurable(from int) {
	to := len(n.disk.log)
	if n.s.cfg.syncAcks {
		to = n.disk.synced
	}
	for k := from; k < to; k++ {
		n.disk.log[k].ever |= 1 << n.id
	}
}

// settle acknowledges the appends that are ready, and requests the pending set change.
func (n *simNode) settle() {
	s := n.s
	if n.in == nil {
		return
	}
	s.noteConfirmed(n)
	if len(n.waiting) > 0 {
		upTo := n.in.Answerable()
		for len(n.waiting) > 0 {
			w := n.waiting[0]
			if s.now > w.until {
				s.unknown++
				n.waiting = n.waiting[1:]
				continue
			}
			if w.position > upTo {
				break
			}
			if !s.cfg.leaseless && n.r.MayAnswer(n.clock(), n.epoch) != nil {
				break
			}
			n.waiting = n.waiting[1:]
			s.ok(n, w)
		}
	}
	n.alter()
}

// alter sends the pending set change to the controller, and resends it.
func (n *simNode) alter() {
	change, ok := n.in.Asked()
	if !ok {
		return
	}
	m, ok := n.r.Alter(change)
	if !ok {
		return
	}
	if n.asked.Base == change.Base && slices.Equal(n.asked.Set, change.Set) && n.s.now-n.askedAt < int64(n.s.cfg.renew) {
		return
	}
	n.asked, n.askedAt = change, n.s.now
	n.s.trace("node %d requests %v", n.id, change)
	n.s.send(n, n.s.ctl, m)
}

// --- senders

// write is a producer's call at a node. It either waits for replication, or is acknowledged by that
// node alone.
func (s *sim) write(n *simNode, wait bool) *simRecord {
	if !n.up || n.paused || n.in == nil {
		return nil
	}
	if (!wait || !s.cfg.leaseless) && n.r.MayAnswer(n.clock(), n.epoch) != nil {
		return nil
	}
	if wait && n.in.MayAppend() != nil {
		return nil
	}
	s.nextRecord++
	rec := &simRecord{id: s.nextRecord, epoch: n.epoch}
	n.disk.log = append(n.disk.log, rec)
	n.in.Appended(n.clock(), n.disk.end())
	if !s.cfg.syncAcks {
		n.markDurable(len(n.disk.log) - 1)
		n.in.Durable(n.clock(), n.disk.end())
	}
	n.sync()
	for _, id := range sortedKeys(n.out) {
		n.stream(n.out[id], false)
	}
	if wait {
		n.waiting = append(n.waiting, &simWait{n.disk.end(), rec, s.now + 800*ms})
	} else {
		s.okAlone(n)
	}
	n.settle()
	return rec
}

// ok checks an acknowledgement that depends on the slaves' acks.
func (s *sim) ok(n *simNode, w *simWait) {
	s.oks++
	s.lastOK = s.now
	if was := s.acknowledged[w.position]; was != nil && was != w.record {
		s.fail("D: position %d was acknowledged for record %d of epoch %d, node %d acknowledges it for %d of epoch %d", w.position, was.id, was.epoch, n.id, w.record.id, w.record.epoch)
	}
	s.acknowledged[w.position] = w.record
	copies := 0
	for k := range s.nodes {
		copies += int(w.record.ever >> k & 1)
	}
	if copies < s.cfg.minInSync {
		s.fail("C: node %d acknowledges position %d, which %d replicas ever had, want %d", n.id, w.position, copies, s.cfg.minInSync)
	}
	if s.topEpoch > n.epoch {
		s.lateOK(n, w)
	}
}

// lateOK checks an acknowledgement by a master after another has started to serve. The record must
// be in the new master's log or, if that disk may since be lost, in the next master's
// (checkElected).
func (s *sim) lateOK(n *simNode, w *simWait) {
	now := s.served[s.topEpoch].node
	if !now.up || now.life != s.served[s.topEpoch].life {
		return
	}
	if w.position > now.disk.end() || now.disk.log[w.position-1] != w.record {
		s.fail("N: node %d acknowledges position %d under epoch %d, node %d serves under %d without it", n.id, w.position, n.epoch, now.id, s.topEpoch)
	}
}

// okAlone checks an acknowledgement that depends on the lease.
func (s *sim) okAlone(n *simNode) {
	s.oksAsync++
	if s.topEpoch > n.epoch {
		s.fail("L: node %d acknowledges alone under epoch %d, epoch %d is served", n.id, n.epoch, s.topEpoch)
	}
}

// noteConfirmed: consumers may read all that a master calls confirmed.
func (s *sim) noteConfirmed(n *simNode) {
	c := min(n.in.Confirmed(), n.disk.end())
	n.disk.confirmed = max(n.disk.confirmed, c)
	if n.epoch < s.topLoss() {
		return // no consumer reads there, because its lease has expired
	}
	for k := int64(len(s.confirmed)); k < c; k++ {
		s.confirmed = append(s.confirmed, n.disk.log[k])
	}
}

// checkElected requires every acknowledged or consumed record in the elected replica's log.
func (s *sim) checkElected(n *simNode) {
	for position, rec := range s.acknowledged {
		if position > n.disk.end() || n.disk.log[position-1] != rec {
			s.fail("N: node %d serves under epoch %d without record %d at position %d, which was acknowledged", n.id, s.topEpoch, rec.id, position)
			return
		}
	}
	for k, rec := range s.confirmed {
		if int64(k) >= n.disk.end() || n.disk.log[k] != rec {
			s.fail("R: node %d serves without record %d at position %d, which was confirmed", n.id, rec.id, k+1)
			return
		}
	}
}

// master returns the node that serves with a lease, if there is one.
func (s *sim) master() *simNode {
	var found *simNode
	for _, n := range s.nodes {
		if n.up && !n.paused && n.in != nil && n.r.MayAnswer(n.clock(), n.epoch) == nil && (found == nil || n.epoch > found.epoch) {
			found = n
		}
	}
	return found
}

// electable reports whether the rules allow any replica to be elected.
func (s *sim) electable() bool {
	for _, e := range s.ctl.c.State().Replicas {
		if s.ctl.c.canBeElected(e.ID) {
			return true
		}
	}
	return false
}
