package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq/store"
)

const inspectHelp = `Verifies every record in a broker's data directory. Prints the broker's identity,
commit-log files, queues and checkpoint, and each problem with its remedy.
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

// report is what --json prints.
type report struct {
	*store.Inspection
	Applied *applied `json:"applied,omitempty"`
}

// applied tells of a salvage that has been done.
type applied struct {
	Folder string            `json:"folder"` // with the copies and the report
	After  *store.Inspection `json:"after"`  // the folder inspected again
}

func inspectCommand(env *environment) *cobra.Command {
	var opt options
	cmd := &cobra.Command{
		Use: "inspect DIR", Short: "verify or repair a data directory", Long: inspectHelp,
		Example: `  pocketmq inspect ./data/broker-a-0
  pocketmq inspect --json ./data/broker-a-0
  pocketmq inspect --salvage --yes ./data/broker-a-0`,
		Annotations: map[string]string{exitCodes: inspectExitCodes},
		RunE: func(cmd *cobra.Command, dirs []string) error {
			switch {
			case len(dirs) == 0:
				return usagef("missing data directory")
			case len(dirs) > 1:
				return usagef("want one data directory, got %d", len(dirs))
			case opt.yes && !opt.salvage:
				return usagef("--yes requires --salvage")
			case opt.json && opt.salvage && !opt.yes:
				return usagef("--json cannot prompt for confirmation: add --yes")
			}
			code, err := opt.inspect(cmd.Context(), env, dirs[0])
			if err != nil {
				code = exitError
			}
			return exitStatus{code, err}
		},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.BoolVar(&opt.json, "json", false, `print one JSON object: the fields of store.Inspection and, after a salvage, "applied" with "folder" and "after"`)
	flags.BoolVar(&opt.all, "all", false, "do not shorten the lists of files, queues and gaps")
	flags.BoolVar(&opt.salvage, "salvage", false, "make a corrupt log writable again")
	flags.BoolVar(&opt.yes, "yes", false, "salvage without asking; required without a terminal")
	return cmd
}

func (opt options) inspect(ctx context.Context, env *environment, dir string) (int, error) {
	found, err := store.Inspect(ctx, dir)
	if err != nil {
		return 0, err
	}
	out := bufio.NewWriter(env.out)
	t := text{w: out, all: opt.all}
	if !opt.json {
		t.inspection(found)
	}
	result := report{Inspection: found}
	last := found
	if opt.salvage {
		if !opt.json {
			t.plan(found)
		}
		if err := out.Flush(); err != nil {
			return 0, err
		}
		done, err := opt.apply(ctx, env, found)
		if err != nil {
			return 0, err
		}
		if done != nil {
			result.Applied, last = done, done.After
			if !opt.json {
				t.applied(found.Salvage, done)
			}
		}
	}
	if opt.json {
		enc := json.NewEncoder(out)
		enc.SetIndent("", "  ")
		if err := enc.Encode(result); err != nil {
			return 0, err
		}
	}
	if err := out.Flush(); err != nil {
		return 0, err
	}
	if slices.ContainsFunc(last.Findings, func(f store.Finding) bool { return !f.Harmless }) {
		return exitFindings, nil
	}
	return exitClean, nil
}

// apply carries out the plan of a salvage when somebody has agreed. nil means
// that nothing was done.
func (opt options) apply(ctx context.Context, env *environment, found *store.Inspection) (*applied, error) {
	if found.Salvage == nil {
		return nil, nil
	}
	if !opt.yes {
		if !env.terminal {
			return nil, errors.New("cannot confirm the salvage without a terminal: add --yes")
		}
		if yes, err := ask(env, "Salvage now? [y/N] "); !yes || err != nil {
			return nil, err
		}
	}
	folder, err := found.Salvage.Apply(ctx)
	if err != nil {
		return nil, err
	}
	after, err := store.Inspect(ctx, found.Dir)
	if err != nil {
		return nil, err
	}
	return &applied{Folder: folder, After: after}, nil
}

// ask is false unless the answer is yes.
func ask(env *environment, question string) (bool, error) {
	if _, err := io.WriteString(env.out, question); err != nil {
		return false, err
	}
	answer, err := bufio.NewReader(env.in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}
