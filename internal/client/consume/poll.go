package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// poller hands cached messages to the callers of Poll, in place of workers. It retries nothing,
// and sends back only undecodable messages and the retries of other topics.
// Java: DefaultLitePullConsumerImpl.
//
// Invariant: a queue commits only what Poll has returned or the filter has skipped, or the offset
// of a seek. Without ManualCommit, returned messages count once the next Poll has begun.
type poller struct {
	shared
	flow       *flowControl
	decoder    *decoder
	redelivery *redelivery
	returned   []*heldQueue // with messages returned since the last Poll began; guarded by queueTable.mu
}

// polling is the state of a polled queue. Guarded by queueTable.mu.
type polling struct {
	on                bool
	taken             int64 // after the last claimed or skipped message, or the offset of a seek; -1 if neither
	position          int64 // taken, without the messages of Poll calls that have not returned
	due               int64 // the offset to commit; -1 if none
	decoding          int   // Poll calls that have claimed messages and not returned, and their send-backs
	moves             int   // seeks and resets
	sought, announced bool  // the caller has used Seek; a commit has told the broker since
	unfinished        bool  // position is due only after Commit or, without ManualCommit, the next Poll
	failure           error // see queueTable.failPoll

	pause     time.Duration // before the next pull; see unclaim
	hasPaused bool          // see warnOfPause
	passedAt  time.Time     // when it passed on the first retry that is not due; zero if there is none
}

// newPolling returns the initial state of a queue with the given committed offset.
func newPolling(on bool, committed int64) polling {
	return polling{on: on, taken: -1, position: -1, due: committed}
}

// announces reports whether a commit is due even if the broker has its offset. After a Seek, the
// broker must stop skipping finished messages.
func (p *polling) announces() bool { return p.sought && !p.announced && p.due >= 0 }

// finish makes the position due, if there is one.
func (p *polling) finish() {
	if p.position >= 0 {
		p.due = p.position
	}
	p.unfinished = false
	p.passedAt = time.Time{}
}

// skipLocked moves a polled queue past messages that the filter skipped. They are
// committed once the messages before them are finished.
func (h *heldQueue) skipLocked(autoCommit bool) {
	p := &h.poll
	p.taken = h.pq.commit()
	if p.decoding == 0 {
		p.position = p.taken
		if autoCommit && !p.unfinished {
			p.finish()
		}
	}
}

// Poll waits for messages and returns up to most of one queue, in offset order. Queues take turns.
// The caller owns the messages. Each is returned once, unless its queue is reassigned or moved
// back. Java: poll.
//
// Without ManualCommit, a call finishes all messages that any call has returned before. They are
// committed periodically, when their queue is dropped, and at the end.
//
// It returns ctx's error if ctx ends first, and protocol.ErrClosed as soon as Shutdown or Close is
// called. It returns ErrUnreadable for a message that can be neither delivered nor skipped.
func (c *Consumer) Poll(ctx context.Context, most int) ([]*message.Ext, error) {
	r, err := c.running()
	if err != nil {
		return nil, err
	}
	r.poller.finishReturned()
	for {
		h, claimed, err := r.poller.claim(ctx, most)
		if err != nil {
			return nil, err
		}
		switch msgs, err := r.poller.handOver(ctx, h, claimed); {
		case len(msgs) > 0:
			return msgs, nil
		case err != nil && ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil:
			return nil, r.tasks.opError("poll", err)
		}
	}
}

// finishReturned marks the messages returned so far for the next commit, except with ManualCommit.
func (po *poller) finishReturned() {
	if po.cfg.ManualCommit {
		return
	}
	po.table.mu.Lock()
	defer po.table.mu.Unlock()
	for i, h := range po.returned {
		h.poll.unfinished = false
		if !h.pq.gone && h.poll.decoding == 0 {
			h.poll.finish()
		}
		po.returned[i] = nil
	}
	po.returned = po.returned[:0]
}

// claim waits for messages and claims them. On success the caller counts as a goroutine of the
// run, and must call handOver, or popFor for a popped queue.
func (po *poller) claim(ctx context.Context, most int) (*heldQueue, []taken, error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	var (
		watching bool
		ended    bool // guarded by queueTable.mu: ctx has ended
	)
	po.table.mu.Lock()
	for {
		switch {
		case po.tasks.halted:
			po.table.mu.Unlock()
			return nil, nil, po.cfg.opError("poll", protocol.ErrClosed)
		case ended:
			po.table.wakeLocked() // pass on a signal meant for this call
			po.table.mu.Unlock()
			return nil, nil, ctx.Err()
		}
		if h, claimed, err := po.claimLocked(most); h != nil {
			wake := po.flow.roomLocked(nil, h)
			po.table.wakeLocked()
			po.table.mu.Unlock()
			signalRoom(wake)
			return h, claimed, err
		}
		if !watching {
			po.table.mu.Unlock()
			watching = true
			unwatch := context.AfterFunc(ctx, func() {
				po.table.mu.Lock()
				ended = true
				po.table.work.Broadcast()
				po.table.mu.Unlock()
			})
			defer unwatch()
			po.table.mu.Lock()
			continue
		}
		po.table.waitLocked()
	}
}

// claimLocked claims messages of the next ready queue, or returns that queue's failure. The queue
// is nil if none is ready. Claimed messages no longer count for flow control.
func (po *poller) claimLocked(most int) (*heldQueue, []taken, error) {
	for {
		h := po.table.ready.pop()
		if h == nil {
			return nil, nil, nil
		}
		if h.blocked {
			continue // reblock lists it again
		}
		if h.poll.decoding > 0 && h.queue.Topic == po.cfg.retryTopic {
			continue // one call at a time passes on its retries, and then lists it again
		}
		if h.pop != nil { // the caller of Receive pops it
			if !h.poppableLocked() {
				continue
			}
			po.table.ready.push(h)
			po.tasks.goroutines++
			return h, nil, nil
		}
		claimed := h.pq.take(make([]taken, 0, min(most, h.pq.ready())), most, 0)
		if h.pq.ready() > 0 {
			po.table.ready.push(h)
		}
		if err := h.poll.failure; err != nil && len(claimed) == 0 && !h.pq.gone {
			h.poll.failure = nil
			return h, nil, po.tasks.opError("poll", err)
		}
		if len(claimed) == 0 { // dropped or moved meanwhile
			continue
		}
		for _, t := range claimed {
			if freed, ok := h.pq.ack(t); ok {
				po.table.cachedBytes -= freed
			}
		}
		h.poll.taken = h.pq.commit()
		h.poll.decoding++
		h.lastDelivery = time.Now()
		po.tasks.goroutines++ // keeps the codec open
		return h, claimed, nil
	}
}

// handOver decodes claimed messages and records them as returned. If a message cannot be sent back,
// it returns the messages before it, and the queue resumes at that message.
func (po *poller) handOver(ctx context.Context, h *heldQueue, claimed []taken) (msgs []*message.Ext, err error) {
	defer po.tasks.done()
	if h.queue.Topic != po.cfg.retryTopic {
		msgs = po.decoder.decodeLeading(h.queue, claimed)
	}
	for _, t := range claimed[len(msgs):] {
		m, cause := po.decoder.decode(h.queue, t.data)
		if cause == nil && !po.subs.foreign(h.queue, m.Topic) {
			msgs = append(msgs, m)
			continue
		}
		if result := po.sendBack(ctx, h, t, cause); !result.stored {
			err = result.err
			break
		}
	}
	po.stats.countConsumed(h.queue.Topic, len(msgs))
	var repaid []func()
	po.table.mu.Lock()
	for _, t := range claimed {
		repaid = t.loan.repay(repaid)
	}
	po.stats.counters.Consumed += int64(len(msgs))
	po.endDecodingLocked(h, len(msgs))
	po.table.mu.Unlock()
	for _, release := range repaid {
		release()
	}
	return msgs, err
}

// endDecodingLocked undoes an increment of polling.decoding. The last one moves the position. That of a
// dropped queue stays, because its last commit may still follow and unclaim no longer moves it back.
func (po *poller) endDecodingLocked(h *heldQueue, returned int) {
	p := &h.poll
	p.decoding--
	if h.pq.gone {
		return
	}
	isRetryQueue := h.queue.Topic == po.cfg.retryTopic
	if !p.unfinished && (returned > 0 || !isRetryQueue) {
		p.unfinished = true
		if !po.cfg.ManualCommit {
			po.returned = append(po.returned, h)
		}
	}
	if p.decoding > 0 {
		return
	}
	p.position = p.taken
	if !p.unfinished {
		p.finish() // they were passed on, and a repeat would copy them again
	}
	if isRetryQueue && (h.pq.ready() > 0 || p.failure != nil) {
		po.table.listLocked(h)
	}
}

// ErrNotHeld is returned for a queue that the consumer does not hold.
var ErrNotHeld = errors.New("this consumer does not hold it")

// Holds returns nil if the consumer holds q, and otherwise ErrNotHeld.
func (c *Consumer) Holds(q message.Queue) error {
	if r := c.run.Load(); r != nil {
		r.table.mu.Lock()
		defer r.table.mu.Unlock()
		if r.table.held[q] != nil {
			return nil
		}
	}
	return fmt.Errorf("consume: %v in group %q: %w", q, c.cfg.Group, ErrNotHeld)
}

// Commit commits the position of each held queue: the offset after the last message that Poll
// returned or the filter skipped, or the offset of a Seek. The error names the queues that failed,
// which are retried every OffsetPersist. Java: commit.
func (c *Consumer) Commit(ctx context.Context) error {
	r, err := c.running()
	if err != nil {
		return err
	}
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	if err := ctx.Err(); err != nil {
		return r.tasks.opError("commit", err)
	}
	var queues []*heldQueue
	r.table.mu.Lock()
	for _, h := range r.table.held {
		h.poll.finish()
		if h.poll.due != h.committed || h.poll.announces() {
			queues = append(queues, h)
		}
	}
	r.table.mu.Unlock()
	for _, u := range r.commits.commitAcrossHandover(ctx, queues) {
		err = joinErrors(err, fmt.Errorf("%s: %w", nameQueues(u.queues), u.err))
	}
	return r.tasks.opError("commit", err)
}
