package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// rebalancer keeps the held queues equal to this member's assignment. Java: RebalanceImpl.
//
// Invariants: rounds run one at a time, first in Start and then in loop, and only they take and
// drop queues. Triggers that arrive during a round cause one more round. A broker is sent a new
// version of a subscription before a pull relies on it.
type rebalancer struct {
	shared
	flow       *flowControl
	locks      *queueLocks
	commits    *committer
	redelivery *redelivery
	popper     *popper
	puller     *puller
	starts     *startOffsets
	allocator  *allocator
	recorder   recorder
	triggered  chan struct{} // one slot: reasons is not empty

	// Used only by rounds.
	registered       map[string]int64        // by broker group: the subscription version that it has received
	announcedVersion int64                   // the version last sent to all brokers
	lists            map[string]membership   // round.members, reused because every change of members causes a round
	served           map[string]bool         // round.served, likewise
	unrouted         map[string]bool         // topics without a route; logged
	seeks            map[message.Queue]int64 // positions that a denial has kept from being committed
	routed           map[string]int          // by topic: the number of queues in its route at the last round

	// Guarded by queueTable.mu.
	reasons reasons // for the next round
	waiters []*waiter
	watched map[string]bool // topics whose routes the client refreshes; nil after unwatchAll

	// checked allows heartbeats. Each begins the subscriptions, so none precedes the checks of join.
	checked atomic.Bool
}

// reasons is a set of reasons for a round.
type reasons uint8

const (
	membersChanged reasons = 1 << iota
	routeChanged
	retried
	periodic
	starting
	subscribed
)

// String returns the most specific reason.
func (s reasons) String() string {
	switch {
	case s&starting != 0:
		return "start"
	case s&subscribed != 0:
		return "subscriptions changed"
	case s&membersChanged != 0:
		return "members changed"
	case s&routeChanged != 0:
		return "route changed"
	case s&retried != 0:
		return "retry"
	}
	return "periodic"
}

// trigger requests a round. It does not block.
func (rb *rebalancer) trigger(why reasons) {
	rb.table.mu.Lock()
	rb.reasons |= why
	rb.table.mu.Unlock()
	node.Signal(rb.triggered)
}

// outcome is what a round left undone.
type outcome struct {
	missing bool             // some topic has no route, or one to a former master
	refused bool             // another member still has the lock of an assigned queue
	err     error            // nil if everything is settled
	partial bool             // Start may return despite err: only some brokers fail, and have for brokerPatience
	topics  map[string]error // failures that waiters must wait out, by topic; a missing route is not one
	lost    map[string]error // by unsubscribed topic: last offsets that may not be stored
}

// round is the state of one round.
type round struct {
	start     bool                   // the round is part of Start
	awaited   map[string]bool        // topics that have a waiter
	changed   bool                   // the held queues have changed, and brokers have got a new version
	lookupErr error                  // no name server responded, so this round queries none again
	down      map[string]error       // broker groups that did not respond, which this round then skips
	detours   detours                // around masters that could not be reached in this round
	members   map[string]membership  // by the broker group that listed them
	refused   bool                   // see outcome.refused
	failed    map[string]bool        // broker groups with a queue that could not be settled
	popped    map[message.Queue]bool // queues that a broker has assigned for POP
	served    map[string]bool        // topics that are settled at one broker or more
	rerouted  []string               // topics whose route has gained or lost queues since the last round
}

// fail records that a queue of a broker group could not be settled.
func (rd *round) fail(broker string, err error) {
	rd.failed[broker] = true
	if rd.down[broker] == nil && !client.IsServerError(err) {
		rd.down[broker] = err
	}
}

// join registers with the brokers and takes this member's queues of every topic with a route. It
// retries until a round succeeds or is partial, or ctx ends. Nothing is pulled yet.
func (rb *rebalancer) join(ctx context.Context) (outcome, error) {
	if err := rb.commits.open(); err != nil {
		return outcome{}, err
	}
	rb.watch()
	for first := true; ; first = false {
		for _, sub := range rb.subs.all() {
			if sub.internal { // the first heartbeat creates it
				continue
			}
			_, err := rb.brokers.route(ctx, sub.topic, !first, nil)
			if err == nil {
				err = rb.brokers.checkSubscription(ctx, sub.topic, sub.filter)
			}
			if err != nil && !errors.Is(err, protocol.ErrNoRoute) {
				return outcome{}, err
			}
		}
		if first {
			rb.checked.Store(true)
			if err := rb.announce(ctx); err != nil {
				return outcome{}, err
			}
		}
		out := rb.round(ctx, &round{start: true})
		if (out.err == nil || out.partial) && ctx.Err() == nil {
			if out.partial {
				rb.log.Warn("start: some brokers are failing, their queues will be taken later", "error", out.err)
			}
			return out, nil
		}
		if ctx.Err() == nil {
			if permanent(out.err) {
				return out, out.err
			}
			rb.log.Warn("start: rebalance failed, trying again", "delay", rb.cfg.RebalanceRetry, "error", out.err)
		}
		if node.Sleep(ctx, rb.cfg.RebalanceRetry) != nil {
			return out, startError(ctx, out.err)
		}
	}
}

// errOffsetFile marks a failure to write a broadcasting member's file.
var errOffsetFile = errors.New("offset file")

// permanent reports whether a retry cannot fix err.
func permanent(err error) bool {
	switch client.ErrorCode(err) {
	case protocol.NoPermission, protocol.RequestCodeNotSupported, protocol.InvalidParameter, protocol.MessageIllegal, protocol.IllegalOperation:
		return true
	}
	return groupRefused(err) || errors.Is(err, errStrategy) || errors.Is(err, errOffsetFile) || errors.Is(err, protocol.ErrAccessDenied)
}

// startError returns the error of a join whose ctx ended after the failure last.
func startError(ctx context.Context, last error) error {
	err := joinErrors(ctx.Err(), last)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = joinErrors(protocol.ErrTimeout, err)
	}
	return fmt.Errorf("the first rebalance did not finish: %w", err)
}

// loop runs a round every Rebalance and when triggered. It also runs one RebalanceRetry after a
// round that left work undone, and RouteRetry after one that lacked a route. Java:
// RebalanceService.
func (rb *rebalancer) loop(last outcome) {
	ended := false
	defer func() {
		if !ended { // a strategy called runtime.Goexit
			rb.log.Error("allocation strategy called runtime.Goexit, restarting the rebalance loop", "strategy", fmt.Sprintf("%T", rb.cfg.Strategy))
			rb.tasks.spawn(func() { rb.loop(outcome{err: errStrategy}) })
		} else {
			rb.recorder.warn()
		}
	}()
	defer func() { ended = rb.tasks.ctx.Err() != nil }()
	ticker := time.NewTicker(rb.cfg.Rebalance)
	defer ticker.Stop()
	retry := time.NewTimer(time.Hour) // reset before each use
	defer retry.Stop()
	var held heldSnapshot
	for {
		if wait, any := rb.retryAfter(last); any {
			retry.Reset(wait)
		} else {
			retry.Stop()
		}
		why := periodic
		select {
		case <-rb.tasks.ctx.Done():
			return
		case <-rb.triggered:
			rb.table.mu.Lock()
			why, rb.reasons = rb.reasons, 0
			rb.table.mu.Unlock()
			if why == 0 { // the previous round has handled it
				continue
			}
		case <-retry.C:
			why = retried
		case <-ticker.C:
		}
		before := rb.table.snapshot(held)
		waiters := rb.pending()
		rd := &round{awaited: topicsOf(waiters)}
		next := rb.round(rb.tasks.ctx, rd)
		if rb.tasks.ctx.Err() != nil {
			return
		}
		if next.err != nil && (last.err == nil || next.err.Error() != last.err.Error()) {
			rb.failures.Warn("rebalance failed, trying again", "delay", rb.cfg.RebalanceRetry, "error", next.err)
		}
		last = next
		if held = rb.table.snapshot(before); held.changes != before.changes {
			topics := slices.AppendSeq(slices.Collect(maps.Keys(before.byTopic)), maps.Keys(held.byTopic))
			slices.Sort(topics)
			for _, topic := range slices.Compact(topics) {
				why := why
				if why&membersChanged != 0 && slices.Contains(rd.rerouted, topic) { // a returning broker reports its members as new
					why = why&^membersChanged | routeChanged
				}
				rb.report(topic, before.byTopic[topic], why)
			}
		}
		rb.settle(waiters, next)
	}
}

// retryAfter returns the wait before a round that retries what out left undone, if anything.
func (rb *rebalancer) retryAfter(out outcome) (wait time.Duration, any bool) {
	switch {
	case (out.err != nil || out.refused) && out.missing:
		return min(rb.cfg.RebalanceRetry, rb.cfg.RouteRetry), true
	case out.err != nil || out.refused:
		return rb.cfg.RebalanceRetry, true
	case out.missing:
		return rb.cfg.RouteRetry, true
	}
	return 0, false
}

// report logs a change of a topic's held queues, and calls OnRebalanced unless the topic is
// internal or has assigned queues.
func (rb *rebalancer) report(topic string, before []message.Queue, why reasons) {
	after := rb.table.assignment(topic)
	if slices.Equal(before, after) {
		return
	}
	rb.log.Info("rebalanced", "topic", topic, "before", len(before), "after", len(after), "reason", why.String())
	if sub, _ := rb.subs.get(topic); sub.internal || !rb.subs.member() {
		return
	}
	if rb.cfg.OnRebalanced != nil && rb.tasks.beginCallback() {
		defer rb.tasks.endCallback()
		rb.cfg.OnRebalanced(Rebalanced{Topic: topic, Before: before, After: after, Reason: why.String()})
	}
}

// round drops unsubscribed topics, announces changed subscriptions and rebalances every topic
// once.
func (rb *rebalancer) round(ctx context.Context, rd *round) outcome {
	rd.down = make(map[string]error)
	rd.detours = make(detours)
	rd.members = rb.lists
	clear(rd.members)
	out := outcome{topics: make(map[string]error)}
	rd.failed = make(map[string]bool)
	rd.served = rb.served
	rd.popped = make(map[message.Queue]bool)
	clear(rd.served)
	var errs []error
	served, fatal := false, false // a user's topic is served; a failure is not that of one broker
	rb.releaseRevoked(ctx)
	out.lost = rb.dropUnsubscribed()
	rb.watch()
	rb.recorder.forget()
	_ = rb.announce(ctx) // the requests of this round meet the same denial
	for _, sub := range rb.subs.all() {
		topic := sub.topic
		if rd.awaited[topic] { // an earlier Unsubscribe may have blocked its queues
			rb.flow.reblock(topic)
		}
		route, err := rb.brokers.route(ctx, topic, false, rd.lookupErr)
		switch {
		case errors.Is(err, protocol.ErrNoRoute):
			// A broker creates the internal topics when it gets the first heartbeat.
			out.missing = out.missing || !sub.internal || len(rb.registered) > 0
			if !rb.unrouted[topic] {
				rb.unrouted[topic] = true
				log := rb.log.Warn
				if sub.internal {
					log = rb.log.Debug
				}
				log("subscribed topic has no route; waiting for it", "topic", topic, "delay", rb.cfg.RouteRetry)
			}
			rb.recorder.record(ctx, sub, false)
			continue
		case err != nil:
			rd.lookupErr, fatal = err, true
			out.topics[topic] = err
			errs = append(errs, err)
			continue
		}
		delete(rb.unrouted, topic)
		if n := len(route.Subscribe); n != rb.routed[topic] {
			rb.routed[topic], rd.rerouted = n, append(rd.rerouted, topic)
		}
		out.missing = rb.recorder.record(ctx, sub, true) || out.missing
		err = rb.rebalance(ctx, rd, route, sub)
		served = served || rd.served[topic] && !sub.internal
		if err != nil {
			errs, fatal = append(errs, fmt.Errorf("topic %q: %w", topic, err)), fatal || permanent(err)
			if rd.awaited[topic] && rd.served[topic] && !permanent(err) && time.Since(sub.since) >= brokerPatience {
				rb.starts.deferStart(rd, topic)
			} else {
				out.topics[topic] = err
			}
		}
		if ctx.Err() != nil {
			break
		}
	}
	if rb.commits.local != nil {
		if err := rb.commits.local.save(); err != nil { // start offsets that this round decided
			errs = append(errs, fmt.Errorf("%w: %w", errOffsetFile, err))
			fatal = true
		}
	}
	if out.partial = rd.start && len(errs) > 0 && served && !fatal && time.Since(rb.stats.began) >= brokerPatience; out.partial {
		for topic := range out.topics {
			rb.starts.deferStart(rd, topic)
		}
	}
	out.err, out.refused = joinErrors(errs...), rd.refused
	return out
}

// rebalance computes this member's assignment of a topic, and drops and takes queues to match.
// Queues that an error concerns stay as they are, except after a denial: it has ended the
// membership, so other members take them.
//
// Before it takes a queue, it announces a newer version of the subscriptions. Otherwise brokers
// would keep the filter of a member that has left. Java: messageQueueChanged.
func (rb *rebalancer) rebalance(ctx context.Context, rd *round, route *client.Route, sub subscription) error {
	share, err := rb.allocator.assignment(ctx, rd, route, sub)
	if err != nil {
		if held := rb.table.assignment(route.Topic); len(held) > 0 && errors.Is(err, protocol.ErrAccessDenied) {
			rb.keepSeeks(held)
			rb.commits.warn(rb.drop(held, false))
		}
		return err
	}
	rb.reportLostSeeks(route.Topic, share)
	if err := rb.starts.plan(ctx, rd, route, sub, share, rd.members[rb.allocator.lister].count); err != nil {
		return err
	}
	rb.locks.unlockUnwanted(ctx, route.Topic, share)
	var errs []error
	if err := rb.refilter(ctx, rd, sub); err != nil {
		errs = append(errs, err)
	}
	if stuck := rb.table.expired(route.Topic, time.Now()); len(stuck) > 0 {
		rb.log.Warn("pulls got no response, restarting their queues", "queues", stuck, "limit", rb.cfg.PullExpire)
		rb.commits.warn(rb.drop(stuck, true))
	}
	leavesPop := rb.leavesPop(rd, share, sub)
	if changed := rb.inOtherMode(rd, share, sub); len(changed) > 0 {
		rb.commits.warn(rb.drop(changed, false))
	}
	revoked, added := rebalance.Diff(rb.table.assignment(route.Topic), share)
	if len(revoked) > 0 {
		rb.commits.warn(rb.drop(revoked, false))
	}
	if leavesPop {
		_ = node.Sleep(ctx, switchDelay) // take then fails with ctx
	}
	if len(revoked)+len(added) > 0 && !rd.start {
		if !rd.changed {
			rd.changed = true
			rb.subs.renew(time.Now())
			_ = rb.announce(ctx) // the requests of this round meet the same denial
		}
		now, subscribed := rb.subs.get(route.Topic)
		if !subscribed || !now.filter.equal(sub.filter) {
			return joinErrors(errs...) // the change has triggered another round
		}
		sub = now
	}
	for _, q := range added {
		if err := rb.take(ctx, rd, route, q, sub); err != nil {
			rd.fail(q.BrokerName, err)
			errs = append(errs, err)
		}
	}
	errs = append(errs, rb.starts.commitFirstStart(ctx, rd, sub))
	wanted := route.Subscribe
	if sub.queues != nil {
		wanted = share
	}
	rd.served[sub.topic] = slices.ContainsFunc(wanted, func(q message.Queue) bool { return !rd.failed[q.BrokerName] && rd.down[q.BrokerName] == nil })
	return joinErrors(errs...)
}

// register sends a heartbeat to a broker group that lacks the latest subscriptions, such as a new
// one.
func (rb *rebalancer) register(ctx context.Context, broker string) error {
	latest := rb.subs.latest()
	if rb.registered[broker] >= latest {
		return nil
	}
	if err := rb.brokers.heartbeat(ctx, broker); err != nil {
		return err
	}
	rb.registered[broker] = latest
	return nil
}

// announce sends the subscriptions to every broker, once per change. A broker that misses them
// gets them from register or the next heartbeat. It logs a failure, and returns it only if access
// is denied.
func (rb *rebalancer) announce(ctx context.Context) error {
	latest := rb.subs.latest()
	if rb.announcedVersion >= latest {
		return nil
	}
	rb.announcedVersion = latest
	err := rb.cfg.client.HeartbeatAll(ctx)
	if errors.Is(err, protocol.ErrAccessDenied) && rb.subs.readRetries(false, time.Now()) {
		// A polled consumer works without its retry topic, if only that is denied.
		if err = rb.cfg.client.HeartbeatAll(ctx); errors.Is(err, protocol.ErrAccessDenied) {
			rb.subs.readRetries(true, time.Now())
		} else {
			rb.log.Warn("access to the retry topic is denied, so resent dead letters do not arrive", "topic", rb.cfg.retryTopic, risk.Stalled())
		}
		latest = rb.subs.latest()
		rb.announcedVersion = latest
	}
	if err != nil {
		if ctx.Err() == nil {
			rb.log.Warn("heartbeat failed at some brokers", "error", err)
		}
		if errors.Is(err, protocol.ErrAccessDenied) {
			return err
		}
		return nil
	}
	for _, topic := range rb.subs.topics() {
		if route := rb.cfg.client.Cached(topic); route != nil {
			for _, b := range route.TopicRoute.Brokers {
				rb.registered[b.BrokerName] = latest
			}
		}
	}
	return nil
}

// waiter is a caller that waits until a round has settled a topic.
type waiter struct {
	topic string
	done  chan struct{} // closed when settled

	// Guarded by queueTable.mu until done is closed.
	settled bool
	err     error // of the last round that tried
}

// await triggers a round and waits until topics are settled. If ctx ends first, the error begins
// with consequence and names the last failure.
func (rb *rebalancer) await(ctx context.Context, consequence string, topics ...string) error {
	waiters := make([]*waiter, len(topics))
	for i, topic := range topics {
		waiters[i] = &waiter{topic: topic, done: make(chan struct{})}
	}
	rb.table.mu.Lock()
	rb.waiters = append(rb.waiters, waiters...)
	rb.table.mu.Unlock()
	defer func() {
		rb.table.mu.Lock()
		defer rb.table.mu.Unlock()
		rb.waiters = slices.DeleteFunc(rb.waiters, func(a *waiter) bool { return slices.Contains(waiters, a) })
	}()
	if len(waiters) > 0 {
		rb.trigger(subscribed)
	}
	var failed error
	for _, a := range waiters {
		select {
		case <-a.done:
			failed = joinErrors(failed, a.err)
		case <-ctx.Done():
			rb.table.mu.Lock()
			last := a.err
			rb.table.mu.Unlock()
			return fmt.Errorf("%s: %w", consequence, joinErrors(ctx.Err(), last))
		case <-rb.tasks.ctx.Done():
			return protocol.ErrClosed
		}
	}
	return failed
}

// pending returns the unsettled waiters. A round that begins afterwards sees their changes.
func (rb *rebalancer) pending() []*waiter {
	rb.table.mu.Lock()
	defer rb.table.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(rb.waiters), func(a *waiter) bool { return a.settled })
}

// settle gives waiters the outcome of a round. Those that another round may help keep waiting.
func (rb *rebalancer) settle(waiters []*waiter, out outcome) {
	var done []*waiter
	rb.table.mu.Lock()
	for _, a := range waiters {
		if a.err = out.topics[a.topic]; a.err != nil && !permanent(a.err) {
			continue
		}
		if lost := out.lost[a.topic]; lost != nil {
			a.err = lost
		}
		a.settled = true
		done = append(done, a)
	}
	rb.table.mu.Unlock()
	for _, a := range done {
		close(a.done)
	}
}

// watch makes the client refresh the routes of exactly the subscribed and retiring topics.
func (rb *rebalancer) watch() {
	topics := rb.subs.topics()
	var more, less []string
	rb.table.mu.Lock()
	if rb.watched != nil { // otherwise the run has left
		for _, topic := range topics {
			if !rb.watched[topic] {
				rb.watched[topic] = true
				more = append(more, topic)
			}
		}
		for topic := range rb.watched {
			if _, subscribed := slices.BinarySearch(topics, topic); !subscribed && rb.table.retiring[topic] == 0 {
				delete(rb.watched, topic)
				less = append(less, topic)
			}
		}
	}
	rb.table.mu.Unlock()
	for _, topic := range more {
		rb.cfg.client.Watch(topic)
	}
	for _, topic := range less {
		rb.cfg.client.Unwatch(topic)
	}
}

func topicsOf(waiters []*waiter) map[string]bool {
	topics := make(map[string]bool, len(waiters))
	for _, a := range waiters {
		topics[a.topic] = true
	}
	return topics
}

// unwatchAll undoes watch permanently, even if user code still blocks a round.
func (rb *rebalancer) unwatchAll() {
	rb.table.mu.Lock()
	watched := rb.watched
	rb.watched = nil
	rb.table.mu.Unlock()
	for topic := range watched {
		rb.cfg.client.Unwatch(topic)
	}
}
