package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/protocol"
)

// readRecords merges the subscription records that a source broker has of a group.
func (m *migration) readRecords(b *broker, c protocol.GroupConfig) {
	for _, r := range c.Records {
		if g, topic := m.reader(b, c.Name, r.Topic); g != nil {
			g.records[topic] = groups.MergeRecord(r, g.records[topic])
		}
	}
}

// released reports whether the group has left a topic, and no longer keeps it.
func (g *group) released(topic string, source *cluster) bool {
	if r, recorded := g.records[topic]; recorded {
		return !groups.Keeps(r)
	}
	return g.dropped(topic, source)
}

// beginSubscriptions gives the target the subscriptions that are in force, before it gets their messages.
func (m *migration) beginSubscriptions(ctx context.Context) error {
	keeps := func(b *broker) bool { return b.settings["keepUnconsumed"] == "true" }
	if slices.ContainsFunc(m.source.brokers, keeps) && slices.ContainsFunc(m.target.brokers, func(b *broker) bool { return !keeps(b) }) {
		m.warn("the source has KeepUnconsumed and the target does not report it, so the target's retention may delete unconsumed messages")
	}
	m.targetKeeps = make(map[[2]string]bool)
	for _, b := range m.target.brokers {
		var listed *protocol.ListSubscriptionsResponse
		err := protocol.ErrNotSupported
		if !b.apache {
			listed, err = call(ctx, b, &protocol.ListSubscriptionsRequest{})
		}
		if errors.Is(err, protocol.ErrNotSupported) {
			m.targetKeeps = nil
			break
		} else if err != nil {
			return err
		}
		for _, s := range listed.Subscriptions {
			name, isGroup := b.userGroup(s.Group)
			if topic, isTopic := b.userTopic(s.Record.Topic); isGroup && isTopic && groups.Keeps(s.Record) {
				m.targetKeeps[[2]string{name, topic}] = true
			}
		}
	}
	return m.putRecords(ctx, func(group, topic string, r protocol.SubscriptionRecord) bool {
		if m.targetKeeps == nil && r.State == protocol.SubscriptionDeclared {
			m.warn("group %s: the target has no durable subscriptions, so the declared one to topic %s is not copied", group, topic)
		}
		return groups.Keeps(r)
	})
}

// endSubscriptions undoes that the copied offsets have begun ended subscriptions again. Those that
// the target had before this run are its own.
func (m *migration) endSubscriptions(ctx context.Context) error {
	return m.putRecords(ctx, func(group, topic string, r protocol.SubscriptionRecord) bool {
		return !groups.Keeps(r) && !m.targetKeeps[[2]string{group, topic}]
	})
}

// putRecords sends the wanted records of the chosen topics to every target broker.
func (m *migration) putRecords(ctx context.Context, wanted func(group, topic string, r protocol.SubscriptionRecord) bool) error {
	var list []protocol.UpdateSubscriptionRequest
	selected, ns := m.selected, m.target.ns
	for _, name := range sortedKeys(m.groups) {
		records := m.groups[name].records
		for _, topic := range sortedKeys(records) {
			if r := records[topic]; (len(selected) == 0 || selected[topic]) && wanted(name, topic, r) {
				list = append(list, protocol.UpdateSubscriptionRequest{Group: ns.Wrap(name),
					Topic: ns.Wrap(topic), State: r.State, FromStart: r.FromStart, Deferred: true})
			}
		}
	}
	if m.DryRun || m.targetKeeps == nil || len(list) == 0 {
		return nil
	}
	list[len(list)-1].Deferred = false // it saves all
	return each(ctx, m.target.brokers, func(b *broker, ctx context.Context) error {
		for _, q := range list {
			switch _, err := call(ctx, b, &q); {
			case errors.Is(err, protocol.ErrIllegalOperation): // a consumer at the target has begun it
			case rejected(err):
				m.reportMissing("the subscription of group %s to topic %s: %v", q.Group, q.Topic, err)
			case err != nil:
				return fmt.Errorf("subscription of group %s to topic %s: %w", q.Group, q.Topic, err)
			}
		}
		return nil
	})
}
