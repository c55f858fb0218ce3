package lesson

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const ordersPerStep = 100

func duplicates() Lesson {
	return Lesson{
		ID: "duplicates", Title: say("A message arrives twice"), Chart: "sent",
		About: say("RocketMQ delivers a message at least once, so a handler must be idempotent. " +
			"Compare three handlers that charge for orders while chaos causes duplicates."),
		Conclusion: say("Deduplicate by a business key, and store it in the same database transaction as the charge. " +
			"To test your own handlers, use mqtest.Chaos or pocketmq serve -chaos random."),
		columns: []i18n.Text{say("Orders"), say("Deliveries"), say("Charges")},
		cluster: pocketmq.ClusterConfig{Groups: brokerGroups("broker-a"), Topics: map[string]int{topic: 4}},
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			r.silent.Store(true) // each step sends its own orders
			return []step{
				{say("No deduplication"), say("anna charges for every delivery. Chaos will copy some messages, " +
					"and lose some responses so that the producer repeats the send. " +
					"Watch the duplicated count and the events."), say("Charge every delivery"), r.charge(nil)},
				{say("By offset"), say("anna will skip a queue offset that she has seen. That catches a redelivery after a rebalance. " +
					"But a repeated send is stored at another offset, so watch the charges."), say("Deduplicate by offset"),
					r.charge(func(m *pocketmq.MessageExt) string { return fmt.Sprint(m.Queue, " ", m.QueueOffset) })},
				{say("By business key"), say("anna will skip an order number that she has seen. Every copy has the same number. " +
					"The duplicates still arrive, but watch the charges."), say("Deduplicate by order number"),
					r.charge(func(m *pocketmq.MessageExt) string { return m.Properties[numberProperty] })},
			}, r.join(ctx, "anna", pocketmq.ConsumerConfig{})
		},
	}
}

// charge returns a step whose handler charges once per key, or for every delivery if key is nil.
func (r *Run) charge(key func(*pocketmq.MessageExt) string) func(context.Context) (outcome, error) {
	var seen sync.Map
	var charges atomic.Int32
	handler := func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		skip := msgs[0].Properties[numberProperty] == "" // the learner has sent it
		if !skip && key != nil {
			_, skip = seen.LoadOrStore(key(msgs[0]), true)
		}
		if !skip {
			charges.Add(1)
		}
		return r.handle(ctx, msgs)
	}
	return func(ctx context.Context) (outcome, error) {
		from, err := r.ledger.next(), r.leave(ctx, "anna")
		if err == nil {
			err = r.join(ctx, "anna", pocketmq.ConsumerConfig{Handler: handler})
		}
		if err == nil {
			err = r.Cluster.SetChaos(ctx, "7:duplicate,lost-response") // every step gets the same faults
		}
		for i := 0; i < ordersPerStep && err == nil; i++ {
			r.send(ctx, r.producer)
			err = node.Sleep(ctx, window/ordersPerStep)
		}
		if err == nil {
			err = r.drain(ctx)
		}
		t, n := r.ledger.tally(r.ledger.since(from)), int(charges.Load())
		return report("anna got %s and %s. She made %s, so customers paid %s.", some(t.Delivered, "%d orders"), some(t.Duplicated, "%d duplicates"),
			some(n, "%d charges"), some(n-t.Delivered, "%d extra charges")).with(t.Delivered, t.Delivered+t.Duplicated, n), err
	}
}
