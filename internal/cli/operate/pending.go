package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// optionalTopic allows one argument.
func optionalTopic(cmd *cobra.Command, args []string) error {
	return command.WantArgs()(cmd, args[min(len(args), 1):])
}

// topicArg returns the topic of optionalTopic, which must exist, or "".
func (s *Session) topicArg(ctx context.Context, args []string) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	_, err := s.route(ctx, args[0])
	return args[0], err
}

// eachScheduled calls f for one master's scheduled messages of a topic, or of all.
func (s *Session) eachScheduled(ctx context.Context, addr, topic string, f func(protocol.ScheduledRecord) error) error {
	for after := int64(0); ; {
		page, err := Request(ctx, s, addr, &protocol.ListScheduledRequest{Topic: topic, After: after})
		if err != nil {
			return err
		}
		for _, r := range page.Messages {
			if err := f(r); err != nil {
				return err
			}
		}
		if after = page.Next; after == 0 {
			return nil
		}
	}
}

type ScheduledView struct {
	Due time.Time `json:"due"`
	MessageView
	RetryGroup string `json:"retryGroup,omitempty"`
}

func queryScheduledCommand(f *ClientFlags) *cobra.Command {
	var list listFlags
	cmd := &cobra.Command{
		Use: "scheduled [TOPIC]", Short: "list the delayed messages, timers and retries that are not due", Args: optionalTopic,
		Long:    "Lists the delayed messages, timers and retries that are not due, earliest first.\nA group's retries have the topic %RETRY%GROUP. RocketMQ's brokers cannot list them.",
		Example: "  pocketmq query scheduled orders --count 10",
	}
	list.define(cmd, "earliest")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		topic, err := s.topicArg(ctx, args)
		if err != nil {
			return err
		}
		groups, err := s.BrokerGroups(ctx)
		codec := message.NewCodec()
		defer codec.Close()
		views, total, errs := []ScheduledView{}, 0, []error{err}
		keepEarliest := func() {
			slices.SortStableFunc(views, func(a, b ScheduledView) int { return a.Due.Compare(b.Due) })
			views = views[:min(len(views), list.limit())]
		}
		for _, g := range groups {
			errs = append(errs, s.eachScheduled(ctx, ReadableAddr(g.Addrs), topic, func(r protocol.ScheduledRecord) error {
				m, err := codec.DecodeExt(r.Record, g.BrokerName, r.Topic)
				if err != nil {
					return err
				}
				v := ScheduledView{Due: r.Due.UTC(), MessageView: viewOf(m)}
				if v.Offset = format.None; message.IsRetryTopic(r.Topic) {
					v.RetryGroup = r.Topic[len(message.RetryPrefix):]
				}
				if views, total = append(views, v), total+1; len(views)/2 > list.limit() {
					keepEarliest()
				}
				return nil
			}))
		}
		if err := errors.Join(errs...); err != nil && total == 0 {
			return err
		}
		keepEarliest()
		t := format.NewTable("DUE | TOPIC | BROKER | ID | TAG | RETRY FOR | BODY")
		for _, v := range views {
			body := string(v.BodyBase64)
			if v.Body != nil {
				body = *v.Body
			}
			t.Add(v.Due, v.Topic, v.Broker, v.ID, v.Tag, v.RetryGroup, shortened(body))
		}
		defer list.reportCut(s, total)
		return errors.Join(append(errs, s.Show(views, t))...)
	}, (*Session).TopicNames)
}

// reportCut tells how many messages a list would have without its limit.
func (l *listFlags) reportCut(s *Session, total int) {
	if total > l.limit() {
		fmt.Fprintf(s.Env.Err, "%d of %s: raise --count, or use --all\n", l.limit(), format.Count(int64(total), "message"))
	}
}

type TransactionView struct {
	Topic         string    `json:"topic"`
	Broker        string    `json:"broker"`
	Queue         int       `json:"queue"`
	ProducerGroup string    `json:"producerGroup"`
	ID            string    `json:"id"`
	OffsetID      string    `json:"offsetId"`
	Stored        time.Time `json:"stored"`
	Checks        int       `json:"checks"`
}

func queryTransactionsCommand(f *ClientFlags) *cobra.Command {
	var list listFlags
	cmd := &cobra.Command{
		Use: "transactions [TOPIC]", Short: "list the open transactions, oldest first", Args: optionalTopic,
		Long:    "Lists the transactions that are neither committed nor rolled back, oldest first.\nquery id with the offset ID shows the message. RocketMQ's brokers cannot list them.",
		Example: "  pocketmq query transactions orders",
	}
	list.define(cmd, "oldest")
	group := cmd.Flags().String("producer-group", "", "list only those of the producer group `NAME`")
	return f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		topic, err := s.topicArg(ctx, args)
		var open []pocketmq.OpenTransaction
		if err == nil {
			open, err = s.admin.OpenTransactions(ctx, topic, *group)
		}
		if err != nil && len(open) == 0 {
			return err
		}
		views, t := []TransactionView{}, format.NewTable("STORED | TOPIC | BROKER | PRODUCER GROUP | CHECKS | ID | OFFSET ID")
		for _, o := range open[:min(len(open), list.limit())] {
			views = append(views, TransactionView{o.Queue.Topic, o.Queue.BrokerName, o.Queue.QueueID, o.ProducerGroup, o.TransactionID, o.OffsetMsgID, o.StoreTime.UTC(), o.Checks})
			t.Add(o.StoreTime, o.Queue.Topic, o.Queue.BrokerName, o.ProducerGroup, o.Checks, o.TransactionID, o.OffsetMsgID)
		}
		defer list.reportCut(s, len(open))
		return errors.Join(err, s.Show(views, t))
	}, (*Session).TopicNames)
}
