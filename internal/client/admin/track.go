package admin

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/send"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// The values of Delivery.State, which pocketmq.Delivery documents.
const (
	waiting, inFlight, retrying = "waiting", "inFlight", "retrying"
	dead, consumed, filtered    = "dead", "consumed", "filtered"
	passed                      = "passed"
)

// Delivery is a consumer group's progress with one message.
type Delivery struct {
	Group     string
	State     string
	Failures  int       // attempts that have left a retry or a dead letter, or have expired
	Due       time.Time // of the next attempt, if known
	LastError string
}

// Track returns the progress with m of each consumer group that reads its topic, sorted.
// After an error the result lacks groups, or their pending retries. ctx has a deadline.
func (a *Admin) Track(ctx context.Context, m *message.Ext) (list []Delivery, _ error) {
	at, err := a.masterOf(ctx, m.Queue)
	if err != nil {
		return nil, err
	}
	readers, err := callMaster(ctx, a, at, &protocol.GetTopicConsumersRequest{Topic: m.Queue.Topic})
	if err != nil || len(readers.Groups) == 0 {
		return nil, err
	}
	// The reads follow the path of a failed message, so that none is missed while it moves:
	// its queue, the scheduled retries, the retry topic and the dead letters.
	var first []Delivery
	var errs []error
	for _, group := range readers.Groups {
		d, err := a.progress(ctx, at, group, m)
		errs = append(errs, err)
		if err == nil {
			first = append(first, d)
		}
	}
	pending, err := inShare(ctx, 2, func(ctx context.Context) (map[string]Delivery, error) { return a.pendingRetries(ctx, at, first, m) })
	errs = append(errs, err)
	for _, d := range first {
		var err error
		if retry, ok := pending[message.RetryTopic(d.Group)]; ok {
			retry.Group = d.Group
			d = retry
		} else {
			d, err = a.outcome(ctx, at, d, m)
		}
		errs = append(errs, err)
		if err == nil {
			list = append(list, d)
		}
	}
	return list, errors.Join(errs...)
}

func (a *Admin) masterOf(ctx context.Context, q message.Queue) (master, error) {
	groups, err := a.BrokerGroups(ctx)
	if i := slices.IndexFunc(groups, named(q.BrokerName)); i >= 0 {
		if addr, ok := groups[i].Addrs[protocol.MasterID]; ok {
			return master{q.BrokerName, &addr}, nil
		}
	}
	return master{}, errors.Join(err, errNoMaster(q.BrokerName))
}

// progress considers only the group's position in m's queue.
func (a *Admin) progress(ctx context.Context, at master, group string, m *message.Ext) (Delivery, error) {
	d := Delivery{Group: group, State: waiting, Failures: failuresOf(m), LastError: m.LastError()}
	first := &protocol.ListUnfinishedRequest{Group: group, Topic: m.Queue.Topic, QueueID: m.Queue.QueueID, From: m.QueueOffset, Max: 1}
	open, err := callMaster(ctx, a, at, first)
	if err != nil {
		return d, err
	}
	listed := len(open.Messages) > 0 && open.Messages[0].Offset == m.QueueOffset
	if listed && open.Popped {
		u := open.Messages[0]
		d.State, d.Failures = retrying, d.Failures+int(u.Failures)
		if u.Due.After(time.Now()) {
			d.State, d.Due, d.Failures = inFlight, u.Due, max(0, d.Failures-1) // the latest attempt may still succeed
		}
		return d, nil
	}
	if !listed && m.QueueOffset < open.End {
		d.State = consumed
		return d, nil
	}
	stats, err := callMaster(ctx, a, at, &protocol.GetConsumeStatsRequest{Group: group, Topic: m.Queue.Topic})
	if err != nil {
		return d, err
	}
	if len(stats.Queues) == 1 && stats.Queues[0].QueueID == protocol.AllQueues { // the group reads only lite topics
		own, err := a.inLiteTopic(ctx, at, m)
		if own == nil {
			d.State = passed
			return d, err
		}
		return a.progress(ctx, at, group, own)
	}
	for _, q := range stats.Queues {
		switch {
		case q.Topic != m.Queue.Topic || q.QueueID != m.Queue.QueueID:
		case m.QueueOffset < q.Next():
			d.State = consumed
		case m.QueueOffset < q.Next()+q.Finished+q.InFlight+q.Pulled:
			d.State = inFlight
		}
	}
	return d, nil
}

// pendingRetries returns the retries of m that are not due yet, by retry topic.
func (a *Admin) pendingRetries(ctx context.Context, at master, of []Delivery, m *message.Ext) (map[string]Delivery, error) {
	hasID := m.MsgID != m.OffsetMsgID
	if !hasID {
		return a.scheduledRetries(ctx, at, m)
	}
	retries := make(map[string]Delivery)
	for _, d := range of {
		jobs, err := a.findJobsAt(ctx, at, d.Group, m.MsgID)
		if errors.Is(err, protocol.ErrNotSupported) {
			return a.scheduledRetries(ctx, at, m)
		}
		if err != nil {
			return retries, err
		}
		for _, job := range jobs {
			r := job.Message
			hasFailed := message.IsRetryTopic(r.Queue.Topic) || r.LastError() != "" // else its consumer has only extended it
			if job.State == protocol.JobRetrying && hasFailed && isRetryOf(r, m) {
				retries[message.RetryTopic(d.Group)] = Delivery{State: retrying, Failures: failuresOf(r), Due: job.Due, LastError: r.LastError()}
			}
		}
	}
	return retries, nil
}

// failuresOf returns the failed attempts of a message. Its ReconsumeTimes also counts a resend.
func failuresOf(m *message.Ext) int {
	if m.Property(message.PropDLQOriginMessage) == send.ResentMark {
		return m.ReconsumeTimes - 1
	}
	return m.ReconsumeTimes
}

// scheduledRetries is pendingRetries for an earlier release, or a message without an ID. It reads all retries of the broker.
func (a *Admin) scheduledRetries(ctx context.Context, at master, m *message.Ext) (map[string]Delivery, error) {
	retries := make(map[string]Delivery)
	return retries, a.eachScheduled(ctx, at, "", func(s Scheduled) {
		topic := s.Topic
		if s.PoppedBy != "" {
			topic = message.RetryTopic(s.PoppedBy)
		}
		if !message.IsRetryTopic(topic) {
			return
		}
		if r, err := a.codec.DecodeExt(s.Record, at.name, s.Topic); err == nil && isRetryOf(r, m) {
			retries[topic] = Delivery{State: retrying, Failures: failuresOf(r), Due: s.Due, LastError: r.LastError()}
		}
	})
}

// isRetryOf reports whether r is a copy of m in a retry topic, or the popped m itself.
func isRetryOf(r, m *message.Ext) bool {
	return isCopy(r, m) && (message.IsRetryTopic(r.Queue.Topic) || r.Topic == m.Topic)
}

// isCopy reports whether c is a retry or a dead letter of m.
func isCopy(c, m *message.Ext) bool {
	return c.MsgID == m.MsgID && cmp.Or(c.Property(message.PropRetryTopic), m.Topic) == m.Topic
}

// outcome completes d with m's copies in the group's retry and dead-letter topics, and with the group's filter.
func (a *Admin) outcome(ctx context.Context, at master, d Delivery, m *message.Ext) (Delivery, error) {
	if d.State == waiting || d.State == retrying || !d.Due.IsZero() {
		return d, nil
	}
	retry, err := a.latestCopy(ctx, message.RetryTopic(d.Group), m)
	if err == nil && retry != nil {
		if at, err = a.masterOf(ctx, retry.Queue); err == nil {
			d, err = a.progress(ctx, at, d.Group, retry)
		}
		if d.State == waiting {
			d.State = retrying
		}
	}
	if err != nil {
		return d, err
	}
	letter, err := a.latestCopy(ctx, message.DLQTopic(d.Group), m)
	if letter != nil && (retry == nil || !letter.StoreTime.Before(retry.StoreTime)) { // a later retry is a resend
		return Delivery{Group: d.Group, State: dead, Failures: letter.ReconsumeTimes, LastError: letter.LastError()}, nil
	}
	if err != nil || retry != nil {
		return d, err
	}
	q := &protocol.QueryConsumeQueueRequest{Topic: m.Queue.Topic, QueueID: m.Queue.QueueID, Offset: m.QueueOffset, Count: 1, Group: d.Group}
	entries, err := callMaster(ctx, a, at, q)
	switch {
	case err != nil:
	case entries.Subscription == nil && d.State == consumed:
		d.State = passed
	case entries.Subscription != nil && len(entries.Entries) > 0 && !entries.Entries[0].Matches:
		d.State = filtered
	}
	return d, err
}

// latestCopy returns nil if the topic has no copy of m, or does not exist.
func (a *Admin) latestCopy(ctx context.Context, topic string, m *message.Ext) (*message.Ext, error) {
	q := protocol.QueryMessageRequest{Topic: topic, Key: m.MsgID, Unique: true}
	found, _, err := a.query(ctx, q, math.MaxInt, func(c *message.Ext) bool { return isCopy(c, m) })
	if len(found) > 0 {
		return found[0], nil
	}
	if errors.Is(err, protocol.ErrNoRoute) {
		err = nil
	}
	return nil, err
}
