package lesson

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	hangQueues     = 4
	consumeTimeout = 3 * time.Second
)

func hang() Lesson {
	return Lesson{
		ID: "hang", Title: say("A consumer hangs"), Chart: "lag",
		About: say("A handler never returns, but its consumer still sends heartbeats. Compare what that holds up with pulls and with POP."),
		Conclusion: say("With pulls, a consumer that hangs holds up its whole queues. " +
			"With POP it holds up only the messages that it is handling, which may then be delivered twice. So handlers must tolerate duplicates."),
		columns: []i18n.Text{say("Sent"), say("Delivered"), say("Held up")},
		cluster: pocketmq.ClusterConfig{Topics: map[string]int{topic: hangQueues}},
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			p := &pair{Run: r}
			return []step{
				{say("With pulls"), say("anna and bert each own half of the queues. When bert's handler hangs, " +
					"the broker still gets his heartbeats, so no rebalance happens. Watch the lag of his queues."), say("Hang bert"), p.hang},
				{say("The handler returns"), say("Only bert can read his queues, so their messages wait until he continues or leaves. Watch the lag fall."),
					say("Release bert"), p.release},
				{say("With POP"), say("The group restarts with POP, where no consumer owns a queue. The broker hides each message while it is handled, "+
					"and gives it to another consumer after a timeout, here %s. Watch the lag now.", duration(consumeTimeout)),
					say("Switch to POP and hang bert"), func(ctx context.Context) (outcome, error) {
						if err := p.start(ctx, true); err != nil {
							return outcome{}, err
						}
						return p.hang(ctx)
					}},
				{say("The handler returns late"), say("A message whose handler has timed out is delivered again, but the first handler may still finish it. " +
					"Watch the count of duplicates."), say("Release bert"), p.release},
			}, p.start(ctx, false)
		},
	}
}

// pair is a group of two consumers, of which bert can hang.
type pair struct {
	*Run
	gate    atomic.Pointer[chan struct{}] // bert's handlers wait until it is closed
	hanging atomic.Int64                  // handlers that wait
}

func (p *pair) start(ctx context.Context, pop bool) error {
	if err := p.leave(ctx, "anna", "bert"); err != nil {
		return err
	}
	cfg := pocketmq.ConsumerConfig{Pop: pop, Concurrency: 1}
	if pop {
		cfg.InvisibleDuration, cfg.ConsumeTimeout = consumeTimeout, consumeTimeout
	}
	if err := p.join(ctx, "anna", cfg); err != nil {
		return err
	}
	cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		if gate := p.gate.Load(); gate != nil {
			p.hanging.Add(1)
			defer p.hanging.Add(-1)
			select {
			case <-*gate:
			case <-ctx.Done():
			}
		}
		return p.handle(ctx, msgs)
	}
	if err := p.join(ctx, "bert", cfg); err != nil {
		return err
	}
	return until(ctx, "the consumers have divided the queues", func() bool { return pop || len(p.held("anna")) == len(p.held("bert")) })
}

func (p *pair) hang(ctx context.Context) (outcome, error) {
	from, began := p.ledger.next(), time.Now()
	_ = p.cfg.Act(say("bert's handler was made to hang."), func() error {
		p.gate.Store(new(make(chan struct{})))
		p.hung.Store(new(p.consumers["bert"].ClientID()))
		return nil
	})
	if err := until(ctx, "bert gets a message", func() bool { return p.hanging.Load() > 0 }); err != nil {
		return outcome{}, err
	}
	_ = node.Sleep(ctx, window) // the next call reports the end of ctx
	s, took := p.ledger.since(from), time.Since(began)
	if err := node.Sleep(ctx, 2*time.Second); err != nil { // so that no message of s is still in flight
		return outcome{}, err
	}
	t, owned := p.ledger.tally(s), 0
	for _, q := range p.held("bert") {
		if q.QueueID >= 0 { // POP assigns whole brokers, as -1
			owned++
		}
	}
	return report("Of %s sent in %s, %d were delivered and %d held up. bert hangs in %s and owns %s.",
		some(t.Sent, "%d messages"), duration(took), t.Delivered, t.Waiting,
		some(int(p.hanging.Load()), "%d handlers"), some(owned, "%d queues")).with(t.Sent, t.Delivered, t.Waiting), nil
}

func (p *pair) release(ctx context.Context) (outcome, error) {
	before, began := p.total(), time.Now()
	_ = p.cfg.Act(say("bert's handler was released."), func() error {
		close(*p.gate.Swap(nil))
		p.hung.Store(nil)
		return nil
	})
	if err := until(ctx, "bert's handlers have returned", func() bool { return p.hanging.Load() == 0 }); err != nil {
		return outcome{}, err
	}
	err := p.catchUp(ctx)
	return report("The group had %s, and caught up in %s. bert's return caused %s.",
		some(before.Waiting, "%d waiting messages"), duration(time.Since(began)), some(p.total().Duplicated-before.Duplicated, "%d duplicates")), err
}
