package consume

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"
)

// shared is what all parts of a run use. It never changes and has no methods.
type shared struct {
	cfg      *Config
	log      *slog.Logger
	failures *failureLog // log, for what an outage repeats for each message
	subs     *subscriptions
	brokers  *brokerCalls
	table    *queueTable
	tasks    *taskGroup
	stats    *stats
}

// run is the state of a Consumer from one Start to its end. It wires the parts, and orders their
// start and stop. doc.go lists its goroutines.
type run struct {
	shared

	// The parts. Each points only to earlier ones.
	flow       *flowControl
	locks      *queueLocks
	commits    *committer
	decoder    *decoder
	outcomes   *outcomeWaiter
	redelivery *redelivery
	popper     *popper
	puller     *puller
	poller     *poller
	workers    *workerPool
	allocator  *allocator
	rebalancer *rebalancer

	started <-chan struct{} // closed when Start has returned
	closing chan struct{}   // closed by Close
	stopped chan struct{}   // closed when result is set
	result  stopResult
}

func newRun(base context.Context, cfg *Config, subs *subscriptions, pauses *pauseSet, now time.Time) *run {
	s := shared{cfg: cfg, log: cfg.Logger.With("group", cfg.Group), subs: subs, table: newQueueTable(cfg, subs, pauses)}
	s.brokers, s.tasks, s.stats = &brokerCalls{cfg: cfg, log: s.log}, newTaskGroup(base, cfg, &s.table.mu), &stats{began: now}
	s.failures = newFailureLog(base, s.log)
	r := &run{shared: s, closing: make(chan struct{}), stopped: make(chan struct{})}
	r.flow = newFlowControl(s)
	r.locks = newQueueLocks(s, r.flow)
	r.commits = &committer{shared: s, locks: r.locks}
	r.decoder = &decoder{shared: s}
	r.outcomes = &outcomeWaiter{s}
	rebalance := func() { r.rebalancer.trigger(retried) }
	r.redelivery = &redelivery{shared: s, flow: r.flow, commits: r.commits, decoder: r.decoder, outcomes: r.outcomes, rebalance: rebalance,
		sooner: make(chan struct{}, 1), lists: make(map[string]*sendBackList)}
	r.popper = &popper{shared: s, decoder: r.decoder, outcomes: r.outcomes, redelivery: r.redelivery,
		calls: make(chan func()), leases: make(map[*popLease]bool), isPocketMQ: make(map[string]bool)}
	r.puller = &puller{shared: s, flow: r.flow, locks: r.locks, commits: r.commits, decoder: r.decoder, redelivery: r.redelivery, popper: r.popper}
	r.poller = &poller{shared: s, flow: r.flow, decoder: r.decoder, redelivery: r.redelivery}
	r.workers = &workerPool{shared: s,
		flow: r.flow, locks: r.locks, commits: r.commits, decoder: r.decoder, redelivery: r.redelivery, popper: r.popper, rebalance: rebalance,
		workers: make(map[*worker]bool), overdue: make(map[string]*overdueMessage)}
	r.popper.asHandlerLocked = r.workers.spawnForLocked
	starts := &startOffsets{shared: s, commits: r.commits, plans: make(map[string]topicStart)}
	r.allocator = &allocator{shared: s, checked: make(map[string]checkedShares), absent: make(map[string]string), idle: make(map[string]bool)}
	r.rebalancer = &rebalancer{
		shared: s, flow: r.flow, locks: r.locks, commits: r.commits, redelivery: r.redelivery,
		popper: r.popper, puller: r.puller, starts: starts, allocator: r.allocator,
		recorder: newRecorder(s), triggered: make(chan struct{}, 1), registered: make(map[string]int64), lists: make(map[string]membership),
		served: make(map[string]bool), unrouted: make(map[string]bool), routed: make(map[string]int), watched: make(map[string]bool),
	}
	return r
}

// activate starts the goroutines after a successful join, unless the run has already halted.
func (r *run) activate(joined outcome) {
	if !r.tasks.begin() {
		return
	}
	defer r.tasks.done()
	r.table.mu.Lock()
	r.tasks.active = true
	queues := slices.AppendSeq(make([]*heldQueue, 0, len(r.table.held)), maps.Values(r.table.held))
	r.table.mu.Unlock()
	for _, topic := range r.subs.topics() {
		r.rebalancer.report(topic, nil, starting)
	}
	for range r.cfg.Concurrency {
		r.tasks.spawn(r.workers.work)
	}
	r.tasks.spawn(r.redelivery.retryLoop)
	if r.cfg.watchesCalls() {
		r.tasks.spawn(r.workers.overdueLoop)
	}
	r.tasks.spawn(r.commits.loop)
	r.tasks.spawn(func() { r.failures.loop(r.tasks.ctx) })
	if r.locks.enabled {
		r.tasks.spawn(r.locks.renewLoop)
	}
	for _, h := range queues {
		r.puller.start(h)
	}
	r.tasks.spawn(func() { r.rebalancer.loop(joined) })
}
