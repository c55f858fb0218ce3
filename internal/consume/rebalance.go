package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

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

// String names the most telling reason.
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

// trigger asks for a round. It does not block.
func (r *run) trigger(why reasons) {
	r.table.mu.Lock()
	r.reasons |= why
	r.table.mu.Unlock()
	node.Signal(r.poke)
}

// outcome tells what a round left undone.
type outcome struct {
	missing bool             // some topic has no route
	refused bool             // some queue is locked by another member still
	err     error            // what failed; nil = settled
	partial bool             // Start may return despite err: only some brokers fail, and have for brokerPatience
	topics  map[string]error // what a caller has to wait for, by topic. No route is no failure
	lost    map[string]error // offsets of topics no longer subscribed that are not known to be stored
}

// round is the state of one round.
type round struct {
	start   bool                   // Start runs
	asked   map[string]bool        // topics that a caller waits for
	changed bool                   // of what is held; brokers were told anew
	names   error                  // no name server answered: none is asked again in this round
	down    map[string]error       // broker groups that did not answer: not asked again in this round
	detours detours                // around masters that could not be reached in this round
	members map[string]membership  // by the broker group that listed them
	refused bool                   // another member has the lock of a queue that is ours now
	failed  map[string]bool        // broker groups with a queue that could not be settled
	popped  map[message.Queue]bool // queues that a broker has assigned for POP
	served  map[string]bool        // topics that are settled at one broker or more
}

// fail notes that a queue of a broker group could not be settled.
func (rd *round) fail(broker string, err error) {
	rd.failed[broker] = true
	if rd.down[broker] == nil && !client.IsServerError(err) {
		rd.down[broker] = err
	}
}

// join registers with the brokers and takes this member's share of every topic
// that has a route. It tries again while something fails and ctx lasts, unless the
// outcome is partial. Nothing is pulled yet.
func (r *run) join(ctx context.Context) (outcome, error) {
	if err := r.commits.open(); err != nil {
		return outcome{}, err
	}
	r.watch()
	for first := true; ; first = false {
		for _, sub := range r.subs.all() {
			if sub.internal { // the first heartbeat makes it
				continue
			}
			_, err := r.brokers.route(ctx, sub.topic, !first, nil)
			if err == nil {
				err = r.brokers.checkFilter(ctx, sub.topic, sub.filter)
			}
			if err != nil && !errors.Is(err, protocol.ErrNoRoute) {
				return outcome{}, err
			}
		}
		if first {
			if err := r.announce(ctx); err != nil {
				return outcome{}, err
			}
		}
		out := r.round(ctx, &round{start: true})
		if (out.err == nil || out.partial) && ctx.Err() == nil {
			if out.partial {
				r.log.Warn("start: some brokers fail, their queues are taken later", "error", out.err)
			}
			return out, nil
		}
		if ctx.Err() == nil {
			if final(out.err) {
				return out, out.err
			}
			r.log.Warn("start: not settled, trying again", "delay", r.cfg.RebalanceRetry, "error", out.err)
		}
		if node.Sleep(ctx, r.cfg.RebalanceRetry) != nil {
			return out, startError(ctx, out.err)
		}
	}
}

// errOffsetFile marks that a broadcasting member's file could not be written.
var errOffsetFile = errors.New("offset file")

// final reports whether trying again cannot help a Start.
func final(err error) bool {
	switch client.ErrorCode(err) {
	case protocol.NoPermission, protocol.RequestCodeNotSupported, protocol.InvalidParameter, protocol.MessageIllegal, protocol.IllegalOperation:
		return true
	}
	return errors.Is(err, errStrategy) || errors.Is(err, errOffsetFile) || errors.Is(err, protocol.ErrAccessDenied)
}

// startError returns the error of a join whose ctx ended after the failure last.
func startError(ctx context.Context, last error) error {
	err := joinErrors(ctx.Err(), last)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = joinErrors(protocol.ErrTimeout, err)
	}
	return fmt.Errorf("the first rebalance did not finish: %w", err)
}

// rebalanceLoop runs the rounds, one at a time: every Rebalance; at once when
// asked; again after RebalanceRetry when one left something undone, after
// RouteRetry when a topic has no route. Java: RebalanceService.
func (r *run) rebalanceLoop(last outcome) {
	ended := false
	defer func() {
		if !ended { // a strategy took the goroutine with it (runtime.Goexit)
			r.log.Error("allocation strategy ended its goroutine, going on with a new one", "strategy", fmt.Sprintf("%T", r.cfg.Strategy))
			r.tasks.spawn(func() { r.rebalanceLoop(outcome{err: errStrategy}) })
		}
	}()
	defer func() { ended = r.tasks.ctx.Err() != nil }()
	ticker := time.NewTicker(r.cfg.Rebalance)
	defer ticker.Stop()
	retry := time.NewTimer(0)
	defer retry.Stop()
	var held heldSnapshot
	for {
		if wait, any := r.retryAfter(last); any {
			retry.Reset(wait)
		} else {
			retry.Stop()
		}
		why := periodic
		select {
		case <-r.tasks.ctx.Done():
			return
		case <-r.poke:
			r.table.mu.Lock()
			why, r.reasons = r.reasons, 0
			r.table.mu.Unlock()
			if why == 0 { // the round before has seen to it
				continue
			}
		case <-retry.C:
			why = retried
		case <-ticker.C:
		}
		before := r.table.snapshot(held)
		asks := r.openAsks()
		next := r.round(r.tasks.ctx, &round{asked: topicsOf(asks)})
		if r.tasks.ctx.Err() != nil {
			return
		}
		if next.err != nil && (last.err == nil || next.err.Error() != last.err.Error()) {
			r.log.Warn("rebalance not settled, trying again", "delay", r.cfg.RebalanceRetry, "error", next.err)
		}
		last = next
		if held = r.table.snapshot(before); held.changes != before.changes {
			topics := slices.AppendSeq(slices.Collect(maps.Keys(before.byTopic)), maps.Keys(held.byTopic))
			slices.Sort(topics)
			for _, topic := range slices.Compact(topics) {
				r.report(topic, before.byTopic[topic], why)
			}
		}
		r.settle(asks, next)
	}
}

// retryAfter returns how long to wait before what a round left undone is tried
// again.
func (r *run) retryAfter(out outcome) (wait time.Duration, any bool) {
	switch {
	case (out.err != nil || out.refused) && out.missing:
		return min(r.cfg.RebalanceRetry, r.cfg.RouteRetry), true
	case out.err != nil || out.refused:
		return r.cfg.RebalanceRetry, true
	case out.missing:
		return r.cfg.RouteRetry, true
	}
	return 0, false
}

// report tells OnRebalanced if the queues held of a topic that users see changed.
func (r *run) report(topic string, before []message.Queue, why reasons) {
	after := r.table.assignment(topic)
	if slices.Equal(before, after) {
		return
	}
	r.log.Info("rebalanced", "topic", topic, "before", len(before), "after", len(after), "reason", why.String())
	if sub, _ := r.subs.get(topic); sub.internal || !r.subs.member() {
		return
	}
	if r.cfg.OnRebalanced != nil && r.tasks.beginCallback() {
		defer r.tasks.endCallback()
		r.cfg.OnRebalanced(Rebalanced{Topic: topic, Before: before, After: after, Reason: why.String()})
	}
}

// round lets go of topics that are not subscribed any more, tells brokers of
// subscriptions that have changed, and rebalances every topic once.
func (r *run) round(ctx context.Context, rd *round) outcome {
	rd.down, rd.detours, rd.members = make(map[string]error), make(detours), r.lists
	clear(rd.members)
	out := outcome{topics: make(map[string]error)}
	rd.failed, rd.served, rd.popped = make(map[string]bool), r.served, make(map[message.Queue]bool)
	clear(rd.served)
	var errs []error
	served, fatal := false, false // some topic of the user's; a failure that is no broker's
	r.release(ctx)
	out.lost = r.dropUnsubscribed()
	r.watch()
	_ = r.announce(ctx) // the requests of this round meet the same denial
	for _, sub := range r.subs.all() {
		topic := sub.topic
		if rd.asked[topic] { // its queues may rest since an Unsubscribe
			r.flow.reblock(topic)
		}
		route, err := r.brokers.route(ctx, topic, false, rd.names)
		switch {
		case errors.Is(err, protocol.ErrNoRoute):
			// An internal topic is made by the first heartbeat that a broker gets.
			out.missing = out.missing || !sub.internal || len(r.greeted) > 0
			if !r.unknown[topic] {
				r.unknown[topic] = true
				log := r.log.Warn
				if sub.internal {
					log = r.log.Debug
				}
				log("a subscribed topic has no route, it is consumed once it has one", "topic", topic, "delay", r.cfg.RouteRetry)
			}
			continue
		case err != nil:
			rd.names, fatal = err, true
			out.topics[topic] = err
			errs = append(errs, err)
			continue
		}
		delete(r.unknown, topic)
		err = r.rebalance(ctx, rd, route, sub)
		served = served || rd.served[topic] && !sub.internal
		if err != nil {
			errs, fatal = append(errs, fmt.Errorf("topic %q: %w", topic, err)), fatal || final(err)
			if rd.asked[topic] && rd.served[topic] && !final(err) && time.Since(sub.since) >= brokerPatience {
				r.starts.deferStart(rd, topic)
			} else {
				out.topics[topic] = err
			}
		}
		if ctx.Err() != nil {
			break
		}
	}
	if r.commits.local != nil {
		if err := r.commits.local.save(); err != nil { // start offsets that this round decided
			errs = append(errs, fmt.Errorf("%w: %w", errOffsetFile, err))
			fatal = true
		}
	}
	if out.partial = rd.start && len(errs) > 0 && served && !fatal && time.Since(r.stats.began) >= brokerPatience; out.partial {
		for topic := range out.topics {
			r.starts.deferStart(rd, topic)
		}
	}
	out.err, out.refused = joinErrors(errs...), rd.refused
	return out
}

// rebalance computes this member's share of a topic and takes it. On an error
// what is held stays, as far as the error concerns it.
//
// A change of what is held is told to the brokers before it is relied on, as a
// newer version of the subscriptions: after a member with another filter
// has left, brokers would go on with that filter. Java: messageQueueChanged.
func (r *run) rebalance(ctx context.Context, rd *round, route *client.Route, sub subscription) error {
	share, err := r.allocator.assignment(ctx, rd, route, sub)
	if err != nil {
		return err
	}
	if err := r.starts.plan(ctx, rd, route, sub, share, rd.members[r.allocator.lister].count); err != nil {
		return err
	}
	r.locks.unlockUnwanted(ctx, route.Topic, share)
	var errs []error
	if err := r.refilter(ctx, rd, sub); err != nil {
		errs = append(errs, err)
	}
	if stuck := r.table.expired(route.Topic, time.Now()); len(stuck) > 0 {
		r.log.Warn("queues whose pulls got no answer are taken anew", "queues", stuck, "limit", r.cfg.PullExpire)
		r.commits.warn(r.drop(stuck, true))
	}
	if changed := r.inOtherMode(rd, share, sub); len(changed) > 0 {
		r.commits.warn(r.drop(changed, false))
	}
	revoked, added := rebalance.Diff(r.table.assignment(route.Topic), share)
	if len(revoked) > 0 {
		r.commits.warn(r.drop(revoked, false))
	}
	if len(revoked)+len(added) > 0 && !rd.start {
		if !rd.changed {
			rd.changed = true
			r.subs.renew(time.Now())
			_ = r.announce(ctx) // the requests of this round meet the same denial
		}
		now, subscribed := r.subs.get(route.Topic)
		if !subscribed || !now.filter.equal(sub.filter) {
			return joinErrors(errs...) // changed meanwhile: there is another round
		}
		sub = now
	}
	for _, q := range added {
		if err := r.take(ctx, rd, route, q, sub); err != nil {
			rd.fail(q.BrokerName, err)
			errs = append(errs, err)
		}
	}
	errs = append(errs, r.starts.commitFirstStart(ctx, rd, sub))
	wanted := route.Subscribe
	if sub.queues != nil {
		wanted = share
	}
	rd.served[sub.topic] = slices.ContainsFunc(wanted, func(q message.Queue) bool { return !rd.failed[q.BrokerName] && rd.down[q.BrokerName] == nil })
	return joinErrors(errs...)
}

// take starts to consume a queue.
func (r *run) take(ctx context.Context, rd *round, route *client.Route, q message.Queue, sub subscription) error {
	if err := rd.down[q.BrokerName]; err != nil {
		return fmt.Errorf("%v not taken: %w", q, err)
	}
	r.table.mu.Lock()
	old := r.table.draining[q]
	if old != nil {
		old.wanted = true // the last handler asks for another round
	}
	r.table.mu.Unlock()
	if old != nil {
		return nil
	}

	err := r.greet(ctx, q.BrokerName)
	var lock queueLock
	if err == nil {
		lock, err = r.locks.acquire(ctx, q)
	}
	refused := errors.Is(err, errLockHeld)
	start, popped := queueStart{offset: -1, committed: -1}, r.pops(rd, q, sub)
	if err == nil && popped {
		err = r.preparePop(ctx, rd, route, q, sub)
	} else if err == nil {
		start, err = r.starts.resolve(ctx, rd, q, sub)
	}
	if err != nil && !refused {
		r.locks.disown(q, lock)
		return err
	}
	if refused {
		rd.refused = true
		r.log.Debug("queue not taken, another member has its lock", "queue", q, "delay", r.cfg.RebalanceRetry)
		return nil
	}
	h := &heldQueue{
		queue:      q,
		filter:     sub.filter,
		version:    sub.version,
		start:      start.offset,
		room:       make(chan struct{}, 1),
		committing: make(chan struct{}, 1),
		pq:         newProcessQueue(start.offset),
		committed:  start.committed,
		lastPull:   time.Now(),
		lock:       lock,
		poll:       newPolling(r.cfg.Polled || popped, start.committed), // so a popped queue commits nothing
	}
	if popped {
		h.pop = new(popState)
	}
	h.pq.epoch = start.epoch
	r.table.mu.Lock()
	h.blocked = r.table.blockedLocked(q)
	halted := r.tasks.halted
	pulling := r.tasks.active && !halted
	if !halted {
		r.table.holdLocked(h)
	}
	r.table.mu.Unlock()
	if halted {
		r.locks.disown(q, lock)
	}
	if pulling {
		r.puller.start(h)
	}
	return nil
}

// drop stops consuming queues: no handler starts any more, what runs finishes
// without counting, the commit offset goes to the broker. It waits for the pulls
// to end, unless they are stuck. It returns the commits that failed.
func (r *run) drop(queues []message.Queue, stuck bool) []failedCommit {
	var dropped []*heldQueue
	r.table.mu.Lock()
	for _, q := range queues {
		h := r.table.held[q]
		if h == nil { // the run has left already
			continue
		}
		r.table.unholdLocked(q)
		r.table.leaving[h] = true
		dropped = append(dropped, h)
		if h.running > 0 && r.locks.enabled {
			r.revokeLocked(h)
			continue
		}
		r.table.cached -= h.pq.drop()
		r.redelivery.forgetLocked(h)
		if h.running > 0 {
			r.table.draining[q] = h
		}
	}
	wake := r.flow.totalRoomLocked(nil)
	r.table.mu.Unlock()
	signalRoom(wake)

	// A pull under way carries an older commit: it has to be over before the
	// last one is sent.
	for _, h := range dropped {
		if h.stop != nil {
			h.stop()
			if !stuck {
				<-h.stopped
			}
		}
	}
	return r.commits.release(r.tasks.ctx, slices.DeleteFunc(dropped, func(h *heldQueue) bool { return h.revoked }))
}

// greet registers with a broker group that has not been told the latest
// subscriptions yet, such as one that joined the cluster a moment ago.
func (r *run) greet(ctx context.Context, broker string) error {
	latest := r.subs.latest()
	if r.greeted[broker] >= latest {
		return nil
	}
	if err := r.brokers.heartbeat(ctx, broker); err != nil {
		return err
	}
	r.greeted[broker] = latest
	return nil
}

// announce tells every broker the latest subscriptions, once for each change. One
// that fails hears of them before one of its queues is taken, or with the next
// heartbeat. It logs a failure, and returns it only if access is denied.
func (r *run) announce(ctx context.Context) error {
	latest := r.subs.latest()
	if r.told >= latest {
		return nil
	}
	r.told = latest
	if err := r.cfg.client.HeartbeatAll(ctx); err != nil {
		if ctx.Err() == nil {
			r.log.Warn("not every broker took the heartbeat", "error", err)
		}
		if errors.Is(err, protocol.ErrAccessDenied) {
			return err
		}
		return nil
	}
	for _, topic := range r.subs.topics() {
		if route := r.cfg.client.Cached(topic); route != nil {
			for _, b := range route.TopicRoute.Brokers {
				r.greeted[b.BrokerName] = latest
			}
		}
	}
	return nil
}

// joinErrors is errors.Join with a text of one line.
func joinErrors(errs ...error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	err := errs[0]
	for _, next := range errs[1:] {
		err = fmt.Errorf("%w; %w", err, next)
	}
	return err
}

// preparePop checks that q's broker serves POP, and commits the start offsets that From
// calls for. Pops then ask for the oldest message of any queue without an offset.
func (r *run) preparePop(ctx context.Context, rd *round, route *client.Route, q message.Queue, sub subscription) error {
	for _, one := range route.Subscribe {
		covered := one == q || q.QueueID == protocol.AllQueues && one.BrokerName == q.BrokerName
		if covered && r.starts.pointOf(one, sub).policy != protocol.ConsumeFromFirst {
			if _, err := r.starts.resolve(ctx, rd, one, sub); err != nil {
				return err
			}
		}
	}
	_, err := r.popper.notification(ctx, q, 0)
	if client.ErrorCode(err) == protocol.RequestCodeNotSupported {
		return fmt.Errorf("%s does not support POP, which needs RocketMQ 5: %w", q.BrokerName, err)
	}
	return err
}

// release lets go of revoked queues whose handler has returned: the offset is
// committed, then the lock given back, and the next member goes on where this
// one ended. Java: RebalancePushImpl.removeUnnecessaryMessageQueue, which tries
// every RebalanceRetry whether the handler has returned; here that asks for a
// round.
func (r *run) release(ctx context.Context) {
	if !r.locks.enabled {
		return
	}
	var queues []*heldQueue
	r.table.mu.Lock()
	for h := range r.table.leaving {
		if h.revoked && h.running == 0 {
			r.table.cached -= h.pq.drop()
			queues = append(queues, h)
		}
	}
	r.table.mu.Unlock()
	if len(queues) > 0 {
		r.commits.warn(r.commits.release(ctx, queues))
	}
}

// revokeLocked takes an orderly queue whose handler runs from this member: no
// other handler starts, and what the handler finishes counts still. release does
// the rest when it has returned.
func (r *run) revokeLocked(h *heldQueue) {
	h.revoked = true
	r.table.draining[h.queue] = h
}

// pops reports whether q of this round's share is read with POP.
func (r *run) pops(rd *round, q message.Queue, sub subscription) bool {
	return !sub.internal && r.cfg.Pop || rd.popped[q]
}

// inOtherMode returns the held queues of share that have changed between pull and POP.
func (r *run) inOtherMode(rd *round, share []message.Queue, sub subscription) (changed []message.Queue) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for _, q := range share {
		if h := r.table.held[q]; h != nil && (h.pop != nil) != r.pops(rd, q, sub) {
			changed = append(changed, q)
		}
	}
	return changed
}
