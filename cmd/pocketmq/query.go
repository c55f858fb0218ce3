package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func queryCommand(env *environment) *cobra.Command {
	f := &clientFlags{env: env}
	cmd := parentCommand("query", "find messages by ID, key or time", queryIDCommand(f), queryKeyCommand(f), queryTimeCommand(f))
	cmd.Example = "  pocketmq query key orders order-17\n  pocketmq query time orders --from 1h --to 30m"
	return f.define(cmd)
}

func queryIDCommand(f *clientFlags) *cobra.Command {
	var topic string
	cmd := &cobra.Command{
		Use: "id ID", Short: "show the message with an ID", Args: wantArgs("message ID"),
		Long: `Shows a message by its ID, or by an offset ID that names a registered broker. An ID
is looked up in every topic unless --topic names one.`,
		Example: "  pocketmq query id 7F0000015A3C18B4AAC2000000000000 --topic orders",
	}
	cmd.Flags().StringVar(&topic, "topic", "", "the message's `TOPIC`")
	completeFlag(cmd, "topic", f.completion((*session).topicNames))
	return f.command(cmd, func(ctx context.Context, s *session, args []string) error {
		m, err := s.messageByID(ctx, strings.TrimSpace(args[0]), topic)
		if err != nil {
			return err
		}
		return s.show(viewOf(m), detailsOf(m))
	})
}

// messageByID takes both kinds of ID. They look alike, and a producer's ID read as an offset
// ID would name some host to dial, so only those of registered brokers count as offset IDs.
func (s *session) messageByID(ctx context.Context, id, topic string) (*pocketmq.MessageExt, error) {
	groups, err := s.brokerGroups(ctx)
	if err != nil {
		return nil, err
	}
	if host, _, err := message.ParseOffsetMsgID(id); err == nil && slices.ContainsFunc(groups, func(g protocol.BrokerData) bool {
		return slices.Contains(slices.Collect(maps.Values(g.Addrs)), netip.AddrPortFrom(host.Addr().Unmap(), host.Port()).String())
	}) {
		return s.admin.MessageByID(ctx, id)
	}
	if topic != "" {
		return s.admin.MessageByUniqueKey(ctx, topic, id)
	}
	topics, err := s.topicNames(ctx)
	if err != nil {
		return nil, fmt.Errorf("without --topic all topics are listed: %w", err)
	}
	var failure error
	for _, topic := range topics {
		m, err := s.admin.MessageByUniqueKey(ctx, topic, id)
		if err == nil || ctx.Err() != nil {
			return m, err
		}
		if failure == nil && !errors.Is(err, pocketmq.ErrNotFound) {
			failure = err
		}
	}
	return nil, errors.Join(fmt.Errorf("found no message with ID %s in %s", id, count(int64(len(topics)), "topic")), failure)
}

// timeRange limits store times, inclusively. A zero time is no limit.
type timeRange struct{ from, to time.Time }

func (r *timeRange) define(cmd *cobra.Command) {
	cmd.Flags().SortFlags = false
	cmd.Flags().Func("from", "the earliest store `TIME`", func(text string) (err error) { r.from, err = parseTime(text, -1); return err })
	cmd.Flags().Func("to", "the latest store `TIME`", func(text string) (err error) { r.to, err = parseTime(text, -1); return err })
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if !r.to.IsZero() && r.to.Before(r.from) {
			return usagef("--from %s is after --to %s", stamp(r.from), stamp(r.to))
		}
		return nil
	}
}

func queryKeyCommand(f *clientFlags) *cobra.Command {
	var stored timeRange
	var list listFlags
	cmd := &cobra.Command{
		Use: "key TOPIC KEY", Short: "list the messages with a key, newest first", Args: wantArgs("topic", "key"),
		Long:    "Lists the messages with a key, newest first.\n\n" + timeHelp,
		Example: "  pocketmq query key orders order-17 --from 2d",
	}
	stored.define(cmd)
	list.define(cmd, "newest")
	return f.command(cmd, func(ctx context.Context, s *session, args []string) error {
		found, err := s.admin.MessagesByKey(ctx, args[0], strings.TrimSpace(args[1]), stored.from, stored.to, list.limit()+1)
		return list.show(s, found, err)
	}, (*session).topicNames)
}

func queryTimeCommand(f *clientFlags) *cobra.Command {
	var stored timeRange
	var list listFlags
	cmd := &cobra.Command{
		Use: "time TOPIC", Short: "list the messages stored in a period, oldest first", Args: wantArgs("topic"),
		Long:    "Lists the messages stored in a period, oldest first.\n\n" + timeHelp,
		Example: `  pocketmq query time orders --from "2026-01-31 14:30" --to "2026-01-31 14:35"`,
	}
	stored.define(cmd)
	list.define(cmd, "oldest")
	return f.command(cmd, func(ctx context.Context, s *session, args []string) error {
		found, err := s.collect(ctx, args[0], position{time: stored.from}, stored.to, list.limit()+1)
		return list.show(s, found, err)
	}, (*session).topicNames)
}
