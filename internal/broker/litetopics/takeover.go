package litetopics

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A wildcard consumer takes over a group that has read the parent's own queues, if the lite topics hold all that
// the group has not finished. The master saves the group's progress in the lite topics, then the binding, and
// then deletes the offsets in the parent. So after a crash at any step, some offset keeps each unfinished message.

// ordinaryTopics returns the topics in whose own queues a group has offsets, without its retry topic.
func (s *Service) ordinaryTopics(group string) []string {
	return slices.DeleteFunc(s.Meta.Offsets.TopicsOf(group), func(topic string) bool {
		return message.IsRetryTopic(topic) || !s.Meta.HasOffsets(group, topic)
	})
}

// checkTakeover refuses to bind a group whose ordinary consumers still have work.
func (s *Service) checkTakeover(ctx context.Context, q *protocol.SyncLiteRequest) error {
	topics := s.ordinaryTopics(q.Group)
	if len(topics) == 0 {
		return nil
	}
	if !q.Wildcard { // a binding would shut out its gRPC consumers
		return protocol.Errorf(protocol.InvalidParameter, "group %s reads ordinary topics, or a reset has given it offsets in one: "+
			"let it finish its backlog, and then bind it to topic %s (GroupUpdate.Lite, attribute %s)", q.Group, q.Topic, lite.AttrParent)
	}
	for _, topic := range topics {
		if topic != q.Topic && s.Records(q.Group).Of(topic).State != protocol.SubscriptionDeleted {
			return protocol.Errorf(protocol.InvalidParameter, "group %s also reads topic %s, and a consumer with LiteTopics reads only %s: "+
				"let the group finish that topic, and then delete its subscription (Admin.DeleteSubscription)", q.Group, topic, q.Topic)
		}
	}
	backlog, err := s.describeBacklog(ctx, q.Group, q.Topic)
	if err != nil || backlog == "" {
		return err
	}
	return protocol.Errorf(protocol.InvalidParameter, "group %s has a backlog in topic %s that a consumer with LiteTopics cannot take over (%s): "+
		"set Message.LiteTopic on every send, run the group without LiteTopics until these messages are finished, and then turn it on",
		q.Group, q.Topic, backlog)
}

// describeBacklog counts the messages that the lite topics lack, and those that would lose their attempts and
// their wait. It returns "" if there are none.
func (s *Service) describeBacklog(ctx context.Context, group, parent string) (string, error) {
	var waiting, retrying, pending int64
	retryTopic := message.RetryTopic(group)
	// Pending messages first, because they move to the queues.
	_, err := s.HasPending(ctx, func(v message.View) bool {
		switch topic := string(v.Topic()); {
		case topic == retryTopic:
			retrying++
		case topic == parent && unnamed(v):
			pending++
		}
		return false
	})
	if err != nil {
		return "", err
	}
	st, scope := s.Storage.Store(), progress.Scope{Group: group}
	for id := range st.QueueCount(retryTopic) {
		retrying += s.Queue(scope, retryTopic, id).Lag()
	}
	for id := range st.QueueCount(parent) {
		key, next := pop.Key{Group: group, Topic: parent, Queue: id}, s.Queue(scope, parent, id).Next()
		end, popped := s.Pops.Sparse(key, next)
		retrying += int64(len(s.Pops.Unfinished(key, next, st.MaxOffset(parent, id))))
		if len(popped) > 0 {
			next = end
		}
		for v := range s.Storage.Messages(parent, id, next) {
			if s.IsOnlyInParent(group, v) {
				waiting++
			}
		}
	}
	var parts []string
	add := func(state string, n int64) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s: %d", state, n))
		}
	}
	add("waiting without a lite topic", waiting)
	add("running or retrying", retrying)
	add("scheduled or in a transaction, without a lite topic", pending)
	return strings.Join(parts, "; "), nil
}

// checkMembers refuses a start beside ordinary members, because both would handle each message. One that joins
// later only causes such repeats, so a consumer that has started is not refused.
func (s *Service) checkMembers(session uint64, q *protocol.SyncLiteRequest) error {
	if len(s.ordinaryTopics(q.Group)) == 0 {
		return nil
	}
	s.starters.add(session, q.Group)
	g, _ := s.Members.Snapshot(q.Group)
	assigned, _ := s.Assigned(q.Group, q.Topic)
	isOrdinary := func(m groups.Member) bool { return !s.starters.has(m.Session, q.Group) }
	if len(assigned) > 0 || slices.ContainsFunc(g.Members, isOrdinary) {
		return protocol.Errorf(protocol.InvalidParameter, "group %s has members that run without LiteTopics, and both kinds would handle each message: "+
			"let them finish the backlog, stop them all, and then start this consumer", q.Group)
	}
	return nil
}

// carryProgress gives a group offsets in the lite topics of a parent, after what it has finished in the parent's own
// queues. Removals are paused.
func (s *Service) carryProgress(group, parent string) error {
	for queue, offset := range s.FinishedInParent(group, parent) {
		s.Meta.Offsets.Set(group, queue, 0, offset)
	}
	return s.Meta.SaveOffsets(group)
}

// starters lists the sessions whose lite consumers have reached checkMembers. Such a consumer is a member
// before it subscribes to the lite topics. The zero value is empty.
type starters struct {
	mu  sync.Mutex // guards all; a leaf
	all map[starter]bool
}

type starter struct {
	session uint64
	group   string
}

func (s *starters) add(session uint64, group string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[starter]bool)
	}
	s.all[starter{session, strings.Clone(group)}] = true
}

func (s *starters) has(session uint64, group string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[starter{session, group}]
}

func (s *starters) remove(session uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.all, func(at starter, _ bool) bool { return at.session == session })
}
