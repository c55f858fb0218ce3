package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func (h *Handlers) handleGroups(mux node.Mux) {
	node.Handle(mux, h.updateGroup, access.Admin, node.MasterOnly, node.Replicated, node.NeedsSettings)
	node.Handle(mux, h.updateGroupList, access.Admin, node.MasterOnly, node.Replicated, node.NeedsSettings)
	node.Handle(mux, h.deleteGroup, access.Admin, node.MasterOnly, node.Replicated, node.GivesUp)
	node.Handle(mux, h.getGroupConfig, access.DescribeGroup)
	node.Handle(mux, h.getAllGroupConfig, access.Admin, node.ExportsTables)
	node.Handle(mux, h.getTopicConsumers, access.Admin)
}

func (h *Handlers) updateGroup(ctx context.Context, session *node.Session, q *protocol.UpdateGroupRequest) (*protocol.UpdateGroupResponse, error) {
	done, err := h.prepareUpdate(ctx, session, q.Config)
	if err != nil {
		return nil, err
	}
	defer done()
	if err := h.Meta.PutGroup(q.Config); err != nil {
		return nil, err
	}
	return &protocol.UpdateGroupResponse{}, nil
}

// updateGroupList checks all settings before it changes any group.
func (h *Handlers) updateGroupList(ctx context.Context, session *node.Session, q *protocol.UpdateGroupListRequest) (*protocol.UpdateGroupListResponse, error) {
	if err := h.Env.Warnings.CheckFields(ctx, h.Env.Policy, "group", "list"); err != nil {
		return nil, err
	}
	for _, c := range q.Configs {
		done, err := h.prepareUpdate(ctx, session, c)
		if err != nil {
			return nil, err
		}
		defer done()
	}
	for _, c := range q.Configs {
		if err := h.Meta.PutGroup(c); err != nil {
			return nil, err
		}
	}
	return &protocol.UpdateGroupListResponse{}, nil
}

// prepareUpdate checks a group's settings. Unless it fails, the caller calls done after the update.
func (h *Handlers) prepareUpdate(ctx context.Context, session *node.Session, c protocol.GroupConfig) (done func(), _ error) {
	parent, err := h.Meta.Groups.CheckAttributes(c, h.Env.Policy.KnownGroupAttributes)
	if err := cmp.Or(h.Meta.CheckGroupName(c.Name), groups.CheckConfig(c), err); err != nil {
		return nil, err
	}
	return h.PrepareBinding(ctx, session, c.Name, parent)
}

// deleteGroup deletes a group's settings and optionally its offsets. Its next use
// creates it again with the defaults.
func (h *Handlers) deleteGroup(ctx context.Context, _ *node.Session, q *protocol.DeleteGroupRequest) (*protocol.DeleteGroupResponse, error) {
	if err := h.Meta.CheckGroupName(q.Group); err != nil {
		return nil, err
	}
	var what metadata.Deletion // without the offsets there is one step
	if q.CleanOffsets {
		what.Group = q.Group
	}
	if err := h.Meta.Delete(ctx, what, func() error { return h.removeGroup(ctx, q) }, h.Replica.ReplicateChanges); err != nil {
		return nil, err
	}
	return &protocol.DeleteGroupResponse{}, nil
}

func (h *Handlers) removeGroup(ctx context.Context, q *protocol.DeleteGroupRequest) error {
	deferredAt, before := brokerlist.MadeAt(ctx), h.Meta.Records(q.Group)
	deleted, err := h.Meta.Groups.Delete(time.Now(), q.Group, deferredAt)
	if err != nil {
		return err
	}
	h.Meta.Groups.Touch(q.Group)
	h.Progress.WarnIfLate(q.Group, deferredAt, before...)
	h.Remotes.Forget(q.Group)
	h.Progress.Forget(q.Group, deferredAt)
	if q.CleanOffsets {
		ended := func(group, _ string, _ int) bool { return group == q.Group }
		forget := func() { h.Meta.Offsets.DeleteGroup(q.Group) }
		if newer := h.Meta.Records(q.Group); len(newer) > 0 && !deferredAt.IsZero() { // their offsets and retries stay
			ended = func(group, topic string, _ int) bool {
				return group == q.Group && !message.IsRetryTopic(topic) && newer.Of(lite.Topic(topic).Owner()).State == ""
			}
			forget = func() { h.Meta.Offsets.DeleteQueues(q.Group, ended) }
		}
		if err := h.ForgetPopped(ctx, ended, forget); err != nil {
			return err
		}
	}
	if deleted {
		h.Stats.DropGroup(q.Group)
		h.Env.Log.Info("consumer group deleted", "group", q.Group, "offsets too", q.CleanOffsets)
	}
	return h.Meta.SaveOffsets(q.Group)
}

// getGroupConfig counts as a use of the group, because a proxy sends it before a consumer starts.
func (h *Handlers) getGroupConfig(_ context.Context, _ *node.Session, q *protocol.GetGroupConfigRequest) (*protocol.GetGroupConfigResponse, error) {
	c, err := h.Meta.UseGroup(q.Group)
	if err != nil {
		return nil, err
	}
	c.Subscribed, c.Records = protocol.LastSubscription{}, nil
	return &protocol.GetGroupConfigResponse{Config: c}, nil
}

func (h *Handlers) getAllGroupConfig(ctx context.Context, _ *node.Session, q *protocol.GetAllGroupConfigRequest) (*protocol.GetAllGroupConfigResponse, error) {
	var all []protocol.GroupConfig
	var version protocol.DataVersion
	if err := h.Meta.BetweenDeletions(ctx, func() { all, version = h.Meta.Groups.Snapshot() }); err != nil {
		return nil, err
	}
	first, end := q.Page.Of(len(all), version)
	for i := first; i < end; i++ {
		if c := &all[i]; !q.WithSubscribed {
			c.Subscribed, c.Records = protocol.LastSubscription{}, nil
		} else if c.Subscribed.Version == 0 {
			c.Subscribed = h.Progress.Saved(c.Name, progress.AllTopics)
		}
	}
	return &protocol.GetAllGroupConfigResponse{Groups: all[first:end], Version: version, Total: len(all)}, nil
}

func (h *Handlers) getTopicConsumers(_ context.Context, _ *node.Session, q *protocol.GetTopicConsumersRequest) (*protocol.GetTopicConsumersResponse, error) {
	return &protocol.GetTopicConsumersResponse{Groups: h.consumersOf(q.Topic)}, nil
}

// consumersOf returns, sorted, the groups whose lag includes a topic.
func (h *Handlers) consumersOf(topic string) (names []string) {
	for scope := range h.Progress.Scopes() {
		if slices.Contains(scope.Counted(), topic) && h.Progress.HasTopic(topic) && !scope.Positionless() {
			names = append(names, scope.Group)
		}
	}
	return names
}
