package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func errNoMaster(group string) error {
	return fmt.Errorf("%s has no master now: %w", group, protocol.ErrUnreachable)
}

func errNoMasters() error {
	return fmt.Errorf("no master is registered at the name servers: %w", protocol.ErrUnreachable)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", protocol.ErrInvalidConfig, fmt.Sprintf(format, args...))
}

// inCluster reports whether AdminConfig.Cluster includes a broker group.
func (a *Admin) inCluster(b protocol.BrokerData) bool {
	return a.cfg.Cluster == "" || b.Cluster == a.cfg.Cluster
}

// ownGroups returns those of all that AdminConfig.Cluster includes.
func (a *Admin) ownGroups(all []protocol.BrokerData) []protocol.BrokerData {
	return slices.DeleteFunc(slices.Clone(all), func(b protocol.BrokerData) bool { return !a.inCluster(b) })
}

// BrokerGroups returns the registered broker groups of the Admin's cluster.
func (a *Admin) BrokerGroups(ctx context.Context) ([]protocol.BrokerData, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	all, err := a.client.ClusterInfo(ctx)
	own := a.ownGroups(all)
	if len(own) == 0 && len(all) > 0 {
		return nil, protocol.Tagged(fmt.Sprintf("no broker of cluster %q is registered (AdminConfig.Cluster); registered clusters: %s",
			a.cfg.Cluster, strings.Join(clustersOf(all), ", ")), protocol.ErrInvalidConfig, protocol.ErrUnreachable)
	}
	return own, err
}

// StoppedBrokers returns the broker groups that have recently left the routes. It queries a topic
// that every broker has, and that no namespace renames.
func (a *Admin) StoppedBrokers(ctx context.Context) ([]string, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	topic := message.TraceTopic
	if a.cfg.Cluster != "" {
		topic = message.ReplyTopic(a.cfg.Cluster)
	}
	if len(topic) > message.MaxTopicLength {
		topic = a.cfg.Cluster
	}
	names, err := a.client.AbsentBrokers(ctx, topic)
	if errors.Is(err, protocol.ErrNotSupported) {
		return nil, nil
	}
	return names, err
}

// foreignGroups returns the names of the broker groups that AdminConfig.Cluster excludes.
func (a *Admin) foreignGroups(ctx context.Context) (names []string, err error) {
	if a.cfg.Cluster == "" {
		return nil, nil
	}
	all, err := a.client.ClusterInfo(ctx)
	for _, b := range all {
		if !a.inCluster(b) {
			names = append(names, b.BrokerName)
		}
	}
	return names, err
}

// Route fetches a topic's route in all clusters.
func (a *Admin) Route(ctx context.Context, topic string) (*client.Route, error) {
	if err := message.ValidateTopic(topic); err != nil {
		return nil, err
	}
	ctx, cancel := a.limit(ctx)
	defer cancel()
	defer a.client.Unwatch(topic) // do not keep refreshing it
	route, _, err := a.client.Refresh(ctx, topic)
	return route, err
}

// topicGroups returns a topic's broker groups in the Admin's cluster, sorted by name.
func (a *Admin) topicGroups(ctx context.Context, topic string) ([]protocol.BrokerData, error) {
	groups, err := a.routedGroups(ctx, topic)
	if errors.Is(err, protocol.ErrNoRoute) && message.IsLightQueue(topic) { // it exists on every broker
		return a.BrokerGroups(ctx)
	}
	return groups, err
}

// routedGroups is topicGroups without light queues.
func (a *Admin) routedGroups(ctx context.Context, topic string) ([]protocol.BrokerData, error) {
	route, err := a.Route(ctx, topic)
	if err != nil {
		return nil, err
	}
	own := a.ownGroups(route.Brokers)
	if len(own) == 0 && len(route.Brokers) > 0 {
		return nil, fmt.Errorf("topic %q is not in cluster %q (AdminConfig.Cluster): %w", topic, a.cfg.Cluster, protocol.ErrNoRoute)
	}
	return own, nil
}

func clustersOf(groups []protocol.BrokerData) []string {
	names := make(map[string]bool)
	for _, b := range groups {
		names[b.Cluster] = true
	}
	return slices.Sorted(maps.Keys(names))
}

// oneCluster refuses a change to broker groups of several clusters.
func oneCluster(groups []protocol.BrokerData) error {
	if all := clustersOf(groups); len(all) > 1 {
		return invalid("the change would reach the clusters %s; choose one with AdminConfig.Cluster", strings.Join(all, ", "))
	}
	return nil
}

// groupsToQuery is BrokerGroups after any running elections have ended.
func (a *Admin) groupsToQuery(ctx context.Context) ([]protocol.BrokerData, error) {
	return a.awaitMasters(ctx, forQuery, nil, func() ([]protocol.BrokerData, error) { return a.BrokerGroups(ctx) })
}

// mastersToChange lists the masters of the groups named, or of all, which must be of one cluster.
func (a *Admin) mastersToChange(ctx context.Context, names []string) ([]master, error) {
	groups, err := a.awaitMasters(ctx, forChange, names, func() ([]protocol.BrokerData, error) {
		groups, err := a.BrokerGroups(ctx)
		if err == nil && len(names) == 0 {
			err = oneCluster(groups)
		}
		for _, name := range names {
			if err == nil && !slices.ContainsFunc(groups, named(name)) && a.hasLeft(ctx, name) {
				groups = append(groups, protocol.BrokerData{BrokerName: name})
			}
		}
		return groups, err
	})
	if err != nil {
		return nil, err
	}
	return mastersOf(groups, names)
}

func named(name string) func(protocol.BrokerData) bool {
	return func(b protocol.BrokerData) bool { return b.BrokerName == name }
}

// hasLeft reports whether a broker group was registered recently. Each has a topic of its own name.
func (a *Admin) hasLeft(ctx context.Context, name string) bool {
	absent, _ := a.client.AbsentBrokers(ctx, name) // RocketMQ's name servers do not know
	return slices.Contains(absent, name)
}

// mastersOf returns the masters of the groups named, or of all that have one.
func mastersOf(groups []protocol.BrokerData, names []string) ([]master, error) {
	var out []master
	var known []string
	for _, b := range groups {
		addr, ok := b.Addrs[protocol.MasterID]
		if !ok {
			continue
		}
		known = append(known, b.BrokerName)
		if len(names) == 0 || slices.Contains(names, b.BrokerName) {
			out = append(out, master{b.BrokerName, &addr})
		}
	}
	for _, n := range names {
		if !slices.Contains(known, n) {
			return nil, invalid("no master of broker group %.150q is registered; groups with a master: %s", n, strings.Join(known, ", "))
		}
	}
	if len(out) == 0 {
		return nil, errNoMasters()
	}
	return out, nil
}
