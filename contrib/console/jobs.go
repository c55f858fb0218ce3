package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/pocketmq/pocketmq"
)

type jobList struct {
	Counts jobCounts       `json:"counts"`
	Jobs   []storedMessage `json:"jobs"`
	partial
}

// jobCounts is a pocketmq.JobCounts.
type jobCounts struct {
	Waiting   int64 `json:"waiting"`
	Running   int64 `json:"running"`
	Retrying  int64 `json:"retrying"`
	Scheduled int64 `json:"scheduled"`
	Dead      int64 `json:"dead"`
}

// jobs counts a group's jobs, and lists those of a key, of a state or of each state.
func (c *Console) jobs(ctx context.Context, r *http.Request) (jobList, error) {
	p := parameters(r, "state", "key", "limit")
	limit := p.limit()
	key := p.Get("key")
	if key != "" && p.Get("state") != "" {
		p.refuse("key cannot be combined with state")
	}
	if p.err != nil {
		return jobList{}, p.err
	}
	group := r.PathValue("group")
	var jobs []pocketmq.Job
	var err error
	if key == "" {
		jobs, err = c.cluster.Admin().Jobs(ctx, group, pocketmq.JobState(p.Get("state")), limit)
	} else {
		jobs, err = c.cluster.Admin().FindJobs(ctx, group, key)
		jobs = jobs[:min(len(jobs), limit)]
	}
	counts, countErr := c.cluster.Admin().JobCounts(ctx, group)
	list := jobList{jobCounts(counts), []storedMessage{}, c.missing()}
	for _, job := range jobs {
		m := stored(job.MessageExt, maxListedBody)
		m.State, m.Due = string(job.State), job.Due
		list.Jobs = append(list.Jobs, m)
	}
	err = list.accept(len(jobs), cmp.Or(err, countErr))
	return list, err
}

// jobRequest selects the jobs of a key, or the job with a message ID.
type jobRequest struct {
	Key string `json:"key"`
	ID  string `json:"id"`
}

// jobChange is a method of Admin that changes one job.
type jobChange func(_ *pocketmq.Admin, _ context.Context, group string, job pocketmq.Job) error

// changingJobs returns the handler that applies change to each selected job.
func (c *Console) changingJobs(change jobChange) func(context.Context, *http.Request, jobRequest) (partial, error) {
	return func(ctx context.Context, r *http.Request, q jobRequest) (partial, error) {
		if (q.Key == "") == (q.ID == "") {
			return partial{}, refuse(http.StatusBadRequest, `give either key or id, such as {"key": "order-17"}`)
		}
		group := r.PathValue("group")
		key := cmp.Or(q.Key, q.ID)
		jobs, findErr := c.cluster.Admin().FindJobs(ctx, group, key)
		if q.ID != "" { // other messages may have this ID as a key
			jobs = slices.DeleteFunc(jobs, func(job pocketmq.Job) bool { return job.MsgID != q.ID })
		}
		if len(jobs) == 0 {
			return partial{}, cmp.Or(findErr, refuse(http.StatusNotFound, "group %s has no job %q: it is finished, or was never sent", group, key))
		}
		// Dead letters cannot be changed. They cause an error only if nothing else was found.
		live := slices.DeleteFunc(slices.Clone(jobs), func(job pocketmq.Job) bool { return job.State == pocketmq.JobDead })
		if len(live) > 0 {
			jobs = live
		}
		var refused error
		for _, job := range jobs {
			refused = errors.Join(refused, change(c.cluster.Admin(), ctx, group, job))
		}
		var result partial
		err := cmp.Or(refused, result.accept(len(jobs), findErr))
		return result, err
	}
}
