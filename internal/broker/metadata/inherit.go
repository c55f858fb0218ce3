package metadata

import (
	"errors"
	"maps"
	"reflect"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/protocol"
)

// Inherited is what an added broker group takes over from the others, or an empty broker from the
// one that it replaces. The zero value is empty.
type Inherited struct {
	Leftovers *groups.Leftovers // shared by all brokers

	groups     map[string]protocol.GroupConfig
	attributes map[string]protocol.Attributes // by topic
	restarts   map[string]map[reader]bool     // by broker group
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

// Add takes the settings of one broker. Those of an earlier one win, unless they are defaults.
// Queue counts and permissions are each broker's own. It skips those of which the broker has missed a change.
func (in *Inherited) Add(t Tables, misses func(topic, group string) bool) {
	if in.groups == nil {
		in.groups, in.attributes = make(map[string]protocol.GroupConfig), make(map[string]protocol.Attributes)
	}
	groups, _ := t.Groups.Snapshot()
	for _, c := range groups {
		if misses("", c.Name) {
			continue
		}
		modes := make(map[string]protocol.RequestMode) // only the brokers of a topic have its mode
		maps.Copy(modes, c.RequestModes)
		if earlier, ok := in.groups[c.Name]; ok {
			if maps.Copy(modes, earlier.RequestModes); !hasDefaults(earlier) {
				c = earlier
			}
		}
		if c.RequestModes, c.Subscribed, c.Records = modes, (protocol.LastSubscription{}), nil; len(modes) > 0 || !hasDefaults(c) {
			in.groups[c.Name] = c
		}
	}
	configs, _ := t.Topics.Snapshot()
	for _, c := range configs {
		if in.attributes[c.Name] == "" && c.Attributes != "" && !misses(c.Name, "") {
			in.attributes[c.Name] = c.Attributes
		}
	}
}

func hasDefaults(c protocol.GroupConfig) bool {
	c.RequestModes = nil
	return reflect.DeepEqual(c, protocol.DefaultGroupConfig(c.Name))
}

// Leftovers returns the consumers from before the cluster's reset.
func (m *Metadata) Leftovers() *groups.Leftovers { return m.cfg.Inherited.Leftovers }

// inherit applies Config.Inherited to the groups, and to the topics that exist here.
func (m *Metadata) inherit() error {
	in := m.cfg.Inherited
	var configs []protocol.GroupConfig
	for name, c := range in.groups {
		own, _ := m.Groups.Get(name)
		c.Subscribed, c.Records = own.Subscribed, own.Records
		configs = append(configs, c)
	}
	return errors.Join(m.editGroups(configs), m.inheritAttributes(in.attributes))
}

// InheritConfigured gives the topics that ApplyConfig has created the attributes that lookUp finds in
// other broker groups. Call it periodically after the start, when those can be reached. It does
// nothing once it has succeeded, or at a slave.
func (m *Metadata) InheritConfigured(lookUp func(names []string) (map[string]protocol.Attributes, error)) error {
	names := m.configured.Swap(nil)
	if names == nil || m.slave.Load() {
		return nil
	}
	elsewhere, lookUpErr := lookUp(*names)
	err := errors.Join(lookUpErr, m.inheritAttributes(elsewhere))
	if err != nil {
		m.configured.CompareAndSwap(nil, names)
	}
	return err
}

func (m *Metadata) inheritAttributes(elsewhere map[string]protocol.Attributes) error {
	configs, err := m.Topics.Inherit(time.Now(), elsewhere)
	for _, c := range configs {
		m.hooks.TopicChanged(c.Name)
		m.TopicChanged(c.Name, c.ReadQueues)
	}
	return err
}
