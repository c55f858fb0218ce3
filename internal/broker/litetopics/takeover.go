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
	b, err := s.countBacklog(ctx, q.Group, q.Topic)
	if err != nil || b == (backlog{}) {
		return err
	}
	advice := "run the group without LiteTopics until these messages are finished, and then turn it on"
	if b.waiting > 0 || b.pending > 0 {
		advice += "; new messages need Message.LiteTopic"
	}
	return protocol.Errorf(protocol.InvalidParameter, "group %s has a backlog in topic %s that a consumer with LiteTopics cannot take over (%s): %s",
		q.Group, q.Topic, b, advice)
}

// backlog counts the unfinished messages that a lite consumer cannot take over.
type backlog struct {
	waiting int64 // that the lite topics lack
	popped  int64 // running, or they would lose their wait
	retries int64 // of pulled messages
	pending int64 // scheduled or prepared, without a lite topic
}

func (b backlog) String() string {
	var parts []string
	add := func(state string, n int64) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s: %d", state, n))
		}
	}
	add("waiting without a lite topic", b.waiting)
	add("running or retrying", b.popped+b.retries)
	add("scheduled or in a transaction, without a lite topic", b.pending)
	return strings.Join(parts, "; ")
}

// countOutsideParent is countBacklog without the parent's own queues.
func (s *Service) countOutsideParent(ctx context.Context, group, parent string) (b backlog, _ error) {
	retryTopic := message.RetryTopic(group)
	// Pending messages first, because they move to the queues.
	_, err := s.HasPending(ctx, func(v message.View) bool {
		switch topic := string(v.Topic()); {
		case topic == retryTopic:
			b.retries++
		case topic == parent && unnamed(v):
			b.pending++
		}
		return false
	})
	if err != nil {
		return b, err
	}
	for id := range s.Storage.Store().QueueCount(retryTopic) {
		b.retries += s.Queue(progress.Scope{Group: group}, retryTopic, id).Lag()
	}
	return b, nil
}

func (s *Service) countBacklog(ctx context.Context, group, parent string) (backlog, error) {
	b, err := s.countOutsideParent(ctx, group, parent)
	if err != nil {
		return b, err
	}
	st, scope := s.Storage.Store(), progress.Scope{Group: group}
	for id := range st.QueueCount(parent) {
		key, next := pop.Key{Group: group, Topic: parent, Queue: id}, s.Queue(scope, parent, id).Next()
		for v := range s.Storage.Messages(parent, id, next) {
			switch offset := v.QueueOffset(); {
			case s.Pops.IsBusy(key, offset):
				b.popped++
			case !s.Pop.HasFinished(key, offset) && s.IsOnlyInParent(group, v):
				b.waiting++
			}
		}
	}
	return b, nil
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

// carryProgress finishes in the lite topics of a parent what a group has finished in the parent's own queues.
// Removals are paused.
func (s *Service) carryProgress(ctx context.Context, group, parent string) error {
	for queue, offset := range s.FinishedInParent(group, parent) {
		s.Meta.Offsets.Set(group, queue, 0, offset)
	}
	return s.carryTo(ctx, group, parent, func(string) bool { return false })
}

// carryAgain is carryProgress for a new lite consumer of a bound group that has read the parent's own queues.
// A failure only repeats messages.
func (s *Service) carryAgain(ctx context.Context, group, parent string) error {
	b, err := s.countOutsideParent(ctx, group, parent)
	if err != nil || b.retries > 0 { // the offsets in the parent have passed those
		return err
	}
	parentMove := s.Meta.Offsets.LastMove(group, parent, 0)
	wasResetAlone := func(queue string) bool { return s.Meta.Offsets.LastMove(group, queue, 0) > parentMove }
	return s.carryTo(ctx, group, parent, wasResetAlone)
}

func (s *Service) carryTo(ctx context.Context, group, parent string, skips func(queue string) bool) error {
	for queue := range maps.Collect(s.Meta.LiteQueues(parent)) { // collected, because each one waits for a lock
		if skips(queue) {
			continue
		}
		if err := s.Pop.CarryToLiteTopic(ctx, group, queue); err != nil {
			return err
		}
	}
	if err := s.Replica.AwaitDispatched(ctx); err != nil {
		return err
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
