package operate

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

type jobsView struct {
	Counts jobCountsView `json:"counts"`
	Jobs   []jobView     `json:"jobs"`
}

type jobCountsView struct {
	Waiting   int64 `json:"waiting"`
	Running   int64 `json:"running"`
	Retrying  int64 `json:"retrying"`
	Scheduled int64 `json:"scheduled"`
	Dead      int64 `json:"dead"`
}

type jobView struct {
	State string    `json:"state"`
	Due   time.Time `json:"due,omitzero"`
	MessageView
}

func groupJobsCommand(f *ClientFlags) *cobra.Command {
	var list listFlags
	cmd := &cobra.Command{
		Use: "jobs GROUP", Short: "count and list the messages that a group has not consumed", Args: command.WantArgs("group"),
		Long: "Counts a group's waiting, running, retrying, scheduled and dead messages,\n" +
			"and lists the first of each state. RocketMQ's brokers cannot list them.",
		Example: "  pocketmq group jobs billing --state retrying",
	}
	list.define(cmd, "first")
	state := cmd.Flags().String("state", "", "list only one `STATE`: waiting, running, retrying, scheduled or dead")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		jobs, err := s.Admin.Jobs(ctx, args[0], pocketmq.JobState(*state), list.limit())
		if err != nil && len(jobs) == 0 {
			return err
		}
		n, countErr := s.Admin.JobCounts(ctx, args[0])
		view := jobsView{jobCountsView(n), []jobView{}}
		counts := format.NewTable("WAITING | RUNNING | RETRYING | SCHEDULED | DEAD").Add(n.Waiting, n.Running, n.Retrying, n.Scheduled, n.Dead)
		rows := format.NewTable("STATE | DUE | ID | TAG | FAILURES | BODY | LAST ERROR")
		for _, job := range jobs {
			v := jobView{string(job.State), job.Due.UTC(), viewOf(job.MessageExt)}
			view.Jobs = append(view.Jobs, v)
			rows.Add(v.State, v.Due, v.ID, v.Tag, v.ReconsumeTimes, shortened(string(job.Body)), shortened(v.LastError))
		}
		return errors.Join(cmp.Or(err, countErr), s.Show(view, rows, counts))
	}, (*Session).groupNames)
}
