package consume

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// committer stores the offsets of held queues at their brokers, or in a broadcasting member's file.
//
// Invariants: a queue has at most one commit request in flight, with the newest offset. A queue
// that requires a lock is committed only while the lock is valid, and before it is unlocked.
type committer struct {
	shared
	locks *queueLocks
	local *localOffsets // set by open; nil if brokers store the offsets
}

// open loads the offsets of a broadcasting member.
func (cm *committer) open() (err error) {
	if cm.cfg.Model != protocol.Broadcasting {
		return nil
	}
	if cm.local, err = openLocalOffsets(cm.cfg.OffsetFile); err != nil {
		return err
	}
	return cm.local.adopt(cm.cfg.FormerOffsetFile)
}

func commitRequest(group string, q message.Queue, offset, epoch int64) *protocol.UpdateConsumerOffsetRequest {
	return &protocol.UpdateConsumerOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset, Epoch: epoch}
}

// dropLocked discards the messages of h, and keeps their window for its last commit.
func (cm *committer) dropLocked(h *heldQueue) {
	if !h.pq.gone && !h.poll.on && cm.local == nil {
		h.window = h.windowLocked()
	}
	cm.table.cachedBytes -= h.pq.drop()
}

// loop commits changed offsets every OffsetPersist. Java: MQClientInstance's
// persistAllConsumerOffset, whose first run is later.
func (cm *committer) loop() {
	node.Every(cm.tasks.ctx, cm.cfg.OffsetPersist, func(ctx context.Context, _ time.Time) {
		cm.table.mu.Lock()
		var queues []*heldQueue
		now := time.Now()
		for _, h := range cm.table.held {
			switch {
			case !cm.isDueLocked(h, now):
				h.noTopic, h.noTopicLogged = false, false // a pull may have carried it
			case cm.locks.ownsLocked(h, now):
				queues = append(queues, h)
			}
		}
		cm.table.mu.Unlock()
		failed := cm.commitAll(ctx, queues)
		if ctx.Err() == nil { // otherwise the run halts, and leave commits
			cm.warn(cm.unlogged(failed))
		}
	})
}

// isDueLocked reports whether the periodic commit has anything to store for h.
func (cm *committer) isDueLocked(h *heldQueue, now time.Time) bool {
	savesEpoch := cm.local != nil
	changesWindow := h.wait.unsaved || h.report == reportOutdated || cm.reportLocked(h, now) != nil
	return h.commitLocked() != h.committed || h.poll.announces() || savesEpoch || changesWindow
}

// unlogged removes the queues whose missing topic has already been logged. A deleted topic may
// stay subscribed for a long time.
func (cm *committer) unlogged(failed []failedCommit) []failedCommit {
	cm.table.mu.Lock()
	defer cm.table.mu.Unlock()
	for i := range failed {
		failed[i].queues = slices.DeleteFunc(failed[i].queues, func(h *heldQueue) bool {
			logged := h.noTopicLogged
			h.noTopicLogged = h.noTopic
			return logged && h.noTopicLogged
		})
	}
	return slices.DeleteFunc(failed, func(u failedCommit) bool { return len(u.queues) == 0 })
}

// commitFinished commits the results of handlers as they return after halt, so that one slow
// handler does not cost the others' progress. Each broker group has its own goroutine, which runs
// until ctx ends or end is called. end joins them and returns each broker group's last error.
func (cm *committer) commitFinished(ctx context.Context) (end func() map[string]error) {
	brokers := make(map[string]chan struct{})
	cm.table.mu.Lock()
	if cm.tasks.handlers+cm.tasks.callbacks > 0 { // otherwise leave follows at once
		for q := range cm.table.held {
			brokers[q.BrokerName] = nil
		}
		for h := range cm.table.leaving {
			brokers[h.queue.BrokerName] = nil
		}
		for broker := range brokers {
			brokers[broker] = make(chan struct{}, 1)
			cm.tasks.onExit = append(cm.tasks.onExit, brokers[broker])
		}
	}
	cm.table.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	var mu sync.Mutex // guards failed
	failed := make(map[string]error)
	for broker, ended := range brokers {
		node.Signal(ended) // commits what is already finished
		wg.Go(func() {
			for {
				select {
				case <-ended:
				case <-ctx.Done():
					return
				}
				if queues := cm.finished(broker); len(queues) > 0 && ctx.Err() == nil {
					u := cm.commitTo(ctx, queues)
					mu.Lock()
					failed[broker] = u.err
					mu.Unlock()
				}
			}
		})
	}
	return func() map[string]error {
		cancel()
		wg.Wait()
		return failed
	}
}

// finished returns the queues of a broker group that have finished but uncommitted messages.
func (cm *committer) finished(broker string) []*heldQueue {
	cm.table.mu.Lock()
	defer cm.table.mu.Unlock()
	var queues []*heldQueue
	now := time.Now()
	for q, h := range cm.table.held {
		if q.BrokerName == broker && (h.uncommittedLocked() || cm.reportLocked(h, now) != nil) {
			queues = append(queues, h)
		}
	}
	for h := range cm.table.leaving {
		if h.queue.BrokerName == broker && (h.uncommittedLocked() || h.window != nil) {
			queues = append(queues, h)
		}
	}
	return queues
}

// failedCommit is the queues whose offsets one broker group has not confirmed.
type failedCommit struct {
	broker string
	queues []*heldQueue // at least one
	err    error        // the first error; that of a missing topic only if there is no other
}

// commitAll commits queues at their brokers concurrently, so that an unresponsive one delays only
// its own queues. It returns the failures, sorted by broker group.
func (cm *committer) commitAll(ctx context.Context, queues []*heldQueue) []failedCommit {
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex // guards failed
		failed []failedCommit
	)
	for _, queues := range byBroker(queues) {
		wg.Go(func() {
			u := cm.commitTo(ctx, queues)
			if len(u.queues) > 0 {
				mu.Lock()
				failed = append(failed, u)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	slices.SortFunc(failed, func(a, b failedCommit) int { return strings.Compare(a.broker, b.broker) })
	return failed
}

// commitTo commits the queues of one broker group in turn, and stops when the broker does not
// respond. The result has no queues if all succeeded.
func (cm *committer) commitTo(ctx context.Context, queues []*heldQueue) failedCommit {
	if cm.local != nil {
		if err := cm.commitLocal(queues); err != nil {
			return failedCommit{broker: queues[0].queue.BrokerName, queues: queues, err: err}
		}
		return failedCommit{}
	}
	var failed failedCommit
	for i, h := range queues {
		err := cm.commit(ctx, h)
		if err == nil {
			continue
		}
		if failed.err == nil || client.ErrorCode(failed.err) == protocol.TopicNotExist {
			failed.broker, failed.err = h.queue.BrokerName, err
		}
		if client.IsServerError(err) {
			failed.queues = append(failed.queues, h)
			continue
		}
		cm.table.mu.Lock()
		for _, h := range queues[i:] {
			if h.commitLocked() != h.committed {
				failed.queues = append(failed.queues, h)
			}
		}
		cm.table.mu.Unlock()
		break
	}
	return failed
}

// commitAcrossHandover is commitAll, repeated for the broker groups whose former master refuses it.
func (cm *committer) commitAcrossHandover(ctx context.Context, queues []*heldQueue) (failed []failedCommit) {
	for retry := newHandoverRetry(); len(queues) > 0; retry.backOff() {
		var again []*heldQueue
		for _, u := range cm.commitAll(ctx, queues) {
			if !retry.wait(ctx, u.err) {
				failed = append(failed, u)
				continue
			}
			cm.brokers.refresh(ctx, u.queues[0].queue.Topic)
			again = append(again, u.queues...)
		}
		queues = again
	}
	return failed
}

// redelivered removes the queues of deleted topics, whose messages no failed commit can repeat.
func (cm *committer) redelivered(failed []failedCommit) []failedCommit {
	cm.table.mu.Lock()
	defer cm.table.mu.Unlock()
	for i := range failed {
		failed[i].queues = slices.DeleteFunc(failed[i].queues, func(h *heldQueue) bool { return h.noTopic })
	}
	return slices.DeleteFunc(failed, func(u failedCommit) bool { return len(u.queues) == 0 })
}

// warn logs failed commits.
func (cm *committer) warn(failed []failedCommit) {
	for _, u := range failed {
		cm.failures.Warn("offsets not committed", "broker", u.broker, "queues", nameQueues(u.queues), "error", u.err)
	}
}

// maxNamed limits the brokers, and the queues of each, that an error names.
const maxNamed = 3

// nameQueues lists the first maxNamed queues in sorted order, and counts the rest.
func nameQueues(queues []*heldQueue) string {
	list := namesOf(queues)
	slices.SortFunc(list, message.Queue.Compare)
	var b strings.Builder
	for i, q := range list[:min(len(list), maxNamed)] {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(q.String())
	}
	if rest := len(list) - maxNamed; rest > 0 {
		fmt.Fprintf(&b, " and %d more", rest)
	}
	return b.String()
}

// lost returns the error for failed last commits, or nil if they cause no redelivery. Its text is
// limited, but it wraps the causes of all brokers.
func (cm *committer) lost(failed []failedCommit) error {
	var causes []error
	var where []string
	n := 0
	for _, u := range failed {
		cm.table.mu.Lock()
		queues := slices.DeleteFunc(slices.Clone(u.queues), func(h *heldQueue) bool { return !h.uncommittedLocked() })
		cm.table.mu.Unlock()
		if len(queues) == 0 {
			continue
		}
		n += len(queues)
		if causes = append(causes, u.err); len(causes) <= maxNamed {
			where = append(where, fmt.Sprintf("%s: %v", nameQueues(queues), u.err))
		}
	}
	if n == 0 {
		return nil
	}
	if rest := len(causes) - maxNamed; rest > 0 {
		where = append(where, fmt.Sprintf("and %d more brokers", rest))
	}
	text := fmt.Sprintf("consume: shutdown of group %q: the last offsets of %d queues may not be stored, "+
		"so messages finished since the previous commit may be delivered again; "+
		"give Shutdown more time if the broker is only slow: %s", cm.cfg.Group, n, strings.Join(where, "; "))
	return protocol.Tagged(text, causes...)
}

// commit sends the offset of h to its broker, unless the broker has it.
func (cm *committer) commit(ctx context.Context, h *heldQueue) error {
	if cm.local != nil {
		return cm.commitLocal([]*heldQueue{h})
	}
	select {
	case h.committing <- struct{}{}:
	default:
		select {
		case h.committing <- struct{}{}:
		case <-ctx.Done():
			return fmt.Errorf("%s: no response to the previous commit: %w: %w", h.queue.BrokerName, protocol.ErrUnknownOutcome, ctx.Err())
		}
	}
	defer func() { <-h.committing }()

	cm.table.mu.Lock()
	q := commitRequest(cm.cfg.Group, h.queue, h.commitLocked(), h.pq.epoch)
	known := q.Offset == h.committed
	q.Incarnation = h.incarnation
	q.Window = h.window
	withdraws := h.report == reportOutdated
	q.Replay = h.poll.sought || withdraws
	seeks := h.seeks
	announces := h.poll.announces()
	wait := h.wait
	report := cm.reportLocked(h, time.Now())
	if wait.unsaved && !h.pq.gone {
		q.Window = h.windowLocked()
	} else if report != nil {
		q.Window = report
		h.report = reported
	}
	cm.table.mu.Unlock()
	sends := !known || q.Window != nil || announces || withdraws
	if sends {
		if !cm.locks.owns(h) { // it could overwrite another member's offset
			return fmt.Errorf("offset of %v not committed: %w", h.queue, errNotLocked)
		}
		err := cm.brokers.callRouted(ctx, h.queue.BrokerName, offsetTimeout, sendOnly(q))
		if err != nil {
			cm.table.mu.Lock()
			h.noTopic = client.ErrorCode(err) == protocol.TopicNotExist
			if !known && !client.IsServerError(err) { // the broker's offset is unknown
				h.committed = -1
			}
			cm.table.mu.Unlock()
			return err
		}
	}
	cm.table.mu.Lock()
	h.commitAccepted = h.commitAccepted || sends
	h.noTopic, h.noTopicLogged = false, false
	if q.Incarnation == "" || q.Incarnation == h.incarnation {
		h.committed = q.Offset
	}
	h.poll.announced = h.poll.announced || announces && seeks == h.seeks
	if h.wait == wait {
		h.wait.unsaved = false
	}
	if withdraws {
		h.report = notReported
	}
	if h.window == q.Window {
		h.window = nil
	}
	if !cm.locks.enabled && h.window == nil { // otherwise release must still unlock it
		delete(cm.table.leaving, h)
	}
	cm.table.mu.Unlock()
	return nil
}

// commitLocal stores the offsets of queues in a broadcasting member's table and saves it.
func (cm *committer) commitLocal(queues []*heldQueue) error {
	offsets := make([]int64, len(queues))
	cm.table.mu.Lock()
	for i, h := range queues {
		offsets[i] = h.commitLocked()
		cm.local.put(h.queue, localOffset{offsets[i], h.pq.epoch, h.incarnation}) // under the lock: the newest is put last
	}
	cm.table.mu.Unlock()
	if err := cm.local.save(); err != nil {
		return err
	}
	cm.table.mu.Lock()
	defer cm.table.mu.Unlock()
	for i, h := range queues {
		h.committed = offsets[i]
		delete(cm.table.leaving, h)
	}
	return nil
}

// release commits the offsets of dropped queues, then unlocks them. It returns the commits that
// failed.
func (cm *committer) release(ctx context.Context, queues []*heldQueue) []failedCommit {
	cm.locks.regain(ctx, queues)
	failed := cm.commitAll(ctx, queues)
	if ctx.Err() == nil {
		cm.locks.unlock(ctx, namesOf(queues))
	}
	if ctx.Err() != nil { // the run has halted, and leave takes over
		return nil
	}
	cm.table.mu.Lock()
	defer cm.table.mu.Unlock()
	for _, h := range queues {
		h.lock = queueLock{}
		delete(cm.table.leaving, h)
		if h.revoked && cm.table.draining[h.queue] == h {
			delete(cm.table.draining, h.queue)
		}
	}
	return failed
}

// commitNow commits h after a broker has moved it, or to store its wait. The loop repeats a commit that fails.
func (cm *committer) commitNow(ctx context.Context, h *heldQueue) {
	if err := cm.commit(ctx, h); err != nil && ctx.Err() == nil {
		cm.failures.Warn("offset not committed, trying again later", "queue", h.queue, "error", err)
	}
}

// commitProgress commits h if it is still held and its offset has moved, and reports whether the
// broker has got a new offset. The loop repeats a commit that fails, and logs it.
func (cm *committer) commitProgress(ctx context.Context, h *heldQueue) bool {
	cm.table.mu.Lock()
	moved := !h.pq.gone && h.commitLocked() != h.committed
	cm.table.mu.Unlock()
	return moved && cm.commit(ctx, h) == nil
}
