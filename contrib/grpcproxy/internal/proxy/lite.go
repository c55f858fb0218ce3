package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// A session holds its client's lite topics, and every master of the parent has a copy: a name's
// messages can be at any of them once brokers were added. A master that has missed a change gets
// the whole set before the next pop, so a restart or failover does not wait for the SDK's next sync.

// Errors of a consumer group's binding.
var (
	ErrLiteGroup  = errors.New("wrong kind of consumer group")
	ErrLiteParent = errors.New("wrong parent topic")
	errNoParent   = errors.New("not a parent topic") // Apache has no status code for it
)

func (s *Session) liteSetOf(group, parent string) (*liteSet, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	set := s.lite[group]
	if set == nil && len(s.lite) >= maxNames {
		return nil, busy("a client may have lite topics in %d groups; use several consumers", maxNames)
	}
	if set == nil || set.parent != parent {
		set = &liteSet{group: group, parent: parent, turn: slowlock.New(),
			claims: make(map[string]int64), current: make(map[string]bool), joined: make(chan struct{})}
		s.lite[group] = set
	}
	return set, nil
}

func (s *Session) hasLiteSet(group string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lite[group] != nil
}

// CheckBinding returns the settings of a consumer group if it suits a client: a lite consumer needs
// one that is bound to topic, and any other one that is not bound.
func (s *Session) CheckBinding(ctx context.Context, group, topic string, isLite bool) (protocol.GroupConfig, error) {
	wanted := ""
	if isLite {
		wanted = topic
	}
	if topic != "" {
		if err := s.caller.Authorize(access.Consume, &protocol.PopMessageRequest{Group: group, Topic: topic}); err != nil {
			return protocol.GroupConfig{}, err
		}
		_, _ = s.route(ctx, topic) // its brokers have the settings; a receive reports a missing route
	}
	c, err := s.Group(ctx, group, topic)
	if err == nil && c.Attributes[lite.AttrParent] != wanted {
		c, err = s.readGroup(ctx, group, topic, true) // it may have changed
	}
	switch bound := c.Attributes[lite.AttrParent]; {
	case err != nil || bound == wanted && (bound != "" || !isLite):
	case !isLite:
		err = fmt.Errorf("%w: group %s is bound to the lite topics of %s; use a lite consumer, or another group", ErrLiteGroup, group, bound)
	case bound != "" && topic != "":
		err = fmt.Errorf("%w: group %s is bound to %s, not to %s; use one group per parent", ErrLiteParent, group, bound, topic)
	case bound == "" && (topic != "" && errors.Is(s.checkParent(ctx, topic), errNoParent) || !s.Tolerates(unboundGroup(), group)):
		err = fmt.Errorf("%w: group %s has no attribute %s; run pocketmq group update %s --lite-parent %s", ErrLiteGroup, group, lite.AttrParent, group, topic)
	}
	return c, err
}

// checkParent refuses a topic whose type admits no lite message.
func (s *Session) checkParent(ctx context.Context, topic string) error {
	cached := s.types.peek(topic)
	kind, err := s.topicType(ctx, topic, cached != Lite && cached != Unspecified)
	if err == nil && kind != Lite && kind != Unspecified {
		return fmt.Errorf("%w: %s has type %s and no lite topics; use a topic of type LITE", errNoParent, topic, kind)
	}
	return err
}

// SyncLite changes the client's lite topics. It fills in ClientID and the claims of q. It succeeds
// if one master has the change and none refuses it. A change that moves offsets needs all masters.
func (s *Session) SyncLite(ctx context.Context, q protocol.SyncLiteRequest) error {
	group, err := s.CheckBinding(ctx, q.Group, q.Topic, true)
	if err != nil {
		return err
	}
	route, err := s.route(ctx, q.Topic)
	if err != nil {
		return err
	}
	set, err := s.liteSetOf(q.Group, q.Topic)
	if err != nil {
		return err
	}
	if err := set.turn.LockContext(ctx); err != nil {
		return err
	}
	defer set.turn.Unlock()
	q.ClientID = s.id.ClientID
	settings := lite.GroupOf(group.Attributes)
	needsAll := q.Start != "" || len(q.Remove) > 0 && settings.ResetOnUnsubscribe
	if needsAll { // moved offsets cannot be restored, so an empty change goes first
		probe := protocol.SyncLiteRequest{Group: q.Group, Topic: q.Topic, ClientID: q.ClientID, Start: q.Start}
		if _, err := s.syncMasters(ctx, set, route, &probe, true); err != nil {
			return err
		}
	}
	set.begin(&q, s.proxy.nextClaim())
	reached, err := s.syncMasters(ctx, set, route, &q, needsAll)
	set.end(&q, reached, err == nil)
	if err == nil {
		return nil
	}
	_ = node.Each(reached, func(broker string) error { return s.sendSet(ctx, set, broker) }) // the next pop repeats it
	if needsAll && len(reached) > 0 {
		return fmt.Errorf("%w; the offsets at %v have moved nevertheless", err, reached)
	}
	return err
}

// syncMasters repeats syncAll during an outage, until one master or all have the change.
func (s *Session) syncMasters(
	ctx context.Context, set *liteSet, route *client.Route, q *protocol.SyncLiteRequest, needsAll bool,
) (reached []string, err error) {
	for pause := client.FirstMasterPause; ; pause *= 2 {
		var failed error
		route = cmp.Or(s.client.Cached(q.Topic), route)
		reached, failed, err = s.syncAll(ctx, set, route, reached, q)
		if err != nil || failed == nil || len(reached) > 0 && !needsAll {
			return reached, err
		}
		if pause > client.MaxMasterPause || node.Sleep(ctx, pause) != nil {
			return reached, failed
		}
		_, _ = s.client.Renew(ctx, q.Topic) // the cached route stays
	}
}

// syncAll sends a change to the masters that it has not reached. failed is an outage, and refused any other error.
func (s *Session) syncAll(
	ctx context.Context, set *liteSet, route *client.Route, reached []string, q *protocol.SyncLiteRequest,
) (_ []string, failed, refused error) {
	var brokers []string
	if q.Start != "" { // the route lacks a broker group that is down
		brokers, _ = s.client.AbsentBrokers(ctx, q.Topic) // with an error, none is known to be
	}
	for _, b := range route.Brokers {
		brokers = append(brokers, b.BrokerName)
	}
	slices.Sort(brokers)
	brokers = slices.DeleteFunc(slices.Compact(brokers), func(name string) bool { return slices.Contains(reached, name) })
	var mu sync.Mutex // guards the results
	_ = node.Each(brokers, func(broker string) error {
		whole, err := q.Replace || q.Leave, errUnknownSet()
		if whole || set.isCurrent(broker) {
			err = s.callSync(ctx, broker, q)
		}
		if !whole && lacksSet(err) {
			if err = s.sendSet(ctx, set, broker); err == nil {
				err = s.callSync(ctx, broker, q)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err == nil:
			reached = append(reached, broker)
		case isOutage(err) || errors.Is(err, protocol.ErrNoRoute):
			failed = err
		default:
			refused = err
		}
		return nil
	})
	return reached, failed, refused
}

func errUnknownSet() error { return &protocol.Error{Code: protocol.SubscriptionNotExist} }

func lacksSet(err error) bool {
	return err != nil && client.ErrorCode(err) == protocol.SubscriptionNotExist
}

func (s *Session) callSync(ctx context.Context, broker string, q *protocol.SyncLiteRequest) error {
	addr, ok := s.client.MasterAddr(broker)
	if !ok {
		return fmt.Errorf("%w: broker group %s has none", protocol.ErrNotMaster, broker)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout/3) // the SDKs wait 3 s
	defer cancel()
	relayed := *q // the calls for other brokers share q
	relayed.ForReader = !s.caller.MayWrite(q.Topic)
	_, err := client.Call(ctx, s.client, addr, &relayed)
	if client.ErrorCode(err) == protocol.InvalidParameter { // the endpoint has checked all but the binding
		return fmt.Errorf("%w: %v", ErrLiteParent, err)
	}
	return err
}

// sendSet gives a master the whole set. Call it with the turn held.
func (s *Session) sendSet(ctx context.Context, set *liteSet, broker string) error {
	set.mu.Lock()
	q := &protocol.SyncLiteRequest{Group: set.group, Topic: set.parent, ClientID: s.id.ClientID, Add: maps.Clone(set.claims), Replace: true}
	set.mu.Unlock()
	err := s.callSync(ctx, broker, q)
	set.mu.Lock()
	defer set.mu.Unlock()
	set.current[broker] = err == nil
	return err
}

// popLite sends a lite pop, after the set if the master lacks it.
func (s *Session) popLite(ctx context.Context, broker, addr string, q *protocol.PopMessageRequest) (*protocol.PopMessageResponse, error) {
	set, err := s.liteSetOf(q.Group, q.Topic)
	if err != nil {
		return nil, err
	}
	for end := time.Now().Add(q.Poll); set.awaitJoin(ctx, time.Until(end)); {
		if set.isCurrent(broker) {
			q.Poll = max(time.Until(end), 0)
			if resp, err := client.Call(ctx, s.client, addr, q); !lacksSet(err) {
				return resp, err
			}
		}
		if err := set.turn.LockContext(ctx); err != nil {
			break
		}
		if set.awaitJoin(ctx, 0) {
			err = s.sendSet(ctx, set, broker)
		}
		set.turn.Unlock()
		if err != nil {
			return nil, err
		}
	}
	return &protocol.PopMessageResponse{}, nil
}

// takenOver ends a subscription that another client has claimed later, and tells the client. If it
// misses that, its next sync causes another notification.
func (s *Session) takenOver(q *protocol.NotifyLiteTakeoverRequest) {
	s.mu.Lock()
	set, st := s.lite[q.Group], s.stream
	s.mu.Unlock()
	if set != nil && set.lose(q.Name, q.Claim) && st != nil {
		st.addTakeover(q.Name)
	}
}

// readsLite reports whether the client subscribes to a lite topic.
func (s *Session) readsLite(group, parent, name string) bool {
	set, err := s.liteSetOf(group, parent)
	if err != nil {
		return false
	}
	wildcard := lite.GroupOf(s.groups.peek(group).Attributes).Wildcard
	set.mu.Lock()
	defer set.mu.Unlock()
	_, has := set.claims[name]
	return has || wildcard
}

// nextClaim returns the time, unless an earlier call has. Claims of several endpoints are then comparable.
func (p *Proxy) nextClaim() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastClaim = max(p.lastClaim+1, time.Now().UnixMicro())
	return p.lastClaim
}
