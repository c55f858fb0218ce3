package clusterwait

import (
	"context"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// deliveryPatience is how long a message that is due may stay undelivered.
	deliveryPatience = 10 * time.Second
	// orderedSteps is the number of steps in which several brokers stop at every due time.
	// Their store times then show the order between them, which a longer step loses.
	orderedSteps = 100
)

// forward is one fast-forward.
type forward struct {
	masters []*broker.Broker
	end     time.Time // on the clock of the pending messages, which each step moves back
	groups  map[string]*watched

	clients Clients
	topics  map[*broker.Broker]protocol.DataVersion // at the last announce
}

// Clients is what a fast-forward needs of the consumers in this process.
type Clients struct {
	Announce    func(context.Context) // makes them look for their topics and send heartbeats
	FastForward func(time.Duration)   // shortens the waits that they time for a broker
}

// FastForward steps from one due time to the next until d has passed. Before each step the
// consumer groups become idle, so that the retries and timers that they cause are part of
// later steps. It returns the reason for each group that it gave up on, also with an error.
func FastForward(ctx context.Context, current Masters, clients Clients, d time.Duration) (gaveUp map[string]string, err error) {
	masters, err := current()
	if err != nil {
		return nil, err
	}
	f := forward{masters, time.Now().Add(d), make(map[string]*watched), clients, make(map[*broker.Broker]protocol.DataVersion)}
	err = f.run(ctx)
	gaveUp = make(map[string]string)
	for name, g := range f.groups {
		if g.gaveUp != "" {
			gaveUp[name] = g.gaveUp
		}
	}
	return gaveUp, err
}

func (f *forward) run(ctx context.Context) error {
	for steps := 0; ; steps++ {
		next, err := f.awaitIdle(ctx)
		if err != nil || next.IsZero() {
			return err
		}
		ordered := len(f.masters) > 1 && steps < orderedSteps
		if !ordered {
			if next, err = f.extend(ctx, next); err != nil {
				return err
			}
		}
		if next.Sub(f.end) >= time.Millisecond { // due times are rounded up to milliseconds
			next = f.end
		}
		last, step := !next.Before(f.end), max(time.Until(next), 0)
		if step > 0 {
			step = (step - 1).Truncate(time.Millisecond) + time.Millisecond
			if err := node.Each(f.masters, func(b *broker.Broker) error { return b.FastForward(ctx, step) }); err != nil {
				return err
			}
			f.clients.FastForward(step)
		}
		f.end = f.end.Add(-step)
		if last {
			_, err := f.awaitDeliveries(ctx)
			return err
		}
		if ordered { // the next step's messages need a later store time
			if err := node.Sleep(ctx, time.Millisecond); err != nil {
				return err
			}
		}
	}
}

// extend moves the end of a step from next over the due times that no group reacts to.
func (f *forward) extend(ctx context.Context, next time.Time) (time.Time, error) {
	var stop time.Time
	for _, b := range f.masters {
		at, err := b.NextStop(ctx, f.isRead)
		if err != nil {
			return next, err
		}
		if !at.IsZero() && (stop.IsZero() || at.Before(stop)) {
			stop = at
		}
	}
	if stop.IsZero() || !next.After(time.Now()) { // it became due meanwhile, and a group may have it
		return next, nil
	}
	return stop, nil
}

// awaitDeliveries waits until what is due now has been delivered. It returns the next due
// time, or the zero time if nothing is pending.
func (f *forward) awaitDeliveries(ctx context.Context) (next time.Time, err error) {
	began := time.Now()
	for _, b := range f.masters {
		var due, stuck time.Time
		logStart := b.LogStart()
		for p, since := new(poller), began; ; {
			if due, err = b.NextDue(ctx); err != nil {
				return next, err
			}
			if due.IsZero() || due.After(began) {
				break
			}
			freesSpace := b.LogStart() != logStart // a full broker delivers between the steps of its cleaner
			if freesSpace || !due.Equal(stuck) {
				stuck, since, logStart = due, time.Now(), b.LogStart()
			} else if time.Since(since) > deliveryPatience {
				return next, fmt.Errorf("%w: %s has not delivered a message that is due; see its log and status", protocol.ErrTimeout, b.Name())
			}
			if err := p.sleep(ctx, 20*time.Millisecond); err != nil {
				return next, err
			}
		}
		if !due.IsZero() && (next.IsZero() || due.Before(next)) {
			next = due
		}
	}
	return next, nil
}
