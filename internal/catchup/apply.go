package catchup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	firstPause, maxPause = 50 * time.Millisecond, time.Second // between attempts at a change
	applyTimeout         = time.Minute
)

// applying marks the context of a request that the Service makes at its own broker.
type applying struct{}

// run applies the broker's changes as they arrive.
func (s *Service) run(ctx context.Context) {
	for pause, joined := firstPause, !s.cfg.IsNew; ; {
		joined = joined || s.join(ctx)
		err := s.applyAll(ctx, s.env.Node())
		if master, _ := s.broker.Role(); master && err == nil {
			err = s.applyAll(ctx, s.env.Name)
		}
		if err == nil {
			pause = firstPause
			select {
			case <-s.wake:
				continue
			case <-ctx.Done():
				return
			}
		}
		stuck := errors.Is(err, protocol.ErrDiskFull) || errors.Is(err, protocol.ErrFenced) || !isResponse(err) && !errors.Is(err, ctx.Err())
		if s.update(func() { s.stuck = stuck }); node.Sleep(ctx, pause) != nil {
			return
		}
		if pause < maxPause && 2*pause >= maxPause {
			s.env.Log.Warn("the broker holds back requests, because it cannot apply a change that it has missed", "err", err)
		}
		pause = min(2*pause, maxPause)
	}
}

// applyAll applies the changes of an entry in order. It saves the ID of each before requests can follow it.
func (s *Service) applyAll(ctx context.Context, key string) error {
	if len(s.List()[key].Changes) == 0 {
		return nil
	}
	file := statefile.New(filepath.Join(s.cfg.Dir, "applied-"+strings.ReplaceAll(key, "/", ".")+".json"), s.cfg.NoSync)
	data, _, loadErr := file.Load()
	applied, err := brokerlist.Decode(data)
	if err := errors.Join(loadErr, err); err != nil {
		s.env.Log.Error("the IDs of applied changes are unreadable, so only the name servers know them", "err", err)
	}
	for changes := s.List().Merge(applied)[key].Changes; len(changes) > 0; changes = s.List().Merge(applied)[key].Changes {
		c := changes[0]
		switch err := s.apply(ctx, key, c, changes[1:]); {
		case err == nil:
			s.env.Log.Info("missed change applied", "request", c.Code)
		case isRefusal(err):
			s.env.Log.Error("a missed change was refused: make it again", "request", c.Code, "change", string(c.Body), "err", err)
		default:
			return err
		}
		applied = applied.Merge(brokerlist.List{key: {Applied: []int64{c.ID}}})
		data, _ = applied.Encode()                                         // one entry without changes
		if err := file.Save(data); err != nil && brokerlist.IsGroup(key) { // a change of an account may be repeated
			return err
		}
	}
	s.update(func() { s.applying = true })
	_ = s.publish(ctx, &protocol.MergeBrokerListRequest{List: s.merge(applied)}) // the next registration repeats it
	s.broker.Register(ctx, time.Now())                                           // with the topics that were deleted and created again
	s.update(func() { s.applying, s.stuck = false, false })
	return nil
}

func isResponse(err error) bool {
	_, ok := errors.AsType[*protocol.Error](err)
	return ok
}

// isRefusal reports whether a handler has refused a request for its content, so that a repetition would fail too.
func isRefusal(err error) bool {
	return isResponse(err) && !errors.Is(err, protocol.ErrNotMaster) && !errors.Is(err, protocol.ErrDiskFull) && slices.Contains([]protocol.Code{
		protocol.SystemError, protocol.InvalidParameter, protocol.IllegalOperation, protocol.NoPermission, protocol.TopicNotExist,
		protocol.SubscriptionGroupNotExist, protocol.RequestCodeNotSupported,
	}, protocol.AsError(err).Code)
}

func (s *Service) apply(ctx context.Context, key string, c brokerlist.Change, later []brokerlist.Change) error {
	request, err := c.Request()
	if err != nil {
		return err
	}
	own := s.cfg.Credentials.SecretKey
	if s.cfg.Access != nil && !s.cfg.InCluster && (own.IsZero() || subtle.ConstantTimeCompare([]byte(c.Signature), []byte(c.Sign(key, own))) != 1) {
		return protocol.Errorf(protocol.NoPermission, "it is not signed with the credentials of this broker")
	}
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	switch q := request.(type) {
	case *protocol.CreateTopicRequest:
		return s.putTopic(ctx, q, c.Partial)
	case *protocol.UpdateUserRequest:
		if c.Partial {
			q.Secret = acl.NewSecret(rand.Text())
		}
	case *protocol.UpdateSubscriptionRequest:
		if (brokerlist.Entry{Changes: later}).Supersedes(c.Group, c.Topic, time.Time{}) { // other brokers would copy it meanwhile
			return nil
		}
		if q.State == protocol.SubscriptionDeleted && s.beganAfter(ctx, q, time.Unix(0, c.ID)) { // only end the old declaration
			if _, err := s.own().Handle(ctx, q); err != nil {
				return err
			}
			q.State = protocol.SubscriptionActive
		}
	}
	_, err = s.own().Handle(ctx, request)
	if c.Code == protocol.CodeSetRequestMode && errors.Is(err, protocol.ErrNoRoute) {
		return nil // only the brokers of a topic have its mode
	}
	return err
}

func (s *Service) putTopic(ctx context.Context, q *protocol.CreateTopicRequest, partial bool) error {
	c, old := &q.Config, protocol.TopicConfig{}
	switch resp, err := protocol.Call(ctx, s.own(), &protocol.GetTopicConfigRequest{Topic: c.Name}); {
	case err == nil:
		old = resp.Config
	case !errors.Is(err, protocol.ErrNoRoute):
		return err
	case partial:
		return nil
	}
	if partial {
		c.ReadQueues, c.WriteQueues, c.Perm = cmp.Or(c.ReadQueues, old.ReadQueues), cmp.Or(c.WriteQueues, old.WriteQueues), cmp.Or(c.Perm, old.Perm)
		c.Order, c.SysFlag, c.MultiTag = old.Order, old.SysFlag, old.MultiTag
	}
	_, err := s.own().Handle(ctx, q)
	if errors.Is(err, protocol.ErrIllegalOperation) && c.ReadQueues < old.ReadQueues { // the other settings must not fail with it
		s.env.Log.Warn("a topic keeps its read queues: reduce them when they are consumed", "topic", c.Name, "err", err)
		c.ReadQueues = old.ReadQueues
		_, err = s.own().Handle(ctx, q)
	}
	return err
}

// beganAfter reports whether a consumer has begun a subscription again since its deletion. Brokers copy
// subscriptions from each other, so a late deletion would end it everywhere.
func (s *Service) beganAfter(ctx context.Context, q *protocol.UpdateSubscriptionRequest, deleted time.Time) bool {
	var began atomic.Bool
	ask := func(ctx context.Context, _ string, broker protocol.Handler) error {
		resp, err := protocol.Call(ctx, broker, &protocol.ListSubscriptionsRequest{Group: q.Group})
		began.CompareAndSwap(false, err == nil && slices.ContainsFunc(resp.Subscriptions, func(b protocol.SubscriptionBacklog) bool {
			return b.Record.Topic == q.Topic && b.Record.State == protocol.SubscriptionActive && b.Record.Since > deleted.UnixMilli()
		}))
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	_, _ = ask(ctx, "", s.own()), s.VisitMasters(ctx, nil, ask) // a broker that is down cannot tell
	return began.Load()
}

// own returns the broker's handlers.
func (s *Service) own() protocol.Handler { return ownBroker{s} }

type ownBroker struct{ s *Service }

func (b ownBroker) Handle(ctx context.Context, q protocol.Request) (any, error) {
	return b.s.broker.Serve(context.WithValue(ctx, applying{}, true), q)
}
