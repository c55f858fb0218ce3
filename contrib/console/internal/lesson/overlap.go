package lesson

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// overlap has the steps in which carla learns of dora's join late, so that both own some queues.
type overlap struct {
	*team
	before     owners                // the join
	uninformed *pocketmq.FaultHandle // fails carla's requests for the member list
}

func (o *overlap) steps() []step {
	return []step{
		{say("Two owners"), say("No broker assigns these queues: each consumer computes its share from the member list that it last got. " +
			"The group restarts with AVG, and carla's requests for that list will fail. Watch her queues and the duplicates when dora joins."),
			say("Add dora without telling carla"), o.begin},
		{say("One owner again"), say("carla still divides the queues by three, and the others by four. With the new list she will release dora's queues. " +
			"Any rebalance can overlap like this, usually for milliseconds. Watch the duplicates stop."), say("Tell carla"), o.end},
	}
}

func (o *overlap) begin(ctx context.Context) (_ outcome, err error) {
	o.before, err = o.restart(ctx, shared(rebalance.Averagely))
	if err != nil {
		return outcome{}, err
	}
	o.note(say("carla's requests for the member list now fail."))
	o.uninformed = o.Cluster.Inject(pocketmq.Fault{
		Code: protocol.CodeGetConsumerList, From: o.consumers["carla"].ClientID(), Err: errors.New("the lesson withholds the member list"),
	})
	err = o.join(ctx, "dora", pocketmq.ConsumerConfig{Strategy: o.strategy("dora")})
	if err != nil {
		return outcome{}, err
	}
	_, err = o.measure(ctx)
	if err != nil {
		return outcome{}, err
	}
	order, repeated, err := o.nextDuplicate(ctx)
	if err != nil {
		return outcome{}, err
	}

	holders := o.holders()
	both := slices.Sorted(slices.Values(repeated.handledBy))
	contested := 0
	for _, names := range holders {
		if slices.Equal(names, both) {
			contested++
		}
	}
	evidence := say("%s both own %s. Both handled order %d from %s.",
		i18n.List(both), some(contested, "%d queues"), order, fmt.Sprintf("%s:%d", repeated.queue.BrokerName, repeated.queue.QueueID))
	o.note(say("carla does not know that dora joined, and has released nothing. %s", evidence))
	duplicated := o.newDuplicates()
	result := report("%s That caused %s in this step, and more follow. The group also has %s with no owner, which the others leave to carla.",
		evidence, some(duplicated, "%d duplicates"), some(len(allQueues())-len(holders), "%d queues"))
	return result.with(o.newMoves(), 0, o.largestShare(), duplicated), nil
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
	after, err := o.measure(ctx)
	duplicated := o.newDuplicates()
	result := report("Every queue had one owner after %s. Since the last step, the overlap caused %s. The next %s had %s.",
		duration(took), some(duplicated, "%d duplicates"), some(after.Sent, "%d messages"), some(after.Duplicated, "%d duplicates"))
	return result.with(o.newMoves(), 0, o.largestShare(), duplicated), err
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

// holders returns the sorted owners of each queue that has any.
func (o *overlap) holders() map[pocketmq.MessageQueue][]string {
	holders := make(map[pocketmq.MessageQueue][]string)
	for _, name := range slices.Sorted(maps.Keys(o.consumers)) {
		for _, q := range o.held(name) {
			holders[q] = append(holders[q], name)
		}
	}
	return holders
}

// newMoves counts the queues that have gained an owner, and that no step has reported yet.
func (o *overlap) newMoves() (moved int) {
	for q, names := range o.holders() {
		former, unreported := o.before[q]
		if unreported && !slices.Equal(names, []string{former}) {
			delete(o.before, q)
			moved++
		}
	}
	return moved
}

func (o *overlap) largestShare() (largest int) {
	for name := range o.consumers {
		largest = max(largest, len(o.held(name)))
	}
	return largest
}
