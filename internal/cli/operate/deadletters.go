package operate

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

func deadLettersCommand(f *ClientFlags) *cobra.Command {
	var list listFlags
	cmd := &cobra.Command{
		Use: "dead-letters GROUP", Short: "list the messages that a group has given up on", Args: command.WantArgs("group"),
		Example: "  pocketmq group dead-letters billing --count 10",
	}
	list.define(cmd, "oldest")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		found, err := s.Admin.DeadLetters(ctx, args[0], pocketmq.Query{OldestFirst: true, Max: list.limit() + 1})
		return list.show(s, found, err)
	}, (*Session).groupNames)
}

// resolver is a method of Admin that resends or deletes dead letters.
type resolver func(_ *pocketmq.Admin, _ context.Context, group string, ids []string) ([]string, error)

func resendCommand(f *ClientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "resend GROUP [ID...]", Short: "deliver dead letters to their group once more",
		Long: `Delivers the dead letters with the given IDs, or all, to their group once more. No
other group gets them. Without --delete they stay in the list of dead letters, so a
second resend delivers them again.`,
		Example: "  pocketmq group resend billing --all --delete",
	}
	all := cmd.Flags().Bool("all", false, "resend all dead letters")
	deletes := cmd.Flags().Bool("delete", false, "delete each dead letter after its resend")
	return resolving(f, cmd, all, func() (resolver, string) {
		if *deletes {
			return (*pocketmq.Admin).ResendAndDeleteDeadLetters, "resent and deleted"
		}
		return (*pocketmq.Admin).ResendDeadLetters, "resent"
	})
}

func deleteDeadLettersCommand(f *ClientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete-dead-letters GROUP [ID...]", Short: "delete dead letters of a group",
		Example: "  pocketmq group delete-dead-letters billing --all",
	}
	all := cmd.Flags().Bool("all", false, "delete all dead letters")
	return resolving(f, cmd, all, func() (resolver, string) { return (*pocketmq.Admin).DeleteDeadLetters, "deleted" })
}

// resolving completes a command that acts on dead letters. choose returns its method and past participle.
func resolving(f *ClientFlags, cmd *cobra.Command, all *bool, choose func() (resolver, string)) *cobra.Command {
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		return command.WantArgs("group")(cmd, args[:min(len(args), 1)])
	}
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		group, ids := args[0], args[1:]
		if *all == (len(ids) > 0) {
			return command.Usagef("want either message IDs or --all")
		}
		if *all {
			ids = nil
		}
		resolve, done := choose()
		resolved, err := resolve(s.Admin, ctx, group, ids)
		if err = s.warnIfSkipped(err); len(resolved) == 0 && err != nil {
			return err
		} else if len(resolved) == 0 {
			fmt.Fprintf(s.Env.Err, "group %s has no dead letters: nothing was %s\n", group, done)
		}
		t := format.NewTable("")
		for _, id := range resolved {
			t.Add(done + " " + id)
		}
		return errors.Join(err, s.Show(format.OrEmpty(resolved), t))
	}, (*Session).groupNames)
}
