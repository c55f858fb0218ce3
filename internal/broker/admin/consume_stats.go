package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

func (h *Handlers) handleProgress(mux node.Mux) {
	node.Handle(mux, h.getConsumeStats, access.DescribeGroup)
	node.Handle(mux, h.getBrokerConsumeStats, access.Admin)
	node.Handle(mux, h.getConsumeTimeSpan, access.DescribeGroup)
	node.Handle(mux, h.getGroupTopics, access.DescribeGroup)
}

// getConsumeStats returns a group's offsets. An unknown topic yields no queues.
func (h *Handlers) getConsumeStats(ctx context.Context, _ *node.Session, q *protocol.GetConsumeStatsRequest) (*protocol.GetConsumeStatsResponse, error) {
	if err := h.Meta.CheckGroupName(q.Group); err != nil {
		return nil, err
	}
	scope, names := h.Progress.Scope(q.Group), []string{q.Topic}
	if list := strings.FieldsFunc(q.TopicList, func(r rune) bool { return r == ';' }); len(list) > 0 {
		names = slices.Compact(slices.Sorted(slices.Values(list)))
	} else if q.Topic == "" {
		names = h.listedTopics(scope)
	}
	resp, err := h.consumeStats(ctx, scope, names...)
	if err == nil && q.WithScope {
		resp.Brokers = scope.Brokers
		if scope.Positionless() {
			resp.Unknown = scope.Unknown()
		} else if topics := h.Progress.Unpulled(q.Group); len(topics) > 0 {
			return nil, protocol.Errorf(protocol.QueryNotFound, "the lag is unknown: %s", scope.UnknownToAll())
		}
	}
	return resp, err
}

// listedTopics returns the topics that tools get for a group: those that count, without a
// retry topic that has neither a message nor an offset.
func (h *Handlers) listedTopics(scope progress.Scope) (names []string) {
	for q := range h.Progress.Queues(scope) {
		names = append(names, q.Topic)
	}
	if retry := message.RetryTopic(scope.Group); !scope.Broadcasting && slices.Contains(h.Meta.Offsets.TopicsOf(scope.Group), retry) {
		names = append(names, retry)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (h *Handlers) consumeStats(ctx context.Context, scope progress.Scope, topics ...string) (*protocol.GetConsumeStatsResponse, error) {
	resp := &protocol.GetConsumeStatsResponse{}
	series := make(map[metrics.Key]bool) // light queues share one
	for _, name := range topics {
		series[stats.KeyOf(name, scope.Group)] = true
		topic, _ := h.Meta.Topics.Get(name)
		for id := range h.Progress.QueueIDs(scope.Group, name, topic.ReadQueues) {
			if !h.Progress.Counts(scope, name, id) {
				continue
			}
			s := h.Progress.Queue(scope, name, id)
			stored, err := h.Storage.StoreTimeBefore(name, id, max(s.ConsumerOffset, 0))
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			s.LastTime = stored
			resp.Queues = append(resp.Queues, s)
		}
	}
	for k := range series {
		if g := h.Stats.Groups.Find(k); g != nil {
			resp.Rate += g.Out.Traffic(h.Stats.Began, time.Now()).Rate
		}
	}
	return resp, nil
}

func (h *Handlers) getGroupTopics(_ context.Context, _ *node.Session, q *protocol.GetGroupTopicsRequest) (*protocol.GetGroupTopicsResponse, error) {
	return &protocol.GetGroupTopicsResponse{Topics: h.Meta.Offsets.TopicsOf(q.Group), BrokerAddr: h.Addr}, nil
}

func (h *Handlers) getBrokerConsumeStats(
	ctx context.Context, _ *node.Session, q *protocol.GetBrokerConsumeStatsRequest,
) (*protocol.GetBrokerConsumeStatsResponse, error) {
	resp := &protocol.GetBrokerConsumeStatsResponse{BrokerAddr: h.Addr, Groups: make(map[string][]protocol.GetConsumeStatsResponse)}
	for scope := range h.Progress.Scopes() {
		for _, name := range h.listedTopics(scope) {
			if topic, ok := h.Meta.Topics.Get(name); !ok || q.OrderedOnly && !topic.Order {
				continue
			}
			queues, err := h.consumeStats(ctx, scope, name)
			if err != nil {
				return nil, err
			}
			resp.Groups[scope.Group] = append(resp.Groups[scope.Group], *queues)
		}
	}
	return resp, nil
}

func (h *Handlers) getConsumeTimeSpan(
	ctx context.Context, _ *node.Session, q *protocol.GetConsumeTimeSpanRequest,
) (*protocol.GetConsumeTimeSpanResponse, error) {
	topic, err := h.Meta.Topic(q.Topic)
	if err != nil {
		return nil, err
	}
	resp := &protocol.GetConsumeTimeSpanResponse{}
	st := h.Storage.Store()
	scope := h.Progress.Scope(q.Group)
	for id := range topic.ReadQueues {
		storeTime := func(offset int64) time.Time {
			stored, cause := st.StoreTime(q.Topic, id, offset)
			if cause != nil && !errors.Is(cause, store.ErrNoRecord) {
				err = h.Storage.ReadError(cause)
			}
			return stored
		}
		first, end := st.MinOffset(q.Topic, id), st.MaxOffset(q.Topic, id)
		next := min(h.Progress.Queue(scope, q.Topic, id).Next(), end)
		span := protocol.TimeSpan{QueueID: id}
		if first < end {
			span.First, span.Last, span.Consumed = storeTime(first), storeTime(end-1), storeTime(max(next-1, first))
		}
		if next < end {
			if waiting := storeTime(next); !waiting.IsZero() {
				span.Delay = time.Since(waiting).Truncate(time.Millisecond)
			}
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, err
		}
		resp.Queues = append(resp.Queues, span)
	}
	return resp, nil
}
