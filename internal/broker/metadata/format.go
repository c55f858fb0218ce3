package metadata

import (
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/protocol"
)

// The oldest storage formats whose releases handle a feature. The directory gets the format
// before the feature is saved, so that earlier releases refuse it.
const (
	journalFormat        = 2
	compactionFormat     = 2
	topicRetentionFormat = 3
	subscriptionFormat   = 4 // KeepUnconsumed, or a declared subscription
)

func topicFormat(c protocol.TopicConfig) int {
	switch {
	case topics.Retention(c.Attributes) != 0:
		return topicRetentionFormat
	case topics.IsCompacted(c.Attributes):
		return compactionFormat
	}
	return 0
}

func groupFormat(c protocol.GroupConfig) int {
	if slices.ContainsFunc(c.Records, func(r protocol.SubscriptionRecord) bool { return r.State == protocol.SubscriptionDeclared }) {
		return subscriptionFormat
	}
	return 0
}

// formatAtOpen returns the format for the config and the loaded tables, which an earlier release may have written.
func (m *Metadata) formatAtOpen() (format int) {
	if m.cfg.KeepUnconsumed {
		format = subscriptionFormat
	}
	configs, _ := m.Topics.Snapshot()
	for _, c := range configs {
		format = max(format, topicFormat(c))
	}
	return format
}
