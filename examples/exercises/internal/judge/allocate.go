package judge

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
	"github.com/pocketmq/pocketmq/rebalance"
)

// The rules of the exercise. Breaking the third is fatal.
const (
	oneOwner rule = iota + 1
	evenShare
)

const queuesPerBroker = 12

type allocateFunc = func(self string, queues []pocketmq.MessageQueue, members []string) []pocketmq.MessageQueue

func allocateExercise(s Solutions) exercise {
	e := exercise{
		name:  "allocate",
		title: i18n.T("Allocate queues so that few move when members change"),
		goal: i18n.T("Consumers join and leave a group that reads 24 queues. Each member calls allocate to compute its own queues, " +
			"from the sorted queues and the sorted client IDs of all members. A queue that moves to another member may repeat messages."),
		rules: []i18n.Text{
			i18n.T("Every queue has exactly one owner."),
			i18n.T("No member has more than an even share, rounded up."),
			i18n.T("The result depends only on the arguments, because the members share no memory."),
		},
		hint: i18n.T("A member's index changes when others join, but its ID does not. Hash each pair of a queue and a member ID, for example with " +
			"SHA-256, and give the queue to the member with the highest hash that still has room. Every member can compute the whole assignment."),
		java:   "AllocateMessageQueueStrategy, AllocateMessageQueueAveragely, AllocateMessageQueueConsistentHash, RebalanceImpl",
		unit:   i18n.T("queues that move at each change"),
		target: 7.5,
		fixed:  1,
		draw:   func(results []result, _ i18n.Catalog) *walk.Chart { return results[0].chart },
		yours:  func(r *run) error { return playAllocate(r, s.Allocate) },
		inSecondProcess: func(t *testing.T, seed uint64, args []string) (*finding, error) {
			return compareProcesses(t, seed, args, s.Allocate)
		},
	}
	for _, s := range []rebalance.Strategy{rebalance.Averagely, rebalance.AveragelyByCircle, rebalance.ConsistentHash(rebalance.DefaultVirtualNodes),
		rebalance.Sticky} {
		e.builtIn = append(e.builtIn, entry{name: s.Name(), play: func(r *run) error {
			return playAllocate(r, func(self string, queues []pocketmq.MessageQueue, members []string) []pocketmq.MessageQueue {
				own, _ := s.Allocate(group, self, queues, members) // the arguments are valid
				return own
			})
		}})
	}
	return e
}

// allocation is a solution as a rebalance.Strategy, which checks each result.
type allocation struct {
	*run
	allocate allocateFunc

	turn    chan struct{} // one call at a time; guards the fields below
	queues  []pocketmq.MessageQueue
	results map[string][]pocketmq.MessageQueue // by arguments
	lists   [][]string                         // of members, in the order of their first use
}

func newAllocation(r *run, allocate allocateFunc) *allocation {
	return &allocation{run: r, allocate: allocate, turn: make(chan struct{}, 1), results: make(map[string][]pocketmq.MessageQueue)}
}

func (*allocation) Name() string { return "YOURS" }

func (a *allocation) Allocate(_, self string, queues []pocketmq.MessageQueue, members []string) ([]pocketmq.MessageQueue, error) {
	if queues[0].Topic != topic { // the group's retry topic
		return rebalance.Averagely.Allocate(group, self, queues, members)
	}
	a.turn <- struct{}{}
	defer func() { <-a.turn }()
	subject := fmt.Sprint(self, members, len(queues))
	a.tell(subject, i18n.T("%s calls allocate. The members are %s.", walk.NameOf(self), shortNames(members)))
	var own []pocketmq.MessageQueue
	if !a.call(subject, "allocate", func() { own = slices.Clone(a.allocate(self, slices.Clone(queues), slices.Clone(members))) }) {
		return nil, a.ctx.Err()
	}
	slices.SortFunc(own, pocketmq.MessageQueue.Compare)
	for i, q := range own {
		if a.checkQueue(subject, "allocate", q, queues) && i > 0 && q == own[i-1] {
			a.abort(subject, i18n.T("Your allocate returned the queue %s twice.", queueName(q)))
		}
	}
	first, repeated := a.results[subject]
	if !repeated {
		a.results[subject], a.queues, a.lists = own, queues, append(a.lists, members)
	} else if !slices.Equal(first, own) {
		a.abort("", i18n.T("For %s among %s, allocate first returned [%s] and later [%s]. The result must depend only on the arguments: "+
			"real members run in separate processes, and share no variables.", walk.NameOf(self), shortNames(members), queueNames(first), queueNames(own)))
	}
	return own, a.ctx.Err()
}

func playAllocate(r *run, allocate allocateFunc) error {
	const changes, fewest, most = 10, 4, 8
	a := newAllocation(r, allocate)
	if r.fixed != seeded {
		return a.everySize()
	}
	c, err := r.cluster(queuesPerBroker, pocketmq.Timings{}, "broker-a", "broker-b")
	if err != nil {
		return err
	}
	defer c.Close()
	members := make(map[string]*pocketmq.Consumer)
	waiting := r.names()[:10]
	chart := walk.Owners{Clock: r.clock}
	join := func() (name string, err error) {
		name, waiting = waiting[0], waiting[1:]
		members[name], err = c.StartConsumer(r.ctx, pocketmq.ConsumerConfig{
			Group: group, InstanceName: name, Subscriptions: map[string]pocketmq.Filter{topic: {}}, Strategy: a, Concurrency: 1,
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
		})
		return name, err
	}
	for len(members) < 5 {
		if _, err := join(); err != nil {
			return err
		}
	}
	r.sleep(5 * time.Second)
	before, waste := a.owners("start", assignments(members)), 0
	for i := 0; i < changes && err == nil && r.ctx.Err() == nil; i++ {
		subject, names := fmt.Sprint(i), slices.Sorted(maps.Keys(members))
		name := names[r.rand.IntN(len(names))]
		if len(names) == fewest || len(names) < most && r.rand.IntN(2) == 0 {
			name, err = join()
			r.tell(subject, i18n.T("%s joins %s.", name, i18n.List(names)))
			chart.Note(r.clock.Now(), "+"+name)
		} else {
			err = members[name].Close()
			delete(members, name)
			waiting = append(waiting, name) // a chart has ten colours
			r.tell(subject, i18n.T("%s leaves.", name))
			chart.Note(r.clock.Now(), "-"+name)
		}
		if err != nil || !r.sleep(5*time.Second) {
			break
		}
		after := a.owners(subject, assignments(members))
		moved := 0
		needless := 0
		for _, q := range slices.SortedFunc(maps.Keys(after), pocketmq.MessageQueue.Compare) {
			if after[q] == before[q] {
				continue
			}
			moved++
			if after[q] != name && before[q] != name {
				needless++
				if needless <= 2 {
					r.tell(subject, i18n.T("%s moves from %s to %s, although both have stayed.", queueName(q), before[q], after[q]))
				}
			}
		}
		before = after
		if needless > waste {
			waste = needless
			r.explain(subject, i18n.T("At this change, %d queues moved, and %d of them between members that stayed. That happens when an owner depends on "+
				"the number or the positions of the members, or on a hash that mixes badly, such as FNV.", moved, needless))
		}
		r.update(func(res *result) { res.score += float64(moved) / changes })
	}
	drawn := chart.Chart("", slices.DeleteFunc(r.log.Since(0), func(e pocketmq.Event) bool {
		rebalanced, ok := e.(pocketmq.Rebalanced)
		return ok && rebalanced.Topic != topic
	}))
	for i := range drawn.Lanes {
		drawn.Lanes[i].Name = strings.Replace(drawn.Lanes[i].Name, " queue ", ":", 1) // as in the stories
	}
	r.update(func(res *result) { res.chart = drawn })
	if err == nil {
		a.repeat()
	}
	return err
}

func allQueues() (queues []pocketmq.MessageQueue) {
	for _, broker := range []string{"broker-a", "broker-b"} {
		for id := range queuesPerBroker {
			queues = append(queues, pocketmq.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id})
		}
	}
	return queues
}

// memberLists returns consumer groups from one member up to more members than queues.
func memberLists() (lists [][]string) {
	var members []string
	for i := range len(allQueues()) + 1 {
		members = append(members, fmt.Sprintf("127.0.0.1@m%02d", i+1))
		lists = append(lists, slices.Clone(members))
	}
	return lists
}

// everySize checks the rules for each of memberLists.
func (a *allocation) everySize() error {
	queues := allQueues()
	for _, members := range memberLists() {
		shares := make(map[string][]pocketmq.MessageQueue)
		for _, self := range members {
			own, err := a.Allocate(group, self, queues, members)
			if err != nil {
				return err
			}
			shares[walk.NameOf(self)] = own
		}
		a.owners(fmt.Sprint(len(members)), shares)
	}
	a.repeat()
	return nil
}

// assignments returns the queues of each member, without those for retries.
func assignments(members map[string]*pocketmq.Consumer) map[string][]pocketmq.MessageQueue {
	shares := make(map[string][]pocketmq.MessageQueue)
	for name, member := range members {
		shares[name] = slices.DeleteFunc(member.Assignment(), func(q pocketmq.MessageQueue) bool { return q.Topic != topic })
	}
	return shares
}

// owners returns the owner of each queue, and checks the rules.
func (a *allocation) owners(subject string, shares map[string][]pocketmq.MessageQueue) map[pocketmq.MessageQueue]string {
	queues, _ := a.seen()
	names, held := slices.Sorted(maps.Keys(shares)), make(map[pocketmq.MessageQueue][]string)
	a.tell(subject, i18n.T("The members are now %s.", i18n.List(names)))
	for _, name := range names {
		own := shares[name]
		for _, q := range own {
			held[q] = append(held[q], name)
		}
		if even := (len(queues) + len(names) - 1) / len(names); len(own) > even {
			a.fail(evenShare, subject, i18n.T("%s has %d queues, but an even share is at most %d.", name, len(own), even))
		}
	}
	owners := make(map[pocketmq.MessageQueue]string)
	for _, q := range queues {
		owners[q] = strings.Join(held[q], "+")
		switch len(held[q]) {
		case 0:
			a.fail(oneOwner, subject, i18n.T("No member reads %s, so its messages wait forever.", queueName(q)))
		case 1:
		default:
			a.fail(oneOwner, subject, i18n.T("%s all read %s, so each of them gets its messages.", i18n.List(held[q]), queueName(q)))
		}
	}
	return owners
}

func (a *allocation) seen() ([]pocketmq.MessageQueue, [][]string) {
	a.turn <- struct{}{}
	defer func() { <-a.turn }()
	return a.queues, a.lists
}

// repeat makes the earlier calls again, backwards, which exposes a solution that remembers its last result.
func (a *allocation) repeat() {
	queues, lists := a.seen()
	lists = slices.CompactFunc(slices.Clone(lists), slices.Equal)
	for _, members := range slices.Backward(lists) {
		for _, self := range members {
			_, _ = a.Allocate(group, self, queues, members) // it records its own findings
		}
	}
}

func shortNames(clientIDs []string) i18n.Text {
	var names []string
	for _, id := range clientIDs {
		names = append(names, walk.NameOf(id))
	}
	return i18n.List(names)
}

func queueNames(queues []pocketmq.MessageQueue) string {
	var names []string
	for _, q := range queues {
		names = append(names, queueName(q))
	}
	return strings.Join(names, " ")
}
