package settle

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// How long a group may make no progress before a fast-forward goes on without it. Pull
	// and simple consumers get less, since the caller itself is often the one who polls.
	handlerPatience = 5 * time.Second // outlasts the default PullErrorDelay
	pollerPatience  = 100 * time.Millisecond
	// deliveryPatience is how long a message that is due may stay undelivered.
	deliveryPatience = 10 * time.Second
)

// forward is one fast-forward.
type forward struct {
	masters []*broker.Broker
	end     time.Time // on the clock of the pending messages, which each step moves back
	// stalled holds the progress at which a group has used up its patience.
	stalled map[string]map[message.Queue]progress
}

// FastForward steps from one due time to the next until d has passed. After each step the
// consumers get time to fail, so that their retries are part of later steps.
func FastForward(ctx context.Context, current Masters, d time.Duration) error {
	masters, err := current()
	if err != nil {
		return err
	}
	f := forward{masters, time.Now().Add(d), make(map[string]map[message.Queue]progress)}
	for {
		if _, err := f.awaitDeliveries(ctx); err != nil {
			return err
		}
		if err := f.awaitConsumers(ctx); err != nil {
			return err
		}
		next, err := f.awaitDeliveries(ctx)
		if err != nil || next.IsZero() {
			return err
		}
		if next.Sub(f.end) >= time.Millisecond { // due times are rounded up to milliseconds
			next = f.end
		}
		last, step := !next.Before(f.end), max(time.Until(next), 0)
		if step > 0 {
			step = (step - 1).Truncate(time.Millisecond) + time.Millisecond
			if err := node.Each(masters, func(b *broker.Broker) error { return b.FastForward(ctx, step) }); err != nil {
				return err
			}
		}
		if f.end = f.end.Add(-step); last {
			_, err := f.awaitDeliveries(ctx)
			return err
		}
	}
}

// awaitDeliveries waits until what is due now has been delivered. It returns the next due
// time, or the zero time if nothing is pending.
func (f *forward) awaitDeliveries(ctx context.Context) (next time.Time, err error) {
	began := time.Now()
	for _, b := range f.masters {
		var due, stuck time.Time
		for p, since := new(poller), began; ; {
			if due, err = b.NextDue(ctx); err != nil {
				return next, err
			}
			if due.IsZero() || due.After(began) {
				break
			}
			if !due.Equal(stuck) {
				stuck, since = due, time.Now()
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

// awaitConsumers waits until each running group has finished or postponed the messages
// that it can see now, or has stalled.
func (f *forward) awaitConsumers(ctx context.Context) error {
	patience := make(map[string]time.Duration)
	for _, b := range f.masters {
		for _, name := range b.OnlineGroups() {
			switch g, _ := b.Group(name); {
			case g.Model == protocol.Broadcasting: // it has no retries
			case g.Passive:
				patience[name] = handlerPatience
			default:
				patience[name] = max(patience[name], pollerPatience)
			}
		}
	}
	for group, limit := range patience {
		if err := f.awaitGroup(ctx, group, limit); err != nil {
			return err
		}
	}
	return nil
}

func (f *forward) awaitGroup(ctx context.Context, group string, patience time.Duration) error {
	target := groupProgress(ctx, f.masters, group)
	sameWork := func(a, b progress) bool {
		return a.done == b.done && a.inFlight == b.inFlight && a.postponed == b.postponed
	}
	last, since := target, time.Now()
	for p := new(poller); time.Now().Before(f.end); {
		now, busy := groupProgress(ctx, f.masters, group), false
		for q, at := range now {
			busy = busy || at.done+at.postponed < target[q].end
		}
		if !maps.EqualFunc(now, last, sameWork) {
			last, since = now, time.Now()
		} else if time.Since(since) >= patience {
			f.stalled[group] = now
		}
		if !busy || maps.EqualFunc(now, f.stalled[group], sameWork) {
			return nil
		}
		for _, b := range f.masters {
			b.PromptCommits(group)
		}
		if err := p.sleep(ctx, min(20*time.Millisecond, time.Until(f.end))); err != nil {
			return err
		}
	}
	return nil
}
