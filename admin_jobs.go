package pocketmq

import (
	"cmp"
	"context"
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
