package catchup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	firstPause, maxPause = 50 * time.Millisecond, time.Second // between attempts at a change
	applyTimeout         = time.Minute
)

// run applies the broker's changes as they arrive.
func (s *Service) run(ctx context.Context) {
	for pause, joinPause := firstPause, firstPause; ; {
		var joinAgain <-chan time.Time
		if s.joiner.attempt(ctx) {
			joinAgain, joinPause = time.After(joinPause), min(2*joinPause, maxJoinPause)
		}
		err := s.applyAll(ctx, s.env.Node())
		if master, _ := s.broker.Role(); !master {
			s.copyApplied()
		} else if err == nil {
			if err = s.announceRestore(ctx); err == nil {
				err = s.applyAll(ctx, s.env.Name)
			}
		}
		if err == nil {
			pause = firstPause
			select {
			case <-s.wake:
				continue
			case <-joinAgain:
				s.joiner.refreshSources(ctx)
				continue
			case <-ctx.Done():
				return
			}
		}
		phase := phaseAfterFailure(err, ctx.Err())
		s.update(func() { s.state.phase, s.failure = phase, err })
		if node.Sleep(ctx, pause) != nil {
			return
		}
		list := s.List()
		changes := slices.Concat(list[s.env.Node()].Changes, list[s.env.Name].Changes)
		if pause < maxPause && 2*pause >= maxPause && len(changes) > 0 && s.broker.AwaitsLog() == nil {
			missed, _ := json.Marshal(changes) // they were decoded
			s.env.Log.Warn("the broker holds back requests, because it cannot apply a change that it has missed", "err", err, "missed", string(missed),
				risk.Stalled())
		}
		pause = min(2*pause, maxPause)
	}
}

// announceRestore returns Broker.AwaitsLog, and keeps the list up to date with it.
func (s *Service) announceRestore(ctx context.Context) error {
	err, list := s.broker.AwaitsLog(), s.List()
	if state := list[s.env.Name].State; state.Cluster != "" && state.Restoring != (err != nil) {
		state.Restoring = err != nil
		_ = s.publish(ctx, &protocol.MergeBrokerListRequest{List: s.merge(list.Set(s.env.Name, state))}) // the next registration repeats it
	}
	return err
}

// applyAll applies the changes of an entry in order. It saves the ID of each before requests can follow it.
func (s *Service) applyAll(ctx context.Context, key string) error {
	if len(s.List()[key].Changes) == 0 {
		return nil
	}
	if err := s.broker.AwaitsTables(node.NeedsSettings); err != nil && brokerlist.IsGroup(key) { // an update would miss its topic
		return err
	}
	file, applied := s.loadApplied(key)
	s.saved = s.savedRecent()
	for changes := s.List().Merge(applied)[key].Changes; len(changes) > 0; changes = s.List().Merge(applied)[key].Changes {
		c := changes[0]
		switch err := s.apply(ctx, key, c, changes[1:]); {
		case err == nil:
			s.env.Log.Info("missed change applied", "request", c.Code)
		case isRefusal(err):
			s.env.Log.Error("a missed change was refused: check whether to make it again", "request", c.Code, "change", string(c.Body), "err", err,
				risk.Unprotected())
		default:
			return err
		}
		applied = applied.Merge(brokerlist.List{key: {Applied: []int64{c.ID}}})
		data, _ := applied.Encode()                                        // one entry without changes
		if err := file.Save(data); err != nil && brokerlist.IsGroup(key) { // a change of an account may be repeated
			return err
		}
	}
	if err := s.reconfigure(ctx, s.List()[key].Changes); err != nil {
		return err
	}
	s.joiner.rescanTopics() // the config may have created topics again
	s.update(func() { s.state.phase = s.state.phase.afterSuccess() })
	_ = s.publish(ctx, &protocol.MergeBrokerListRequest{List: s.merge(applied)}) // the next registration repeats it
	s.broker.Register(ctx, time.Now())                                           // with the topics that were deleted and created again
	s.update(func() { s.state.phase, s.failure = applyReady, nil })
	return nil
}

// loadApplied reads the IDs of an entry's applied changes.
func (s *Service) loadApplied(key string) (*statefile.File, brokerlist.List) {
	file := statefile.New(filepath.Join(s.cfg.Dir, "applied-"+strings.ReplaceAll(key, "/", ".")+".json"), s.cfg.NoSync)
	data, _, loadErr := file.Load()
	applied, err := brokerlist.Decode(data)
	if err := errors.Join(loadErr, err); err != nil {
		s.env.Log.Error("the IDs of applied changes are unreadable, so only the name servers know them", "err", err)
	}
	return file, applied
}

// OfferApplied adds to a slave's list the changes that its master had applied. Call it before the first
// registration, so that the name servers have them before a master with a new disk can restore from the slave.
func (s *Service) OfferApplied() {
	if master, _ := s.broker.Role(); master || s.cfg.InCluster {
		return
	}
	_, saved := s.loadApplied(s.env.Name)
	s.merge(saved)
}

// copyApplied saves at a slave which changes its master has applied, for OfferApplied. In a Cluster, the
// other members supply them.
func (s *Service) copyApplied() {
	e := s.List()[s.env.Name]
	if s.cfg.InCluster || slices.Equal(e.Applied, s.copied) {
		return
	}
	file, saved := s.loadApplied(s.env.Name)
	if all := saved.Merge(brokerlist.List{s.env.Name: {Applied: e.Applied}}); !slices.Equal(all[s.env.Name].Applied, saved[s.env.Name].Applied) {
		data, _ := all.Encode() // one entry without changes
		if file.Save(data) != nil {
			return // the next registration repeats it
		}
	}
	s.copied = e.Applied
}

func isResponse(err error) bool {
	_, ok := errors.AsType[*protocol.Error](err)
	return ok
}

// isRefusal reports whether a handler has refused a request for its content, so that a repetition would fail too.
// The broker logs and drops such a change.
func isRefusal(err error) bool {
	return isResponse(err) && !errors.Is(err, protocol.ErrNotMaster) && !errors.Is(err, protocol.ErrDiskFull) && slices.Contains([]protocol.Code{
		protocol.SystemError, protocol.InvalidParameter, protocol.IllegalOperation, protocol.NoPermission, protocol.TopicNotExist,
		protocol.SubscriptionGroupNotExist, protocol.RequestCodeNotSupported,
	}, protocol.AsError(err).Code)
}

// apply checks the signature of a change, and applies it. It refuses a change of a topic or consumer group that was
// made before the broker first started from a backup, unless it has Change.BeforeFirstStart, as in a restored Cluster.
func (s *Service) apply(ctx context.Context, key string, c brokerlist.Change, later []brokerlist.Change) error {
	request, err := c.Request()
	if err != nil {
		return err
	}
	own := s.cfg.Credentials.SecretKey
	switch {
	case s.cfg.Access == nil || s.cfg.InCluster:
	case own.IsZero() || c.Signature == "":
		return protocol.Errorf(protocol.NoPermission, "it is not signed with the credentials of this broker")
	case subtle.ConstantTimeCompare([]byte(c.Signature), []byte(c.Sign(key, own))) != 1: // it may be a revocation
		return protocol.Errorf(protocol.ServiceNotAvailable, "%d changes are signed with another key: start the broker and "+
			"its name servers once with the former credentials, or stop it, remove it with Admin.RemoveBroker and repeat the changes", len(later)+1)
	}
	ctx, cancel := context.WithTimeout(c.Applying(ctx), applyTimeout)
	defer cancel()
	restored := slices.ContainsFunc(s.broker.Pauses(), func(backup protocol.Period) bool { return backup.To.After(brokerlist.MadeAt(ctx)) })
	if restored && brokerlist.IsGroup(key) && !c.BeforeFirstStart {
		return protocol.Errorf(protocol.IllegalOperation, "the broker has started from a backup since")
	}
	return s.applyInOrder(ctx, request, func() error { return s.serve(ctx, c, request, later) })
}

// serve passes the request of a change to the broker.
func (s *Service) serve(ctx context.Context, c brokerlist.Change, request protocol.Request, later []brokerlist.Change) error {
	switch q := request.(type) {
	case *protocol.CreateTopicRequest:
		return s.putTopic(ctx, q, c.Partial)
	case *protocol.DeleteTopicRequest:
		if s.hasMessagesAfter(ctx, q.Topic, brokerlist.MadeAt(ctx)) {
			return protocol.Errorf(protocol.IllegalOperation, "the topic has newer messages here, which would be lost: consume them first")
		}
	case *protocol.UpdateUserRequest:
		if c.Partial {
			q.Secret = acl.NewSecret(rand.Text())
		}
	case *protocol.UpdateSubscriptionRequest:
		if (brokerlist.Entry{Changes: later}).Supersedes(c.Group, c.Topic, time.Time{}) { // other brokers would copy it meanwhile
			return nil
		}
	}
	_, err := s.own().Handle(ctx, request)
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
		c.ReadQueues = cmp.Or(c.ReadQueues, old.ReadQueues)
		c.WriteQueues = cmp.Or(c.WriteQueues, old.WriteQueues)
		c.Perm = cmp.Or(c.Perm, old.Perm)
		c.Order = old.Order
		c.SysFlag = old.SysFlag
		c.MultiTag = old.MultiTag
	}
	_, err := s.own().Handle(ctx, q)
	if errors.Is(err, protocol.ErrIllegalOperation) && c.ReadQueues < old.ReadQueues { // the other settings must not fail with it
		s.env.Log.Warn("a topic keeps its read queues: reduce them when they are consumed", "topic", c.Name, "err", err)
		c.ReadQueues = old.ReadQueues
		_, err = s.own().Handle(ctx, q)
	}
	return err
}

// hasMessagesAfter reports whether a topic has a stored or pending message from after a time. A broker can
// get those for the next topic of that name while it reaches no name server.
func (s *Service) hasMessagesAfter(ctx context.Context, topic string, made time.Time) (found bool) {
	if stats, err := protocol.Call(ctx, s.own(), &protocol.GetTopicStatsRequest{Topic: topic}); err == nil {
		found = slices.ContainsFunc(stats.Queues, func(q protocol.QueueStats) bool { return q.LastStoreTime.After(made) })
	}
	newer := func(record []byte) bool { return message.View(record).StoreTime() > made.UnixMilli() }
	for q := (protocol.ListScheduledRequest{Topic: topic}); !found; {
		page, err := protocol.Call(ctx, s.own(), &q)
		if err != nil {
			break
		}
		found = slices.ContainsFunc(page.Messages, func(m protocol.ScheduledRecord) bool { return newer(m.Record) })
		if page.Next == 0 {
			break
		}
		q.After = page.Next
	}
	for q := (protocol.ListTransactionsRequest{Topic: topic}); !found; {
		page, err := protocol.Call(ctx, s.own(), &q)
		if err != nil {
			break
		}
		found = slices.ContainsFunc(page.Transactions, func(t protocol.OpenTransaction) bool { return t.StoreTime.After(made) })
		if page.Next == 0 {
			break
		}
		q.After = page.Next
	}
	return found
}

// own returns the broker's handlers.
func (s *Service) own() protocol.Handler { return ownBroker{s} }

type ownBroker struct{ s *Service }

func (b ownBroker) Handle(ctx context.Context, q protocol.Request) (any, error) {
	return b.s.broker.Serve(ctx, q)
}
