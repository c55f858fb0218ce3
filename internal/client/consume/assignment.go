package consume

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// errStrategy marks a failure of the allocation strategy.
var errStrategy = errors.New("allocation strategy")

// allocator computes which queues of a topic this member should hold. Only the rebalancing
// goroutine calls it.
//
// Invariant: a strategy's result is used only if it names each queue at most once and only queues
// of the topic. Each finding is logged once, until it changes.
type allocator struct {
	shared
	lister  string                   // the broker group that last listed this member
	checked map[string]checkedShares // by topic
	absent  map[string]string        // by topic: the logged list of assigned queues that are in no route
	idle    map[string]bool          // topics of which this member got no queue; guarded by queueTable.mu
}

// rankedStrategy is a built-in strategy that needs only a member's rank, not the member list.
type rankedStrategy interface {
	ShareAt(rank, members int, queues []message.Queue) []message.Queue
}

// assignment returns the queues of a topic that this member should hold. A broadcasting member
// gets all.
func (al *allocator) assignment(ctx context.Context, rd *round, route *client.Route, sub subscription) ([]message.Queue, error) {
	if sub.queues != nil {
		return al.routedQueues(route, sub), nil
	}
	if al.cfg.Model == protocol.Broadcasting || len(route.Subscribe) == 0 { // strategies refuse an empty list
		return route.Subscribe, nil
	}
	members, err := al.memberList(ctx, rd, route)
	if err != nil {
		return nil, err
	}
	// Differs: Java applies every strategy to the retry topic. A custom one that does not expect
	// that topic would leave failed messages unconsumed.
	if sub.internal && !al.cfg.Pop && !rebalance.BuiltIn(al.cfg.Strategy) {
		return rebalance.Averagely.Allocate(al.cfg.Group, al.cfg.ClientID, route.Subscribe, members.ids)
	}
	switch {
	case !sub.internal && al.cfg.BrokerAssignment:
		return al.fromBrokers(ctx, rd, route)
	case al.cfg.Pop: // also the retry topic, so that the crashes of a resent dead letter count
		return popQueues(route), nil
	}
	var share []message.Queue
	if ranked := al.ranked(); ranked != nil {
		share = ranked.ShareAt(members.rank, members.count, route.Subscribe)
	} else if share, err = al.allocate(route.Subscribe, members.ids); err != nil {
		return nil, err
	}
	if !sub.internal {
		al.noteIdle(Idle{Topic: sub.topic, Members: members.count, Queues: len(route.Subscribe), Strategy: al.cfg.Strategy.Name()}, len(share) == 0)
	}
	return share, nil
}

// ranked returns the strategy as a rankedStrategy, or nil.
func (al *allocator) ranked() rankedStrategy {
	if s, ok := al.cfg.Strategy.(rankedStrategy); ok && rebalance.BuiltIn(al.cfg.Strategy) {
		return s
	}
	return nil
}

// allocate calls the strategy with a topic's sorted queues and validates the result. A panic
// becomes an error. A custom strategy is also verified.
//
// Differs: Java accepts any result. With AllocateMessageQueueByConfig it takes the whole list for
// each topic, and leaves unlisted retry queues unconsumed.
func (al *allocator) allocate(queues []message.Queue, members []string) (share []message.Queue, err error) {
	strategy := al.cfg.Strategy
	if !al.tasks.beginCallback() {
		return nil, protocol.ErrClosed
	}
	defer al.tasks.endCallback()
	defer func() {
		if v := recover(); v != nil {
			al.log.Error("allocation strategy panicked", "strategy", fmt.Sprintf("%T", strategy), "panic", v, "stack", string(debug.Stack()))
			err = fmt.Errorf("%w %T panicked: %v", errStrategy, strategy, v)
		}
	}()
	share, err = al.cfg.Namespace.Allocate(strategy, al.cfg.Group, al.cfg.ClientID, queues, members) // on copies, so the route keeps its order
	if err != nil {
		return nil, fmt.Errorf("%w %s: %w", errStrategy, strategy.Name(), err)
	}
	builtIn := rebalance.BuiltIn(strategy)
	if builtIn && strategy.Name() == rebalance.ByConfig().Name() {
		return al.listed(share, queues, members)
	}
	taken := make([]bool, len(queues))
	for _, q := range share {
		i, known := slices.BinarySearchFunc(queues, q, message.Queue.Compare)
		if !known || taken[i] {
			return nil, fmt.Errorf("%w %s: its result has %v twice, or the topic has no such queue", errStrategy, strategy.Name(), q)
		}
		taken[i] = true
	}
	if !builtIn {
		al.verify(share, queues, members)
	}
	return share, nil
}

// listed returns the queues of a ByConfig list that the topic's route has, each once. Other queues
// of the topic only cause a warning, because they may return with their broker. A retry topic that
// the list omits is allocated averagely, so that failed messages are redelivered.
func (al *allocator) listed(list, queues []message.Queue, members []string) ([]message.Queue, error) {
	topic := queues[0].Topic
	known := setOf(queues)
	var share, absent []message.Queue
	for _, q := range list {
		switch {
		case q.Topic != topic:
		case known[q]:
			share = append(share, q)
			delete(known, q)
		default:
			absent = append(absent, q)
		}
	}
	if len(share)+len(absent) == 0 && strings.HasPrefix(topic, message.RetryPrefix) {
		return rebalance.Averagely.Allocate(al.cfg.Group, al.cfg.ClientID, queues, members)
	}
	found := ""
	if len(absent) > 0 {
		found = fmt.Sprintf("the list repeats queues, or has queues that the topic lacks: %v", absent)
	}
	al.record(topic, checkedShares{found: found})
	return share, nil
}

// checkedShares is the last check of a topic's assignments, or of a ByConfig list.
type checkedShares struct {
	queues  []message.Queue
	members []string
	found   string // the problem; "" if none
}

// verify calls a custom strategy for every other member, once for each set of queues and members.
// It warns of queues that go to no member or to several. That is not an error, because a strategy
// may omit queues on purpose.
func (al *allocator) verify(share, queues []message.Queue, members []string) {
	topic := queues[0].Topic
	before := al.checked[topic]
	if slices.Equal(before.queues, queues) && slices.Equal(before.members, members) {
		return
	}
	now := checkedShares{queues: queues, members: slices.Clone(members), found: before.found}
	al.checked[topic] = now // first, or a strategy that calls runtime.Goexit would be verified forever
	now.found = al.findings(share, queues, members)
	al.record(topic, now)
}

// findings describes the gaps and overlaps of the strategy. share is its result for this member.
func (al *allocator) findings(share, queues []message.Queue, members []string) (found string) {
	defer func() {
		if v := recover(); v != nil {
			found = fmt.Sprintf("it panics when called for another member: %v", v)
		}
	}()
	s := knownShare{al.cfg.Strategy, al.cfg.ClientID, share}
	if err := rebalance.Verify(s, al.cfg.Group, queues, members); err != nil {
		return err.Error()
	}
	return ""
}

// record stores a check and logs a change of its finding.
func (al *allocator) record(topic string, now checkedShares) {
	before := al.checked[topic].found
	al.checked[topic] = now
	switch {
	case now.found == before:
	case now.found == "":
		al.log.Info("the allocation strategy assigns queues correctly again", "strategy", al.cfg.Strategy.Name(), "topic", topic)
	default:
		al.log.Warn("the allocation strategy assigns queues incorrectly, using it anyway",
			"strategy", al.cfg.Strategy.Name(), "topic", topic, "found", now.found, risk.Stalled())
	}
}

// knownShare is a strategy whose result for one member is already known.
type knownShare struct {
	rebalance.Strategy
	self  string
	share []message.Queue
}

func (s knownShare) Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	if self == s.self {
		return s.share, nil
	}
	return s.Strategy.Allocate(group, self, queues, members)
}

func setOf(queues []message.Queue) map[message.Queue]bool {
	set := make(map[message.Queue]bool, len(queues))
	for _, q := range queues {
		set[q] = true
	}
	return set
}

// noteIdle records whether this member got no queue of a topic, and reports when it becomes idle.
func (al *allocator) noteIdle(idle Idle, isIdle bool) {
	al.table.mu.Lock()
	was := al.idle[idle.Topic]
	if isIdle {
		al.idle[idle.Topic] = true
	} else {
		delete(al.idle, idle.Topic)
	}
	al.table.mu.Unlock()
	if !isIdle || was {
		return
	}
	if idle.Members > idle.Queues {
		al.log.Warn("consumer has no assigned queue in a topic; add queues or remove consumers",
			"topic", idle.Topic, "members", idle.Members, "queues", idle.Queues)
	} else {
		al.log.Warn("this member holds no queue of a topic although there are enough: the allocation strategy gives it none",
			"strategy", idle.Strategy, "topic", idle.Topic, "members", idle.Members, "queues", idle.Queues)
	}
	if al.cfg.OnIdle != nil && al.tasks.beginCallback() {
		defer al.tasks.endCallback()
		al.cfg.OnIdle(idle)
	}
}

// routedQueues returns the queues given to Assign that are in the topic's route or already held.
func (al *allocator) routedQueues(route *client.Route, sub subscription) []message.Queue {
	shown := setOf(route.Subscribe)
	var share, absent []message.Queue
	al.table.mu.Lock()
	for q := range sub.queues {
		if shown[q] || al.table.held[q] != nil {
			share = append(share, q)
		} else {
			absent = append(absent, q)
		}
	}
	al.table.mu.Unlock()
	slices.SortFunc(share, message.Queue.Compare)
	slices.SortFunc(absent, message.Queue.Compare)
	if text := fmt.Sprint(absent); len(absent) == 0 {
		delete(al.absent, sub.topic)
	} else if al.absent[sub.topic] != text {
		al.absent[sub.topic] = text
		al.log.Warn("assigned queues are in no route, they will be consumed once they appear", "queues", absent)
	}
	return share
}
