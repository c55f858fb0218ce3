package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

func (h *Handlers) handleTopics(mux node.Mux) {
	node.Handle(mux, h.createTopic, access.Admin, node.MasterOnly, node.Replicated, node.NeedsSettings)
	node.Handle(mux, h.createTopicList, access.Admin, node.MasterOnly, node.Replicated, node.NeedsSettings)
	node.Handle(mux, h.deleteTopic, access.Admin, node.MasterOnly, node.Replicated, node.GivesUp)
	node.Handle(mux, h.getTopicConfig, access.DescribeTopic)
	node.Handle(mux, h.getAllTopicConfig, access.Admin, node.ExportsTables, node.WholeLog)
	node.Handle(mux, h.getTopicStats, access.DescribeTopic, node.WholeLog)
}

func (h *Handlers) createTopic(ctx context.Context, _ *node.Session, q *protocol.CreateTopicRequest) (_ *protocol.CreateTopicResponse, err error) {
	if err := h.Env.Warnings.CheckFields(ctx, h.Env.Policy, "topic", q.Config.Name); err != nil {
		return nil, err
	}
	if q.Template == "" {
		err = h.putTopics(q.Config)
	} else {
		_, err = h.Meta.TopicFromTemplate(q.Config.Name, q.Template, q.Config.WriteQueues)
	}
	if err != nil {
		return nil, err
	}
	return &protocol.CreateTopicResponse{}, nil
}

func (h *Handlers) createTopicList(ctx context.Context, _ *node.Session, q *protocol.CreateTopicListRequest) (*protocol.CreateTopicListResponse, error) {
	if err := h.Env.Warnings.CheckFields(ctx, h.Env.Policy, "topic", "list"); err != nil {
		return nil, err
	}
	if err := h.putTopics(q.Configs...); err != nil {
		return nil, err
	}
	return &protocol.CreateTopicListResponse{}, nil
}

// putTopics changes all of the topics or none.
func (h *Handlers) putTopics(configs ...protocol.TopicConfig) error {
	configs = slices.Clone(configs)
	for i, c := range configs {
		if err := h.guardRemovedQueues(&configs[i]); err != nil {
			return err
		}
		if _, exists := h.Meta.Topics.Get(c.Name); exists && h.Env.Policy.FixedQueueType && topics.NamesQueueType(c.Attributes) {
			return protocol.Errorf(protocol.SystemError, "topic[%s]: attribute queue.type cannot be changed; omit it, or delete and recreate the topic", c.Name)
		}
		if c.Attributes.Map()["+message.type"] == "MIXED" && !h.Env.Warnings.Use(h.Env.Policy.MixedType, apache.MixedType(), c.Name) {
			return protocol.Errorf(protocol.InvalidParameter, "MIXED message type is not supported: set %s=true, or choose another type", apache.KeyMixedType)
		}
	}
	return h.Meta.PutTopics(configs...)
}

// deleteTopic deletes a topic's config, queues, delayed messages, offsets and
// locks. Repeating it completes a deletion that failed part way. A concurrent send
// may be stored after the deletion, as the first message of a new topic of that name.
func (h *Handlers) deleteTopic(ctx context.Context, _ *node.Session, q *protocol.DeleteTopicRequest) (*protocol.DeleteTopicResponse, error) {
	st := h.Storage.Store()
	if err := st.Err(); err != nil && !errors.Is(err, store.ErrDiskFull) { // deleting is how kept and waiting messages are freed
		return nil, h.Storage.WriteError(err)
	}
	delays := h.Delays()
	if delays == nil {
		return nil, protocol.Errorf(protocol.ServiceNotAvailable, "%s is starting", h.Env.Name)
	}
	err := h.Meta.Delete(ctx, metadata.Deletion{Topic: q.Topic}, func() error { return h.removeTopic(delays, q.Topic) }, h.Replica.ReplicateChanges)
	h.Meta.RegisterChanges() // afterwards no registration with the topic is in flight
	if err != nil {
		return nil, err
	}
	return &protocol.DeleteTopicResponse{}, nil
}

// removeTopic takes the steps of a deletion. The config goes before the messages, which stops sends and pulls.
func (h *Handlers) removeTopic(delays *delay.Service, topic string) error {
	h.Progress.DeletingTopic(topic)
	config, deleted, err := h.Meta.Topics.Delete(time.Now(), topic)
	if err != nil {
		return err
	}
	queues, err := h.dropMessages(delays, topic)
	if err != nil {
		h.Env.Log.Error("topic only partly deleted: delete it again", "topic", topic, "err", err)
		return h.Storage.WriteError(err)
	}
	queues = max(queues, config.ReadQueues, config.WriteQueues)
	renewErr := h.Meta.RenewIncarnation(topic)
	h.Meta.DropTopic(topic)
	h.restartConsumers(topic, queues)
	h.Meta.TopicChanged(topic, queues)
	if deleted {
		h.Env.Log.Info("topic deleted", "topic", topic)
	}
	return errors.Join(renewErr, h.Meta.SaveOffsets(node.Everything))
}

// restartConsumers keeps running consumers from using their old offsets in a new topic of
// the same name. It is for official clients and light queues, which have no incarnations.
func (h *Handlers) restartConsumers(topic string, queues int) {
	if message.IsLightQueue(topic) {
		queues = 1 // also without messages at this broker, so that the offsets committed afterwards expire
	}
	zeros := make(map[int]int64, queues)
	for id := range queues {
		zeros[id] = 0
	}
	for _, group := range h.Members.Subscribers(topic) {
		if h.Members.Broadcasts(group) {
			h.resetMembers(&protocol.ResetOffsetRequest{Group: group, Topic: topic}, zeros)
			continue
		}
		for id := range queues {
			h.Meta.Offsets.Restart(group, topic, id)
		}
	}
}

// dropMessages deletes a topic's delayed and stored messages, even if the caller
// gives up. It returns the number of queues that the topic had in the store.
func (h *Handlers) dropMessages(delays *delay.Service, topic string) (queues int, err error) {
	ctx := h.Env.Tasks.Context()
	// A pop that has read the topic must be in the log before the deletion.
	if err := h.ForgetPopped(ctx, func(_, popped string, _ int) bool { return lite.Topic(popped).Owner() == topic }, func() {}); err != nil {
		return 0, err
	}
	// So must a delivery of a timer or a delay level that has found the topic.
	err = h.Replica.Limited(ctx, func(ctx context.Context) error {
		if err := h.AwaitTimers(ctx); err != nil {
			return err
		}
		return delays.Exclusively(ctx, func() error { return delays.Delete(ctx, topic) })
	})
	if err != nil {
		return 0, err
	}
	return h.Meta.DropQueues(topic)
}

func (h *Handlers) getTopicConfig(_ context.Context, _ *node.Session, q *protocol.GetTopicConfigRequest) (*protocol.GetTopicConfigResponse, error) {
	config, err := h.Meta.Topic(q.Topic)
	if err != nil {
		return nil, err
	}
	return &protocol.GetTopicConfigResponse{Config: topics.ForOthers(config)[0]}, nil
}

func (h *Handlers) getAllTopicConfig(ctx context.Context, _ *node.Session, q *protocol.GetAllTopicConfigRequest) (*protocol.GetAllTopicConfigResponse, error) {
	var all []protocol.TopicConfig
	var version protocol.DataVersion
	if err := h.Meta.BetweenDeletions(ctx, func() { all, version = h.Meta.Topics.Snapshot() }); err != nil {
		return nil, err
	}
	if !q.WithIncarnations {
		all = topics.ForOthers(all...)
	}
	first, end := q.Page.Of(len(all), version)
	return &protocol.GetAllTopicConfigResponse{Topics: all[first:end], Version: version, Total: len(all)}, nil
}

func (h *Handlers) getTopicStats(ctx context.Context, _ *node.Session, q *protocol.GetTopicStatsRequest) (*protocol.GetTopicStatsResponse, error) {
	topic, err := h.Meta.Topic(q.Topic)
	if err != nil {
		return nil, err
	}
	stats := make([]protocol.QueueStats, max(topic.ReadQueues, topic.WriteQueues))
	for id := range stats {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		s, st := &stats[id], h.Storage.Store()
		s.MaxOffset = st.MaxOffset(q.Topic, id)
		s.MinOffset = min(max(st.MinOffset(q.Topic, id), h.FirstUndeleted(q.Topic, id)), s.MaxOffset) // retention may run between the reads
		if s.MinOffset == s.MaxOffset {
			continue
		}
		if s.LastStoreTime, err = h.Storage.StoreTimeBefore(q.Topic, id, s.MaxOffset); err != nil {
			return nil, err
		}
	}
	in := metrics.Sum(h.topicMeters(q.Topic), metrics.Minute, h.Stats.Began, time.Now())
	return &protocol.GetTopicStatsResponse{Queues: stats, Rate: in.PerSecond(in.Count)}, nil
}
