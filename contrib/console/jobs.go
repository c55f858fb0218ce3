package console

import (
	"cmp"
	"context"
	"net/http"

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

func (c *Console) jobs(ctx context.Context, r *http.Request) (jobList, error) {
	p := parameters(r, "state", "limit")
	limit := p.limit()
	if p.err != nil {
		return jobList{}, p.err
	}
	group := r.PathValue("group")
	jobs, err := c.cluster.Admin().Jobs(ctx, group, pocketmq.JobState(p.Get("state")), limit)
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
