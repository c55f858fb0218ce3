package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/clip"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// AdminConfig configures an Admin. It is copied by NewAdmin.
type AdminConfig struct {
	NameServers []string // host:port, with a host name or IP literal; an entry may be a list, "a:9876;b:9876" (namesrvAddr)
	Transport   Transport

	Credentials acl.Credentials // sign every request; zero = unsigned (AclClientRPCHook)
	Namespace   string          // prefix of topics and groups at the servers, "<Namespace>%<name>"; calls and results omit it (namespace)

	// Cluster limits the Admin to the brokers of one cluster. With "", queries cover all
	// clusters, and a change that would reach several fails with ErrInvalidConfig.
	Cluster string

	Timeout time.Duration // of one call [5 s]
	Logger  *slog.Logger  // nil = silent
}

// Admin manages topics and consumer groups and looks up messages. A change refused with
// ErrNotMaster is retried on the next master within AdminConfig.Timeout. The caller
// owns all results. Safe for concurrent use. Java: DefaultMQAdminExt.
type Admin struct {
	cfg    AdminConfig
	id     string
	log    *slog.Logger
	life   node.Lifecycle
	client *client.Client
	codec  *message.Codec
}

// NewAdmin validates cfg and starts nothing. ErrInvalidConfig lists all violations.
func NewAdmin(cfg AdminConfig) (*Admin, error) {
	p := configErrors{what: "AdminConfig"}
	cfg.NameServers = checkConnection(&p, cfg.NameServers, cfg.Transport)
	checkTenant(&p, cfg.Credentials, cfg.Namespace)
	positive(&p, "Timeout", &cfg.Timeout, 5*time.Second)
	if err := p.err(); err != nil {
		return nil, err
	}
	id := newIdentity(cfg.Transport, "", "").ID
	a := &Admin{cfg: cfg, id: id, log: loggerOf(cfg.Logger, "client", id)}
	a.life.Name = "admin"
	return a, nil
}

// Start makes the Admin usable. It contacts no server.
func (a *Admin) Start(ctx context.Context) error {
	return a.life.Start(ctx, func(context.Context) error {
		a.client = client.New(clientConfig(a.id, a.cfg.NameServers, clientTransport(a.cfg.Transport, a.cfg.Credentials, a.cfg.Namespace), DefaultTimings(), a.log))
		a.client.Start()
		a.codec = message.NewCodec()
		return nil
	})
}

// Close closes all connections.
func (a *Admin) Close() error {
	return a.life.Close(func() error {
		err := a.client.Close()
		a.codec.Close() // calls in flight can still decode
		return err
	}, func() error { return nil })
}

// TopicConfig describes a topic for CreateTopic.
type TopicConfig struct {
	Name        string
	ReadQueues  int  // per broker [8]
	WriteQueues int  // per broker [as ReadQueues]
	Perm        Perm // [PermRead | PermWrite]; may include protocol.PermInherit

	// Order fixes the queues that producers use: all write queues of all the topic's
	// brokers, even if one is down or not writable. A sharding key then always maps to the
	// same queue, and sends to a broker that is down fail. A broker added later gets no
	// messages until CreateTopic is called again. RocketMQ: updateTopic -o.
	Order bool

	// Compacted keeps the latest message of each key in each queue beyond retention, and
	// removes the older ones. Every message needs Message.Keys. It can be set only when the
	// topic is created; an update without it leaves the topic compacted. RocketMQ:
	// cleanup.policy=COMPACTION.
	Compacted bool

	// Priority makes consumers that pop read each broker's queues from the highest ID down.
	// The property _SYS_MSG_PRIORITY_ of a message selects its queue. An update without it
	// keeps the order. RocketMQ: message.type=PRIORITY.
	Priority bool

	Brokers []string // broker groups; nil = every master
}

// TopicRoute lists the brokers and queues of a topic.
type TopicRoute struct {
	OrderConf string       // of an ordered topic: the queues to send to, "broker-a:4;broker-b:4"; "" = not ordered
	Queues    []QueueData  // sorted by broker name
	Brokers   []BrokerData // sorted by broker name
}

// QueueData describes a topic's queues on one broker group.
type QueueData struct {
	BrokerName              string
	ReadQueues, WriteQueues int
	Perm                    Perm
}

// BrokerData is a broker group and the addresses of its members by id.
type BrokerData struct {
	Cluster, BrokerName string
	Addrs               map[int64]string
}

// CreateTopic creates or updates a topic on every master, or on the broker groups in
// t.Brokers. The topic is routable on return. Lowering ReadQueues hides the messages of
// the removed queues until it is raised again, so a PocketMQ broker refuses that with
// ErrIllegalOperation while a consumer group has a backlog there.
//
// The order configuration is written to every name server after the brokers are
// updated. Without t.Order it is removed before. With t.Brokers, only those groups'
// entries change.
//
// Errors: ErrIllegalName for a bad or reserved name; ErrInvalidConfig for bad numbers
// or an unknown broker; ErrNotSupported if a name server ignores the order;
// ErrUnreachable. A partial change is not rolled back.
func (a *Admin) CreateTopic(ctx context.Context, t TopicConfig) error {
	if err := a.life.Check(); err != nil {
		return err
	}
	p := configErrors{what: "TopicConfig"}
	p.check("Name", message.ValidateTopic(t.Name))
	t.ReadQueues = cmp.Or(t.ReadQueues, topics.DefaultQueues)
	t.WriteQueues = cmp.Or(t.WriteQueues, t.ReadQueues)
	if t.ReadQueues < 0 || t.WriteQueues < 0 || t.ReadQueues > topics.MaxQueues || t.WriteQueues > topics.MaxQueues {
		p.add("%d read and %d write queues, must be 1 to %d (0 = %d, and as many)", t.ReadQueues, t.WriteQueues, topics.MaxQueues, topics.DefaultQueues)
	}
	t.Perm = cmp.Or(t.Perm, PermRead|PermWrite)
	if !t.Perm.Valid() {
		p.add("Perm is %d, must be made of PermRead and PermWrite", t.Perm)
	}
	if err := p.err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	brokers, err := a.mastersToChange(ctx, t.Brokers)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.Name, err)
	}
	scope, err := a.orderScope(ctx, t.Brokers)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.Name, err)
	}
	config := protocol.TopicConfig{Name: t.Name, ReadQueues: t.ReadQueues, WriteQueues: t.WriteQueues, Perm: t.Perm, Order: t.Order}
	attributes := map[string]string{}
	if t.Compacted {
		maps.Copy(attributes, topics.Compaction.Map())
	}
	if t.Priority {
		maps.Copy(attributes, topics.Priorities.Map())
	}
	config.Attributes = protocol.AttributesOf(attributes)
	if !t.Order {
		// Before the brokers: they mark a topic as ordered if a name server says so.
		if err := a.removeOrder(ctx, t.Name, scope); err != nil {
			return fmt.Errorf("create topic %s: %w", t.Name, err)
		}
	}
	var errs []error
	for _, b := range brokers {
		if _, err := callMaster(ctx, a, b, &protocol.CreateTopicRequest{Config: config}); err != nil {
			errs = append(errs, fmt.Errorf("create topic %s on %s: %w", t.Name, b.name, err))
		}
	}
	if len(errs) == 0 && t.Order {
		// After the brokers, so that the queues exist when producers see them.
		if err := a.addOrder(ctx, t.Name, t.WriteQueues, brokers, scope); err != nil {
			errs = append(errs, fmt.Errorf("create topic %s: %w", t.Name, err))
		}
	}
	return errors.Join(errs...)
}

// DeleteTopic deletes a topic with every group's offsets and locks in it. On return it
// is in no name server's routes and cannot be consumed. A new topic of the same name
// starts at offset 0, also for running consumers. Deleting a missing topic succeeds.
// Java: deleteTopic.
//
// Its delayed messages are dropped and its open transactions rolled back. As
// in RocketMQ, lookups by ID and key find messages until their files are deleted. A
// concurrent send may be stored after the deletion and appear first in a recreated
// topic.
//
// The topic is recreated by a later send if auto-creation is on, by the restart of a
// broker that has it in BrokerConfig.Topics or ClusterConfig.Topics, and by the return
// of a broker that was down.
//
// Errors: ErrIllegalName for a bad name or a system topic; ErrUnreachable, ErrTimeout,
// ErrFenced, ErrDiskFull. Name servers are updated only if all brokers succeed. A
// partial deletion is not rolled back: call DeleteTopic again.
func (a *Admin) DeleteTopic(ctx context.Context, topic string) error {
	if err := cmp.Or(a.life.Check(), client.CheckTopic(topic)); err != nil {
		return err
	}
	return a.withTimeout(ctx, "delete topic "+topic, func(ctx context.Context) error { return a.deleteTopic(ctx, topic) })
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
	return a.removeOrder(ctx, topic, scope)
}

// Compact compacts a topic on each of its masters, and returns when they are done. Of the
// messages acknowledged before the call, consumers then receive only the latest one of each
// key and queue. Tombstones stay for BrokerConfig.TombstoneRetention.
//
// It reads the whole topic, so AdminConfig.Timeout limits only the search for the masters.
// If ctx ends first, the brokers go on.
//
// Errors: ErrNoRoute; ErrIllegalOperation if the topic is not compacted; ErrNotSupported
// from Apache's broker; ErrUnreachable, ErrFenced, ErrDiskFull. The call may be repeated.
func (a *Admin) Compact(ctx context.Context, topic string) error {
	var groups []protocol.BrokerData
	err := a.withTimeout(ctx, "compact topic "+topic, func(ctx context.Context) (err error) {
		groups, err = a.topicGroups(ctx, topic)
		return cmp.Or(err, oneCluster(groups))
	})
	if err != nil {
		return err
	}
	_, err = onGroupMasters(ctx, groups, func(ctx context.Context, m master) (*protocol.CompactTopicResponse, error) {
		defer a.keepAlive(ctx, m, topic)()
		return callMasterWithin(ctx, a, m, &protocol.CompactTopicRequest{Topic: topic}, a.cfg.Timeout)
	})
	if err != nil {
		return fmt.Errorf("compact topic %s: %w", topic, err)
	}
	return nil
}

// keepAlive queries a topic at its master until stop is called, because a connection that is
// silent for two minutes is closed even while a call waits on it.
func (a *Admin) keepAlive(ctx context.Context, m master, topic string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for node.Sleep(ctx, 30*time.Second) == nil {
			if now, err := a.masters(ctx, []string{m.name}); err == nil {
				m = now[0]
			}
			_, _ = client.Call(ctx, a.client, m.addr, &protocol.GetTopicConfigRequest{Topic: topic}) // the waiting call reports a failure
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// Topics lists all topics that the name servers know, sorted, including system topics
// and those of other clusters.
func (a *Admin) Topics(ctx context.Context) ([]string, error) {
	if err := a.life.Check(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	return a.client.AllTopics(ctx)
}

// Route fetches the current route of a topic in all clusters. An unknown topic is
// ErrNoRoute.
func (a *Admin) Route(ctx context.Context, topic string) (*TopicRoute, error) {
	if err := cmp.Or(a.life.Check(), client.CheckTopic(topic)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	r, err := a.route(ctx, topic)
	if err != nil {
		return nil, err
	}
	out := &TopicRoute{OrderConf: r.OrderConf}
	for _, q := range r.Queues {
		out.Queues = append(out.Queues, QueueData{q.BrokerName, q.ReadQueues, q.WriteQueues, q.Perm})
	}
	for _, b := range r.Brokers {
		out.Brokers = append(out.Brokers, BrokerData{b.Cluster, b.BrokerName, maps.Clone(b.Addrs)})
	}
	return out, nil
}

// orderConf holds the entries of a topic's order configuration:
// "broker-a:4;broker-b:4".
type orderConf []string

// brokerOf returns the broker group of an entry.
func brokerOf(entry string) string {
	broker, _, _ := strings.Cut(entry, ":")
	return broker
}

func parseOrderConf(text string) (c orderConf) {
	for entry := range strings.SplitSeq(text, ";") {
		if entry != "" {
			c = append(c, entry)
		}
	}
	return c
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

// addOrder replaces the entries in scope by those of brokers, at every name server.
// Java: DefaultMQAdminExt.createOrUpdateOrderConf.
func (a *Admin) addOrder(ctx context.Context, topic string, queues int, brokers []master, scope orderScope) error {
	var c orderConf
	if scope != nil {
		old, _, err := a.client.KVConfig(ctx, protocol.NamespaceOrderTopic, topic)
		if err != nil {
			return err
		}
		c = parseOrderConf(old).without(scope)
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
		case errors.Is(err, ErrNoRoute): // the brokers have yet to register with this one
			return nil
		case err == nil && r.Route.OrderConf == "":
			return protocol.Errorf(protocol.RequestCodeNotSupported, "the topic exists, but its route has no order; set orderMessageEnable=true on the name server")
		}
		return err
	})
}

// removeOrder removes the entries in scope.
func (a *Admin) removeOrder(ctx context.Context, topic string, scope orderScope) error {
	old, found, err := a.client.KVConfig(ctx, protocol.NamespaceOrderTopic, topic)
	if err != nil || !found {
		return err
	}
	c := parseOrderConf(old)
	rest := c.without(scope)
	if scope != nil && len(rest) == len(c) {
		return nil
	}
	return a.putOrder(ctx, topic, rest)
}

// putOrder replaces the order of a topic at every name server.
func (a *Admin) putOrder(ctx context.Context, topic string, c orderConf) error {
	err := a.client.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
		var err error
		if len(c) == 0 {
			_, err = protocol.Call(ctx, conn, &protocol.DeleteKVConfigRequest{Namespace: protocol.NamespaceOrderTopic, Key: topic})
		} else {
			_, err = protocol.Call(ctx, conn, &protocol.PutKVConfigRequest{Namespace: protocol.NamespaceOrderTopic, Key: topic, Value: c.String()})
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("order configuration: %w", err)
	}
	return nil
}

// WipeWritePerm marks all topics of a broker group as not writable in every name
// server's routes, for example before the broker is removed. Producers send elsewhere
// after their next route refresh. Consumers are not affected.
//
// The broker itself still accepts sends, and producers of an ordered topic
// (TopicConfig.Order) keep using its queues. A topic regains its permission when its
// settings change on the broker. All topics do when the broker restarts or reconnects,
// or the name server restarts.
//
// Errors: ErrNotFound if no name server knows a topic of the broker group;
// ErrUnreachable, ErrTimeout. Name servers that were reached keep the change, and the
// call may be repeated. Java: wipeWritePermOfBroker.
func (a *Admin) WipeWritePerm(ctx context.Context, broker string) error {
	return a.writePerm(ctx, "wipe write permission of "+broker, broker, func(ctx context.Context, conn protocol.Conn) (int, error) {
		r, err := protocol.Call(ctx, conn, &protocol.WipeWritePermRequest{BrokerName: broker})
		if err != nil {
			return 0, err
		}
		return r.Topics, nil
	})
}

// AddWritePerm marks all topics of a broker group as readable and writable in every
// name server's routes. As in RocketMQ, their permissions before WipeWritePerm do not
// matter. Errors: see WipeWritePerm. Java: addWritePermOfBroker.
func (a *Admin) AddWritePerm(ctx context.Context, broker string) error {
	return a.writePerm(ctx, "add write permission of "+broker, broker, func(ctx context.Context, conn protocol.Conn) (int, error) {
		r, err := protocol.Call(ctx, conn, &protocol.AddWritePermRequest{BrokerName: broker})
		if err != nil {
			return 0, err
		}
		return r.Topics, nil
	})
}

func (a *Admin) writePerm(ctx context.Context, what, broker string, call func(context.Context, protocol.Conn) (int, error)) error {
	return a.withTimeout(ctx, what, func(ctx context.Context) error {
		if foreign, err := a.foreignGroups(ctx); err != nil {
			return err
		} else if slices.Contains(foreign, broker) {
			return fmt.Errorf("%w: broker group %s is not in cluster %q (AdminConfig.Cluster)", ErrInvalidConfig, broker, a.cfg.Cluster)
		}
		var topics atomic.Int64
		err := a.client.EachNameServer(ctx, func(ctx context.Context, conn protocol.Conn) error {
			n, err := call(ctx, conn)
			topics.Add(int64(n))
			return err
		})
		if err == nil && topics.Load() == 0 {
			return fmt.Errorf("no name server knows a topic of a broker group %q: %w", clip.Name(broker), ErrNotFound)
		}
		return err
	})
}

// withTimeout runs f within Timeout. It adds the operation to an error, and the timeout
// or Close that caused it.
func (a *Admin) withTimeout(ctx context.Context, what string, f func(context.Context) error) error {
	if err := a.life.Check(); err != nil {
		return err
	}
	within, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	err := f(within)
	if err == nil || errors.Is(err, ErrInvalidConfig) || errors.Is(err, ErrIllegalName) || errors.Is(err, ErrNoRoute) {
		return err // already names the subject
	}
	text, kinds := what+": "+err.Error(), []error{err}
	switch {
	case a.life.Check() != nil:
		text += "; " + a.life.Name + " was closed meanwhile"
		kinds = append(kinds, ErrClosed)
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		kinds = append(kinds, ErrTimeout)
	case ctx.Err() == nil && within.Err() != nil:
		text += fmt.Sprintf(" (AdminConfig.Timeout is %v)", a.cfg.Timeout)
		kinds = append(kinds, ErrTimeout)
	}
	return protocol.Tagged(text, kinds...)
}

// callMaster sends an idempotent request to a master. After ErrNotMaster it retries on
// the broker group's next master until ctx ends.
func callMaster[R any](ctx context.Context, a *Admin, m master, q protocol.RequestOf[R]) (*R, error) {
	return callMasterWithin(ctx, a, m, q, math.MaxInt64)
}

// callMasterWithin is callMaster with a limit on the pauses between attempts, in total.
func callMasterWithin[R any](ctx context.Context, a *Admin, m master, q protocol.RequestOf[R], patience time.Duration) (*R, error) {
	for wait := client.FirstMasterPause; ; wait = min(2*wait, client.MaxMasterPause) {
		resp, err := client.Call(ctx, a.client, m.addr, q)
		if patience -= wait; !errors.Is(err, ErrNotMaster) || patience < 0 || node.Sleep(ctx, wait) != nil {
			return resp, err
		}
		if next, merr := a.masters(ctx, []string{m.name}); merr == nil {
			m = next[0]
		}
	}
}

// updateAll sends q to every master with callMaster.
func updateAll[R any](ctx context.Context, a *Admin, q protocol.RequestOf[R]) error {
	masters, err := a.mastersToChange(ctx, nil)
	if err != nil {
		return err
	}
	_, err = onMasters(ctx, masters, func(ctx context.Context, m master) (*R, error) { return callMaster(ctx, a, m, q) })
	return err
}

// masterResult is the result of a call to one master.
type masterResult[T any] struct {
	from  master
	value T
}

// onAllMasters is onMasters for every registered master.
func onAllMasters[T any](ctx context.Context, a *Admin, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	masters, err := a.masters(ctx, nil)
	if err != nil {
		return nil, err
	}
	return onMasters(ctx, masters, call)
}

// onTopicMasters is onMasters for the broker groups of a topic, sorted by name. A group
// without a master adds an error.
func onTopicMasters[T any](ctx context.Context, a *Admin, topic string, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	groups, err := a.topicGroups(ctx, topic)
	if err != nil {
		return nil, err
	}
	return onGroupMasters(ctx, groups, call)
}

// changeTopicMasters is onTopicMasters for a change, which must stay within one cluster.
func changeTopicMasters[T any](ctx context.Context, a *Admin, topic string, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	groups, err := a.topicGroups(ctx, topic)
	if err := cmp.Or(err, oneCluster(groups)); err != nil {
		return nil, err
	}
	return onGroupMasters(ctx, groups, call)
}

func onGroupMasters[T any](ctx context.Context, groups []protocol.BrokerData, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	var masters []master
	var missing []error
	for _, b := range groups {
		if addr, ok := b.Addrs[protocol.MasterID]; ok {
			masters = append(masters, master{b.BrokerName, addr})
		} else {
			missing = append(missing, errNoMaster(b.BrokerName))
		}
	}
	results, err := onMasters(ctx, masters, call)
	return results, errors.Join(append(missing, err)...)
}

// onMasters runs call for all masters concurrently. It returns a result for each, in
// order, even after a failure. The error names the masters that failed.
func onMasters[T any](ctx context.Context, masters []master, call func(context.Context, master) (T, error)) ([]masterResult[T], error) {
	results := make([]masterResult[T], len(masters))
	errs := make([]error, len(masters))
	var wg sync.WaitGroup
	for i, m := range masters {
		wg.Go(func() {
			value, err := call(ctx, m)
			results[i] = masterResult[T]{m, value}
			if err != nil && !strings.Contains(err.Error(), m.name) {
				err = fmt.Errorf("%s: %w", m.name, err)
			}
			errs[i] = err
		})
	}
	wg.Wait()
	return results, errors.Join(errs...)
}

type master struct{ name, addr string }

func errNoMaster(group string) error {
	return fmt.Errorf("%s has no master now: %w", group, ErrUnreachable)
}

// inCluster reports whether AdminConfig.Cluster includes a broker group.
func (a *Admin) inCluster(b protocol.BrokerData) bool {
	return a.cfg.Cluster == "" || b.Cluster == a.cfg.Cluster
}

// ownGroups returns those of all that AdminConfig.Cluster includes.
func (a *Admin) ownGroups(all []protocol.BrokerData) []protocol.BrokerData {
	return slices.DeleteFunc(slices.Clone(all), func(b protocol.BrokerData) bool { return !a.inCluster(b) })
}

// brokerGroups returns the registered broker groups of the Admin's cluster.
func (a *Admin) brokerGroups(ctx context.Context) ([]protocol.BrokerData, error) {
	all, err := a.client.ClusterInfo(ctx)
	own := a.ownGroups(all)
	if len(own) == 0 && len(all) > 0 {
		return nil, protocol.Tagged(fmt.Sprintf("no broker of cluster %q is registered (AdminConfig.Cluster), there are: %s",
			a.cfg.Cluster, strings.Join(clustersOf(all), ", ")), ErrInvalidConfig, ErrUnreachable)
	}
	return own, err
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

// route fetches a topic's route in all clusters.
func (a *Admin) route(ctx context.Context, topic string) (*client.Route, error) {
	if err := client.CheckTopic(topic); err != nil {
		return nil, err
	}
	defer a.client.Unwatch(topic) // do not keep refreshing it
	route, _, err := a.client.Refresh(ctx, topic)
	return route, err
}

// topicGroups returns a topic's broker groups in the Admin's cluster, sorted by name.
func (a *Admin) topicGroups(ctx context.Context, topic string) ([]protocol.BrokerData, error) {
	route, err := a.route(ctx, topic)
	if errors.Is(err, ErrNoRoute) && message.IsLightQueue(topic) { // it exists on every broker
		return a.brokerGroups(ctx)
	}
	if err != nil {
		return nil, err
	}
	own := a.ownGroups(route.Brokers)
	if len(own) == 0 && len(route.Brokers) > 0 {
		return nil, fmt.Errorf("topic %q is not in cluster %q (AdminConfig.Cluster): %w", topic, a.cfg.Cluster, ErrNoRoute)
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
	if names := clustersOf(groups); len(names) > 1 {
		return fmt.Errorf("%w: the change would reach the clusters %s; choose one with AdminConfig.Cluster", ErrInvalidConfig, strings.Join(names, ", "))
	}
	return nil
}

// masters lists the masters of the groups named, or of all.
func (a *Admin) masters(ctx context.Context, names []string) ([]master, error) {
	groups, err := a.brokerGroups(ctx)
	if err != nil {
		return nil, err
	}
	return mastersOf(groups, names)
}

// mastersToChange is masters for a change. Without names it must stay within one cluster.
func (a *Admin) mastersToChange(ctx context.Context, names []string) ([]master, error) {
	groups, err := a.brokerGroups(ctx)
	if err == nil && len(names) == 0 {
		err = oneCluster(groups)
	}
	if err != nil {
		return nil, err
	}
	return mastersOf(groups, names)
}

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
			out = append(out, master{b.BrokerName, addr})
		}
	}
	for _, n := range names {
		if !slices.Contains(known, n) {
			return nil, fmt.Errorf("%w: no master of broker group %q is registered, there are: %s", ErrInvalidConfig, n, strings.Join(known, ", "))
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("no master is registered at the name servers: %w", ErrUnreachable)
	}
	return out, nil
}

// replicas are the members of a broker group that a query has not given up on, master
// first. One goroutine uses them.
type replicas struct {
	name      string
	addrs     []string
	masterErr error // why addrs[0] is not the master
}

func replicasOf(b protocol.BrokerData) *replicas {
	r := &replicas{name: b.BrokerName}
	for _, id := range slices.Sorted(maps.Keys(b.Addrs)) {
		r.addrs = append(r.addrs, b.Addrs[id])
	}
	if _, ok := b.Addrs[protocol.MasterID]; !ok {
		r.masterErr = errNoMaster(b.BrokerName)
	}
	return r
}

// callReplicas sends a query to the first member that responds with a result or with
// ErrNotFound. Each gets an equal share of the remaining time.
func callReplicas[R any](ctx context.Context, a *Admin, r *replicas, q protocol.RequestOf[R]) (*R, error) {
	var errs []error
	for ; len(r.addrs) > 0; r.addrs = r.addrs[1:] {
		share, cancel := withShare(ctx, len(r.addrs))
		resp, err := client.Call(share, a.client, r.addrs[0], q)
		cancel()
		if err == nil || errors.Is(err, ErrNotFound) {
			return resp, err
		}
		if errs = append(errs, err); r.masterErr == nil {
			r.masterErr = err
		}
	}
	if len(errs) == 0 {
		return nil, r.masterErr
	}
	return nil, errors.Join(errs...)
}

// withShare returns a context with 1/n of the time that ctx has left. ctx has a deadline.
func withShare(ctx context.Context, n int) (context.Context, context.CancelFunc) {
	if n == 1 {
		return ctx, func() {}
	}
	at, _ := ctx.Deadline()
	return context.WithTimeout(ctx, time.Until(at)/time.Duration(n))
}
