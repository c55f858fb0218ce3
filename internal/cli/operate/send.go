package operate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/message"
)

const sendHelp = `Sends each BODY as one message. Without one it sends each line of standard input
that is not empty, or with --file a whole file. It prints each message's
BROKER/QUEUE@OFFSET and ID, and stops at the first failure. Put -- before a body
that starts with a dash. Lines after a UTF-16 or UTF-32 byte order mark are sent
as UTF-8.

A broker with auto-creation creates an unknown topic, which send reports on
standard error.`

// maxBodyBytes is what one request can carry. Brokers have a lower limit by default.
const maxBodyBytes = 16 << 20

type SentView struct {
	Topic    string `json:"topic"`
	Broker   string `json:"broker"`
	Queue    int    `json:"queue"`
	Offset   int64  `json:"offset"`
	ID       string `json:"id"`
	OffsetID string `json:"offsetId"`
}

func SendCommand(env *command.Env) *cobra.Command { return sendCommand(&ClientFlags{Env: env}) }

func sendCommand(f *ClientFlags) *cobra.Command {
	var m pocketmq.Message
	var file string
	cmd := &cobra.Command{
		Use: "send TOPIC [BODY...]", Short: "send messages", Long: sendHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			return command.WantArgs("topic")(cmd, args[:min(len(args), 1)])
		},
		Example: `  pocketmq send orders "first order" "second order"
  pocketmq send orders --tag paid --key order-17 --property region=eu 99.50
  pocketmq send orders --delay 30m timeout`,
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&file, "file", "", "send the content of `FILE` as one message; - is standard input")
	flags.Func("tag", "the messages' `TAG`", func(text string) error {
		if m.Tag != "" || strings.Contains(text, "||") {
			return errors.New("a message has one tag: several are for filters")
		}
		m.Tag = strings.TrimSpace(text)
		return nil
	})
	flags.Func("key", "a `KEY` by which to find the messages; repeatable", func(text string) error {
		m.Keys = append(m.Keys, strings.Fields(text)...)
		return nil
	})
	flags.IntVar(&m.Priority, "priority", 0, "in a priority topic, consumers that pop get a higher `N` first")
	flags.StringVar(&m.ShardingKey, "sharding-key", "", "messages with the same `KEY` go to one queue and keep their order")
	flags.FuncP("property", "p", "a user property, as `NAME=VALUE`; repeatable", func(text string) error {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return errors.New("want NAME=VALUE")
		}
		if m.Properties == nil {
			m.Properties = make(map[string]string)
		}
		name = strings.TrimSpace(name)
		if _, repeated := m.Properties[name]; repeated {
			return errors.New("the property has a value already")
		}
		m.Properties[name] = value
		return nil
	})
	flags.Func("delay", "deliver after `TIME`, such as 90s or 2h", func(text string) (err error) {
		m.Delay, err = format.ParseDuration(text, 0)
		return err
	})
	flags.Func("at", `deliver at `+"`TIME`"+`, such as "2026-01-31 14:30" in local time, or RFC 3339`, func(text string) (err error) {
		if m.DeliverAt, err = format.ParseTime(text, +1); err == nil && time.Since(m.DeliverAt) > time.Minute {
			return errors.New("that time has passed")
		}
		return err
	})
	flags.Func("delay-level", "deliver after the broker's delay level `N`", format.PositiveFlag(&m.DelayLevel))
	return f.Define(f.Command(cmd, func(ctx context.Context, s *Session, args []string) error {
		m.Topic, m.Body = args[0], []byte("checked with each send")
		if err := m.Validate(); err != nil {
			return command.UsageError{Err: err}
		}
		switch {
		case file != "" && len(args) > 1:
			return command.Usagef("--file and a BODY exclude each other")
		case s.cluster != "":
			return command.Usagef("--cluster does not apply: a producer uses all brokers of the topic")
		}
		return send(ctx, s, m, bodies(ctx, f.Env, file, args[1:]))
	}, (*Session).TopicNames))
}

func (s *Session) startProducer(ctx context.Context) (*pocketmq.Producer, error) {
	p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{
		NameServers: s.NameServers, Transport: s.transport, Credentials: s.credentials, Namespace: s.Namespace,
		SendTimeout: s.Timeout, MaxMessageSize: maxBodyBytes,
	})
	if err != nil {
		return nil, err
	}
	return p, p.Start(ctx)
}

func send(ctx context.Context, s *Session, m pocketmq.Message, bodies iter.Seq2[[]byte, error]) error {
	p, err := s.startProducer(ctx)
	if err != nil {
		return err
	}
	defer p.Close()                                        // every send has returned
	check, cancel := context.WithTimeout(ctx, time.Second) // the send reports failures
	defer cancel()
	_, err = s.Admin.Route(check, m.Topic)
	sent, isNew := 0, errors.Is(err, pocketmq.ErrNoRoute) && !message.IsLightQueue(m.Topic)
	for body, err := range bodies {
		if err != nil {
			return err
		}
		m.Body = body
		r, err := p.Send(ctx, &m)
		if r != nil { // some errors come with a stored message
			err = errors.Join(err, printSent(s, r))
			if isNew && sent == 0 {
				fmt.Fprintf(s.Env.Err, "created topic %s; if the name is a mistake, run pocketmq topic delete %[1]s\n", m.Topic)
			}
		}
		sent++
		if err != nil {
			return fmt.Errorf("message %d: %w", sent, err)
		}
	}
	if sent == 0 {
		return errors.New("nothing to send: standard input has no text")
	}
	return nil
}

func printSent(s *Session, r *pocketmq.SendResult) error {
	if s.JSON {
		return format.WriteJSONLine(s.Env.Out, SentView{r.Queue.Topic, r.Queue.BrokerName, r.Queue.QueueID, r.QueueOffset, r.MsgID, r.OffsetMsgID})
	}
	return format.WriteTables(s.Env.Out, format.NewTable("").Add(place(r.Queue, r.QueueOffset), r.MsgID))
}

// bodies yields the messages' bodies. Each is valid until the next.
func bodies(ctx context.Context, env *command.Env, file string, args []string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		in := interruptible{ctx, env.In}
		switch {
		case file != "":
			yield(readBody(in, file))
		case len(args) > 0:
			for _, arg := range args {
				if !yield([]byte(arg), nil) {
					return
				}
			}
		default:
			if env.Terminal {
				fmt.Fprintln(env.Err, "type one message per line; Ctrl-D ends")
			}
			if err := yieldLines(in, yield); err != nil {
				yield(nil, fmt.Errorf("read standard input: %w", err))
			}
		}
	}
}

func readBody(in io.Reader, file string) ([]byte, error) {
	if file != "-" {
		f, err := os.Open(format.ExpandHome(file))
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	body, err := io.ReadAll(io.LimitReader(in, maxBodyBytes+1))
	if len(body) > maxBodyBytes {
		err = fmt.Errorf("--file %s is larger than %s", file, format.Size(maxBodyBytes))
	}
	return body, err
}

// yieldLines returns the error of a read.
func yieldLines(in io.Reader, yield func([]byte, error) bool) error {
	text, err := decodeMarked(in)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(text)
	lines.Buffer(nil, maxBodyBytes)
	for lines.Scan() && lines.Err() == nil { // after an error the line is incomplete
		if line := lines.Bytes(); len(line) > 0 && !yield(line, nil) {
			return nil
		}
	}
	return lines.Err()
}

// interruptible lets a signal end a blocked read. The abandoned read ends with the process.
type interruptible struct {
	ctx context.Context
	r   io.Reader
}

func (i interruptible) Read(p []byte) (int, error) {
	type result struct {
		n   int
		err error
	}
	buf, done := make([]byte, len(p)), make(chan result, 1) // 1: an abandoned read does not block
	go func() {
		n, err := i.r.Read(buf)
		done <- result{n, err}
	}()
	select {
	case r := <-done:
		return copy(p, buf[:r.n]), r.err
	case <-i.ctx.Done():
		return 0, i.ctx.Err()
	}
}
