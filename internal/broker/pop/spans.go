package pop

import (
	"time"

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
			leased := e.deadline > now && e.deliveries > 0 && e.held()
			state := protocol.JobWaiting
			switch {
			case blocked:
			case e.awaitsRetry(now):
				state = protocol.JobRetrying
				blocked = q.ordered || q.attempt == neverPopped
			case leased || e.offset < pulled:
				state = protocol.JobRunning
			}
			visit(e.span(k, state, now))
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
