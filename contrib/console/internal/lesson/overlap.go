package lesson

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

func twoOwners() Lesson {
	return Lesson{
		ID: "owners", Title: say("A queue has two owners"), Chart: "lag",
		About: say("No broker assigns the queues of these consumers. Each computes its own share from the list of the group's members. " +
			"See what happens while one consumer has an outdated list."),
		Conclusion: say("Until all consumers know of a change, a queue can have two owners or none. Two owners cause duplicates. " +
			"A queue with no owner loses nothing: its messages wait. Any rebalance can overlap like this, usually for milliseconds, " +
			"so a handler must be idempotent."),
		columns:      []i18n.Text{say("Queues with two owners"), say("Queues with no owner"), say("Messages"), say("Duplicated")},
		cluster:      teamCluster(),
		replaceEvent: (*Run).replaceMove,
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			o := &overlap{team: &team{Run: r, strategy: shared(rebalance.Averagely)}}
			_, err := o.change(ctx, nil, "anna", "bert", "carla")
			return []step{
				{say("One owner each"), say("anna, bert and carla have the same member list, and the default strategy, rebalance.Averagely. "+
					"Their shares therefore do not overlap. Each step counts the duplicates among the messages of %s.", duration(window)),
					say("Count the duplicates"), o.baseline},
				{say("Two owners"), say("carla's requests for the member list will fail, so she will not learn that dora joins. " +
					"Watch carla's queues and the duplicates."), say("Add dora without telling carla"), o.begin},
				{say("One owner again"), say("carla still divides the queues by three, and the others by four. " +
					"With the new list she will release dora's queues. Watch the duplicates stop."), say("Tell carla"), o.end},
			}, err
		},
	}
}

// overlap is the consumer group in which carla learns of dora's join late, so that both own some queues.
type overlap struct {
	*team
	uninformed *pocketmq.FaultHandle // fails carla's requests for the member list
}

func (o *overlap) baseline(ctx context.Context) (outcome, error) {
	t, err := o.measure(ctx)
	result := report("Each of the %d queues has one owner. The last %s had %s.",
		o.queuesWith(1), some(t.Sent, "%d messages"), some(t.Duplicated, "%d duplicates"))
	return o.withFigures(result, t), err
}

func (o *overlap) begin(ctx context.Context) (outcome, error) {
	o.noHandovers.Store(true)
	o.note(say("carla's requests for the member list now fail."))
	o.uninformed = o.Cluster.Inject(pocketmq.Fault{
		Code: protocol.CodeGetConsumerList, From: o.consumers["carla"].ClientID(), Err: errors.New("the lesson withholds the member list"),
	})
	err := o.join(ctx, "dora", pocketmq.ConsumerConfig{Strategy: o.strategy("dora")})
	if err != nil {
		return outcome{}, err
	}
	t, err := o.measure(ctx)
	if err != nil {
		return outcome{}, err
	}
	order, repeated, err := o.nextDuplicate(ctx)
	if err != nil {
		return outcome{}, err
	}

	both := slices.Sorted(slices.Values(repeated.handledBy))
	evidence := say("%d queues have two owners: %s. Both handled order %d from %s.",
		o.queuesWith(2), i18n.List(both), order, fmt.Sprintf("%s:%d", repeated.queue.BrokerName, repeated.queue.QueueID))
	o.note(say("carla does not know that dora joined, and has released nothing. %s", evidence))
	result := report("%s The first %s after dora's join had %s, and more follow. The group also has %s with no owner, which the others leave to carla.",
		evidence, some(t.Sent, "%d messages"), some(t.Duplicated, "%d duplicates"), some(o.queuesWith(0), "%d queues"))
	return o.withFigures(result, t), nil
}

func (o *overlap) end(ctx context.Context) (outcome, error) {
	began := time.Now()
	o.note(say("carla gets the member list again."))
	o.uninformed.Remove()
	_, err := o.change(ctx, nil)
	if err != nil {
		return outcome{}, err
	}
	took := time.Since(began)
	t, err := o.measure(ctx)
	result := report("Every queue had one owner after %s. The next %s had %s. Before that, the overlap had caused %s in all.",
		duration(took), some(t.Sent, "%d messages"), some(t.Duplicated, "%d duplicates"), some(o.total().Duplicated-t.Duplicated, "%d duplicates"))
	return o.withFigures(result, t), err
}

// withFigures adds the current owners, and a measurement.
func (o *overlap) withFigures(result outcome, t tally) outcome {
	return result.with(o.queuesWith(2), o.queuesWith(0), t.Sent, t.Duplicated)
}

// nextDuplicate waits for a new message that two consumers have handled.
func (o *overlap) nextDuplicate(ctx context.Context) (number int, found entry, err error) {
	from := o.ledger.next()
	err = until(ctx, "two consumers have handled one message", func() bool {
		for number = from; number < o.ledger.next(); number++ {
			o.ledger.update(number, func(e *entry) { found = *e })
			if len(found.handledBy) == 2 {
				return true
			}
		}
		return false
	})
	return number, found, err
}

// queuesWith counts the queues that have a number of owners.
func (o *overlap) queuesWith(ownerCount int) (queues int) {
	counts := make(map[pocketmq.MessageQueue]int)
	for name := range o.consumers {
		for _, q := range o.held(name) {
			counts[q]++
		}
	}
	for _, q := range allQueues() {
		if counts[q] == ownerCount {
			queues++
		}
	}
	return queues
}
