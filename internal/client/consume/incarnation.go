package consume

import (
	"context"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

// learnIncarnation records the incarnation in the response to a pull at offset. If the queue is a
// new one, it discards what it knows of the old one. It reports whether that has dealt with the
// response.
func (pl *puller) learnIncarnation(ctx context.Context, h *heldQueue, offset int64, resp *protocol.PullMessageResponse) (done bool) {
	pl.table.mu.Lock()
	if h.staleLocked() {
		pl.table.mu.Unlock()
		return true
	}
	replaced := h.incarnation != "" && h.incarnation != resp.Incarnation
	restart := replaced && resp.Code == protocol.PullOffsetMoved && !h.offsetFromSeek
	h.incarnation, h.offsetFromSeek = strings.Clone(resp.Incarnation), false // it must not retain the response
	if replaced {
		h.committed, h.start = -1, resp.MinOffset
		if p := &h.poll; pl.cfg.ManualCommit && p.due >= 0 && p.due != p.position {
			p.due = resp.MinOffset // the commit predates the seek
		}
	}
	if !restart {
		pl.table.mu.Unlock()
		return false
	}
	next := resp.NextBeginOffset
	pl.table.cachedBytes -= h.pq.reset(next)
	pl.redelivery.forgetLocked(h)
	h.moveLocked(next, !pl.cfg.ManualCommit || h.poll.due >= 0)
	h.pullSeeks = h.seeks
	wake := pl.flow.roomLocked(nil, h)
	pl.table.mu.Unlock()
	signalRoom(wake)
	pl.log.Info("the topic was created again, resuming in its new queue", "queue", h.queue, "offset", offset, "next", next)
	pl.commits.commitNow(ctx, h)
	pl.jumped(h.queue, offset, next)
	return true
}
