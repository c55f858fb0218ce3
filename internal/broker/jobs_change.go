package broker

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// maxJobRounds limits how often a change follows a job that moves meanwhile.
const maxJobRounds = 8

// changeJob makes a job due or gives it up. Each step checks its copy again under that copy's lock, and
// does nothing if it has moved. So only a search that finds nothing to change ends the request.
func (b *Broker) changeJob(ctx context.Context, _ *node.Session, q *protocol.ChangeJobRequest) (*protocol.ChangeJobResponse, error) {
	if q.MsgID == "" || q.Topic == "" {
		return nil, protocol.Errorf(protocol.InvalidParameter, "change a job: name its topic and its message ID")
	}
	if err := b.replica.Limited(ctx, func(ctx context.Context) error {
		for range maxJobRounds {
			isDone, err := b.changeCopies(ctx, q)
			if err != nil {
				return err
			}
			if isDone { // also for a repeated request, whose first record may not be durable yet
				return b.storage.WriteError(b.replica.Sync(ctx))
			}
		}
		return protocol.Errorf(protocol.SystemBusy, "job %s keeps changing its state: repeat the request", truncate.Name(q.MsgID))
	}); err != nil {
		return nil, err
	}
	if err := b.replica.AwaitDurable(ctx); err != nil {
		return nil, err
	}
	return &protocol.ChangeJobResponse{}, nil
}

// changeCopies is one round of changeJob. It changes no copy if it refuses one.
func (b *Broker) changeCopies(ctx context.Context, q *protocol.ChangeJobRequest) (isDone bool, _ error) {
	scope, err := b.jobScope(ctx, q.Group)
	switch {
	case scope.Broadcasting:
		return false, protocol.Errorf(protocol.RequestCodeNotSupported, "changing a job of broadcasting group %s is not supported", q.Group)
	case err != nil:
		return false, err
	case len(scope.Topics) == 0:
		return false, protocol.Errorf(protocol.QueryNotFound, "group %s reads no topic, so it has no jobs", truncate.Name(q.Group))
	}
	var copies []foundJob
	var queues []pop.Key
	if err := b.findJobs(ctx, scope, q.MsgID, func(s *jobSearch) error {
		copies = slices.DeleteFunc(s.jobs, func(job foundJob) bool { return !isToChange(job, q) })
		for place := range s.seen {
			queues = append(queues, place.Key)
		}
		return nil
	}); err != nil {
		return false, err
	}
	for _, job := range copies {
		if err := b.checkChange(ctx, scope, job); err != nil {
			return false, err
		}
	}
	isRetry := func(job foundJob) bool { return job.holder == message.RetryTopic(q.Group) }
	restsOnCommits := slices.ContainsFunc(copies, isRetry) || slices.ContainsFunc(queues, b.isPulled)
	if q.GiveUp && restsOnCommits { // a crash must not bring back a copy that the group has finished
		if err := b.pop.SaveCommits(queues); err != nil {
			return false, err
		}
	}
	for _, job := range copies {
		if err := b.changeCopy(ctx, job, q.GiveUp); err != nil {
			return false, err
		}
	}
	return len(copies) == 0, nil
}

// isToChange reports whether a request applies to a copy.
func isToChange(job foundJob, q *protocol.ChangeJobRequest) bool {
	// Official clients omit the namespace in a retry.
	isOfTopic := q.Topic == job.holder || q.Topic == job.origin || strings.HasSuffix(q.Topic, "%"+job.origin)
	switch {
	case job.id != q.MsgID || !isOfTopic || job.State == protocol.JobDead:
		return false
	case q.GiveUp:
		return true
	}
	return job.Due != 0 && int(job.failures) <= q.Failures
}

// checkChange refuses a change that a consumer would not notice, or that would affect another group.
func (b *Broker) checkChange(ctx context.Context, scope progress.Scope, job foundJob) error {
	switch {
	case job.sentBack:
		return nil
	case job.State == protocol.JobScheduled:
		return b.checkOnlyReader(ctx, scope.Group, *job.scheduled)
	case job.scheduled == nil && b.isPulled(job.Key):
		return protocol.Errorf(protocol.RequestCodeNotSupported,
			"changing a job in a queue that group %s pulls is not supported, because its consumer may have it: stop the consumers, or use POP", scope.Group)
	case job.State == protocol.JobRunning:
		return protocol.Errorf(protocol.IllegalOperation,
			"job %s is running: repeat the request when its handler has returned, or after a crash when its invisible time has ended", job.id)
	}
	return nil
}

// isPulled reports whether a connected consumer may have messages of a queue without a pop.
func (b *Broker) isPulled(k pop.Key) bool {
	return b.progress.Pulled(k.Group, k.Topic, k.Queue) >= 0
}

// checkOnlyReader refuses a scheduled message that another group would get too.
func (b *Broker) checkOnlyReader(ctx context.Context, group string, s Scheduled) error {
	for other := range b.progress.Scopes() {
		if other.Group == group {
			continue
		}
		_, state, err := b.scheduledJob(ctx, b.withKeptTopics(other), s)
		if err != nil {
			return err
		}
		if state != "" {
			return protocol.Errorf(protocol.RequestCodeNotSupported,
				"changing a scheduled message that another group gets too is not supported: recall it, or delete the unused groups of its topic")
		}
	}
	return nil
}

// changeCopy takes one step. It does not wait for durability.
func (b *Broker) changeCopy(ctx context.Context, job foundJob, givesUp bool) error {
	switch s := job.scheduled; {
	case s == nil && givesUp:
		return b.pop.GiveUp(ctx, job.Key, job.From)
	case s == nil:
		return b.pop.RunNow(ctx, job.Span)
	case s.level >= 0:
		return b.leaveLevel(ctx, *s)
	case givesUp:
		return b.timers.Cancel(ctx, s.position)
	default:
		return b.timers.DeliverNow(ctx, s.position)
	}
}

// leaveLevel turns a delayed message into a timer, which can be closed alone. A level has only one
// offset, so its earlier messages become timers too. Each copy replaces its original, as a delivery does.
func (b *Broker) leaveLevel(ctx context.Context, s Scheduled) error {
	write := func(records ...message.Record) error { return b.log.AppendFor(store.ForDelivery, 0, records...) }
	return b.whileMaster(ctx, func(ctx context.Context, delays *delay.Service) error {
		var moveErr error
		err := b.meta.BetweenDeletions(ctx, func() { moveErr = delays.MoveLevel(ctx, s.level, s.position, write) })
		return cmp.Or(err, moveErr)
	})
}
