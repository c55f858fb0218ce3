package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// IsSystemGroup reports whether brokers create the group themselves.
// Java: SubscriptionGroupManager.init.
func IsSystemGroup(name string) bool {
	return message.IsSystemGroup(name) || strings.HasPrefix(name, "CID_ONS") ||
		slices.Contains([]string{message.ToolsGroup, "FILTERSRV_CONSUMER", "SELF_TEST_C_GROUP"}, name)
}

// TopicConfigs returns a topic's settings by broker group. After an error some are missing.
func (a *Admin) TopicConfigs(ctx context.Context, topic string) (map[string]protocol.TopicConfig, error) {
	groups, err := a.topicGroups(ctx, topic)
	if err != nil {
		return nil, err
	}
	results, err := onReplicas(ctx, groups, func(r *replicas) (*protocol.GetTopicConfigResponse, error) {
		return callReplicas(ctx, a, r, &protocol.GetTopicConfigRequest{Topic: topic})
	})
	configs := make(map[string]protocol.TopicConfig)
	for _, r := range results {
		if r.value != nil {
			configs[r.from.name] = r.value.Config
		}
	}
	return configs, err
}

// TopicEdit changes the settings of a topic on one broker group.
type TopicEdit func(broker string, c *protocol.TopicConfig) error

// UpdateTopic applies edit and the attribute changes of partial to a topic on the broker groups named, or
// on all that have it. It changes nothing unless each in the route has a master and passes edit. Stopped
// groups get partial, whose zero settings they keep.
func (a *Admin) UpdateTopic(ctx context.Context, partial protocol.TopicConfig, brokers []string, edit TopicEdit) error {
	topic := partial.Name
	var masters []master
	var deferRest deferral
	all, err := a.topicGroups(ctx, topic)
	groups := slices.DeleteFunc(slices.Clone(all), isStopped)
	switch {
	case err != nil || len(groups) == 0:
		return cmp.Or(err, requireRunning(all), error(protocol.ErrNoRoute))
	case len(brokers) == 0:
		masters, deferRest, err = a.reachTopic(ctx, topic)
	default:
		masters, err = a.mastersToChange(ctx, brokers)
	}
	if err != nil {
		return err
	}
	if err := a.editTopic(ctx, partial, masters, all, len(brokers) > 0, edit); err != nil || deferRest == nil {
		return err
	}
	if err := deferRest(&protocol.CreateTopicRequest{Config: partial}, true); err != nil || partial.Attributes == "" {
		return err
	}
	// A send may have extended the topic meanwhile, with the former attributes. A later one reads the new ones.
	joined, _, err := a.reachTopic(ctx, topic)
	if err != nil {
		return err
	}
	_, behind, _ := a.listGroups(ctx) // they have the deferred change; after an error, editTopic waits for them
	joined = slices.DeleteFunc(joined, func(m master) bool {
		return slices.ContainsFunc(behind, named(m.name)) || slices.ContainsFunc(masters, func(old master) bool { return old.name == m.name })
	})
	return a.editTopic(ctx, partial, joined, all, false, edit)
}

// editTopic is UpdateTopic at some masters. all are the topic's broker groups, and explicit means that the caller has named the masters.
func (a *Admin) editTopic(ctx context.Context, partial protocol.TopicConfig, masters []master, all []protocol.BrokerData, explicit bool, edit TopicEdit) error {
	topic, groups := partial.Name, slices.DeleteFunc(slices.Clone(all), isStopped)
	stored, _, err := a.client.KVConfig(ctx, protocol.NamespaceOrderTopic, topic)
	if err != nil {
		return err
	}
	order := parseOrderConf(stored)
	var configs []protocol.TopicConfig
	for _, m := range masters {
		source, attributes := m, make(map[string]string)
		if explicit && !slices.ContainsFunc(groups, named(m.name)) {
			first, err := a.mastersToChange(ctx, []string{groups[0].BrokerName})
			if err != nil {
				return err
			}
			source = first[0]
		}
		if err := a.awaitCurrent(ctx, source); err != nil {
			return err
		}
		old, err := callMaster(ctx, a, source, &protocol.GetTopicConfigRequest{Topic: topic, MasterOnly: true})
		if err != nil {
			return err
		}
		c := old.Config
		for name, value := range c.Attributes.Map() {
			if source.name != m.name {
				attributes["+"+name] = value
			}
		}
		maps.Copy(attributes, partial.Attributes.Map())
		c.Attributes = protocol.AttributesOf(attributes)
		ordered := order.queues(source.name) > 0 // a broker's mark is also set for an order elsewhere, and can outlast it
		c.Order = ordered
		if err := edit(m.name, &c); err != nil {
			return err
		}
		changesOrder := c.Order != ordered || ordered && partial.WriteQueues != 0
		if err := requireRunning(all); err != nil && !explicit && changesOrder {
			return err // the name servers hold the order
		}
		configs = append(configs, c)
	}
	changed := ""
	for i, m := range masters {
		inOrder := cmp.Or(partial.WriteQueues, order.queues(m.name), configs[i].WriteQueues) // another count would move keys
		if err := a.putTopic(ctx, configs[i], []string{m.name}, inOrder); err != nil {
			text := err.Error()
			if e, ok := errors.AsType[*protocol.Error](err); ok {
				text = m.name + " refuses the change: " + e.Remark
			}
			return protocol.Tagged(text+changed, err)
		}
		changed += "; already changed on " + m.name
	}
	return nil
}

// GroupConfigs returns the consumer groups of all broker groups, sorted. If they disagree, the
// first master wins. After an error some are missing.
func (a *Admin) GroupConfigs(ctx context.Context) ([]protocol.GroupConfig, error) {
	groups, err := a.groupsToQuery(ctx)
	if err != nil || len(groups) == 0 {
		return nil, cmp.Or(err, errNoMasters())
	}
	results, err := onReplicas(ctx, groups, func(r *replicas) (*protocol.GetAllGroupConfigResponse, error) {
		return callReplicas(ctx, a, r, &protocol.GetAllGroupConfigRequest{})
	})
	configs := make(map[string]protocol.GroupConfig)
	for i, r := range slices.Backward(results) {
		for _, g := range cmp.Or(r.value, new(protocol.GetAllGroupConfigResponse)).Groups {
			if _, seen := configs[g.Name]; !seen || hasMaster(groups[i]) {
				configs[g.Name] = g
			}
		}
	}
	return slices.SortedFunc(maps.Values(configs), func(a, b protocol.GroupConfig) int { return strings.Compare(a.Name, b.Name) }), err
}

// groupConfig returns nil if no broker that responded has the consumer group.
func (a *Admin) groupConfig(ctx context.Context, name string) (*protocol.GroupConfig, error) {
	configs, err := a.GroupConfigs(ctx)
	if i := slices.IndexFunc(configs, func(c protocol.GroupConfig) bool { return c.Name == name }); i >= 0 {
		return &configs[i], err
	}
	return nil, err
}

// UpdateGroup changes the settings of an existing consumer group on every master.
func (a *Admin) UpdateGroup(ctx context.Context, name string, apply func(*protocol.GroupConfig)) error {
	results, err := onAllMasters(ctx, a, func(ctx context.Context, m master) (*protocol.GetAllGroupConfigResponse, error) {
		if err := a.awaitCurrent(ctx, m); err != nil {
			return nil, err
		}
		return callMaster(ctx, a, m, &protocol.GetAllGroupConfigRequest{MasterOnly: true})
	})
	var c *protocol.GroupConfig
	for _, r := range results {
		for _, found := range cmp.Or(r.value, new(protocol.GetAllGroupConfigResponse)).Groups {
			if found.Name == name && (c == nil || brokerlist.HasDefaults(*c)) { // a new broker group may have yet to copy them
				c = &found
			}
		}
	}
	if err != nil || c == nil {
		return cmp.Or(err, errNoGroup(name))
	}
	for _, r := range results {
		if brokerlist.HasDefaults(*c) {
			err = cmp.Or(err, a.requireCopied(ctx, r.from))
		}
	}
	if err != nil {
		return err
	}
	c.RequestModes = nil // each broker keeps its own
	apply(c)
	return updateAll(ctx, a, &protocol.UpdateGroupRequest{Config: *c})
}
