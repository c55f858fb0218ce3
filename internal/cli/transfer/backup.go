package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pocketmq/pocketmq/internal/backup"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
	"github.com/pocketmq/pocketmq/protocol"
)

const backupHelp = `Copies the data of a running PocketMQ cluster to DIR on this machine, while sends
and consumers continue. To restore, start pocketmq serve -dir on a copy of DIR.

The backup holds every message, timer, open transaction, table value, offset and
POP acknowledgement that was confirmed before the command began, in all namespaces.
DIR must be new, empty or an incomplete backup. No server starts from a backup
that was interrupted. Progress goes to standard error.`

// BackupResult is what backup prints.
type BackupResult struct {
	Dir    string   `json:"dir"`
	Groups []string `json:"brokerGroups"`
	Bytes  int64    `json:"bytes"`
}

func BackupCommand(env *command.Env) *cobra.Command {
	f, skipAbsent := &operate.ClientFlags{Env: env}, false
	cmd := f.Define(f.Command(&cobra.Command{
		Use: "backup DIR", Short: "copy the data of a running cluster to a directory", Long: backupHelp, Args: command.WantArgs("directory"),
		Example: "  pocketmq backup ./backups/monday",
	}, func(ctx context.Context, s *operate.Session, args []string) error {
		if f.Namespace != "" {
			return command.Usagef("a backup holds all namespaces: remove --namespace")
		}
		groups, err := s.BrokerGroups(ctx)
		if err != nil {
			return err
		}
		result := BackupResult{Dir: format.ExpandHome(args[0])}
		if err := backup.Write(result.Dir, func(w *backup.Writer) error {
			if !skipAbsent {
				if err := checkNoneAbsent(ctx, s, groups); err != nil {
					return err
				}
			}
			return result.copyAll(ctx, s, w, groups)
		}); err != nil {
			return fmt.Errorf("%s: %w", result.Dir, err)
		}
		return s.Show(result, format.NewTable("").Add(fmt.Sprintf("backed up %s (%s) to %s", strings.Join(result.Groups, ", "), format.Size(result.Bytes), result.Dir)))
	}))
	cmd.Flags().BoolVar(&skipAbsent, "skip-absent", false, "succeed although a broker group of another process has recently left the routes")
	cmd.ValidArgsFunction = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)
	return cmd
}

// copyAll reads from one master per server process: each sends all broker groups of its process.
func (r *BackupResult) copyAll(ctx context.Context, s *operate.Session, w *backup.Writer, groups []protocol.BrokerData) error {
	if len(groups) == 0 {
		return fmt.Errorf("no broker is registered at %s", strings.Join(s.NameServers, ", "))
	}
	for _, g := range groups {
		if slices.Contains(r.Groups, g.BrokerName) {
			continue
		}
		shown := time.Time{}
		m, err := w.Copy(ctx, &backupReader{ctx: ctx, session: s, addr: operate.ReadableAddr(g.Addrs)}, func(done, total int64) {
			if time.Since(shown) >= time.Second || done == total {
				shown = time.Now()
				fmt.Fprintf(s.Env.Err, "copied %s of %s (%d%%)\n", format.Size(done), format.Size(total), 100*done/total)
			}
		})
		if err != nil {
			return err
		}
		r.Groups, r.Bytes = append(r.Groups, m.Groups...), r.Bytes+m.Size()
	}
	return nil
}

// checkNoneAbsent fails if a broker group has recently left the routes. Every broker has a topic
// with its cluster's name.
func checkNoneAbsent(ctx context.Context, s *operate.Session, groups []protocol.BrokerData) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	for _, g := range groups {
		absent, err := s.Direct.AbsentBrokers(ctx, g.Cluster)
		if len(absent) > 0 {
			return fmt.Errorf("broker group %s has no running master, so the backup would lack its messages; start it, or add --skip-absent if it was removed", absent[0])
		}
		if err != nil && !errors.Is(err, protocol.ErrNotSupported) {
			return err
		}
	}
	return nil
}

// backupReader reads a backup.Stream from a broker.
type backupReader struct {
	ctx     context.Context
	session *operate.Session
	addr    string

	offset int64 // of the next request
	chunk  protocol.ReadBackupResponse
}

func (r *backupReader) Read(b []byte) (int, error) {
	for len(r.chunk.Data) == 0 {
		if r.chunk.Last {
			return 0, io.EOF
		}
		next, err := operate.Request(r.ctx, r.session, r.addr, &protocol.ReadBackupRequest{Offset: r.offset})
		if err != nil {
			return 0, err
		}
		r.chunk, r.offset = *next, r.offset+int64(len(next.Data))
	}
	n := copy(b, r.chunk.Data)
	r.chunk.Data = r.chunk.Data[n:]
	return n, nil
}
