package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
)

// orderConf holds the entries of a topic's order configuration:
// "broker-a:4;broker-b:4".
type orderConf []string

// brokerOf returns the broker group of an entry.
func brokerOf(entry string) string {
	broker, _, _ := strings.Cut(entry, ":")
	return broker
}

func parseOrderConf(text string) orderConf {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ';' })
}

// queues returns the number in a broker group's entry, or 0 without one.
func (c orderConf) queues(broker string) int {
	for _, entry := range c {
		if count, ok := strings.CutPrefix(entry, broker+":"); ok {
			n, _ := strconv.Atoi(count) // a malformed entry counts as none
			return n
		}
	}
	return 0
}

// orderScope selects the broker groups whose entries a change replaces. nil selects all.
type orderScope func(broker string) bool

// orderScope returns the scope of a change to the groups named, or to the Admin's cluster.
func (a *Admin) orderScope(ctx context.Context, names []string) (orderScope, error) {
	if len(names) > 0 {
		return func(broker string) bool { return slices.Contains(names, broker) }, nil
	}
	foreign, err := a.foreignGroups(ctx)
	if len(foreign) == 0 {
		return nil, err
	}
	return func(broker string) bool { return !slices.Contains(foreign, broker) }, nil
}

// without returns c without the entries in scope.
func (c orderConf) without(scope orderScope) orderConf {
	return slices.DeleteFunc(slices.Clone(c), func(entry string) bool { return scope == nil || scope(brokerOf(entry)) })
}

func (c orderConf) String() string {
	sorted := slices.SortedStableFunc(slices.Values(c), func(a, b string) int { return cmp.Compare(brokerOf(a), brokerOf(b)) })
	return strings.Join(sorted, ";")
}

// addOrder replaces the entries in scope by those of brokers, at every name server. Stopped groups get one if they had one, or have the topic.
// Java: DefaultMQAdminExt.createOrUpdateOrderConf.
func (a *Admin) addOrder(ctx context.Context, topic string, queues int, brokers []master, stopped []protocol.BrokerData, scope orderScope) error {
	var c orderConf
	if scope != nil || len(stopped) > 0 {
		old, _, err := a.client.KVConfig(ctx, protocol.NamespaceOrderTopic, topic)
		if err != nil {
			return err
		}
		c = parseOrderConf(old).without(scope)
		absent, err := a.client.AbsentBrokers(ctx, topic)
		if err != nil && len(stopped) > 0 && !client.CannotListAbsent(err) {
			return err
		}
		for _, name := range namesOf(configured(stopped), among(brokers)) {
			if parseOrderConf(old).queues(name) > 0 || slices.Contains(absent, name) {
				c = append(c, fmt.Sprintf("%s:%d", name, queues))
			}
		}
	}
	for _, b := range brokers {
		c = append(c, fmt.Sprintf("%s:%d", b.name, queues))
	}
	if err := a.putOrder(ctx, topic, c); err != nil {
		return err
	}
	return a.checkOrder(ctx, topic)
}

// checkOrder requires every name server to put the stored order into the topic's route.
// By default RocketMQ's do not.
func (a *Admin) checkOrder(ctx context.Context, topic string) error {
	return a.client.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		r, err := protocol.Call(ctx, conn, &protocol.GetRouteRequest{Topic: topic})
		switch {
		case errors.Is(err, protocol.ErrNoRoute): // the brokers have not registered here yet
			return nil
		case err == nil && r.Route.OrderConf == "":
			return protocol.Errorf(protocol.RequestCodeNotSupported, "the topic exists, but its route has no order; "+
				"set orderMessageEnable=true on the name server")
		}
		return err
	})
}

// removeOrder removes the entries of the Admin's cluster.
func (a *Admin) removeOrder(ctx context.Context, topic string) error {
	rest, differs, err := a.orderWithout(ctx, topic, nil)
	if !differs {
		return err
	}
	return a.putOrder(ctx, topic, rest)
}

// unmarkOrdered clears Order at the running masters of a topic whose last entry was removed.
// Until then each registration has set it again.
func (a *Admin) unmarkOrdered(ctx context.Context, topic string) error {
	groups, err := a.topicGroups(ctx, topic)
	groups = slices.DeleteFunc(groups, func(b protocol.BrokerData) bool { return !hasMaster(b) })
	_, callErr := onGroupMasters(ctx, groups, func(ctx context.Context, m master) (*protocol.CreateTopicResponse, error) {
		old, err := callMaster(ctx, a, m, &protocol.GetTopicConfigRequest{Topic: topic, MasterOnly: true})
		if err != nil || !old.Config.Order {
			return nil, err
		}
		c := old.Config
		c.Order, c.Attributes = false, ""
		return callMaster(ctx, a, m, &protocol.CreateTopicRequest{Config: c})
	})
	return cmp.Or(err, callErr)
}

// orderWithout returns the order of a topic without the entries in the orderScope of names, and whether the stored one differs.
func (a *Admin) orderWithout(ctx context.Context, topic string, names []string) (rest orderConf, differs bool, _ error) {
	old, found, err := a.client.KVConfig(ctx, protocol.NamespaceOrderTopic, topic)
	if err != nil || !found {
		return nil, false, err
	}
	scope, err := a.orderScope(ctx, names)
	c := parseOrderConf(old)
	rest = c.without(scope)
	return rest, err == nil && (scope == nil || len(rest) < len(c)), err
}

// putOrder replaces the order of a topic at every name server.
func (a *Admin) putOrder(ctx context.Context, topic string, c orderConf) error {
	var q protocol.Request = &protocol.PutKVConfigRequest{Namespace: protocol.NamespaceOrderTopic, Key: topic, Value: c.String()}
	if len(c) == 0 {
		q = &protocol.DeleteKVConfigRequest{Namespace: protocol.NamespaceOrderTopic, Key: topic}
	}
	if err := a.client.TellNameServers(ctx, q); err != nil {
		return fmt.Errorf("order configuration: %w", err)
	}
	return nil
}
