package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// jobsPerPage limits a request for jobs.
const jobsPerPage = 10_000

// Job is a message of a consumer group.
type Job struct {
	Message *message.Ext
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
		err := a.eachJob(ctx, m, group, state, limit, func(r protocol.JobRecord) {
			msg, err := a.codec.DecodeExt(r.Record, m.name, r.Topic)
			if err != nil {
				undecodable = err
				return
			}
			jobs[state] = append(jobs[state], Job{msg, r.Due})
		})
		if err != nil {
			return jobs, errors.Join(err, undecodable)
		}
	}
	return jobs, undecodable
}

// eachJob calls f for up to limit jobs of one master.
func (a *Admin) eachJob(ctx context.Context, m master, group, state string, limit int, f func(protocol.JobRecord)) error {
	for after := ""; ; {
		page, err := callMaster(ctx, a, m, &protocol.ListJobsRequest{Group: group, State: state, Max: min(limit, jobsPerPage), After: after})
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
