package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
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
		Example: "  pocketmq group jobs billing --state retrying\n  pocketmq group jobs billing --key order-17",
	}
	list.define(cmd, "first")
	state := cmd.Flags().String("state", "", "list only one `STATE`: waiting, running, retrying, scheduled or dead")
	key := cmd.Flags().String("key", "", "list only the jobs with this `KEY` or message ID")
	cmd.MarkFlagsMutuallyExclusive("key", "state")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		if cmd.Flags().Changed("key") {
			return showJobsOfKey(ctx, s, args[0], *key, list.limit())
		}
		jobs, err := s.Admin.Jobs(ctx, args[0], pocketmq.JobState(*state), list.limit())
		if err != nil && len(jobs) == 0 {
			return err
		}
		n, countErr := s.Admin.JobCounts(ctx, args[0])
		return errors.Join(cmp.Or(err, countErr), showJobs(s, n, jobs))
	}, (*Session).groupNames)
}

// showJobsOfKey counts only the jobs of the key, so it needs no admin permission and reads no others.
func showJobsOfKey(ctx context.Context, s *Session, group, key string, limit int) error {
	jobs, err := s.Admin.FindJobs(ctx, group, key)
	if err != nil && len(jobs) == 0 {
		return err
	}
	n := make(map[pocketmq.JobState]int64)
	var listed []pocketmq.Job
	for _, job := range jobs {
		n[job.State]++
		if n[job.State] <= int64(limit) {
			listed = append(listed, job)
		}
	}
	counts := pocketmq.JobCounts{
		Waiting: n[pocketmq.JobWaiting], Running: n[pocketmq.JobRunning], Retrying: n[pocketmq.JobRetrying],
		Scheduled: n[pocketmq.JobScheduled], Dead: n[pocketmq.JobDead],
	}
	return errors.Join(err, showJobs(s, counts, listed))
}

func showJobs(s *Session, n pocketmq.JobCounts, jobs []pocketmq.Job) error {
	view := jobsView{jobCountsView(n), []jobView{}}
	counts := format.NewTable("WAITING | RUNNING | RETRYING | SCHEDULED | DEAD").Add(n.Waiting, n.Running, n.Retrying, n.Scheduled, n.Dead)
	rows := format.NewTable("STATE | DUE | ID | TAG | FAILURES | BODY | LAST ERROR")
	for _, job := range jobs {
		v := jobView{string(job.State), job.Due.UTC(), viewOf(job.MessageExt)}
		view.Jobs = append(view.Jobs, v)
		rows.Add(v.State, v.Due, v.ID, v.Tag, v.ReconsumeTimes, shortened(string(job.Body)), shortened(v.LastError))
	}
	return s.Show(view, rows, counts)
}

func runJobCommand(f *ClientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "run-job GROUP KEY", Short: "make a retrying or scheduled job due now",
		Long:    "Makes the group's jobs with a key or message ID due now.",
		Example: "  pocketmq group run-job billing order-17",
	}
	return changingJobs(f, cmd, (*pocketmq.Admin).RunJobNow, "due", pocketmq.JobWaiting, pocketmq.JobRunning)
}

func cancelJobCommand(f *ClientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "cancel-job GROUP KEY", Short: "give up a job that is not running",
		Long:    "Gives up the group's jobs with a key or message ID. They never run again,\nand leave no dead letter.",
		Example: "  pocketmq group cancel-job billing order-17",
	}
	return changingJobs(f, cmd, (*pocketmq.Admin).CancelJob, "cancelled")
}

type jobChange func(*pocketmq.Admin, context.Context, string, pocketmq.Job) error

// changingJobs completes a command that changes the jobs of a key. done describes a changed one.
// unaffected lists the states in which change succeeds without an effect.
func changingJobs(f *ClientFlags, cmd *cobra.Command, change jobChange, done string, unaffected ...pocketmq.JobState) *cobra.Command {
	cmd.Args = command.WantArgs("group", "key")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		group, key := args[0], args[1]
		jobs, err := s.Admin.FindJobs(ctx, group, key)
		isAlive := func(job pocketmq.Job) bool { return job.State != pocketmq.JobDead }
		if slices.ContainsFunc(jobs, isAlive) { // else the change explains what to do with a dead letter
			jobs = slices.DeleteFunc(jobs, func(job pocketmq.Job) bool { return !isAlive(job) })
		}
		var ids []string
		t := format.NewTable("")
		for _, job := range jobs {
			if slices.Contains(unaffected, job.State) {
				fmt.Fprintf(s.Env.Err, "job %s is %s, and has no wait of its own: it was not changed\n", job.MsgID, job.State)
				continue
			}
			if refusal := change(s.Admin, ctx, group, job); refusal != nil {
				err = errors.Join(err, refusal)
				continue
			}
			ids = append(ids, job.MsgID)
			t.Add(done + " " + job.MsgID)
		}
		if len(ids) == 0 && err != nil {
			return err
		}
		if len(jobs) == 0 {
			fmt.Fprintf(s.Env.Err, "group %s has no job with the key %s: nothing was changed\n", group, key)
		}
		return errors.Join(err, s.Show(format.OrEmpty(ids), t))
	}, (*Session).groupNames)
}
