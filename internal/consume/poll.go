package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A polled engine has no workers: its messages go to whoever calls Poll, who is
// done with them when he comes for more. It retries nothing, and sends
// back only what does not decode. What it commits is how far its user has come, not what is finished
// here. Java: DefaultLitePullConsumerImpl.

// polling is what a polled engine knows of a queue. Guarded by queueTable.mu.
type polling struct {
	on       bool
	taken    int64 // behind what Polls took or the filter skipped, or where Seek went; -1 = neither
	position int64 // taken, but for Polls that have not returned yet
	due      int64 // what is to be committed; -1 = nothing
	decoding int   // Polls that have taken messages and not returned
	listed   bool  // in run.returned
	failure  error // for a Poll, once the queue has no messages left; nil = none
}

// newPolling returns the state of a queue of which committed is committed.
func newPolling(on bool, committed int64) polling {
	return polling{on: on, taken: -1, position: -1, due: committed}
}

// moveLocked notes that the queue goes on at offset, by order of the user or of a
// broker. It returns what ends the pull under way; nil without one.
func (h *heldQueue) moveLocked(offset int64, commit bool) (cancelPull context.CancelFunc) {
	offset = max(offset, 0)
	h.poll.taken, h.poll.position, h.poll.failure = offset, offset, nil
	if commit {
		h.poll.due = offset
	}
	h.seeks++
	return h.cancelPull
}

// skipLocked moves a polled queue past messages that the filter skipped. They are
// committed once the messages before them are finished.
func (h *heldQueue) skipLocked(autoCommit bool) {
	p := &h.poll
	p.taken = h.pq.commit()
	if p.decoding == 0 {
		p.position = p.taken
		if autoCommit && !p.listed {
			p.due = p.position
		}
	}
}

// turn returns the context of one pull and the pause after it: in a polled engine
// a Seek ends both.
func (r *run) turn(ctx context.Context, h *heldQueue) (context.Context, context.CancelFunc) {
	if !h.poll.on {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	r.table.mu.Lock()
	h.cancelPull, h.pullSeeks = cancel, h.seeks
	r.table.mu.Unlock()
	return ctx, cancel
}

// Poll returns up to most messages of one queue, in the order of their offsets,
// as soon as there are some. Queues take turns. The messages are the caller's;
// each is returned once, unless its queue changes hands or is moved back.
//
// Without ManualCommit what earlier calls returned is finished with this one, and
// gets committed by the next OffsetPersist, when its queue is let go, and at the
// end. It is safe for concurrent use: a call finishes what others have returned
// until then. ctx's error when ctx ends first; protocol.ErrClosed before Start,
// and as soon as Shutdown or Close is called. ErrUnreadable for a message that the
// engine can neither deliver nor move past. Java: poll.
func (c *Consumer) Poll(ctx context.Context, most int) ([]*message.Ext, error) {
	r, err := c.running()
	if err != nil {
		return nil, err
	}
	r.pass()
	for {
		h, claimed, err := r.claim(ctx, most)
		if err != nil {
			return nil, err
		}
		switch msgs, err := r.handOver(ctx, h, claimed); {
		case len(msgs) > 0:
			return msgs, nil
		case err != nil && ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil:
			return nil, r.tasks.opError("poll", err)
		}
	}
}

// pass finishes what was returned so far, unless that is the user's to say.
func (r *run) pass() {
	if r.cfg.ManualCommit {
		return
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for i, h := range r.returned {
		if h.poll.listed = false; !h.pq.gone && h.poll.decoding == 0 {
			h.poll.due = h.poll.position
		}
		r.returned[i] = nil
	}
	r.returned = r.returned[:0]
}

// claim waits for messages and takes them. Whoever gets some must hand them over.
func (r *run) claim(ctx context.Context, most int) (*heldQueue, []taken, error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	var (
		watching bool
		ended    bool // guarded by r.table.mu: ctx has ended
	)
	r.table.mu.Lock()
	for {
		switch {
		case r.tasks.halted:
			r.table.mu.Unlock()
			return nil, nil, fmt.Errorf("consume: poll of group %q: %w", r.cfg.Group, protocol.ErrClosed)
		case ended:
			r.table.wakeLocked() // in place of this one
			r.table.mu.Unlock()
			return nil, nil, ctx.Err()
		}
		if h, claimed, err := r.claimLocked(most); h != nil {
			wake := r.flow.roomLocked(nil, h)
			r.table.wakeLocked()
			r.table.mu.Unlock()
			signalRoom(wake)
			return h, claimed, err
		}
		if !watching {
			r.table.mu.Unlock()
			watching = true
			unwatch := context.AfterFunc(ctx, func() {
				r.table.mu.Lock()
				ended = true
				r.table.work.Broadcast()
				r.table.mu.Unlock()
			})
			defer unwatch()
			r.table.mu.Lock()
			continue
		}
		r.table.waitLocked()
	}
}

// claimLocked takes messages of the queue whose turn it is; nil when there are
// none. They are finished as far as flow control is concerned. A queue with a
// failure gives that instead.
func (r *run) claimLocked(most int) (*heldQueue, []taken, error) {
	for {
		h := r.table.ready.pop()
		if h == nil {
			return nil, nil, nil
		}
		if h.blocked {
			continue // unblock lists it again
		}
		if h.pop != nil { // the caller of Receive pops it
			if !h.poppableLocked() {
				continue
			}
			r.table.ready.push(h)
			r.tasks.goroutines++
			return h, nil, nil
		}
		claimed := h.pq.take(make([]taken, 0, min(most, h.pq.ready())), most, 0)
		if h.pq.ready() > 0 {
			r.table.ready.push(h)
		}
		if err := h.poll.failure; err != nil && len(claimed) == 0 && !h.pq.gone {
			h.poll.failure = nil
			return h, nil, r.tasks.opError("poll", err)
		}
		if len(claimed) == 0 { // dropped or moved meanwhile
			continue
		}
		for _, t := range claimed {
			if freed, ok := h.pq.ack(t); ok {
				r.table.cached -= freed
			}
		}
		h.poll.taken = h.pq.commit()
		h.poll.decoding++
		h.lastDelivery = time.Now()
		r.tasks.goroutines++ // the codec outlives it
		return h, claimed, nil
	}
}

// failPoll has a Poll return err.
func (r *run) failPoll(h *heldQueue, err error) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	h.poll.failure = err
	r.table.listLocked(h)
}

// handOver decodes what was claimed and notes that it is returned. If an undecodable
// message cannot be set aside, it returns the messages before it with an error, and the
// queue resumes at that message.
func (r *run) handOver(ctx context.Context, h *heldQueue, claimed []taken) (msgs []*message.Ext, err error) {
	defer r.tasks.done()
	msgs = r.decoder.decodeLeading(h.queue, claimed)
	for _, t := range claimed[len(msgs):] {
		m, cause := r.decoder.decode(h.queue, t.data)
		if cause == nil {
			msgs = append(msgs, m)
			continue
		}
		ctx, cancel := r.tasks.within(ctx)
		err = r.redelivery.setAside(ctx, h.queue, t, cause)
		cancel()
		if err != nil {
			r.unclaim(h, t.offset)
			break
		}
	}
	r.stats.countConsumed(h.queue.Topic, len(msgs))
	r.table.mu.Lock()
	r.stats.counters.Consumed += int64(len(msgs))
	h.poll.decoding--
	if h.poll.decoding == 0 {
		h.poll.position = h.poll.taken
		if !r.cfg.ManualCommit && !h.poll.listed {
			h.poll.listed = true
			r.returned = append(r.returned, h)
		}
	}
	r.table.mu.Unlock()
	return msgs, err
}

// unclaim has a queue fetch again from offset, which a Poll has claimed and not returned.
func (r *run) unclaim(h *heldQueue, offset int64) {
	r.table.mu.Lock()
	if h.pq.gone || h.poll.taken <= offset { // dropped or moved back meanwhile
		r.table.mu.Unlock()
		return
	}
	r.table.cached -= h.pq.jump(offset)
	h.poll.taken = offset
	h.seeks++
	cancelPull, wake := h.cancelPull, r.flow.roomLocked(nil, h)
	r.table.mu.Unlock()
	cancelPull()
	signalRoom(wake)
}

// ErrNotHeld is returned for a queue that the engine does not hold.
var ErrNotHeld = errors.New("this consumer does not hold it")

// Holds reports whether the engine holds q: nil, or an error that matches
// ErrNotHeld.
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

// Seek has the next Poll of a queue that is held go on at offset, whatever that
// is. What was fetched and not returned is forgotten. Without ManualCommit the
// offset gets committed. ErrNotHeld if the engine does not hold q. It does not
// block. Java: seek.
func (c *Consumer) Seek(q message.Queue, offset int64) error {
	if r := c.run.Load(); r == nil || !r.seek(q, offset, !r.cfg.ManualCommit) {
		return c.Holds(q)
	}
	return nil
}

// seek has a queue go on at offset, and commits that if it is to; false when it is
// not held.
func (r *run) seek(q message.Queue, offset int64, commit bool) bool {
	r.table.mu.Lock()
	h := r.table.held[q]
	if h == nil {
		r.table.mu.Unlock()
		return false
	}
	r.table.cached -= h.pq.reset(offset)
	r.redelivery.forgetLocked(h)
	cancelPull := h.moveLocked(offset, commit)
	wake := r.flow.roomLocked(nil, h)
	r.table.mu.Unlock()
	if cancelPull != nil {
		cancelPull()
	}
	signalRoom(wake)
	return true
}

// Commit commits, for each queue held, the offset behind the last message that
// Poll returned or the filter skipped, or that Seek set. Other queues are left alone.
// What could not be stored is named by the error, and tried again every
// OffsetPersist. Java: commit.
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
		if h.poll.position >= 0 {
			h.poll.due = h.poll.position
		}
		if h.poll.due != h.committed {
			queues = append(queues, h)
		}
	}
	r.table.mu.Unlock()
	var errs []error
	for _, u := range r.commits.commitAll(ctx, queues) {
		errs = append(errs, fmt.Errorf("%s: %w", nameQueues(u.queues), u.err))
	}
	if len(errs) > 0 {
		return r.tasks.opError("commit", joinErrors(errs...))
	}
	return nil
}

// Jumped tells that a queue goes on elsewhere than it was: a broker said that the
// offset asked for is none of the queue's, or that somebody reset the group.
type Jumped struct {
	Queue    message.Queue
	From, To int64
}

// polledMoved goes on where the broker says. An offset that lies outside the queue
// says nothing about what was fetched already: that is returned by Poll still, but
// for what lies at or behind the new offset, which comes again. One that lies
// inside means that somebody has reset the group: then nothing from before counts.
// Java: ProcessQueue continues at nextBeginOffset.
func (r *run) polledMoved(ctx context.Context, h *heldQueue, offset int64, resp *protocol.PullMessageResponse) time.Duration {
	next := resp.NextBeginOffset
	reset := wasReset(offset, resp)
	r.table.mu.Lock()
	if h.staleLocked() {
		r.table.mu.Unlock()
		return 0
	}
	if reset {
		r.table.cached -= h.pq.reset(next)
		h.moveLocked(next, true)
		h.pullSeeks = h.seeks
	} else {
		r.table.cached -= h.pq.jump(next)
		h.pq.epoch = resp.Epoch
		if p := &h.poll; p.taken >= 0 && (p.taken == offset || p.taken > next) {
			p.taken = next
			if p.decoding == 0 {
				p.position = next
			}
		}
		if (!r.cfg.ManualCommit || resp.Epoch > 0) && h.poll.due > next { // or it would count in the new epoch
			h.poll.due = next
		}
	}
	wake := r.flow.roomLocked(nil, h)
	r.table.mu.Unlock()
	signalRoom(wake)
	r.toldToMove(h.queue, offset, resp)
	if reset {
		r.commits.commitNow(ctx, h)
	}
	if next == offset {
		return r.cfg.PullErrorDelay // illegal, and yet the one to use
	}
	r.jumped(h.queue, offset, next)
	return 0
}

// jumped tells OnJumped.
func (r *run) jumped(q message.Queue, from, to int64) {
	if r.cfg.OnJumped != nil && from != to {
		r.cfg.OnJumped(Jumped{Queue: q, From: from, To: to})
	}
}
