package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	maxProducerGroup   = 255  // bytes of a name. Java: Validators.CHARACTER_MAX_LENGTH
	maxHeartbeatGroups = 1000 // consumer groups that one heartbeat can create
	maxSkipsLogged     = 1000
)

var (
	errEmptyGroup = errors.New("the group name is empty")
	errLongGroup  = fmt.Errorf("the group is longer than %d", maxProducerGroup)
)

func (h *Handlers) handleHeartbeats(mux node.Mux) {
	node.Handle(mux, h.heartbeat, access.Typed(access.Heartbeat), node.NoLease)
}

// heartbeat registers a client's groups and notifies their members before it
// responds. Java: ClientManageProcessor.heartBeat.
func (h *Handlers) heartbeat(_ context.Context, session *node.Session, q *protocol.HeartbeatRequest) (*protocol.HeartbeatResponse, error) {
	if q.ClientID == "" {
		return nil, protocol.Errorf(protocol.InvalidParameter, "heartbeat without a client id")
	}
	q = h.validEntries(q)
	if err := h.createGroups(q.Consumers); err != nil {
		return nil, err
	}
	var changes []groups.Change
	var wanted bool
	var skipped int
	if err := session.Register(func() {
		changes, wanted, skipped = h.Members.Heartbeat(time.Now(), session.ID, session.Peer, session.Remote, q)
	}); err != nil {
		return nil, err
	}
	if skipped > 0 {
		err := fmt.Errorf("%d groups have no room: a connection may register %d KiB, and all together %d MiB beyond %d KiB each",
			skipped, groups.SessionBytes>>10, groups.SharedBytes>>20, groups.OwnBytes>>10)
		h.logSkipped(q.ClientID, "groups", "", err)
	}
	var names []string
	for _, c := range q.Consumers {
		if len(changes) > 0 || h.Members.Agree(c.Group) { // merging many different subscriptions is slow
			names = append(names, c.Group)
		}
	}
	h.Progress.MembersChanged(names...)
	h.membersChanged(changes)
	if len(q.Producers) > 0 {
		h.ProducerJoined()
	}
	return &protocol.HeartbeatResponse{SubscriptionsWanted: wanted || q.Fingerprint == 0}, nil
}

// createGroups creates missing consumer groups and their %RETRY% topics. A broadcasting group
// retries nothing, but RocketMQ's tools find its brokers by the route of that topic.
func (h *Handlers) createGroups(consumers []protocol.ConsumerData) error {
	var missing []protocol.TopicConfig
	for _, c := range consumers {
		group, err := h.Meta.UseGroup(c.Group)
		if err != nil {
			return err
		}
		retry := metadata.RetryTopic(group, c.UnitMode)
		if _, exists := h.Meta.Topics.Get(retry.Name); exists || group.RetryQueues <= 0 {
			continue
		}
		retry.Order = slices.ContainsFunc(c.Subscriptions, func(sub protocol.Subscription) bool {
			topic, _ := h.Meta.Topics.Get(sub.Topic)
			return topic.Order
		})
		missing = append(missing, retry)
	}
	if err := h.Meta.CreateSystemTopics(missing...); !vfs.IsDiskFull(err) {
		return err
	}
	return nil // consuming frees the disk. A later heartbeat or the first retry creates the topics
}

// validEntries returns a copy of a heartbeat without illegal names and refused groups, so one bad
// group does not affect the others of the same client.
func (h *Handlers) validEntries(q *protocol.HeartbeatRequest) *protocol.HeartbeatRequest {
	valid := *q
	valid.Producers, valid.Consumers = nil, nil
	skip := func(kind, name string, err error) { h.logSkipped(q.ClientID, kind, name, err) }
	for _, name := range q.Producers { // these never become topics, so any character is legal
		switch {
		case strings.TrimSpace(name) == "":
			skip("producer group", name, errEmptyGroup)
		case len(name) > maxProducerGroup:
			skip("producer group", name, errLongGroup)
		default:
			valid.Producers = append(valid.Producers, name)
		}
	}
	consumers := q.Consumers
	if len(consumers) > maxHeartbeatGroups {
		skip("consumer groups", "", fmt.Errorf("a heartbeat names %d consumer groups: all after the first %d are skipped", len(consumers), maxHeartbeatGroups))
		consumers = consumers[:maxHeartbeatGroups]
	}
	for _, c := range consumers {
		if err := cmp.Or(h.Meta.ValidateGroup(c.Group), h.Meta.AdmitGroup(c.Group)); err != nil {
			skip("consumer group", c.Group, err)
			continue
		}
		all := c.Subscriptions
		c.Subscriptions = nil
		for _, sub := range all {
			if err := message.ValidateTopic(sub.Topic); err != nil {
				skip("topic", sub.Topic, err)
				continue
			}
			c.Subscriptions = append(c.Subscriptions, sub)
		}
		valid.Consumers = append(valid.Consumers, c)
	}
	return &valid
}

// logSkipped logs a skipped heartbeat entry once.
func (h *Handlers) logSkipped(client, kind, name string, err error) {
	entry := skippedEntry{strings.Clone(truncate.Name(client)), kind, strings.Clone(truncate.Name(name))}
	added, full := h.skipped.add(entry)
	if !added {
		return
	}
	h.env.Log.Warn("invalid heartbeat entry skipped",
		"client", entry.client, "kind", kind, "name", entry.name, "bytes", len(name), "reason", truncate.Name(err.Error()))
	if full {
		h.env.Log.Warn("too many invalid heartbeat entries: further ones are not logged")
	}
}

type skippedEntry struct{ client, kind, name string }

// skipLog is the set of entries already logged, up to maxSkipsLogged.
type skipLog struct {
	mu      sync.Mutex // guards entries
	entries map[skippedEntry]bool
}

func (s *skipLog) add(e skippedEntry) (added, full bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries == nil {
		s.entries = make(map[skippedEntry]bool)
	}
	if added = !s.entries[e] && len(s.entries) < maxSkipsLogged; added {
		s.entries[e] = true
	}
	return added, len(s.entries) == maxSkipsLogged
}
