package litetopics

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// dropUnusedParentOffsets deletes the offsets that bound groups have in their parents' own queues,
// once they read only the lite topics. Those offsets would keep every later message.
func (s *Service) dropUnusedParentOffsets(ctx context.Context) error {
	if !s.Meta.KeepsUnconsumed() {
		return nil
	}
	for _, group := range s.Groups() {
		parent := s.Meta.Groups.Lite(group).Parent
		if parent == "" || !s.Meta.HasOffsets(group, parent) || !s.hasOnlyLiteClients(group, parent) {
			continue
		}
		needed, err := s.needsParent(ctx, group, parent)
		if err == nil && !needed {
			err = s.Pop.AsMaster(ctx, func() error { return s.dropOffsets(ctx, group, parent) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) hasOnlyLiteClients(group, parent string) bool {
	g, _ := s.Members.Snapshot(group)
	ordinary := slices.ContainsFunc(g.Members, func(m groups.Member) bool {
		_, known := s.Lite.Status(subscribers.Key{Group: group, ClientID: m.ClientID})
		return !known
	})
	assigned, _ := s.Assigned(group, parent)
	return s.Lite.HasClients(group) && !ordinary && len(assigned) == 0
}

// needsParent reports whether a group has an unfinished message that no lite topic would give it.
func (s *Service) needsParent(ctx context.Context, group, parent string) (bool, error) {
	if found, err := s.hasPendingUnnamed(ctx, parent); found || err != nil {
		return true, err
	}
	return s.hasStored(group, parent, func(v message.View) bool {
		name, _ := message.PropertyBytes(v.Properties(), lite.Property)
		queue := lite.Queue(parent, string(name))
		offset, named := v.LightOffset(queue)
		committed, _ := s.Meta.Offsets.Query(group, queue, 0)
		return !named || committed <= offset && s.HasLeftLiteTopic(v)
	}), nil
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
