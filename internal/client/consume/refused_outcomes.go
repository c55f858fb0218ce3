package consume

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// spaceProbe is how long an outcome waits after a broker has refused it for lack of space.
	spaceProbe = time.Second
	// maxRefusals ends a pass over the lines of a held queue, which has one for each lite topic.
	maxRefusals = 32
)

func lacksSpace(err error) bool { return errors.Is(err, protocol.ErrDiskFull) }

// outcomeWaiter keeps the outcomes that a broker has refused, and repeats their requests instead of
// their handlers. Each held queue with such outcomes has one goroutine, so they occupy no worker.
//
// Invariant: a full broker gets only the first outcome of each line, once per spaceProbe. It
// accepts the copy of a queue's oldest unfinished message when it has room for no other.
type outcomeWaiter struct{ shared }

// handlerOutcome is the result of a handler for one message: a send-back, an acknowledgement or a
// change of the invisible time.
type handlerOutcome struct {
	line   outcomeLine
	offset int64
	bytes  int64
	// store sends the request. It returns the refusal if the outcome must keep waiting.
	store func(context.Context) error
	// renew extends the invisible time of a popped message. It is nil for a pulled one.
	renew func(context.Context) error
	// renewedIn is the start of the last round of renewals that served it. Owned by outcomeWaiter.loop.
	renewedIn time.Time

	// Guarded by queueTable.mu.
	ack     protocol.Ack // of a popped message
	refusal error        // the last one
	due     time.Time    // of the next request
}

// outcomeLine names the outcomes that wait for each other. Small requests do not wait behind copies.
type outcomeLine struct {
	queue message.Queue
	kind  outcomeKind
}

type outcomeKind uint8

const (
	outcomeCopy outcomeKind = iota // a send-back or a dead letter
	outcomeAck
	outcomeChange // of the invisible time
)

// waitingOutcomes is the refused outcomes of a held queue. Guarded by queueTable.mu.
type waitingOutcomes struct {
	lines map[outcomeLine][]*handlerOutcome // by offset; nil without a goroutine
	count int
	bytes int64
}

// blocks reports whether a new outcome of a line must wait without a request of its own.
func (w *waitingOutcomes) blocks(line outcomeLine) bool {
	return slices.ContainsFunc(w.lines[line], func(o *handlerOutcome) bool { return lacksSpace(o.refusal) })
}

// fills reports whether the outcomes have reached the cache limits of a queue.
func (w *waitingOutcomes) fills(cfg *Config) bool {
	return w.count > 0 && (w.count >= cfg.MaxCached || w.bytes >= cfg.MaxCachedBytes)
}

// next returns the outcome of a line that may be sent now, or nil.
func (w *waitingOutcomes) next(line outcomeLine, now time.Time) *handlerOutcome {
	for _, o := range w.lines[line] {
		if !o.due.After(now) {
			return o
		}
		if lacksSpace(o.refusal) {
			break
		}
	}
	return nil
}

// remove ends the wait of an outcome. The broker may now have space for the next of its line.
func (w *waitingOutcomes) remove(o *handlerOutcome) {
	w.count--
	w.bytes -= o.bytes
	line := slices.DeleteFunc(w.lines[o.line], func(other *handlerOutcome) bool { return other == o })
	if len(line) == 0 {
		delete(w.lines, o.line)
		return
	}
	w.lines[o.line] = line
	if lacksSpace(line[0].refusal) {
		line[0].due = time.Time{}
	}
}

func (o *handlerOutcome) refusedLocked(refusal error) {
	delay := keepDelay
	if lacksSpace(refusal) {
		delay = spaceProbe
	}
	o.refusal, o.due = refusal, time.Now().Add(delay)
}

// add makes an outcome wait after a refusal.
func (ow *outcomeWaiter) add(h *heldQueue, o *handlerOutcome, refusal error) {
	ow.table.mu.Lock()
	o.refusedLocked(refusal)
	first := h.outcomes.lines == nil
	ow.addLocked(h, o)
	ow.table.mu.Unlock()
	if first {
		ow.failures.Warn("the broker refuses the outcome of a message; the request is repeated, and the handler is not",
			"queue", o.line.queue, "offset", o.offset, "error", refusal)
	}
}

// joinLocked adds an outcome if its line waits for space, and reports whether it has.
func (ow *outcomeWaiter) joinLocked(h *heldQueue, o *handlerOutcome) bool {
	blocked := h.outcomes.blocks(o.line)
	if blocked {
		ow.addLocked(h, o)
	}
	return blocked
}

func (ow *outcomeWaiter) addLocked(h *heldQueue, o *handlerOutcome) {
	w := &h.outcomes
	if w.lines == nil {
		w.lines = make(map[outcomeLine][]*handlerOutcome)
		ow.tasks.spawnLocked(func() { ow.loop(h) })
	}
	line := w.lines[o.line]
	at := sort.Search(len(line), func(i int) bool { return line[i].offset > o.offset })
	w.lines[o.line] = slices.Insert(line, at, o)
	w.count++
	w.bytes += o.bytes
}

// loop repeats the outcomes of h until none is left, or the run halts.
func (ow *outcomeWaiter) loop(h *heldQueue) {
	renewal := max(ow.cfg.Invisible, minRenewal) / 3
	pause := spaceProbe
	if h.pop != nil {
		pause = min(pause, renewal)
	}
	renewAt := time.Now().Add(renewal - pause)
	var began time.Time // of an unfinished round of renewals
	for ow.remain(h) {
		if node.Sleep(ow.tasks.ctx, pause) != nil {
			ow.giveUp(h)
			return
		}
		for stored := true; stored && ow.tasks.ctx.Err() == nil; {
			if now := time.Now(); !now.Before(renewAt) {
				began = cmp.Or(began, now)
				if ow.renew(h, began) {
					renewAt = now.Add(renewal - pause/2)
					began = time.Time{}
				}
			}
			stored = ow.pass(ow.tasks.settleCtx, h)
		}
	}
}

// remain reports whether h has outcomes. If not, the next one starts a new goroutine. It also allows
// a throttled queue one more pop, which may bring the message that the broker waits for.
func (ow *outcomeWaiter) remain(h *heldQueue) bool {
	ow.table.mu.Lock()
	defer ow.table.mu.Unlock()
	if h.pop != nil {
		h.pop.throttled = false
		ow.table.offerLocked(h)
	}
	if h.outcomes.count == 0 {
		h.outcomes.lines = nil
	}
	return h.outcomes.count > 0
}

// pass sends the next outcome of each line, and reports whether any has stopped waiting.
func (ow *outcomeWaiter) pass(ctx context.Context, h *heldQueue) (stored bool) {
	var batch []*handlerOutcome
	now := time.Now()
	ow.table.mu.Lock()
	for line := range h.outcomes.lines {
		if o := h.outcomes.next(line, now); o != nil {
			batch = append(batch, o)
		}
	}
	ow.table.mu.Unlock()
	refusals := 0
	for _, o := range batch {
		refusal := o.store(ctx)
		ow.table.mu.Lock()
		if refusal == nil {
			h.outcomes.remove(o)
			stored = true
		} else {
			o.refusedLocked(refusal)
			refusals++
		}
		ow.table.mu.Unlock()
		if refusals == maxRefusals || ctx.Err() != nil {
			break
		}
	}
	return stored
}

// renew keeps the popped messages of h invisible, and reports whether the broker has served it. A refused round
// resumes where it has stopped: repeating its start would take all the space that a full broker frees.
func (ow *outcomeWaiter) renew(h *heldQueue, round time.Time) (served bool) {
	if h.pop == nil {
		return true
	}
	ow.table.mu.Lock()
	all := slices.Concat(slices.Collect(maps.Values(h.outcomes.lines))...)
	ow.table.mu.Unlock()
	for _, o := range all {
		if o.renewedIn.Equal(round) {
			continue
		}
		if worthRepeating(o.renew(ow.tasks.settleCtx)) { // store notices a lost message
			return false
		}
		o.renewedIn = round
	}
	return true
}

// giveUp tries the outcomes of h a last time after halt, and waits up to leaveTimeout for a master.
// The group gets the remaining messages again.
func (ow *outcomeWaiter) giveUp(h *heldQueue) {
	ctx, cancel := context.WithTimeout(ow.tasks.settleCtx, leaveTimeout)
	defer cancel()
	ow.makeDue(h)
	for ctx.Err() == nil {
		if ow.pass(ctx, h) {
			continue
		}
		if !ow.makeDue(h) || node.Sleep(ctx, ow.cfg.RouteRetry) != nil {
			break
		}
	}
	ow.table.mu.Lock()
	left := h.outcomes.count
	h.outcomes = waitingOutcomes{}
	ow.table.mu.Unlock()
	if left > 0 {
		ow.log.Warn("the outcomes of messages were not stored, so they will be redelivered", "queue", h.queue, "messages", left)
	}
}

// makeDue allows all outcomes of h another request, and reports whether any has found no master.
func (ow *outcomeWaiter) makeDue(h *heldQueue) (lacksMaster bool) {
	ow.table.mu.Lock()
	defer ow.table.mu.Unlock()
	for _, line := range h.outcomes.lines {
		for _, o := range line {
			o.due = time.Time{}
			lacksMaster = lacksMaster || client.Classify(o.refusal).MasterMayHaveChanged()
		}
	}
	return lacksMaster
}
