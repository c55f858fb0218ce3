package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/netip"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// MessageByID returns the message with an offset message ID (SendResult.OffsetMsgID,
// MessageExt.OffsetMsgID), even if consumers cannot see it. It queries the broker whose
// address is in the ID, and then the other members of its broker group. If no name server
// knows that address, it queries all brokers. Queue.BrokerName is empty if the broker that
// has the message is not registered.
//
// The ID names a log position, which may be reused after a power cut truncates the log.
// MessageByUniqueKey is not affected by that.
//
// Errors: ErrNotFound if the message has expired, never existed, or was stored under
// another address; both that and ErrInvalidConfig for a malformed ID; ErrUnreachable or
// ErrTimeout if the broker in the ID fails and no other has the message.
// Java: MQAdminImpl.viewMessage.
func (a *Admin) MessageByID(ctx context.Context, offsetMsgID string) (*MessageExt, error) {
	host, position, err := message.ParseOffsetMsgID(offsetMsgID)
	if err != nil {
		if err := a.life.Check(); err != nil {
			return nil, err
		}
		return nil, protocol.Tagged(err.Error()+"; look up a producer's message ID with Admin.MessageByUniqueKey",
			ErrInvalidConfig, ErrNotFound, err)
	}
	return resultWithin(ctx, a, "message id "+offsetMsgID, func(ctx context.Context) (*MessageExt, error) {
		return a.impl.Locate(ctx, netip.AddrPortFrom(host.Addr().Unmap(), host.Port()), position, true)
	})
}

// MessageByUniqueKey searches all broker groups of a topic for a producer's MsgID, as
// MessagesByKey does. If a retried send stored several copies, it returns the oldest.
//
// Errors: ErrNotFound if no master has it; ErrInvalidConfig for an empty ID;
// ErrNoRoute, ErrIllegalName, ErrUnreachable, ErrTimeout.
// Java: MQAdminImpl.queryMessageByUniqKey.
func (a *Admin) MessageByUniqueKey(ctx context.Context, topic, msgID string) (*MessageExt, error) {
	return resultWithin(ctx, a, fmt.Sprintf("message %s of topic %s", msgID, topic), func(ctx context.Context) (*MessageExt, error) {
		if msgID == "" {
			return nil, emptyQuery(topic, "message id")
		}
		return a.impl.MessageByUniqueKey(ctx, topic, msgID)
	})
}

// FindMessage returns the message with a MsgID or an OffsetMsgID. It searches topic for a MsgID,
// or with "" every topic. Unlike MessageByID, it dials only registered brokers.
// AdminConfig.Timeout limits each request. Errors: see MessageByUniqueKey.
func (a *Admin) FindMessage(ctx context.Context, topic, id string) (*MessageExt, error) {
	return callWithin(ctx, a, perRequest, "message "+id, func(ctx context.Context) (*MessageExt, error) {
		if id == "" {
			return nil, fmt.Errorf("%w: the message id is empty", ErrInvalidConfig)
		}
		return a.impl.FindMessage(ctx, topic, id)
	})
}

// MessageAt returns the message at an offset of a queue. Errors: ErrOffsetOutOfRange; ErrNotFound for
// a missing queue or a message that compaction has removed; ErrUnreadable; those of TopicStats.
func (a *Admin) MessageAt(ctx context.Context, q MessageQueue, offset int64) (*MessageExt, error) {
	return callWithin(ctx, a, perRequest, fmt.Sprintf("message %d of %v", offset, q), func(ctx context.Context) (*MessageExt, error) {
		return a.impl.MessageAt(ctx, q, offset)
	})
}

// MessagesByKey searches all broker groups of a topic for messages with key in their
// Keys. If a master is absent or fails, it queries a slave, which may lag.
//
// from and to limit the store time, inclusive, in milliseconds; a zero time is no
// limit. It returns up to max messages (0 = 64, -1 = all), newest first. An empty
// result is not an error. If some broker groups fail, the results of the others are
// returned with an error that names the failed ones.
//
// Errors: ErrInvalidConfig for an invalid key, range or max; ErrNoRoute,
// ErrIllegalName, ErrUnreachable, ErrTimeout. Java: MQAdminImpl.queryMessage.
//
// Differs: RocketMQ returns at most 64 messages per broker, whatever max is.
func (a *Admin) MessagesByKey(ctx context.Context, topic, key string, from, to time.Time, max int) ([]*MessageExt, error) {
	if key == "" {
		return nil, cmp.Or(a.life.Check(), emptyQuery(topic, "key"))
	}
	return a.search(ctx, topic, Query{Key: key, From: from, To: to, Max: max}, a.cfg.Timeout)
}

// MessagesByTime is MessagesByKey for all messages of a topic's readable queues. It reads
// at the masters and moves no group's offsets. It skips a message that no replica can read,
// and then returns the others with ErrUnreadable, unless there is another error.
func (a *Admin) MessagesByTime(ctx context.Context, topic string, from, to time.Time, max int) ([]*MessageExt, error) {
	return a.search(ctx, topic, Query{From: from, To: to, Max: max}, a.cfg.Timeout)
}

// Query selects messages for Search and DeadLetters. The zero value selects the newest 64.
type Query struct {
	Key         string    // one of Message.Keys; "" = any
	Tags        string    // such as "paid||refunded"; "" = any
	From, To    time.Time // limits of the store time, inclusive; zero = none
	Max         int       // of the results [64]; -1 = all
	OldestFirst bool
	// After continues the search after the last message of the previous page. Only its
	// StoreTime, Queue.BrokerName and CommitLogOffset are read.
	After *MessageExt
}

// Search is the general form of MessagesByKey and MessagesByTime. AdminConfig.Timeout limits each request.
func (a *Admin) Search(ctx context.Context, topic string, q Query) ([]*MessageExt, error) {
	return a.search(ctx, topic, q, perRequest)
}

func (a *Admin) search(ctx context.Context, topic string, q Query, limit time.Duration) ([]*MessageExt, error) {
	what := "messages of topic " + topic
	if q.Key != "" {
		what = fmt.Sprintf("messages with key %s of topic %s", q.Key, topic)
	}
	s, err := q.validate(topic)
	if err := cmp.Or(a.life.Check(), err); err != nil {
		return nil, err
	}
	return callWithin(ctx, a, limit, what, func(ctx context.Context) ([]*MessageExt, error) { return a.impl.Search(ctx, s) })
}

// DeadLetters is Search in the dead-letter topic of a consumer group. Without that topic the result
// is empty, or ErrNotFound if no broker has the group either.
func (a *Admin) DeadLetters(ctx context.Context, group string, q Query) ([]*MessageExt, error) {
	s, err := q.validate(message.DLQTopic(group))
	if err := cmp.Or(a.checkGroup(group), err); err != nil {
		return nil, err
	}
	return callWithin(ctx, a, perRequest, "dead letters of group "+group, func(ctx context.Context) ([]*MessageExt, error) {
		return a.impl.DeadLetters(ctx, group, s)
	})
}

func (q Query) validate(topic string) (admin.Search, error) {
	p := configErrors{what: "query of topic " + topic}
	checkMax(&p, &q.Max)
	if strings.Contains(q.Key, " ") {
		p.add("key %q contains a space, which separates keys: query each key separately", q.Key)
	}
	if !q.From.IsZero() && !q.To.IsZero() && q.To.Before(q.From) {
		p.add("from %v is after to %v", q.From, q.To)
	}
	tags, err := filter.ParseTags(q.Tags)
	p.check("tags", err)
	return admin.Search{Topic: topic, Key: q.Key, Tags: tags, From: q.From, To: q.To, After: q.After, OldestFirst: q.OldestFirst, Limit: q.Max}, p.err()
}

// Scheduled is Cluster.Scheduled over the network. It returns the max earliest messages (0 = 64,
// -1 = all) of a topic, or with "" of all topics, and their total. AdminConfig.Timeout limits each
// request. Partial results and errors are as for OpenTransactions.
//
// It also lists the retries of push consumers that pop. They keep their Queue and QueueOffset.
func (a *Admin) Scheduled(ctx context.Context, topic string, max int) (list []ScheduledMessage, total int, err error) {
	p := configErrors{what: "query of scheduled messages"}
	checkMax(&p, &max)
	found, err := callWithin(ctx, a, perRequest, "list scheduled messages", func(ctx context.Context) (found []admin.Scheduled, err error) {
		if err = p.err(); err == nil {
			found, total, err = a.impl.Scheduled(ctx, topic, max)
		}
		return found, err
	})
	for _, s := range found {
		if s.PoppedBy != "" {
			list = append(list, ScheduledMessage{MessageExt: s.Message, Due: s.Due, RetryGroup: s.PoppedBy})
			continue
		}
		list = append(list, scheduledMessage(s.Message, s.Due))
	}
	return list, total, err
}

// Delivery is a consumer group's progress with one message.
type Delivery struct {
	Group string
	// State is "waiting", "inFlight", "retrying", "dead", "consumed", "filtered", or "passed" for
	// either of the last two while no member is connected. Brokers keep offsets, not receipts, so
	// a message that the group has skipped or given up counts as consumed, as does a deleted dead letter.
	// "inFlight" is JobRunning, and "waiting", "retrying" and "dead" are the values of JobState.
	State     string
	Failures  int       // attempts that have left a retry or a dead letter, or have expired
	Due       time.Time // of the next attempt, if known
	LastError string
}

// Deliveries returns the progress with m of each consumer group that reads its topic, sorted.
// After an error the result lacks groups, or their pending retries. It needs PocketMQ's brokers.
// For one group, FindJobs is simpler, and also finds a scheduled message.
func (a *Admin) Deliveries(ctx context.Context, m *MessageExt) (list []Delivery, _ error) {
	found, err := resultWithin(ctx, a, "deliveries of a message", func(ctx context.Context) ([]admin.Delivery, error) {
		if m == nil {
			return nil, fmt.Errorf("%w: Deliveries needs a stored message", ErrInvalidConfig)
		}
		return a.impl.Track(ctx, m)
	})
	for _, d := range found {
		list = append(list, Delivery(d))
	}
	return list, err
}

func emptyQuery(topic, what string) error {
	p := configErrors{what: "query of topic " + topic}
	p.add("the %s is empty", what)
	return p.err()
}

// checkMax validates and resolves the limit of a query.
func checkMax(p *configErrors, max *int) {
	switch {
	case *max == 0:
		*max = admin.FullResponse
	case *max == -1:
		*max = math.MaxInt
	case *max < 0:
		p.add("max is %d, must be positive, 0 (= %d) or -1 (all)", *max, admin.FullResponse)
	}
}
