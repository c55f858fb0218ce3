package chaos

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// grace precedes an outage, so that one-way requests and responses in transit arrive. A lost POP
// response would hide its messages for their invisible time.
const grace = 20 * time.Millisecond

var errNoRetries = errors.New("a transaction, a request or a one-way send could fail too")

// interrupt ends the connection of a send that is not stored yet, and reports whether it has.
// A disconnect replaces a restart that cannot be done.
func (r *run) interrupt(ctx context.Context, b Broker, s *node.Session, m *tracked, k kinds) bool {
	_ = node.Sleep(ctx, grace) // another outage may end the request
	r.mu.Lock()
	spared := r.noRetries[s]
	r.mu.Unlock()
	restarted := make(chan bool, 1) // 1: the restart cancels this request, and waits for it
	if k == restart && r.spawn(func(ctx context.Context) { restarted <- r.restart(ctx, b, s, m) }) {
		select {
		case ok := <-restarted:
			if ok {
				return true
			}
		case <-ctx.Done():
			return true
		}
	}
	// The official Go producer waits for its send timeout, and official consumers for a heartbeat.
	if !r.spec.kinds.has(disconnect) || r.cfg.Disconnect == nil || s.Node == "" && !r.spec.named {
		return false
	}
	if spared {
		if r.spec.named {
			r.report(b, m, disconnect, "was spared, because %v", errNoRetries)
		}
		return false
	}
	r.noteFailure(m, disconnect)
	r.report(b, m, disconnect, "was being sent when its producer's connection to %s broke. "+
		"Other sends in flight failed too, and one-way ones may be lost", b.Env().Name)
	r.mu.Lock()
	r.broken[s] = true
	r.mu.Unlock()
	if ctx.Err() == nil { // else another outage was first
		r.cfg.Disconnect(s, b.Env().Node())
	}
	return true
}

func (r *run) restart(ctx context.Context, b Broker, s *node.Session, m *tracked) (begun bool) {
	name := b.Env().Name
	r.mu.Lock()
	orderly, spared := r.orderly, len(r.noRetries) > 0
	r.mu.Unlock()
	var err error
	switch {
	case r.cfg.Restart == nil, b.HasOfficialClients() && !r.spec.named:
		return false
	case spared:
		err = errNoRetries
	case orderly || b.HasLocks():
		err = errors.New("an orderly consumer would lose its queue locks")
	case !r.pins.TryAcquire(math.MaxInt64):
		err = errors.New("a fast-forward or another restart is running")
	default:
		defer r.pins.Release(math.MaxInt64)
		err = r.cfg.Restart(ctx, name, func() {
			r.noteFailure(m, restart)
			r.report(b, m, restart, "was being sent when %s restarted", name)
			begun = true
			r.setRestarting(b)
			b.Quiesce(ctx)
			_ = node.Sleep(ctx, grace)   // Restart checks ctx
			if r.cfg.Disconnect != nil { // an error from the closing broker would lead to a retry before it is back
				r.cfg.Disconnect(s, b.Env().Node())
			}
		})
		r.setRestarting(nil)
	}
	if err != nil && ctx.Err() == nil && (begun || r.spec.named) {
		r.report(b, m, restart, "did not get its restart of %s: %v", name, err)
	}
	return begun
}

// awaitRestart delays a send until a restart has ended, so that its retries meet no stopped broker.
func (r *run) awaitRestart(ctx context.Context, b Broker, s *node.Session) error {
	for {
		r.mu.Lock()
		restarting := r.restarting
		r.mu.Unlock()
		switch {
		case restarting == nil:
			return nil
		case restarting == b && s.Node != "": // PocketMQ's producers then wait for the route, and use up no attempt
			return protocol.Errorf(protocol.ServiceNotAvailable, "%s %s is restarting (injected by chaos)", protocol.RemarkRole, b.Env().Name)
		}
		if err := node.Sleep(ctx, Poll); err != nil {
			return err
		}
	}
}

func (r *run) setRestarting(b Broker) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.restarting = b
	r.restarts++
}
