package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
	"github.com/pocketmq/pocketmq/message"
)

const consumeHelp = `Prints a topic's messages, oldest first, up to its current end. Each line has the
store time, BROKER/QUEUE@OFFSET, ID, tag, keys and body. --json prints one object
per line. Without --group nothing changes: no group is created and no offset moves.

With --group the command joins that consumer group, is assigned some of its queues,
and commits what it has printed. It exits after 2 s without a message.

` + positionHelp

const (
	followInterval = 200 * time.Millisecond // between queries of the ends of the queues
	groupWait      = 2 * time.Second
	forever        = time.Duration(math.MaxInt64)
)

// consumeFlags are the flags of consume.
type consumeFlags struct {
	from         pocketmq.ConsumeFrom
	count        int
	follow, body bool
	wait         time.Duration
	tags         []string
	sql          *filter.SQL
	condition    string // of sql, as typed
	group        string
}

func ConsumeCommand(env *command.Env) *cobra.Command { return consumeCommand(&ClientFlags{Env: env}) }

func consumeCommand(f *ClientFlags) *cobra.Command {
	c := &consumeFlags{count: math.MaxInt, from: pocketmq.FromFirstOffset}
	cmd := &cobra.Command{
		Use: "consume TOPIC", Short: "print the messages of a topic", Long: consumeHelp, Args: command.WantArgs("topic"),
		Example: `  pocketmq consume orders
  pocketmq consume orders --from last --follow
  pocketmq consume orders --from 10m --tag paid --json
  pocketmq consume orders --group audit --count 1 --body`,
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	definePosition(cmd, "from", "start at `POSITION`; with --group, only if the group has no offsets (default: first)", setPosition(&c.from))
	flags.FuncP("count", "c", "exit after `N` messages", format.PositiveFlag(&c.count))
	flags.BoolVarP(&c.follow, "follow", "f", false, "wait for new messages until interrupted")
	flags.Func("wait", "wait for new messages, but exit after `TIME` without one", func(text string) (err error) {
		c.wait, err = format.ParseDuration(text, time.Second)
		return err
	})
	flags.Func("tag", "print only messages with one of the `TAGS`, as a,b or a||b", func(text string) error {
		if c.tags = append(c.tags, format.SplitList(strings.ReplaceAll(text, "||", ","))...); slices.Contains(c.tags, "") {
			return errors.New("want at least one tag")
		}
		return nil
	})
	flags.Func("sql", "print only messages whose properties meet the SQL92 `CONDITION`", func(text string) (err error) {
		c.condition = text
		c.sql, err = filter.CompileSQL(text)
		return err
	})
	flags.StringVarP(&c.group, "group", "g", "", "consume as a member of `GROUP`, and move its offsets")
	flags.BoolVar(&c.body, "body", false, "print only the bodies, each with a newline; unescaped unless the output is a terminal")
	command.CompleteFlag(cmd, "group", f.Completion((*Session).groupNames))
	return f.Define(f.Command(cmd, c.run, (*Session).TopicNames))
}

func (c *consumeFlags) run(ctx context.Context, s *Session, args []string) (err error) {
	switch {
	case c.body && s.JSON:
		return command.Usagef("--body and --json exclude each other")
	case c.sql != nil && c.tags != nil:
		return command.Usagef("--tag and --sql exclude each other: use TAGS = 'a' in the condition")
	case c.follow && c.wait > 0:
		return command.Usagef("--follow and --wait exclude each other")
	case c.group != "" && s.cluster != "":
		return command.Usagef("--cluster does not apply with --group: a member uses all brokers of the topic")
	case c.follow:
		c.wait = forever
		s.warnOfStoppedBrokers(ctx) // other commands do so at their end
	}
	if c.sql != nil {
		warnOfMissingQuotes(s, c.condition)
	}
	if slices.Contains(c.tags, "*") {
		c.tags = nil
	}
	if c.group == "" {
		err = c.read(ctx, s, args[0])
	} else {
		err = c.consume(ctx, s, args[0])
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) { // a signal is how --follow ends
		return nil
	}
	return err
}

func warnOfMissingQuotes(s *Session, condition string) {
	if e, err := sql92.Compile(condition); err == nil {
		if left, right := e.ComparedProperties(); left != "" {
			left, right = format.Escaped(left), format.Escaped(right)
			fmt.Fprintf(s.Env.Err, "warning: --sql compares the properties %s and %s: write '%[2]s' for a string\n", left, right)
		}
	}
}

// read prints without a group. While it waits for messages it retries failed brokers.
func (c *consumeFlags) read(ctx context.Context, s *Session, topic string) error {
	r, failure := s.openReader(ctx, topic, c.from)
	if r == nil {
		return failure
	}
	defer r.close()
	started, reported := time.Now(), false
	late := pocketmq.FromFirstOffset // where a queue starts that the reader has not seen: it is new, or its broker was down
	if failure != nil && c.from == pocketmq.FromEnd {
		late = pocketmq.FromTime(started)
	} else if failure != nil {
		late = c.from
	}
	for last, left := started, c.count; left > 0; {
		m, err := r.next(ctx)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			failure = cmp.Or(failure, err)
			continue
		case m != nil && c.matches(m):
			if err := c.print(s, m); err != nil {
				return err
			}
			last, left = time.Now(), left-1
			continue
		case m != nil:
			continue
		case time.Since(last) >= c.wait:
			return failure
		case failure != nil && !reported:
			fmt.Fprintf(s.Env.Err, "retrying: %s\n", format.Plain(s.textOf(failure)))
		}
		reported = failure != nil
		if err := node.Sleep(ctx, followInterval); err != nil {
			return err
		}
		at, end, err := s.Admin.OffsetsAt(ctx, topic, late)
		r.extend(at, end)
		failure = err
	}
	return failure
}

// matches filters at the client, so it needs no subscription.
func (c *consumeFlags) matches(m *pocketmq.MessageExt) bool {
	if c.sql == nil {
		return c.tags == nil || slices.Contains(c.tags, m.Tag)
	}
	properties := make(map[string]string)
	maps.Copy(properties, m.Properties)
	for _, name := range []string{message.PropTags, message.PropKeys, message.PropUniqKey, message.PropShardingKey} {
		if value := m.Property(name); value != "" {
			properties[name] = value
		}
	}
	return c.sql.Match(properties)
}

// consume prints as a member of a group.
func (c *consumeFlags) consume(ctx context.Context, s *Session, topic string) (err error) {
	if _, err := s.Admin.Route(ctx, topic); err != nil {
		return err
	}
	cfg := pocketmq.PullConsumerConfig{Group: c.group, From: c.from, Subscriptions: map[string]pocketmq.Filter{topic: {}}}
	switch {
	case c.sql != nil:
		cfg.Subscriptions[topic] = pocketmq.SQL(c.condition)
	case c.tags != nil:
		cfg.Subscriptions[topic] = pocketmq.Tags(c.tags...)
	}
	consumer, err := s.startPullConsumer(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, consumer.Close()) }()
	for left := c.count; left > 0; {
		pollCtx, cancel := context.WithTimeout(ctx, cmp.Or(c.wait, groupWait))
		batch, err := consumer.Poll(pollCtx)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			return refusal(ctx, consumer)
		} else if err != nil {
			return err
		}
		n := min(left, len(batch))
		for _, m := range batch[:n] {
			if err := c.print(s, m); err != nil {
				return err
			}
		}
		if err := s.commit(ctx, consumer, batch[n:]); err != nil {
			return err
		}
		left -= n
	}
	return nil
}

// refusal returns why a broker does not serve a consumer's queues. Poll only keeps trying.
func refusal(ctx context.Context, consumer *pocketmq.PullConsumer) error {
	checked := make(map[string]bool)
	for _, q := range consumer.Assignment() {
		if checked[q.BrokerName] || ctx.Err() != nil {
			continue
		}
		checked[q.BrokerName] = true
		if offset, err := consumer.Committed(ctx, q); err == nil {
			if _, err := consumer.Pull(ctx, q, max(offset, 0), 1); errors.Is(err, pocketmq.ErrNoPermission) {
				return err
			}
		}
	}
	return nil
}

// commit stores the consumer's position before the unprinted rest of its last batch, also
// after a signal.
func (s *Session) commit(ctx context.Context, consumer *pocketmq.PullConsumer, unprinted []*pocketmq.MessageExt) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
	defer cancel()
	if len(unprinted) > 0 {
		if err := consumer.Seek(ctx, unprinted[0].Queue, unprinted[0].QueueOffset); err != nil {
			return err
		}
	}
	return consumer.Commit(ctx)
}

func (c *consumeFlags) print(s *Session, m *pocketmq.MessageExt) (err error) {
	switch {
	case s.JSON:
		return format.WriteJSONLine(s.Env.Out, viewOf(m))
	case c.body && s.Env.OutTerminal:
		_, err = fmt.Fprintln(s.Env.Out, format.Escaped(string(m.Body)))
	case c.body:
		_, err = fmt.Fprintf(s.Env.Out, "%s\n", m.Body)
	default:
		err = format.WriteTables(s.Env.Out, format.NewTable("").Add(m.StoreTime, place(m.Queue, m.QueueOffset), m.MsgID, m.Tag, m.Keys, string(m.Body)))
	}
	return err
}
