package clusterwait

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// How long a group may make no progress before a fast-forward continues without it. Pull and simple
// consumers get less, since the caller itself is often polling.
const (
	handlerPatience = 5 * time.Second // outlasts the default PullErrorDelay
	pollerPatience  = 100 * time.Millisecond
)

// watched is what a fast-forward knows of a consumer group.
type watched struct {
	online, handler, broadcasts bool
	topics                      map[string]bool // that its members subscribe to

	queues map[message.Queue]progress // as last seen
	target map[message.Queue]progress // queues at the start of the round
	since  time.Time                  // of its last progress, or the start of the round

	stalled bool   // it is not waited for until it makes progress
	flooded bool   // its new messages start no further round
	gaveUp  string // why it was first stalled or flooded
}

// awaitIdle waits until all running groups are idle at the same time, and returns the next
// due time like awaitDeliveries.
//
// Each round waits until the groups have finished what they could see at its start. A group
// sends before it finishes, so if no queue has grown by the end, all were idle together.
func (f *forward) awaitIdle(ctx context.Context) (next time.Time, err error) {
	if _, err := f.awaitDeliveries(ctx); err != nil {
		return next, err
	}
	f.discover(ctx)
	f.observe(ctx)
	for round, began := 0, time.Now(); ; round++ {
		if err := f.awaitRound(ctx); err != nil {
			return next, err
		}
		if next, err = f.awaitDeliveries(ctx); err != nil || !time.Now().Before(f.end) {
			return next, err
		}
		if round == 0 { // a backlog is no flood
			began = time.Now()
		}
		// A chain without a cycle takes one round for each group.
		endless := round > len(f.groups) && time.Since(began) >= handlerPatience
		idle := true
		f.discover(ctx)
		f.observe(ctx)
		for _, g := range f.groups {
			cannotCatchUp := !g.online || g.stalled || g.flooded
			switch grown := !maps.EqualFunc(g.queues, g.target, func(a, b progress) bool { return a.end == b.end }); {
			case cannotCatchUp || !grown && g.lag() == 0:
			case endless:
				g.flooded = true
				g.giveUp(fmt.Sprintf("it kept receiving new messages for %v", handlerPatience))
			default:
				idle = false
			}
		}
		if idle {
			return next, nil
		}
	}
}

// awaitRound waits until each group has finished or postponed the messages that it was last
// seen to have, or has stalled.
func (f *forward) awaitRound(ctx context.Context) error {
	for _, g := range f.groups {
		g.target, g.since = g.queues, time.Now()
	}
	for p := new(poller); time.Now().Before(f.end); f.observe(ctx) {
		busy := false
		for name, g := range f.groups {
			if g.busy() {
				busy = true
				for _, b := range f.masters {
					b.PromptCommits(name)
				}
			}
		}
		if !busy {
			break
		}
		if err := p.sleep(ctx, min(20*time.Millisecond, time.Until(f.end))); err != nil {
			return err
		}
	}
	return nil
}

// discover announces the consumers if the topics have changed. A group is unknown to a broker
// until it has a route there, and a handler's first send may have created its topic.
func (f *forward) discover(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, time.Second) // a link fault may drop the requests
	defer cancel()
	changed := false
	for _, b := range f.masters {
		version := b.TopicsVersion()
		if last, ok := f.topics[b]; !ok || last != version {
			f.topics[b], changed = version, true
			b.Register(limited)
		}
	}
	if changed {
		f.clients.Announce(ctx)
	}
}

// observe updates the groups from the masters.
func (f *forward) observe(ctx context.Context) {
	for _, g := range f.groups {
		g.online = false
	}
	for _, b := range f.masters {
		for _, name := range b.OnlineGroups() {
			g := f.groups[name]
			if g == nil {
				g = &watched{topics: map[string]bool{message.RetryTopic(name): true}}
				f.groups[name] = g
			}
			at, _ := b.Group(name)
			g.online = true
			g.handler = g.handler || at.Passive
			g.broadcasts = at.Model == protocol.Broadcasting
			for _, m := range at.Members {
				for _, s := range m.Subscriptions {
					g.topics[s.Topic] = true
				}
			}
		}
	}
	for name, g := range f.groups {
		if !g.online || g.stalled && g.broadcasts { // each request to its members may take a second
			continue
		}
		now := groupProgress(ctx, f.masters, name)
		if delayedByChaos(f.masters, name) || !maps.EqualFunc(now, g.queues, func(a, b progress) bool {
			return a.done == b.done && a.inFlight == b.inFlight && a.postponed == b.postponed
		}) {
			g.since, g.stalled = time.Now(), false
		}
		g.queues = now
	}
}

// isRead reports whether a group that is waited for subscribes to a topic.
func (f *forward) isRead(topic string) bool {
	for _, g := range f.groups {
		if g.online && !g.stalled && g.topics[topic] {
			return true
		}
	}
	return false
}

// busy reports whether the round has to wait for g. It stalls g when its patience ends.
func (g *watched) busy() bool {
	switch lag := g.lag(); {
	case !g.online || g.stalled || lag == 0:
		return false
	case g.handler && time.Since(g.since) >= handlerPatience:
		g.giveUp(fmt.Sprintf("it made no progress for %v, with a lag of %d", handlerPatience, lag))
	case !g.handler && time.Since(g.since) >= pollerPatience:
		g.giveUp(fmt.Sprintf("it has no handler and made no progress for %v, with a lag of %d", pollerPatience, lag))
	default:
		return true
	}
	g.stalled = true
	return false
}

// lag counts the messages of the round that are neither finished nor postponed.
func (g *watched) lag() (n int64) {
	for q, at := range g.queues {
		n += max(min(g.target[q].end, at.end)-at.done-at.postponed, 0)
	}
	return n
}

func (g *watched) giveUp(reason string) {
	g.gaveUp = cmp.Or(g.gaveUp, reason)
}
