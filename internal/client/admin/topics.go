package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// CreateTopic creates or updates a topic on the masters of the broker groups named, or of
// all, and updates its order configuration.
func (a *Admin) CreateTopic(ctx context.Context, t protocol.TopicConfig, groups []string) error {
	if err := a.requireNewTopic(ctx, t.Name); err != nil {
		return err
	}
	return a.putTopic(ctx, t, groups, t.WriteQueues)
}

// putTopic gives each broker group orderQueues in the order, if t has one.
func (a *Admin) putTopic(ctx context.Context, t protocol.TopicConfig, groups []string, orderQueues int) error {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	brokers, stopped, err := a.reach(ctx, groups)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.Name, err)
	}
	create := func() (err error) {
		for _, b := range brokers {
			if _, cause := callMaster(ctx, a, b, &protocol.CreateTopicRequest{Config: t}); cause != nil {
				err = errors.Join(err, fmt.Errorf("create topic %s on %s: %w", t.Name, b.name, cause))
			}
		}
		return err
	}
	scope := orderScope(nil)
	rest := orderConf(nil)
	removes := false
	if t.Order {
		scope, err = a.orderScope(ctx, groups)
	} else {
		rest, removes, err = a.orderWithout(ctx, t.Name, groups)
	}
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.Name, err)
	}
	// The brokers come first: they may refuse the call, and the queues must exist when producers see them.
	if err := create(); err != nil {
		return err
	}
	keyed := t.Order || t.Attributes.Map()["+cleanup.policy"] == "COMPACTION" // such a topic stays where it begins
	if err := evenIfOld(a.deferChange(ctx, brokers, stopped, &protocol.CreateTopicRequest{Config: t}, keyed)); err != nil {
		return fmt.Errorf("create topic %s: %w", t.Name, err)
	}
	if t.Order {
		err = a.addOrder(ctx, t.Name, orderQueues, brokers, stopped, scope)
	} else if removes {
		if err = a.putOrder(ctx, t.Name, rest); err == nil && len(rest) == 0 && len(groups) > 0 {
			err = a.unmarkOrdered(ctx, t.Name)
		} else if err == nil {
			t.Attributes = "" // they are applied
			return create()   // brokers mark a topic as ordered while a name server has its order
		}
	}
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.Name, err)
	}
	return nil
}

// DeleteTopic deletes a topic from the brokers, and then from the name servers.
func (a *Admin) DeleteTopic(ctx context.Context, topic string) error {
	if a.cfg.Preconditions {
		if _, err := a.routedGroups(ctx, topic); err != nil && !a.isOnStopped(ctx, topic) {
			return err
		}
	}
	return a.deleteTopic(ctx, topic)
}

func (a *Admin) deleteTopic(ctx context.Context, topic string) error {
	if err := updateAll(ctx, a, &protocol.DeleteTopicRequest{Topic: topic}); err != nil {
		return err
	}
	scope, err := a.orderScope(ctx, nil)
	if err != nil {
		return err
	}
	q := &protocol.DeleteTopicRouteRequest{Topic: topic}
	if scope != nil { // other clusters keep the topic
		q.Cluster = a.cfg.Cluster
	}
	err = a.client.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		if _, err := protocol.Call(ctx, conn, q); err != nil || scope != nil {
			return err
		}
		_, err := protocol.Call(ctx, conn, &protocol.DeleteKVConfigRequest{Namespace: protocol.NamespaceOrderTopic, Key: topic})
		return err
	})
	if err != nil || scope == nil {
		return err
	}
	return a.removeOrder(ctx, topic)
}

// TopicGroupsToChange returns the broker groups of a topic, which must be running and of one cluster.
func (a *Admin) TopicGroupsToChange(ctx context.Context, topic string) ([]protocol.BrokerData, error) {
	return a.awaitMasters(ctx, forChange, nil, func() ([]protocol.BrokerData, error) {
		groups, err := a.topicGroups(ctx, topic)
		return groups, cmp.Or(err, oneCluster(groups), requireRunning(groups))
	})
}

// deferral defers a change that the running masters have made.
type deferral func(q protocol.Request, partial bool) error

// reachTopic returns the masters of a topic, and the deferral for the broker groups that may have it too.
// A stopped group may have it by a deferred change.
func (a *Admin) reachTopic(ctx context.Context, topic string) ([]master, deferral, error) {
	routed, stopped, _ := a.listGroups(ctx) // probeTopic reports a failure
	groups, unresponsive, err := a.probeTopic(ctx, topic)
	running := slices.DeleteFunc(slices.Clone(groups), isStopped)
	if err := cmp.Or(err, oneCluster(groups)); err != nil || len(running) == 0 {
		return nil, nil, cmp.Or(err, requireRunning(groups), error(protocol.ErrNoRoute))
	}
	masters, err := a.mastersToChange(ctx, namesOf(running, nil))
	_, after, afterErr := a.listGroups(ctx)
	stopped = slices.DeleteFunc(append(stopped, after...), func(b protocol.BrokerData) bool { return b.Cluster != running[0].Cluster })
	stopped = append(stopped, slices.DeleteFunc(groups, func(b protocol.BrokerData) bool { return !isStopped(b) })...)
	return masters, func(q protocol.Request, partial bool) error {
		if err := a.deferChange(ctx, masters, stopped, q, partial); err != nil {
			return err
		}
		lacking := slices.DeleteFunc(routed, func(b protocol.BrokerData) bool { return slices.ContainsFunc(unresponsive, named(b.BrokerName)) })
		return a.deferToJoined(ctx, masters, append(lacking, stopped...), q, partial) // and to the unresponsive ones
	}, cmp.Or(err, afterErr)
}

// Compact compacts a topic on the masters of groups. ctx needs no deadline.
func (a *Admin) Compact(ctx context.Context, topic string, groups []protocol.BrokerData) error {
	_, err := onGroupMasters(ctx, groups, func(ctx context.Context, m master) (*protocol.CompactTopicResponse, error) {
		defer a.keepAlive(ctx, m, topic)()
		return callMasterWithin(ctx, a, m, &protocol.CompactTopicRequest{Topic: topic}, a.cfg.Timeout)
	})
	if err != nil {
		return fmt.Errorf("compact topic %s: %w", topic, err)
	}
	return nil
}

// keepAlive queries a topic at its master until stop is called, because a connection that is
// idle for two minutes is closed even while a call waits on it.
func (a *Admin) keepAlive(ctx context.Context, m master, topic string) (stop func()) {
	tasks := node.NewTasks(ctx)
	tasks.Go(func(ctx context.Context) {
		for node.Sleep(ctx, 30*time.Second) == nil {
			if addr, ok := a.lookUp(ctx, m.name).Addrs[protocol.MasterID]; ok {
				_, _ = client.Call(ctx, a.client, addr, &protocol.GetTopicConfigRequest{Topic: topic}) // the waiting call reports a failure
			}
		}
	})
	return func() { tasks.Stop(nil) }
}

// TopicStats returns the offset range of each queue of a topic; nil if no master responded.
func (a *Admin) TopicStats(ctx context.Context, topic string) (stats map[message.Queue]protocol.QueueStats, err error) {
	results, err := onTopicMasters(ctx, a, lite.Topic(topic).Owner(), func(ctx context.Context, m master) (*protocol.GetTopicStatsResponse, error) {
		return callMaster(ctx, a, m, &protocol.GetTopicStatsRequest{Topic: topic})
	})
	for _, result := range results {
		if result.value == nil {
			continue
		}
		if stats == nil {
			stats = make(map[message.Queue]protocol.QueueStats)
		}
		for id, q := range result.value.Queues {
			stats[message.Queue{Topic: topic, BrokerName: result.from.name, QueueID: id}] = q
		}
	}
	return stats, err
}

// AllTopics lists the topics of all clusters, sorted.
func (a *Admin) AllTopics(ctx context.Context) ([]string, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	return a.client.AllTopics(ctx)
}

// ClusterTopics lists the topics of the Admin's cluster. all adds system, retry and dead-letter topics.
func (a *Admin) ClusterTopics(ctx context.Context, all bool) ([]string, error) {
	groups, err := a.BrokerGroups(ctx)
	if err != nil {
		return nil, err
	}
	names, err := a.AllTopics(ctx)
	names = slices.DeleteFunc(names, func(name string) bool {
		system := func(g protocol.BrokerData) bool { return message.IsSystemTopic(name, g.Cluster, g.BrokerName) }
		if !all && (message.IsRetryTopic(name) || message.IsDLQTopic(name) || slices.ContainsFunc(groups, system)) {
			return true
		}
		if a.cfg.Cluster == "" || err != nil {
			return err != nil
		}
		if _, err = a.routedGroups(ctx, name); errors.Is(err, protocol.ErrNoRoute) {
			err = nil
			return true
		}
		return false
	})
	return names, err
}

// TopicConsumers returns the consumer groups that read a topic, sorted.
func (a *Admin) TopicConsumers(ctx context.Context, topic string) (names []string, _ error) {
	groups, err := a.topicGroups(ctx, topic)
	results, callErr := onReplicas(ctx, groups, func(r *replicas) (*protocol.GetTopicConsumersResponse, error) {
		return callReplicas(ctx, a, r, &protocol.GetTopicConsumersRequest{Topic: topic})
	})
	for _, r := range results {
		if r.value != nil {
			names = append(names, r.value.Groups...)
		}
	}
	// RocketMQ 5.3 lists a subscribed topic among its own groups.
	names = slices.DeleteFunc(names, func(name string) bool { return name == topic && a.RequireGroup(ctx, name) != nil })
	return slices.Compact(slices.Sorted(slices.Values(names))), cmp.Or(err, callErr)
}

// HasWritePerm reads the route of the topic that has a broker group's name, or else of all others.
func (a *Admin) HasWritePerm(ctx context.Context, broker string) (writable bool, err error) {
	routed := false
	read := func(topic string) bool {
		var route *client.Route
		if route, err = a.Route(ctx, topic); err == nil {
			if i := slices.IndexFunc(route.Queues, func(q protocol.QueueData) bool { return q.BrokerName == broker }); i >= 0 {
				routed, writable = true, route.Queues[i].Perm&protocol.PermWrite != 0
			}
		}
		return writable
	}
	read(broker)
	if !routed && (err == nil || errors.Is(err, protocol.ErrNoRoute)) {
		var topics []string
		topics, err = a.ClusterTopics(ctx, false)
		_ = slices.ContainsFunc(topics, read)
	}
	if !routed {
		return false, cmp.Or(err, errNoTopicOf(broker))
	}
	return writable, nil
}

func errNoTopicOf(broker string) error {
	return fmt.Errorf("no name server knows a topic of broker group %q: %w", truncate.Name(broker), protocol.ErrNotFound)
}

// SetWritePerm adds or wipes the write permission of a broker group at every name server.
func (a *Admin) SetWritePerm(ctx context.Context, broker string, writable bool) error {
	if foreign, err := a.foreignGroups(ctx); err != nil {
		return err
	} else if slices.Contains(foreign, broker) {
		return invalid("broker group %s is not in cluster %q (AdminConfig.Cluster)", broker, a.cfg.Cluster)
	}
	var topics atomic.Int64
	err := a.client.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		n, err := setWritePermAt(ctx, conn, broker, writable)
		topics.Add(int64(n))
		return err
	})
	if err == nil && topics.Load() == 0 {
		return errNoTopicOf(broker)
	}
	return err
}

// setWritePermAt returns the number of topics that one name server has changed.
func setWritePermAt(ctx context.Context, conn protocol.Conn, broker string, writable bool) (int, error) {
	if writable {
		r, err := protocol.Call(ctx, conn, &protocol.AddWritePermRequest{BrokerName: broker})
		if err != nil {
			return 0, err
		}
		return r.Topics, nil
	}
	r, err := protocol.Call(ctx, conn, &protocol.WipeWritePermRequest{BrokerName: broker})
	if err != nil {
		return 0, err
	}
	return r.Topics, nil
}
