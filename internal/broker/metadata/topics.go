package metadata

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// PlainTopic returns the config of a readable and writable topic.
func PlainTopic(name string, queues int) protocol.TopicConfig {
	return protocol.TopicConfig{Name: name, ReadQueues: queues, WriteQueues: queues, Perm: protocol.PermRead | protocol.PermWrite}
}

// Topic returns the config of a topic, or the error of NoTopic.
func (m *Metadata) Topic(name string) (protocol.TopicConfig, error) {
	topic, ok := m.Topics.Get(name)
	if !ok {
		return topic, NoTopic(name)
	}
	return topic, nil
}

// CheckPerm refuses an operation unless the broker's permission for all topics has a bit of need.
func (m *Metadata) CheckPerm(need protocol.Perm) error {
	perm := m.registrar.Perm()
	if perm&need != 0 {
		return nil
	}
	what := "readable"
	if need&protocol.PermWrite != 0 {
		what = "writable"
	}
	return protocol.Errorf(protocol.NoPermission, "%s is not %s: its brokerPermission was set to %d", m.env.Name, what, perm)
}

// CreateConfiguredTopics is ApplyConfig at a master, which also restarts the inherited readers.
func (m *Metadata) CreateConfiguredTopics() error {
	if err := m.ApplyConfig(); err != nil {
		return err
	}
	m.configApplied.Store(true)
	for r := range m.cfg.Inherited.restarts[m.env.Name] {
		m.Offsets.Restart(r.Group, r.Topic, r.Queue)
	}
	return nil
}

// Reconfigure repeats CreateConfiguredTopics for a topic, or for a consumer group's subscription of it; "" = all of those.
func (m *Metadata) Reconfigure(topic, group string) error {
	if !m.configApplied.Load() {
		return nil
	}
	return m.applyConfig(func(t, g string) bool { return g == group && (t == topic || topic == "") })
}

// ApplyConfig applies Config.Topics, Config.Compacted, Config.Retention, Config.MaxAge and Config.Subscriptions. It never removes queues.
func (m *Metadata) ApplyConfig() error {
	return m.applyConfig(func(string, string) bool { return true })
}

// applyConfig is ApplyConfig for the matching topics, whose group is "", and subscriptions.
func (m *Metadata) applyConfig(match func(topic, group string) bool) error {
	var configs []protocol.TopicConfig
	for _, name := range slices.Sorted(maps.Keys(m.cfg.Topics)) {
		configs = append(configs, PlainTopic(name, m.cfg.Topics[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(m.cfg.Compacted)) {
		c := PlainTopic(name, m.cfg.Compacted[name])
		c.Attributes = topics.Compacted
		configs = append(configs, c)
	}
	configs = slices.DeleteFunc(configs, func(c protocol.TopicConfig) bool { return !match(c.Name, "") })
	for i, c := range configs {
		if !m.cfg.NewCluster {
			configs[i].Attributes = brokerlist.Marked(c.Attributes, brokerlist.Unknown)
		}
		if had, _ := m.Topics.Get(c.Name); max(had.ReadQueues, had.WriteQueues) > c.WriteQueues {
			m.env.Log.Warn("a topic keeps more queues than are configured: use Admin.UpdateTopic to reduce them",
				"topic", c.Name, "readQueues", had.ReadQueues, "writeQueues", had.WriteQueues, "configured", c.WriteQueues)
		}
	}
	if _, err := m.Topics.Ensure(time.Now(), configs...); err != nil {
		return err
	}
	if err := m.declareSubscriptions(match); err != nil {
		return err
	}
	configs = nil
	set := func(ages map[string]time.Duration, change func(time.Duration) protocol.Attributes) {
		for _, name := range slices.Sorted(maps.Keys(ages)) {
			if c, ok := m.Topics.Get(name); ok && match(name, "") {
				c.Attributes = change(ages[name])
				configs = append(configs, c)
			}
		}
	}
	set(m.cfg.Retention, topics.SetRetention)
	set(m.cfg.MaxAge, topics.SetMaxAge)
	_, err := m.Topics.Put(time.Now(), configs...)
	return err
}

// KeepsUnconsumed reports whether retention spares any unconsumed messages and dead letters.
func (m *Metadata) KeepsUnconsumed() bool { return m.cfg.KeepUnconsumed || m.Mark.Any() }

// KeepsNewMessages reports whether that includes the messages that are not durable.
func (m *Metadata) KeepsNewMessages() bool { return m.cfg.KeepUnconsumed }

// Durable reports whether the config makes new messages durable. See DurableMark for the stored ones.
func (m *Metadata) Durable() bool { return m.cfg.Durable }

// Retentions returns the topics that have a retention of their own. A provisional one may lack it, so it has -1. The map is read-only.
func (m *Metadata) Retentions() map[string]time.Duration {
	known := m.retentions.Load()
	if known == nil || known.version != m.Topics.Version() {
		configs, version := m.Topics.Snapshot()
		known = &derived[time.Duration]{version, make(map[string]time.Duration)}
		for _, c := range configs {
			d := cmp.Or(topics.MaxAge(c.Attributes), topics.Retention(c.Attributes))
			if d != 0 {
				known.topics[c.Name] = d
			} else if brokerlist.IsProvisional(c.Attributes) && !topics.IsCompacted(c.Attributes) {
				known.topics[c.Name] = -1
			}
		}
		m.retentions.Store(known)
	}
	return known.topics
}

// MaxAge returns that of a topic, or of a lite topic's parent; see topics.MaxAge.
func (m *Metadata) MaxAge(topic string) time.Duration {
	config, _ := m.Topics.Stored(lite.Topic(topic).Owner())
	return topics.MaxAge(config.Attributes)
}

// derived is a value by topic that was computed from one version of a table.
type derived[V any] struct {
	version protocol.DataVersion
	topics  map[string]V
}

// Carries reports whether the messages of any topic may outlive their part of the log.
func (m *Metadata) Carries() bool { return m.KeepsUnconsumed() || len(m.Retentions()) > 0 }

// PutTopics creates or updates topics and makes them routable.
func (m *Metadata) PutTopics(configs ...protocol.TopicConfig) error {
	changed, err := m.Topics.Put(time.Now(), configs...)
	if err != nil {
		return err
	}
	for _, c := range configs {
		m.touchTopic(c.Name)
		if changed {
			m.env.Log.Info("topic created or updated", "topic", c.Name, "read", c.ReadQueues, "write", c.WriteQueues, "perm", c.Perm)
		}
	}
	if changed {
		m.RegisterChanges()
	} else {
		m.RegisterTopics() // a name server may have lost the route
	}
	return nil
}

// OpenWriteQueues makes all write queues of a topic readable, ahead of a send to one that is
// not. A topic without read queues is closed on purpose.
func (m *Metadata) OpenWriteQueues(topic protocol.TopicConfig) error {
	if topic.ReadQueues == 0 {
		return nil
	}
	if m.env.Policy.KeepReadQueues {
		m.env.Warnings.Warn(apache.UnreadQueue(false), topic.Name)
		return nil
	}
	topic.ReadQueues = topic.WriteQueues
	changed, err := m.Topics.Ensure(time.Now(), topic)
	if changed {
		m.env.Warnings.Warn(apache.UnreadQueue(true), topic.Name, slog.Int("readQueues", topic.ReadQueues))
		m.touchTopic(topic.Name)
		m.RegisterChanges()
	}
	return err
}

// CreateSystemTopics creates the missing ones of the broker's own topics, such as
// %RETRY% and %DLQ%, and makes them routable.
func (m *Metadata) CreateSystemTopics(configs ...protocol.TopicConfig) error {
	created, err := m.Topics.Make(time.Now(), configs...)
	if err != nil || !created {
		return err
	}
	for _, c := range configs {
		m.env.Log.Info("topic created", "topic", c.Name, "queues", c.WriteQueues)
		m.touchTopic(c.Name)
	}
	m.RegisterChanges()
	return nil
}

// TopicForSend returns the topic of a send. A missing one is created from the template,
// here and on the other masters that have the template.
func (m *Metadata) TopicForSend(name, template string, queues int) (protocol.TopicConfig, error) {
	// The order matters: a topic counts as unrouted before it enters the table.
	if topic, ok := m.Topics.Get(name); ok && m.unrouted.Load() == 0 {
		return topic, nil
	}
	var topic protocol.TopicConfig
	err := m.registrar.SpreadTopic(name, template, queues, func() (err error) {
		topic, err = m.TopicFromTemplate(name, template, queues)
		return err
	})
	return topic, err
}

// TopicFromTemplate returns a topic, creating it from a template topic if necessary.
// Concurrent first sends create it once, and all wait until it is routable, so
// their producers' next route lookups find it.
func (m *Metadata) TopicFromTemplate(name, template string, queues int) (protocol.TopicConfig, error) {
	if template == apache.OldTemplate && m.cfg.AutoCreate && m.env.Warnings.Use(m.env.Policy.OldTemplate, apache.OldTemplateName(), name) {
		template = message.AutoCreateTopic
	}
	v, err, _ := m.creating.Do(name, func() (any, error) {
		m.unrouted.Add(1)
		defer m.unrouted.Add(-1)
		topic, created, err := m.Topics.AutoCreate(time.Now(), name, template, queues)
		if err == nil && created {
			m.env.Log.Info("topic created by a send", "topic", name, "queues", topic.WriteQueues)
			m.touchTopic(name)
			m.RegisterChanges()
		}
		return topic, err
	})
	return v.(protocol.TopicConfig), err
}

// RegisterTopics sends the topic table to the name servers. It takes no context,
// because other clients need the routes even if the caller gives up.
func (m *Metadata) RegisterTopics() {
	m.warnUnregistered(m.registrar.Register(m.env.Tasks.Context(), registrar.Timeout))
}

// RegisterChanges is RegisterTopics after a change. Concurrent callers share one registration.
func (m *Metadata) RegisterChanges() {
	m.warnUnregistered(m.registrar.RegisterChanges(m.env.Tasks.Context()))
}

// warnUnregistered only logs: the periodic registration tries again.
func (m *Metadata) warnUnregistered(err error) {
	if err != nil && m.env.Tasks.Context().Err() == nil { // not because the broker is closing
		m.env.Log.Warn("topics not registered with all name servers", "err", err)
	}
}

// DropTopic removes the offsets of a deleted topic and the features' state of it.
func (m *Metadata) DropTopic(topic string) {
	m.Offsets.DeleteTopic(topic)
	m.touchTopic(topic)
	m.hooks.TopicDropped(topic)
}

// TopicChanged notifies the features about the first n queues of a topic.
func (m *Metadata) TopicChanged(topic string, n int) {
	for id := range n {
		m.hooks.QueueChanged(topic, id)
	}
}

// BacklogQueues returns how many queues of a topic can hold a consumer's backlog: its read queues. A
// topic without any is only closed, and still gets messages, so there all stored queues count.
func (m *Metadata) BacklogQueues(topic string) int {
	config, ok := m.Topics.Get(topic)
	if ok && config.ReadQueues == 0 {
		return m.storage.Store().QueueCount(topic)
	}
	return config.ReadQueues
}

// DeliveryQueue returns a readable queue for a message that was sent to queue id and is
// delivered now. The topic may have fewer queues by now. It returns false without the topic.
func (m *Metadata) DeliveryQueue(topic string, id int32) (int32, bool) {
	config, ok := m.Topics.Get(topic)
	if n := int32(cmp.Or(min(config.WriteQueues, config.ReadQueues), config.WriteQueues, config.ReadQueues)); n > 0 {
		id %= n
	}
	return id, ok
}

// NoTopic is the wire error for a topic that the broker does not have.
func NoTopic(topic string) error {
	if err := message.ValidateTopic(topic); err != nil {
		return protocol.BadName(err)
	}
	return protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist, apply first please! Create it with Admin.CreateTopic or ClusterConfig.Topics", topic)
}

// NoQueue is the wire error for a queue ID outside a topic of that many queues.
func (m *Metadata) NoQueue(topic string, id, queues int) error {
	return protocol.Errorf(protocol.InvalidParameter, "queue %d of topic %s does not exist on %s, it has queues 0 to %d", id, topic, m.env.Name, queues-1)
}
