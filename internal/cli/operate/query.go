package operate

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

func QueryCommand(env *command.Env) *cobra.Command {
	f := &ClientFlags{Env: env}
	cmd := command.Parent("query", "find messages by ID, key, time or offset, and pending ones",
		queryIDCommand(f), queryKeyCommand(f), queryTimeCommand(f), queryOffsetCommand(f), queryScheduledCommand(f), queryTransactionsCommand(f))
	cmd.Example = "  pocketmq query key orders order-17\n  pocketmq query time orders --from 1h --to 30m"
	return f.Define(cmd)
}

func queryIDCommand(f *ClientFlags) *cobra.Command {
	var topic string
	cmd := &cobra.Command{
		Use: "id ID", Short: "show the message with an ID", Args: command.WantArgs("message ID"),
		Long: `Shows a message by its ID, or by an offset ID that names a registered broker. An ID
is looked up in every topic unless --topic names one.`,
		Example: "  pocketmq query id 7F0000015A3C18B4AAC2000000000000 --topic orders",
	}
	cmd.Flags().StringVar(&topic, "topic", "", "the message's `TOPIC`")
	command.CompleteFlag(cmd, "topic", f.Completion((*Session).TopicNames))
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		m, err := s.Admin.FindMessage(ctx, topic, strings.TrimSpace(args[0]))
		if err != nil {
			return err
		}
		return s.Show(viewOf(m), detailsOf(m))
	})
}

func queryOffsetCommand(f *ClientFlags) *cobra.Command {
	return f.Command(&cobra.Command{
		Use: "offset TOPIC BROKER/QUEUE@OFFSET", Short: "show the message at an offset of a queue", Args: command.WantArgs("topic", "BROKER/QUEUE@OFFSET"),
		Example: "  pocketmq query offset orders broker-a/0@0",
	}, func(ctx context.Context, s *Session, args []string) error {
		q, offset, err := parsePlace(args[0], args[1])
		if err != nil {
			return err
		}
		m, err := s.Admin.MessageAt(ctx, q, offset)
		if err != nil {
			return err
		}
		return s.Show(viewOf(m), detailsOf(m))
	}, (*Session).TopicNames)
}

// timeRange limits store times, inclusively. A zero time is no limit.
type timeRange struct{ from, to time.Time }

func (r *timeRange) define(cmd *cobra.Command) {
	cmd.Flags().SortFlags = false
	cmd.Flags().Func("from", "the earliest store `TIME`", func(text string) (err error) {
		r.from, err = format.ParseTime(text, -1)
		return err
	})
	cmd.Flags().Func("to", "the latest store `TIME`", func(text string) (err error) {
		r.to, err = format.ParseTime(text, -1)
		return err
	})
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if !r.to.IsZero() && r.to.Before(r.from) {
			return command.Usagef("--from %s is after --to %s", format.Stamp(r.from), format.Stamp(r.to))
		}
		return nil
	}
}

func queryKeyCommand(f *ClientFlags) *cobra.Command {
	var stored timeRange
	var list listFlags
	cmd := &cobra.Command{
		Use: "key TOPIC KEY", Short: "list the messages with a key, newest first", Args: command.WantArgs("topic", "key"),
		Long:    "Lists the messages with a key, newest first.\n\n" + timeHelp,
		Example: "  pocketmq query key orders order-17 --from 2d",
	}
	stored.define(cmd)
	list.define(cmd, "newest")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		found, err := s.Admin.MessagesByKey(ctx, args[0], strings.TrimSpace(args[1]), stored.from, stored.to, list.limit()+1)
		return list.show(s, found, err)
	}, (*Session).TopicNames)
}

func queryTimeCommand(f *ClientFlags) *cobra.Command {
	var stored timeRange
	var list listFlags
	cmd := &cobra.Command{
		Use: "time TOPIC", Short: "list the messages stored in a period, oldest first", Args: command.WantArgs("topic"),
		Long:    "Lists the messages stored in a period, oldest first.\n\n" + timeHelp,
		Example: `  pocketmq query time orders --from "2026-01-31 14:30" --to "2026-01-31 14:35"`,
	}
	stored.define(cmd)
	list.define(cmd, "oldest")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		found, err := s.Admin.Search(ctx, args[0], pocketmq.Query{From: stored.from, To: stored.to, OldestFirst: true, Max: list.limit() + 1})
		return list.show(s, found, err)
	}, (*Session).TopicNames)
}
