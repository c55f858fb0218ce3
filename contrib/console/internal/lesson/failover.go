package lesson

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	asyncGroup, syncGroup = "broker-async", "broker-sync"

	slaves    = 2
	stallTime = 2 * time.Second // of replication before a kill
)

func failover() Lesson {
	return Lesson{
		ID: "failover", Title: say("A master is killed or partitioned"), Chart: "sent",
		About: say("One broker group replicates asynchronously and one synchronously. " +
			"Compare what each failover costs, and see which replica may become master. " +
			"After each, the producer pauses until the consumer has read everything, to count what is lost."),
		Conclusion: say("With asynchronous replication a failover can lose acknowledged messages, and the producer does not notice. " +
			"With synchronous replication sends wait or fail instead, so the producer can repeat them, at the risk of duplicates. " +
			"Only a replica in the in-sync set may become master, and among those the longest log wins."),
		columns: []i18n.Text{say("Lost"), say("Duplicated"), say("Slow sends"), say("Failed sends")},
		cluster: pocketmq.ClusterConfig{
			Groups: []pocketmq.BrokerGroup{
				{Name: asyncGroup, Slaves: slaves, Config: pocketmq.BrokerConfig{Failover: true}},
				{Name: syncGroup, Slaves: slaves, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}},
			},
			Topics: map[string]int{topic: 2},
			Timings: pocketmq.Timings{LeaseExpire: 4 * time.Second, LeaseRenew: 500 * time.Millisecond,
				HARedial: 500 * time.Millisecond, HAHeartbeat: time.Second, SlaveSync: time.Second},
		},
		replaceEvent: (*Run).replaceLeave,
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			steps := []step{
				{say("Kill, asynchronous"), say("This master acknowledges a send before its slaves have it. "+
					"They and the consumer will fall %s behind, and then it dies. Watch its lease: the time-limited right to accept sends. "+
					"When that runs out, watch the controller: the node that elects a new master. Then check the count of lost messages.",
					duration(stallTime)), say("Kill the master of %s", asyncGroup), r.strike(asyncGroup, r.kill)},
				{say("Kill, synchronous"), say("The same happens to a master that acknowledges a send only when its slaves have it. " +
					"While they are behind, sends wait, and are retried or fail. Watch the lost messages and the failed sends."),
					say("Kill the master of %s", syncGroup), r.strike(syncGroup, r.kill)},
				{say("Partition, asynchronous"), say("The master will reach only the producer. It acknowledges sends until its lease runs out. " +
					"Each election begins an epoch: a master's numbered term. The old master returns, finds a higher epoch, becomes a slave, " +
					"and discards those sends. Watch the waiting messages become lost ones."),
					say("Cut off the master of %s", asyncGroup), r.strike(asyncGroup, r.partition)},
				{say("Partition, synchronous"),
					say("This master cannot acknowledge anything without its slaves, so the producer knows which messages to send again. " +
						"It still stores them until its lease runs out, so its line in the chart only dips. " +
						"Watch the lost messages and the failed sends."),
					say("Cut off the master of %s", syncGroup), r.strike(syncGroup, r.partition)},
			}
			return append(steps, r.electionSteps()...), r.join(ctx, "anna", pocketmq.ConsumerConfig{})
		},
	}
}

func nodeName(group string, id int64) string { return fmt.Sprint(group, "/", id) }

// dropLinks cuts a master off from its slaves, the consumer and the given nodes. A consumer that
// kept up would get from the master what the slaves lack, and hide the loss.
func (r *Run) dropLinks(master *pocketmq.Broker, others ...string) {
	for id := range int64(1 + slaves) {
		if id != master.ID() {
			others = append(others, nodeName(master.Name(), id))
		}
	}
	from, others := nodeName(master.Name(), master.ID()), append(others, r.consumers["anna"].ClientID())
	r.cfg.OnLinks("drop", 0, from, others...)
	for _, other := range others {
		r.Cluster.Links().Drop(from, other)
	}
}

func (r *Run) healLinks() {
	r.cfg.OnLinks("heal-all", 0, "")
	r.Cluster.Links().HealAll()
}

func (r *Run) kill(ctx context.Context, master *pocketmq.Broker) error {
	r.dropLinks(master)
	if err := node.Sleep(ctx, stallTime); err != nil || !master.Metrics().Running {
		return err
	}
	return r.killNow(ctx, master)
}

func (r *Run) killNow(_ context.Context, master *pocketmq.Broker) error {
	return r.cfg.Act(say("%s was killed.", nodeName(master.Name(), master.ID())), func() error { return r.Cluster.Kill(master.Name(), master.ID()) })
}

func (r *Run) partition(_ context.Context, master *pocketmq.Broker) error {
	r.dropLinks(master, "ns-0", "controller/"+master.Name())
	return nil
}

// failure makes a master lose its lease.
type failure func(context.Context, *pocketmq.Broker) error

// strike returns a step that replaces a group's master once its slaves are in sync.
func (r *Run) strike(name string, how failure) func(context.Context) (outcome, error) {
	return func(ctx context.Context) (outcome, error) {
		master, err := r.Cluster.WaitInSync(ctx, name)
		if err != nil {
			return outcome{}, err
		}
		return r.replaceMaster(ctx, master, how)
	}
}

// replaceMaster fails a group's master, waits for the election, restores the group and counts the cost.
func (r *Run) replaceMaster(ctx context.Context, old *pocketmq.Broker, strike failure) (outcome, error) {
	defer r.silent.Store(false)
	name, replicas := old.Name(), old.Status().Slaves
	from := r.ledger.next()
	before := r.total()
	epoch := old.Status().Epoch
	heal := sync.OnceFunc(r.healLinks)
	defer heal()
	if err := strike(ctx, old); err != nil {
		return outcome{}, err
	}
	struck := time.Now()
	var elected *pocketmq.Broker
	candidates := r.candidates(name, replicas)
	if err := until(ctx, name+" has a new master", func() bool {
		latest := r.candidates(name, replicas)
		lease, _ := r.Cluster.Lease(name) // without a controller there is no election
		isBeforeElection := lease.Epoch == epoch && !lease.Electing
		if isBeforeElection {
			candidates = latest
		}
		elected = r.Cluster.Master(name)
		return elected != nil && elected.Status().Epoch > epoch && elected.Status().Writable
	}); err != nil {
		return outcome{}, err
	}
	took := time.Since(struck)
	reason := whyElected(nodeName(name, elected.ID()), candidates)
	r.note(reason)
	_ = node.Sleep(ctx, time.Second) // for the learner to see the new master; the next calls report the end of ctx
	heal()
	if !r.Cluster.Broker(name, old.ID()).Metrics().Running {
		if err := r.cfg.Act(say("%s was restarted.", nodeName(name, old.ID())), func() error { return r.Cluster.Restart(ctx, name, old.ID()) }); err != nil {
			return outcome{}, err
		}
	}
	if _, err := r.Cluster.WaitInSync(ctx, name); err != nil {
		return outcome{}, err
	}
	err := r.drain(ctx)
	t, after := r.ledger.tally(r.ledger.since(from)), r.total()
	lost, duplicated := after.Lost-before.Lost, after.Duplicated-before.Duplicated // also of messages sent just before the step
	result := report("%s took over after %s. %s Of %s, %d never reached the consumer. "+
		"Sends that were slow: %d. Sends that failed: %d. Duplicates: %d. %s is back as a slave.",
		nodeName(name, elected.ID()), duration(took), reason, some(t.Sent, "%d acknowledged messages"), lost,
		t.slow, t.Failed, duplicated, nodeName(name, old.ID()))
	return result.withStoredFailures(t).with(lost, duplicated, t.slow, t.Failed), err
}

// withStoredFailures adds why a step has delivered more than was acknowledged, if it has.
func (o outcome) withStoredFailures(t tally) outcome {
	if t.failedButDelivered > 0 {
		o.text = say("%s The brokers stored %d of the failed sends anyway, so repeating those would cause duplicates.", o.text, t.failedButDelivered)
	}
	return o
}
