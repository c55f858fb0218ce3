package lesson

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/rebalance"
)

const (
	queuesPerBroker = 6
	dwell           = 2 * time.Second // for the learner to see an assignment
)

func strategies() Lesson {
	return Lesson{
		ID: "strategies", Title: say("Consumers join and leave"), Chart: "lag",
		About: say("Each consumer computes its own share of the queues. Compare how many queues each allocation strategy moves. " +
			"The steps have RocketMQ's names for the strategies. In Go, you set ConsumerConfig.Strategy."),
		Conclusion: say("A strategy trades even shares against few moves. When a queue moves, its new owner starts at the committed " +
			"offset, the last progress saved at the broker, and may repeat messages. " +
			"MACHINE_ROOM is left out: it needs brokers named room@broker, which PocketMQ refuses."),
		columns:      []i18n.Text{say("Moved at join"), say("Moved at leave"), say("Largest share"), say("Duplicated")},
		cluster:      teamCluster(),
		replaceEvent: (*Run).replaceMove,
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			t := &team{Run: r, strategy: shared(rebalance.Averagely)}
			round := func(title string, watch i18n.Text, s strategyOf) step {
				return step{i18n.Verbatim(title), watch, say("Add dora, then stop anna"), func(ctx context.Context) (outcome, error) { return t.round(ctx, s) }}
			}
			again := func(watch i18n.Text) i18n.Text {
				return say("The producer first pauses while the group restarts with anna, bert and carla. %s", watch)
			}
			_, err := t.change(ctx, nil, "anna", "bert", "carla")
			return []step{
				round("AVG", say("The default, rebalance.Averagely, gives each consumer a block of neighbouring queues. "+
					"Watch the colours of the queues: blocks shift, so queues also move between consumers that stay."), t.strategy),
				round("AVG_BY_CIRCLE", again(say("rebalance.AveragelyByCircle assigns the queues round-robin. "+
					"Each consumer reads from both brokers, but a change of members moves most queues.")), shared(rebalance.AveragelyByCircle)),
				round("CONSISTENT_HASH", again(say("rebalance.ConsistentHash hashes queues and consumers onto a ring. "+
					"Only the queues of the consumer that joins or leaves move, but the shares are uneven.")),
					shared(rebalance.ConsistentHash(rebalance.DefaultVirtualNodes))),
				round("STICKY", again(say("rebalance.Sticky keeps the shares even and tries to move few queues. "+
					"It is PocketMQ's own, so RocketMQ's clients do not have it.")), shared(rebalance.Sticky)),
				round("MACHINE_ROOM_NEARBY", again(say("anna and carla are in the data center of broker-a, bert and dora in that of broker-b. "+
					"rebalance.MachineRoomNearby moves queues only within a data center.")),
					shared(rebalance.MachineRoomNearby(rebalance.Averagely, rooms{}))),
				{i18n.Verbatim("CONFIG"), again(say("rebalance.ByConfig gives each consumer a fixed list of queues. None moves, " +
					"and an absent consumer's queues stay unread: watch their lag.")),
					say("Add dora, then stop anna"), t.fixedRound},
				{say("The absent consumer returns"), say("anna's queues have no owner, and their messages wait at the broker. " +
					"Watch the count of waiting messages when she returns."), say("Start anna"), t.complete},
			}, err
		},
	}
}

func teamCluster() pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: brokerGroups("broker-a", "broker-b"), Topics: map[string]int{topic: queuesPerBroker}}
}

// strategyOf returns a member's strategy.
type strategyOf func(name string) rebalance.Strategy

func shared(s rebalance.Strategy) strategyOf { return func(string) rebalance.Strategy { return s } }

func members() []string { return []string{"anna", "bert", "carla", "dora"} }

func allQueues() (queues []pocketmq.MessageQueue) {
	for _, broker := range []string{"broker-a", "broker-b"} {
		for id := range queuesPerBroker {
			queues = append(queues, pocketmq.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id})
		}
	}
	return queues
}

func fixedList(name string) rebalance.Strategy {
	i, each := slices.Index(members(), name), len(allQueues())/len(members())
	return rebalance.ByConfig(allQueues()[i*each:][:each]...)
}

// rooms names each data center after its broker.
type rooms struct{}

func (rooms) BrokerRoom(q pocketmq.MessageQueue) string { return q.BrokerName }

func (rooms) ConsumerRoom(clientID string) string {
	if strings.HasSuffix(clientID, "@anna") || strings.HasSuffix(clientID, "@carla") {
		return "broker-a"
	}
	return "broker-b"
}

// team is the consumer group under one strategy at a time.
type team struct {
	*Run
	strategy strategyOf
	used     bool // a round has changed the members
	reported int  // duplicates
}

// owners maps each assigned queue to its member.
type owners map[pocketmq.MessageQueue]string

// change stops and starts members, and returns their queues once all have rebalanced.
func (t *team) change(ctx context.Context, leaving []string, joining ...string) (owners, error) {
	if err := t.leave(ctx, leaving...); err != nil {
		return nil, err
	}
	for _, name := range joining {
		if err := t.join(ctx, name, pocketmq.ConsumerConfig{Strategy: t.strategy(name)}); err != nil {
			return nil, err
		}
	}
	var ids []string
	for _, c := range t.consumers {
		ids = append(ids, c.ClientID())
	}
	rebalance.SortMembers(ids)
	o := make(owners)
	return o, until(ctx, "the consumers have divided the queues of both brokers", func() bool {
		clear(o)
		for name, c := range t.consumers {
			want, err := t.strategy(name).Allocate(group, c.ClientID(), allQueues(), ids)
			held := t.held(name)
			if revoked, added := rebalance.Diff(held, want); err != nil || len(revoked)+len(added) > 0 {
				return false
			}
			for _, q := range held {
				o[q] = name
			}
		}
		return true
	})
}

// moved counts the queues that went from one member to another, and those of them that did not
// involve the given member.
func (o owners) moved(to owners, member string) (all, others int) {
	for q, was := range o {
		if is := to[q]; is != "" && is != was {
			all++
			if was != member && is != member {
				others++
			}
		}
	}
	return all, others
}

// restart returns the queues of anna, bert and carla under a strategy.
func (t *team) restart(ctx context.Context, s strategyOf) (owners, error) {
	var leaving, joining []string
	if t.used {
		leaving, joining = members(), members()[:3]
		t.restarting.Store(true)
		defer t.restarting.Store(false) // after dwell, because events arrive with a delay
		defer t.silent.Store(false)
		if err := t.drain(ctx); err != nil { // so that the restart causes no duplicates
			return nil, err
		}
	}
	t.strategy, t.used = s, true
	three, err := t.change(ctx, leaving, joining...)
	if err != nil {
		return nil, err
	}
	t.silent.Store(false)
	if leaving != nil {
		t.note(say("The consumer group has restarted with another strategy. The events and figures omit the moves of that restart."))
		err = node.Sleep(ctx, dwell)
	}
	return three, err
}

func (t *team) round(ctx context.Context, s strategyOf) (outcome, error) {
	three, err := t.restart(ctx, s)
	if err != nil {
		return outcome{}, err
	}
	four, err := t.change(ctx, nil, "dora")
	if err != nil {
		return outcome{}, err
	}
	_ = node.Sleep(ctx, dwell)
	rest, err := t.change(ctx, []string{"anna"})
	if err != nil {
		return outcome{}, err
	}
	err = node.Sleep(ctx, dwell/2)

	sizes, shares := make(map[string]int), []string{}
	for _, name := range rest {
		sizes[name]++
	}
	for _, name := range members()[1:] {
		shares = append(shares, fmt.Sprint(name, " ", sizes[name]))
	}
	atJoin, othersAtJoin := three.moved(four, "dora")
	atLeave, othersAtLeave := four.moved(rest, "anna")
	duplicated := t.newDuplicates()
	o := report("Of %d queues, %d moved when dora joined and %d when anna left. "+
		"Moves between consumers that stayed: %d. Queues now: %s. The changes caused %s.",
		len(allQueues()), atJoin, atLeave, othersAtJoin+othersAtLeave, i18n.List(shares), some(duplicated, "%d duplicates"))
	if n := len(allQueues()) - len(rest); n > 0 {
		o.text = say("%s The group now has %s with no owner.", o.text, some(n, "%d queues"))
	}
	return o.with(atJoin, atLeave, slices.Max(append(slices.Collect(maps.Values(sizes)), 0)), duplicated), err
}

// fixedRound is the first of the steps in which queues do not pass from one owner to the next.
func (t *team) fixedRound(ctx context.Context) (outcome, error) {
	t.noHandovers.Store(true)
	return t.round(ctx, fixedList)
}

func (t *team) complete(ctx context.Context) (outcome, error) {
	waiting, began := t.total().Waiting, time.Now()
	if _, err := t.change(ctx, nil, "anna"); err != nil {
		return outcome{}, err
	}
	err := t.catchUp(ctx)
	duplicated := t.newDuplicates()
	return report("The group needed %s for %s. anna's return caused %s.",
		duration(time.Since(began)), some(waiting, "%d waiting messages"), some(duplicated, "%d duplicates")).with(0, 0, len(t.held("anna")), duplicated), err
}

// newDuplicates counts those that no step has reported yet.
func (t *team) newDuplicates() int {
	n := t.total().Duplicated - t.reported
	t.reported += n
	return n
}
