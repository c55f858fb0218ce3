package pull

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/longpoll"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Config holds the settings and the broker parts that pulls use.
type Config struct {
	SlaveReadBytes int64 // lag beyond which a consumer is sent to a slave; 0 = never
	MaxMessages    int   // of one response. Java: maxTransferCountOnMessageInMemory

	Storage *storage.Storage
	Meta    *metadata.Metadata
	Replica *replication.Replica
	Members *groups.Registry
	Pullers *groups.Pullers
	Waiters *longpoll.Waiters
	Scanner *scan.Scanner
	Stats   *stats.Stats
	Chaos   chaos.Hooks

	// Use begins or renews a subscription. Only a pull shows what another client has assigned.
	Use func(ctx context.Context, group, topic string)
	// Renew is Use for a subscription that is in force. It begins none.
	Renew func(ctx context.Context, group, topic string)
	// Unfinished reads in place of Scanner at an offset that the group has popped.
	Unfinished func(group string, r store.GetRequest, f scan.Filter) (_ store.GetResult, popped bool, _ error)
	// ResetFloors is retain.Policy.ResetFloors.
	ResetFloors func(group, topic string) map[int]int64
	// Replayed reports a consumer that follows a queue from an offset of its own choice.
	Replayed func(ctx context.Context, group string, r store.GetRequest)
}

// Handlers serves pulls.
type Handlers struct {
	Config
	env      node.Env
	prompted atomic.Pointer[string] // the group of the last PromptCommits; a new pointer each time
}

// New registers the handlers with mux.
func New(env node.Env, mux node.Mux, cfg Config) *Handlers {
	h := &Handlers{Config: cfg, env: env}
	node.Handle(mux, h.pull, access.Typed(access.Pull))
	node.Handle(mux, h.checkClientConfig, access.Consume, node.NoLease)
	return h
}

// Offset returns how far a group's connected members have pulled a queue, or -1.
// Java: ConsumerOffsetManager.queryPullOffset.
func (h *Handlers) Offset(group, topic string, queue int) int64 {
	if h.Meta.Offsets.ResetWaits(group, topic, queue) {
		return -1
	}
	return h.Pullers.Offset(group, topic, queue)
}

// OnlyAssigned reports whether a group has no members, and yet a connected consumer pulls a topic.
func (h *Handlers) OnlyAssigned(group, topic string) bool {
	t, _ := h.Meta.Topics.Get(topic)
	for id := range t.ReadQueues {
		if h.Pullers.Offset(group, topic, id) >= 0 {
			return !h.Members.Known(group)
		}
	}
	return false
}

// GroupChanged makes a group's long polls check their permissions and filters again.
func (h *Handlers) GroupChanged(group string) {
	for _, name := range h.Members.Topics(group) {
		topic, _ := h.Meta.Topics.Get(name)
		for id := range topic.ReadQueues {
			h.Waiters.Rouse(name, id)
		}
	}
}

// PromptCommits ends the long polls of a group's members. Clients then pull again at once,
// and each pull carries a commit.
func (h *Handlers) PromptCommits(group string) {
	h.prompted.Store(&group)
	h.GroupChanged(group)
}

// pull reads from a queue, and long-polls if there is nothing new.
// Java: PullMessageProcessor.
func (h *Handlers) pull(ctx context.Context, session *node.Session, q *protocol.PullMessageRequest) (*protocol.PullMessageResponse, error) {
	sel, err := h.check(session, q)
	if err != nil {
		return nil, err
	}
	if q.Peek {
		h.Renew(ctx, q.Group, q.Topic)
	} else {
		h.Use(ctx, q.Group, q.Topic)
	}
	if held := h.Pullers.Offset(q.Group, q.Topic, q.QueueID) >= 0; h.notePuller(session, q) && held {
		defer h.restorePuller(ctx, q)
	}
	incarnation := h.Meta.Incarnation(q.Topic, q.QueueID)
	resp, err := h.serve(ctx, session, q, sel, incarnation)
	if err != nil {
		return nil, err
	}
	return h.withIncarnation(q, resp, incarnation), nil
}

// serve is pull for a valid request, which began in the given incarnation of its queue.
func (h *Handlers) serve(
	ctx context.Context, session *node.Session, q *protocol.PullMessageRequest, sel scan.Filter, incarnation string,
) (*protocol.PullMessageResponse, error) {
	if resp := h.redirect(session, q); resp != nil {
		return resp, nil
	}
	role := h.Replica.Role()
	if q.Commit && role.Master { // as in RocketMQ, a slave ignores the commit
		// Differs: the offset never goes back. This pull may be served after a later
		// commit of the same client or of the queue's next owner.
		commit := h.offsetOf(session, q)
		commit.Offset = q.CommitOffset
		if _, err := h.Meta.Advance(commit); err != nil {
			return nil, err
		}
	}
	resp, err := h.read(ctx, session, q, sel)
	if err != nil || resp.Code != protocol.PullNotFound || q.Suspend <= 0 {
		return resp, err
	}
	needsEpoch := q.Epoch == protocol.AskEpoch && resp.Epoch > 0
	needsIncarnation := q.Incarnation == protocol.AskIncarnation && incarnation != "" && q.Offset > 0
	if needsEpoch || needsIncarnation {
		return resp, nil
	}
	return h.longPoll(ctx, session, q, sel, role)
}

// notePuller records that a session holds the queue, and reports whether that is new.
func (h *Handlers) notePuller(session *node.Session, q *protocol.PullMessageRequest) bool {
	changed := h.Pullers.Note(q.Group, q.Topic, q.QueueID, session.ID, h.Members.Broadcasts(q.Group))
	if changed {
		h.env.Watch.Changed(q.Group)
	}
	return changed
}

// restorePuller lets the owner's long poll claim the queue again. In a rebalance, the last pull
// of the former owner may displace it and then be cancelled.
func (h *Handlers) restorePuller(ctx context.Context, q *protocol.PullMessageRequest) {
	if ctx.Err() != nil {
		h.Waiters.Rouse(q.Topic, q.QueueID)
	}
}

// skipInterval is how long a long poll may hold back that its filter has skipped messages.
// They count as lag until the client commits an offset after them.
const skipInterval = 5 * time.Second

// longPoll waits for messages. It returns an empty response only after q.Suspend, or to
// move the client past messages that do not match.
// Java: PullRequestHoldService.
func (h *Handlers) longPoll(
	ctx context.Context, session *node.Session, q *protocol.PullMessageRequest, sel scan.Filter, role *replication.Role,
) (resp *protocol.PullMessageResponse, err error) {
	deadline, check := time.Now().Add(q.Suspend), time.Now().Add(skipInterval)
	deleted := func() bool {
		_, ok := h.Meta.Topics.Get(q.Topic)
		return !ok
	}
	prompted := h.prompted.Load()
	seen := scan.CursorAt(q.Offset) // advances over skipped messages
	ready := func() bool {
		return h.Storage.Store().MaxOffset(q.Topic, q.QueueID) > seen.Next || h.Meta.Offsets.ResetWaits(q.Group, q.Topic, q.QueueID) || deleted()
	}
	for {
		until := h.Replica.WithinLease(deadline)
		if (sel.Tags != nil || sel.SQL != "") && check.Before(until) {
			until = check
		}
		outcome := h.Waiters.Wait(ctx, q.Topic, q.QueueID, seen.Next, sel.Tags, time.Until(until), ready)
		if err := h.Replica.CheckLease(role); err != nil {
			return nil, err
		}
		switch {
		case outcome == longpoll.Canceled:
			if h.Pullers.Forget(q.Group, q.Topic, q.QueueID, session.ID) {
				h.env.Watch.Changed(q.Group)
			}
			return nil, ctx.Err()
		case outcome == longpoll.Closed:
			return nil, protocol.Errorf(protocol.ServiceNotAvailable, "%s is closed", h.env.Name)
		case outcome == longpoll.Roused || deleted():
			if sel, err = h.check(session, q); err != nil {
				return nil, err
			}
			if ctx.Err() == nil && h.Pullers.Offset(q.Group, q.Topic, q.QueueID) < 0 {
				h.notePuller(session, q)
			}
		}
		if resp := h.redirect(session, q); resp != nil {
			return resp, nil
		}
		if outcome == longpoll.Timeout && until.Equal(check) && check.Before(deadline) {
			if check = h.skipDeadline(q); time.Now().Before(check) {
				h.skipTags(ctx, q, sel, &seen)
				continue
			}
			check = time.Now().Add(skipInterval)
		}
		// The response is still read from the pull's own offset, to which its epoch applies.
		if sel.SQL != "" && outcome == longpoll.Arrived && h.Scanner.SkipUnmatched(h.Storage.Store(), q.Topic, q.QueueID, sel.SQL, &seen) {
			continue
		}
		seen = scan.CursorAt(q.Offset)
		resp, err = h.read(ctx, session, q, sel)
		if err != nil || resp.Code != protocol.PullNotFound || outcome == longpoll.Timeout && until.Equal(deadline) {
			return resp, err
		}
		if group := h.prompted.Load(); group != prompted && *group == q.Group && q.Offset > 0 { // at 0 there is nothing to commit
			resp.Code = protocol.PullRetryImmediately
			return resp, nil
		}
	}
}

// skipDeadline returns when a long poll must report the messages that it has skipped, or
// when to check again if there are none.
func (h *Handlers) skipDeadline(q *protocol.PullMessageRequest) time.Time {
	st, now := h.Storage.Store(), time.Now()
	if st.MaxOffset(q.Topic, q.QueueID) <= q.Offset {
		return now.Add(skipInterval)
	}
	stored, err := st.StoreTime(q.Topic, q.QueueID, q.Offset)
	if err != nil || stored.After(now) { // the read reports the error; a master's clock may be ahead
		return now
	}
	return stored.Add(skipInterval)
}

// skipTags advances a long poll's cursor over the messages that its tag filter skips, so
// that they do not end the next wait.
func (h *Handlers) skipTags(ctx context.Context, q *protocol.PullMessageRequest, sel scan.Filter, seen *scan.Cursor) {
	if st := h.Storage.Store(); sel.Tags != nil && st.MaxOffset(q.Topic, q.QueueID) > seen.Next {
		if got, err := h.get(ctx, st, q, sel); err == nil && got.Status == store.GetNoMatch {
			seen.Next = got.Next
		}
	}
}
