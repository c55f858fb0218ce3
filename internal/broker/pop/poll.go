package pop

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/concurrency/timers"
	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	maxAttemptID = 128
	// maxPrefetch limits the messages that a pop gets beyond its MaxMessages, and likewise its lite topics.
	maxPrefetch = 256 - protocol.MaxPopMessages
	// maxOvertime limits the reads after a poll's timeout, while a filter skips a backlog.
	maxOvertime = 16
	// maxTurn is how long a poll whose client does not read may hold up its line.
	maxTurn = 100 * time.Millisecond
	// maxPopInvisible keeps deadlines far from an overflow.
	maxPopInvisible = 100 * 365 * 24 * time.Hour
	// clockSlack is how late a pop may arrive. Java: PopMessageRequestHeader.isTimeoutTooMuch.
	clockSlack = 500 * time.Millisecond
)

// request is what pops, peeks and notifications have in common.
type request struct {
	lineKey
	attemptID    string
	liteClient   string // see lite.go
	liteTopics   int    // the limit of a lite pop; 0 = one, and no prefetching
	limit        int    // of messages; in a lite pop, for each lite topic
	prefetch     int    // further messages or lite topics, if the selection allows them
	lasting      bool   // see entry
	fromLast     bool
	retries      *int32 // the consumer's limit; see retryLimit
	endless      bool   // no message becomes a dead letter
	countUntried bool   // see apache.Policy
	filter       scan.Filter
	tags         filter.Tags                  // exact, where filter compares hashes
	authorize    func(records [][]byte) error // nil = the topic holds only its own messages

	// The settings as of the last check.
	group protocol.GroupConfig
	topic protocol.TopicConfig
}

// retryLimit returns the number of retries before a dead letter. As for a send-back, the
// consumer's limit replaces the group's, and a group without retry queues has no retries. An
// ordered consumer with its own limit needs no retry queue.
func (r *request) retryLimit() int {
	switch own := r.retries != nil && *r.retries >= 0; {
	case r.endless:
		return math.MaxInt32
	case r.group.RetryQueues <= 0 && !(own && r.ordered):
		return 0
	case own:
		return int(*r.retries)
	}
	return max(r.group.RetryMaxTimes, 0)
}

// pop delivers messages, and long-polls if there are none. Java: PopMessageProcessor.
func (s *Service) pop(ctx context.Context, session *node.Session, q *protocol.PopMessageRequest) (resp *protocol.PopMessageResponse, err error) {
	r := &request{lineKey: lineKey{Key: Key{q.Group, q.Topic, max(q.QueueID, protocol.AllQueues)}, ordered: q.Order || q.LiteClient != ""},
		attemptID: q.AttemptID, limit: q.MaxMessages, liteClient: q.LiteClient, countUntried: s.Log.Env.Policy.CountUntried}
	r.fromLast = q.FromLast
	r.retries = q.MaxReconsumeTimes
	r.endless = q.MaxReconsumeTimes == nil && s.Log.Env.Policy.EndlessRedelivery
	r.lasting = lastrun.Lasting(ctx)
	r.prefetch = min(max(q.Prefetch, 0), maxPrefetch)
	if q.AttemptID == "" { // a repeated attempt finds only one lite topic again
		r.liteTopics = max(q.MaxLiteTopics, 0)
	}
	if message.HoldsCopies(q.Topic) || message.IsLightQueue(q.Topic) { // before the lease, so that a denied pop changes nothing
		caller, member := session.Identify(ctx), func(group string) bool { return s.IsMember(group, session.ID) }
		r.authorize = func(records [][]byte) error { return caller.AuthorizeRecords(q.Info(), records, member) }
	}
	invisible := roundUp(min(max(q.Invisible, 0), maxPopInvisible))
	if q.Expression != "" {
		if r.filter, r.tags, err = s.Scanner.Parse(q.Expression, q.ExpressionType); err != nil {
			return nil, err
		}
	}
	if s.Log.Env.Policy.DropOverduePops && !q.BornTime.IsZero() && time.Since(q.BornTime)-q.Poll > clockSlack {
		return &protocol.PopMessageResponse{}, nil
	}
	if q.MaxMessages == 0 {
		r.limit = 1
		if err := s.check(r); err != nil {
			return nil, err
		}
		return &protocol.PopMessageResponse{}, node.Sleep(ctx, q.Poll)
	}
	err = s.poll(ctx, r, q.Poll, func() (found bool, err error) {
		s.pops.Enter()
		defer s.pops.Leave()
		resp, err = s.take(ctx, r, invisible)
		return err == nil && len(resp.Records) > 0, err
	})
	if err != nil {
		return nil, err
	}
	if resp == nil {
		resp = &protocol.PopMessageResponse{}
	}
	if len(resp.Records) > 0 {
		s.Log.Stats.Delivered(time.Now(), q.Group, q.Topic, resp.Records)
	}
	return resp, nil
}

// notification waits until a pop may find a message. Java: NotificationProcessor.
func (s *Service) notification(ctx context.Context, _ *node.Session, q *protocol.NotificationRequest) (*protocol.NotificationResponse, error) {
	r := &request{lineKey: lineKey{Key{q.Group, q.Topic, q.QueueID}, q.Order, true}, attemptID: q.AttemptID, limit: 1, liteClient: q.LiteClient}
	resp := &protocol.NotificationResponse{}
	if err := s.poll(ctx, r, q.Poll, func() (bool, error) {
		resp.HasMessages = !r.isLite() || s.hasLite(r)
		return resp.HasMessages, nil
	}); err != nil {
		return nil, err
	}
	return resp, nil
}

// peek reads what a pop would deliver. Java: PeekMessageProcessor.
func (s *Service) peek(ctx context.Context, _ *node.Session, q *protocol.PeekMessageRequest) (*protocol.PeekMessageResponse, error) {
	r := &request{lineKey: lineKey{Key: Key{q.Group, q.Topic, q.QueueID}}, limit: q.MaxMessages}
	if err := s.check(r); err != nil {
		return nil, err
	}
	if err := protocol.ReserveAnswer(ctx, s.answerBytes()); err != nil {
		return nil, err
	}
	sel, err := s.choose(r, s.orderOf(r), allLanes, time.Now().UnixMilli())
	if err != nil {
		return nil, err
	}
	defer s.release(sel)
	resp := &protocol.PeekMessageResponse{Remaining: sel.remaining}
	for _, p := range sel.queues {
		for _, m := range p.messages {
			resp.Records = append(resp.Records, m.record)
		}
	}
	return resp, nil
}

// pollingInfo counts waiting pops. Java: PollingInfoProcessor.
func (s *Service) pollingInfo(_ context.Context, _ *node.Session, q *protocol.PollingInfoRequest) (*protocol.PollingInfoResponse, error) {
	r := &request{lineKey: lineKey{Key: Key{q.Group, q.Topic, q.QueueID}}, limit: 1}
	if err := s.check(r); err != nil {
		return nil, err
	}
	return &protocol.PollingInfoResponse{Waiting: s.waiters.pops(r.Key)}, nil
}

// check validates a request against its topic and group, and notes their settings in it.
func (s *Service) check(r *request) (err error) {
	meta, name := s.Log.Meta, s.Log.Env.Name
	if err := cmp.Or(meta.CheckPerm(protocol.PermRead), meta.CheckGroupName(r.Group)); err != nil {
		return err
	}
	var ok bool
	switch r.topic, ok = meta.Topics.Get(r.Topic); {
	case r.limit < 1 || r.limit > protocol.MaxPopMessages:
		return protocol.Errorf(protocol.InvalidParameter, "%d messages requested, must be 1 to %d", r.limit, protocol.MaxPopMessages)
	case len(r.attemptID) > maxAttemptID:
		return protocol.Errorf(protocol.InvalidParameter, "the attempt ID has %d bytes, at most %d are allowed", len(r.attemptID), maxAttemptID)
	case !ok:
		return metadata.NoTopic(r.Topic)
	case r.topic.Perm&protocol.PermRead == 0:
		return protocol.Errorf(protocol.NoPermission, "topic %s is not readable on %s", r.Topic, name)
	case r.Queue < protocol.AllQueues || r.Queue >= r.topic.ReadQueues:
		return meta.NoQueue(r.Topic, r.Queue, r.topic.ReadQueues)
	}
	if r.group, err = meta.UseGroup(r.Group); err != nil {
		return err
	}
	if !r.group.ConsumeEnable {
		return protocol.Errorf(protocol.NoPermission, "subscription group no permission, %s: its consumption is disabled on %s", r.Group, name)
	}
	if r.isLite() {
		return cmp.Or(s.Log.Err(), s.Lite.Require(r.subscriber(), r.Topic, lite.GroupOf(r.group.Attributes)))
	}
	return s.Log.Err()
}

// starts reports whether a request gives its group the first offsets. A notification does so only in the
// parent of a bound group, whose offsets there let producers send messages without a lite topic.
func (r *request) starts() bool {
	return !r.notification || !r.isLite() && lite.GroupOf(r.group.Attributes).Parent == r.Topic
}

// poll calls read, within BeginWrite, whenever the request may find a message, until it has
// found one or the timeout has passed.
func (s *Service) poll(ctx context.Context, r *request, timeout time.Duration, read func() (found bool, _ error)) error {
	replica, end := s.Log.Replica, time.Now().Add(timeout)
	var place *waiter
	defer func() { s.waiters.leave(place) }()
	for overtime := 0; ; {
		var visibleAt int64
		if err := s.AsMaster(ctx, func() (err error) {
			if err := s.check(r); err != nil {
				return err
			}
			err = s.expireOrphans(ctx)
			if err == nil && r.starts() {
				err = s.start(ctx, r)
			}
			s.RecordStart(r.Group, r.Topic)
			visibleAt = s.visibleAt(r, time.Now().UnixMilli())
			return err
		}); err != nil {
			return err
		}
		if visibleAt == 0 {
			found, err := s.read(ctx, r, place != nil, read)
			switch {
			case errors.Is(err, errSlowClient):
				s.waiters.leave(place)
				place = nil
			case found || err != nil:
				return err
			}
			if !time.Now().Before(end) {
				overtime++
			}
			if overtime < maxOvertime {
				continue // another pop was faster, or the filter has skipped messages
			}
		}
		if !time.Now().Before(end) {
			return nil
		}
		if place == nil {
			place = s.waiters.join(r.line())
		}
		until := replica.WithinLease(end)
		if visibleAt < until.UnixMilli() && s.waiters.isFirst(place) {
			until = time.UnixMilli(visibleAt)
		}
		if err := s.wait(ctx, place, until); err != nil {
			return err
		}
	}
}

var errSlowClient = errors.New("the client does not read its responses")

// read reserves the response's memory and calls f.
func (s *Service) read(ctx context.Context, r *request, inLine bool, f func() (bool, error)) (found bool, err error) {
	if r.notification {
		return f()
	}
	reserveCtx := ctx
	if inLine {
		var cancel context.CancelFunc
		reserveCtx, cancel = context.WithTimeout(ctx, maxTurn)
		defer cancel()
	}
	if err := protocol.ReserveAnswer(reserveCtx, s.answerBytes()); err != nil {
		if ctx.Err() == nil && reserveCtx.Err() != nil {
			return false, errSlowClient
		}
		return false, err
	}
	err = s.AsMaster(ctx, func() (err error) {
		found, err = f()
		return err
	})
	if !found {
		protocol.ReleaseAnswer(ctx)
	}
	return found, err
}

func (s *Service) answerBytes() int { return scan.MaxBytes + s.Log.Storage.MaxRecord() }

func (s *Service) wait(ctx context.Context, place *waiter, until time.Time) error {
	select {
	case <-place.wake:
	case <-timers.At(until):
	case <-ctx.Done():
	case <-s.Log.Env.Tasks.Context().Done():
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s is closed", s.Log.Env.Name)
	}
	return ctx.Err()
}

// AsMaster runs f as the dispatcher runs a MasterOnly handler.
func (s *Service) AsMaster(ctx context.Context, f func() error) error {
	if err := s.AwaitResume(ctx); err != nil {
		return err
	}
	role, err := s.Log.Replica.BeginWrite(protocol.CodePopMessage)
	if err != nil {
		return err
	}
	defer s.Log.Replica.EndWrite()
	if err := s.Log.Replica.CheckLease(role); err != nil {
		return err
	}
	return f()
}
