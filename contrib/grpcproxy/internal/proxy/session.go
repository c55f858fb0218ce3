package proxy

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxNames limits the topics that a client publishes, and its subscriptions.
const maxNames = 1024

// Session is one gRPC client. Safe for concurrent use.
type Session struct {
	proxy    *Proxy
	id       Identity // of its first request, without Signed
	caller   *access.Caller
	log      *slog.Logger
	started  time.Time
	producer produce.Producer
	client   *client.Client // the producer's
	codec    *message.Codec
	tasks    *node.Tasks
	from     atomic.Pointer[string] // Identity.From of its latest request
	detached atomic.Bool            // it had a stream and has none now
	absent   atomic.Bool            // it has sent no request since its stream ended
	revoked  atomic.Bool            // see watchAccount
	unwatch  func()

	calls   int // running requests
	lastUse time.Time

	leases       leases
	acks         sharedAcks
	transactions transactions
	types        cache[Type]                 // by topic
	groups       cache[protocol.GroupConfig] // by name
	forwarded    cache[bool]                 // by handle: its dead letter is stored
	retries      cache[bool]                 // by group and broker: whether its retry topic has messages

	mu            sync.Mutex // guards the fields below
	stream        *Stream    // the latest one, while it is open
	publishes     map[string]bool
	subscriptions map[subscriptionKey]protocol.Subscription
	lite          map[string]*liteSet // by consumer group
	push          bool
	role          Role
	transacts     string // the topic of its latest transaction
}

// Role is what a client's settings have declared it to be.
type Role int

// The roles. A client is Undeclared until its first settings.
const (
	Undeclared Role = iota
	Producer
	Consumer
	LitePushConsumer
	LiteSimpleConsumer
)

// IsLite reports whether the client consumes lite topics.
func (r Role) IsLite() bool { return r == LitePushConsumer || r == LiteSimpleConsumer }

type subscriptionKey struct{ group, topic string }

func (p *Proxy) newSession(id Identity, caller *access.Caller, account acl.Credentials) (*Session, error) {
	id.Signed = nil
	cfg := produce.Config{
		Group: Node, Client: p.clientConfig(id.ClientID, account), SendTimeout: requestTimeout, Retries: 2,
		MaxInFlight: 1, MaxInFlightBytes: 1, OnAvoided: func(string, time.Duration, time.Time, error) {}, // no send is asynchronous
	}
	s := &Session{
		proxy: p, id: id, caller: caller, log: cfg.Client.Logger, started: time.Now(), codec: message.NewCodec(),
		publishes: make(map[string]bool), subscriptions: make(map[subscriptionKey]protocol.Subscription), lite: make(map[string]*liteSet),
	}
	s.from.Store(new(id.From))
	s.types.maxAge, s.groups.maxAge = min(sweepInterval, p.cfg.RouteRefresh), min(sweepInterval, p.cfg.RouteRefresh)
	s.retries.maxAge = min(time.Second, p.cfg.RouteRetry)
	cfg.Client.HeartbeatData, cfg.Client.Peer = s.heartbeat, (*peer)(s)
	if !p.cfg.Policy.RefuseMistakes {
		cfg.DefaultTopicQueues = topicQueues
	}
	ctx := context.WithoutCancel(p.tasks.Context())
	s.producer.Init(cfg)
	if err := s.producer.Start(ctx); err != nil {
		return nil, err
	}
	s.client, s.tasks = s.producer.Client(), node.NewTasks(ctx)
	s.tasks.Every(sweepInterval, s.renew)
	s.unwatch = s.watchAccount()
	return s, nil
}

// handBack closes the session after an orderly shutdown.
func (s *Session) handBack() error { return s.close(!s.proxy.cfg.Policy.LeavingUsesAttempt) }

func (s *Session) close(suspend bool) error {
	s.unwatch()
	s.tasks.Stop(nil)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.tasks.Context()), time.Second)
	defer cancel()
	s.extend(ctx, s.leases.all(), handBackDelay, suspend)
	defer s.codec.Close()
	return s.producer.Close() // brokers forget a client whose connection ends
}

// Language returns the client's language as it names it.
func (s *Session) Language() string { return s.id.Language }

// Declare records the role of well-formed settings.
func (s *Session) Declare(role Role) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.role = role
}

// Role returns the role of the latest settings.
func (s *Session) Role() Role {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.role
}

// Publish registers a producer of topics, so that brokers check its transactions. As in
// RocketMQ, the producer group is the topic's name.
func (s *Session) Publish(ctx context.Context, topics ...string) error {
	changed := false
	for _, topic := range topics {
		if err := s.caller.Authorize(access.Publish, &protocol.SendMessageRequest{Topic: topic}); err != nil {
			return err
		}
		s.mu.Lock()
		known, full := s.publishes[topic], len(s.publishes) >= maxNames
		if !full {
			s.publishes[topic] = true
		}
		s.mu.Unlock()
		if known {
			continue
		}
		changed = true
		if full {
			return busy("a client may publish to %d topics; use several producers", maxNames)
		}
		_, _ = s.client.Probe(ctx, topic) // a send reports a missing route
	}
	if changed {
		s.announce(ctx)
	}
	return nil
}

// Subscribe registers a consumer with these subscriptions. With only, they replace its others.
func (s *Session) Subscribe(ctx context.Context, group string, push, only bool, subs ...protocol.Subscription) error {
	heartbeat := &protocol.HeartbeatRequest{Consumers: []protocol.ConsumerData{{Group: group, Subscriptions: subs}}}
	if err := s.caller.Authorize(access.Typed(access.Heartbeat), heartbeat); err != nil {
		return err
	}
	changed, err := s.setSubscriptions(group, push, only, subs)
	if !changed {
		return err
	}
	for _, sub := range subs {
		_, _ = s.route(ctx, sub.Topic) // a receive reports a missing route
	}
	if only && len(subs) == 0 {
		s.client.Unregister(ctx, "", group)
	}
	s.announce(ctx)
	return nil
}

func (s *Session) setSubscriptions(group string, push, only bool, subs []protocol.Subscription) (changed bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	added := 0
	for _, sub := range subs {
		if _, known := s.subscriptions[subscriptionKey{group, sub.Topic}]; !known {
			added++
		}
	}
	if len(s.subscriptions)+added > maxNames {
		return false, busy("a client may have %d subscriptions; use several consumers", maxNames)
	}
	if only {
		before := len(s.subscriptions)
		maps.DeleteFunc(s.subscriptions, func(key subscriptionKey, _ protocol.Subscription) bool {
			return key.group == group && !slices.ContainsFunc(subs, func(sub protocol.Subscription) bool { return sub.Topic == key.topic })
		})
		changed = len(s.subscriptions) != before
	}
	for _, sub := range subs {
		key := subscriptionKey{group, sub.Topic}
		old, known := s.subscriptions[key]
		if !known || old.Expression != sub.Expression || old.ExpressionType != sub.ExpressionType {
			sub.Version = max(time.Now().UnixMilli(), old.Version+1)
			s.subscriptions[key], changed = sub, true
		}
	}
	changed, s.push = changed || s.push != push, push
	return changed, nil
}

func (s *Session) subscribes(group, topic string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.subscriptions[subscriptionKey{group, topic}]
	return ok
}

func (s *Session) subscribedTopics() (topics []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.subscriptions {
		topics = append(topics, key.topic)
	}
	return topics
}

// announce sends heartbeats now. The periodic ones make up for a failure.
func (s *Session) announce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // one unresponsive broker must not fail the request
	defer cancel()
	if err := s.client.HeartbeatAll(ctx); err != nil {
		s.log.Debug("a gRPC client is not registered with every broker", "err", err)
	}
}

// heartbeat lists producer groups only while checks can reach the client, because a broker
// discards a transaction after some checks.
func (s *Session) heartbeat() *protocol.HeartbeatRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &protocol.HeartbeatRequest{ClientID: s.id.ClientID, Language: s.id.Language, GRPCAddr: *s.from.Load()}
	if s.stream != nil {
		q.Producers = slices.Sorted(maps.Keys(s.publishes))
	}
	byGroup := make(map[string][]protocol.Subscription)
	for key, sub := range s.subscriptions {
		byGroup[key.group] = append(byGroup[key.group], sub)
	}
	for group, subs := range byGroup {
		if retry := message.RetryTopic(group); s.subscriptions[subscriptionKey{group, retry}].Topic == "" {
			subs = append(subs, protocol.SubscriptionOf(retry, "*", nil, nil, s.started.UnixMilli()))
		}
		slices.SortFunc(subs, func(a, b protocol.Subscription) int { return strings.Compare(a.Topic, b.Topic) })
		q.Consumers = append(q.Consumers, protocol.ConsumerData{Group: group, Passive: s.push, Subscriptions: subs})
	}
	if len(q.Producers)+len(q.Consumers) == 0 {
		return nil
	}
	return q
}

// peer serves the brokers' requests to a client.
type peer Session

// Handle implements protocol.Handler. It does not block.
func (p *peer) Handle(_ context.Context, q protocol.Request) (any, error) {
	s := (*Session)(p)
	switch q := q.(type) {
	case *protocol.CheckTransactionStateRequest:
		s.enqueueCheck(q)
	case *protocol.NotifyLiteTakeoverRequest:
		s.takenOver(q)
	case *protocol.GetConsumerRunningInfoRequest:
		info := &protocol.GetConsumerRunningInfoResponse{Start: s.started, Orderly: s.groups.peek(q.Group).ConsumeMessageOrderly}
		if beat := s.heartbeat(); beat != nil {
			for _, c := range beat.Consumers {
				if c.Group == q.Group {
					info.Passive, info.Subscriptions = c.Passive, c.Subscriptions
				}
			}
		}
		return info, nil
	case *protocol.PeerConsumerStatusRequest:
		return &protocol.PeerConsumerStatusResponse{}, nil // only the broker has offsets
	}
	if q.Info().Oneway {
		return nil, nil
	}
	return nil, protocol.Errorf(protocol.RequestCodeNotSupported, "request code %d is not supported by a gRPC client", q.Info().Code)
}
