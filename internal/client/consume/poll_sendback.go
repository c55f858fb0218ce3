package consume

import (
	"bytes"
	"context"
	"errors"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
)

// foreignLevel is the delay level after which the group gets a retry again that this member has
// left to the others; see subscriptions.foreign.
const foreignLevel = 4

// maxUncommittedPassing is how long a consumer passes on retries whose originals it cannot commit
// yet. Their copies return to it after foreignLevel, and would multiply.
const maxUncommittedPassing = 10 * time.Second

// errAwaitsCommit pauses a retry queue after maxUncommittedPassing.
var errAwaitsCommit = errors.New("its retries of other topics wait until the returned messages are finished: call Poll, or Commit with ManualCommit")

// sentBack is the result of a send-back for Poll.
type sentBack struct {
	stored bool
	err    error // for the caller of Poll; nil if the queue only pauses
}

// resumption is where a polled queue continues after a claim that was not used up.
type resumption struct {
	offset int64
	moves  int           // polling.moves before the send-back; a later move takes precedence
	pause  time.Duration // before the next pull
}

// sendBack sets an undecodable message aside, or else passes on a retry. Unless that is stored, the
// queue resumes at the message. The request outlasts ctx: a cancelled one may be stored, and each
// Poll with a short deadline would store another copy.
func (po *poller) sendBack(ctx context.Context, h *heldQueue, t taken, undecodable error) sentBack {
	t.data = bytes.Clone(t.data) // the caller repays its loan
	result := make(chan sentBack, 1)
	po.table.mu.Lock()
	moves := h.poll.moves
	h.poll.decoding++
	po.tasks.spawnLocked(func() {
		sent := po.storeOrResume(h, t, undecodable, moves)
		po.table.mu.Lock()
		po.endDecodingLocked(h, 0)
		po.table.mu.Unlock()
		result <- sent
	})
	po.table.mu.Unlock()

	ctx, cancel := po.tasks.within(ctx)
	defer cancel()
	select {
	case sent := <-result:
		return sent
	case <-ctx.Done():
		po.unclaim(h, resumption{offset: t.offset + 1, moves: moves})
		return sentBack{err: ctx.Err()}
	}
}

// storeOrResume sends the request of sendBack. Only an undecodable message can fail Poll, and not for lack of space.
func (po *poller) storeOrResume(h *heldQueue, t taken, undecodable error, moves int) sentBack {
	ctx := po.tasks.settleCtx
	var err error
	if undecodable != nil {
		err = po.redelivery.setAside(ctx, h.queue, t, undecodable)
	} else {
		err = po.passOn(ctx, h, t)
	}
	if err == nil {
		return sentBack{stored: true}
	}
	next := resumption{offset: t.offset, moves: moves}
	onlyPauses := undecodable == nil || lacksSpace(err)
	if onlyPauses && ctx.Err() == nil {
		po.warnOfPause(h, t.offset, err)
		next.pause = spaceProbe
		err = nil
	}
	po.unclaim(h, next)
	return sentBack{err: err}
}

// unclaim moves a queue back to messages that a Poll has claimed, but neither returned nor sent back.
func (po *poller) unclaim(h *heldQueue, next resumption) {
	po.table.mu.Lock()
	if h.pq.gone || h.poll.moves != next.moves || h.poll.taken <= next.offset {
		po.table.mu.Unlock()
		return
	}
	h.poll.pause = next.pause
	po.table.cachedBytes -= h.pq.jump(next.offset)
	h.poll.taken = next.offset
	h.seeks++
	cancelPull, wake := h.cancelPull, po.flow.roomLocked(nil, h)
	po.table.mu.Unlock()
	cancelPull()
	signalRoom(wake)
}

// warnOfPause logs the first pause of a queue, which Poll does not report.
func (po *poller) warnOfPause(h *heldQueue, offset int64, failure error) {
	po.table.mu.Lock()
	isFirst := !h.poll.hasPaused
	h.poll.hasPaused = true
	po.table.mu.Unlock()
	if isFirst {
		po.log.Warn("Poll pauses a queue, and continues with the others", "queue", h.queue, "offset", offset, "error", failure)
	}
}

// passOn leaves a retry to the other members, or returns errAwaitsCommit.
func (po *poller) passOn(ctx context.Context, h *heldQueue, t taken) error {
	po.table.mu.Lock()
	if h.poll.passedAt.IsZero() {
		h.poll.passedAt = time.Now()
	}
	awaitsCommit := h.poll.unfinished && time.Since(h.poll.passedAt) > maxUncommittedPassing
	po.table.mu.Unlock()
	if awaitsCommit {
		return errAwaitsCommit
	}
	return po.redelivery.passOn(ctx, h.queue, t)
}

// passOn stores a retry again for the other members, without using up an attempt. RocketMQ counts each
// send-back as one, so it first sends a copy. A full or read-only broker accepts only the send-back.
func (re *redelivery) passOn(ctx context.Context, q message.Queue, t taken) error {
	later := verdict{level: foreignLevel, unhandled: true}
	unlimited := new(int32(math.MaxInt32))
	copied := fallback(re.cfg, t.data, -1, later)
	copied.MaxReconsumeTimes = unlimited
	err := re.sendToRetry(ctx, "", nil, copied)
	if err == nil || ctx.Err() != nil || client.IsBatchItem(t.data) {
		return err
	}
	back := re.sendBackRequest(t, later, "")
	back.MaxReconsumeTimes = unlimited
	return re.brokers.callMaster(ctx, q.BrokerName, sendBackTimeout, sendOnly(back))
}
