package metadata

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// sysFlagUnitSub marks the %RETRY% topic of a group that consumes in unit mode.
// Java: TopicSysFlag.buildSysFlag(false, true).
const sysFlagUnitSub = 2

// RetryTopic returns the config with which a group's %RETRY% topic is created.
func RetryTopic(group protocol.GroupConfig, unitMode bool) protocol.TopicConfig {
	topic := PlainTopic(message.RetryTopic(group.Name), max(group.RetryQueues, 1))
	if unitMode {
		topic.SysFlag = sysFlagUnitSub
	}
	return topic
}

// ValidateGroup checks a consumer group name by the rules of the broker's mode, and warns of a long one.
func (m *Metadata) ValidateGroup(name string) error {
	if len(name) > message.MaxGroupLength && apache.ValidateLongGroup(name) == nil && m.env.Warnings.Use(m.env.Policy.LongGroups, apache.LongGroup(), name) {
		return nil
	}
	return message.ValidateGroup(name)
}

// CheckGroupName refuses an illegal consumer group name.
func (m *Metadata) CheckGroupName(name string) error {
	if m.Groups.Has(name) {
		return nil // checked at creation
	}
	if err := m.ValidateGroup(name); err != nil {
		return protocol.BadName(err)
	}
	return nil
}

// RequireGroup refuses a consumer group that does not exist.
func (m *Metadata) RequireGroup(name string) error {
	if m.Groups.Has(name) {
		return nil
	}
	if err := m.AdmitGroup(name); err != nil {
		return err
	}
	return protocol.Errorf(protocol.SubscriptionGroupNotExist,
		"subscription group [%s] does not exist on %s: start a consumer of it, or create it with Admin.CreateGroup", name, m.env.Name)
}

// AdmitGroup refuses a consumer group that does not exist, unless its first use may create it.
func (m *Metadata) AdmitGroup(name string) error {
	if !m.cfg.NoAutoGroups || message.IsSystemGroup(name) || m.Groups.Has(name) {
		return nil
	}
	return protocol.Errorf(protocol.SubscriptionGroupNotExist,
		"subscription group [%.*s] does not exist on %s, and "+remark.NoAutoGroup+": "+
			"create it with Admin.CreateGroup, pocketmq group create or mqadmin updateSubGroup",
		message.MaxGroupLength, name, m.env.Name)
}

// UseGroup returns the settings of a consumer group, creating it on first use if AdmitGroup allows.
func (m *Metadata) UseGroup(name string) (protocol.GroupConfig, error) {
	if err := m.AdmitGroup(name); err != nil {
		return protocol.GroupConfig{}, err
	}
	if len(name) > message.MaxGroupLength {
		if err := m.ValidateGroup(name); err != nil {
			return protocol.GroupConfig{}, groups.CannotCreate(name, err)
		}
	}
	c, created, err := m.Groups.Ensure(time.Now(), name)
	switch {
	case created && m.isSlave(): // lasts until the next sync
		m.env.Log.Debug("consumer group created by its first use at a slave", "group", name)
	case created:
		m.env.Log.Info("consumer group created by its first use", "group", name)
	}
	return c, err
}

// PutGroup creates a consumer group or replaces its settings. Its %RETRY% topic
// grows to the configured number of queues and never shrinks.
func (m *Metadata) PutGroup(c protocol.GroupConfig) error {
	changed, err := m.Groups.Put(time.Now(), c)
	if err != nil {
		return err
	}
	m.Groups.Touch(c.Name)
	if changed {
		m.env.Log.Info("consumer group created or updated",
			"group", c.Name, "enabled", c.ConsumeEnable, "retries", c.RetryMaxTimes, "retry queues", c.RetryQueues)
	}
	if retry, ok := m.Topics.Get(message.RetryTopic(c.Name)); ok && retry.ReadQueues < c.RetryQueues {
		if _, err := m.Topics.Ensure(time.Now(), PlainTopic(retry.Name, c.RetryQueues)); err != nil {
			return err
		}
		m.touchTopic(retry.Name)
		m.RegisterChanges()
	}
	m.hooks.GroupChanged(c.Name)
	m.env.Watch.Changed(c.Name)
	return nil
}

// SetRequestMode sets whether a group pulls or pops a topic.
func (m *Metadata) SetRequestMode(mode protocol.GroupRequestMode) error {
	changed, err := m.Groups.SetRequestMode(time.Now(), mode)
	if err != nil {
		return err
	}
	m.Groups.Touch(mode.Group)
	if changed {
		m.env.Log.Info("request mode set", "group", mode.Group, "topic", mode.Topic, "pop", mode.Pop)
	}
	return nil
}
