package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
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
	routed, _, err := a.listGroups(ctx)
	return routed, err
}

// listGroups is BrokerGroups with the groups that lack a master or have changes to apply.
func (a *Admin) listGroups(ctx context.Context) (routed, stopped []protocol.BrokerData, _ error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	all, stopped, err := a.client.ListedBrokers(ctx)
	if routed = a.ownGroups(all); len(routed) == 0 && len(all) > 0 {
		routed, err = nil, protocol.Tagged(fmt.Sprintf("no broker of cluster %q is registered (AdminConfig.Cluster); registered clusters: %s",
			a.cfg.Cluster, strings.Join(clustersOf(all), ", ")), protocol.ErrInvalidConfig, protocol.ErrUnreachable)
	}
	return routed, a.ownGroups(stopped), err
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

// topicGroups returns a topic's broker groups in the Admin's cluster, sorted by name. Stopped ones have no members.
func (a *Admin) topicGroups(ctx context.Context, topic string) ([]protocol.BrokerData, error) {
	groups, _, err := a.probeTopic(ctx, topic)
	return groups, err
}

// probeTopic is topicGroups. A route may lack a master's latest registration, so it queries the other masters of
// its clusters. Their errors fail nothing, and it returns those that do not respond within masterCheck.
func (a *Admin) probeTopic(ctx context.Context, topic string) (groups, unresponsive []protocol.BrokerData, err error) {
	if groups, err = a.listedGroups(ctx, topic); err != nil {
		return groups, nil, err
	}
	others, _ := a.BrokerGroups(ctx) // the caller may lack an account
	others = slices.DeleteFunc(others, func(b protocol.BrokerData) bool {
		return !hasMaster(b) || slices.ContainsFunc(groups, named(b.BrokerName)) || !slices.Contains(clustersOf(groups), b.Cluster)
	})
	ctx, cancel := context.WithTimeout(ctx, 4*masterCheck)
	defer cancel()
	ctx, cancel = withShare(ctx, 4) // the caller needs the rest
	defer cancel()
	results, _ := onGroupMasters(ctx, others, func(ctx context.Context, m master) (outcome, _ error) {
		_, outcome = client.Call(ctx, a.client, *m.addr, &protocol.GetTopicConfigRequest{Topic: topic})
		return outcome, nil
	})
	for i, r := range results {
		if r.value == nil {
			groups = append(groups, others[i])
		} else if _, responded := errors.AsType[*protocol.Error](r.value); !responded {
			unresponsive = append(unresponsive, others[i])
		}
	}
	return withStopped(groups, nil), unresponsive, nil
}

// listedGroups is topicGroups as the name servers know them.
func (a *Admin) listedGroups(ctx context.Context, topic string) ([]protocol.BrokerData, error) {
	if err := message.ValidateTopic(topic); err != nil {
		return nil, err
	}
	before, err := a.absent(ctx, topic) // one may return before the route is read, or leave
	if err != nil {
		return nil, err
	}
	groups, err := a.routedGroups(ctx, topic)
	if errors.Is(err, protocol.ErrNoRoute) && !lite.Topic(topic).HasRoute() {
		groups, err = a.BrokerGroups(ctx)
	}
	if err != nil && !errors.Is(err, protocol.ErrNoRoute) {
		return nil, err
	}
	after, afterErr := a.absent(ctx, topic)
	if groups = withStopped(groups, append(before, after...)); len(groups) == 0 {
		return nil, cmp.Or(afterErr, err)
	}
	return groups, afterErr
}

// routedGroups is topicGroups without light queues and stopped groups.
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
	delete(names, "") // of withStopped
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

// everyGroup is groupsToQuery with the stopped groups, which have no members.
func (a *Admin) everyGroup(ctx context.Context) ([]protocol.BrokerData, error) {
	return a.awaitMasters(ctx, forQuery, nil, func() ([]protocol.BrokerData, error) {
		routed, stopped, err := a.listGroups(ctx)
		return withStopped(routed, namesOf(configured(stopped), nil)), err
	})
}

// mastersToChange lists the masters of the groups named, or of all, which must be of one cluster.
func (a *Admin) mastersToChange(ctx context.Context, names []string) ([]master, error) {
	masters, _, err := a.reach(ctx, names)
	return masters, err
}

// reach is mastersToChange. Without names, it also returns what listGroups reports as stopped in their cluster.
func (a *Admin) reach(ctx context.Context, names []string) (_ []master, stopped []protocol.BrokerData, _ error) {
	groups, err := a.awaitMasters(ctx, forChange, names, func() (groups []protocol.BrokerData, err error) {
		groups, stopped, err = a.listGroups(ctx)
		if len(names) == 0 {
			return groups, cmp.Or(err, oneCluster(groups))
		}
		return withStopped(groups, namesOf(stopped, func(name string) bool { return !slices.Contains(names, name) })), err
	})
	if err != nil {
		return nil, nil, err
	}
	masters, err := mastersOf(groups, names)
	return masters, slices.DeleteFunc(stopped, func(b protocol.BrokerData) bool {
		return err != nil || len(names) > 0 || b.Cluster != groups[0].Cluster
	}), err
}

func named(name string) func(protocol.BrokerData) bool {
	return func(b protocol.BrokerData) bool { return b.BrokerName == name }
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
