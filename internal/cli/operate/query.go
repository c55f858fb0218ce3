package operate

import (
	"cmp"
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
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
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
		m, err := s.messageByID(ctx, strings.TrimSpace(args[0]), topic)
		if err != nil {
			return err
		}
		return s.Show(viewOf(m), detailsOf(m))
	})
}

// messageByID takes both kinds of ID. They look alike, and a producer's ID read as an offset
// ID would name some host to dial, so only those of registered brokers count as offset IDs.
func (s *Session) messageByID(ctx context.Context, id, topic string) (*pocketmq.MessageExt, error) {
	groups, err := s.BrokerGroups(ctx)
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
	topics, err := s.TopicNames(ctx)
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
	return nil, errors.Join(fmt.Errorf("found no message with ID %s in %s", id, format.Count(int64(len(topics)), "topic")), failure)
}

func queryOffsetCommand(f *ClientFlags) *cobra.Command {
	return f.Command(&cobra.Command{
		Use: "offset TOPIC BROKER/QUEUE@OFFSET", Short: "show the message at an offset of a queue", Args: command.WantArgs("topic", "BROKER/QUEUE@OFFSET"),
		Example: "  pocketmq query offset orders broker-a/0@0",
	}, func(ctx context.Context, s *Session, args []string) error {
		q, offset, err := s.findPlace(ctx, args[0], args[1], false)
		if err != nil {
			return err
		}
		puller, err := s.startPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: message.ToolsGroup})
		if err != nil {
			return err
		}
		r := &reader{s: s, topic: q.Topic, puller: puller, cursors: []*cursor{{queue: q, next: offset, end: offset + 1}}}
		defer r.close()
		m, err := r.next(ctx)
		if m == nil || m.QueueOffset != offset {
			return cmp.Or(err, fmt.Errorf("topic %s has no message at %s: it was compacted or is unreadable", q.Topic, place(q, offset)))
		}
		return s.Show(viewOf(m), detailsOf(m))
	}, (*Session).TopicNames)
}

// findPlace parses a place and checks that its queue has the offset, or with orEnd ends there.
func (s *Session) findPlace(ctx context.Context, topic, text string, orEnd bool) (pocketmq.MessageQueue, int64, error) {
	q, offset, err := parsePlace(topic, text)
	if err != nil {
		return q, 0, err
	}
	stats, err := s.admin.TopicStats(ctx, topic)
	switch st, ok := stats[q]; {
	case !ok:
		return q, 0, cmp.Or(err, fmt.Errorf("topic %s has no queue %s/%d: see pocketmq topic describe", topic, q.BrokerName, q.QueueID))
	case offset >= st.MinOffset && offset < st.MaxOffset || orEnd && offset == st.MaxOffset:
		return q, offset, nil
	case st.MinOffset == st.MaxOffset:
		return q, 0, fmt.Errorf("%s is out of range: the queue is empty, and its next offset is %d", place(q, offset), st.MaxOffset)
	default:
		return q, 0, fmt.Errorf("%s is out of range: the queue has the offsets %d to %d", place(q, offset), st.MinOffset, st.MaxOffset-1)
	}
}

// timeRange limits store times, inclusively. A zero time is no limit.
type timeRange struct{ from, to time.Time }

func (r *timeRange) define(cmd *cobra.Command) {
	cmd.Flags().SortFlags = false
	cmd.Flags().Func("from", "the earliest store `TIME`", func(text string) (err error) { r.from, err = format.ParseTime(text, -1); return err })
	cmd.Flags().Func("to", "the latest store `TIME`", func(text string) (err error) { r.to, err = format.ParseTime(text, -1); return err })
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
		found, err := s.admin.MessagesByKey(ctx, args[0], strings.TrimSpace(args[1]), stored.from, stored.to, list.limit()+1)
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
		found, err := s.collect(ctx, args[0], position{time: stored.from}, stored.to, list.limit()+1)
		return list.show(s, found, err)
	}, (*Session).TopicNames)
}
