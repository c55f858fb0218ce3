package litetopics

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// maxSubscriptions limits those of all clients. Java: maxLiteSubscriptionCount.
const maxSubscriptions = 100_000

// change is the effect of a SyncLiteRequest.
type change struct {
	client subscribers.Key
	conn   subscribers.Conn

	added          map[string]int64 // claims, by queue
	ended, evicted []subscribers.Claim
	own, all       int              // how the client's subscriptions and the broker's grow
	moves          map[string]int64 // the group's new offsets, by queue
}

// sync changes a client's lite topics. A refused request changes none. Java: LiteSubscriptionCtlProcessor.
func (s *Service) sync(ctx context.Context, session *node.Session, q *protocol.SyncLiteRequest) (*protocol.SyncLiteResponse, error) {
	client := subscribers.Key{Group: q.Group, ClientID: q.ClientID}
	if q.Leave {
		s.Lite.Remove(func(k subscribers.Key, _ subscribers.Conn) bool { return k == client })
		return &protocol.SyncLiteResponse{}, nil
	}
	_, noParent := s.Meta.Topic(q.Topic)
	if err := cmp.Or(checkSync(q), noParent, s.Meta.CheckGroupName(q.Group)); err != nil {
		return nil, err
	}
	if err := s.turn.LockContext(ctx); err != nil {
		return nil, err
	}
	defer s.turn.Unlock()
	if q.CheckOnly {
		if err := s.checkStart(ctx, session, q); err != nil {
			return nil, err
		}
		return &protocol.SyncLiteResponse{Wildcard: q.Wildcard}, nil
	}
	settings, err := s.bind(ctx, binderOfSync(ctx, session, q), q)
	if err != nil {
		return nil, err
	}
	unknown := s.Lite.Require(client, q.Topic, settings)
	if unknown != nil && !q.Replace {
		return nil, unknown
	}
	c := change{client: client, conn: subscribers.Conn{Session: session.ID, Peer: session.Peer, Settings: settings}}
	if err := cmp.Or(s.plan(&c, q), ctx.Err()); err != nil { // a late request must not undo newer ones
		return nil, err
	}
	s.Use(q.Group, q.Topic)
	leavesParent := unknown != nil && s.Meta.HasOffsets(q.Group, q.Topic)
	if leavesParent && q.Wildcard {
		if err := s.carryAgain(ctx, q.Group, q.Topic); err != nil {
			s.Env.Log.Warn("the group may repeat messages that it has finished in the parent topic", "group", q.Group, "topic", q.Topic, "err", err)
		}
	}
	if err := s.apply(ctx, session, &c); err != nil {
		return nil, err
	}
	if leavesParent {
		s.Wake()
	}
	if unknown != nil && settings.Wildcard {
		s.dispatch(client, q.Topic)
	}
	return &protocol.SyncLiteResponse{Wildcard: q.Wildcard}, nil
}

func checkSync(q *protocol.SyncLiteRequest) error {
	for name := range q.Add {
		if err := lite.CheckName(name); err != nil {
			return protocol.Errorf(protocol.InvalidParameter, "%v", err)
		}
	}
	if q.ClientID == "" || q.At < 0 || !slices.Contains([]string{"", "offset", "back", "time"}, q.Start) {
		return protocol.Errorf(protocol.InvalidParameter, "the client ID is empty, the start %.20q is unknown or its value %d is negative", q.Start, q.At)
	}
	return nil
}

// checkStart refuses a consumer that is about to join its group, and would not be served.
func (s *Service) checkStart(ctx context.Context, session *node.Session, q *protocol.SyncLiteRequest) error {
	if err := s.Meta.AdmitGroup(q.Group); err != nil {
		return err
	}
	c, _ := s.Meta.Groups.Get(q.Group)
	settings := lite.GroupOf(c.Attributes)
	if settings.Parent == "" {
		if err := s.checkMembers(session.ID, q); err != nil {
			return err
		}
	}
	return s.checkGroup(ctx, binderOfSync(ctx, session, q), q, settings)
}

// bind returns the settings of a request's group, which gets the parent if it has none.
func (s *Service) bind(ctx context.Context, by binder, q *protocol.SyncLiteRequest) (lite.Group, error) {
	c, err := s.Meta.UseGroup(q.Group)
	if err != nil {
		return lite.Group{}, err
	}
	settings := lite.GroupOf(c.Attributes)
	if err := s.checkGroup(ctx, by, q, settings); err != nil {
		return lite.Group{}, err
	}
	if settings.Parent == "" {
		done, err := s.beginBinding(ctx, by, q.Group, q.Topic)
		if err != nil {
			return lite.Group{}, err
		}
		defer done()
		takesOver := s.Meta.HasOffsets(q.Group, q.Topic)
		if takesOver {
			if err := s.carryProgress(ctx, q.Group, q.Topic); err != nil {
				return lite.Group{}, err
			}
		}
		settings.Parent, settings.Wildcard = q.Topic, settings.Wildcard || q.Wildcard
		c.Attributes = settings.Changes(c.Attributes)
		c.RequestModes = nil
		c.Subscribed = protocol.LastSubscription{}
		if err := s.Meta.PutGroup(c); err != nil {
			return lite.Group{}, err
		}
		s.Replica.ReplicateCommit(ctx, true)
		if takesOver {
			drop := func() error { return s.dropOffsets(ctx, q.Group, q.Topic) }
			if err := s.leaveParent(ctx, q.Group, q.Topic, drop); err != nil {
				return lite.Group{}, err
			}
		}
	}
	return s.Meta.Groups.Lite(q.Group), nil
}

// checkGroup refuses a request that a group with the given settings cannot serve.
func (s *Service) checkGroup(ctx context.Context, by binder, q *protocol.SyncLiteRequest, settings lite.Group) error {
	switch {
	case settings.Parent == "":
		if err := s.checkTakeover(ctx, q); err != nil {
			return err
		}
		if err := s.checkBinding(ctx, by, q.Group, q.Topic); err != nil {
			return err
		}
	case settings.Parent != q.Topic:
		return errOtherParent(q.Group, settings.Parent, q.Topic)
	case q.Wildcard && !settings.Wildcard:
		return protocol.Errorf(protocol.InvalidParameter, "the clients of group %s subscribe to single lite topics: "+
			"use another group, or set LiteGroup.Wildcard (attribute lite.sub.wildcard)", q.Group)
	}
	return s.checkRoom(ctx, q.Group, q.Topic)
}

func errOtherParent(group, bound, wanted string) error {
	return protocol.Errorf(protocol.InvalidParameter, "group %s is bound to parent topic %s, not to %s: use one group per parent", group, bound, wanted)
}

// plan fills in a change and checks the quotas.
func (s *Service) plan(c *change, q *protocol.SyncLiteRequest) error {
	settings, wanted := c.conn.Settings, make(map[string]int64, len(q.Add))
	for name, rank := range q.Add {
		wanted[lite.Queue(q.Topic, name)] = rank
	}
	switch {
	case settings.Wildcard && q.Replace:
		wanted = map[string]int64{subscribers.Wildcard(q.Topic): 0}
	case settings.Wildcard && len(wanted) > 0:
		return protocol.Errorf(protocol.IllegalOperation, "group %s has lite.sub.wildcard and receives every lite topic: subscribe to none", q.Group)
	}
	c.added, c.moves = make(map[string]int64), make(map[string]int64)
	for _, name := range q.Remove {
		if queue := lite.Queue(q.Topic, name); s.release(c, queue) && settings.ResetOnUnsubscribe {
			c.moves[queue] = 0
		}
	}
	if q.Replace {
		for _, queue := range s.Lite.Queues(c.client) {
			if _, stays := wanted[queue]; !stays {
				s.release(c, queue)
			}
		}
	}
	for queue, rank := range wanted {
		granted := s.claim(c, queue, rank)
		if granted && q.Start != "" {
			offset, err := s.start(q, queue)
			c.moves[queue] = offset
			if err != nil {
				return err
			}
		}
	}
	status, _ := s.Lite.Status(c.client)
	switch _, total := s.Lite.Len(); {
	case c.own > 0 && status.Queues+c.own > settings.Limit() && !settings.Wildcard:
		return protocol.Errorf(protocol.LiteQuotaExceeded,
			"a client of group %s may subscribe to %d lite topics: unsubscribe from some, or raise lite.sub.client.quota",
			q.Group, settings.Limit())
	case c.all > 0 && total+c.all > maxSubscriptions:
		return protocol.Errorf(protocol.LiteQuotaExceeded,
			"%s holds at most %d subscriptions to lite topics: unsubscribe from some", s.Env.Name, maxSubscriptions)
	}
	return nil
}

// release plans the end of the client's claim to a queue, and reports whether it has one.
func (s *Service) release(c *change, queue string) bool {
	claims := s.Lite.Claims(c.client.Group, queue)
	i := slices.IndexFunc(claims, func(held subscribers.Claim) bool { return held.Key == c.client })
	if i >= 0 {
		c.ended = append(c.ended, claims[i])
		c.own--
		c.all--
	}
	return i >= 0
}

// claim plans a subscription, unless another client holds the queue. Ranks make all masters choose
// the same holder, in whatever order the requests arrive. A repeated set has rank 0, and takes nothing over.
func (s *Service) claim(c *change, queue string, rank int64) (granted bool) {
	settings, claims := c.conn.Settings, s.Lite.Claims(c.client.Group, queue)
	others := slices.DeleteFunc(claims, func(held subscribers.Claim) bool { return held.Key == c.client })
	if settings.Exclusive && !settings.Wildcard && len(others) > 0 {
		if rank == 0 || slices.ContainsFunc(others, func(held subscribers.Claim) bool { return held.Rank > rank }) {
			c.evicted = append(c.evicted, subscribers.Claim{Key: c.client, Peer: c.conn.Peer, Queue: queue, Rank: rank})
			return false
		}
		c.evicted, c.all = append(c.evicted, others...), c.all-len(others)
		if settings.ResetOnTakeover {
			c.moves[queue] = 0
		}
	}
	c.added[queue] = rank
	if len(others) == len(claims) {
		c.own, c.all = c.own+1, c.all+1
	}
	return true
}

// start returns the offset that a request's Start selects.
func (s *Service) start(q *protocol.SyncLiteRequest, queue string) (int64, error) {
	switch q.Start {
	case "back":
		committed, _ := s.Meta.Offsets.Query(q.Group, queue, 0)
		return committed - q.At, nil
	case "time":
		offset, err := s.Storage.Store().OffsetByTime(queue, 0, time.UnixMilli(q.At), store.LowerBoundary)
		return offset, s.Storage.ReadError(err)
	}
	return q.At, nil
}

// apply changes the subscriptions and the offsets together, so that no pop sees only one of them.
func (s *Service) apply(ctx context.Context, session *node.Session, c *change) (err error) {
	group, st := c.client.Group, s.Storage.Store()
	target := func(queue string) int64 {
		return min(max(c.moves[queue], st.MinOffset(queue, 0)), st.MaxOffset(queue, 0))
	}
	var moved []pop.Key
	for queue := range c.moves {
		if committed, _ := s.Meta.Offsets.Query(group, queue, 0); committed != target(queue) {
			moved = append(moved, pop.Key{Group: group, Topic: queue})
		}
	}
	commit := func() {
		if err = session.Register(func() { s.Lite.Change(c.client, c.conn, slices.Concat(c.ended, c.evicted), c.added) }); err != nil {
			return
		}
		for _, k := range moved {
			s.Meta.Offsets.Set(group, k.Topic, 0, target(k.Topic))
			s.Pop.QueueChanged(k.Topic, 0)
		}
	}
	if len(moved) == 0 {
		commit()
	} else if err := s.Pop.ForgetKeys(ctx, func() []pop.Key { return moved }, commit); err != nil {
		return err
	}
	if err != nil {
		return err
	}
	for _, lost := range c.evicted {
		_, name, _ := lite.Topic(lost.Queue).Split()
		s.Env.Notify(lost.Peer, &protocol.NotifyLiteTakeoverRequest{Group: group, ClientID: lost.ClientID, Name: name, Claim: lost.Rank})
	}
	s.Env.Watch.Changed(group)
	if len(moved) == 0 {
		return nil
	}
	defer s.Replica.ReplicateCommit(ctx, true)
	return s.Meta.SaveOffsets(group)
}

// dispatch makes clients inspect all of their stored lite topics.
func (s *Service) dispatch(to subscribers.Key, parent string) {
	for queue := range s.Meta.LiteQueues(parent) {
		s.Lite.Changed(to, queue)
	}
}
