package operate

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

func (m *mqadmin) queryMsgByID() *cobra.Command {
	const example = "-t orders -i 7F0000015A3C18B4AAC2000000000000"
	var ids, topic string
	cmd := m.command("queryMsgById", "print messages", example, "query id", []string{"i"}, func(ctx context.Context, s *Session) error {
		var tables []*format.Table
		for id := range strings.SplitSeq(ids, ",") {
			found, err := s.Admin.FindMessage(ctx, topic, strings.TrimSpace(id))
			if err != nil {
				return err
			}
			tables = append(tables, labelledMessage(found))
		}
		return s.Show(nil, tables...)
	})
	cmd.Flags().StringVarP(&ids, "msgId", "i", "", "message or offset `IDS`, separated by commas")
	cmd.Flags().StringVarP(&topic, "topic", "t", "", "search the topic `NAME` for a message ID (default: all)")
	m.defineClusterWithAlias(cmd)
	fixedFlag(cmd, "bodyFormat", "f", "UTF-8")
	return cmd
}

// labelledMessage uses the labels of RocketMQ's mqadmin. Differs: that writes the body to a file.
func labelledMessage(m *pocketmq.MessageExt) *format.Table {
	t := format.NewTable("")
	t.Add("OffsetID:", m.OffsetMsgID)
	t.Add("Topic:", m.Topic)
	t.Add("Tags:", "["+m.Tag+"]")
	t.Add("Keys:", "["+strings.Join(m.Keys, " ")+"]")
	t.Add("Queue ID:", m.Queue.QueueID)
	t.Add("Queue Offset:", m.QueueOffset)
	t.Add("CommitLog Offset:", m.CommitLogOffset)
	t.Add("Reconsume Times:", m.ReconsumeTimes)
	t.Add("Born Timestamp:", m.BornTime)
	t.Add("Store Timestamp:", m.StoreTime)
	t.Add("Born Host:", m.BornHost)
	t.Add("Store Host:", m.StoreHost)
	t.Add("Message Body:", string(m.Body))
	return t
}
