package consume

import (
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A slow message holds back the committed offset of its queue, so a durable broker would keep all
// later ones. Each periodic commit therefore reports what is finished after it, in a protocol.Window.

// reportState is what a broker may know of a held queue beyond its committed offset.
type reportState uint8

const (
	notReported reportState = iota
	reported
	// reportOutdated follows a reset. A report may have reached the broker after it, so the next commit withdraws it.
	reportOutdated
)

// resetLocked drops the messages of h after a reset or a seek. It returns the freed bytes.
func (h *heldQueue) resetLocked(offset int64) (freed int64) {
	if h.report == reported {
		h.report = reportOutdated
	}
	h.skipCallLocked(offset)
	return h.pq.reset(offset)
}

// reportLocked returns the window to commit for h, or nil unless its first message is slow. After
// halt every message counts as slow, because Shutdown may have no time left for a last commit.
func (cm *committer) reportLocked(h *heldQueue, now time.Time) *protocol.Window {
	finishesInOrder := cm.cfg.Orderly || h.poll.on
	isSlow := h.pq.isSlow(now.Add(-cm.cfg.OffsetPersist)) || cm.tasks.halted && h.pq.head < h.pq.cursor
	if finishesInOrder || cm.local != nil || h.report == reportOutdated || !isSlow {
		return nil
	}
	inHandlers := cm.cfg.Concurrency * cm.cfg.BatchSize
	return h.pq.finishedWindow(min(inHandlers+h.outcomes.count, protocol.MaxBatchAcks))
}

// isSlow reports whether the first unfinished message was taken at limit or before.
func (p *processQueue) isSlow(limit time.Time) bool {
	return p.head < p.cursor && p.at(p.head).since <= limit.UnixNano()
}

// finishedWindow returns the finished and skipped messages after the first unfinished one, or nil if there are none.
// It lists at most maxUnfinished others. It omits their local failures, which a later send-back would count again.
func (p *processQueue) finishedWindow(maxUnfinished int) *protocol.Window {
	w := &protocol.Window{Position: message.View(p.at(p.head).data).Position(), End: p.end, Unfinished: make(map[int64]int32)}
	for seq := p.head; seq < p.tail; seq++ {
		s := p.at(seq)
		if s.state == slotDone {
			continue
		}
		if seq >= p.cursor || len(w.Unfinished) == maxUnfinished {
			w.End = s.offset
			break
		}
		w.Unfinished[s.offset] = message.View(s.data).ReconsumeTimes()
	}
	if w.End-p.commit() == int64(len(w.Unfinished)) {
		return nil
	}
	return w
}
