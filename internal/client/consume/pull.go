package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// flowControlDelay follows a pull that RocketMQ throttled. Java:
	// PULL_TIME_DELAY_MILLS_WHEN_BROKER_FLOW_CONTROL.
	flowControlDelay = 20 * time.Millisecond

	// A pull that a master responds to with PullRetryImmediately is repeated at once, unless
	// maxUnheld in a row took less than minHeld.
	minHeld   = 500 * time.Microsecond
	maxUnheld = 4
)

// puller runs one loop per held queue, which fills the queue's cache. Its state is in heldQueue.
//
// Invariants: a queue has at most one pull in flight. The response to a pull that began before a
// seek is ignored.
type puller struct {
	shared
	flow       *flowControl
	locks      *queueLocks
	commits    *committer
	decoder    *decoder
	redelivery *redelivery
	popper     *popper
	lists      sync.Pool // of *[]record
}

// start starts the pull loop or POP loop of a held queue.
func (pl *puller) start(h *heldQueue) {
	ctx, cancel := context.WithCancel(pl.tasks.ctx)
	h.stop, h.stopped = cancel, make(chan struct{})
	pl.tasks.spawn(func() {
		defer close(h.stopped)
		defer cancel()
		if h.pop != nil {
			pl.popper.loop(ctx, h)
		} else {
			pl.loop(ctx, h)
		}
	})
}

// loop pulls one queue until it is dropped or the run halts. Java:
// DefaultMQPushConsumerImpl.pullMessage.
func (pl *puller) loop(ctx context.Context, h *heldQueue) {
	for pl.awaitRoom(ctx, h) {
		turn, end := pl.pullContext(ctx, h)
		wait := pl.takePause(h)
		if wait == 0 {
			wait = pl.pull(turn, h)
		}
		pl.flow.unreserve(h)
		if wait > 0 {
			_ = node.Sleep(turn, wait)
		}
		end()
	}
}

// takePause returns the time that a polled queue must wait before its next pull, once.
func (pl *puller) takePause(h *heldQueue) (pause time.Duration) {
	if !h.poll.on {
		return 0
	}
	pl.table.mu.Lock()
	defer pl.table.mu.Unlock()
	pause, h.poll.pause = h.poll.pause, 0
	return pause
}

// pullContext returns the context of one pull and the pause after it. For a polled queue, a seek
// cancels both.
func (pl *puller) pullContext(ctx context.Context, h *heldQueue) (context.Context, context.CancelFunc) {
	if !h.poll.on {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	pl.table.mu.Lock()
	h.cancelPull, h.pullSeeks = cancel, h.seeks
	pl.table.mu.Unlock()
	return ctx, cancel
}

// awaitRoom waits until the queue's lock allows a pull, and flow control or an announced reset does.
// It returns false if ctx ends first. Otherwise the caller must call unreserve.
func (pl *puller) awaitRoom(ctx context.Context, h *heldQueue) bool {
	for ctx.Err() == nil {
		pl.table.mu.Lock()
		h.waiting = true
		owned := pl.locks.ownsLocked(h, time.Now())
		room := owned && pl.flow.lookForRoomLocked(h)
		var wake []*heldQueue
		if !room {
			h.caughtUp = false
			wake = pl.flow.unreserveLocked(h)
		}
		resetWaits := h.resets.answered < h.resets.announced
		if resetWaits {
			h.from = protocol.MasterID // a slave may not have the reset yet
		}
		h.probing = resetWaits && owned && !room
		if h.probing {
			h.waiting = false
		}
		pl.table.mu.Unlock()
		signalRoom(wake)
		if (room || h.probing) && ctx.Err() == nil {
			return true
		}
		if !owned {
			node.Signal(pl.locks.missing)
		}
		select {
		case <-pl.flow.watchSpan(h):
		case <-h.room:
		case <-ctx.Done():
		}
	}
	pl.flow.unreserve(h)
	return false
}

// pull sends one pull and caches its messages. It returns the wait before the next pull.
func (pl *puller) pull(ctx context.Context, h *heldQueue) time.Duration {
	broker := h.queue.BrokerName
	addr, id, ok := pl.cfg.client.MemberAddr(broker, h.from)
	if !ok {
		return pl.failed(ctx, h, notRouted(broker, "address"))
	}
	suspend := pl.longPollTime()
	callCtx, cancel := context.WithTimeout(ctx, suspend+pullSlack)
	defer cancel()
	conn, err := pl.cfg.client.Broker(callCtx, addr)
	if err != nil {
		h.from = protocol.MasterID
		return pl.unlessReplaced(h, addr, id, pl.failed(ctx, h, fmt.Errorf("%s at %s: %w", broker, addr, err)))
	}

	req, begun := pl.beginPull(h, addr, id, suspend, cancel)
	if h.from == protocol.MasterID && id != protocol.MasterID {
		pl.tasks.spawn(func() { pl.lookForMaster(callCtx, broker) })
	}
	resp, err := protocol.Call(callCtx, conn, req)
	stale := pl.ended(h, req.Commit, req.CommitOffset, err)
	if ctx.Err() != nil || stale {
		return 0
	}
	if err != nil {
		pl.flow.unreserve(h) // what follows may take long
		h.from = protocol.MasterID
		if id == protocol.MasterID && errors.Is(err, protocol.ErrNotMaster) {
			return pl.pullElsewhere(ctx, h, addr, err)
		}
		if IsCorrupt(err) {
			return pl.pullCorrupt(ctx, h, req.Offset, req.Epoch, err)
		}
		wait := pl.refused(ctx, h, addr, conn, err)
		if client.IsServerError(err) {
			return wait
		}
		return pl.unlessReplaced(h, addr, id, wait)
	}
	h.from, h.corruptSince = resp.SuggestBrokerID, time.Time{}
	if h.pullFailing {
		h.pullFailing = false
		pl.log.Info("pulls work again", "queue", h.queue)
	}
	if h.probing && resp.Code != protocol.PullOffsetMoved {
		return 0
	}
	if resp.Incarnation != "" && pl.learnIncarnation(ctx, h, req.Offset, resp) {
		return 0
	}
	if due, err := pl.inheritedWait(callCtx, h, conn, resp); err != nil {
		h.from = protocol.MasterID
		return pl.failed(ctx, h, err)
	} else if !due.IsZero() {
		pl.redelivery.resumeWait(h, due)
	}
	wait := pl.pulled(ctx, h, resp, req.Offset, time.Since(begun))
	if resp.Incarnation != "" && resp.Incarnation != req.Incarnation && resp.Code == protocol.PullNotFound {
		return 0 // the broker has responded at once to report it
	}
	if _, next, _ := pl.cfg.client.MemberAddr(broker, h.from); resp.Code == protocol.PullRetryImmediately && next != id {
		return 0 // the slave lacks the message and suggests another replica
	}
	if time.Since(begun) >= minHeld {
		h.unheld = 0
	}
	atQueueEnd := req.Offset > 0 && req.Offset == resp.MaxOffset
	if resp.Code == protocol.PullRetryImmediately && id == protocol.MasterID && atQueueEnd && h.unheld < maxUnheld {
		h.unheld++
		return 0 // PocketMQ's master has ended the long poll to get a commit
	}
	return wait
}

// beginPull marks a pull from the replica id at addr as in flight, and returns its request and start time.
func (pl *puller) beginPull(
	h *heldQueue, addr string, id int64, suspend time.Duration, cancel context.CancelFunc,
) (*protocol.PullMessageRequest, time.Time) {
	pl.table.mu.Lock()
	offset := h.pq.end
	commit := h.commitLocked()
	epoch := h.pq.epoch
	incarnation := h.incarnation
	if incarnation == "" || h.offsetFromSeek {
		incarnation = protocol.AskIncarnation
	}
	begun := time.Now()
	owned := pl.locks.ownsLocked(h, begun)
	h.lastPull = begun
	h.pulling = true
	h.forMaster = ""
	size := pl.flow.pullSizeLocked(h)
	if h.reservedBytes > 0 { // a long poll would keep the reservation from other queues
		suspend = 0
	}
	if h.probing {
		size, suspend = 1, 0
	}
	h.resets.asked = h.resets.announced
	h.caughtUp = false
	sought := h.seeks > 0
	if h.from == protocol.MasterID {
		h.forMaster = addr
	}
	if !h.poll.on {
		h.pullSeeks, h.cancelPull = h.seeks, cancel
	}
	pl.table.mu.Unlock()
	carriesCommit := commit > 0 && id == protocol.MasterID && owned && pl.commits.local == nil && !h.poll.on // a slave takes no commits
	// Without heartbeats, a broker would begin a subscription that no commit ever frees.
	broadcastsUnseen := pl.cfg.Model == protocol.Broadcasting && !pl.subs.member()
	expression := ""
	if h.poll.on { // the group may have no member that registered a filter
		expression = h.filter.expression()
	}
	return &protocol.PullMessageRequest{
		Group:          pl.cfg.Group,
		Topic:          h.queue.Topic,
		QueueID:        h.queue.QueueID,
		Offset:         offset,
		MaxMessages:    size,
		Commit:         carriesCommit,
		CommitOffset:   commit,
		Suspend:        suspend,
		HasExpression:  h.poll.on,
		Expression:     expression,
		ExpressionType: h.filter.expressionType(),
		SubVersion:     h.version,
		Epoch:          cmp.Or(epoch, protocol.AskEpoch),
		Incarnation:    incarnation,
		OmitOrigin:     true,
		Peek:           broadcastsUnseen,
		Resume:         h.poll.on && !sought && pl.subs.member() && pl.cfg.Model == protocol.Clustering,
	}, begun
}

// longPollTime is PullSuspend, and once more for each 2,048 queues, because renewing the
// polls is what an idle consumer costs.
func (pl *puller) longPollTime() time.Duration {
	pl.table.mu.Lock()
	defer pl.table.mu.Unlock()
	periods := min(1+len(pl.table.held)/2048, int(pl.cfg.PullExpire/2/pl.cfg.PullSuspend))
	return pl.cfg.PullSuspend * time.Duration(max(periods, 1))
}

// pulled handles the response to a pull at offset that took held. It returns the wait before the
// next pull.
func (pl *puller) pulled(ctx context.Context, h *heldQueue, resp *protocol.PullMessageResponse, offset int64, held time.Duration) time.Duration {
	var records []record
	var release func()
	size := 0
	switch resp.Code {
	case protocol.Success:
		for _, rec := range resp.Records {
			size += len(rec)
		}
		if size > 0 && !pl.flow.admitResponse(h, int64(size)) {
			return 0
		}
		list, _ := pl.lists.Get().(*[]record)
		if list == nil {
			list = new([]record)
		}
		records, release = pl.decoder.accept(*list, h.queue, offset, h.filter.Tags, resp)
		defer func() {
			clear(records)
			*list = records[:0]
			pl.lists.Put(list)
		}()
	case protocol.PullNotFound, protocol.PullRetryImmediately:
	case protocol.PullOffsetMoved:
		return pl.offsetMoved(ctx, h, offset, resp)
	default:
		return pl.failed(ctx, h, fmt.Errorf("%s responded to a pull with unexpected code %d", h.queue.BrokerName, resp.Code))
	}
	h.movedInPlace = false
	pl.decoder.reportLost(h.queue, resp)

	pl.table.mu.Lock()
	if h.staleLocked() {
		pl.table.mu.Unlock()
		return 0
	}
	h.poll.failure = nil
	before, first := h.pq.bytes, h.pq.commit()
	n := h.pq.put(records, resp.NextBeginOffset)
	h.pq.lend(n, release)
	if h.poll.on && h.pq.commit() > first {
		h.skipLocked(!pl.cfg.ManualCommit)
	}
	unknown := h.pq.epoch == 0
	if resp.Epoch > 0 && h.pq.end == resp.NextBeginOffset {
		h.pq.epoch = resp.Epoch
	}
	pl.table.cachedBytes += h.pq.bytes - before
	pl.stats.counters.Received += int64(n)
	reserved := h.reservedBytes > 0
	pl.flow.notePullLocked(h, resp, size)
	wake := pl.flow.unreserveLocked(h)
	moved := h.pq.end > offset || unknown && h.pq.epoch > 0
	if n > 0 {
		pl.table.offerLocked(h)
	}
	pl.table.mu.Unlock()
	signalRoom(wake)
	pl.stats.countPull(h.queue.Topic, n, held)
	if moved || held >= pl.cfg.PullSuspend/2 {
		h.triedSlave = false
	}
	if !moved && held < pl.cfg.PullSuspend/2 && !(reserved && resp.Code == protocol.PullNotFound) {
		// The broker neither waited nor advanced, as a lagging slave does. An immediate retry
		// would spin.
		return pl.cfg.PullErrorDelay
	}
	return 0
}

// refused handles a pull that failed with err. It returns the wait before the next pull.
func (pl *puller) refused(ctx context.Context, h *heldQueue, addr string, conn protocol.Conn, err error) time.Duration {
	if !client.IsServerError(err) {
		pl.cfg.client.Lost(addr, conn)
		return pl.failed(ctx, h, fmt.Errorf("%s at %s: %w", h.queue.BrokerName, addr, err))
	}
	switch client.ErrorCode(err) {
	case protocol.SubscriptionNotExist, protocol.SubscriptionNotLatest, protocol.SubscriptionGroupNotExist:
		// The broker does not know this member. It has restarted or is new.
		pl.log.Debug("broker does not know the subscription, registering", "queue", h.queue, "error", err)
		if err := pl.brokers.heartbeat(ctx, h.queue.BrokerName); err != nil && ctx.Err() == nil {
			return pl.failed(ctx, h, err)
		}
		return pl.cfg.RebalanceRetry
	case protocol.FlowControl:
		pl.log.Debug("the broker throttles pulls", "queue", h.queue, "error", err)
		return flowControlDelay
	}
	return pl.failed(ctx, h, err)
}

// pullElsewhere handles a pull that a former master refused. The next pull goes to the new master,
// or once to a slave if there is none yet.
func (pl *puller) pullElsewhere(ctx context.Context, h *heldQueue, former string, err error) time.Duration {
	pl.brokers.refresh(ctx, h.queue.Topic)
	if pl.brokers.masterChanged(h.queue.BrokerName, former) {
		return 0
	}
	slave, ok := pl.brokers.slaveOf(h.queue)
	if !ok {
		return pl.failed(ctx, h, err)
	}
	h.from = slave
	if h.triedSlave { // the last try made no progress, so an immediate retry would spin
		return pl.cfg.PullErrorDelay
	}
	h.triedSlave = true
	return 0
}

// unlessReplaced returns wait, or 0 if the replica that was unreachable is a former master.
func (pl *puller) unlessReplaced(h *heldQueue, addr string, id int64, wait time.Duration) time.Duration {
	if id == protocol.MasterID && pl.brokers.masterChanged(h.queue.BrokerName, addr) {
		return 0
	}
	return wait
}

// lookForMaster dials the master of a broker group while a pull waits at a slave, which may be
// partitioned from the master too. It returns when that pull ends.
func (pl *puller) lookForMaster(ctx context.Context, broker string) {
	for {
		if node.Sleep(ctx, pl.cfg.PullErrorDelay) != nil || ctx.Err() != nil {
			return
		}
		if addr, ok := pl.cfg.client.MasterAddr(broker); ok {
			if _, err := pl.cfg.client.Broker(ctx, addr); err == nil {
				pl.followMasters()
			}
		}
	}
}

// followMasters cancels the pulls that are meant for the master but wait at a slave or a former
// master. An unresponsive one would keep them until they time out.
func (pl *puller) followMasters() {
	var ends []context.CancelFunc
	pl.table.mu.Lock()
	for q, h := range pl.table.held {
		if now, id, ok := pl.brokers.addr(q.BrokerName); ok && id == protocol.MasterID && h.pulling && h.forMaster != "" && h.forMaster != now {
			h.seeks++ // ignore the pull's response or error
			ends = append(ends, h.cancelPull)
		}
	}
	pl.table.mu.Unlock()
	for _, end := range ends {
		end()
	}
}

// failed logs a failed pull, as a warning if it is the first of a series. It refreshes the route
// unless the broker responded, and returns the wait before the next pull.
func (pl *puller) failed(ctx context.Context, h *heldQueue, err error) time.Duration {
	if ctx.Err() != nil {
		return 0
	}
	if client.ErrorCode(err) == protocol.FlowControl {
		return min(flowControlDelay, pl.cfg.PullErrorDelay)
	}
	log := pl.log.Debug
	if !h.pullFailing {
		h.pullFailing = true
		log = pl.log.Warn
	}
	log("pull failed, trying again", "queue", h.queue, "delay", pl.cfg.PullErrorDelay, "error", err)
	if !client.IsServerError(err) || errors.Is(err, protocol.ErrNoRoute) {
		pl.brokers.refresh(ctx, h.queue.Topic)
	}
	return pl.cfg.PullErrorDelay
}

// ended records the end of a pull and the commit that it carried. The broker may have applied that
// commit after a newer one, so it replaces h.committed. After an error the broker's offset is
// unknown. It reports whether the queue was moved meanwhile.
func (pl *puller) ended(h *heldQueue, carries bool, commit int64, err error) (stale bool) {
	pl.table.mu.Lock()
	defer pl.table.mu.Unlock()
	h.pulling = false
	if err == nil {
		h.resets.answered = h.resets.asked
	}
	if carries {
		if err != nil {
			commit = -1
		}
		h.committed = commit
	}
	return h.staleLocked()
}
