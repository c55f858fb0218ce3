package litetopics

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/message"
)

// dropUnusedParentOffsets deletes the offsets that bound groups have in their parents' own queues,
// once they read only the lite topics. While the lite consumers are stopped, those offsets would keep consumed messages.
func (s *Service) dropUnusedParentOffsets(ctx context.Context) error {
	if !s.Meta.KeepsUnconsumed() {
		return nil
	}
	for _, group := range s.Groups() {
		parent := s.Meta.Groups.Lite(group).Parent
		if !s.hasUnusedOffsets(group, parent) {
			continue
		}
		needed, err := s.needsParent(ctx, group, parent)
		if err == nil && !needed {
			drop := func() error { return s.dropOffsets(ctx, group, parent) }
			err = s.leaveParent(ctx, group, parent, func() error { return s.Pop.AsMaster(ctx, drop) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hasUnusedOffsets reports whether a group keeps messages by offsets in its parent that none of its clients moves.
func (s *Service) hasUnusedOffsets(group, parent string) bool {
	return s.Meta.KeepsUnconsumed() && parent != "" && s.Mode(group, parent) == progress.ModeBecomingLite
}

// SkipParent precedes a reset of a group to the end of a topic, within BeginWrite. It deletes unused offsets,
// which would keep the next message without a lite topic. They stay for a pending one that no other group gets.
func (s *Service) SkipParent(ctx context.Context, group, parent string) error {
	if !s.hasUnusedOffsets(group, parent) {
		return nil
	}
	defer s.leavers.add(group, parent)()
	isLastReader := s.skipsUnnamed(parent, s.leavers.of(parent)...)
	if isLastReader {
		if err := s.Replica.AwaitDispatched(ctx); err != nil {
			return err
		}
		if found, err := s.hasPendingUnnamed(ctx, parent); found || err != nil {
			return err
		}
	}
	return s.dropOffsets(ctx, group, parent)
}

// leaveParent follows needsParent, and repeats it for the sends that it may have missed. It calls drop unless one of them needs the offsets.
func (s *Service) leaveParent(ctx context.Context, group, parent string, drop func() error) error {
	defer s.leavers.add(group, parent)()
	if err := s.Replica.AwaitDispatched(ctx); err != nil {
		return err
	}
	if needed, err := s.needsParent(ctx, group, parent); needed || err != nil {
		return err
	}
	return drop()
}

// needsParent reports whether a group has an unfinished message that no lite topic would give it.
func (s *Service) needsParent(ctx context.Context, group, parent string) (bool, error) {
	if found, err := s.hasPendingUnnamed(ctx, parent); found || err != nil {
		return true, err
	}
	return s.hasStored(group, parent, func(v message.View) bool { return s.IsOnlyInParent(group, v) }), nil
}

func (s *Service) dropOffsets(ctx context.Context, group, parent string) error {
	matches := func(g, topic string, _ int) bool { return g == group && topic == parent }
	if err := s.Pop.Forget(ctx, matches, func() { s.Meta.Offsets.DeleteQueues(group, matches) }); err != nil {
		return err
	}
	s.Env.Log.Info("the consumer group reads only lite topics now, so its offsets in their parent are deleted", "group", group, "topic", parent)
	defer s.Replica.ReplicateCommit(ctx, true)
	return s.Meta.SaveOffsets(group)
}
