package transfer

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
)

const backupHelp = `Copies the data of a running PocketMQ cluster to DIR on this machine, while sends
and consumers continue. To restore, start pocketmq serve -dir on a copy of DIR.

The backup holds every message, timer, open transaction, table value, offset and
POP acknowledgement that was confirmed before the command began, in all namespaces.
DIR must be new, empty or an incomplete backup. No server starts from a backup
that was interrupted. The copy is verified. One with corrupt records is kept for
inspect --salvage, and the command fails. Progress goes to standard error.`

// BackupResult is what backup prints.
type BackupResult struct {
	Dir    string   `json:"dir"`
	Groups []string `json:"brokerGroups"`
	Bytes  int64    `json:"bytes"`
}

func BackupCommand(env *command.Env) *cobra.Command {
	f, opts := &operate.ClientFlags{Env: env}, pocketmq.BackupOptions{}
	cmd := f.Define(f.Command(&cobra.Command{
		Use: "backup DIR", Short: "copy the data of a running cluster to a directory", Long: backupHelp, Args: command.WantArgs("directory"),
		Example: "  pocketmq backup ./backups/monday",
	}, func(ctx context.Context, s *operate.Session, args []string) error {
		if f.Namespace != "" {
			return command.Usagef("a backup holds all namespaces: remove --namespace")
		}
		var shown time.Time
		opts.Progress = func(done, total int64) {
			if time.Since(shown) >= time.Second || done == total {
				shown = time.Now()
				fmt.Fprintf(s.Env.Err, "copied %s of %s (%d%%)\n", format.Size(done), format.Size(total), 100*done/total)
			}
		}
		dir := format.ExpandHome(args[0])
		groups, size, err := s.Admin.Backup(ctx, dir, opts)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("backed up %s (%s) to %s", strings.Join(groups, ", "), format.Size(size), dir)
		return s.Show(BackupResult{dir, groups, size}, format.NewTable("").Add(text))
	}))
	cmd.Flags().BoolVar(&opts.SkipAbsent, "skip-absent", false, "succeed although a broker group of another process is stopped")
	cmd.ValidArgsFunction = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	return cmd
}
