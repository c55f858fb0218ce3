package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// topicQueues is the number of queues per broker of a topic that the proxy creates.
const topicQueues = 8

// Type is the type of a message or of a topic, as in the attribute message.type.
type Type string

// The types. Only topics have the last two.
const (
	Normal      Type = "NORMAL"
	FIFO        Type = "FIFO"
	Delay       Type = "DELAY"
	Transaction Type = "TRANSACTION"
	Priority    Type = "PRIORITY"
	Lite        Type = "LITE"
	Mixed       Type = "MIXED"
	Unspecified Type = "UNSPECIFIED"
)

const attrMessageType = "message.type"

// Route returns the current route of a topic and the message types that it accepts.
func (s *Session) Route(ctx context.Context, topic string) (*client.Route, []Type, error) {
	route, err := s.freshRoute(ctx, topic)
	if err != nil {
		return nil, nil, err
	}
	kind, err := s.topicType(ctx, topic, true)
	// Python checks types until its settings arrive, which its first send can overtake.
	if kind == Unspecified && !s.proxy.cfg.Policy.IgnoreSDKFaults && s.Language() == "PYTHON" {
		return route, append(s.accepted(Priority), Lite), err
	}
	return route, s.accepted(kind), err
}

// Assignment returns the current route of a topic and the settings of a group that reads it.
func (s *Session) Assignment(ctx context.Context, group, topic string) (route *client.Route, c protocol.GroupConfig, err error) {
	if err := s.caller.Authorize(access.Consume, &protocol.PopMessageRequest{Group: group, Topic: topic}); err != nil {
		return nil, c, err
	}
	if route, err = s.freshRoute(ctx, topic); err == nil {
		s.WarnIfGroupIsMissing(ctx, group, topic)
		c, err = s.Group(ctx, group, topic)
	}
	return route, c, err
}

// Group returns a consumer group's settings at the brokers of a topic, or at any broker for
// the topic "".
func (s *Session) Group(ctx context.Context, group, topic string) (protocol.GroupConfig, error) {
	return s.readGroup(ctx, group, topic, false)
}

func (s *Session) readGroup(ctx context.Context, group, topic string, fresh bool) (protocol.GroupConfig, error) {
	q := &protocol.GetGroupConfigRequest{Group: group}
	if err := s.caller.Authorize(access.DescribeGroup, q); err != nil {
		return protocol.GroupConfig{}, err
	}
	return s.groups.get(ctx, group, fresh, func(ctx context.Context) (protocol.GroupConfig, error) {
		resp, err := callAny(ctx, s, s.client, topic, q)
		if err != nil {
			return protocol.GroupConfig{}, err
		}
		return resp.Config, nil
	})
}

// WarnIfGroupIsMissing warns in every mode, because Apache's proxy creates a consumer group only in
// cluster mode. Call it before the other methods, which create the group, and which report a denial
// or an outage.
func (s *Session) WarnIfGroupIsMissing(ctx context.Context, group, topic string) {
	if s.caller.Authorize(access.DescribeGroup, &protocol.GetGroupConfigRequest{Group: group}) != nil || s.groups.peek(group).Name != "" {
		return
	}
	all, err := callAny(ctx, s, s.proxy.own, topic, &protocol.GetAllGroupConfigRequest{})
	if err == nil && !slices.ContainsFunc(all.Groups, func(g protocol.GroupConfig) bool { return g.Name == group }) {
		s.proxy.warnings.Warn(missingGroup(), group)
	}
}

// acceptedAtApache lists the message types of a topic at Apache's proxy.
func acceptedAtApache(topic Type) []Type {
	switch topic {
	case Unspecified:
		return []Type{Normal}
	case Mixed:
		return []Type{Normal, FIFO, Delay, Transaction}
	}
	return []Type{topic}
}

// accepted lists the message types of a topic. It omits Priority and Lite unless the topic has that
// type, because older SDKs fail on a type that they do not know.
func (s *Session) accepted(topic Type) []Type {
	switch {
	case s.proxy.cfg.Policy.RefuseMistakes:
	case topic == Unspecified:
		return acceptedAtApache(Mixed)
	case topic == Priority:
		return append(acceptedAtApache(Mixed), Priority)
	}
	return acceptedAtApache(topic)
}

// checkType refuses a message that its topic does not accept. The first message with a
// priority gives a topic without a type that type, or the priority would have no effect.
func (s *Session) checkType(ctx context.Context, topic string, kind Type) error {
	if message.IsRetryTopic(topic) || message.IsDLQTopic(topic) {
		return nil
	}
	has, err := s.topicType(ctx, topic, false)
	accepts := func() bool {
		return slices.Contains(s.accepted(has), kind) || has == Unspecified && kind == Lite && !s.proxy.cfg.Policy.RefuseMistakes
	}
	if err == nil && !accepts() {
		has, err = s.topicType(ctx, topic, true) // it may have changed
	}
	switch first := has == Unspecified && kind == Priority; {
	case err != nil || slices.Contains(acceptedAtApache(has), kind):
		return err
	case !first && !accepts() || !s.Tolerates(wrongType(), topic, slog.String("type", string(kind))):
		return fmt.Errorf("%w: topic %s has type %s and accepts no %s message; use another topic, or run pocketmq topic update %s --type %s",
			ErrMessageType, topic, has, kind, topic, strings.ToLower(string(kind)))
	case first:
		return s.enablePriorities(ctx, topic)
	}
	return nil
}

func (s *Session) enablePriorities(ctx context.Context, topic string) error {
	route, err := s.route(ctx, topic)
	if err != nil {
		return err
	}
	if err := node.Each(route.Brokers, func(b protocol.BrokerData) error {
		addr, ok := b.Addrs[protocol.MasterID]
		if !ok {
			return fmt.Errorf("%w: broker group %s has none", protocol.ErrNotMaster, b.BrokerName)
		}
		old, err := client.Call(ctx, s.proxy.own, addr, &protocol.GetTopicConfigRequest{Topic: topic, MasterOnly: true})
		if err == nil {
			q := &protocol.CreateTopicRequest{Config: old.Config}
			q.Config.Attributes = protocol.AttributesOf(map[string]string{"+" + attrMessageType: string(Priority)})
			_, err = client.Call(ctx, s.proxy.own, addr, q)
		}
		return err
	}); err != nil {
		return fmt.Errorf("enable priorities in topic %s: %w", topic, err)
	}
	s.log.Info("topic given the type PRIORITY by its first message with a priority", "topic", topic)
	_, err = s.topicType(ctx, topic, true)
	return err
}

func (s *Session) topicType(ctx context.Context, topic string, fresh bool) (Type, error) {
	return s.types.get(ctx, topic, fresh, func(ctx context.Context) (Type, error) {
		if _, err := s.route(ctx, topic); err != nil {
			return "", err
		}
		resp, err := callAny(ctx, s, s.client, topic, &protocol.GetTopicConfigRequest{Topic: topic})
		if errors.Is(err, protocol.ErrNoRoute) && s.Tolerates(missingTopic(), topic) {
			return Unspecified, nil // it was deleted, and a send creates it again
		}
		if err != nil {
			return "", err
		}
		return cmp.Or(Type(resp.Config.Attributes.Map()[attrMessageType]), Unspecified), nil
	})
}

// route returns the cached route of a topic, if there is one.
func (s *Session) route(ctx context.Context, topic string) (*client.Route, error) {
	if route := s.client.Cached(topic); route != nil {
		return route, nil
	}
	return s.freshRoute(ctx, topic)
}

// freshRoute queries a name server, and creates a missing topic if that is tolerated.
// During an outage it returns the cached route.
func (s *Session) freshRoute(ctx context.Context, topic string) (*client.Route, error) {
	if err := s.caller.Authorize(access.DescribeTopic, &protocol.GetTopicConfigRequest{Topic: topic}); err != nil {
		return nil, err
	}
	route, _, err := s.client.Refresh(ctx, topic)
	if errors.Is(err, protocol.ErrNoRoute) {
		if absent, _ := s.client.AbsentBrokers(ctx, topic); len(absent) > 0 { // with an error, none is known to be
			err = fmt.Errorf("%w: the brokers of topic %s are down: %s", protocol.ErrUnreachable, topic, strings.Join(absent, ", "))
		} else if !message.IsRetryTopic(topic) && s.Tolerates(missingTopic(), topic) {
			route, err = s.createTopic(ctx, topic, err)
		}
	}
	if cached := s.client.Cached(topic); cached != nil && errors.Is(err, protocol.ErrUnreachable) {
		return cached, nil
	}
	return route, err
}

// createTopic creates a topic on the masters that allow that. It returns missing if none does.
func (s *Session) createTopic(ctx context.Context, topic string, missing error) (*client.Route, error) {
	template, _, err := s.proxy.own.Refresh(ctx, message.AutoCreateTopic)
	if errors.Is(err, protocol.ErrNoRoute) {
		return nil, missing
	} else if err != nil {
		return nil, err
	}
	q := &protocol.CreateTopicRequest{Template: message.AutoCreateTopic, Config: protocol.TopicConfig{
		Name: topic, ReadQueues: topicQueues, WriteQueues: topicQueues, Perm: protocol.PermRead | protocol.PermWrite,
	}}
	if message.IsDLQTopic(topic) { // as its first dead letter would
		q.Config.ReadQueues, q.Config.WriteQueues = 1, 1
	}
	failed := node.Each(template.Brokers, func(b protocol.BrokerData) (err error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout/2) // the SDKs wait 3 s
		defer cancel()
		if addr, ok := b.Addrs[protocol.MasterID]; ok {
			_, err = client.Call(ctx, s.proxy.own, addr, q)
		}
		return err
	})
	route, _, err := s.client.Refresh(ctx, topic)
	if err != nil && failed != nil {
		return nil, fmt.Errorf("create topic %s: %w", topic, failed)
	}
	return route, err
}

// callAny sends a query to the brokers of a topic, masters first, until one responds. by
// determines the account.
func callAny[R any](ctx context.Context, s *Session, by *client.Client, topic string, q protocol.RequestOf[R]) (resp *R, err error) {
	var brokers []protocol.BrokerData
	if route := s.client.Cached(topic); route != nil {
		brokers = route.Brokers
	} else if brokers, err = s.client.ClusterInfo(ctx); err != nil {
		return nil, err
	}
	var masters, slaves []string
	for _, b := range brokers {
		for _, id := range slices.Sorted(maps.Keys(b.Addrs)) {
			if id == protocol.MasterID {
				masters = append(masters, b.Addrs[id])
			} else {
				slaves = append(slaves, b.Addrs[id])
			}
		}
	}
	err = fmt.Errorf("%w: no broker is registered", protocol.ErrUnreachable)
	for _, addr := range append(masters, slaves...) {
		call, cancel := context.WithTimeout(ctx, callTimeout/3)
		resp, err = client.Call(call, by, addr, q)
		cancel()
		if !isOutage(err) {
			return resp, err
		}
	}
	_, _ = s.client.Renew(ctx, cmp.Or(topic, message.AutoCreateTopic)) // for the next call
	return nil, err
}

// cache holds settings that a session has read from brokers. Only the first read of a name
// waits for the end of an outage.
type cache[V any] struct {
	maxAge time.Duration

	mu      sync.Mutex // guards entries
	entries map[string]cached[V]
}

type cached[V any] struct {
	value V
	at    time.Time
}

func (c *cache[V]) peek(name string) V {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[name].value
}

func (c *cache[V]) put(name string, value V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) > maxNames {
		c.entries = make(map[string]cached[V])
	}
	c.entries[name] = cached[V]{value, time.Now()}
}

func (c *cache[V]) get(ctx context.Context, name string, fresh bool, read func(context.Context) (V, error)) (V, error) {
	c.mu.Lock()
	old, known := c.entries[name]
	current := known && !fresh && time.Since(old.at) < c.maxAge
	if known && !current {
		c.entries[name] = cached[V]{old.value, time.Now()} // concurrent requests do not wait
	}
	c.mu.Unlock()
	if current {
		return old.value, nil
	}
	limit := requestTimeout
	if known {
		limit = callTimeout / 3
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	value, err := read(ctx)
	for pause := client.FirstMasterPause; !known && isOutage(err) && node.Sleep(ctx, pause) == nil; pause = min(2*pause, client.MaxMasterPause) {
		value, err = read(ctx)
	}
	if known && isOutage(err) {
		return old.value, nil
	}
	if err == nil {
		c.put(name, value)
		return value, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.entries, name)
	return value, err
}

func isOutage(err error) bool { return client.Classify(err).Has(client.Outage) }
