package broker

import (
	"context"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Load returns the numbers of long polls and of connections.
func (b *Broker) Load() (longPolls, connections int) {
	return b.waiters.Held() + b.pop.Waiting(), int(b.conns.Load())
}

// Rates returns the messages stored and delivered per second since the previous call.
func (b *Broker) Rates() (put, get float64) {
	now := time.Now()
	return b.puts.perSecond(now, &b.stats.In), b.gets.perSecond(now, &b.stats.Out)
}

// Pending describes the stored messages that are not delivered yet.
type Pending struct {
	Transactions, Timers int
	Pin                  logstate.Pin
}

// Pending returns the state derived from the dispatched log.
func (b *Broker) Pending() Pending {
	return Pending{b.transactions.State.Len(), b.timerState.Len(), b.runner.Pin()}
}

// Kept returns the messages that retention spares for consumer groups.
func (b *Broker) Kept() []retain.Backlog { return b.retention.Kept() }

// NotWritable returns why the broker would refuse a send, or "". The caller passes
// the role and the store error of its snapshot, so that the reason agrees with them.
func (b *Broker) NotWritable(master bool, storeErr error) string {
	stateErr, behind := b.replica.StateErr(), b.storage.Store().Behind()
	switch {
	case b.gate.Paused():
		return "paused until Cluster.Resume"
	case stateErr != nil:
		return stateErr.Error()
	case storeErr != nil:
		return b.storage.Refusal(storeErr)
	case b.replica.Role().Fenced:
		return "the controller has not assigned it a role"
	case !master:
		return "a slave accepts no messages"
	case b.draining.Load():
		return "shutting down"
	case behind != nil:
		return b.storage.Refusal(behind)
	}
	if err := b.meta.CheckPerm(protocol.PermWrite); err != nil {
		return protocol.AsError(err).Remark
	}
	if _, err := b.replica.CheckAppend(); err != nil {
		return err.Error()
	}
	return ""
}

// Group is a snapshot of a consumer group at one broker.
type Group struct {
	groups.Group
	Conflict string                     // how the members' subscriptions differ; "" if they agree
	Pulled   map[uint64][]groups.Pulled // by session
	Locks    map[message.Queue]string
	Queues   []QueueProgress         // those that count, sorted
	Left     []protocol.ConsumeStats // its offsets in topics that no longer count
	FIFO     bool                    // it is set to receive in order, and no member pulls, which would ignore that
	Unknown  string                  // why the group's total lag is unknown, or ""
}

// QueueProgress is a group's position in a queue.
type QueueProgress struct {
	protocol.ConsumeStats
	Queue     message.Queue
	Postponed int64 // see Broker.postponed
}

// Group returns a snapshot of a consumer group, or false if it is unknown.
func (b *Broker) Group(name string) (Group, bool) {
	members, online := b.members.Snapshot(name)
	scope := b.progress.Scope(name)
	config, known := b.meta.Groups.Get(name)
	if !online && !known && len(scope.Topics) == 0 {
		return Group{}, false
	}
	g := Group{Group: members, Pulled: b.pullers.Of(name), Locks: b.locks.Locks(name, time.Now()), Unknown: scope.Unknown(), Left: b.progress.Left(scope)}
	g.FIFO = config.ConsumeMessageOrderly && len(g.Pulled) == 0
	_, g.Conflict = b.members.Differ(name)
	for q := range b.progress.Queues(scope) {
		q.LastTime, _ = b.storage.StoreTimeBefore(q.Topic, q.QueueID, max(q.ConsumerOffset, 0)) // zero if unreadable
		queue := message.Queue{Topic: q.Topic, BrokerName: b.env.Name, QueueID: q.QueueID}
		g.Queues = append(g.Queues, QueueProgress{q, queue, b.postponed(name, q)})
	}
	return g, true
}

// postponed counts the messages that a group is not working on and cannot get now: those whose
// invisible time was changed, all of an ordered queue that has such a message, and all of a lite topic
// without a subscriber.
func (b *Broker) postponed(group string, q protocol.ConsumeStats) (sum int64) {
	for part := range b.progress.Parts(group, q) {
		n, ordered := b.popState.Postponed(group, part.Topic, part.QueueID)
		isLite := q.QueueID == protocol.AllQueues
		blocked := n > 0 && (ordered || isLite)
		if blocked || isLite && !b.progress.Lite.Reads(group, part.Topic) {
			n = part.Lag()
		}
		sum += n
	}
	return sum
}

// OnlineGroups returns the consumer groups that have members.
func (b *Broker) OnlineGroups() []string { return b.members.Names() }

// PromptCommits ends a group's long polls, so that its members pull and commit again.
func (b *Broker) PromptCommits(group string) { b.pull.PromptCommits(group) }

// BroadcastOffsets queries the offsets of a broadcasting group's members, and returns the
// lowest in each queue of this broker. It is 0 where a member has none or does not respond.
func (b *Broker) BroadcastOffsets(ctx context.Context, group string) map[message.Queue]int64 {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	lowest := make(map[message.Queue]int64)
	for _, peer := range b.members.Peers(group) {
		for _, topic := range b.members.Topics(group) {
			var offsets map[message.Queue]int64
			if resp, err := protocol.Call(ctx, peer, &protocol.PeerConsumerStatusRequest{Group: group, Topic: topic}); err == nil {
				offsets = resp.Offsets
			}
			config, _ := b.meta.Topics.Get(topic)
			for id := range config.ReadQueues {
				q := message.Queue{Topic: topic, BrokerName: b.env.Name, QueueID: id}
				if before, ok := lowest[q]; !ok || offsets[q] < before {
					lowest[q] = offsets[q]
				}
			}
		}
	}
	return lowest
}

// rate derives a per-second rate from a counter, over windows of a second or more.
type rate struct {
	mu    sync.Mutex // guards the fields below
	start time.Time  // of the current window
	base  int64      // the counter at start
	value float64    // of the last complete window
	known bool
}

func (r *rate) perSecond(now time.Time, counter *metrics.Meter) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, d := counter.Total().Count, now.Sub(r.start)
	if d < time.Second {
		if r.known || d <= 0 {
			return r.value
		}
		return float64(n-r.base) / d.Seconds()
	}
	r.value, r.known = float64(n-r.base)/d.Seconds(), true
	r.start, r.base = now, n
	return r.value
}

// Names returns the broker's topics, and its consumer and producer groups. It may have stopped.
func (b *Broker) Names() (topicNames, groupNames []string) {
	for _, c := range b.meta.Topics.All() {
		topicNames = append(topicNames, c.Name)
	}
	for _, c := range b.meta.Groups.All() {
		groupNames = append(groupNames, c.Name)
	}
	for name := range b.members.AllProducers() {
		groupNames = append(groupNames, name)
	}
	return topicNames, groupNames
}
