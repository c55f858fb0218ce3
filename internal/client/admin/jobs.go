package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// jobsPerPage limits a request for jobs.
const jobsPerPage = 10_000

// Job is a message of a consumer group.
type Job struct {
	Message *message.Ext
	State   string
	Due     time.Time
}

// JobCounts adds up a consumer group's jobs at all masters.
func (a *Admin) JobCounts(ctx context.Context, group string) (sum protocol.CountJobsResponse, _ error) {
	results, err := onEveryGroup(ctx, a, "", func(ctx context.Context, m master) (*protocol.CountJobsResponse, error) {
		return callMaster(ctx, a, m, &protocol.CountJobsRequest{Group: group})
	})
	for _, r := range results {
		if r.value != nil {
			sum.Waiting += r.value.Waiting
			sum.Running += r.value.Running
			sum.Retrying += r.value.Retrying
			sum.Scheduled += r.value.Scheduled
			sum.Dead += r.value.Dead
		}
	}
	return sum, err
}

// Jobs returns up to limit jobs of a consumer group for each of some states.
func (a *Admin) Jobs(ctx context.Context, group string, states []string, limit int) (map[string][]Job, error) {
	results, err := onEveryGroup(ctx, a, "", func(ctx context.Context, m master) (map[string][]Job, error) {
		return a.jobsAt(ctx, m, group, states, limit)
	})
	jobs := make(map[string][]Job)
	for _, state := range states {
		var list []Job
		for _, r := range results {
			list = append(list, r.value[state]...)
		}
		slices.SortStableFunc(list, func(a, b Job) int { return a.Due.Compare(b.Due) })
		jobs[state] = list[:min(len(list), limit)]
	}
	return jobs, err
}

func (a *Admin) jobsAt(ctx context.Context, m master, group string, states []string, limit int) (map[string][]Job, error) {
	jobs := make(map[string][]Job)
	var undecodable error
	for _, state := range states {
		err := a.eachJob(ctx, m, protocol.ListJobsRequest{Group: group, State: state, Max: limit}, func(r protocol.JobRecord) {
			msg, err := a.codec.DecodeExt(r.Record, m.name, r.Topic)
			if err != nil {
				undecodable = err
				return
			}
			jobs[state] = append(jobs[state], Job{msg, state, r.Due})
		})
		if err != nil {
			return jobs, errors.Join(err, undecodable)
		}
	}
	return jobs, undecodable
}

// FindJobs returns the jobs of a consumer group that have a key or a message ID.
func (a *Admin) FindJobs(ctx context.Context, group, key string) (jobs []Job, _ error) {
	results, err := onEveryGroup(ctx, a, "", func(ctx context.Context, m master) ([]Job, error) { return a.findJobsAt(ctx, m, group, key) })
	for _, r := range results {
		jobs = append(jobs, r.value...)
	}
	slices.SortStableFunc(jobs, func(a, b Job) int { return a.Due.Compare(b.Due) })
	return jobs, err
}

func (a *Admin) findJobsAt(ctx context.Context, m master, group, key string) (jobs []Job, _ error) {
	var undecodable error
	err := a.eachJob(ctx, m, protocol.ListJobsRequest{Group: group, Key: key, Max: math.MaxInt}, func(r protocol.JobRecord) {
		msg, err := a.codec.DecodeExt(r.Record, m.name, r.Topic)
		if err != nil {
			undecodable = err
			return
		}
		jobs = append(jobs, Job{msg, r.State, r.Due})
	})
	if client.ErrorCode(err) == protocol.InvalidParameter { // an earlier release needs a state
		err = fmt.Errorf("%w: %s cannot find jobs by key; upgrade it", protocol.ErrNotSupported, m.name)
	}
	return jobs, errors.Join(err, undecodable)
}

// ChangeJob makes the job of a message due now, or gives it up.
func (a *Admin) ChangeJob(ctx context.Context, group string, m *message.Ext, givesUp bool) error {
	masters, err := a.mastersToChange(ctx, []string{m.Queue.BrokerName})
	if err != nil {
		return err
	}
	q := &protocol.ChangeJobRequest{Group: group, Topic: m.Topic, MsgID: m.MsgID, GiveUp: givesUp, Failures: m.ReconsumeTimes}
	return awaitSpace(ctx, func() error {
		_, err := callMaster(ctx, a, masters[0], q)
		return err
	})
}

// eachJob calls f for up to query.Max jobs of one master.
func (a *Admin) eachJob(ctx context.Context, m master, query protocol.ListJobsRequest, f func(protocol.JobRecord)) error {
	limit := query.Max
	for after := ""; ; {
		q := query
		q.Max = min(limit, jobsPerPage)
		q.After = after
		page, err := callMaster(ctx, a, m, &q)
		if err != nil {
			return err
		}
		for _, r := range page.Jobs {
			f(r)
		}
		limit -= len(page.Jobs)
		after = page.Next
		if after == "" || limit <= 0 {
			return nil
		}
	}
}
