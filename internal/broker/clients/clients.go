package clients

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/queuelock"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Config holds the settings and the broker parts that the handlers use.
type Config struct {
	ClientExpire   time.Duration
	Events         Events
	Resubscribed   func(group string) // a member's filters changed, so its long polls are outdated
	ProducerJoined func()             // after the heartbeat of a producer; it does not block
	// BeforeCommit and KeepWindow keep a queue's POP state in step with its commits.
	BeforeCommit func(ctx context.Context, q *protocol.UpdateConsumerOffsetRequest, previous int64) error
	KeepWindow   func(ctx context.Context, q *protocol.UpdateConsumerOffsetRequest)
	// FirstPullOffset is pop.Service.FirstPullOffset.
	FirstPullOffset func(ctx context.Context, group, topic string, queue int, start int64) int64
	// ResetFloors is retain.Policy.ResetFloors.
	ResetFloors func(group, topic string) map[int]int64

	Storage  *storage.Storage
	Meta     *metadata.Metadata
	Members  *groups.Registry
	Locks    *queuelock.Table
	Progress *progress.Tracker
}

// Events receives changes of consumer groups. Its methods must not block.
type Events interface {
	MemberJoined(group, client string)
	MemberLeft(group, client, reason string)
	SubscriptionsDiffer(group, how string)
	DuplicateClient(group, client string, addrs []string)
}

// Handlers serves group members.
type Handlers struct {
	Config
	env       node.Env
	conflicts subscriptionConflicts
	skipped   skipLog
	deleted   sync.Map     // the names of deleted topics that still have subscribers
	directs   atomic.Int64 // ConsumeMessageDirectly requests in flight
}

// New registers the handlers with mux.
func New(env node.Env, mux node.Mux, cfg Config) *Handlers {
	h := &Handlers{Config: cfg, env: env}
	h.handleHeartbeats(mux)
	h.handleMembers(mux)
	h.handleOffsets(mux)
	h.handleLocks(mux)
	h.handleRelays(mux)
	return h
}

// SessionClosed removes a connection's client from its groups.
func (h *Handlers) SessionClosed(id uint64) { h.membersChanged(h.Members.ConnClosed(id)) }

// Evict removes a connection from a producer or consumer group that its account may no longer use.
func (h *Handlers) Evict(id uint64, producer, consumer string) {
	changes := h.Members.Unregister(id, &protocol.UnregisterClientRequest{ProducerGroup: producer, ConsumerGroup: consumer})
	for i := range changes {
		changes[i].Reason = "access revoked"
	}
	h.membersChanged(changes)
}

// RevokeLocks frees queues that a client's account may no longer lock, and has the members take them.
func (h *Handlers) RevokeLocks(group, client string, queues []message.Queue) {
	h.Locks.Unlock(group, client, queues)
	h.membersChanged([]groups.Change{{Group: group, Notify: slices.Collect(maps.Values(h.Members.Peers(group)))}})
}

// Expire drops unresponsive clients and expired locks. Java: ClientHousekeepingService.
func (h *Handlers) Expire(now time.Time) {
	h.membersChanged(h.Members.Expire(now, h.ClientExpire))
	h.forgetDeletedTopics()
	if h.Locks.Sweep(now) == queuelock.MaxLocks {
		h.env.Log.Warn("queue lock limit reached: new orderly consumers wait until others close", "locks", queuelock.MaxLocks)
	}
}

// NotifyElected makes consumers refresh their routes. They are connected to slaves
// too, and a former master that hangs would tell them nothing.
func (h *Handlers) NotifyElected() {
	for _, group := range h.Members.Names() {
		for _, peer := range h.Members.Peers(group) {
			h.env.Notify(peer, &protocol.NotifyConsumerIDsChangedRequest{Group: group, Elected: true})
		}
	}
}
