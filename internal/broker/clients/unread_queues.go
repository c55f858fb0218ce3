package clients

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Members with different strategies leave queues unread. A heartbeat names no strategy, so a master
// looks for the effect: a backlog that stands still, in a queue that no member says it holds.

const (
	// UnreadInterval is the time between two such checks.
	UnreadInterval = 30 * time.Second
	// unreadChecks of them in a row span more than a client's route refresh and rebalance.
	unreadChecks = 3
)

// backlogs is the result of one check of a consumer group.
type backlogs struct {
	members []string
	offsets map[message.Queue]int64 // the consumer offsets of the queues with waiting messages
	unread  map[message.Queue]int   // for how many checks no member has held a queue
}

// UnreadChecker returns the periodic task that warns of unread queues.
func (h *Handlers) UnreadChecker() func(context.Context) {
	var last map[string]backlogs
	return func(ctx context.Context) {
		next := make(map[string]backlogs)
		for _, group := range h.Members.Names() {
			if h.sharesQueues(group) {
				next[group] = h.checkUnread(ctx, group, last[group])
			}
		}
		last = next
	}
}

// sharesQueues reports whether several members divide this master's queues. Different subscriptions have their own warning.
func (h *Handlers) sharesQueues(group string) bool {
	differ, _ := h.Members.Differ(group)
	return h.Progress.Replica.Role().Master && !differ && !h.Members.Broadcasts(group) && len(h.Members.Members(group)) > 1
}

func (h *Handlers) checkUnread(ctx context.Context, group string, before backlogs) backlogs {
	now := backlogs{members: h.Members.Members(group), offsets: h.waitingQueues(group), unread: make(map[message.Queue]int)}
	if !slices.Equal(now.members, before.members) {
		return now
	}
	var stalled []message.Queue
	for q, offset := range now.offsets {
		previous, waited := before.offsets[q]
		if waited && previous == offset {
			stalled = append(stalled, q)
		}
	}
	due := make(map[string][]int) // queue IDs by topic
	for _, q := range h.unheld(ctx, group, now.members, stalled) {
		now.unread[q] = before.unread[q] + 1
		if now.unread[q] == unreadChecks {
			due[q.Topic] = append(due[q.Topic], q.QueueID)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(due)) {
		slices.Sort(due[topic])
		h.env.Log.Warn("messages wait in queues that no consumer of the group holds: give all its consumers the same strategy, which must assign every queue",
			"group", group, "topic", topic, "queues", due[topic], risk.Stalled())
	}
	return now
}

// waitingQueues returns the consumer offsets of the queues with a backlog that a member should pull.
func (h *Handlers) waitingQueues(group string) map[message.Queue]int64 {
	offsets := make(map[message.Queue]int64)
	settings, _ := h.Meta.Groups.Get(group)
	locks := h.Locks.Locks(group, time.Now()) // an orderly handover waits for the former owner's handler
	for stats := range h.Progress.Queues(h.Progress.Scope(group)) {
		q := message.Queue{Topic: stats.Topic, BrokerName: h.env.Name, QueueID: stats.QueueID}
		topic, _ := h.Meta.Topics.Get(q.Topic)
		_, subscribed := h.Members.Subscription(group, q.Topic)
		assignable := subscribed && topic.Perm&protocol.PermRead != 0 && locks[q] == ""
		popped := q.QueueID == protocol.AllQueues || stats.InFlight > 0 || settings.RequestModes[q.Topic].Pop
		if assignable && !popped && stats.Lag() > 0 {
			offsets[q] = stats.ConsumerOffset
		}
	}
	return offsets
}

// unheld removes the queues that a member holds. It returns none if a member does not respond, or
// if no member lists any queue, because some clients never do.
func (h *Handlers) unheld(ctx context.Context, group string, members []string, queues []message.Queue) []message.Queue {
	held := make(map[message.Queue]bool)
	for _, id := range members {
		if len(queues) == 0 {
			return nil
		}
		info, err := callMember(ctx, h.Members, group, id, statusTimeout, &protocol.GetConsumerRunningInfoRequest{Group: group, ClientID: id})
		if err != nil {
			return nil // it may hold them
		}
		for _, q := range info.Queues {
			held[message.Queue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID}] = true
		}
		for _, q := range info.PopQueues {
			held[message.Queue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID}] = true
		}
		queues = slices.DeleteFunc(queues, func(q message.Queue) bool {
			return held[q] || held[message.Queue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: protocol.AllQueues}]
		})
	}
	if len(held) == 0 {
		return nil
	}
	return queues
}
