package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// group is a consumer group of the source.
type group struct {
	config     protocol.GroupConfig                   // from the first broker that has one
	reads      map[string]bool                        // topics
	subscribed map[string]bool                        // config.Subscribed.Topics
	records    map[string]protocol.SubscriptionRecord // by topic
	offsets    map[queue]int64
	modes      map[string]protocol.RequestMode // by topic
	// retries holds RocketMQ's unconsumed POP retries by topic and message ID.
	retries map[[2]string]*unfinished
}

// dropped reports whether the group has left a topic, in which it may still have offsets.
func (g *group) dropped(topic string, source *cluster) bool {
	return g.config.Subscribed.Version > 0 && !message.IsRetryTopic(topic) && !g.subscribed[source.ns.Wrap(lite.Topic(topic).Owner())]
}

func (m *migration) readGroups(ctx context.Context) error {
	m.groups, m.readers = make(map[string]*group), make(map[string]map[string]bool)
	for _, b := range m.source.brokers {
		configs, err := allPages(func(p *protocol.Page) ([]protocol.GroupConfig, protocol.DataVersion, int, error) {
			r, err := call(ctx, b, &protocol.GetAllGroupConfigRequest{Page: p, WithSubscribed: true})
			if err != nil {
				return nil, protocol.DataVersion{}, 0, err
			}
			return r.Groups, r.Version, r.Total, nil
		})
		if err != nil {
			return err
		}
		tables, err := snapshot.Fetch(ctx, b, protocol.ReadSnapshotRequest{Progress: true}, b.cfg.Timeout)
		if err != nil {
			return err
		}
		modes, err := call(ctx, b, &protocol.GetAllRequestModesRequest{})
		if rejected(err) { // RocketMQ 4
			modes = new(protocol.GetAllRequestModesResponse)
		} else if err != nil {
			return err
		}
		for _, c := range configs {
			if g := m.groupAt(b, c); g != nil && c.Subscribed.Version > g.config.Subscribed.Version {
				g.config.Subscribed = c.Subscribed
			}
			for _, topic := range c.Subscribed.Topics {
				m.reader(b, c.Name, topic)
			}
			m.readRecords(b, c)
		}
		for _, o := range tables.Offsets.Offsets {
			if g, topic := m.reader(b, o.Group, o.Topic); g != nil && o.Offset >= 0 {
				g.offsets[queue{b, topic, o.QueueID}] = o.Offset
			}
		}
		for _, mode := range modes.Modes {
			if g, topic := m.reader(b, mode.Group, mode.Topic); g != nil {
				g.modes[topic] = mode.RequestMode
			}
		}
	}
	for name, g := range m.groups {
		g.subscribed = setOf(g.config.Subscribed.Topics)
		// RocketMQ creates a group with the name of a POP retry topic that gets a send.
		if _, _, pop := m.popRetriesIn(message.RetryTopic(name)); pop && len(g.offsets) == 0 {
			delete(m.groups, name)
		}
	}
	return nil
}

// groupAt returns the group of a config, adding it if it is new, or nil if it is not a user's.
func (m *migration) groupAt(b *broker, c protocol.GroupConfig) *group {
	name, ok := b.userGroup(c.Name)
	if ok && m.groups[name] == nil {
		m.groups[name] = &group{
			config: c, reads: make(map[string]bool), offsets: make(map[queue]int64), records: make(map[string]protocol.SubscriptionRecord),
			modes: make(map[string]protocol.RequestMode), retries: make(map[[2]string]*unfinished),
		}
	}
	if !ok {
		return nil
	}
	return m.groups[name]
}

// reader notes that a group reads a topic. It returns a nil group unless both are a user's.
func (m *migration) reader(b *broker, wireGroup, wireTopic string) (*group, string) {
	topic, ok := b.userTopic(wireTopic)
	if !ok {
		return nil, ""
	}
	g := m.groupAt(b, protocol.DefaultGroupConfig(wireGroup))
	if g != nil {
		name, _ := b.userGroup(wireGroup)
		m.addReader(name, topic)
	}
	return g, topic
}

func (m *migration) addReader(group, topic string) {
	if m.readers[topic] == nil {
		m.readers[topic] = make(map[string]bool)
	}
	m.groups[group].reads[topic], m.readers[topic][group] = true, true
}

// subscriptions returns the topics of a group's members at any broker or in proxied; nil without members.
func (cl *cluster) subscriptions(ctx context.Context, group string, proxied map[string][]string) (topics map[string]bool, _ error) {
	if wire := proxied[cl.ns.Wrap(group)]; wire != nil {
		topics = make(map[string]bool)
		for _, topic := range wire {
			topic, _ = cl.ns.Unwrap(topic)
			topics[topic] = true
		}
	}
	for _, b := range cl.brokers {
		online, err := call(ctx, b, &protocol.GetConsumerConnectionRequest{Group: cl.ns.Wrap(group)})
		if client.ErrorCode(err) == protocol.ConsumerNotOnline || err == nil && len(online.Members) == 0 {
			continue
		} else if err != nil {
			return nil, err
		}
		if topics == nil {
			topics = make(map[string]bool)
		}
		for _, sub := range online.Subscriptions {
			topic, _ := b.userTopic(sub.Topic)
			topics[topic] = true
		}
	}
	return topics, nil
}

// checkConsumers fails if running consumers of the target would get messages that their group has
// finished. They would read each copy as it arrives, before the offsets are set.
func (m *migration) checkConsumers(ctx context.Context) error {
	atSource, err := m.source.proxied(ctx)
	if err != nil {
		return err
	}
	atTarget, err := m.target.proxied(ctx)
	if err != nil {
		return err
	}
	return each(ctx, sortedKeys(m.groups), func(name string, ctx context.Context) error {
		if running, err := m.source.subscriptions(ctx, name, atSource); err != nil {
			return err
		} else if running != nil {
			m.warn("group %s has running consumers at the source: stop them and run again, or the target repeats what they consume from now on", name)
		}
		running, err := m.target.subscriptions(ctx, name, atTarget)
		for topic := range running {
			for _, qc := range m.copiers[topic] {
				next := qc.reader.first
				if qc.token != "" {
					next = max(next, qc.copied.Last.Offset+1)
				}
				if slices.ContainsFunc(qc.consumers, func(gp *groupProgress) bool { return gp.name == name && gp.end > next }) {
					fix := "stop them first"
					if atTarget[m.target.ns.Wrap(name)] != nil {
						fix += fmt.Sprintf(", and wait %v if they were killed", heartbeatExpiry)
					}
					return fmt.Errorf("%w: group %s has running consumers at the target, which would get messages of topic %s that it has finished; %s",
						protocol.ErrIllegalOperation, name, topic, fix)
				}
			}
		}
		return err
	})
}

// writeGroups gives every target broker the settings of the groups.
func (m *migration) writeGroups(ctx context.Context) error {
	for name, g := range m.groups {
		m.countGroup(name, 0, 0)
		if g.config.Subscribed.Broadcasting {
			m.warn("group %s is broadcasting: its members keep their offsets themselves, and these do not apply at the target", name)
		}
	}
	if m.DryRun {
		return nil
	}
	return m.putGroups(ctx, sortedKeys(m.groups))
}

// restoreSubscriptions undoes that a commit makes a dropped topic count for its group's lag.
func (m *migration) restoreSubscriptions(ctx context.Context) error {
	return m.putGroups(ctx, slices.DeleteFunc(sortedKeys(m.groups), func(name string) bool {
		g := m.groups[name]
		return !slices.ContainsFunc(sortedKeys(g.reads), func(topic string) bool { return g.dropped(topic, m.source) })
	}))
}

func (m *migration) putGroups(ctx context.Context, names []string) error {
	return each(ctx, m.target.brokers, func(b *broker, ctx context.Context) error {
		for _, name := range names {
			if err := m.writeGroup(ctx, b, name); rejected(err) || errors.Is(err, protocol.ErrIllegalName) {
				m.reportMissing("the settings of group %s: %v", name, err)
			} else if err != nil {
				return fmt.Errorf("create group %s: %w", name, err)
			}
		}
		return nil
	})
}

func (m *migration) writeGroup(ctx context.Context, b *broker, name string) error {
	g := m.groups[name]
	c := g.config
	c.Records = nil // see putRecords
	c.Name = b.ns.Wrap(name)
	c.RequestModes = nil
	c.Subscribed.Topics = nil
	c.Attributes = make(map[string]string)
	for _, topic := range g.config.Subscribed.Topics {
		c.Subscribed.Topics = append(c.Subscribed.Topics, b.ns.Wrap(m.source.stripNamespace(message.PropRetryTopic, topic)))
	}
	for attribute, value := range g.config.Attributes {
		if attribute == lite.AttrParent {
			value = b.ns.Wrap(m.source.stripNamespace(message.PropRetryTopic, value))
		}
		if b.apache && attribute != "" && attribute[0] != '+' { // RocketMQ takes changes
			attribute = "+" + attribute
		}
		c.Attributes[attribute] = value
	}
	if b.apache {
		c.Subscribed = protocol.LastSubscription{}
	}
	if !b.isVersion5() && c.RetryPolicy.Clone() != nil {
		m.warn("group %s: RocketMQ 4 has no retry policies", name)
	}
	_, err := call(ctx, b, &protocol.UpdateGroupRequest{Config: c})
	if rejected(err) && len(c.Attributes) > 0 {
		m.warn("group %s: the target does not accept the attributes %v", name, sortedKeys(g.config.Attributes))
		c.Attributes = map[string]string{}
		_, err = call(ctx, b, &protocol.UpdateGroupRequest{Config: c})
	}
	for topic, mode := range g.modes {
		if _, exists := b.topics[topic]; err == nil && exists && m.copiers[topic] != nil {
			q := &protocol.SetRequestModeRequest{GroupRequestMode: protocol.GroupRequestMode{Group: c.Name, Topic: b.ns.Wrap(topic), RequestMode: mode}}
			_, err = call(ctx, b, q)
			if errors.Is(err, protocol.ErrNotSupported) {
				m.warn("group %s: the target has no POP, so the group pulls topic %s", name, topic)
				err = nil
			}
		}
	}
	return err
}
