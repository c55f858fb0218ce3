package admin

import (
	"context"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// halfTopic is where RocketMQ stores, and so counts, transactional messages.
const halfTopic = "RMQ_SYS_TRANS_HALF_TOPIC"

func (h *Handlers) handleStats(mux node.Mux) {
	node.Handle(mux, h.getRuntimeInfo, access.Admin, node.NoLease)
	node.Handle(mux, h.getStats, access.Admin, node.NoLease)
}

// getStats returns the windows of one statistic. Java: ViewBrokerStatsData.
func (h *Handlers) getStats(_ context.Context, _ *node.Session, q *protocol.GetStatsRequest) (*protocol.GetStatsResponse, error) {
	meters, ok := h.meters(q.Name, q.Key)
	if !ok {
		return nil, protocol.Errorf(protocol.SystemError, "The stats <%s> <%s> not exist", truncate.Name(q.Name), truncate.Name(q.Key))
	}
	now := time.Now()
	item := func(span metrics.Span) protocol.StatsItem {
		w := metrics.Sum(meters, span, h.Stats.Began, now)
		sum := w.Count
		if strings.HasSuffix(q.Name, "_SIZE") {
			sum = w.Sum
		}
		return protocol.StatsItem{Sum: sum, Rate: w.PerSecond(sum), PerRequest: float64(sum) / float64(max(w.Calls, 1))}
	}
	return &protocol.GetStatsResponse{Minute: item(metrics.Minute), Hour: item(metrics.Hour), Day: item(metrics.Day)}, nil
}

// meters returns the meters whose sum is a statistic, or false if it does not exist.
func (h *Handlers) meters(name, key string) (meters []*metrics.Meter, ok bool) {
	s := h.Stats
	topic, groupName, _ := strings.Cut(key, "@")
	_, hasTopic := h.Meta.Topics.Get(topic)
	group := s.Groups.Find(stats.KeyOf(topic, groupName))
	one := func(m *metrics.Meter) ([]*metrics.Meter, bool) { return []*metrics.Meter{m}, true }
	switch {
	case name == "TOPIC_PUT_NUMS" || name == "TOPIC_PUT_SIZE":
		meters = h.topicMeters(key)
		return meters, len(meters) > 0
	case hasTopic && group != nil:
		switch name {
		case "GROUP_GET_NUMS", "GROUP_GET_SIZE":
			return one(&group.Out)
		case "GROUP_ACK_NUMS":
			return one(&group.Acked)
		case "SNDBCK_PUT_NUMS":
			return one(&group.SentBack)
		}
	case key == h.Env.Cluster:
		switch name {
		case "BROKER_PUT_NUMS":
			return one(&s.In)
		case "BROKER_GET_NUMS":
			return one(&s.Out)
		case "BROKER_ACK_NUMS":
			return one(&s.Acked)
		case "BROKER_PUT_NUMS_WITHOUT_SYSTEM_TOPIC":
			for k, t := range s.Topics.All() {
				if !h.isSystem(k.Topic) {
					meters = append(meters, t.Meters()...)
				}
			}
			return meters, true
		case "BROKER_GET_NUMS_WITHOUT_SYSTEM_TOPIC":
			for k, g := range s.Groups.All() {
				if !h.isSystem(k.Topic) {
					meters = append(meters, &g.Out)
				}
			}
			return meters, true
		}
	}
	return nil, false
}

// topicMeters returns the meters of a topic's sends. For the topics in which RocketMQ
// holds delayed and transactional messages, it returns those of all such messages.
func (h *Handlers) topicMeters(topic string) (meters []*metrics.Meter) {
	if kind, ok := map[string]stats.Type{message.ScheduleTopic: stats.Delayed, halfTopic: stats.Transactional}[topic]; ok {
		for _, t := range h.Stats.Topics.All() {
			meters = append(meters, &t.In[kind])
		}
	} else if t := h.Stats.Topics.Find(stats.KeyOf(topic, "")); t != nil {
		meters = t.Meters()
	}
	return meters
}
