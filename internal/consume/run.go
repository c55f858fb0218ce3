package consume

import (
	"context"
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// shared is what all parts of a run use. It never changes and has no methods.
type shared struct {
	cfg     *Config
	log     *slog.Logger
	subs    *subscriptions
	brokers *brokerCalls
	table   *queueTable
	tasks   *taskGroup
	stats   *stats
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

	// The parts. Each uses only earlier ones.
	flow       *flowControl
	locks      *queueLocks
	commits    *committer
	decoder    *decoder
	redelivery *redelivery
	popper     *popper
	puller     *puller
	poller     *poller
	workers    *workerPool
	starts     *startOffsets
	allocator  *allocator

	// rest

	started <-chan struct{} // closed when Start has returned
	closing chan struct{}   // closed by Close
	stopped chan struct{}   // closed when result is set
	result  stopResult

	poke chan struct{} // one slot: reasons is not empty

	// Only the goroutine that rebalances uses these: Start's, then the loop's.
	greeted map[string]int64      // broker group -> the latest change of the subscriptions that it was told
	told    int64                 // the latest change that all were told, those that failed aside
	lists   map[string]membership // round.members, reused because every change of members causes a round
	served  map[string]bool       // round.served, likewise
	unknown map[string]bool       // topics without a route, reported

	reasons reasons         // for the next round
	asks    []*ask          // callers that wait for a round to settle a topic
	watched map[string]bool // topics whose routes the client keeps fresh for this run
}

func newRun(base context.Context, cfg *Config, subs *subscriptions, pauses *pauseSet, now time.Time) *run {
	s := shared{cfg: cfg, log: cfg.Logger.With("group", cfg.Group), subs: subs, table: newQueueTable(cfg, subs, pauses)}
	s.brokers, s.tasks, s.stats = &brokerCalls{cfg: cfg, log: s.log}, newTaskGroup(base, cfg, &s.table.mu), &stats{began: now}
	r := &run{
		shared:  s,
		closing: make(chan struct{}),
		stopped: make(chan struct{}),
		poke:    make(chan struct{}, 1),
		greeted: make(map[string]int64),
		watched: make(map[string]bool),
		lists:   make(map[string]membership),
		served:  make(map[string]bool),
		unknown: make(map[string]bool),
	}
	r.flow = newFlowControl(s)
	r.locks = newQueueLocks(s, r.flow)
	r.commits = &committer{shared: s, locks: r.locks}
	r.decoder = &decoder{s}
	rebalance := func() { r.trigger(retried) }
	r.redelivery = &redelivery{shared: s, flow: r.flow, decoder: r.decoder, rebalance: rebalance, sooner: make(chan struct{}, 1), lists: make(map[string]*sendBackList)}
	r.popper = &popper{shared: s, decoder: r.decoder, redelivery: r.redelivery}
	r.puller = &puller{shared: s, flow: r.flow, locks: r.locks, commits: r.commits, decoder: r.decoder, redelivery: r.redelivery, popper: r.popper}
	r.poller = &poller{shared: s, flow: r.flow, decoder: r.decoder, redelivery: r.redelivery}
	r.workers = &workerPool{shared: s, flow: r.flow, locks: r.locks, decoder: r.decoder, redelivery: r.redelivery, popper: r.popper, rebalance: rebalance}
	r.starts = &startOffsets{shared: s, commits: r.commits, plans: make(map[string]topicStart)}
	r.allocator = &allocator{shared: s, checked: make(map[string]checkedShares), absent: make(map[string]string), idle: make(map[string]bool)}
	return r
}

// activate starts everything after a successful join.
func (r *run) activate(joined outcome) {
	if !r.tasks.begin() {
		return
	}
	defer r.tasks.done()
	r.table.mu.Lock()
	r.tasks.active = true
	queues := make([]*heldQueue, 0, len(r.table.held))
	for _, h := range r.table.held {
		queues = append(queues, h)
	}
	r.table.mu.Unlock()
	for _, topic := range r.subs.topics() {
		r.report(topic, nil, starting)
	}
	for range r.cfg.Concurrency {
		r.tasks.spawn(r.workers.work)
	}
	r.tasks.spawn(r.redelivery.retryLoop)
	if !r.cfg.Orderly && !r.cfg.Polled && r.cfg.Model == protocol.Clustering {
		r.tasks.spawn(r.redelivery.overdueLoop)
	}
	r.tasks.spawn(r.commits.loop)
	if r.locks.enabled {
		r.tasks.spawn(r.locks.renewLoop)
	}
	for _, h := range queues {
		r.puller.start(h)
	}
	r.tasks.spawn(func() { r.rebalanceLoop(joined) })
}
