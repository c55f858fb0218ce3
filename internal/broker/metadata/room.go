package metadata

import (
	"errors"

	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// About what a topic, a consumer group and a subscription take in a file, without their names.
	TopicBytes, GroupBytes, SubscriptionBytes = 300, 500, 180
	// Copies counts that file, its backup, and the store's reserve for both.
	Copies = 4
)

// FirstStartBytes returns what the first consumer of a group adds to the directory: its retry topic and its last subscription.
func FirstStartBytes(group string) int64 {
	return Copies * int64(TopicBytes+SubscriptionBytes+2*len(group))
}

// AdmitNewGroup refuses a consumer group that does not exist, if it would take the room for delivery.
func (m *Metadata) AdmitNewGroup(name string) error {
	if m.Groups.Has(name) {
		return nil
	}
	return m.admit("consumer group", name, Copies*int64(GroupBytes+len(name))+FirstStartBytes(name))
}

// AdmitNewSubscription is AdmitNewGroup for a subscription.
func (m *Metadata) AdmitNewSubscription(group, topic string) error {
	if m.Records(group).Of(topic).State != "" {
		return nil
	}
	return m.admit("subscription to topic", topic, Copies*int64(SubscriptionBytes+len(topic)))
}

func (m *Metadata) admitNewTopic(name string) error {
	if _, exists := m.Topics.Stored(name); exists {
		return nil
	}
	return m.admit("topic", name, Copies*int64(TopicBytes+2*len(name)))
}

func (m *Metadata) admit(kind, name string, bytes int64) error {
	if !m.KeepsUnconsumed() || m.isSlave() {
		return nil
	}
	full, isFull := errors.AsType[*store.DiskFullError](m.storage.Store().AdmitMetadata(bytes))
	if !isFull {
		return nil
	}
	return protocol.Errorf(protocol.SystemError, "%s %s %s %s %.255s: free %d KiB of disk space, consume the kept messages, "+
		"or delete unused groups and topics (Admin.DeleteGroup, Admin.DeleteTopic)",
		protocol.RemarkDiskFull, m.env.Name, remark.NoRoomForNew, kind, name, (full.Min-full.Free)>>10+1)
}
