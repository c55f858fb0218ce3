package lesson

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
)

const (
	topic = "orders"
	group = "billing"
	// numberProperty holds a message's number in the ledger. Messages without it are not counted.
	numberProperty = "lessonNumber"

	sendInterval = 25 * time.Millisecond
	handlingTime = 10 * time.Millisecond
	pollInterval = 50 * time.Millisecond
	window       = 4 * time.Second // of a measurement; the picture's rates take 3 s to follow
)

func (r *Run) startProducer(ctx context.Context, name string) (*pocketmq.Producer, error) {
	// Without batching, each send has its own latency.
	return r.Cluster.StartProducer(ctx, pocketmq.ProducerConfig{Group: "shop", InstanceName: name, DisableBatching: true})
}

// send begins to send one message, and returns its number.
func (r *Run) send(ctx context.Context, p *pocketmq.Producer) int {
	n, began := r.ledger.add(), time.Now()
	m := &pocketmq.Message{Topic: topic, Body: fmt.Appendf(nil, `{"order":%d}`, n), Properties: map[string]string{numberProperty: strconv.Itoa(n)}}
	r.tasks.Go(func(context.Context) { // like a server with many callers; SendTimeout limits their number
		res, err := p.Send(ctx, m)
		r.ledger.update(n, func(e *entry) {
			e.took, e.failed = time.Since(began), err != nil
			if err == nil {
				e.broker = res.Queue.BrokerName
			}
		})
	})
	return n
}

// handle counts a delivery when it has finished.
func (r *Run) handle(ctx context.Context, msgs []*pocketmq.MessageExt) error {
	if err := node.Sleep(ctx, handlingTime); err != nil {
		return err
	}
	if n, err := strconv.Atoi(msgs[0].Properties[numberProperty]); err == nil {
		r.ledger.update(n, func(e *entry) { e.deliveries++ })
	}
	return nil
}

// handlerOf returns handle for one consumer. It also records who has handled a message.
func (r *Run) handlerOf(name string) func(context.Context, []*pocketmq.MessageExt) error {
	return func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		err := r.handle(ctx, msgs)
		n, unnumbered := strconv.Atoi(msgs[0].Properties[numberProperty])
		if err != nil || unnumbered != nil {
			return err
		}
		r.ledger.update(n, func(e *entry) {
			e.queue = msgs[0].Queue
			if !slices.Contains(e.handledBy, name) {
				e.handledBy = append(e.handledBy, name)
			}
		})
		return nil
	}
}

// join starts a member of the consumer group. A nil cfg.Handler is r.handlerOf(name).
func (r *Run) join(ctx context.Context, name string, cfg pocketmq.ConsumerConfig) error {
	cfg.Group = group
	cfg.InstanceName = name
	cfg.From = pocketmq.FromFirstOffset
	cfg.Subscriptions = map[string]pocketmq.Filter{topic: {}}
	if cfg.Handler == nil {
		cfg.Handler = r.handlerOf(name)
	}
	c, err := r.Cluster.StartConsumer(ctx, cfg)
	if err != nil {
		return err
	}
	r.consumers[name] = c
	r.mu.Lock()
	defer r.mu.Unlock()
	r.started[c.ClientID()] = c
	return nil
}

// leave shuts members down gracefully.
func (r *Run) leave(ctx context.Context, names ...string) error {
	for _, name := range names {
		if c := r.consumers[name]; c != nil {
			delete(r.consumers, name)
			if err := c.Shutdown(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// held returns a member's queues, without those for retries.
func (r *Run) held(name string) (queues []pocketmq.MessageQueue) {
	for _, q := range r.consumers[name].Assignment() {
		if q.Topic == topic {
			queues = append(queues, q)
		}
	}
	return queues
}

func (r *Run) total() tally { return r.ledger.tally(r.ledger.since(0)) }

// results waits until each send of s has its result.
func (r *Run) results(ctx context.Context, s span) (t tally, err error) {
	err = until(ctx, "every send has a result", func() bool {
		t = r.ledger.tally(s)
		return t.open == 0
	})
	return t, err
}

// measure returns the results of the sends of the next window.
func (r *Run) measure(ctx context.Context) (tally, error) {
	from := r.ledger.next()
	if err := node.Sleep(ctx, window); err != nil {
		return tally{}, err
	}
	return r.results(ctx, r.ledger.since(from))
}

// catchUp waits until all that has been sent so far is delivered.
func (r *Run) catchUp(ctx context.Context) error {
	s := r.ledger.since(0)
	return until(ctx, "the consumers have caught up", func() bool { return r.ledger.tally(s).Waiting == 0 })
}

// drain pauses the producer, and waits until the group has consumed all that the brokers have.
// An acknowledged message that is still undelivered then is lost.
func (r *Run) drain(ctx context.Context) error {
	r.silent.Store(true)
	s := r.ledger.since(0)
	if _, err := r.results(ctx, s); err != nil {
		return err
	}
	if err := r.Cluster.WaitConsumed(ctx, group); err != nil {
		return err
	}
	r.ledger.each(s, func(e *entry) { e.lost = e.broker != "" && e.deliveries == 0 })
	return nil
}

// until polls a condition.
func until(ctx context.Context, what string, holds func() bool) error {
	for !holds() {
		if node.Sleep(ctx, pollInterval) != nil {
			return fmt.Errorf("gave up waiting until %s", what)
		}
	}
	return nil
}
