package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/protocol"
)

// JobState is where a message stands for a consumer group that has not consumed it.
type JobState string

// The states of a job.
const (
	// JobWaiting needs a consumer, or is behind a retry in an ordered queue. A retry that is due waits again.
	JobWaiting JobState = protocol.JobWaiting
	// JobRunning is held by a consumer. Without Pop, brokers know only what is pulled and not
	// committed, which includes the consumer's cache and the messages finished since its last commit.
	JobRunning JobState = protocol.JobRunning
	// JobRetrying has failed, and its next attempt is not due. Brokers cannot tell a SimpleConsumer's
	// ChangeInvisibleDuration from a failure, so that has the same effect.
	JobRetrying JobState = protocol.JobRetrying
	// JobScheduled was sent with a delay that has not ended.
	JobScheduled JobState = protocol.JobScheduled
	// JobDead is a dead letter.
	JobDead JobState = protocol.JobDead
)

// Job is a message that a consumer group has not consumed.
type Job struct {
	// MessageExt has the group's failed attempts in ReconsumeTimes, and the handler's error in LastError.
	*MessageExt
	State JobState
	Due   time.Time // zero unless it is retrying or scheduled
}

// JobCounts is the number of a consumer group's jobs in each JobState.
type JobCounts struct{ Waiting, Running, Retrying, Scheduled, Dead int64 }

// JobCounts counts a consumer group's jobs in the topics that count for its Lag. With Durable or
// KeepUnconsumed it adds the topics that the group has left, until their Subscriptions end. Like Lag, it
// applies no filter, and an unknown group has none. A job that changes its state during the call may be
// missed or counted twice. Each call makes the masters read all their scheduled messages.
//
// It needs admin permission. If some masters fail, the results of the others are returned with an error.
// Errors: those of Lag; ErrNotSupported at RocketMQ's broker.
func (a *Admin) JobCounts(ctx context.Context, group string) (JobCounts, error) {
	err := a.requireGroup(ctx, group)
	if err != nil {
		return JobCounts{}, err
	}
	return resultWithin(ctx, a, "count jobs of group "+group, func(ctx context.Context) (JobCounts, error) {
		counts, err := a.impl.JobCounts(ctx, group)
		return JobCounts(counts), err
	})
}

// Jobs lists what JobCounts counts: up to max jobs (0 = 64, -1 = all) in a state, or with "" in each
// state. Retrying and scheduled jobs are sorted by due time. The others come queue by queue, oldest
// first. AdminConfig.Timeout limits each request.
//
// Errors: those of JobCounts; ErrInvalidConfig for an invalid state or max.
func (a *Admin) Jobs(ctx context.Context, group string, state JobState, max int) (list []Job, _ error) {
	p := configErrors{what: "query of jobs"}
	checkMax(&p, &max)
	states := []string{protocol.JobWaiting, protocol.JobRunning, protocol.JobRetrying, protocol.JobScheduled, protocol.JobDead}
	if slices.Contains(states, string(state)) {
		states = []string{string(state)}
	} else if state != "" {
		p.add("the state is %q, must be one of %s", state, strings.Join(states, ", "))
	}
	err := cmp.Or(a.requireGroup(ctx, group), p.err())
	if err != nil {
		return nil, err
	}
	found, err := callWithin(ctx, a, perRequest, "list jobs of group "+group, func(ctx context.Context) (map[string][]admin.Job, error) {
		return a.impl.Jobs(ctx, group, states, max)
	})
	for _, state := range states {
		for _, job := range found[state] {
			list = append(list, Job{job.Message, JobState(state), job.Due})
		}
	}
	return list, err
}

// FindJobs returns the jobs of a consumer group whose message has key as one of its Keys, or as its MsgID.
// Those without a due time come first. The result is empty once the group has consumed or given up the
// message. A dead letter that was resent is found beside its new job until it is deleted. The cost grows
// with the stored messages of that key, not with the number of jobs. AdminConfig.Timeout limits each request.
//
// It needs SUB or Get on the group and on the topics of those jobs. If some masters fail, the results of the
// others are returned with an error. Errors: those of JobCounts; ErrInvalidConfig for an empty key or one with a space.
func (a *Admin) FindJobs(ctx context.Context, group, key string) (list []Job, _ error) {
	p := configErrors{what: "query of jobs"}
	if key == "" || strings.Contains(key, " ") {
		p.add("the key is %q, must be one key or message ID", key)
	}
	err := cmp.Or(a.requireGroup(ctx, group), p.err())
	if err != nil {
		return nil, err
	}
	found, err := callWithin(ctx, a, perRequest, "find jobs of group "+group+" by key", func(ctx context.Context) ([]admin.Job, error) {
		return a.impl.FindJobs(ctx, group, key)
	})
	for _, job := range found {
		list = append(list, Job{job.Message, JobState(job.State), job.Due})
	}
	return list, err
}

// RunJobNow makes a retrying or scheduled job of FindJobs or Jobs due now. It keeps its failures. The call does
// nothing if the job is waiting, running or finished, or has failed again since it was listed, so it is safe
// to repeat. Durability, permissions and errors are those of CancelJob, except that a running job is no error.
func (a *Admin) RunJobNow(ctx context.Context, group string, job Job) error {
	return a.changeJob(ctx, "run", group, job, false)
}

// CancelJob gives up a waiting, retrying or scheduled job of FindJobs or Jobs. The group has then finished
// the message: it is not delivered again and leaves no dead letter, and its lite topic or ordered queue
// continues. Other groups still get it. The call also succeeds if the job has been consumed or has become a dead
// letter meanwhile, so it is safe to repeat. The change is synced, and replicated like a send.
//
// It needs SUB or Update on the group and on the job's topic. AdminConfig.Timeout limits each request.
//
// Errors: ErrIllegalOperation for a dead job, and while a consumer has the job: repeat the call when
// its handler has returned. ErrNotSupported for a scheduled message that another group would get too, for
// a job in a queue that a connected consumer pulls, in a broadcasting group, and at RocketMQ's broker.
// ErrInvalidConfig for an empty Job; ErrDiskFull, ErrUnreachable, ErrTimeout.
func (a *Admin) CancelJob(ctx context.Context, group string, job Job) error {
	return a.changeJob(ctx, "cancel", group, job, true)
}

func (a *Admin) changeJob(ctx context.Context, verb, group string, job Job, givesUp bool) error {
	if err := a.requireGroup(ctx, group); err != nil {
		return err
	}
	_, err := callWithin(ctx, a, perRequest, verb+" a job of group "+group, func(ctx context.Context) (none struct{}, _ error) {
		switch {
		case job.MessageExt == nil || job.MsgID == "" || job.Queue.BrokerName == "":
			return none, fmt.Errorf("%w: the Job is empty; take one from FindJobs or Jobs", ErrInvalidConfig)
		case job.State == JobDead:
			return none, fmt.Errorf("%w: job %s is a dead letter; resend or delete that", ErrIllegalOperation, job.MsgID)
		case job.MsgID == job.OffsetMsgID:
			return none, fmt.Errorf("%w: the producer of job %s has given it no message ID", ErrNotSupported, job.MsgID)
		}
		return none, a.impl.ChangeJob(ctx, group, job.MessageExt, givesUp)
	})
	return err
}
