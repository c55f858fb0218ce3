package metadata

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// The tables of topics and groups pass each change to this file before they make it. Offsets are
// admitted with their subscription or queue. See docs/internals/space.md, "Metadata".

const (
	// About what an entry takes in a file, without its names.
	topicBytes, groupBytes, subscriptionBytes, offsetBytes = 300, 500, 130, 10
	// copies counts that file, its backup and its replacement.
	copies = 3
	// startBytes is what the configuration may always add at a start, so that a program with a few more groups can drain a full disk.
	startBytes = 32 << 10
)

// TopicBytes returns what a topic adds to the directory.
func TopicBytes(name string) int64 { return copies * int64(topicBytes+2*len(name)) }

// GroupBytes returns what a consumer group adds to the directory, without its topics.
func GroupBytes(name string) int64 { return copies * int64(groupBytes+2*len(name)) }

// SubscriptionBytes returns what the record of a subscription adds to the directory.
func SubscriptionBytes(topic string) int64 { return copies * int64(subscriptionBytes+len(topic)) }

// OffsetBytes returns what a group's first offsets in n queues of a topic add to the directory.
func OffsetBytes(n int) int64 { return copies * int64(offsetBytes*n) }

// FirstReadBytes returns what a group adds besides those when it first reads a topic: their key, and its last subscription.
func FirstReadBytes(group, topic string) int64 {
	return copies * int64(2*offsetBytes+len(group)+2*len(topic))
}

// growth is what a change adds to the directory, in bytes.
type growth struct {
	bytes   int64
	first   string // describes the first addition
	further int    // the number of other additions
}

func (g *growth) add(kind, name string, bytes int64) {
	g.bytes += bytes
	if g.first == "" {
		g.first = fmt.Sprintf("%s %.255s", kind, name)
	} else {
		g.further++
	}
}

func (g *growth) String() string {
	if g.further == 0 {
		return g.first
	}
	return fmt.Sprintf("%s and %d more", g.first, g.further)
}

// admitTopics admits new topics and queues. Those for retries and dead letters were admitted with their group.
func (m *Metadata) admitTopics(changed []protocol.TopicConfig) error {
	if !m.limitsGrowth() {
		return nil
	}
	var g growth
	for _, c := range changed {
		old, exists := m.Topics.Stored(c.Name)
		switch added := c.ReadQueues - old.ReadQueues; {
		case message.HoldsCopies(c.Name) || message.IsSystemTopic(c.Name, m.env.Cluster, m.env.Name):
		case !exists:
			g.add("topic", c.Name, TopicBytes(c.Name))
		case added > 0:
			g.add("queues of topic", c.Name, OffsetBytes(added*m.subscribers(c.Name)))
		}
	}
	return m.admit(g)
}

// subscribers counts the groups with a subscription of a topic.
func (m *Metadata) subscribers(topic string) (n int) {
	for c := range m.Groups.Unordered() {
		if groups.Keeps(groups.Records(c.Records).Of(topic)) {
			n++
		}
	}
	return n
}

// admitGroups admits new groups, and the topics that a group names for the first time.
func (m *Metadata) admitGroups(changed []protocol.GroupConfig) error {
	if !m.limitsGrowth() {
		return nil
	}
	if m.admit(m.growthOf(changed, m.HasOffsets)) == nil {
		return nil
	}
	// Sends have left the room for the first subscription of a topic with durable messages. Finding those is slow.
	subscribed := make(map[string]bool)
	for c := range m.Groups.Unordered() {
		for _, r := range c.Records {
			subscribed[r.Topic] = subscribed[r.Topic] || groups.Keeps(r)
		}
	}
	return m.admit(m.growthOf(changed, func(group, topic string) bool {
		isFirst := m.Mark.Any() && !subscribed[topic] && m.storage.Store().QueueCount(topic) > 0
		subscribed[topic] = true
		return isFirst || m.HasOffsets(group, topic)
	}))
}

// growthOf returns that of changed groups, without the topics that hasRoom reports.
func (m *Metadata) growthOf(changed []protocol.GroupConfig, hasRoom func(group, topic string) bool) (g growth) {
	for _, c := range changed {
		old, exists := m.Groups.Get(c.Name)
		if !exists && !message.IsSystemGroup(c.Name) {
			ownTopics := TopicBytes(message.RetryTopic(c.Name)) + TopicBytes(message.DLQTopic(c.Name))
			g.add("consumer group", c.Name, GroupBytes(c.Name)+ownTopics)
		}
		for _, topic := range addedTopics(old, c) {
			config, _ := m.Topics.Get(topic)
			bytes := SubscriptionBytes(topic) + FirstReadBytes(c.Name, topic) + OffsetBytes(config.ReadQueues)
			switch {
			case hasRoom(c.Name, topic):
			case exists:
				g.add("subscription to topic", topic, bytes)
			default:
				g.bytes += bytes
			}
		}
	}
	return g
}

// addedTopics returns those for which c has a subscription or a consume mode, and old has neither.
func addedTopics(old, c protocol.GroupConfig) []string {
	var topics []string
	for _, r := range groups.Records(c.Records).Without(old.Records) {
		if r.State != protocol.SubscriptionDeleted {
			topics = append(topics, r.Topic)
		}
	}
	if len(c.RequestModes) > len(old.RequestModes) {
		topics = slices.AppendSeq(topics, maps.Keys(c.RequestModes))
	}
	return slices.DeleteFunc(topics, func(topic string) bool {
		_, hasMode := old.RequestModes[topic]
		return hasMode || groups.Records(old.Records).Of(topic).State != ""
	})
}

// SuspendAdmission lets the tables grow until resume is called. It is for changes that were accepted earlier or by another broker.
func (m *Metadata) SuspendAdmission() (resume func()) {
	m.unadmitted.Add(1)
	return func() { m.unadmitted.Add(-1) }
}

func (m *Metadata) limitsGrowth() bool {
	return m.KeepsUnconsumed() && !m.isSlave() && m.unadmitted.Load() == 0
}

// admit refuses growth that would take the room for delivery.
func (m *Metadata) admit(g growth) error {
	isStarting := m.role.Load() == roleUnassigned
	if g.bytes == 0 || isStarting && g.bytes <= startBytes {
		return nil
	}
	full, isFull := errors.AsType[*store.DiskFullError](m.storage.Store().AdmitMetadata(g.bytes))
	if !isFull {
		return nil
	}
	remedy := "consume the kept messages, or delete unused groups and topics (Admin.DeleteGroup, Admin.DeleteTopic)"
	if isStarting {
		remedy = "or start without the additions to the configuration, and consume the kept messages first"
	}
	const marginKiB = 16 // files grow by blocks, and a call may make several changes
	return protocol.Errorf(protocol.SystemError, "%s %s %s %s: free %d KiB of disk space, %s",
		protocol.RemarkDiskFull, m.env.Name, remark.NoRoomForNew, &g, (full.Min-full.Free)>>10+marginKiB, remedy)
}

// remeasureTimeout is how long a refused request waits for a measurement.
const remeasureTimeout = 500 * time.Millisecond

// RemeasureRefusals makes the handlers repeat a request that the tables have refused, after a new measurement.
// The last one may count a burst of sends twice, and the tables cannot wait under their locks. It must follow
// the registration of the handlers.
func (m *Metadata) RemeasureRefusals(mux node.Mux) {
	for code, route := range mux {
		serve := route.Serve
		route.Serve = func(ctx context.Context, s *node.Session, q protocol.Request) (any, error) {
			resp, err := serve(ctx, s, q)
			isRefused := err != nil && strings.Contains(protocol.AsError(err).Remark, remark.NoRoomForNew)
			if !isRefused || q.Info().Oneway || m.remeasure(ctx) != nil {
				return resp, err
			}
			return serve(ctx, s, q)
		}
		mux[code] = route
	}
}

func (m *Metadata) remeasure(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, remeasureTimeout)
	defer cancel()
	return m.storage.Store().Measure(ctx)
}
