package broker

import (
	"context"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/metrics"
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
	Queues   []QueueProgress // unordered
}

// QueueProgress is a group's position in a queue that it subscribes to or has
// committed in.
type QueueProgress struct {
	Queue        message.Queue
	Min, Max     int64
	Committed    int64     // -1 = none
	LastConsumed time.Time // store time of the message before Committed, if known

	Postponed          int64 // of InFlight, those whose invisible time was changed
	InFlight, Finished int64 // as in protocol.ConsumeStats
}

// Group returns a snapshot of a consumer group, or false if it is unknown.
func (b *Broker) Group(name string) (Group, bool) {
	members, online := b.members.Snapshot(name)
	if _, known := b.meta.Groups.Get(name); !online && !known && len(b.meta.Offsets.Group(name)) == 0 {
		return Group{}, false
	}
	g := Group{Group: members, Pulled: b.pullers.Of(name), Locks: b.locks.Locks(name, time.Now())}
	_, g.Conflict = b.members.Differ(name)

	st := b.storage.Store()
	for k, offset := range b.queuesOf(name, members) {
		p := QueueProgress{Queue: message.Queue{Topic: k.Topic, BrokerName: b.env.Name, QueueID: k.Queue}, Committed: offset}
		p.Max, p.Min = st.MaxOffset(k.Topic, k.Queue), st.MinOffset(k.Topic, k.Queue)
		if p.Max == 0 && message.IsRetryTopic(k.Topic) {
			continue // nothing has failed yet
		}
		if offset > 0 {
			p.LastConsumed, _ = b.storage.StoreTimeBefore(k.Topic, k.Queue, offset) // zero if unreadable
		}
		p.InFlight, p.Finished = b.popState.Progress(name, k.Topic, k.Queue, max(offset, p.Min))
		p.Postponed = b.popState.Postponed(name, k.Topic, k.Queue)
		g.Queues = append(g.Queues, p)
	}
	return g, true
}

// OnlineGroups returns the consumer groups that have members.
func (b *Broker) OnlineGroups() []string { return b.members.Names() }

// PromptCommits ends a group's long polls, so that its members pull and commit again.
func (b *Broker) PromptCommits(group string) { b.pull.PromptCommits(group) }

// BroadcastOffsets asks a broadcasting group's members for their offsets, and returns the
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
