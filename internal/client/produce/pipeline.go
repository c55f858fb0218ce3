package produce

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/transport/sharedsend"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// maxBatchBytes limits a batch of asynchronous sends.
	maxBatchBytes = 256 << 10
	// maxPooledItem is the largest encoded message whose memory serves a later one.
	maxPooledItem = 4 << 10
)

// pipeline accumulates asynchronous sends in one lane per queue. A lane has one request
// in flight, including its retries, and then sends what has accumulated as a batch.
//
// All unfinished messages of a sharding key are in one lane, in call order. They move to
// another lane only together, between two requests.
type pipeline struct {
	p *Producer

	mu      sync.Mutex // guards the rest, the lanes and parts of each asyncSend
	lanes   map[laneID]*lane
	streams map[stream]streamTail // of the sharding keys that have messages in a lane

	watches    map[<-chan struct{}]*watch
	spareSends []*asyncSend // empty; for the next watch

	backlogs []*backlog
	open     []message.Queue // scratch space of candidates
}

// stream identifies messages that keep their order. Without a key there is no order.
type stream struct {
	topic, key string
	priority   int // 0 with a key
}

type streamTail struct {
	lane *lane
	last *asyncSend
}

// laneID has no broker name while the topic has no route. Messages with sharding keys
// have their own lanes, because only the others may be retried on another broker.
type laneID struct {
	queue    message.Queue
	keyed    bool
	priority int // two may share a queue on one broker, and not on that of a retry
}

// lane has a goroutine for as long as it exists.
type lane struct {
	id       laneID
	waiting  []*asyncSend
	route    *client.Route // under which waiting belongs here
	progress time.Time     // when a broker last stored or refused a request
	failure  error         // why its last request was not stored
	diverted bool          // its own broker did not store the last request
}

// add queues s.
func (pl *pipeline) add(s *asyncSend) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	s.start = s.born
	if done := s.ctx.Done(); done != nil {
		pl.watch(s, done)
	}
	if s.stream.key == "" {
		route := pl.routeOf(s.stream.topic)
		if s.out == nil {
			pl.place(s, route, s.born)
			return
		}
		l := &lane{waiting: []*asyncSend{s}, route: route} // it has neither a batch nor an order to wait for
		if route != nil {
			l.id.queue = pl.assign(s, route, s.born)
		}
		pl.start(l)
		return
	}
	l := pl.streams[s.stream].lane
	if l == nil {
		l = pl.place(s, pl.routeOf(s.stream.topic), s.born)
	} else {
		l.waiting = append(l.waiting, s)
	}
	pl.streams[s.stream] = streamTail{l, s}
}

// routeOf returns the cached route of a topic if it has writable queues.
func (pl *pipeline) routeOf(topic string) *client.Route {
	if route := pl.p.client.Cached(topic); route != nil && len(route.Publish) > 0 {
		return route
	}
	return nil
}

// place appends s to the lane of the queue that it gets under route, which may be nil.
func (pl *pipeline) place(s *asyncSend, route *client.Route, now time.Time) *lane {
	id := laneID{message.Queue{Topic: s.stream.topic}, s.stream.key != "", s.stream.priority}
	switch {
	case route == nil:
	case id.keyed:
		id.queue = withLowestPriority(route, route.Publish, queueOfKey(s.stream.key, route.Publish))
	default:
		id.queue = pl.assign(s, route, now)
	}
	l := pl.lanes[id]
	if l == nil {
		l = &lane{id: id, route: route}
		pl.lanes[id] = l
		pl.start(l)
	}
	l.waiting = append(l.waiting, s)
	return l
}

func (pl *pipeline) start(l *lane) {
	pl.p.sends.Enter()
	go pl.serve(l)
}

// serve sends a lane's next batch. It leaves the lane to a new goroutine before it runs
// the callbacks, which may block.
func (pl *pipeline) serve(l *lane) {
	defer pl.p.sends.Leave()
	pl.mu.Lock()
	b, finished := pl.take(l)
	if len(finished) > 0 || len(b.sends) == 0 {
		pl.unwatch(finished)
		pl.proceed(l)
		pl.mu.Unlock()
		pl.p.complete(finished)
		return
	}
	pl.mu.Unlock()

	growStack()
	b.send(pl.p)

	pl.mu.Lock()
	if last := b.outcomes[len(b.outcomes)-1]; last.res != nil {
		l.progress = time.Now()
		l.failure = nil
		l.diverted = last.res.Queue.BrokerName != l.id.queue.BrokerName
		pl.backlogOf(last.res.Queue.BrokerName).progress = l.progress
	} else {
		l.failure, l.diverted = last.err, true
		if sharedsend.Refused(last.err) {
			l.progress = time.Now()
		}
	}
	finished = b.finish()
	pl.unwatch(finished)
	for _, sends := range [...][]*asyncSend{b.sends, b.skipped} {
		for _, s := range sends {
			pl.pass(s)
		}
	}
	pl.proceed(l)
	pl.mu.Unlock()
	pl.p.complete(finished)
}

// proceed starts a lane's next goroutine, or removes the lane.
func (pl *pipeline) proceed(l *lane) {
	if len(l.waiting) > 0 {
		pl.start(l)
	} else if pl.lanes[l.id] == l { // a single message's own lane is not listed
		delete(pl.lanes, l.id)
	}
}

// take removes the next batch from a lane, or else the messages that it has failed unsent.
func (pl *pipeline) take(l *lane) (b *asyncBatch, failed []*asyncSend) {
	route, now := pl.routeOf(l.id.queue.Topic), time.Now()
	if route != l.route && route != nil {
		pl.reroute(l, route, now)
	}
	l.route, b = route, new(asyncBatch)
	n, limit := 0, pl.p.batchLimit(l.id.queue.BrokerName)
	for ; n < len(l.waiting); n++ {
		s := l.waiting[n]
		s.start = later(s.start, l.progress)
		unsent := pl.p.ctx.Err() != nil || s.ctx.Err() != nil || now.Sub(s.start) >= pl.p.cfg.SendTimeout
		if !s.finished && !unsent {
			if len(failed) > 0 || !l.accepts(b, s, limit) {
				break
			}
			b.add(s, len(l.waiting))
			continue
		}
		if len(b.sends) > 0 { // messages pass in order
			if s.ctx.Err() == nil {
				break
			}
			b.skipped = append(b.skipped, s) // abandon finishes it
			continue
		}
		if !s.finished {
			s.finished, s.err = true, pl.p.unsentError(s.ctx, l.failure)
			failed = append(failed, s)
		}
		pl.pass(s)
	}
	clear(l.waiting[:n])
	l.waiting = l.waiting[n:]
	switch {
	case route == nil:
	case l.id.keyed || !l.diverted:
		b.queue = l.id.queue
	case len(b.sends) > 0:
		b.queue = pl.p.nextQueue(l.id.queue.Topic, pl.candidates(route, b.sends[0].stream.priority, now), "")
	}
	b.seal(pl.p.cfg.SendTimeout)
	return b, failed
}

// accepts reports whether s may join b. Without a route a batch has one stream, and it
// has one message unless sends are failing: its lookup lets the rest spread over the queues.
func (l *lane) accepts(b *asyncBatch, s *asyncSend, limit int) bool {
	if len(b.sends) == 0 {
		return true
	}
	first := b.sends[0]
	if first.out != nil || s.out != nil || b.size+len(s.item) > limit {
		return false
	}
	return l.route != nil || l.failure != nil && s.stream == first.stream
}

// reroute moves waiting messages to the lanes that they have under a new route.
func (pl *pipeline) reroute(l *lane, route *client.Route, now time.Time) {
	if !l.id.keyed && slices.Contains(route.Publish, l.id.queue) {
		return
	}
	waiting := l.waiting
	l.waiting = nil
	for _, s := range waiting {
		s.start = later(s.start, l.progress)
		if to := pl.place(s, route, now); l.id.keyed {
			pl.streams[s.stream] = streamTail{to, s}
		}
	}
}

// pass notes that s can no longer be sent. It drops the body, which a blocked callback
// would otherwise keep.
func (pl *pipeline) pass(s *asyncSend) {
	s.unassign()
	s.out, s.batch = nil, nil
	if cap(s.item) > maxPooledItem {
		s.item = nil
	}
	if s.stream.key != "" && pl.streams[s.stream].last == s {
		delete(pl.streams, s.stream)
	}
	if s.passed != nil {
		close(s.passed)
	}
}

// awaitStream waits for the asynchronous sends of a sharding key that precede the call.
// It returns false if ctx ends first.
func (pl *pipeline) awaitStream(ctx context.Context, of stream) bool {
	pl.mu.Lock()
	last := pl.streams[of].last
	if last == nil {
		pl.mu.Unlock()
		return true
	}
	if last.passed == nil {
		last.passed = make(chan struct{})
	}
	passed := last.passed
	pl.mu.Unlock()
	select {
	case <-passed: // also after Close
		return true
	case <-ctx.Done():
		return false
	}
}

// unsentError explains why a waiting message is not sent. ahead is the failure of the
// request before it, if any.
func (p *Producer) unsentError(ctx context.Context, ahead error) error {
	switch {
	case p.ctx.Err() != nil:
		return fmt.Errorf("nothing was sent: %w", p.Life.ErrClosed())
	case ctx.Err() != nil:
		return withContext(ctx, errors.New("nothing was sent"))
	}
	text, kinds := fmt.Sprintf("nothing was sent within %v (ProducerConfig.SendTimeout)", p.cfg.SendTimeout), []error{protocol.ErrTimeout}
	if ahead != nil {
		text += "; the previous send: " + ahead.Error()
		for _, cause := range []error{protocol.ErrNoRoute, protocol.ErrUnreachable, protocol.ErrNotMaster, protocol.ErrNotEnoughReplicas} {
			if errors.Is(ahead, cause) {
				kinds = append(kinds, cause)
			}
		}
	}
	return protocol.Tagged(text, kinds...)
}

// withContext adds the error of ctx, if it has ended, to that of a send.
func withContext(ctx context.Context, err error) error {
	switch cause := ctx.Err(); {
	case cause == nil || errors.Is(err, cause):
		return err
	case errors.Is(cause, context.DeadlineExceeded):
		return protocol.Tagged(err.Error()+": "+cause.Error(), err, cause, protocol.ErrTimeout)
	default:
		return fmt.Errorf("%w: %w", err, cause)
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// growStack gives a new goroutine the stack that a request needs. Growing it in steps, deep in
// the call, would copy every frame each time.
//
//go:noinline
func growStack() {
	var frame [12 << 10]byte
	runtime.KeepAlive(&frame)
}
