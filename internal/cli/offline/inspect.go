package offline

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/store"
)

const inspectHelp = `Verifies every record and state file in the data directory of a broker, or of a
whole cluster (serve -dir). Prints each broker's identity, commit-log files, queues
and checkpoint, and each problem with its remedy. A long run reports its progress
to standard error.
A queue's MIN is its first offset, and MAX is the offset of its next message.

Stop the broker first, or inspect a consistent copy. A directory in use is
refused. Only --salvage changes anything.

--salvage prints a repair plan and asks for confirmation. Readable records keep
their positions. Lost records are marked, and consumers skip them. The original
files and a report are saved in DIR/salvage-TIME. An interrupted salvage can be
repeated.`

const inspectExitCodes = `  0  no action needed: the store is intact, was salvaged, or has only a torn
     write that the next start truncates
  1  action needed
  2  usage error, or the directory is in use or inaccessible`

// options are the flags of inspect.
type options struct {
	json, all, salvage, yes bool
}

// report is what --json prints for a broker.
type report struct {
	*store.Inspection
	Applied *applied `json:"applied,omitempty"`
}

// applied describes a finished salvage.
type applied struct {
	Dir   string            `json:"folder"` // with the copies and the report
	After *store.Inspection `json:"after"`  // the directory inspected again
}

// exitCode is that of the directory as it is now.
func (r *report) exitCode() int {
	last := r.Inspection
	if r.Applied != nil {
		last = r.Applied.After
	}
	if needsAction(last.Findings) {
		return command.ExitFindings
	}
	return command.ExitClean
}

// clusterReport is what --json prints for a cluster.
type clusterReport struct {
	Dir      string          `json:"dir"`
	Brokers  []*report       `json:"brokers"`
	Findings []store.Finding `json:"findings"` // of name servers and controllers
}

func InspectCommand(env *command.Env) *cobra.Command {
	var opt options
	cmd := &cobra.Command{
		Use: "inspect DIR", Short: "verify or repair a data directory", Long: inspectHelp,
		Example: `  pocketmq inspect ./data/broker-a-0
  pocketmq inspect --json ./data/broker-a-0
  pocketmq inspect --salvage --yes ./data/broker-a-0`,
		Annotations: map[string]string{command.ExitCodes: inspectExitCodes},
		RunE: func(cmd *cobra.Command, dirs []string) error {
			switch {
			case len(dirs) == 0:
				return command.Usagef("missing data directory")
			case len(dirs) > 1:
				return command.Usagef("want one data directory, got %d", len(dirs))
			case opt.yes && !opt.salvage:
				return command.Usagef("--yes requires --salvage")
			case opt.json && opt.salvage && !opt.yes:
				return command.Usagef("--json cannot prompt for confirmation: add --yes")
			}
			code, err := opt.inspect(cmd.Context(), env, format.ExpandHome(dirs[0]))
			if err != nil {
				code = command.ExitError
			}
			return command.ExitStatus{Code: code, Err: err}
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.BoolVar(&opt.json, "json", false, `print one JSON object: the fields of store.Inspection and, after a salvage, "applied" with "folder" and "after". `+
		`For a cluster: "dir", those objects as "brokers", and "findings"`)
	flags.BoolVar(&opt.all, "all", false, "do not shorten the lists of files, queues and gaps")
	flags.BoolVar(&opt.salvage, "salvage", false, "make a corrupt log writable again")
	flags.BoolVar(&opt.yes, "yes", false, "salvage without asking; required without a terminal")
	return cmd
}

func (opt options) inspect(ctx context.Context, env *command.Env, dir string) (code int, err error) {
	out := bufio.NewWriter(env.Out)
	defer func() { err = cmp.Or(err, out.Flush()) }()
	if err := datadir.CheckComplete(dir); err != nil {
		return 0, err
	}
	if members, _ := datadir.Members(dir); len(members) > 0 && !datadir.HasLog(dir) { // else store.Inspect explains
		return opt.inspectCluster(ctx, env, out, dir, members)
	}
	r, err := opt.inspectBroker(ctx, env, out, dir)
	if err != nil {
		return 0, err
	}
	if opt.json {
		err = format.WriteJSON(out, r)
	}
	return r.exitCode(), err
}

// inspectCluster continues after a broker that cannot be inspected, and returns its error.
func (opt options) inspectCluster(ctx context.Context, env *command.Env, out *bufio.Writer, dir string, members []datadir.Member) (code int, _ error) {
	findings, err := checkClusterState(dir)
	if err != nil {
		return 0, err
	}
	if needsAction(findings) {
		code = command.ExitFindings
	}
	all := clusterReport{Dir: dir, Brokers: []*report{}, Findings: append([]store.Finding{}, findings...)}
	t := text{w: out, all: opt.all}
	var errs []error
	var summary strings.Builder
	for _, m := range members {
		verdict := "not inspected"
		if r, err := opt.inspectBroker(ctx, env, out, m.Dir); ctx.Err() != nil {
			return 0, ctx.Err()
		} else if err != nil {
			errs = append(errs, err)
		} else {
			all.Brokers, code = append(all.Brokers, r), max(code, r.exitCode())
			verdict = map[int]string{command.ExitClean: "no action needed", command.ExitFindings: "action needed"}[r.exitCode()]
			if !opt.json {
				t.printf("\n")
			}
		}
		fmt.Fprintf(&summary, "  %s: %s\n", format.Printable(filepath.Base(m.Dir)), verdict)
	}
	if opt.json {
		return code, errors.Join(append(errs, format.WriteJSON(out, all))...)
	}
	t.printf("cluster      %s\n%s\nstate files of name servers and controllers\n", dir, &summary)
	t.findings(findings)
	return code, errors.Join(errs...)
}

// inspectBroker inspects one broker and salvages it on request. It prints all but JSON.
func (opt options) inspectBroker(ctx context.Context, env *command.Env, out *bufio.Writer, dir string) (*report, error) {
	if err := out.Flush(); err != nil {
		return nil, err
	}
	found, err := examine(ctx, env, dir)
	if err != nil {
		return nil, err
	}
	t := text{w: out, all: opt.all}
	if opt.json {
		t.w = io.Discard
	}
	t.inspection(found)
	r := &report{Inspection: found}
	if !opt.salvage {
		return r, nil
	}
	t.plan(found)
	if err := out.Flush(); err != nil {
		return nil, err
	}
	if r.Applied, err = opt.apply(ctx, env, found); r.Applied != nil {
		t.applied(found.Salvage, r.Applied)
	}
	return r, err
}

// examine checks a broker's store and state files.
func examine(ctx context.Context, env *command.Env, dir string) (*store.Inspection, error) {
	found, err := store.InspectWithProgress(ctx, dir, ProgressPrinter(env.Err, dir))
	if err != nil {
		return nil, err
	}
	state, err := checkStateFiles(filepath.Join(found.Dir, "config"), true)
	found.Findings = append(found.Findings, state...)
	if needsAction(state) {
		found.Opens = store.OpensRefused
	}
	return found, err
}

// ProgressInterval is the time before the first progress line, and between two.
const ProgressInterval = 2 * time.Second

func ProgressPrinter(w io.Writer, dir string) func(store.InspectProgress) {
	last := time.Now()
	return func(p store.InspectProgress) {
		if time.Since(last) >= ProgressInterval {
			last = time.Now()
			fmt.Fprintf(w, "%s: checking %s, %d%%\n", dir, p.Pass, 100*p.Done/p.Total)
		}
	}
}

// apply runs a salvage plan once the user has confirmed it. nil means that nothing was done.
func (opt options) apply(ctx context.Context, env *command.Env, found *store.Inspection) (*applied, error) {
	if found.Salvage == nil {
		return nil, nil
	}
	if !opt.yes {
		if !env.Terminal {
			return nil, errors.New("cannot confirm the salvage without a terminal: add --yes")
		}
		if yes, err := confirm(env, "Salvage now? [y/N] "); !yes || err != nil {
			return nil, err
		}
	}
	saved, err := found.Salvage.Apply(ctx)
	if err != nil {
		return nil, err
	}
	after, err := examine(ctx, env, found.Dir)
	if err != nil {
		return nil, err
	}
	return &applied{Dir: saved, After: after}, nil
}

// confirm prompts the user, and reports whether the reply is yes.
func confirm(env *command.Env, prompt string) (bool, error) {
	if _, err := io.WriteString(env.Out, prompt); err != nil {
		return false, err
	}
	reply, err := bufio.NewReader(env.In).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	reply = strings.ToLower(strings.TrimSpace(reply))
	return reply == "y" || reply == "yes", nil
}
