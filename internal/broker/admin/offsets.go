package admin

import (
	"cmp"
	"context"
	"maps"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

func (h *Handlers) handleOffsets(mux node.Mux) {
	node.Handle(mux, h.resetOffset, access.Admin, node.MasterOnly, node.Replicated, node.GivesUp)
	node.Handle(mux, h.cloneGroupOffset, access.Admin, node.MasterOnly, node.Replicated, node.NeedsSettings, node.NeedsOffsets)
}

// resetOffset moves a consumer group within a topic. Java: resetOffset with
// useServerSideResetOffset; for a broadcasting group, without it.
//
// Differs: RocketMQ does not wake long polls, forgets undelivered resets at a
// restart, accepts an offset one past the end, and lets the commit in the redirected
// pull restore the old offset.
func (h *Handlers) resetOffset(ctx context.Context, _ *node.Session, q *protocol.ResetOffsetRequest) (*protocol.ResetOffsetResponse, error) {
	topic, topicErr := h.Meta.Topic(q.Topic)
	if err := cmp.Or(h.Meta.CheckGroupName(q.Group), topicErr, h.Meta.RequireGroup(q.Group)); err != nil {
		return nil, err
	}
	backwardOnly := q.BackwardOnly && q.Offset == nil && !h.Env.Policy.AlwaysForceReset // Java never sets isForce with an offset
	skipsAll := q.Time.IsZero() && q.QueueID < 0 && q.Offset == nil && !backwardOnly
	if skipsAll {
		if err := h.SkipParent(ctx, q.Group, q.Topic); err != nil {
			return nil, err
		}
	}
	first, last := 0, topic.ReadQueues-1
	bound := h.Progress.IsBound(q.Group, q.Topic)
	onlyLite := bound && !h.Meta.HasOffsets(q.Group, q.Topic)
	switch {
	case onlyLite && (q.QueueID >= 0 || q.Offset != nil):
		return nil, protocol.Errorf(protocol.InvalidParameter, "group %s reads the lite topics of %s, not its queues: reset it to a time", q.Group, q.Topic)
	case onlyLite:
		last = -1
	case q.QueueID > last:
		return nil, h.Meta.NoQueue(topic.Name, q.QueueID, topic.ReadQueues)
	case q.QueueID >= 0:
		first, last = q.QueueID, q.QueueID
	case q.Offset != nil:
		return nil, protocol.Errorf(protocol.InvalidParameter, "reset of group %s in topic %s to offset %d: name a queue ID too", q.Group, q.Topic, *q.Offset)
	}
	targets := make(map[int]int64, last-first+1)
	floors := h.ResetFloors(q.Group, q.Topic)
	for id := first; id <= last; id++ {
		if err := ctx.Err(); err != nil {
			return nil, err // nothing has changed yet
		}
		offset, err := h.resetTarget(q, id, floors[id])
		if err != nil {
			return nil, err
		}
		targets[id] = offset
	}
	move := h.Meta.ResetOffset
	broadcasts := h.Members.Broadcasts(q.Group)
	if broadcasts {
		if backwardOnly {
			return nil, protocol.Errorf(protocol.RequestCodeNotSupported,
				"reset of broadcasting group %s: only its members know their offsets; set isForce=true", q.Group)
		}
		h.resetMembers(q, targets)
		isSubscribed := h.Progress.Subscriptions(h.Progress.Scope(q.Group)).Of(q.Topic).State != ""
		if !isSubscribed && q.Topic != message.RetryTopic(q.Group) {
			return &protocol.ResetOffsetResponse{Offsets: targets}, nil
		}
		move = h.Meta.Offsets.Set // the broker keeps messages by these offsets, which no member commits
	}
	moves := make(map[int]int64, len(targets))
	for id, offset := range targets {
		committed, ok := h.Meta.Offsets.Query(q.Group, q.Topic, id)
		_, hasFloor := floors[id]
		keepsReplacement := hasFloor && ok && offset == committed && q.Topic == message.RetryTopic(q.Group) // a move would end its mark
		switch {
		case keepsReplacement:
		case !backwardOnly || ok && offset <= committed:
			moves[id] = offset
		case ok:
			targets[id] = committed
		default:
			delete(targets, id)
		}
	}
	h.Progress.Use(q.Group, lite.Topic(q.Topic).Owner())
	// The lite topics first, because retention compares them with the parent again after a move there.
	var err error
	switch {
	case q.QueueID >= 0:
	case bound:
		targets[protocol.AllQueues], err = h.resetLite(ctx, q, backwardOnly)
	case h.Meta.Offsets.HasLite(q.Group, q.Topic): // the parent keeps nothing that the group has finished there
		_, err = h.resetLite(ctx, q, true)
	}
	if err != nil {
		return nil, err
	}
	if err := h.ForgetPopped(ctx, func(group, topic string, id int) bool {
		_, moved := moves[id]
		return moved && group == q.Group && topic == q.Topic
	}, func() {
		for id, offset := range moves {
			move(q.Group, q.Topic, id, offset)
		}
	}); err != nil {
		return nil, err
	}
	if !broadcasts && len(moves) > 0 {
		h.announceReset(q.Group, q.Topic, max(q.QueueID, protocol.AllQueues))
	}
	h.Progress.OffsetsSet(q.Group, lite.Topic(q.Topic).Owner())
	h.Env.Log.Info("consumer group reset", "group", q.Group, "topic", q.Topic, "offsets", targets)
	if err := h.Meta.SaveOffsets(q.Group); err != nil {
		return nil, err
	}
	return &protocol.ResetOffsetResponse{Offsets: targets}, nil
}

// resetTarget returns the offset that a reset selects in one queue. The messages below floor count as deleted.
func (h *Handlers) resetTarget(q *protocol.ResetOffsetRequest, id int, floor int64) (int64, error) {
	switch st := h.Storage.Store(); {
	case q.Offset != nil:
		low, high := st.MinOffset(q.Topic, id), st.MaxOffset(q.Topic, id)
		if at := *q.Offset; at < low || at > high {
			return 0, protocol.Errorf(protocol.SystemError, "offset %d %s %s queue %d, whose offsets are %d to %d",
				at, remark.OutsideQueue, q.Topic, id, low, high)
		}
		if *q.Offset < floor {
			return 0, protocol.Errorf(protocol.SystemError, "offset %d %s %s queue %d: the broker is full, and has reused the room "+
				"of the finished messages; use an offset from %d on", *q.Offset, remark.OutsideQueue, q.Topic, id, floor)
		}
		return *q.Offset, nil
	case q.Time.IsZero():
		return st.MaxOffset(q.Topic, id), nil
	default:
		offset, err := st.OffsetByTime(q.Topic, id, wholeMillis(q.Time), store.LowerBoundary)
		return max(offset, floor), h.Storage.ReadError(err)
	}
}

// announceReset makes a member pull although its cache is full. The notification has no offset: a
// member that got one from both it and a pull would repeat the messages that it has handled in between.
func (h *Handlers) announceReset(group, topic string, queueID int) {
	notice := &protocol.NotifyConsumerIDsChangedRequest{Group: group, Reset: message.Queue{Topic: topic, BrokerName: h.Env.Name, QueueID: queueID}}
	for _, peer := range h.Members.Peers(group) {
		h.Env.Notify(peer, notice)
	}
}

// resetMembers sends a reset to the connected members of a broadcasting group,
// which store their own offsets. Disconnected members miss it.
func (h *Handlers) resetMembers(q *protocol.ResetOffsetRequest, targets map[int]int64) {
	notice := &protocol.ResetConsumerOffsetRequest{Group: q.Group, Topic: q.Topic, Time: q.Time, Offsets: make(map[message.Queue]int64, len(targets))}
	for id, offset := range targets {
		notice.Offsets[message.Queue{Topic: q.Topic, BrokerName: h.Env.Name, QueueID: id}] = offset
	}
	peers := h.Members.Peers(q.Group)
	for _, peer := range peers {
		h.Env.Notify(peer, notice)
	}
	h.Env.Log.Info("broadcasting group reset", "group", q.Group, "topic", q.Topic, "members", len(peers), "offsets", targets)
}

// cloneGroupOffset gives one group the offsets of another.
//
// Differs: connected members move at once. In RocketMQ they overwrite the clone.
func (h *Handlers) cloneGroupOffset(ctx context.Context, _ *node.Session, q *protocol.CloneGroupOffsetRequest) (*protocol.CloneGroupOffsetResponse, error) {
	var topicErr error
	if q.Topic != "" {
		_, topicErr = h.Meta.Topic(q.Topic)
	}
	if err := cmp.Or(h.Meta.CheckGroupName(q.From), h.Meta.RequireGroup(q.From), topicErr, h.Meta.CheckGroupName(q.To)); err != nil {
		return nil, err
	}
	if _, err := h.Meta.UseGroup(q.To); err != nil {
		return nil, err
	}
	h.Progress.CloneSubscriptions(q.From, q.To, q.Topic)
	moves := h.Meta.Offsets.Group(q.From)
	maps.DeleteFunc(moves, func(k offsets.Key, _ int64) bool {
		return q.Topic != "" && lite.Topic(k.Topic).Owner() != q.Topic || q.From == q.To || k.Topic == message.RetryTopic(q.From)
	})
	if err := h.ForgetPopped(ctx, func(group, topic string, id int) bool {
		_, moved := moves[offsets.Key{Topic: topic, Queue: id}]
		return moved && group == q.To
	}, func() {
		move := h.Meta.Offsets.Set
		if h.Members.Known(q.To) {
			move = h.Meta.ResetOffset
		}
		for k, offset := range moves {
			if _, still := h.Meta.Offsets.Query(q.From, k.Topic, k.Queue); still { // a lite topic may have expired
				move(q.To, k.Topic, k.Queue, offset)
			}
		}
	}); err != nil {
		return nil, err
	}
	announced := make(map[string]bool)
	for k := range moves {
		if topic := lite.Topic(k.Topic).Owner(); !announced[topic] {
			announced[topic] = true
			h.announceReset(q.To, topic, protocol.AllQueues)
		}
	}
	if q.Topic != "" && len(moves) > 0 {
		h.Progress.OffsetsSet(q.To, q.Topic)
	} else if q.Topic == "" {
		h.Progress.OffsetsSet(q.To, h.Progress.Scope(q.From).Topics...)
	}
	h.Env.Log.Info("offsets of a consumer group cloned", "from", q.From, "to", q.To, "topic", q.Topic)
	if err := h.Meta.SaveOffsets(q.To); err != nil {
		return nil, err
	}
	return &protocol.CloneGroupOffsetResponse{}, nil
}
