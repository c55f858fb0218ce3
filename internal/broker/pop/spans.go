package pop

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Span is a range of offsets that a group has not finished, and that are in one state.
type Span struct {
	Key
	From, To int64
	State    string // protocol.JobWaiting, JobRunning or JobRetrying
	Due      int64  // of a retry, in Unix milliseconds

	failures int32
	failedAt int64
}

// awaitsRetry reports whether the consumer has ended the delivery, used up an attempt, and set a time for the next.
func (e *entry) awaitsRetry(now int64) bool { return e.changed && e.counts() && e.deadline > now }

func (e *entry) span(k Key, state string, now int64) Span {
	s := Span{Key: k, From: e.offset, To: e.offset + 1, State: state, failures: e.failures(now), failedAt: e.failedAt}
	if state == protocol.JobRetrying {
		s.Due = e.deadline
	}
	return s
}

// state returns the job state of an entry. blocked means that it follows a retry in an ordered queue.
func (e *entry) state(blocked bool, pulled, now int64) string {
	leased := e.deadline > now && e.deliveries > 0 && e.held()
	switch {
	case blocked:
	case e.awaitsRetry(now):
		return protocol.JobRetrying
	case leased || e.offset < pulled:
		return protocol.JobRunning
	}
	return protocol.JobWaiting
}

// keepsOrder reports whether a retry blocks the later messages of a queue.
func (q *queue) keepsOrder(k Key) bool {
	return q.ordered || q.loggedOwner() == ownedByPulls || lite.IsQueue(k.Topic)
}

// blocks reports whether a retry blocks the message at an offset. Only the first entries of an ordered queue can be one.
func (q *queue) blocks(k Key, offset, now int64) bool {
	first := q.entries[:min(len(q.entries), protocol.MaxPopMessages)]
	isEarlierRetry := func(e entry) bool { return !e.closed && e.offset < offset && e.awaitsRetry(now) }
	return q.keepsOrder(k) && slices.ContainsFunc(first, isEarlierRetry)
}

// SpanAt is Spans for one offset, at a cost that does not grow with the entries. It returns false for a finished message.
func (s *State) SpanAt(k Key, offset, pulled int64) (span Span, isOpen bool) {
	now := time.Now().UnixMilli()
	s.viewAny(k, func(q *queue) {
		e := q.find(offset)
		if e == nil && offset >= q.next {
			e = &entry{offset: offset}
		}
		if e != nil {
			span, isOpen = e.span(k, e.state(q.blocks(k, offset, now), pulled, now), now), true
		}
	})
	return span, isOpen
}

// Spans calls visit for a group's unfinished messages between two offsets. Its members have pulled
// those below pulled. visit must not call s.
func (s *State) Spans(k Key, from, pulled, end int64, visit func(Span)) {
	now := time.Now().UnixMilli()
	blocked := false // by a retry in an ordered queue
	s.view(k, func(q *queue) {
		for e := range q.all() {
			if e.offset < from {
				continue
			}
			visit(e.span(k, e.state(blocked, pulled, now), now))
			blocked = blocked || e.awaitsRetry(now) && q.keepsOrder(k)
		}
		from = max(from, q.next)
	})
	pulled = min(pulled, end)
	if from < pulled && !blocked {
		visit(Span{Key: k, From: from, To: pulled, State: protocol.JobRunning})
		from = pulled
	}
	if from < end {
		visit(Span{Key: k, From: from, To: end, State: protocol.JobWaiting})
	}
}

// Failed returns the messages of all groups that wait for a retry after a reported error.
func (s *State) Failed() (list []Span) {
	now := time.Now().UnixMilli()
	s.each(func(k Key, q *queue) {
		for e := range q.all() {
			if e.awaitsRetry(now) && e.failedAt > 0 {
				list = append(list, e.span(k, protocol.JobRetrying, now))
			}
		}
	})
	return list
}

// First returns the first message that is left of a span, with its failures and last error, or nil.
func (s *Service) First(span Span) (message.View, error) {
	st := s.Log.Storage.Store()
	got, err := s.Log.Replica.Get(st, store.GetRequest{Topic: span.Topic, QueueID: span.Queue, Offset: span.From})
	if err != nil || len(got.Records) == 0 {
		return nil, err
	}
	v := message.View(got.Records[0])
	if v.QueueOffset() >= span.To {
		return nil, nil
	}
	return s.withFailures(v, span.failures, span.failedAt, v.Properties())
}
