package lesson

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

// electionSteps show which replica may become master.
func (r *Run) electionSteps() []step {
	return []step{
		{say("A slave falls behind"), say("The controller elects only from the in-sync set: the replicas that keep up with the master. " +
			"A slave that loses its master leaves that set after some seconds. Watch its lag, and the response when an operator asks to elect it."),
			say("Cut off a slave, then try to elect it"), r.refuseSlave},
		{say("Only one may win"), say("Both slaves run and reach the controller. But one lacks acknowledged messages, which its election would lose. " +
			"Watch which one takes over. With no eligible slave, the broker group would wait for its master or a forced election. " +
			"Sends do not fail this time: the master dies without a stall, so the producer retries at once at broker-async."),
			say("Kill the master of %s", syncGroup), r.replaceDegradedMaster},
		{say("The longest log wins"), say("One slave will fall only %s behind, so both stay in the in-sync set. "+
			"The controller then compares their logs. Watch the lag of each, and which one takes over.", duration(stallTime)),
			say("Kill the master of %s", asyncGroup), r.strike(asyncGroup, r.killAheadOfOneSlave)},
	}
}

// firstSlave returns the ID of the slave that would win a tie.
func firstSlave(master *pocketmq.Broker) int64 {
	if master.ID() == 0 {
		return 1
	}
	return 0
}

// refuseSlave leaves a slave of syncGroup cut off from its master, and out of the in-sync set.
func (r *Run) refuseSlave(ctx context.Context) (outcome, error) {
	master, err := r.Cluster.WaitInSync(ctx, syncGroup)
	if err != nil {
		return outcome{}, err
	}
	from, before := r.ledger.next(), r.total()
	id := firstSlave(master)
	name, masterName := nodeName(syncGroup, id), nodeName(syncGroup, master.ID())
	r.cfg.OnLinks("cut", 0, name, masterName)
	r.Cluster.Links().Cut(name, masterName)
	hasLeft := func(s pocketmq.SlaveStatus) bool { return s.ID == id && !s.InSync }
	err = until(ctx, name+" has left the in-sync set", func() bool { return slices.ContainsFunc(master.Status().Slaves, hasLeft) })
	if err != nil {
		return outcome{}, err
	}
	_, err = r.measure(ctx) // the master acknowledges these sends without it
	if err != nil {
		return outcome{}, err
	}

	err = r.Cluster.Elect(ctx, syncGroup, id)
	if err == nil {
		return outcome{}, fmt.Errorf("%s has caught up, and was elected", name)
	}
	if !errors.Is(err, pocketmq.ErrNotMaster) {
		return outcome{}, err
	}
	lacked := master.Status().WrittenPosition - r.Cluster.Broker(syncGroup, id).Status().WrittenPosition
	refusal := say("The controller refused to elect %s, which is not in the in-sync set. It lacked %s.", name, i18n.Count(lacked, "%d records"))
	r.note(refusal)
	t, err := r.results(ctx, r.ledger.since(from))
	duplicated := r.total().Duplicated - before.Duplicated
	result := report("%s Until it left that set, the master waited for it. Sends that were slow: %d. Sends that failed: %d.", refusal, t.slow, t.Failed)
	return result.withStoredFailures(t).with(t.Lost, duplicated, t.slow, t.Failed), err
}

// replaceDegradedMaster kills the master of syncGroup without waiting for its slaves.
func (r *Run) replaceDegradedMaster(ctx context.Context) (outcome, error) {
	master := r.Cluster.Master(syncGroup)
	if master == nil {
		return outcome{}, fmt.Errorf("%s has no master", syncGroup)
	}
	return r.replaceMaster(ctx, master, r.killNow)
}

func (r *Run) killAheadOfOneSlave(ctx context.Context, master *pocketmq.Broker) error {
	name, masterName := nodeName(master.Name(), firstSlave(master)), nodeName(master.Name(), master.ID())
	r.cfg.OnLinks("drop", 0, name, masterName)
	r.Cluster.Links().Drop(name, masterName)
	err := node.Sleep(ctx, stallTime)
	if err != nil {
		return err
	}
	return r.killNow(ctx, master)
}

// candidate is a slave before an election.
type candidate struct {
	name   string
	inSync bool
	end    int64 // the last position of its log
}

// candidates adds the current ends of the logs to a master's view of its slaves.
func (r *Run) candidates(brokerGroup string, slaves []pocketmq.SlaveStatus) (list []candidate) {
	for _, s := range slaves {
		list = append(list, candidate{nodeName(brokerGroup, s.ID), s.InSync, r.Cluster.Broker(brokerGroup, s.ID).Status().WrittenPosition})
	}
	return list
}

// whyElected compares the winner with the other slave.
func whyElected(name string, candidates []candidate) i18n.Text {
	i := slices.IndexFunc(candidates, func(c candidate) bool { return c.name == name })
	if i < 0 || len(candidates) != slaves { // the learner has intervened
		return say("%s won as a member of the in-sync set.", name)
	}
	winner, other := candidates[i], candidates[1-i]
	switch {
	case !other.inSync:
		return say("%s won, because %s was not in the in-sync set.", name, other.name)
	case winner.end > other.end:
		return say("%s won with the longest log: %s more than %s.", name, i18n.Count(winner.end-other.end, "%d records"), other.name)
	case winner.end == other.end && name < other.name:
		return say("%s won with the lowest ID, because both slaves had equal logs.", name)
	}
	return say("%s won, because %s did not respond to the controller in time.", name, other.name)
}
