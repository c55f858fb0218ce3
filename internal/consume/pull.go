package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// flowControlDelay follows a pull that RocketMQ throttled. Java:
	// PULL_TIME_DELAY_MILLS_WHEN_BROKER_FLOW_CONTROL.
	flowControlDelay = 20 * time.Millisecond

	// A pull that a master asks to repeat is repeated at once, unless maxUnheld in a row
	// took less than minHeld.
	minHeld   = 500 * time.Microsecond
	maxUnheld = 4
)

// startPull starts the pull loop of a queue that was just taken.
func (r *run) startPull(h *heldQueue) {
	ctx, cancel := context.WithCancel(r.tasks.ctx)
	h.stop, h.stopped = cancel, make(chan struct{})
	r.tasks.spawn(func() {
		defer close(h.stopped)
		defer cancel()
		if h.pop != nil {
			r.popper.loop(ctx, h)
		} else {
			r.pullLoop(ctx, h)
		}
	})
}

// pullLoop pulls one queue until ctx ends: the queue is dropped or the run
// halts. Java: DefaultMQPushConsumerImpl.pullMessage.
func (r *run) pullLoop(ctx context.Context, h *heldQueue) {
	for r.awaitRoom(ctx, h) {
		turn, end := r.turn(ctx, h)
		wait := r.pull(turn, h)
		r.flow.unreserve(h)
		if wait > 0 {
			_ = node.Sleep(turn, wait)
		}
		end()
	}
}

// awaitRoom waits until flow control and the queue's lock allow a pull. It returns false if ctx
// ends first. Otherwise the caller must call unreserve.
func (r *run) awaitRoom(ctx context.Context, h *heldQueue) bool {
	for ctx.Err() == nil {
		r.table.mu.Lock()
		h.waiting = true
		owned := r.locks.ownsLocked(h, time.Now())
		room := owned && r.flow.lookForRoomLocked(h)
		var wake []*heldQueue
		if !room {
			h.caughtUp = false
			wake = r.flow.unreserveLocked(h)
		}
		r.table.mu.Unlock()
		signalRoom(wake)
		if room && ctx.Err() == nil {
			return true
		}
		if !owned {
			node.Signal(r.locks.missing)
		}
		select {
		case <-h.room:
		case <-ctx.Done():
		}
	}
	r.flow.unreserve(h)
	return false
}

// pull sends one pull and puts what it brings. It returns how long to wait
// before the next one.
func (r *run) pull(ctx context.Context, h *heldQueue) time.Duration {
	broker := h.queue.BrokerName
	addr, id, ok := r.cfg.client.MemberAddr(broker, h.from)
	if !ok {
		return r.pullFailed(ctx, h, notRouted(broker, "address"))
	}
	suspend := r.longPollTime()
	callCtx, cancel := context.WithTimeout(ctx, suspend+pullSlack)
	defer cancel()
	conn, err := r.cfg.client.Broker(callCtx, addr)
	if err != nil {
		h.from = protocol.MasterID
		return r.pullFailed(ctx, h, fmt.Errorf("%s at %s: %w", broker, addr, err))
	}

	r.table.mu.Lock()
	offset, commit, epoch := h.pq.end, h.commitLocked(), h.pq.epoch
	begun := time.Now()
	owned := r.locks.ownsLocked(h, begun)
	h.lastPull, h.pulling, h.forMaster = begun, true, ""
	size := r.flow.pullSizeLocked(h)
	if h.reserved > 0 { // a long poll would keep the reservation from other queues
		suspend = 0
	}
	h.caughtUp = false
	if h.from == protocol.MasterID {
		h.forMaster = addr
	}
	if !h.poll.on {
		h.pullSeeks, h.cancelPull = h.seeks, cancel
	}
	r.table.mu.Unlock()
	if h.from == protocol.MasterID && id != protocol.MasterID {
		r.tasks.spawn(func() { r.lookForMaster(callCtx, broker) })
	}
	carries := commit > 0 && id == protocol.MasterID && owned && r.commits.local == nil && !h.poll.on // a slave takes no commits
	expression := ""
	if h.poll.on { // it says itself what it wants: its group need have no members
		expression = h.filter.expression()
	}
	resp, err := protocol.Call(callCtx, conn, &protocol.PullMessageRequest{
		Group:          r.cfg.Group,
		Topic:          h.queue.Topic,
		QueueID:        h.queue.QueueID,
		Offset:         offset,
		MaxMessages:    size,
		Commit:         carries,
		CommitOffset:   commit,
		Suspend:        suspend,
		HasExpression:  h.poll.on,
		Expression:     expression,
		ExpressionType: h.filter.expressionType(),
		SubVersion:     h.version,
		Epoch:          cmp.Or(epoch, protocol.AskEpoch),
	})
	stale := r.pullEnded(h, carries, commit, err)
	if ctx.Err() != nil || stale {
		return 0
	}
	if err != nil {
		r.flow.unreserve(h) // what follows may take long
		h.from = protocol.MasterID
		if id == protocol.MasterID && errors.Is(err, protocol.ErrNotMaster) {
			return r.pullElsewhere(ctx, h, err)
		}
		if isCorrupt(err) {
			return r.pullCorrupt(ctx, h, offset, cmp.Or(epoch, protocol.AskEpoch), err)
		}
		return r.pullRefused(ctx, h, addr, conn, err)
	}
	h.from, h.corruptSince = resp.SuggestBrokerID, time.Time{}
	if h.failing {
		h.failing = false
		r.log.Info("pulls work again", "queue", h.queue)
	}
	wait := r.pulled(ctx, h, resp, offset, time.Since(begun))
	if _, next, _ := r.cfg.client.MemberAddr(broker, h.from); resp.Code == protocol.PullRetryImmediately && next != id {
		return 0 // a slave does not have it, and says who may
	}
	if time.Since(begun) >= minHeld {
		h.unheld = 0
	}
	if resp.Code == protocol.PullRetryImmediately && id == protocol.MasterID && offset > 0 && offset == resp.MaxOffset && h.unheld < maxUnheld {
		h.unheld++
		return 0 // PocketMQ's master has ended the long poll to get a commit
	}
	return wait
}

// longPollTime is PullSuspend, and once more for each 2,048 queues, because renewing the
// polls is what an idle consumer costs.
func (r *run) longPollTime() time.Duration {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	periods := min(1+len(r.table.held)/2048, int(r.cfg.PullExpire/2/r.cfg.PullSuspend))
	return r.cfg.PullSuspend * time.Duration(max(periods, 1))
}

// pulled puts what a pull brought.
func (r *run) pulled(ctx context.Context, h *heldQueue, resp *protocol.PullMessageResponse, offset int64, held time.Duration) time.Duration {
	var records []record
	size := 0
	switch resp.Code {
	case protocol.Success:
		for _, rec := range resp.Records {
			size += len(rec)
		}
		if size > 0 && !r.flow.admitResponse(h, int64(size)) {
			return 0
		}
		records = r.decoder.accept(h.queue, offset, h.filter.Tags, resp)
	case protocol.PullNotFound, protocol.PullRetryImmediately:
	case protocol.PullOffsetMoved:
		return r.offsetMoved(ctx, h, offset, resp)
	default:
		return r.pullFailed(ctx, h, fmt.Errorf("%s answered a pull with code %d", h.queue.BrokerName, resp.Code))
	}
	h.stayed = false

	r.table.mu.Lock()
	if h.staleLocked() {
		r.table.mu.Unlock()
		return 0
	}
	h.poll.failure = nil
	before, first := h.pq.bytes, h.pq.commit()
	n := h.pq.put(records, resp.NextBeginOffset)
	if h.poll.on && h.pq.commit() > first {
		h.skipLocked(!r.cfg.ManualCommit)
	}
	unknown := h.pq.epoch == 0
	if resp.Epoch > 0 && h.pq.end == resp.NextBeginOffset {
		h.pq.epoch = resp.Epoch
	}
	r.table.cached += h.pq.bytes - before
	r.stats.counters.Received += int64(n)
	reserved := h.reserved > 0
	r.flow.notePullLocked(h, resp, size)
	wake := r.flow.unreserveLocked(h)
	moved := h.pq.end > offset || unknown && h.pq.epoch > 0
	if n > 0 {
		r.table.offerLocked(h)
	}
	r.table.mu.Unlock()
	signalRoom(wake)
	r.stats.countPull(h.queue.Topic, n, held)
	if moved || held >= r.cfg.PullSuspend/2 {
		h.elsewhere = false
	}
	if !moved && held < r.cfg.PullSuspend/2 && !(reserved && resp.Code == protocol.PullNotFound) {
		// Neither held nor moved on, as by a slave that has not come this far:
		// asking again at once would spin.
		return r.cfg.PullErrorDelay
	}
	return 0
}

// offsetMoved goes on at the offset that the broker names. One that was asked for and
// lies outside of the queue says nothing about what was pulled before: that is consumed
// still, but for what lies at or behind the new one, which comes again. One that lies
// inside means that somebody has reset the group: what is cached is dropped. The offset is
// committed at once. Java freezes the queue, drops it with all that is cached, which is
// lost then, and rebalances.
func (r *run) offsetMoved(ctx context.Context, h *heldQueue, offset int64, resp *protocol.PullMessageResponse) time.Duration {
	if h.poll.on {
		return r.polledMoved(ctx, h, offset, resp)
	}
	next := resp.NextBeginOffset
	r.toldToMove(h.queue, offset, resp)
	r.table.mu.Lock()
	if wasReset(offset, resp) {
		r.table.cached -= h.pq.reset(next)
		r.redelivery.forgetLocked(h)
	} else {
		r.table.cached -= h.pq.unread(next)
		h.pq.epoch = resp.Epoch
	}
	wake := r.flow.roomLocked(nil, h)
	r.table.mu.Unlock()
	signalRoom(wake)
	r.commits.commitNow(ctx, h)
	// A group that is reset to where it reads is told so once. Who says it again
	// calls an offset illegal, and yet the one to use.
	again := h.stayed && next == offset
	h.stayed = next == offset
	if again {
		return r.cfg.PullErrorDelay
	}
	r.jumped(h.queue, offset, next)
	return 0
}

// wasReset reports whether a broker that names another offset than the one it was
// asked for does so because somebody has reset the group: offset is the queue's.
func wasReset(offset int64, resp *protocol.PullMessageResponse) bool {
	return offset >= resp.MinOffset && offset <= resp.MaxOffset
}

// toldToMove reports that a broker named another offset.
func (r *run) toldToMove(q message.Queue, offset int64, resp *protocol.PullMessageResponse) {
	attrs := []any{"queue", q, "offset", offset, "next", resp.NextBeginOffset, "min", resp.MinOffset, "max", resp.MaxOffset}
	if wasReset(offset, resp) {
		r.log.Info("the group was reset, going on where the broker says", attrs...)
	} else {
		r.log.Warn("the offset is outside the queue, or the group was reset, going on where the broker says", attrs...)
	}
}

// pullRefused treats a pull that failed with a broker's answer, or without one.
func (r *run) pullRefused(ctx context.Context, h *heldQueue, addr string, conn protocol.Conn, err error) time.Duration {
	if !client.IsServerError(err) {
		r.cfg.client.Lost(addr, conn)
		return r.pullFailed(ctx, h, fmt.Errorf("%s at %s: %w", h.queue.BrokerName, addr, err))
	}
	switch client.ErrorCode(err) {
	case protocol.SubscriptionNotExist, protocol.SubscriptionNotLatest, protocol.SubscriptionGroupNotExist:
		// The broker does not know this member (any more): it has restarted, or
		// has just joined.
		r.log.Debug("broker does not know the subscription, registering", "queue", h.queue, "error", err)
		if err := r.brokers.heartbeat(ctx, h.queue.BrokerName); err != nil && ctx.Err() == nil {
			return r.pullFailed(ctx, h, err)
		}
		return r.cfg.RebalanceRetry
	case protocol.FlowControl:
		r.log.Debug("the broker throttles pulls", "queue", h.queue, "error", err)
		return flowControlDelay
	}
	return r.pullFailed(ctx, h, err)
}

// pullElsewhere goes on at the new master, when a master says that it is none any more,
// or at a slave, for once, when there is no other one yet.
func (r *run) pullElsewhere(ctx context.Context, h *heldQueue, err error) time.Duration {
	former, _ := r.cfg.client.MasterAddr(h.queue.BrokerName)
	r.brokers.refresh(ctx, h.queue.Topic)
	if now, ok := r.cfg.client.MasterAddr(h.queue.BrokerName); ok && now != former {
		return 0
	}
	slave, ok := r.brokers.slaveOf(h.queue)
	if !ok {
		return r.pullFailed(ctx, h, err)
	}
	h.from = slave
	if h.elsewhere { // that has brought nothing the last time: asking again at once would spin
		return r.cfg.PullErrorDelay
	}
	h.elsewhere = true
	return 0
}

// lookForMaster dials the master of a group while a pull waits at a slave in its place, which
// may be cut off from it, too. It ends with that pull.
func (r *run) lookForMaster(ctx context.Context, broker string) {
	for {
		if node.Sleep(ctx, r.cfg.PullErrorDelay) != nil || ctx.Err() != nil {
			return
		}
		if addr, ok := r.cfg.client.MasterAddr(broker); ok {
			if _, err := r.cfg.client.Broker(ctx, addr); err == nil {
				r.followMasters()
			}
		}
	}
}

// followMasters ends the pulls that are meant for a master and wait elsewhere: at a slave,
// or at a former master. One that hangs would keep them until their time is up.
func (r *run) followMasters() {
	var ends []context.CancelFunc
	r.table.mu.Lock()
	for q, h := range r.table.held {
		if now, id, ok := r.brokers.addr(q.BrokerName); ok && id == protocol.MasterID && h.pulling && h.forMaster != "" && h.forMaster != now {
			h.seeks++ // the pull does not count, nor does its error
			ends = append(ends, h.cancelPull)
		}
	}
	r.table.mu.Unlock()
	for _, end := range ends {
		end()
	}
}

// pullFailed reports a failed pull, the first of a series as a warning, and
// looks for a newer route unless a broker answered.
func (r *run) pullFailed(ctx context.Context, h *heldQueue, err error) time.Duration {
	if ctx.Err() != nil {
		return 0
	}
	if client.ErrorCode(err) == protocol.FlowControl {
		return min(flowControlDelay, r.cfg.PullErrorDelay)
	}
	log := r.log.Debug
	if !h.failing {
		h.failing = true
		log = r.log.Warn
	}
	log("pull failed, trying again", "queue", h.queue, "delay", r.cfg.PullErrorDelay, "error", err)
	if !client.IsServerError(err) || errors.Is(err, protocol.ErrNoRoute) {
		r.brokers.refresh(ctx, h.queue.Topic)
	}
	return r.cfg.PullErrorDelay
}

// pullEnded notes that a pull is over, and the commit that it carried. The broker
// may have served it after a later UpdateConsumerOffset, so an older one has to be
// replaced, and after an error it is open what the broker has. It reports whether
// the queue was moved meanwhile: then nothing else of the answer counts.
func (r *run) pullEnded(h *heldQueue, carries bool, commit int64, err error) (stale bool) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	h.pulling = false
	if carries {
		if err != nil {
			commit = -1
		}
		h.committed = commit
	}
	return h.staleLocked()
}
