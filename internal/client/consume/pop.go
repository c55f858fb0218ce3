package consume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// popTimeout limits a pop, an acknowledgement or a change of the invisible time.
	popTimeout = 5 * time.Second
	// popBackoff is the first pause after pops that made no progress.
	popBackoff = 10 * time.Millisecond
	// switchDelay is how long a member waits after a change between pulls and POP, so that the group
	// can report what it has finished.
	switchDelay = 200 * time.Millisecond
	// maxIdle limits the goroutines that wait for the pop of a later Receive.
	maxIdle = 8
)

// popper receives and settles popped messages. Its state is in each queue's popState.
//
// Invariant: the loop of a popped queue only waits for the broker's notification and then lists the
// queue as ready. A free worker, or a caller of Receive, sends the pop.
type popper struct {
	shared
	decoder         *decoder
	outcomes        *outcomeWaiter
	redelivery      *redelivery
	asHandlerLocked func(h *heldQueue, locked func()) // see workerPool.spawnForLocked
	calls           chan func()                       // unbuffered; to the idle goroutines of run
	idle            atomic.Int32                      // their number

	// Guarded by queueTable.mu.
	leases     map[*popLease]bool // those that are being renewed
	inner      innerBatches
	prefetch   prefetch
	isPocketMQ map[string]bool // by broker group: its last messages came with a retry limit
}

// popState is the state of a popped queue. Guarded by queueTable.mu.
type popState struct {
	available bool  // a pop may receive messages; otherwise the loop waits for that
	busy      bool  // a worker's pop is in flight
	throttled bool  // too many outcomes wait; see outcomeWaiter.remain
	fruitless int   // consecutive pops that received nothing and left remaining unchanged
	remaining int64 // of the last pop
	failing   bool  // only the first failure of a series is a warning

	maxPrefetch int // as the broker has reported with the last pop

	acks sharedAcks

	notBefore time.Time // of the first pop; constant

	retryLimit   int // the group's setting at a broker that reports none with a pop
	retryLimitAt time.Time
}

// Popped is a popped message. It keeps what settling it needs, since a handler may modify Msg.
type Popped struct {
	Msg     *message.Ext
	Receipt protocol.Receipt
	topic   string // of the receipt
	record  []byte // read-only
	retries int
	limit   *int32 // of the retries, if the broker has reported it
}

// popQueues returns the assignment of a member that pops everything: one entry per broker group.
func popQueues(route *client.Route) []message.Queue {
	queues := slices.Clone(route.Subscribe)
	for i := range queues {
		queues[i].QueueID = protocol.AllQueues
	}
	return slices.Compact(queues)
}

// notification waits up to poll until q has messages for the group.
func (pp *popper) notification(ctx context.Context, q message.Queue, poll time.Duration) (has bool, err error) {
	err = pp.callPopping(ctx, q, poll+popTimeout, func(ctx context.Context, conn protocol.Conn, liteClient string) error {
		resp, err := protocol.Call(ctx, conn, &protocol.NotificationRequest{
			Group: pp.cfg.Group, Topic: q.Topic, QueueID: q.QueueID, Poll: poll, Order: pp.cfg.popsInOrder(q.Topic), LiteClient: liteClient,
		})
		has = err == nil && resp.HasMessages
		return err
	})
	return has, err
}

// loop marks h available whenever its broker has messages, until ctx ends.
func (pp *popper) loop(ctx context.Context, h *heldQueue) {
	if wait := time.Until(h.pop.notBefore); wait > 0 {
		_ = node.Sleep(ctx, wait)
	}
	for ctx.Err() == nil {
		pp.table.mu.Lock()
		available, fruitless := h.pop.available, h.pop.fruitless
		pp.table.mu.Unlock()
		if available {
			select {
			case <-h.room:
			case <-ctx.Done():
			}
			continue
		}
		if fruitless > 1 { // the broker may announce messages that it does not deliver
			_ = node.Sleep(ctx, min(popBackoff<<min(fruitless-2, 10), pp.cfg.PullErrorDelay))
		}
		pp.awaitMessages(ctx, h)
	}
}

// awaitMessages sends one long poll, and pauses if it fails. A new master ends both.
func (pp *popper) awaitMessages(ctx context.Context, h *heldQueue) {
	turn, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()
	addr, _ := pp.cfg.client.MasterAddr(h.queue.BrokerName)
	pp.table.mu.Lock()
	// These are for followMasters.
	h.lastPull = began
	h.pulling = true
	h.forMaster = cmp.Or(addr, "no master")
	h.cancelPull = cancel
	pp.table.mu.Unlock()
	has, err := pp.notification(turn, h.queue, pp.cfg.PullSuspend)
	if has || permanent(err) { // the pop then reports the refusal to its caller
		pp.table.mu.Lock()
		h.pop.available = true
		pp.table.offerLocked(h)
		pp.table.mu.Unlock()
	}
	switch {
	case turn.Err() != nil:
	case err != nil:
		pp.failed(ctx, h, err)
		if !pp.brokers.masterChanged(h.queue.BrokerName, addr) {
			_ = node.Sleep(turn, pp.cfg.PullErrorDelay)
		}
	case !has && time.Since(began) < pp.cfg.PullSuspend/2: // the broker did not wait, so an immediate retry would spin
		_ = node.Sleep(turn, min(pp.cfg.RebalanceRetry, pp.cfg.PullErrorDelay))
	}
	pp.table.mu.Lock()
	h.pulling = false
	pp.table.mu.Unlock()
}

// failed logs a failed request for h, and refreshes the route if that may help.
func (pp *popper) failed(ctx context.Context, h *heldQueue, err error) {
	pp.table.mu.Lock()
	first := !h.pop.failing
	h.pop.failing = true
	pp.table.mu.Unlock()
	log := pp.log.Debug
	if first {
		log = pp.log.Warn
	}
	log("pop failed, trying again", "queue", h.queue, "error", err)
	if client.Classify(err).MasterMayHaveChanged() || errors.Is(err, protocol.ErrNoRoute) {
		pp.brokers.refresh(ctx, h.queue.Topic)
	}
}

// poppableLocked reports whether h, which came off the ready list, may be popped now.
func (h *heldQueue) poppableLocked() bool {
	return h.pop.available && !h.pop.busy && !h.pop.throttled && !h.blocked && !h.pq.gone
}

// pop receives up to most units of h without waiting for any, or with prefetched up to ahead more; see popUnits.
// Messages that the exact tag filter rejects are acknowledged, and undecodable ones become dead letters.
func (pp *popper) pop(ctx context.Context, h *heldQueue, most, ahead int, invisible time.Duration) (_ []Popped, prefetched bool, _ error) {
	most = min(most, protocol.MaxPopMessages)
	isLite, ordered := pp.cfg.popMode(h.queue.Topic) == popLite, pp.cfg.popsInOrder(h.queue.Topic)
	messages, liteTopics := most, 0
	if isLite {
		messages, liteTopics = min(pp.cfg.BatchSize, pp.cfg.PullBatchSize, protocol.MaxPopMessages), most
	}
	pp.table.mu.Lock()
	f := h.filter
	pp.table.mu.Unlock()
	if pp.cfg.InvisibleIsSet {
		ctx = lastrun.WithLasting(ctx)
	}
	var resp *protocol.PopMessageResponse
	began := time.Now()
	err := pp.callPopping(ctx, h.queue, popTimeout, func(ctx context.Context, conn protocol.Conn, liteClient string) (err error) {
		resp, err = protocol.Call(ctx, conn, &protocol.PopMessageRequest{
			Group: pp.cfg.Group, Topic: h.queue.Topic, QueueID: h.queue.QueueID, MaxMessages: messages, MaxLiteTopics: liteTopics, Prefetch: ahead,
			Invisible: invisible, Expression: f.expression(), ExpressionType: f.expressionType(), Order: ordered,
			MaxReconsumeTimes: new(int32(pp.cfg.retryLimit())), OmitOrigin: true, LiteClient: liteClient,
		})
		return err
	})
	pp.ended(h, resp, err)
	if err != nil {
		if ctx.Err() == nil {
			pp.failed(ctx, h, err)
		}
		return nil, false, err
	}

	pp.cfg.codec.SetCluster(h.queue.BrokerName, resp.Cluster)
	sorted := pp.sortPopped(ctx, h, resp, f)
	msgs := pp.adopt(h, sorted.msgs)
	if len(sorted.later) > 0 {
		pp.handBack(ctx, h, sorted.later)
	}
	for _, p := range sorted.foreign {
		pp.storeOutcome(ctx, h, pp.passOnOutcome(h, p))
	}
	if _, err := pp.acknowledge(ctx, sorted.finished, ackAtOnce); err != nil {
		pp.failures.Warn("skipped messages were not acknowledged and are popped again", "queue", h.queue, "error", err)
	}
	pp.stats.countPull(h.queue.Topic, len(msgs), time.Since(began))
	pp.table.mu.Lock()
	pp.stats.counters.Received += int64(len(msgs))
	pp.table.mu.Unlock()
	return msgs, sorted.units > most, nil
}

// sortedPop has the messages of a pop, by what happens to them next.
type sortedPop struct {
	msgs     []Popped       // for the handler
	finished []protocol.Ack // filtered out or set aside
	foreign  []Popped       // see subscriptions.foreign
	later    []Popped       // of an ordered queue: an undecodable message that is not first, and all after it
	units    int            // records, or lite topics
}

// sortPopped decodes a response, and sets undecodable messages aside.
func (pp *popper) sortPopped(ctx context.Context, h *heldQueue, resp *protocol.PopMessageResponse, f Filter) sortedPop {
	isLite, ordered := pp.cfg.popMode(h.queue.Topic) == popLite, pp.cfg.popsInOrder(h.queue.Topic)
	sorted := sortedPop{msgs: make([]Popped, 0, len(resp.Records))}
	from := h.queue
	decoded := make([]*message.Ext, len(resp.Records)) // nil from the first error on, which decodePopped meets again
	if !isLite {                                       // their records are of different queues
		_, _ = pp.cfg.codec.AppendExts(decoded[:0], resp.Records, from.BrokerName, from.Topic)
	}
	for i, record := range resp.Records {
		previous := from
		from = pp.poppedQueue(h.queue, record)
		if !isLite || from != previous {
			sorted.units++
		}
		p, undecodable, err := pp.decoder.decodePopped(from, resp, record, decoded[i])
		items := []Popped{p}
		if err == nil && undecodable == nil && client.IsInnerBatch(record) {
			if split, cause := pp.split(h, p); cause != nil {
				undecodable = cause
			} else {
				items = split
			}
		}
		switch {
		case err != nil: // without a receipt it returns after its invisible time
			pp.log.Error("a popped message cannot be read", "queue", h.queue, "error", err, risk.Lost())
		case pp.subs.foreign(h.queue, p.Msg.Topic):
			sorted.foreign = append(sorted.foreign, items...)
		case slices.ContainsFunc(sorted.later, p.sameQueue), undecodable != nil && ordered && slices.ContainsFunc(sorted.msgs, p.sameQueue):
			sorted.later = append(sorted.later, items...)
		case undecodable != nil:
			if pp.redelivery.setAside(ctx, p.queue(), p.taken(), undecodable) == nil {
				sorted.finished = append(sorted.finished, pp.ackOf(p))
			}
		default:
			for _, item := range items {
				if f.Tags.All() || passes(f.Tags, h.queue.Topic, item.record) {
					sorted.msgs = append(sorted.msgs, item)
				} else {
					sorted.finished = append(sorted.finished, pp.ackOf(item))
				}
			}
		}
	}
	return sorted
}

// ended records the result of a pop, and wakes the loop of h unless the broker has more messages.
func (pp *popper) ended(h *heldQueue, resp *protocol.PopMessageResponse, err error) {
	pp.table.mu.Lock()
	p := h.pop
	p.busy, p.available, p.throttled = false, false, h.outcomes.fills(pp.cfg)
	p.fruitless++
	if err == nil {
		if len(resp.Records) > 0 {
			p.maxPrefetch = resp.MaxPrefetch
			pp.isPocketMQ[h.queue.BrokerName] = resp.MaxReconsumeTimes != nil
		}
		if len(resp.Records) > 0 || resp.Remaining != p.remaining {
			p.fruitless = 0
		}
		mayHaveMore := resp.Remaining > 0 || pp.cfg.popMode(h.queue.Topic) == popLite
		p.failing = false
		p.remaining = resp.Remaining
		p.available = len(resp.Records) > 0 && mayHaveMore
	}
	pp.table.offerLocked(h)
	available := p.available
	pp.table.mu.Unlock()
	if !available {
		node.Signal(h.room)
	}
}

// decodePopped decodes a record of resp, unless m is its message already. If only its body does
// not decode, the result has a receipt and undecodable is the reason.
func (d *decoder) decodePopped(q message.Queue, resp *protocol.PopMessageResponse, record []byte, m *message.Ext) (p Popped, undecodable, err error) {
	if m == nil {
		m, undecodable = d.cfg.codec.DecodeExt(record, q.BrokerName, q.Topic)
	}
	if undecodable != nil {
		if m, err = d.decodeWithoutBody(q, record); err != nil {
			return p, nil, undecodable
		}
	}
	parent := m.Topic
	receipt, err := resp.Resolve(q.Topic, m)
	if message.IsLightQueue(q.Topic) || q.Topic == d.cfg.retryTopic {
		m.Topic = parent // as with a pull
	}
	if q.Topic == d.cfg.retryTopic {
		receipt.Source, receipt.ReviveQueueID = protocol.FromTopic, receipt.ReviveQueueID|retryMark
	}
	return Popped{Msg: m, Receipt: receipt, topic: q.Topic, record: record, retries: m.ReconsumeTimes, limit: resp.MaxReconsumeTimes}, undecodable, err
}

func (d *decoder) decodeWithoutBody(q message.Queue, record []byte) (*message.Ext, error) {
	v, err := message.ParseView(record)
	if err != nil {
		return nil, err
	}
	header, err := message.AppendRecord(nil, &message.Record{
		Topic: string(v.Topic()), QueueID: v.QueueID(), QueueOffset: v.QueueOffset(), Position: v.Position(),
		BornHost: v.BornHost(), StoreHost: v.StoreHost(), ReconsumeTimes: v.ReconsumeTimes(), Properties: string(v.Properties()),
	})
	if err != nil {
		return nil, err
	}
	return d.cfg.codec.DecodeExt(header, q.BrokerName, q.Topic)
}

func (p *Popped) queue() message.Queue {
	return message.Queue{Topic: p.topic, BrokerName: p.Receipt.BrokerName, QueueID: p.Receipt.QueueID}
}

func (p *Popped) sameQueue(other Popped) bool {
	return p.topic == other.topic && p.Receipt.QueueID == other.Receipt.QueueID && p.Receipt.Source == other.Receipt.Source
}

func (p *Popped) taken() taken { return taken{offset: p.Receipt.Offset, data: p.record} }

func (pp *popper) ackOf(p Popped) protocol.Ack {
	return protocol.Ack{Group: pp.cfg.Group, Topic: p.topic, Receipt: p.Receipt}
}

// Receive waits for messages and returns up to most of one broker and topic. They are
// hidden from the group for invisible. Failing brokers are waited for, but a refusal that
// repeating cannot change is returned.
func (c *Consumer) Receive(ctx context.Context, most int, invisible time.Duration) ([]Popped, error) {
	r, err := c.running()
	if err != nil {
		return nil, err
	}
	for {
		if msgs := r.popper.takeSpare(min(most, protocol.MaxPopMessages)); len(msgs) > 0 {
			return msgs, nil
		}
		h, _, err := r.poller.claim(ctx, most)
		if err != nil {
			return nil, err
		}
		msgs, err := r.popper.popFor(ctx, h, most, invisible)
		switch {
		case permanent(err) && !r.subs.hidden()[h.queue.Topic]:
			return nil, r.tasks.opError("receive", err)
		case len(msgs) > 0:
			return msgs, nil
		}
	}
}

// popFor is pop for a caller that claim has counted as a goroutine of the run. The pop outlasts
// ctx, because a cancelled one might hide messages that no consumer has. They are handed back.
func (pp *popper) popFor(ctx context.Context, h *heldQueue, most int, invisible time.Duration) ([]Popped, error) {
	defer pp.tasks.done()
	var msgs []Popped
	result := make(chan error)
	pp.run(func() {
		popCtx := pp.tasks.settleCtx
		if lastrun.Lasting(ctx) {
			popCtx = lastrun.WithLasting(popCtx)
		}
		var err error
		msgs, _, err = pp.pop(popCtx, h, most, 0, invisible)
		select {
		case result <- err:
			return
		case <-ctx.Done():
		case <-pp.tasks.ctx.Done():
		}
		pp.handBack(pp.tasks.settleCtx, h, msgs)
	})
	select {
	case err := <-result:
		return pp.keepSpare(msgs, min(most, protocol.MaxPopMessages), invisible), err
	case <-ctx.Done():
	case <-pp.tasks.ctx.Done():
	}
	return nil, nil // the next claim reports it
}

// run calls f on another goroutine. That is an idle one if possible, because growing a new stack
// costs a tenth of a pop.
func (pp *popper) run(f func()) {
	select {
	case pp.calls <- f:
		return
	default:
	}
	pp.tasks.spawn(func() {
		f()
		for ; pp.idle.Add(1) <= maxIdle; f() {
			select {
			case f = <-pp.calls:
				pp.idle.Add(-1)
			case <-pp.tasks.ctx.Done():
				return
			}
		}
		pp.idle.Add(-1)
	})
}
