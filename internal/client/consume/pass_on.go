package consume

import (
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
var errAwaitsCommit = errors.New("its retries of other topics wait until the messages that Poll has returned are finished: call Commit")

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
