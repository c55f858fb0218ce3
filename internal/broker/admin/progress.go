package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/offsets"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/metrics"
	"github.com/pocketmq/pocketmq/internal/node"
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
	names := []string{q.Topic}
	if list := strings.FieldsFunc(q.TopicList, func(r rune) bool { return r == ';' }); len(list) > 0 {
		names = slices.Compact(slices.Sorted(slices.Values(list)))
	} else if q.Topic == "" {
		names = h.consumedTopics(q.Group)
	}
	return h.consumeStats(ctx, q.Group, names...)
}

func (h *Handlers) consumeStats(ctx context.Context, group string, topics ...string) (*protocol.GetConsumeStatsResponse, error) {
	resp, committed := &protocol.GetConsumeStatsResponse{}, h.Meta.Offsets.Group(group)
	series := make(map[metrics.Key]bool) // light queues share one
	for _, name := range topics {
		series[stats.KeyOf(name, group)] = true
		topic, _ := h.Meta.Topics.Get(name)
		for id := range topic.ReadQueues {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			s := protocol.ConsumeStats{Topic: name, QueueID: id, ConsumerOffset: -1}
			if offset, ok := committed[offsets.Key{Topic: name, Queue: id}]; ok {
				stored, err := h.Storage.StoreTimeBefore(name, id, offset)
				if err != nil {
					return nil, err
				}
				s.ConsumerOffset, s.LastTime = offset, stored
				s.InFlight, s.Finished = h.PopProgress(group, name, id, max(offset, h.Storage.Store().MinOffset(name, id)))
			}
			pulled := h.PullOffset(group, name, id)
			s.BrokerOffset = h.Storage.Store().MaxOffset(name, id) // read last, so the other offsets are not beyond it
			if !h.Members.Broadcasts(group) {
				s.Pulled = max(min(pulled, s.BrokerOffset)-max(s.ConsumerOffset, 0)-s.InFlight, 0)
			}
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

// committedTopics returns, sorted, the topics in which a group has committed.
func (h *Handlers) committedTopics(group string) []string {
	names := make(map[string]bool)
	for k := range h.Meta.Offsets.Group(group) {
		names[k.Topic] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// consumedTopics is committedTopics without those to which an online group no longer subscribes.
func (h *Handlers) consumedTopics(group string) []string {
	online, subscribed := h.Members.Known(group), h.Members.Topics(group)
	return slices.DeleteFunc(h.committedTopics(group), func(name string) bool {
		return online && !slices.Contains(subscribed, name) && name != message.RetryTopic(group)
	})
}

func (h *Handlers) getGroupTopics(_ context.Context, _ *node.Session, q *protocol.GetGroupTopicsRequest) (*protocol.GetGroupTopicsResponse, error) {
	return &protocol.GetGroupTopicsResponse{Topics: h.committedTopics(q.Group), BrokerAddr: h.Addr}, nil
}

func (h *Handlers) getBrokerConsumeStats(ctx context.Context, _ *node.Session, q *protocol.GetBrokerConsumeStatsRequest) (*protocol.GetBrokerConsumeStatsResponse, error) {
	resp := &protocol.GetBrokerConsumeStatsResponse{BrokerAddr: h.Addr, Groups: make(map[string][]protocol.GetConsumeStatsResponse)}
	for _, group := range h.Meta.Groups.All() {
		for _, name := range h.consumedTopics(group.Name) {
			if topic, ok := h.Meta.Topics.Get(name); !ok || q.OrderedOnly && !topic.Order {
				continue
			}
			progress, err := h.consumeStats(ctx, group.Name, name)
			if err != nil {
				return nil, err
			}
			resp.Groups[group.Name] = append(resp.Groups[group.Name], *progress)
		}
	}
	return resp, nil
}

func (h *Handlers) getConsumeTimeSpan(ctx context.Context, _ *node.Session, q *protocol.GetConsumeTimeSpanRequest) (*protocol.GetConsumeTimeSpanResponse, error) {
	topic, err := h.Meta.Topic(q.Topic)
	if err != nil {
		return nil, err
	}
	resp, st := &protocol.GetConsumeTimeSpanResponse{}, h.Storage.Store()
	for id := range topic.ReadQueues {
		storeTime := func(offset int64) time.Time {
			stored, cause := st.StoreTime(q.Topic, id, offset)
			if cause != nil && !errors.Is(cause, store.ErrNoRecord) {
				err = h.Storage.ReadError(cause)
			}
			return stored
		}
		first, end := st.MinOffset(q.Topic, id), st.MaxOffset(q.Topic, id)
		committed, _ := h.Meta.Offsets.Query(q.Group, q.Topic, id)
		next := min(max(committed, first), end)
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
