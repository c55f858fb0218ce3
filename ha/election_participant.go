package ha

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Duties is what a broker implements to carry out the actions of a [Replica]. The goroutine
// of [Participant.Run] calls the methods one at a time.
type Duties interface {
	// Save stores s durably before it returns.
	Save(s ReplicaState) error
	// Fence stops all activity of the current role; see [DoFence].
	Fence()
	// Report returns the last epoch and the end of the log.
	Report() (lastEpoch, end int64)
	// Follow makes the replica a slave of the master at addr. It must retry failures by
	// itself. lossEpoch is as in [ReceiverConfig].
	Follow(epoch, master int64, addr string, lossEpoch int64)
	// Inherit copies the broker metadata from the old master at client address addr; see
	// [DoInherit]. It must return within about [ReplicaConfig.Renew], so that the
	// controller keeps hearing from the replica.
	Inherit(ctx context.Context, epoch int64, addr string)
	// Prepare performs one promotion step; see [DoCutTail].
	Prepare(ctx context.Context, step Do, epoch int64) error
	// Serve makes the replica the master; see [DoServe].
	Serve(epoch int64, set []Member, setEpoch int64) error
	// Stored and Refused pass the controller's response to the master's [InSync].
	Stored(set []Member, setEpoch int64)
	Refused(base int64)
	// Asked returns the master's pending request to change the in-sync set; see
	// [InSync.Asked].
	Asked() (Change, bool)
}

// ParticipantConfig configures a [Participant].
type ParticipantConfig struct {
	Replica        ReplicaConfig
	State          ReplicaState // see NextLife
	Unstored       bool         // State is not yet stored; Run stores it before anything else
	LastEpoch, End int64        // last epoch and last position of the log
	Duties         Duties
	// Dial connects to the controller at its current address. Its ctx ends when Dial
	// returns, or after one lease.
	Dial func(ctx context.Context) (net.Conn, error)
	// Connected, if not nil, is called with nil when the controller is reached, and with
	// the cause when a dial or connection fails. It must not block.
	Connected func(err error)
	// Unsaved, if not nil, is called when the state cannot be stored. The replica has no
	// role until storing succeeds. It must not block.
	Unsaved func(err error)
}

// Participant drives a [Replica]: it exchanges messages with the controller and calls
// [Duties] for each action. It is safe for concurrent use.
type Participant struct {
	cfg   ParticipantConfig
	inbox chan Message
	wake  chan struct{} // capacity 1: todo or changeDue has changed
	out   chan Message  // to the controller; drops the oldest when full, which the protocol tolerates

	tenure    atomic.Pointer[tenure] // as of core's last step; nil unless master
	lossEpoch atomic.Int64           // highest that the controller has announced

	mu        sync.Mutex // guards what follows
	core      *Replica
	todo      []Ready // work for Run, in step order
	changeDue bool    // a set change should be sent

	unsaved bool // the last Save failed; only Run's goroutine uses it
}

// tenure is an immutable copy of a master's epoch and lease, for lock-free checks.
type tenure struct {
	epoch int64
	lease time.Time
}

// outbox is the number of messages queued while the peer is unreachable.
const outbox = 64

// NewParticipant returns a Participant. Nothing runs until Run is called.
func NewParticipant(cfg ParticipantConfig) *Participant {
	return &Participant{
		cfg: cfg, inbox: make(chan Message), wake: make(chan struct{}, 1), out: make(chan Message, outbox),
		core: NewReplica(time.Now(), cfg.Replica, cfg.State, cfg.LastEpoch, cfg.End),
	}
}

// Role returns the current role and its epoch.
func (p *Participant) Role() (Role, int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.Role()
}

// Seen returns the highest epoch that the replica knows.
func (p *Participant) Seen() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.Seen()
}

// LossEpoch returns the epoch of the last unclean election that the controller has
// announced, or 0.
func (p *Participant) LossEpoch() int64 { return p.lossEpoch.Load() }

// Registered reports whether the controller knows this incarnation.
func (p *Participant) Registered() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.Registered()
}

// MayAnswer returns nil if the replica is master under epoch and its lease is valid.
// Otherwise it returns [ErrOldEpoch] or [ErrNoLease]. On success it neither locks nor
// allocates. See [Replica.MayAnswer].
func (p *Participant) MayAnswer(epoch int64) error {
	now := time.Now()
	if at := p.tenure.Load(); at != nil && at.epoch == epoch && leaseValid(at.lease, now) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core.MayAnswer(now, epoch)
}

// LeaseEnd returns when the lease for epoch expires unless it is renewed. It returns the
// zero time if the replica is not master under epoch, or has not had a lease.
func (p *Participant) LeaseEnd(epoch int64) time.Time {
	if at := p.tenure.Load(); at != nil && at.epoch == epoch {
		if (guards{}).lacks(guardLease) { // mutation: keeps callers that wait for the expiry from spinning
			return time.Now().Add(time.Hour)
		}
		return at.lease
	}
	return time.Time{}
}

// publishLocked updates tenure from core. It must follow each step of core, before the
// step's output is carried out.
func (p *Participant) publishLocked() {
	at := tenure{lease: p.core.LeaseEnd()}
	var role Role
	if role, at.epoch = p.core.Role(); role != RoleMaster {
		p.tenure.Store(nil)
		return
	}
	if old := p.tenure.Load(); old == nil || *old != at {
		p.tenure.Store(&at)
	}
}

// Observe takes an epoch that a peer reports; see [Replica.Observe]. It does not block.
func (p *Participant) Observe(epoch int64) {
	p.step(func(r *Replica) Ready { return r.Observe(epoch) })
}

// Resign gives up the role of master or elected candidate. It does not block.
func (p *Participant) Resign() {
	p.step(func(r *Replica) Ready { return r.Resign(time.Now()) })
}

// Renounce starts a new, unclean incarnation; see [Replica.Renounce]. It does not block.
func (p *Participant) Renounce(incarnation int64) {
	p.step(func(r *Replica) Ready { return r.Renounce(incarnation) })
}

// Ask signals that [Duties.Asked] has a new request for the controller. It does not block.
func (p *Participant) Ask() {
	p.mu.Lock()
	p.changeDue = true
	p.mu.Unlock()
	signal(p.wake)
}

// step applies f to core and queues its output. Outputs are carried out in step order.
func (p *Participant) step(f func(*Replica) Ready) {
	p.mu.Lock()
	p.todo = append(p.todo, f(p.core))
	p.publishLocked()
	p.mu.Unlock()
	signal(p.wake)
}

// Run takes part in the group's elections until ctx ends.
func (p *Participant) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	if p.cfg.Unstored {
		p.step(func(r *Replica) Ready {
			state := r.State()
			return Ready{State: &state}
		})
		p.carryOut(ctx)
	}
	var link sync.WaitGroup
	link.Go(func() { p.link(ctx) })
	defer link.Wait()
	defer cancel()
	due := reached(time.Now())
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-p.inbox:
			p.lossEpoch.Store(max(m.LossEpoch, p.lossEpoch.Load()))
			p.step(func(r *Replica) Ready { return r.Step(time.Now(), m) })
		case <-p.wake:
		case <-due:
			p.tick()
		}
		p.carryOut(ctx)
		p.mu.Lock()
		at := p.core.Deadline()
		p.mu.Unlock()
		due = reached(at)
	}
}

// tick sends the messages that are due, and resends a pending set change with them.
func (p *Participant) tick() {
	p.step(func(r *Replica) Ready {
		ready := r.Tick(time.Now())
		p.changeDue = p.changeDue || len(ready.Send) > 0
		return ready
	})
}

// carryOut performs the queued work, including any that it causes.
func (p *Participant) carryOut(ctx context.Context) {
	for ctx.Err() == nil {
		p.mu.Lock()
		changeDue := p.changeDue
		if len(p.todo) == 0 {
			p.changeDue = false
			p.mu.Unlock()
			if changeDue {
				p.sendChange()
			}
			return
		}
		ready := p.todo[0]
		p.todo = p.todo[1:]
		p.mu.Unlock()
		if ready.State != nil {
			if err := p.cfg.Duties.Save(*ready.State); err != nil {
				p.halt(ctx, err)
				continue
			}
			p.unsaved = false
		}
		for _, a := range ready.Do {
			p.do(ctx, a)
		}
		for _, m := range ready.Send {
			p.send(m)
		}
	}
}

// halt fences the replica after a failed Save, pauses, and queues another attempt. A full
// disk may have space again later.
func (p *Participant) halt(ctx context.Context, err error) {
	p.cfg.Duties.Fence()
	if !p.unsaved && p.cfg.Unsaved != nil {
		p.cfg.Unsaved(fmt.Errorf("ha: replica %d takes no part in elections until it can store its state: %w", p.cfg.Replica.ID, err))
	}
	p.unsaved = true
	sleep(ctx, p.cfg.Replica.Renew)
	p.mu.Lock()
	defer p.mu.Unlock()
	void := p.core.Halt()
	p.publishLocked()
	state := p.core.State()
	p.todo = []Ready{{State: &state, Send: void.Send}}
}

// do carries out one action.
func (p *Participant) do(ctx context.Context, a Action) {
	d := p.cfg.Duties
	switch a.Do {
	case DoFence:
		d.Fence()
	case DoReport:
		lastEpoch, end := d.Report()
		p.step(func(r *Replica) Ready { return r.Reported(a.Epoch, lastEpoch, end) })
	case DoFollow:
		d.Follow(a.Epoch, a.Master, a.Addr, a.LossEpoch)
	case DoInherit:
		d.Inherit(ctx, a.Epoch, a.Addr)
		p.step(func(r *Replica) Ready { return r.Done(time.Now(), a.Epoch, a.Do, nil) })
	case DoCutTail, DoBeginEpoch, DoDispatch, DoClamp:
		err := d.Prepare(ctx, a.Do, a.Epoch)
		p.step(func(r *Replica) Ready { return r.Done(time.Now(), a.Epoch, a.Do, err) })
	case DoServe:
		if err := d.Serve(a.Epoch, a.Set, a.SetEpoch); err != nil {
			p.Resign()
		}
	case DoSet:
		d.Stored(a.Set, a.SetEpoch)
	case DoRefused:
		d.Refused(a.SetEpoch)
	}
}

// sendChange sends the pending set change to the controller.
func (p *Participant) sendChange() {
	change, ok := p.cfg.Duties.Asked()
	if !ok {
		return
	}
	p.mu.Lock()
	m, ok := p.core.Alter(change)
	p.mu.Unlock()
	if ok {
		p.send(m)
	}
}

// send queues a message, and drops the oldest one if the queue is full.
func (p *Participant) send(m Message) {
	for {
		select {
		case p.out <- m:
			return
		default:
		}
		select {
		case <-p.out:
		default:
		}
	}
}

// link keeps a connection to the controller until ctx ends.
func (p *Participant) link(ctx context.Context) {
	pause := time.Duration(0)
	for ctx.Err() == nil {
		dialling, cancel := context.WithTimeout(ctx, p.cfg.Replica.Lease) // queued messages are useless after one lease
		conn, err := p.cfg.Dial(dialling)
		cancel()
		if err == nil {
			p.connected(nil)
			pause = 0
			err = p.exchange(ctx, conn)
		}
		if ctx.Err() != nil {
			return
		}
		p.connected(err)
		pause = min(max(2*pause, 20*time.Millisecond), p.cfg.Replica.Renew)
		if !sleep(ctx, pause) {
			return
		}
	}
}

func (p *Participant) connected(err error) {
	if p.cfg.Connected != nil {
		p.cfg.Connected(err)
	}
}

// exchange sends and receives on one connection until it fails.
func (p *Participant) exchange(ctx context.Context, conn net.Conn) error {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // the reason is in ctx
	defer stop()
	var reader sync.WaitGroup
	reader.Go(func() {
		in := bufio.NewReader(conn)
		for {
			// The controller responds to each renewal, so this timeout means that it is
			// unreachable.
			idleTimeout := 2 * p.cfg.Replica.Lease
			err := conn.SetReadDeadline(time.Now().Add(idleTimeout))
			var m Message
			if err == nil {
				m, err = ReadMessage(in)
			}
			if err != nil {
				cancel(err)
				return
			}
			select {
			case p.inbox <- m:
			case <-ctx.Done():
				return
			}
		}
	})
	var buf []byte
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case m := <-p.out:
			var err error
			if buf, err = AppendMessage(buf[:0], m); err == nil {
				err = writeMessage(conn, buf, p.cfg.Replica.Lease)
			}
			if err != nil {
				cancel(err)
			}
		}
	}
	_ = conn.Close() // the reason is in ctx
	reader.Wait()
	return context.Cause(ctx)
}

// writeMessage writes b with a timeout, after which the message would be useless.
func writeMessage(conn net.Conn, b []byte, limit time.Duration) error {
	err := conn.SetWriteDeadline(time.Now().Add(limit))
	if err == nil {
		_, err = conn.Write(b)
	}
	return err
}
