package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// take locks q if required, resolves its start offset and starts to consume it. It skips a queue
// that is still draining or that another member has locked.
func (rb *rebalancer) take(ctx context.Context, rd *round, route *client.Route, q message.Queue, sub subscription) error {
	if err := rd.down[q.BrokerName]; err != nil {
		return fmt.Errorf("%v not taken: %w", q, err)
	}
	rb.table.mu.Lock()
	old := rb.table.draining[q]
	if old != nil {
		old.reassigned = true // the last handler triggers another round
	}
	rb.table.mu.Unlock()
	if old != nil {
		return nil
	}

	err := rb.register(ctx, q.BrokerName)
	var lock queueLock
	if err == nil {
		lock, err = rb.locks.acquire(ctx, q)
	}
	refused := errors.Is(err, errLockHeld)
	start, popped := queueStart{offset: -1, committed: -1}, rb.pops(rd, q)
	if err == nil && popped {
		err = rb.preparePop(ctx, rd, route, q, sub)
	} else if err == nil {
		start, err = rb.starts.resolve(ctx, rd, q, sub)
	}
	if err != nil && !refused {
		rb.locks.disown(q, lock)
		return err
	}
	if refused {
		rd.refused = true
		rb.log.Debug("queue not taken, another member has its lock", "queue", q, "delay", rb.cfg.RebalanceRetry)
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
		poll:       newPolling(rb.cfg.Polled || popped, start.committed), // so a popped queue commits nothing
	}
	if popped {
		h.pop = new(popState)
		if !rd.start && !rb.cfg.Pop && rd.members[rb.allocator.lister].count > 1 {
			h.pop.notBefore = time.Now().Add(switchDelay)
		}
	}
	h.pq.epoch, h.incarnation = start.epoch, start.incarnation
	rb.table.mu.Lock()
	h.blocked = rb.table.blockedLocked(q)
	halted := rb.tasks.halted
	pulling := rb.tasks.active && !halted
	if !halted {
		rb.table.holdLocked(h)
	}
	rb.table.mu.Unlock()
	if halted {
		rb.locks.disown(q, lock)
	}
	rb.resumeSeek(q)
	if pulling {
		rb.puller.start(h)
	}
	return nil
}

// preparePop checks that q's broker serves POP, and commits the start offsets that From requires.
// A pop starts at the oldest message of any queue without an offset.
func (rb *rebalancer) preparePop(ctx context.Context, rd *round, route *client.Route, q message.Queue, sub subscription) error {
	if rb.cfg.popMode(q.Topic) == popLite { // each lite topic starts at its oldest message
		return rb.brokers.callMaster(ctx, q.BrokerName, popTimeout, func(ctx context.Context, conn protocol.Conn) error {
			return rb.popper.registerLite(ctx, conn, q)
		})
	}
	for _, one := range route.Subscribe {
		covered := one == q || q.QueueID == protocol.AllQueues && one.BrokerName == q.BrokerName
		if covered && rb.starts.pointOf(one, sub).policy != protocol.ConsumeFromFirst {
			if _, err := rb.starts.resolve(ctx, rd, one, sub); err != nil {
				return err
			}
		}
	}
	_, err := rb.popper.notification(ctx, q, 0)
	if client.ErrorCode(err) == protocol.RequestCodeNotSupported {
		return fmt.Errorf("%s does not support POP, which needs RocketMQ 5: %w", q.BrokerName, err)
	}
	return err
}

// pops reports whether q is read with POP in this round's assignment.
func (rb *rebalancer) pops(rd *round, q message.Queue) bool {
	return rb.cfg.Pop || rd.popped[q]
}

// leavesPop reports whether a topic with popped queues is pulled from this round on.
func (rb *rebalancer) leavesPop(rd *round, share []message.Queue, sub subscription) bool {
	rb.table.mu.Lock()
	defer rb.table.mu.Unlock()
	for _, h := range rb.table.byTopic[sub.topic] {
		if h.pop != nil {
			return len(share) > 0 && !rb.pops(rd, share[0])
		}
	}
	return false
}

// inOtherMode returns the held queues of share that have changed between pull and POP.
func (rb *rebalancer) inOtherMode(rd *round, share []message.Queue, sub subscription) (changed []message.Queue) {
	rb.table.mu.Lock()
	defer rb.table.mu.Unlock()
	for _, q := range share {
		if h := rb.table.held[q]; h != nil && (h.pop != nil) != rb.pops(rd, q) {
			changed = append(changed, q)
		}
	}
	return changed
}

// drop stops consuming queues and commits their offsets. The results of running handlers are
// ignored, except in a revoked queue. Unless stuck, it waits for the pulls in flight. It returns
// the commits that failed.
func (rb *rebalancer) drop(queues []message.Queue, stuck bool) []failedCommit {
	var dropped []*heldQueue
	rb.table.mu.Lock()
	for _, q := range queues {
		h := rb.table.held[q]
		if h == nil { // the run has left already
			continue
		}
		rb.table.unholdLocked(q)
		rb.table.leaving[h] = true
		dropped = append(dropped, h)
		if h.busyLocked() && rb.locks.enabled {
			rb.revokeLocked(h)
			continue
		}
		rb.commits.dropLocked(h)
		rb.redelivery.forgetLocked(h)
		keepsOrder := rb.cfg.Orderly && h.pop == nil // the broker keeps that of a popped queue
		if h.busyLocked() && keepsOrder {
			rb.table.draining[q] = h
		}
	}
	wake := rb.flow.totalRoomLocked(nil)
	rb.table.mu.Unlock()
	signalRoom(wake)

	// A pull in flight carries an older commit, so it must end before the last commit is sent.
	for _, h := range dropped {
		if h.stop != nil {
			h.stop()
			if !stuck {
				<-h.stopped
			}
		}
	}
	return rb.commits.release(rb.tasks.ctx, slices.DeleteFunc(dropped, func(h *heldQueue) bool { return h.revoked }))
}

// revokeLocked drops a locked queue whose handler is running. That handler's result still counts,
// and no other handler starts. releaseRevoked does the rest.
func (rb *rebalancer) revokeLocked(h *heldQueue) {
	h.revoked = true
	rb.table.draining[h.queue] = h
}

// releaseRevoked commits and unlocks the revoked queues whose handler has returned. Java:
// RebalancePushImpl.removeUnnecessaryMessageQueue, which polls for that. Here the handler's return
// triggers a round.
func (rb *rebalancer) releaseRevoked(ctx context.Context) {
	if !rb.locks.enabled {
		return
	}
	var queues []*heldQueue
	rb.table.mu.Lock()
	for h := range rb.table.leaving {
		if h.revoked && !h.busyLocked() {
			rb.commits.dropLocked(h)
			queues = append(queues, h)
		}
	}
	rb.table.mu.Unlock()
	if len(queues) > 0 {
		rb.commits.warn(rb.commits.release(ctx, queues))
	}
}

// dropUnsubscribed drops the queues of unsubscribed topics. It returns the failed commits by
// topic. Java: RebalanceImpl.truncateMessageQueueNotMyTopic.
func (rb *rebalancer) dropUnsubscribed() (lost map[string]error) {
	topics := rb.subs.topics()
	subscribed := func(topic string) bool {
		_, found := slices.BinarySearch(topics, topic)
		return found
	}
	maps.DeleteFunc(rb.seeks, func(q message.Queue, _ int64) bool { return !subscribed(q.Topic) })
	var queues []message.Queue
	rb.table.mu.Lock()
	for q := range rb.table.held {
		if !subscribed(q.Topic) && rb.table.retiring[q.Topic] == 0 {
			queues = append(queues, q)
		}
	}
	maps.DeleteFunc(rb.allocator.idle, func(topic string, _ bool) bool { return !subscribed(topic) })
	rb.table.mu.Unlock()
	maps.DeleteFunc(rb.starts.plans, func(topic string, _ topicStart) bool { return !subscribed(topic) })
	maps.DeleteFunc(rb.allocator.checked, func(topic string, _ checkedShares) bool { return !subscribed(topic) })
	maps.DeleteFunc(rb.unrouted, func(topic string, _ bool) bool { return !subscribed(topic) })
	maps.DeleteFunc(rb.routed, func(topic string, _ int) bool { return !subscribed(topic) })
	if len(queues) == 0 {
		return nil
	}
	failed := rb.commits.redelivered(rb.drop(queues, false))
	rb.commits.warn(failed)
	lost = make(map[string]error)
	for _, u := range failed {
		for _, h := range u.queues {
			topic := h.queue.Topic
			lost[topic] = joinErrors(lost[topic], fmt.Errorf("the last offset of %v may not be stored, "+
				"so messages finished since the previous commit may be delivered again: %w", h.queue, u.err))
		}
	}
	return lost
}

// refilter applies a changed filter to the held queues of a topic. Messages that no handler has
// had are pulled again. A broker that misses the change refuses the new version's pulls until it
// gets a heartbeat.
func (rb *rebalancer) refilter(ctx context.Context, rd *round, sub subscription) error {
	var stale []*heldQueue
	rb.table.mu.Lock()
	for _, h := range rb.table.byTopic[sub.topic] {
		if !h.filter.equal(sub.filter) {
			stale = append(stale, h)
		}
	}
	rb.table.mu.Unlock()
	slices.SortFunc(stale, func(a, b *heldQueue) int { return a.queue.Compare(b.queue) })
	var errs []error
	for _, h := range stale {
		broker := h.queue.BrokerName
		err := rd.down[broker]
		if err == nil {
			err = rb.register(ctx, broker)
		}
		if err != nil {
			rd.fail(broker, err)
			errs = append(errs, fmt.Errorf("send the new filter to the broker of %v: %w", h.queue, err))
		}
		if errors.Is(err, protocol.ErrAccessDenied) { // Subscribe undoes the change, so it must skip no message
			continue
		}
		if h.stop != nil {
			h.stop()
			<-h.stopped
		}
		rb.table.mu.Lock()
		rb.table.cachedBytes -= h.pq.rewind()
		h.filter, h.version = sub.filter, sub.version
		pulling := h.stop != nil && !h.pq.gone && !rb.tasks.halted
		wake := rb.flow.totalRoomLocked(nil)
		rb.table.mu.Unlock()
		signalRoom(wake)
		if pulling {
			rb.puller.start(h)
		}
	}
	return joinErrors(errs...)
}
