package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/namespace"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// cluster is one of the two clusters. Names in this package have no namespace, and requests add it.
// A namespace transport would not show whose messages RocketMQ's system topics hold.
type cluster struct {
	role   string // "source" or "target"
	cfg    pocketmq.AdminConfig
	ns     namespace.Name
	log    *slog.Logger
	client *client.Client
	codec  *message.Codec

	loaded  bool      // load has succeeded at least once
	brokers []*broker // sorted by name
}

// broker is the master of a broker group, with its tables at the time of load.
type broker struct {
	*cluster
	name, clusterName, addr string

	settings        map[string]string
	process         string // identifies the running broker, whichever address leads to it
	apache          bool
	hasMigrationAPI bool                            // a PocketMQ broker that lists what is pending, stores windows, and takes born times in a batch
	topics          map[string]protocol.TopicConfig // those of users
	otherTopics     map[string]int                  // the read queues of the rest, by their names on the wire
}

// open contacts no server.
func open(role string, cfg pocketmq.AdminConfig) (*cluster, error) {
	if _, err := pocketmq.NewAdmin(cfg); err != nil { // it starts nothing
		return nil, clusterError{fmt.Errorf("%s: %w", role, err), role}
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	cl := &cluster{role: role, cfg: cfg, ns: namespace.Name(cfg.Namespace), log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), codec: message.NewCodec()}
	cl.client = cl.newClient()
	return cl, nil
}

func (cl *cluster) newClient() *client.Client {
	return client.New(client.Config{
		Node: "pocketmq-migrate", Transport: access.Transport(cl.cfg.Transport, cl.cfg.Credentials, nil), Logger: cl.log,
		NameServers: strings.Fields(strings.NewReplacer(";", " ", ",", " ").Replace(strings.Join(cl.cfg.NameServers, " "))),
	})
}

// reconnect closes all connections. No request may be running.
func (cl *cluster) reconnect() {
	_ = cl.client.Close() // nothing is buffered
	cl.client = cl.newClient()
}

func (cl *cluster) close() {
	_ = cl.client.Close() // nothing is buffered
	cl.codec.Close()
}

// load finds the masters and reads their settings and topics.
func (cl *cluster) load(ctx context.Context) error {
	lookup, cancel := context.WithTimeout(ctx, cl.cfg.Timeout)
	defer cancel()
	groups, err := cl.client.ClusterInfo(lookup)
	if err != nil {
		return cl.errorf("%s: %w", cl.role, err)
	}
	var brokers []*broker
	for _, g := range groups {
		switch addr := g.Addrs[protocol.MasterID]; {
		case cl.cfg.Cluster != "" && g.Cluster != cl.cfg.Cluster:
		case addr == "":
			return cl.noMaster(g.BrokerName)
		case len(brokers) > 0 && brokers[0].clusterName != g.Cluster && cl.role == "target":
			return fmt.Errorf("%w: the target has the clusters %s and %s; choose one", protocol.ErrInvalidConfig, brokers[0].clusterName, g.Cluster)
		default:
			brokers = append(brokers, &broker{cluster: cl, name: g.BrokerName, clusterName: g.Cluster, addr: addr})
		}
	}
	for _, old := range cl.brokers {
		if !slices.ContainsFunc(brokers, func(b *broker) bool { return b.name == old.name }) {
			return cl.noMaster(old.name)
		}
	}
	if len(brokers) == 0 {
		return fmt.Errorf("%s: %w: no broker%s is registered", cl.role, protocol.ErrNoRoute, strings.TrimSuffix(" of cluster "+cl.cfg.Cluster, " of cluster "))
	}
	cl.brokers = brokers
	if err := each(ctx, brokers, (*broker).load); err != nil {
		return err
	}
	for _, b := range brokers {
		if down, _, _ := strings.Cut(b.settings["brokerGroupsWithoutMaster"], ";"); down != "" {
			return protocol.Tagged(fmt.Sprintf("%s: broker group %s has no master; start it", cl.role, down), protocol.ErrNotMaster)
		}
	}
	cl.loaded = true
	return nil
}

func (cl *cluster) noMaster(group string) error {
	return protocol.Tagged(fmt.Sprintf("%s: broker group %s has no master; start it, or use pocketmq broker remove if it is gone for good",
		cl.role, group), protocol.ErrNotMaster)
}

// checkPresent fails if a broker group that may have the topic is down. Only PocketMQ's name servers know that.
func (cl *cluster) checkPresent(ctx context.Context, topic string) error {
	return cl.checkBrokersOf(ctx, cl.ns.Wrap(topic))
}

func (cl *cluster) checkBrokersOf(ctx context.Context, wireTopic string) error {
	if cl.brokers[0].apache {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cl.cfg.Timeout)
	defer cancel()
	absent, err := cl.client.PossiblyAbsent(ctx, wireTopic)
	if err != nil {
		return cl.errorf("%s: %w", cl.role, err)
	}
	for _, name := range absent {
		if cl.broker(name) == nil {
			return cl.noMaster(name)
		}
	}
	return nil
}

func (cl *cluster) broker(name string) *broker {
	if i := slices.IndexFunc(cl.brokers, func(b *broker) bool { return b.name == name }); i >= 0 {
		return cl.brokers[i]
	}
	return nil
}

// topicNames returns the topics of all brokers, sorted.
func (cl *cluster) topicNames() []string {
	names := make(map[string]bool)
	for _, b := range cl.brokers {
		for name := range b.topics {
			names[name] = true
		}
	}
	return sortedKeys(names)
}

// queues returns the readable queues of a topic in the order in which producers number them.
func (cl *cluster) queues(topic string) (all []queue) {
	for _, b := range cl.brokers {
		for id := range b.topics[topic].ReadQueues {
			all = append(all, queue{b, topic, id})
		}
	}
	return all
}

// queue returns a queue, if the cluster has it.
func (cl *cluster) queue(brokerName, topic string, id int) (_ queue, ok bool) {
	b := cl.broker(brokerName)
	return queue{b, topic, id}, b != nil && id >= 0 && id < b.topics[topic].ReadQueues
}

// putKV stores a value at every name server.
func (cl *cluster) putKV(ctx context.Context, namespace, key, value string) error {
	return cl.client.TellNameServers(ctx, &protocol.PutKVConfigRequest{Namespace: namespace, Key: key, Value: value})
}

func (b *broker) load(ctx context.Context) error {
	config, err := call(ctx, b, &protocol.GetBrokerConfigRequest{})
	if err != nil {
		return err
	}
	b.settings, b.apache = config.Settings, config.Settings["mappedFileSizeConsumeQueueExt"] != ""
	if err := b.identify(ctx); err != nil {
		return err
	}
	if !b.apache {
		_, err := call(ctx, b, &protocol.ListUnfinishedRequest{Group: message.ToolsGroup, Topic: message.AutoCreateTopic})
		b.hasMigrationAPI = err == nil
		if err != nil && !errors.Is(err, protocol.ErrNotSupported) {
			return err
		}
	}
	all, err := allPages(func(p *protocol.Page) ([]protocol.TopicConfig, protocol.DataVersion, int, error) {
		r, err := call(ctx, b, &protocol.GetAllTopicConfigRequest{Page: p})
		if err != nil {
			return nil, protocol.DataVersion{}, 0, err
		}
		return r.Topics, r.Version, r.Total, nil
	})
	if err != nil {
		return err
	}
	b.topics, b.otherTopics = make(map[string]protocol.TopicConfig), make(map[string]int)
	for _, c := range all {
		if name, ok := b.userTopic(c.Name); ok {
			c.Name = name
			b.topics[name] = c
		} else {
			b.otherTopics[c.Name] = c.ReadQueues
		}
	}
	return nil
}

// allPages reads a broker's table. An older broker returns it whole.
func allPages[T any](get func(*protocol.Page) (entries []T, _ protocol.DataVersion, total int, _ error)) (all []T, _ error) {
	for last := (protocol.DataVersion{}); ; {
		entries, version, total, err := get(&protocol.Page{First: len(all), Most: protocol.MaxPage, Version: last})
		if version != last { // the broker has returned the first page
			all, last = nil, version
		}
		if all = append(all, entries...); err != nil || len(entries) == 0 || len(all) >= total {
			return all, err
		}
	}
}

// userTopic removes the namespace from a topic. It reports false for another namespace's or the system's.
func (b *broker) userTopic(wire string) (string, bool) {
	if group, ok := groupOf(wire); ok && isSystemGroup(group) {
		return "", false
	}
	name, inside := b.ns.Unwrap(wire)
	return name, inside && !message.IsSystemTopic(wire, b.clusterName, b.name) && !strings.HasPrefix(wire, "RMQ_SYS_") && wire != heartbeatTopic
}

// userGroup is userTopic for a consumer group.
func (b *broker) userGroup(wire string) (string, bool) {
	name, inside := b.ns.Unwrap(wire)
	return name, inside && !isSystemGroup(wire)
}

// isSystemGroup also knows the groups that RocketMQ creates at startup.
func isSystemGroup(name string) bool {
	switch name {
	case message.ToolsGroup, "FILTERSRV_CONSUMER", "SELF_TEST_C_GROUP", "CID_ONS-HTTP-PROXY",
		"CID_ONSAPI_OWNER", "CID_ONSAPI_PERMISSION", "CID_ONSAPI_PULL", "CID_DefaultHeartBeatSyncerTopic":
		return true
	}
	return message.IsSystemGroup(name)
}

// groupOf returns the consumer group of a retry or dead-letter topic.
func groupOf(topic string) (group string, ok bool) {
	if group, ok = strings.CutPrefix(topic, message.RetryPrefix); ok {
		return group, true
	}
	return strings.CutPrefix(topic, message.DLQPrefix)
}

// maxBody returns the size of the largest body that the broker accepts.
func (b *broker) maxBody() int {
	n, _ := strconv.Atoi(b.settings["maxMessageSize"]) // 0 if it is not reported
	return cmp.Or(n, 4<<20)
}

// duration returns a setting that counts in unit, or 0.
func (b *broker) duration(setting string, unit time.Duration) time.Duration {
	n, _ := strconv.ParseFloat(b.settings[setting], 64)
	return time.Duration(n * float64(unit))
}

// isVersion5 reports whether the broker has the features of RocketMQ 5, as PocketMQ does.
func (b *broker) isVersion5() bool { return b.settings[protocol.SettingTimers] != "" }

func (b *broker) hasTimers() bool { return b.settings[protocol.SettingTimers] == "true" }

// listsTimers reports whether the broker has timers, and a run can find the pending ones.
func (b *broker) listsTimers() bool {
	return b.hasMigrationAPI || b.apache && b.hasTimers() && b.settings["timerRocksDBEnable"] != "true"
}

// call sends a request, and repeats it while the broker is busy. A response may come with an error.
func call[R any](ctx context.Context, b *broker, q protocol.RequestOf[R]) (*R, error) {
	return protocol.Call(ctx, b, q)
}

// Handle implements protocol.Handler.
func (b *broker) Handle(ctx context.Context, q protocol.Request) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.Timeout)
	defer cancel()
	for {
		r, err := b.client.Handle(ctx, b.addr, q)
		if err == nil {
			return r, nil
		}
		if !client.IsServerError(err) || !errors.Is(err, protocol.ErrBrokerBusy) || node.Sleep(ctx, 50*time.Millisecond) != nil {
			return r, b.errorf("%s broker %s at %s: %w", b.role, b.name, b.addr, err)
		}
	}
}

// rejected reports whether a broker has refused a request for its content.
func rejected(err error) bool {
	return client.IsServerError(err) && !temporary(err) && !errors.Is(err, protocol.ErrAccessDenied) && !errors.Is(err, protocol.ErrDiskFull)
}

// parallel is the number of queues that are read or written at once.
const parallel = 16

// each calls f for the elements concurrently, and returns the first error.
func each[T any](ctx context.Context, list []T, f func(T, context.Context) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, v := range list {
		g.Go(func() error { return f(v, ctx) })
	}
	return g.Wait()
}

// clusterError marks the error of one cluster, so that the command can name that side's flags.
type clusterError struct {
	error
	role string
}

func (e clusterError) Unwrap() error  { return e.error }
func (e clusterError) AtTarget() bool { return e.role == "target" }

func (cl *cluster) errorf(format string, args ...any) error {
	return clusterError{fmt.Errorf(format, args...), cl.role}
}
