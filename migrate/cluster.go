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

// site is one of the two clusters. Names in this package have no namespace, and requests add it.
// A namespace transport would not tell whose messages RocketMQ's system topics hold.
type site struct {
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
	*site
	name, cluster, addr string

	settings    map[string]string
	process     string // identifies the running broker, whichever address leads to it
	apache      bool
	current     bool                            // a PocketMQ broker that lists what is pending, stores windows, and takes born times in a batch
	topics      map[string]protocol.TopicConfig // those of users
	otherTopics map[string]int                  // the read queues of the rest, by their names on the wire
}

// open contacts no server.
func open(role string, cfg pocketmq.AdminConfig) (*site, error) {
	if _, err := pocketmq.NewAdmin(cfg); err != nil { // it starts nothing
		return nil, siteError{fmt.Errorf("%s: %w", role, err), role}
	}
	cfg.Timeout = cmp.Or(cfg.Timeout, 5*time.Second)
	s := &site{role: role, cfg: cfg, ns: namespace.Name(cfg.Namespace), log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)), codec: message.NewCodec()}
	s.client = s.newClient()
	return s, nil
}

func (s *site) newClient() *client.Client {
	return client.New(client.Config{
		Node: "pocketmq-migrate", Transport: access.Transport(s.cfg.Transport, s.cfg.Credentials, nil), Logger: s.log,
		NameServers: strings.Fields(strings.NewReplacer(";", " ", ",", " ").Replace(strings.Join(s.cfg.NameServers, " "))),
	})
}

// reconnect closes all connections. No request may be running.
func (s *site) reconnect() {
	_ = s.client.Close() // nothing is buffered
	s.client = s.newClient()
}

func (s *site) close() {
	_ = s.client.Close() // nothing is buffered
	s.codec.Close()
}

// load finds the masters and reads their settings and topics.
func (s *site) load(ctx context.Context) error {
	lookup, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	groups, err := s.client.ClusterInfo(lookup)
	if err != nil {
		return s.errorf("%s: %w", s.role, err)
	}
	var brokers []*broker
	for _, g := range groups {
		switch addr := g.Addrs[protocol.MasterID]; {
		case s.cfg.Cluster != "" && g.Cluster != s.cfg.Cluster:
		case addr == "":
			return s.noMaster(g.BrokerName)
		case len(brokers) > 0 && brokers[0].cluster != g.Cluster && s.role == "target":
			return fmt.Errorf("%w: the target has the clusters %s and %s; choose one", protocol.ErrInvalidConfig, brokers[0].cluster, g.Cluster)
		default:
			brokers = append(brokers, &broker{site: s, name: g.BrokerName, cluster: g.Cluster, addr: addr})
		}
	}
	for _, old := range s.brokers {
		if !slices.ContainsFunc(brokers, func(b *broker) bool { return b.name == old.name }) {
			return s.noMaster(old.name)
		}
	}
	if len(brokers) == 0 {
		return fmt.Errorf("%s: %w: no broker%s is registered", s.role, protocol.ErrNoRoute, strings.TrimSuffix(" of cluster "+s.cfg.Cluster, " of cluster "))
	}
	s.brokers = brokers
	if err := each(ctx, brokers, (*broker).load); err != nil {
		return err
	}
	for _, b := range brokers {
		if down, _, _ := strings.Cut(b.settings["brokerGroupsWithoutMaster"], ";"); down != "" {
			return protocol.Tagged(fmt.Sprintf("%s: broker group %s has no master; start it", s.role, down), protocol.ErrNotMaster)
		}
	}
	s.loaded = true
	return nil
}

func (s *site) noMaster(group string) error {
	return protocol.Tagged(fmt.Sprintf("%s: broker group %s has no master; start it, or use pocketmq broker remove if it is gone for good",
		s.role, group), protocol.ErrNotMaster)
}

// checkPresent fails if a broker group that may have the topic is down. Only PocketMQ's name servers know that.
func (s *site) checkPresent(ctx context.Context, topic string) error {
	return s.checkBrokersOf(ctx, s.ns.Wrap(topic))
}

func (s *site) checkBrokersOf(ctx context.Context, wireTopic string) error {
	if s.brokers[0].apache {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
	defer cancel()
	absent, err := s.client.PossiblyAbsent(ctx, wireTopic)
	if err != nil {
		return s.errorf("%s: %w", s.role, err)
	}
	for _, name := range absent {
		if s.broker(name) == nil {
			return s.noMaster(name)
		}
	}
	return nil
}

func (s *site) broker(name string) *broker {
	if i := slices.IndexFunc(s.brokers, func(b *broker) bool { return b.name == name }); i >= 0 {
		return s.brokers[i]
	}
	return nil
}

// topicNames returns the topics of all brokers, sorted.
func (s *site) topicNames() []string {
	names := make(map[string]bool)
	for _, b := range s.brokers {
		for name := range b.topics {
			names[name] = true
		}
	}
	return sortedKeys(names)
}

// queues returns the readable queues of a topic in the order in which producers number them.
func (s *site) queues(topic string) (all []queue) {
	for _, b := range s.brokers {
		for id := range b.topics[topic].ReadQueues {
			all = append(all, queue{b, topic, id})
		}
	}
	return all
}

// queue returns a queue, if the site has it.
func (s *site) queue(brokerName, topic string, id int) (_ queue, ok bool) {
	b := s.broker(brokerName)
	return queue{b, topic, id}, b != nil && id >= 0 && id < b.topics[topic].ReadQueues
}

// putKV stores a value at every name server.
func (s *site) putKV(ctx context.Context, namespace, key, value string) error {
	return s.client.TellNameServers(ctx, &protocol.PutKVConfigRequest{Namespace: namespace, Key: key, Value: value})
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
		b.current = err == nil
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
	return name, inside && !message.IsSystemTopic(wire, b.cluster, b.name) && !strings.HasPrefix(wire, "RMQ_SYS_") && wire != heartbeatTopic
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
	return b.current || b.apache && b.hasTimers() && b.settings["timerRocksDBEnable"] != "true"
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

// siteError marks the error of one cluster, so that the command can name that side's flags.
type siteError struct {
	error
	role string
}

func (e siteError) Unwrap() error  { return e.error }
func (e siteError) AtTarget() bool { return e.role == "target" }

func (s *site) errorf(format string, args ...any) error {
	return siteError{fmt.Errorf(format, args...), s.role}
}
