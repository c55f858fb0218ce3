package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// ask is a caller that waits until a round has settled a topic.
type ask struct {
	topic string
	done  chan struct{} // closed when settled

	// Guarded by queueTable.mu, for reading free once done is closed.
	settled bool
	err     error // of the last round that tried
}

// CheckLightParent refuses a light queue that could never be found.
func CheckLightParent(topic, parent string) error {
	if message.IsLightQueue(topic) && parent == "" {
		return protocol.Tagged(fmt.Sprintf("%s is a light queue and has no route: set LightParent to the topic that its messages are sent to", topic), protocol.ErrInvalidConfig)
	}
	return nil
}

// Subscribe adds a topic or changes its filter. Before Start it only records the change.
// Afterwards it returns like Start: the brokers know the subscription, queues are taken and start
// offsets are resolved by From. It is refused after Assign. A strategy must not call it.
//
// With a new filter, cached messages that no handler has had are pulled again. Messages that the
// old filter skipped stay skipped.
//
// It retries until ctx ends. The error then names the last failure, and the subscription
// continues in the background until Unsubscribe.
func (c *Consumer) Subscribe(ctx context.Context, topic string, f Filter) error {
	op := fmt.Sprintf("subscription to topic %q", topic)
	if err := cmp.Or(CheckLightParent(topic, c.clientCfg.LightParent), c.checkChange(ctx, op)); err != nil {
		return err
	}
	if err := c.checkFilter(ctx, topic, f); err != nil {
		return err
	}
	if !c.subs.set(topic, f, time.Now()) {
		return protocol.Tagged(fmt.Sprintf("%s: %s: the consumer has assigned queues and cannot also subscribe; use another PullConsumer", c.Life.Name, op), protocol.ErrInvalidConfig)
	}
	err := c.awaitTopics(ctx, op, topic)
	if errors.Is(err, protocol.ErrAccessDenied) {
		_ = c.Unsubscribe(ctx, topic) // or brokers would deny every heartbeat; the denial matters more
	}
	return err
}

// Unsubscribe removes a topic and starts no more handlers for it. It returns once its running
// handlers have returned, the offsets are committed and the brokers are notified. Before Start it
// only records the change. It ignores a topic that the user has not subscribed to.
//
// If ctx ends while handlers run, the queues are released anyway, the handlers' results are
// ignored, and the error matches protocol.ErrHandlersRunning. An error that names queues means
// that their last offsets may not be stored. A strategy must not call it. A handler of the topic
// waits for itself until ctx ends.
func (c *Consumer) Unsubscribe(ctx context.Context, topic string) error {
	op := fmt.Sprintf("unsubscription from topic %q", topic)
	if err := c.checkChange(ctx, op); err != nil {
		return err
	}
	if sub, _ := c.subs.get(topic); sub.internal {
		return nil
	}
	// Retire first, or a rebalance could release the queues without waiting for their handlers.
	early := c.run.Load()
	if early != nil {
		early.flow.retire(topic, 1)
	}
	c.subs.remove(topic, time.Now())
	r, err := c.awaitStart(ctx)
	if r != nil {
		r.flow.retire(topic, 1)
	}
	if early != nil {
		early.flow.retire(topic, -1)
	}
	if r == nil {
		return err
	}
	left := r.workers.awaitHandlers(ctx, topic)
	r.flow.retire(topic, -1)
	if left > 0 {
		r.trigger(subscribed)
		return c.cfg.opError(op, fmt.Errorf("%d handlers still run, their messages will be redelivered: %w: %w", left, protocol.ErrHandlersRunning, ctx.Err()))
	}
	if err := r.await(ctx, "its last offsets may not be stored", topic); err != nil {
		return c.cfg.opError(op, err)
	}
	return nil
}

// Assign replaces the queues of a polled consumer, which then consumes them regardless of the
// group's members. It is refused if there are subscriptions. Queues that stay keep their
// position, and the others are committed as far as Poll has finished them. A queue that is in no
// route is consumed once it is, and is then kept. Before Start, Assign only records the change.
//
// It returns when the start offsets of new queues are resolved. It retries until ctx ends, and
// then continues in the background. Java: assign.
func (c *Consumer) Assign(ctx context.Context, queues []message.Queue) error {
	const op = "queue assignment"
	if err := c.checkChange(ctx, op); err != nil {
		return err
	}
	topics, ok := c.subs.assign(queues, time.Now())
	if !ok {
		return protocol.Tagged(fmt.Sprintf("%s: %s: the consumer has Subscriptions and cannot also be assigned queues; use another PullConsumer", c.Life.Name, op), protocol.ErrInvalidConfig)
	}
	return c.awaitTopics(ctx, op, topics...)
}

// Assignment returns the assigned queues, or else the held ones, sorted. The caller owns the result.
func (c *Consumer) Assignment() []message.Queue {
	if c.Life.State() >= node.Closing {
		return nil
	}
	if queues := c.subs.assignedQueues(); queues != nil {
		return queues
	}
	if r, err := c.running(); err == nil {
		return r.table.assignment("")
	}
	return nil
}

// checkChange refuses a change of the subscriptions after Close, or if it would have to wait and
// ctx has ended.
func (c *Consumer) checkChange(ctx context.Context, op string) error {
	switch {
	case c.Life.State() >= node.Closing:
		return c.Life.ErrClosed()
	case ctx.Err() != nil && c.run.Load() != nil:
		return c.cfg.opError(op, ctx.Err())
	}
	return nil
}

// awaitTopics waits until a started consumer has rebalanced topics.
func (c *Consumer) awaitTopics(ctx context.Context, op string, topics ...string) error {
	r, err := c.awaitStart(ctx)
	if r == nil {
		return err
	}
	if err := r.await(ctx, "the rebalance continues in the background", topics...); err != nil {
		return c.cfg.opError(op, err)
	}
	return nil
}

// await triggers a round and waits until topics are settled. If ctx ends first, the error begins
// with consequence and names the last failure.
func (r *run) await(ctx context.Context, consequence string, topics ...string) error {
	asks := make([]*ask, len(topics))
	for i, topic := range topics {
		asks[i] = &ask{topic: topic, done: make(chan struct{})}
	}
	r.table.mu.Lock()
	r.asks = append(r.asks, asks...)
	r.table.mu.Unlock()
	defer func() {
		r.table.mu.Lock()
		defer r.table.mu.Unlock()
		r.asks = slices.DeleteFunc(r.asks, func(a *ask) bool { return slices.Contains(asks, a) })
	}()
	if len(asks) > 0 {
		r.trigger(subscribed)
	}
	var failed error
	for _, a := range asks {
		select {
		case <-a.done:
			failed = joinErrors(failed, a.err)
		case <-ctx.Done():
			r.table.mu.Lock()
			last := a.err
			r.table.mu.Unlock()
			return fmt.Errorf("%s: %w", consequence, joinErrors(ctx.Err(), last))
		case <-r.tasks.ctx.Done():
			return protocol.ErrClosed
		}
	}
	return failed
}

// openAsks returns who waits: what they ask for is known to a round that begins
// afterwards.
func (r *run) openAsks() []*ask {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.asks), func(a *ask) bool { return a.settled })
}

func topicsOf(asks []*ask) map[string]bool {
	topics := make(map[string]bool, len(asks))
	for _, a := range asks {
		topics[a.topic] = true
	}
	return topics
}

// settle tells those who asked before a round how it ended. Who can be helped by
// another round waits on.
func (r *run) settle(asks []*ask, out outcome) {
	var done []*ask
	r.table.mu.Lock()
	for _, a := range asks {
		if a.err = out.topics[a.topic]; a.err != nil && !final(a.err) {
			continue
		}
		if lost := out.lost[a.topic]; lost != nil {
			a.err = lost
		}
		a.settled = true
		done = append(done, a)
	}
	r.table.mu.Unlock()
	for _, a := range done {
		close(a.done)
	}
}

// watch has the client keep the routes of the subscribed topics fresh, and of no
// others.
func (r *run) watch() {
	topics := r.subs.topics()
	var more, less []string
	r.table.mu.Lock()
	if r.watched != nil { // otherwise the run has left
		for _, topic := range topics {
			if !r.watched[topic] {
				r.watched[topic] = true
				more = append(more, topic)
			}
		}
		for topic := range r.watched {
			if _, subscribed := slices.BinarySearch(topics, topic); !subscribed && r.table.retiring[topic] == 0 {
				delete(r.watched, topic)
				less = append(less, topic)
			}
		}
	}
	r.table.mu.Unlock()
	for _, topic := range more {
		r.cfg.client.Watch(topic)
	}
	for _, topic := range less {
		r.cfg.client.Unwatch(topic)
	}
}

// dropUnsubscribed lets go of the queues of topics that are not subscribed any
// more. It returns the offsets that were not stored, by topic. Java:
// RebalanceImpl.truncateMessageQueueNotMyTopic.
func (r *run) dropUnsubscribed() (lost map[string]error) {
	topics := r.subs.topics()
	subscribed := func(topic string) bool {
		_, found := slices.BinarySearch(topics, topic)
		return found
	}
	var queues []message.Queue
	r.table.mu.Lock()
	for q := range r.table.held {
		if !subscribed(q.Topic) && r.table.retiring[q.Topic] == 0 {
			queues = append(queues, q)
		}
	}
	maps.DeleteFunc(r.allocator.idle, func(topic string, _ bool) bool { return !subscribed(topic) })
	r.table.mu.Unlock()
	maps.DeleteFunc(r.starts.plans, func(topic string, _ topicStart) bool { return !subscribed(topic) })
	maps.DeleteFunc(r.allocator.checked, func(topic string, _ checkedShares) bool { return !subscribed(topic) })
	maps.DeleteFunc(r.unknown, func(topic string, _ bool) bool { return !subscribed(topic) })
	if len(queues) == 0 {
		return nil
	}
	failed := r.drop(queues, false)
	r.commits.warn(failed)
	lost = make(map[string]error)
	for _, u := range failed {
		for _, h := range u.queues {
			topic := h.queue.Topic
			lost[topic] = joinErrors(lost[topic], fmt.Errorf("the last offset of %v may not be stored, so messages finished since the previous commit may be redelivered: %w", h.queue, u.err))
		}
	}
	return lost
}

// refilter has the queues of a topic whose filter has changed go on by the new
// one: messages that nobody has taken are fetched again. A broker that misses
// the change refuses pulls of the new version until it gets a heartbeat.
func (r *run) refilter(ctx context.Context, rd *round, sub subscription) error {
	var stale []*heldQueue
	r.table.mu.Lock()
	for _, h := range r.table.byTopic[sub.topic] {
		if !h.filter.equal(sub.filter) {
			stale = append(stale, h)
		}
	}
	r.table.mu.Unlock()
	slices.SortFunc(stale, func(a, b *heldQueue) int { return a.queue.Compare(b.queue) })
	var errs []error
	for _, h := range stale {
		broker := h.queue.BrokerName
		err := rd.down[broker]
		if err == nil {
			err = r.greet(ctx, broker)
		}
		if err != nil {
			rd.fail(broker, err)
			errs = append(errs, fmt.Errorf("the broker of %v does not know the new filter yet: %w", h.queue, err))
		}
		if h.stop != nil {
			h.stop()
			<-h.stopped
		}
		r.table.mu.Lock()
		r.table.cached -= h.pq.rewind()
		h.filter, h.version = sub.filter, sub.version
		pulling := h.stop != nil && !h.pq.gone && !r.tasks.halted
		wake := r.flow.totalRoomLocked(nil)
		r.table.mu.Unlock()
		signalRoom(wake)
		if pulling {
			r.puller.start(h)
		}
	}
	return joinErrors(errs...)
}
