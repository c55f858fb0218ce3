package litetopics

import (
	"cmp"
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A bound group never gets a parent's message that has no lite topic. Whichever comes second, the
// message or the binding, causes a warning. A durable broker refuses it if the message has no other reader.

// CheckUnnamed checks the send of a message without a lite topic, before its append and after it.
func (s *Service) CheckUnnamed(topic string) error {
	leaving := s.leavers.of(topic) // first, because a group is removed only after its change
	if len(leaving) == 0 && !s.Meta.IsParent(topic) {
		return nil
	}
	s.Env.Warnings.Warn(apache.NoLiteTopic(), topic) // a one-way send gets no error
	if s.Meta.Durable() && s.skipsUnnamed(topic, leaving...) {
		return protocol.Errorf(protocol.MessageIllegal,
			"the consumers of topic %s read only its lite topics, so each message needs one: set Message.LiteTopic", topic)
	}
	return s.saveReaders()
}

// saveReaders follows a decision that relies on a group's offsets in a parent. If a crash lost
// its first ones, the group would no longer keep the messages without a lite topic.
func (s *Service) saveReaders() error {
	if !s.Meta.Durable() {
		return nil
	}
	return s.Meta.Offsets.PersistFirst()
}

// PrepareBinding precedes an update of a group. It checks the next parent, which may be "", and reports what the group loses.
// Unless it fails, the caller calls done after the update.
func (s *Service) PrepareBinding(ctx context.Context, session *node.Session, group, parent string) (done func(), _ error) {
	if !s.IsBound(group, parent) { // first, because the cleaner may drop entries of lite topics while it waits
		if err := s.checkRoom(ctx, group, parent); err != nil {
			return nil, err
		}
	}
	by := binderOf(ctx, session, parent)
	if err := s.checkBinding(ctx, by, group, parent); err != nil {
		return nil, err
	}
	return s.beginBinding(ctx, by, group, parent)
}

// beginBinding keeps removals and sends from invalidating the checks of a binding, and reports what the group loses.
// Unless it fails, the caller calls done after the binding.
func (s *Service) beginBinding(ctx context.Context, by binder, group, parent string) (done func(), _ error) {
	resume, err := s.keepLiteBacklog(ctx, group, parent)
	if err != nil {
		return nil, err
	}
	done = resume
	isNewBinding := parent != "" && !s.IsBound(group, parent)
	if s.Meta.Durable() && isNewBinding {
		remove := s.leavers.add(group, parent)
		done = func() {
			remove()
			resume()
		}
		if err := cmp.Or(s.recheckBinding(ctx, by, group, parent), s.saveReaders()); err != nil {
			done()
			return nil, err
		}
	}
	s.ReportBinding(group, parent)
	s.RecordUnbinding(group, parent)
	return done, nil
}

// keepLiteBacklog pauses removals for the binding of a group that reads the parent's own queues. Its lite topics may expire until
// then, so a removal could delete a part of its backlog after the check. Unless it fails, the caller calls resume after the binding.
func (s *Service) keepLiteBacklog(ctx context.Context, group, parent string) (resume func(), _ error) {
	mode := s.Mode(group, parent)
	readsParent := mode == progress.ModeOrdinary || mode == progress.ModeBoundElsewhere
	if parent == "" || !readsParent {
		return func() {}, nil
	}
	resume, err := s.Storage.PauseRemovals(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.checkBacklog(group, parent); err != nil {
		resume()
		return nil, err
	}
	return resume, nil
}

// recheckBinding repeats checkBinding for the sends that it may have missed.
func (s *Service) recheckBinding(ctx context.Context, by binder, group, parent string) error {
	if !s.skipsUnnamed(parent, s.leavers.of(parent)...) {
		return nil
	}
	if err := s.Replica.AwaitDispatched(ctx); err != nil {
		return err
	}
	return s.checkBinding(ctx, by, group, parent)
}

func (s *Service) checkBinding(ctx context.Context, by binder, group, parent string) (err error) {
	if parent == "" || s.IsBound(group, parent) {
		return nil
	}
	if err := cmp.Or(s.checkBacklog(group, parent), s.checkBinder(by, group, parent)); err != nil {
		return err
	}
	refuses, found := s.Meta.Durable() && s.skipsUnnamed(parent, append(s.leavers.of(parent), group)...), false
	// Pending messages first, because they move to the queues. Reading those of all topics is slow.
	if s.Meta.KeepsUnconsumed() {
		found, err = s.hasPendingUnnamed(ctx, parent)
	}
	switch {
	case refuses && err != nil:
		return err
	case err != nil:
		s.Env.Log.Warn("a group was bound without a check for messages that have no lite topic", "group", group, "topic", parent, "err", err,
			risk.Unprotected())
	case !found && !s.hasUnnamed(group, parent):
	case refuses:
		return protocol.Errorf(protocol.InvalidParameter, "topic %s has messages without a lite topic, which group %s would never get: "+
			"consume them without LiteTopics, or first subscribe another, ordinary group to it", parent, group)
	default:
		s.Env.Warnings.Warn(apache.NoLiteTopic(), parent)
	}
	return nil
}

// checkBacklog refuses a group that keeps a message that its lite topic no longer holds. The lite topics
// expire despite a group that has no binding and reads the parent's own queues. It may have got another binding since.
func (s *Service) checkBacklog(group, parent string) error {
	isMissed := func(v message.View) bool { return s.MissesInLiteTopic(group, v) }
	if s.Meta.KeepsUnconsumed() && s.Meta.HasOffsets(group, parent) && s.hasStored(group, parent, isMissed) {
		return protocol.Errorf(protocol.InvalidParameter, "group %s has a backlog in topic %s that the lite topics no longer hold, so no lite consumer "+
			"would get it: first consume it without LiteTopics, or skip it (Admin.SkipBacklog)", group, parent)
	}
	return nil
}

// skipsUnnamed reports whether no subscription would get a message of a parent that has no lite
// topic. It does not count the groups that are leaving.
func (s *Service) skipsUnnamed(parent string, leaving ...string) bool {
	for scope := range s.ScopesIn(parent) {
		// This is ModeLite. Mode would also lock the tables of clients, at each such send.
		isLite := s.IsBound(scope.Group, parent) && !s.Meta.HasOffsets(scope.Group, parent)
		bound := isLite || slices.Contains(leaving, scope.Group)
		if !bound && (groups.Keeps(s.Subscriptions(scope).Of(parent)) || scope.Broadcasting && slices.Contains(scope.Topics, parent)) {
			return false
		}
	}
	return true
}

func unnamed(v message.View) bool {
	_, named := message.PropertyBytes(v.Properties(), lite.Property)
	return !named
}

func (s *Service) hasPendingUnnamed(ctx context.Context, parent string) (bool, error) {
	return s.HasPending(ctx, func(v message.View) bool { return string(v.Topic()) == parent && unnamed(v) })
}

// hasUnnamed reports whether a parent stores a readable message without a lite topic that a group has
// not finished. It reads them only if there are more than its lite topics hold.
func (s *Service) hasUnnamed(group, parent string) bool {
	st, surplus := s.Storage.Store(), int64(0)
	for id := range st.QueueCount(parent) {
		surplus += st.MaxOffset(parent, id) - st.MinOffset(parent, id)
	}
	for queue := range s.Meta.LiteQueues(parent) {
		surplus -= st.MaxOffset(queue, 0) - st.MinOffset(queue, 0)
	}
	return surplus > 0 && s.hasStored(group, parent, unnamed)
}

// hasStored reports whether a readable message of a parent matches that a group has not finished there.
func (s *Service) hasStored(group, parent string, matches func(message.View) bool) bool {
	for id := range s.Storage.Store().QueueCount(parent) {
		committed, _ := s.Meta.Offsets.Query(group, parent, id)
		end, popped := s.Pops.Sparse(pop.Key{Group: group, Topic: parent, Queue: id}, committed)
		for v := range s.Storage.Messages(parent, id, committed) {
			_, waits := slices.BinarySearch(popped, v.QueueOffset())
			isUnfinished := waits || v.QueueOffset() >= end
			if isUnfinished && matches(v) {
				return true
			}
		}
	}
	return false
}
