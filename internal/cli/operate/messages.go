package operate

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// MessageView is a message in JSON. It has Body if that is UTF-8, and otherwise BodyBase64.
type MessageView struct {
	Topic          string            `json:"topic"`
	Broker         string            `json:"broker"`
	Queue          int               `json:"queue"`
	Offset         int64             `json:"offset"`
	ID             string            `json:"id"`
	OffsetID       string            `json:"offsetId"`
	Tag            string            `json:"tag,omitempty"`
	Keys           []string          `json:"keys,omitempty"`
	ShardingKey    string            `json:"shardingKey,omitempty"`
	Properties     map[string]string `json:"properties,omitempty"`
	Born           time.Time         `json:"born"`
	BornHost       string            `json:"bornHost"`
	Stored         time.Time         `json:"stored"`
	ReconsumeTimes int               `json:"reconsumeTimes,omitempty"`
	LastError      string            `json:"lastError,omitempty"`
	Tombstone      bool              `json:"tombstone,omitempty"`
	Body           *string           `json:"body,omitempty"`
	BodyBase64     []byte            `json:"bodyBase64,omitempty"`
}

func viewOf(m *pocketmq.MessageExt) MessageView {
	v := MessageView{
		Topic: m.Topic, Broker: m.Queue.BrokerName, Queue: m.Queue.QueueID, Offset: m.QueueOffset, ID: m.MsgID, OffsetID: m.OffsetMsgID,
		Tag: m.Tag, Keys: m.Keys, ShardingKey: m.ShardingKey, Properties: m.Properties,
		Born: m.BornTime.UTC(), BornHost: m.BornHost.String(), Stored: m.StoreTime.UTC(),
		ReconsumeTimes: m.ReconsumeTimes, LastError: m.LastError(), Tombstone: m.Tombstone,
	}
	if utf8.Valid(m.Body) {
		v.Body = new(string(m.Body))
	} else {
		v.BodyBase64 = m.Body
	}
	return v
}

// place returns BROKER/QUEUE@OFFSET.
func place(q pocketmq.MessageQueue, offset int64) string {
	return fmt.Sprintf("%s/%d@%d", q.BrokerName, q.QueueID, offset)
}

// parsePlace is the inverse of place.
func parsePlace(topic, text string) (q pocketmq.MessageQueue, offset int64, err error) {
	parts := regexp.MustCompile(`^(.+)/(\d{1,9})@(\d{1,18})$`).FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return q, 0, command.Usagef("place %q must be BROKER/QUEUE@OFFSET, such as broker-a/0@17", text)
	}
	id, _ := strconv.Atoi(parts[2]) // both fit
	offset, _ = strconv.ParseInt(parts[3], 10, 64)
	return pocketmq.MessageQueue{Topic: topic, BrokerName: parts[1], QueueID: id}, offset, nil
}

// detailsOf shows everything about one message.
func detailsOf(m *pocketmq.MessageExt) *format.Table {
	t := format.NewTable("").Add("topic", m.Topic).Add("place", place(m.Queue, m.QueueOffset)).Add("id", m.MsgID).Add("offset id", m.OffsetMsgID).
		Add("tag", m.Tag).Add("keys", m.Keys).Add("sharding key", m.ShardingKey).
		Add("born", m.BornTime).Add("born host", m.BornHost).Add("stored", m.StoreTime).Add("reconsumed", m.ReconsumeTimes)
	if reason := m.LastError(); reason != "" {
		t.Add("last error", reason)
	}
	for _, p := range pairs(m.Properties) {
		t.Add("property", p)
	}
	return t.Add("body", string(m.Body))
}

// maxCellRunes limits a body in a table.
const maxCellRunes = 60

func shortened(text string) string {
	n := 0
	for i := range text {
		n++
		if n > maxCellRunes {
			return text[:i] + "..."
		}
	}
	return text
}

// listFlags limits and prints a list of messages.
type listFlags struct {
	count int
	all   bool
}

// define adds the flags. which names the messages that a limited list keeps, such as "oldest".
func (l *listFlags) define(cmd *cobra.Command, which string) {
	l.count = 100
	cmd.Flags().Func("count", "list the "+which+" `N` messages (default: 100)", format.PositiveFlag(&l.count))
	cmd.Flags().BoolVar(&l.all, "all", false, "list all messages")
}

// limit leaves room to request one more, from which show sees that the list is cut.
func (l *listFlags) limit() int {
	if l.all {
		return math.MaxInt32 - 1
	}
	return min(l.count, math.MaxInt32-1)
}

// show prints the result of a search, which may be partial if err is set.
func (l *listFlags) show(s *Session, found []*pocketmq.MessageExt, err error) error {
	if err = s.warnIfSkipped(err); err != nil && len(found) == 0 {
		return err
	}
	if len(found) > l.limit() {
		found = found[:l.limit()]
		defer fmt.Fprintf(s.Env.Err, "more than %s: raise --count, or use --all\n", format.Count(int64(l.limit()), "message"))
	}
	failed := slices.ContainsFunc(found, func(m *pocketmq.MessageExt) bool { return m.LastError() != "" })
	views, t := []MessageView{}, format.NewTable("STORED | PLACE | ID | TAG | KEYS | BODY"+map[bool]string{true: " | LAST ERROR"}[failed])
	for _, m := range found {
		views = append(views, viewOf(m))
		row := []any{m.StoreTime, place(m.Queue, m.QueueOffset), m.MsgID, m.Tag, m.Keys, shortened(string(m.Body))}
		if failed {
			row = append(row, shortened(m.LastError()))
		}
		t.Add(row...)
	}
	return errors.Join(err, s.Show(views, t))
}

// warnIfSkipped prints the error of a search that has only skipped unreadable messages, and returns any other.
func (s *Session) warnIfSkipped(err error) error {
	if !errors.Is(err, pocketmq.ErrUnreadable) {
		return err
	}
	fmt.Fprintln(s.Env.Err, "warning:", format.Plain(s.textOf(err)))
	return nil
}

const timeHelp = `A time is "2026-01-31 14:30:00" or a prefix of it in local time, RFC 3339, Unix
milliseconds, now, or an age such as 10m or 2d.`

const positionHelp = "POSITION is first, last or a time.\n" + timeHelp

// setPosition returns the parser of a POSITION.
func setPosition(p *pocketmq.ConsumeFrom) func(string) error {
	return func(text string) error {
		switch strings.ToLower(strings.TrimSpace(text)) {
		case "first", "earliest", "beginning":
			*p = pocketmq.FromFirstOffset
		case "last", "latest", "end":
			*p = pocketmq.FromEnd
		default:
			t, err := format.ParseTime(text, -1)
			*p = pocketmq.FromTime(t)
			return err
		}
		return nil
	}
}

func definePosition(cmd *cobra.Command, name, usage string, set func(string) error) {
	cmd.Flags().Func(name, usage, set)
	command.CompleteFlag(cmd, name, cobra.FixedCompletions([]string{"first", "last"}, cobra.ShellCompDirectiveNoFileComp))
}
