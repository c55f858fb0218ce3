package pocketmq

import (
	"context"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/text/risk"
)

// Backup writes the data of the running cluster to dir, which must be new, empty or an incomplete
// backup. StartCluster opens the result as ClusterConfig.Dir. A cluster without a Dir can be backed up too.
//
// The backup is one instant of all broker groups. It holds every message, timer, open transaction,
// table value, offset and POP acknowledgement that was confirmed before the call. Sends, consumers,
// retention and compaction continue meanwhile. Each group is stored once, as its broker 0; restored
// slaves copy it from there. It holds no accounts; see docs/accounts.md. Brokers outside the
// Cluster need Admin.Backup.
//
// The backup is synced to disk when Backup returns nil. StartCluster refuses the directory of one
// that has failed or was interrupted.
//
// Errors: ErrInvalidConfig for a dir that holds anything else; ErrNotMaster if a broker group has no
// running master after the time of an election; store.ErrDamaged for a corrupt log, whose copy stays;
// ctx's error; ErrClosed; file system errors.
//
// It omits the directories of brokers that are no longer configured; see UnconfiguredBroker.
func (c *Cluster) Backup(ctx context.Context, dir string) error {
	return c.whileOpen(ctx, func(ctx context.Context) error {
		err := fmt.Errorf("the cluster is being reset: %w", ErrNotMaster)
		if brokers := c.listedInstances(); len(brokers) > 0 {
			err = brokers[0].Backup(ctx, dir)
		}
		if err != nil {
			return fmt.Errorf("back up cluster %s to %s: %w", c.cfg.Name, dir, err)
		}
		omitted := slices.DeleteFunc(c.Status().Unconfigured, c.isConsumed)
		if len(omitted) > 0 {
			c.nodeLog(c.cfg.Name).Warn("the backup omits brokers that are not configured", "brokers", omitted, risk.Unprotected())
		}
		return nil
	})
}

// BackupOptions configures Admin.Backup.
type BackupOptions struct {
	SkipAbsent bool                    // succeed although a broker group of another process is stopped
	Progress   func(done, total int64) // bytes of the current server process; may be nil
}

// Backup is Cluster.Backup over the network, for all namespaces. Each server process is copied
// at an instant of its own. It returns the broker groups and the size of the backup in bytes.
// AdminConfig.Timeout limits each request. RocketMQ's brokers return ErrNotSupported.
func (a *Admin) Backup(ctx context.Context, dir string, opts BackupOptions) (groups []string, size int64, err error) {
	groups, err = callWithin(ctx, a, perRequest, "back up to "+dir, func(ctx context.Context) (copied []string, err error) {
		copied, size, err = a.impl.Backup(ctx, dir, opts.SkipAbsent, opts.Progress)
		return copied, err
	})
	return groups, size, err
}
