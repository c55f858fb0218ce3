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
)

// lockTimeout limits one lock or unlock request. Java: 1 s.
const lockTimeout = time.Second

// errLockHeld reports that another member of the consumer group has a queue's lock.
var errLockHeld = errors.New("another member of the group holds the lock of the queue")

// errNotLocked reports that this member has no valid lock of a queue.
var errNotLocked = errors.New("the queue's lock was lost")

// queueLock is a lock that a broker has granted. The zero value is no lock. It is valid for
// LockClientLife, and only while its connection is open and leads to the master. Another broker,
// or the same one after a restart, may have granted the lock to another member.
type queueLock struct {
	conn protocol.Conn
	addr string
	at   time.Time // when it was requested; the broker counts from then or later
}

// queueLocks holds the queue locks of an orderly consumer in a clustering group. For any other
// consumer it does nothing, and every queue counts as owned.
//
// A handler starts, a pull is sent and an offset is committed only while the queue's lock is
// valid. Each of them checks that itself, so none depends on being notified of a loss.
//
// Invariant: requests are sent only by the holder of turn, or a renewal could overtake an unlock.
// A lock request without a response is repeated or followed by an unlock, and brokers handle
// both in order.
type queueLocks struct {
	shared
	flow    *flowControl
	enabled bool
	turn    chan struct{} // one slot
	missing chan struct{} // one slot: a queue has no valid lock

	// Guarded by queueTable.mu.
	failing   map[string]bool             // broker groups whose last lock request failed; logged
	unknown   map[message.Queue]bool      // lock requested, no response
	unlocking map[message.Queue]time.Time // when an unlock without a response was sent
}

func newQueueLocks(s shared, flow *flowControl) *queueLocks {
	return &queueLocks{
		shared: s, flow: flow, enabled: s.cfg.Orderly && !s.cfg.Pop && s.cfg.Model == protocol.Clustering,
		turn: make(chan struct{}, 1), missing: make(chan struct{}, 1),
		failing: make(map[string]bool), unknown: make(map[message.Queue]bool), unlocking: make(map[message.Queue]time.Time),
	}
}

// required reports whether q may be consumed only with a lock. Retry queues need none, because
// their messages have no order. Differs: Java locks them too.
func (ql *queueLocks) required(q message.Queue) bool {
	return ql.enabled && q.Topic != ql.cfg.retryTopic
}

// validLocked reports whether h has a valid lock. Its calls of Client take no lock and do not
// block.
func (ql *queueLocks) validLocked(h *heldQueue, now time.Time) bool {
	l := &h.lock
	if l.conn == nil || now.Sub(l.at) > ql.cfg.LockClientLife {
		return false
	}
	addr, ok := ql.cfg.client.MasterAddr(h.queue.BrokerName)
	return ok && addr == l.addr && ql.cfg.client.Current(addr, l.conn)
}

// ownsLocked reports whether this member may consume h: it has the lock, or
// needs none.
func (ql *queueLocks) ownsLocked(h *heldQueue, now time.Time) bool {
	return !ql.required(h.queue) || h.lock.conn != nil && ql.validLocked(h, now)
}

// owns is ownsLocked for the current time.
func (ql *queueLocks) owns(h *heldQueue) bool {
	if !ql.required(h.queue) {
		return true
	}
	ql.table.mu.Lock()
	defer ql.table.mu.Unlock()
	return ql.validLocked(h, time.Now())
}

// renewLoop renews all locks every LockRenew. It requests a missing lock at once, and then every
// RebalanceRetry. It continues while Shutdown waits for a handler, but not after Shutdown or Close
// has given up, or one hung handler would block its queue forever. Java:
// ConsumeMessageOrderlyService's lockMQPeriodically and tryLockLaterAndReconsume, which waits 3 s.
func (ql *queueLocks) renewLoop() {
	ticker := time.NewTicker(ql.cfg.LockRenew)
	defer ticker.Stop()
	retry := time.NewTimer(time.Hour) // reset before each use
	defer retry.Stop()
	missing := true // Start may have lost some
	for {
		if missing {
			retry.Reset(ql.cfg.RebalanceRetry)
		} else {
			retry.Stop()
		}
		every := false
		select {
		case <-ql.tasks.lockCtx.Done():
			return
		case <-ticker.C:
			every = true
		case <-retry.C:
		case <-ql.missing:
		}
		missing = ql.lockAll(ql.tasks.lockCtx, every)
	}
}

// lockAll requests every lock, or only those that are missing or due. It reports whether a lock is
// still missing.
func (ql *queueLocks) lockAll(ctx context.Context, every bool) (missing bool) {
	if !ql.takeTurn(ctx) {
		return true
	}
	defer ql.endTurn()
	var queues []*heldQueue
	now := time.Now()
	add := func(h *heldQueue) {
		if !ql.required(h.queue) {
			return
		}
		if every || now.Sub(h.lock.at) >= ql.cfg.LockRenew || !ql.validLocked(h, now) {
			queues = append(queues, h)
		}
	}
	ql.table.mu.Lock()
	for _, h := range ql.table.held {
		add(h)
	}
	for _, h := range ql.table.draining { // a handler runs
		add(h)
	}
	if every { // forget brokers that have none of the queues
		maps.DeleteFunc(ql.failing, func(broker string, _ bool) bool {
			return !slices.ContainsFunc(queues, func(h *heldQueue) bool { return h.queue.BrokerName == broker })
		})
	}
	ql.table.mu.Unlock()
	return ql.lockEach(ctx, queues)
}

// takeTurn waits for the right to send requests, until endTurn. It returns false if ctx ends
// first.
func (ql *queueLocks) takeTurn(ctx context.Context) bool {
	select {
	case ql.turn <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (ql *queueLocks) endTurn() { <-ql.turn }

// lockEach requests the locks of queues from their brokers concurrently. It reports whether a
// lock is still missing.
func (ql *queueLocks) lockEach(ctx context.Context, queues []*heldQueue) (missing bool) {
	err := node.Each(slices.Collect(maps.Values(byBroker(queues))), func(queues []*heldQueue) error {
		broker := queues[0].queue.BrokerName
		err := ql.lock(ctx, broker, queues)
		if ctx.Err() == nil {
			ql.logResult(broker, len(queues), err)
		}
		return err
	})
	return err != nil
}

// logResult logs the result of a lock request. Only the first failure of a series is a warning.
func (ql *queueLocks) logResult(broker string, queues int, err error) {
	failed := err != nil && !errors.Is(err, errLockHeld)
	ql.table.mu.Lock()
	was := ql.failing[broker]
	if failed {
		ql.failing[broker] = true
	} else {
		delete(ql.failing, broker)
	}
	ql.table.mu.Unlock()
	switch {
	case failed && !was:
		ql.log.Warn("locks not renewed, trying again", "broker", broker, "queues", queues, "delay", ql.cfg.RebalanceRetry, "error", err)
	case failed:
		ql.log.Debug("locks not renewed, trying again", "broker", broker, "queues", queues, "delay", ql.cfg.RebalanceRetry, "error", err)
	case was:
		ql.log.Info("locks are renewed again", "broker", broker, "queues", queues)
	}
}

// lock requests the locks of one broker group's queues, and resumes the queues that get one. It
// returns errLockHeld if one is refused.
//
// After a gap between two locks, another member may have had the queue. So a lock that is not a
// renewal is valid only once the committed offset is known.
func (ql *queueLocks) lock(ctx context.Context, broker string, queues []*heldQueue) error {
	got, locked, err := ql.request(ctx, broker, namesOf(queues))
	if err != nil {
		return err
	}
	var failed error
	for _, h := range queues {
		if !locked[h.queue] {
			ql.refused(h)
			failed = errLockHeld
			continue
		}
		ql.table.mu.Lock()
		renewal := h.lock.conn == got.conn && got.at.Sub(h.lock.at) <= ql.cfg.LockClientLife
		ql.table.mu.Unlock()
		committed := int64(-1)
		if !renewal {
			if committed, err = ql.committedNow(ctx, h.queue, got); err != nil {
				failed = err
				continue
			}
		}
		ql.granted(h, got, committed)
	}
	return failed
}

// request sends one lock request to the master of a broker group.
func (ql *queueLocks) request(ctx context.Context, broker string, queues []message.Queue) (got queueLock, locked map[message.Queue]bool, err error) {
	addr, ok := ql.cfg.client.MasterAddr(broker)
	if !ok {
		return got, nil, notRouted(broker, "master")
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	conn, err := ql.cfg.client.Broker(ctx, addr)
	if err != nil {
		return got, nil, fmt.Errorf("%s at %s: %w", broker, addr, err)
	}
	at := time.Now()
	resp, err := protocol.Call(ctx, conn, &protocol.LockQueuesRequest{Group: ql.cfg.Group, ClientID: ql.cfg.ClientID, Queues: queues})
	if err != nil {
		if !client.IsServerError(err) && ctx.Err() == nil {
			ql.cfg.client.Lost(addr, conn)
		}
		return got, nil, fmt.Errorf("lock at %s: %w", broker, err)
	}
	return queueLock{conn, addr, at}, setOf(resp.Locked), nil
}

// committedNow returns the committed offset of q at the broker that granted l, or -1 if there is
// none.
func (ql *queueLocks) committedNow(ctx context.Context, q message.Queue, l queueLock) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, offsetTimeout)
	defer cancel()
	resp, err := queryOffset(ctx, l.conn, commitQuery(ql.cfg.Group, q))
	switch {
	case err != nil:
		return -1, fmt.Errorf("%v: %w", q, err)
	case resp == nil:
		return -1, nil
	}
	return resp.Offset, nil
}

// granted gives h a lock, and skips its messages below the committed offset.
func (ql *queueLocks) granted(h *heldQueue, l queueLock, committed int64) {
	ql.table.mu.Lock()
	if committed > h.pq.commit() && !h.pq.gone && !h.revoked {
		ql.log.Info("another member consumed the queue meanwhile, resuming at its offset", "queue", h.queue, "from", h.pq.commit(), "to", committed)
		ql.table.cachedBytes -= h.pq.pass(committed)
		h.committed = committed
	}
	if h.lockRefused {
		h.lockRefused = false
		ql.log.Info("queue locked again, resuming", "queue", h.queue)
	}
	h.lock = l
	ql.table.offerLocked(h)
	wake := ql.flow.roomLocked(nil, h)
	ql.table.mu.Unlock()
	node.Signal(h.room)
	signalRoom(wake)
}

// refused removes the lock of h. No handler starts until it has one again.
func (ql *queueLocks) refused(h *heldQueue) {
	ql.table.mu.Lock()
	first := !h.lockRefused
	h.lockRefused = true
	h.lock = queueLock{}
	ql.table.mu.Unlock()
	if first {
		ql.log.Warn("queue lock refused because another member has it, the queue waits", "queue", h.queue, "delay", ql.cfg.RebalanceRetry)
	}
}

// acquire locks a queue that is about to be taken. It returns errLockHeld if another member has
// the lock.
func (ql *queueLocks) acquire(ctx context.Context, q message.Queue) (queueLock, error) {
	if !ql.required(q) {
		return queueLock{}, nil
	}
	if !ql.takeTurn(ctx) {
		return queueLock{}, fmt.Errorf("%v not taken: %w", q, ctx.Err())
	}
	defer ql.endTurn()
	if ql.unlockInFlight(q, time.Now()) {
		return queueLock{}, fmt.Errorf("%v: its last unlock may still be in flight: %w", q, errLockHeld)
	}
	l, locked, err := ql.request(ctx, q.BrokerName, []message.Queue{q})
	if err == nil {
		ql.table.mu.Lock()
		delete(ql.unknown, q)
		ql.table.mu.Unlock()
	}
	switch {
	case err != nil:
		switch {
		case client.IsServerError(err):
		case ctx.Err() != nil: // it may have been granted
			ql.sendUnlock(q)
		default: // requested again, or unlocked once it is not wanted
			ql.table.mu.Lock()
			ql.unknown[q] = true
			ql.table.mu.Unlock()
		}
		return queueLock{}, fmt.Errorf("%v not taken: %w", q, err)
	case !locked[q]:
		return queueLock{}, fmt.Errorf("%v: %w", q, errLockHeld)
	}
	return l, nil
}

// regain requests lost locks once, so that the last offsets of their queues can be committed.
func (ql *queueLocks) regain(ctx context.Context, queues []*heldQueue) {
	if !ql.enabled || !ql.takeTurn(ctx) {
		return
	}
	defer ql.endTurn()
	var without []*heldQueue
	now := time.Now()
	ql.table.mu.Lock()
	for _, h := range queues {
		if ql.required(h.queue) && !ql.validLocked(h, now) && h.uncommittedLocked() {
			without = append(without, h)
		}
	}
	ql.table.mu.Unlock()
	ql.lockEach(ctx, without)
}

// disown undoes acquire for a queue that is not taken after all.
func (ql *queueLocks) disown(q message.Queue, l queueLock) {
	if l.conn == nil || !ql.takeTurn(ql.tasks.base) {
		return
	}
	defer ql.endTurn()
	ql.sendUnlock(q)
}

// unlockInFlight reports whether a broker may still receive an earlier unlock of q, which would
// silently remove a new lock. An unlock older than LockClientLife counts as lost.
func (ql *queueLocks) unlockInFlight(q message.Queue, now time.Time) bool {
	ql.table.mu.Lock()
	defer ql.table.mu.Unlock()
	sent, ok := ql.unlocking[q]
	if ok && now.Sub(sent) > ql.cfg.LockClientLife {
		delete(ql.unlocking, q)
		return false
	}
	return ok
}

// unlockUnwanted unlocks the queues of a topic whose lock request had no response and that are no
// longer assigned to this member.
func (ql *queueLocks) unlockUnwanted(ctx context.Context, topic string, share []message.Queue) {
	var unwanted []message.Queue
	ql.table.mu.Lock()
	for q := range ql.unknown {
		if q.Topic == topic && !slices.Contains(share, q) {
			unwanted = append(unwanted, q)
			delete(ql.unknown, q)
		}
	}
	ql.table.mu.Unlock()
	ql.unlock(ctx, unwanted)
}

// unlock unlocks queues that have no running handler. Failures are only logged, because locks
// expire. Java: RebalanceImpl.unlock, unlockAll.
//
// Differs: it waits for the responses. Otherwise a later lock could overtake the unlock.
func (ql *queueLocks) unlock(ctx context.Context, queues []message.Queue) {
	if !ql.enabled || len(queues) == 0 || !ql.takeTurn(ctx) {
		return
	}
	defer ql.endTurn()
	byBroker := make(map[string][]message.Queue)
	for _, q := range queues {
		if ql.required(q) {
			byBroker[q.BrokerName] = append(byBroker[q.BrokerName], q)
		}
	}
	_ = node.Each(slices.Collect(maps.Keys(byBroker)), func(broker string) error {
		ql.unlockAt(ctx, broker, byBroker[broker], false) // logs its error
		return nil
	})
}

// sendUnlock sends a one-way unlock of q, even after halt.
func (ql *queueLocks) sendUnlock(q message.Queue) {
	ql.unlockAt(ql.tasks.base, q.BrokerName, []message.Queue{q}, true)
}

// unlockAt sends one unlock request. acquire refuses its queues until the broker has responded.
func (ql *queueLocks) unlockAt(ctx context.Context, broker string, queues []message.Queue, oneway bool) {
	now := time.Now()
	before := make(map[message.Queue]time.Time)
	ql.table.mu.Lock()
	for _, q := range queues {
		if sent, ok := ql.unlocking[q]; ok && now.Sub(sent) <= ql.cfg.LockClientLife {
			before[q] = sent
		}
		ql.unlocking[q] = now
	}
	ql.table.mu.Unlock()
	err := ql.brokers.callMaster(ctx, broker, lockTimeout,
		sendOnly(&protocol.UnlockQueuesRequest{Group: ql.cfg.Group, ClientID: ql.cfg.ClientID, Queues: queues, Oneway: oneway}))
	if err == nil && !oneway || client.IsServerError(err) || errors.Is(err, protocol.ErrUnreachable) {
		ql.table.mu.Lock()
		for _, q := range queues {
			delete(ql.unlocking, q)
		}
		maps.Copy(ql.unlocking, before) // those may still be in flight
		ql.table.mu.Unlock()
	}
	if err != nil {
		ql.log.Warn("queues not unlocked, their locks will expire", "broker", broker, "queues", len(queues), "error", err)
	}
}
