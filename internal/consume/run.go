package consume

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/metrics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// shared is what all parts of a run use. It never changes and has no methods.
type shared struct {
	cfg     *Config
	log     *slog.Logger
	subs    *subscriptions
	brokers *brokerCalls
	table   *queueTable
}

// run is one life of an engine, from a Start to the end.
//
// Its goroutines are the rebalance loop, the commit loop, the redelivery loop,
// the loop that ends late deliveries, one pull loop per queue held, the workers,
// and, while failed messages are given back, up to as many again. The loops end
// with ctx, which halt cancels; the pull loop of a dropped queue ends with the
// queue; a worker ends after halt, when its handler has returned; giving back ends
// with the list, or with backCtx.
type run struct {
	shared
	retryTopic string        // the group's
	began      time.Time     // when Start was called
	local      *localOffsets // of a broadcasting member; nil when brokers keep the offsets
	meters     metrics.Series[topicMeters]
	base       context.Context // Start's ctx without its end: for what is done after ctx

	ctx            context.Context // of the loops
	cancel         context.CancelFunc
	handlerCtx     context.Context // of the handlers
	cancelHandlers context.CancelCauseFunc
	backCtx        context.Context // of giving failed messages back
	cancelBacks    context.CancelFunc

	started <-chan struct{} // closed when Start has returned
	closing chan struct{}   // closed by Close
	stopped chan struct{}   // closed when result is set
	result  stopResult

	poke   chan struct{} // one slot: reasons is not empty
	sooner chan struct{} // one slot: the redelivery loop has to look at its heap

	locking  bool            // orderly in a group: queues are locked at their brokers
	unlocked chan struct{}   // one slot: a queue has no lock that counts
	lockTurn chan struct{}   // one slot, held during requests about locks
	lockCtx  context.Context // of the lock loop: it ends with the last handler, or with leave
	endLocks context.CancelFunc
	quiet    chan struct{} // closed when no goroutine of the run is left

	// Only the goroutine that rebalances uses these: Start's, then the loop's.
	starts  map[string]topicStart    // by topic
	greeted map[string]int64         // broker group -> the latest change of the subscriptions that it was told
	told    int64                    // the latest change that all were told, those that failed aside
	lister  string                   // the broker group that listed the members last
	lists   map[string]membership    // round.members, reused because every change of members causes a round
	served  map[string]bool          // round.served, likewise
	unknown map[string]bool          // topics without a route, reported
	checked map[string]checkedShares // by topic: the latest look at a strategy's shares
	absent  map[string]string        // by topic: assigned queues that no route shows, reported

	active     bool                        // Start is done: queues are pulled as soon as they are taken
	halted     bool                        // nothing new is started
	inside     int                         // calls of the strategy and of OnRebalanced that have not returned
	ended      []chan struct{}             // one slot each: a goroutine has ended since halt. For commitFinished
	goroutines int                         // of this run
	reasons    reasons                     // for the next round
	asks       []*ask                      // callers that wait for a round to settle a topic
	watched    map[string]bool             // topics whose routes the client keeps fresh for this run
	spare      map[string]bool             // topics of which this member got no queue
	lockless   map[string]bool             // broker groups that did not answer for locks; reported
	asked      map[message.Queue]bool      // wanted locks of which no answer tells whether they are granted
	unlocks    map[message.Queue]time.Time // when unlocks were sent that no answer has ended
	budget     budget                      // pulls in flight, and those that wait for MaxCachedTotal
	returned   []*heldQueue                // polled: of which a Poll has returned messages since the last began
	backs      map[string]*backList        // failed messages to be given back, by broker group
	retries    retryHeap                   // messages that could not be given back, by due time
	expected   int                         // idle workers for which pops are in flight
	deferred   []*heldQueue                // popped queues that wait for a worker that is not expected
	counters   Status
}

func newRun(base context.Context, cfg *Config, subs *subscriptions, pauses *pauseSet, now time.Time) *run {
	s := shared{cfg: cfg, log: cfg.Logger.With("group", cfg.Group), subs: subs, table: newQueueTable(cfg, subs, pauses)}
	s.brokers = &brokerCalls{cfg: cfg, log: s.log}
	r := &run{
		shared:     s,
		began:      now,
		closing:    make(chan struct{}),
		stopped:    make(chan struct{}),
		base:       base,
		poke:       make(chan struct{}, 1),
		sooner:     make(chan struct{}, 1),
		locking:    cfg.Orderly && cfg.Model == protocol.Clustering,
		unlocked:   make(chan struct{}, 1),
		lockTurn:   make(chan struct{}, 1),
		quiet:      make(chan struct{}),
		starts:     make(map[string]topicStart),
		greeted:    make(map[string]int64),
		watched:    make(map[string]bool),
		spare:      make(map[string]bool),
		lockless:   make(map[string]bool),
		lists:      make(map[string]membership),
		served:     make(map[string]bool),
		unknown:    make(map[string]bool),
		checked:    make(map[string]checkedShares),
		absent:     make(map[string]string),
		asked:      make(map[message.Queue]bool),
		unlocks:    make(map[message.Queue]time.Time),
		budget:     newBudget(),
		backs:      make(map[string]*backList),
		retryTopic: message.RetryTopic(cfg.Group),
	}
	r.ctx, r.cancel = context.WithCancel(base)
	r.lockCtx, r.endLocks = context.WithCancel(base)
	r.handlerCtx, r.cancelHandlers = context.WithCancelCause(base)
	r.backCtx, r.cancelBacks = context.WithCancel(base)
	return r
}

// activate starts everything after a successful join.
func (r *run) activate(joined outcome) {
	if !r.begin() {
		return
	}
	defer r.gone()
	r.table.mu.Lock()
	r.active = true
	queues := make([]*heldQueue, 0, len(r.table.held))
	for _, h := range r.table.held {
		queues = append(queues, h)
	}
	r.table.mu.Unlock()
	for _, topic := range r.subs.topics() {
		r.report(topic, nil, starting)
	}
	for range r.cfg.Concurrency {
		r.spawn(r.consume)
	}
	r.spawn(r.redeliver)
	if !r.cfg.Orderly && !r.cfg.Polled && r.cfg.Model == protocol.Clustering {
		r.spawn(r.overdueLoop)
	}
	r.spawn(r.commitLoop)
	if r.locking {
		r.spawn(r.lockLoop)
	}
	for _, h := range queues {
		r.startPull(h)
	}
	r.spawn(func() { r.rebalanceLoop(joined) })
}

// spawn starts a goroutine that ends with the run.
func (r *run) spawn(f func()) {
	r.table.mu.Lock()
	r.goroutines++
	r.table.mu.Unlock()
	go func() {
		defer r.gone()
		f()
	}()
}

// spawnHandler is spawn for a call of the handler that is no worker's; false when
// the run has not begun to call handlers, or does not any more.
func (r *run) spawnHandler(f func()) bool {
	r.table.mu.Lock()
	ok := r.active && !r.halted
	if ok {
		r.goroutines++
		r.counters.Running++
	}
	r.table.mu.Unlock()
	if !ok {
		return false
	}
	go func() {
		defer r.gone()
		defer func() {
			r.table.mu.Lock()
			r.counters.Running--
			r.table.mu.Unlock()
		}()
		f()
	}()
	return true
}

// gone notes the end of a goroutine.
func (r *run) gone() {
	r.table.mu.Lock()
	r.goroutines--
	last := r.halted && r.goroutines == 0
	idle := r.halted && r.counters.Running == 0
	ended := r.ended
	r.table.mu.Unlock()
	if idle {
		r.endLocks()
	}
	for _, c := range ended {
		node.Signal(c)
	}
	if last {
		close(r.quiet)
	}
}

// enter begins a call of the strategy or of OnRebalanced; false when the run has
// halted and the call must not be made.
func (r *run) enter() bool {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	if r.halted {
		return false
	}
	r.inside++
	return true
}

// exit ends what enter began.
func (r *run) exit() {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.inside--
}

// halt stops the loops and lets idle workers exit. No call of user code begins afterwards. It does
// not wait, and reports whether this was the first call.
func (r *run) halt() (first bool) {
	r.cancel()
	r.table.mu.Lock()
	first, r.halted = !r.halted, true
	none := r.goroutines == 0
	r.table.work.Broadcast()
	r.table.mu.Unlock()
	if first && none {
		close(r.quiet)
	}
	return first
}

// abandon undoes a join that failed. Nothing was pulled and nothing runs.
func (r *run) abandon() {
	r.cancel()
	r.cancelHandlers(protocol.ErrClosed)
	r.endLocks()
	r.cancelBacks()
	ctx, cancel := context.WithTimeout(r.base, startLeaveTimeout)
	defer cancel()
	r.table.mu.Lock()
	queues := slices.AppendSeq(slices.Collect(maps.Keys(r.table.held)), maps.Keys(r.asked))
	r.table.mu.Unlock()
	r.unlock(ctx, queues)
	r.farewell(ctx)
}

// leave commits what is finished and takes the member out of the group, as long
// as ctx lasts, and when ctx has no deadline for leaveTimeout at most. What
// handlers that still run return does not count any more. It returns the commits
// that failed.
func (r *run) leave(ctx context.Context) []unstored {
	r.endLocks()
	r.table.mu.Lock()
	queues := make([]*heldQueue, 0, len(r.table.held)+len(r.table.leaving))
	var free []message.Queue // no handler runs: they may be unlocked
	for h := range r.table.leaving {
		r.table.cached -= h.pq.drop()
		queues = append(queues, h)
	}
	for q, h := range r.table.held {
		r.table.cached -= h.pq.drop()
		r.table.unholdLocked(q)
		queues = append(queues, h)
	}
	for _, h := range queues {
		if h.running == 0 {
			free = append(free, h.queue)
		}
	}
	free = slices.AppendSeq(free, maps.Keys(r.asked))
	r.retries = nil
	r.table.mu.Unlock()

	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, leaveTimeout)
		defer cancel()
	}
	r.regain(ctx, queues)
	failed := r.commitAll(ctx, queues)
	r.unlock(ctx, free)
	r.farewell(ctx)
	return failed
}

func (r *run) farewell(ctx context.Context) {
	if r.subs.member() {
		r.cfg.client.Unregister(ctx, "", r.cfg.Group)
	}
	r.table.mu.Lock()
	watched := r.watched
	r.watched = nil // a round that user code holds up adds none
	r.table.mu.Unlock()
	for topic := range watched {
		r.cfg.client.Unwatch(topic)
	}
}

// left returns the handler calls, the calls of other user code and the messages
// that are not finished.
func (r *run) left() (running, inside, unfinished int) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for _, h := range r.table.held {
		unfinished += h.pq.count
	}
	return r.counters.Running, r.inside, unfinished
}

func (r *run) status() Status {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	status := r.counters
	if len(r.spare) > 0 {
		status.Idle = slices.Sorted(maps.Keys(r.spare))
	}
	return status
}
