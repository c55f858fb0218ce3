package operate

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

func (m *mqadmin) sendMessage() *cobra.Command {
	var queue pocketmq.MessageQueue
	var body, keys, tag string
	cmd := m.command("sendMessage", "send a message", "-t orders -p hello", "send", []string{"t", "p"}, func(ctx context.Context, s *Session) error {
		if queue.BrokerName == "" && queue.QueueID >= 0 {
			return command.Usagef("-i requires -b")
		}
		result, err := sendOne(ctx, s, queue, &pocketmq.Message{Topic: queue.Topic, Body: []byte(body), Tag: tag, Keys: strings.Fields(keys)})
		if result == nil {
			return err
		}
		t := format.NewTable("#Broker Name | #QID | #Send Result | #MsgId")
		t.Add(result.Queue.BrokerName, result.Queue.QueueID, result.Status, result.MsgID)
		return errors.Join(s.Show(nil, t), err)
	})
	flags := cmd.Flags()
	flags.StringVarP(&queue.Topic, "topic", "t", "", "the topic's `NAME`")
	flags.StringVarP(&body, "body", "p", "", "the message's `TEXT`")
	flags.StringVarP(&keys, "key", "k", "", "its `KEYS`, separated by spaces")
	flags.StringVarP(&tag, "tags", "c", "", "its `TAG`")
	flags.StringVarP(&queue.BrokerName, "broker", "b", "", "send to the broker group `NAME`")
	flags.IntVarP(&queue.QueueID, "qid", "i", -1, "send to its queue `ID` instead of the first")
	fixedFlag(cmd, "msgTraceEnable", "m", "false")
	return cmd
}

// sendOne sends to any queue if queue names no broker.
func sendOne(ctx context.Context, s *Session, queue pocketmq.MessageQueue, m *pocketmq.Message) (*pocketmq.SendResult, error) {
	p, err := s.startProducer(ctx)
	if err != nil {
		return nil, err
	}
	defer p.Close() // the send has returned
	if queue.BrokerName == "" {
		return p.Send(ctx, m)
	}
	queue.QueueID = max(queue.QueueID, 0)
	return p.SendTo(ctx, queue, m)
}
