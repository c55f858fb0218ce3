package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// memberTimeout limits the query of a broadcasting member's offsets.
const memberTimeout = 2 * time.Second

// removal is a change that lowers a topic's read queues.
type removal struct {
	topic    string
	from, to int
}

func (r removal) refuse(format string, args ...any) error {
	return protocol.Errorf(protocol.IllegalOperation, "topic %s can't go from %d to %d read queues: "+format, append([]any{r.topic, r.from, r.to}, args...)...)
}

// guardRemovedQueues is checkRemovedQueues, but leaves the read queues in c as they are if the check
// would give up durable messages. The topic is then marked as draining, so that the same request
// is not refused once a group has subscribed.
func (h *Handlers) guardRemovedQueues(c *protocol.TopicConfig) error {
	old, _ := h.Meta.Topics.Get(c.Name)
	had, draining := h.Meta.BacklogQueues(c.Name), topics.IsDraining(old.Attributes)
	shrinks := 0 < c.ReadQueues && c.ReadQueues < had
	isRemoved := func(q store.QueueID) bool { return q.Topic == c.Name && q.ID >= c.ReadQueues }
	keeps := shrinks && h.KeepsDurableIn(isRemoved)
	refusal := h.checkRemovedQueues(*c, keeps)
	switch {
	case refusal != nil && !(shrinks && draining):
		return refusal
	case refusal != nil || keeps:
		h.Env.Log.Warn("a topic keeps its read queues, because they hold durable messages: consume those, and repeat the change",
			"topic", c.Name, "readQueues", had, "requested", c.ReadQueues)
		c.ReadQueues = had
		c.Attributes = topics.WithDraining(c.Attributes, true)
	case draining && c.ReadQueues <= c.WriteQueues:
		c.Attributes = topics.WithDraining(c.Attributes, false)
	}
	return nil
}

// checkRemovedQueues refuses to lower a topic's read queues while a consumer has a backlog
// in those that go. Messages without a known consumer only cause a warning, unless they are kept.
//
// Differs: RocketMQ makes the backlog unreadable.
func (h *Handlers) checkRemovedQueues(c protocol.TopicConfig, kept bool) error {
	old, _ := h.Meta.Topics.Get(c.Name)
	r := removal{c.Name, old.ReadQueues, c.ReadQueues}
	if c.ReadQueues > 0 {
		r.from = h.Meta.BacklogQueues(c.Name)
	}
	var stored int64
	for id, st := r.to, h.Storage.Store(); r.to >= 0 && id < r.from; id++ {
		stored += st.MaxOffset(c.Name, id) - st.MinOffset(c.Name, id)
	}
	if stored == 0 {
		return nil
	}
	if topics.IsCompacted(old.Attributes) {
		return r.refuse("it is compacted, so those queues hold current values; delete their keys and compact it first")
	}
	for _, stored := range h.Meta.LiteQueues(c.Name) {
		if r.to > 0 && stored.Min < stored.Max { // migrations and exports find lite messages only in readable queues
			return r.refuse("its lite topics may have messages in those queues; lower only the write queues, and wait until retention has emptied the others")
		}
	}
	readers := h.consumersOf(c.Name)
	for s := range h.Progress.Scopes() {
		if groups.Keeps(h.Progress.Subscriptions(s).Of(c.Name)) && !slices.Contains(readers, s.Group) {
			readers = append(readers, s.Group)
		}
	}
	if len(readers) == 0 && !kept {
		h.Env.Log.Warn("removed queues hold messages: raise the read queues to consume them", "topic", c.Name, "messages", stored, "readQueues", c.ReadQueues,
			risk.Stalled())
	}
	for _, group := range readers {
		if err := h.checkGroupDone(r, group); err != nil {
			return err
		}
	}
	return nil
}

func (h *Handlers) checkGroupDone(r removal, group string) error {
	if h.Progress.IsBound(group, r.topic) && !h.Meta.HasOffsets(group, r.topic) { // lite topics stay readable while any queue is
		if r.to > 0 {
			return nil
		}
		return r.checkBacklog("group "+group, func(int) (lag int64) {
			for _, q := range h.Progress.Backlog(group, r.topic) {
				lag += q.Lag()
			}
			return lag
		})
	}
	if !h.Members.Broadcasts(group) {
		scope := h.Progress.Scope(group)
		return r.checkBacklog("group "+group, func(id int) int64 { return h.Progress.Queue(scope, r.topic, id).Lag() })
	}
	// The members of a broadcasting group store their own offsets.
	ctx, cancel := context.WithTimeout(h.Env.Tasks.Context(), memberTimeout)
	defer cancel()
	peers := h.Members.Peers(group)
	err := node.Each(slices.Sorted(maps.Keys(peers)), func(clientID string) error {
		who := "consumer " + clientID + " of group " + group
		status, err := protocol.Call(ctx, peers[clientID], &protocol.PeerConsumerStatusRequest{Group: group, Topic: r.topic})
		switch {
		case errors.Is(err, protocol.ErrNotSupported):
			h.Env.Log.Warn("a consumer cannot report its offsets: removed queues may have a backlog", "topic", r.topic, "group", group, "client", clientID,
				risk.Unprotected())
			return nil
		case err != nil:
			return r.refuse("%s does not report its offsets: %v; try again, or stop it", who, err)
		}
		return r.checkBacklog(who, func(id int) int64 {
			st, offset := h.Storage.Store(), status.Offsets[message.Queue{Topic: r.topic, BrokerName: h.Env.Name, QueueID: id}]
			return st.MaxOffset(r.topic, id) - max(offset, st.MinOffset(r.topic, id))
		})
	})
	if first, ok := errors.AsType[*protocol.Error](err); ok { // a response has room for one
		return first
	}
	return err
}

// checkBacklog refuses r if a reader lags in a removed queue.
func (r removal) checkBacklog(who string, lag func(queue int) int64) error {
	for id := r.to; id < r.from; id++ {
		if backlog := lag(id); backlog > 0 {
			return r.refuse("%s has %d unconsumed messages in queue %d; lower only the write queues and wait, or skip the backlog", who, backlog, id)
		}
	}
	return nil
}
