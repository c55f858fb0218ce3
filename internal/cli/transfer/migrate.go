package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/migrate"
)

const migrateExitCodes = `  0  success
  1  a request failed, a line is bad, or something was not carried
  2  usage error`

// migrateProgressInterval is the time between two lines of progress.
const migrateProgressInterval = 2 * time.Second

func MigrateCommand(env *command.Env) *cobra.Command {
	var opts migrate.Options
	var timeout time.Duration
	var json, quiet bool
	sides := []*operate.ClientFlags{{Env: env, Side: "from"}, {Env: env, Side: "to"}}
	cmd := &cobra.Command{
		Use: "migrate --from NAMESRV --to NAMESRV", Short: "copy topics, groups, messages and offsets to another cluster",
		Long: `Copies topics, group settings, messages, offsets, timers, retries and dead letters between
PocketMQ and Apache RocketMQ clusters. The source is not changed. Run it again to continue
after an interruption, or to catch up. Stop producers and consumers before the last run.`,
		Example: `  pocketmq migrate --from 127.0.0.1:9876 --to rocketmq:9876 --dry-run
  pocketmq migrate --from 127.0.0.1:9876 --to rocketmq:9876 --topic orders,payments`,
		Args: command.WantArgs(), Annotations: map[string]string{command.ExitCodes: migrateExitCodes}, ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var sessions []*operate.Session
			for _, f := range sides {
				if f.NameServers == nil {
					return command.Usagef("missing --%s", f.Side)
				}
				f.Timeout = timeout
				s, err := f.Open(cmd.Context())
				if err != nil {
					return command.UsageError{Err: err}
				}
				defer s.Close()
				sessions = append(sessions, s)
			}
			opts.Progress = progressTo(env.Err, quiet)
			report, err := migrate.Run(cmd.Context(), sessions[0].Config, sessions[1].Config, opts)
			failed := sessions[0]
			if side := (interface{ AtTarget() bool })(nil); errors.As(err, &side) && side.AtTarget() {
				failed = sessions[1]
			}
			return showReport(cmd.Context(), env.Out, json, opts.DryRun, report, failed.Explain(err))
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	sides[0].DefineNameServers(flags, "from", "", "name server `ADDRS` of the source, as a:9876;b:9876")
	sides[1].DefineNameServers(flags, "to", "", "name server `ADDRS` of the target")
	flags.Func("topic", "copy only the `TOPICS`, as a,b, and the groups that read them (default: all)", topicsFlag(&opts.Topics))
	defineRunFlags(cmd, &opts, &quiet)
	flags.BoolVar(&json, "json", false, "print JSON")
	operate.DefineTimeout(flags, &timeout)
	for _, f := range sides {
		f.DefineAccess(flags)
		f.DefineTLS(flags)
	}
	return cmd
}

func ExportCommand(env *command.Env) *cobra.Command {
	var opts migrate.Options
	var quiet bool
	var file string
	f := &operate.ClientFlags{Env: env}
	cmd := f.Command(&cobra.Command{
		Use: "export [TOPIC...]", Short: "write messages as JSON Lines",
		Long: `Writes the stored and the scheduled messages of topics, one JSON object on each line. Without
TOPIC it writes all topics except retry topics. The counts go to standard error.`,
		Example: `  pocketmq export orders -o orders.jsonl
  pocketmq export orders | pocketmq import -n rocketmq:9876`,
	}, func(ctx context.Context, s *operate.Session, args []string) (err error) {
		out := env.Out
		if file != "" && file != "-" && !opts.DryRun {
			lazy := &lazyFile{path: format.ExpandHome(file)}
			defer func() { err = cmp.Or(err, lazy.close(err == nil)) }()
			out = lazy
		}
		opts.Topics, opts.Progress = args, progressTo(env.Err, quiet)
		report, err := migrate.Export(ctx, s.Config, out, opts)
		if quiet && err == nil && !s.JSON {
			return nil
		}
		return showReport(ctx, env.Err, s.JSON, opts.DryRun, report, err)
	})
	cmd.Annotations[command.ExitCodes], cmd.ValidArgsFunction = migrateExitCodes, f.Completion((*operate.Session).TopicNames)
	cmd.Flags().StringVarP(&file, "output", "o", "", "write to `FILE` (default: standard output)")
	defineRunFlags(cmd, &opts, &quiet)
	return f.Define(cmd)
}

// lazyFile creates its file at the first write, so that a mistyped topic overwrites nothing.
type lazyFile struct {
	path string
	file *os.File
}

func (l *lazyFile) Write(b []byte) (n int, err error) {
	if l.file == nil {
		if l.file, err = vfs.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return 0, err
		}
	}
	return l.file.Write(b)
}

// close creates the file if it must exist and nothing was written.
func (l *lazyFile) close(create bool) (err error) {
	if create {
		_, err = l.Write(nil)
	}
	if l.file == nil {
		return err
	}
	return cmp.Or(err, l.file.Close())
}

func ImportCommand(env *command.Env) *cobra.Command {
	var opts migrate.ImportOptions
	var quiet bool
	f := &operate.ClientFlags{Env: env}
	cmd := f.Command(&cobra.Command{
		Use: "import [FILE]", Short: "store the messages of JSON Lines",
		Long: `Stores the messages that export or consume --json has written, and creates their topics.
Without FILE it reads standard input. It skips the lines that an earlier import has stored,
and stops at the first bad line. A line has at most 128 MiB.`,
		Example: `  pocketmq import orders.jsonl
  pocketmq import orders.jsonl --into replay --new-ids`,
		Args: command.OptionalArg,
	}, func(ctx context.Context, s *operate.Session, args []string) error {
		in := env.In
		if len(args) == 1 && args[0] != "-" {
			file, err := os.Open(format.ExpandHome(args[0]))
			if err != nil {
				return err
			}
			defer file.Close()
			in = file
		} else if env.Terminal {
			fmt.Fprintln(env.Err, "reading JSON Lines from the terminal; end them with Ctrl-D")
		}
		// A blocked read of standard input must not outlast a signal.
		piped, fill := io.Pipe()
		defer piped.Close()
		defer context.AfterFunc(ctx, func() { fill.CloseWithError(ctx.Err()) })()
		go func() {
			_, err := io.Copy(fill, in)
			fill.CloseWithError(err)
		}()
		opts.Progress = progressTo(env.Err, quiet)
		report, err := migrate.Import(ctx, s.Config, piped, opts)
		return showReport(ctx, env.Out, s.JSON, opts.DryRun, report, err)
	})
	cmd.Annotations[command.ExitCodes], cmd.ValidArgsFunction = migrateExitCodes, nil
	cmd.Flags().Func("topic", "store only the lines of the `TOPICS`, as a,b (default: all)", topicsFlag(&opts.Topics))
	cmd.Flags().StringVar(&opts.Into, "into", "", "store every message in `TOPIC`")
	cmd.Flags().BoolVar(&opts.NewIDs, "new-ids", false, "give the messages new IDs and born times, and skip none")
	defineRunFlags(cmd, &opts.Options, &quiet)
	return f.Define(cmd)
}

// topicsFlag refuses an empty list, which would select everything.
func topicsFlag(topics *[]string) func(string) error {
	return func(text string) error {
		names := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ';' || r == ' ' })
		if len(names) == 0 {
			return errors.New("want one or more topics, such as orders,payments")
		}
		*topics = append(*topics, names...)
		return nil
	}
}

func defineRunFlags(cmd *cobra.Command, opts *migrate.Options, quiet *bool) {
	cmd.Flags().BoolVar(&opts.DryRun, "dry-run", false, "read and count, but write nothing")
	cmd.Flags().BoolVarP(quiet, "quiet", "q", false, "print no progress")
}

// progressTo returns a migrate.Options.Progress that prints a line every migrateProgressInterval.
func progressTo(w io.Writer, quiet bool) func(done, total int64) {
	last := time.Now()
	return func(done, total int64) {
		switch {
		case quiet || time.Since(last) < migrateProgressInterval:
			return
		case total > 0:
			fmt.Fprintf(w, "read %d of %d messages (%d%%)\n", done, total, 100*done/total)
		default:
			fmt.Fprintf(w, "read %d lines\n", done)
		}
		last = time.Now()
	}
}

// showReport prints a report, if there is one, and returns the command's error.
func showReport(ctx context.Context, w io.Writer, json, dryRun bool, r *migrate.Report, err error) error {
	switch {
	case r == nil && ctx.Err() != nil:
		return errors.New("interrupted; run the command again")
	case r == nil:
		return err
	case err != nil:
		err = fmt.Errorf("%w: the report names %s", migrate.ErrIncomplete, format.Count(int64(len(r.Missing)), "item"))
	}
	if json {
		return cmp.Or(format.WriteJSON(w, r), err)
	}
	copied := map[bool]string{false: "COPIED", true: "TO COPY"}[dryRun]
	topics := format.NewTable("TOPIC | KIND | SOURCE | TARGET | " + copied)
	for _, t := range r.Topics {
		topics.Add(t.Topic, "stored", t.Messages.Source, t.Messages.Target, t.Messages.Copied)
		if t.Scheduled != (migrate.Count{}) {
			topics.Add(t.Topic, "scheduled", t.Scheduled.Source, t.Scheduled.Target, t.Scheduled.Copied)
		}
	}
	tables := []*format.Table{topics}
	groups := format.NewTable("GROUP | REMAINING AT SOURCE | AT TARGET")
	notes := format.NewTable("")
	for _, g := range r.Groups {
		groups.Add(g.Group, g.Source, map[bool]string{false: fmt.Sprint(g.Target)}[dryRun])
	}
	for _, text := range r.Warnings {
		notes.Add("warning: " + text)
	}
	for _, text := range r.Missing {
		notes.Add("not carried: " + text)
	}
	if dryRun {
		notes.Add("dry run: nothing was written")
	}
	if len(r.Groups) > 0 {
		tables = append(tables, groups)
	}
	if len(notes.Rows) > 0 {
		tables = append(tables, notes)
	}
	return cmp.Or(format.WriteTables(w, tables...), err)
}
