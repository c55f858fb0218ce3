package metadata

import (
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/protocol"
)

// Inherited is what an empty broker takes over from the one that it replaces. The zero value is empty.
type Inherited struct {
	Leftovers *groups.Leftovers // shared by all brokers

	restarts map[string]map[reader]bool // by broker group
}

// Restart makes a group's running consumers resume at the start of a queue, as after the
// deletion of its topic.
func (in *Inherited) Restart(broker, group, topic string, queue int) {
	if in.restarts == nil {
		in.restarts = make(map[string]map[reader]bool)
	}
	if in.restarts[broker] == nil {
		in.restarts[broker] = make(map[reader]bool)
	}
	in.restarts[broker][reader{Group: group, Topic: topic, Queue: queue}] = true
}

// Leftovers returns the consumers from before the cluster's reset.
func (m *Metadata) Leftovers() *groups.Leftovers { return m.cfg.Inherited.Leftovers }

// Inherit takes the settings of other broker groups that this one lacks. See topics.Table.Inherit.
func (m *Metadata) Inherit(groups []protocol.GroupConfig, theirs map[string]brokerlist.Origin) error {
	changed, groupsErr := m.Groups.Inherit(time.Now(), groups, m.cfg.NoAutoGroups)
	configs, topicsErr := m.Topics.Inherit(time.Now(), theirs)
	m.notify(applied{topics: configs, groups: changed})
	return errors.Join(groupsErr, topicsErr)
}
