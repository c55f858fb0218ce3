package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// A consumer group's jobs are its lag, its dead letters, and the scheduled messages that will
// enter its topics. Counts and lists both take them from queuedJobs and scheduledJob.

func (b *Broker) countJobs(ctx context.Context, _ *node.Session, q *protocol.CountJobsRequest) (*protocol.CountJobsResponse, error) {
	scope, err := b.jobScope(ctx, q.Group)
	if err != nil {
		return nil, err
	}
	pending, err := b.Scheduled(ctx)
	if err != nil {
		return nil, err
	}
	counts := make(map[string]int64)
	b.queuedJobs(scope, func(s pop.Span) { counts[s.State] += s.To - s.From })
	for _, s := range pending {
		_, state, err := b.scheduledJob(ctx, scope, s)
		if err != nil {
			return nil, err
		}
		counts[state]++
	}
	return &protocol.CountJobsResponse{
		Waiting: counts[protocol.JobWaiting], Running: counts[protocol.JobRunning], Retrying: counts[protocol.JobRetrying],
		Scheduled: counts[protocol.JobScheduled], Dead: counts[protocol.JobDead],
	}, nil
}

func (b *Broker) listJobs(ctx context.Context, _ *node.Session, q *protocol.ListJobsRequest) (resp *protocol.ListJobsResponse, _ error) {
	after, err := parseJobsRequest(q)
	if err != nil {
		return nil, err
	}
	scope, err := b.jobScope(ctx, q.Group)
	if err != nil {
		return nil, err
	}
	if q.Key != "" {
		err = b.findJobs(ctx, scope, q.Key, func(s *jobSearch) (err error) {
			resp, err = b.pageOfJobs(ctx, scope, q, after, s.ranges(q.State))
			return err
		})
		return resp, err
	}
	ranges, err := b.jobRanges(ctx, scope, q.State)
	if err != nil {
		return nil, err
	}
	return b.pageOfJobs(ctx, scope, q, after, ranges)
}

// mayListJobs lets a group's consumers look up a key. The caller's topics are checked in the response.
func mayListJobs(c *access.Caller, q *protocol.ListJobsRequest) error {
	if q.Key == "" {
		return access.Admin(c, q)
	}
	return access.DescribeGroup(c, q)
}

// pageOfJobs reads the jobs of sorted ranges, from a cursor on.
func (b *Broker) pageOfJobs(
	ctx context.Context, scope progress.Scope, q *protocol.ListJobsRequest, after pop.Span, ranges []jobRange,
) (*protocol.ListJobsResponse, error) {
	resp, bytes := &protocol.ListJobsResponse{}, 0
	for _, r := range ranges {
		order := compareJobQueues(r.Span, after)
		if order == 0 {
			r.From = max(r.From, after.From)
		}
		for order >= 0 && r.From < r.To {
			if len(resp.Jobs) == q.Max || bytes >= scheduledBytes {
				resp.Next = fmt.Sprintf(jobCursor, r.Due, r.Group, r.Topic, r.Queue, r.From)
				return resp, nil
			}
			v, err := b.takeJob(ctx, scope, &r)
			if err != nil {
				return nil, err
			}
			if v == nil {
				break
			}
			job := protocol.JobRecord{Group: cmp.Or(q.Group, r.Group), Topic: cmp.Or(r.Topic, string(v.Topic())), Record: statemark.Release(v, b.origin)}
			if q.State == "" {
				job.State = r.State
			}
			if r.Due != 0 {
				job.Due = time.UnixMilli(r.Due)
			}
			resp.Jobs = append(resp.Jobs, job)
			bytes += len(v)
		}
	}
	return resp, nil
}

// jobCursor is the format of a page's start: the due time, group, topic, queue and offset.
const jobCursor = "%d %q %q %d %d"

// parseJobsRequest validates q, and returns where its page starts.
func parseJobsRequest(q *protocol.ListJobsRequest) (at pop.Span, err error) {
	states := []string{protocol.JobWaiting, protocol.JobRunning, protocol.JobRetrying, protocol.JobScheduled, protocol.JobDead}
	if q.Group == "" {
		states = []string{protocol.JobRetrying}
	}
	if q.Key != "" {
		states = append(states, "")
	}
	if q.Key != "" && q.Group == "" {
		return at, protocol.Errorf(protocol.InvalidParameter, "list jobs with a key: name a group too")
	}
	if !slices.Contains(states, q.State) || q.Max < 1 {
		return at, protocol.Errorf(protocol.InvalidParameter, "list %d jobs in state %.20q: request at least 1, in one of %v", q.Max, q.State, states)
	}
	if q.After == "" {
		return at, nil
	}
	_, err = fmt.Sscanf(q.After, jobCursor, &at.Due, &at.Group, &at.Topic, &at.Queue, &at.From)
	if err != nil {
		return at, protocol.Errorf(protocol.InvalidParameter, "list jobs: after is %.100q; use the previous page's next", q.After)
	}
	return at, nil
}

// compareJobQueues puts the highest queue of a topic first, as a pop by priority does.
func compareJobQueues(a, b pop.Span) int {
	return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(b.Queue, a.Queue))
}

// jobScope returns what counts for a group, once all that the broker has acknowledged is visible.
// That includes the topics that the group has left, while the broker keeps their messages for it.
func (b *Broker) jobScope(ctx context.Context, group string) (progress.Scope, error) {
	scope := b.progress.Scope(group)
	if scope.Positionless() {
		return scope, protocol.Errorf(protocol.QueryNotFound, "%s", scope.Unknown())
	}
	return b.withKeptTopics(scope), b.log.CatchUp(ctx)
}

func (b *Broker) withKeptTopics(scope progress.Scope) progress.Scope {
	topics := slices.Clone(scope.Topics)
	for _, record := range b.progress.Subscriptions(scope) {
		if b.meta.KeepsUnconsumed() && groups.Keeps(record) {
			topics = append(topics, record.Topic)
		}
	}
	slices.Sort(topics)
	scope.Topics = slices.Compact(topics)
	return scope
}

// queuedJobs calls visit for the jobs that are in a queue.
func (b *Broker) queuedJobs(scope progress.Scope, visit func(pop.Span)) {
	for sum := range b.progress.Queues(scope) {
		for q := range b.progress.Parts(scope.Group, sum) {
			pulled := b.progress.Pulled(scope.Group, q.Topic, q.QueueID)
			b.popState.Spans(pop.Key{Group: scope.Group, Topic: q.Topic, Queue: q.QueueID}, q.Next(), pulled, q.BrokerOffset, visit)
		}
	}
	st := b.storage.Store()
	deleted := pop.Deleted{State: b.popState, Offsets: b.meta.Offsets}
	letters, _ := b.meta.Topics.Get(message.DLQTopic(scope.Group))
	for id := range letters.ReadQueues {
		k := pop.Key{Group: protocol.DeletedLettersGroup, Topic: letters.Name, Queue: id}
		first := max(deleted.First(k.Topic, id), st.MinOffset(k.Topic, id))
		b.popState.Spans(k, first, 0, st.MaxOffset(k.Topic, id), func(s pop.Span) {
			s.State = protocol.JobDead
			visit(s)
		})
	}
}

// scheduledJob reads a scheduled message. Its state is "" if it is gone, or is not the group's.
func (b *Broker) scheduledJob(ctx context.Context, scope progress.Scope, s Scheduled) (v message.View, state string, err error) {
	if ctx.Err() != nil {
		return nil, "", ctx.Err()
	}
	v, err = b.ScheduledRecord(s)
	if err != nil && !errors.Is(err, store.ErrNoRecord) {
		return nil, "", b.storage.ReadError(err)
	}
	if v == nil {
		return nil, "", nil
	}
	reads := func(topic string) bool { return slices.Contains(scope.Topics, topic) }
	topic := string(v.Topic())
	light, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
	readsLight := !message.HoldsCopies(topic) && slices.ContainsFunc(strings.Split(string(light), ","), reads)
	switch {
	case topic == message.RetryTopic(scope.Group):
		state = protocol.JobRetrying
	case reads(topic) || readsLight:
		state = protocol.JobScheduled
	}
	return v, state, nil
}

// jobRange is a span of a queue, or a scheduled message whose position stands for its offset. Only
// that message's record shows whether it has the span's state.
type jobRange struct {
	pop.Span
	scheduled *Scheduled
}

// jobRanges returns the candidates for a list, in its order.
func (b *Broker) jobRanges(ctx context.Context, scope progress.Scope, state string) (ranges []jobRange, _ error) {
	add := func(s pop.Span) {
		if s.State == state {
			ranges = append(ranges, jobRange{Span: s})
		}
	}
	switch {
	case scope.Group == "":
		for _, s := range b.popState.Failed() {
			add(s)
		}
	case state == protocol.JobRetrying || state == protocol.JobScheduled:
		pending, err := b.Scheduled(ctx)
		if err != nil {
			return nil, err
		}
		for i := range pending {
			ranges = append(ranges, scheduledRange(&pending[i], state))
		}
		fallthrough
	default:
		b.queuedJobs(scope, add)
	}
	sortJobs(ranges)
	return ranges, nil
}

func scheduledRange(s *Scheduled, state string) jobRange {
	return jobRange{pop.Span{From: s.position, To: s.position + 1, State: state, Due: s.Due.UnixMilli()}, s}
}

func sortJobs(ranges []jobRange) {
	slices.SortFunc(ranges, func(a, b jobRange) int { return cmp.Or(compareJobQueues(a.Span, b.Span), cmp.Compare(a.From, b.From)) })
}

// takeJob removes the first job from r, or returns nil if it has none.
func (b *Broker) takeJob(ctx context.Context, scope progress.Scope, r *jobRange) (message.View, error) {
	if r.scheduled != nil {
		r.From = r.To
		v, state, err := b.scheduledJob(ctx, scope, *r.scheduled)
		if state != r.State {
			return nil, err
		}
		return v, nil
	}
	v, err := b.pop.First(r.Span)
	if err != nil {
		return nil, b.storage.ReadError(err)
	}
	if v != nil {
		r.From = v.QueueOffset() + 1
	}
	return v, nil
}
