package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/disk/backup"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// backupAttempts limits how often a backup begins again because a master has stopped or stepped down.
const backupAttempts = 3

// Backup writes the data of this broker's Cluster to dir. This broker may have stopped.
func (b *Broker) Backup(ctx context.Context, dir string) error {
	return backup.Write(dir, func(w *backup.Writer) error {
		for attempt := 1; ; attempt++ {
			stream, err := b.openBackup(ctx)
			if err == nil {
				_, err = w.Copy(ctx, stream, nil)
				stream.Close()
			}
			if !errors.Is(err, store.ErrClosed) || attempt == backupAttempts {
				return err
			}
			if err := w.Restart(); err != nil {
				return err
			}
		}
	})
}

// openBackup begins a backup of all broker groups of the Cluster, or else of this broker.
func (b *Broker) openBackup(ctx context.Context) (*backup.Stream, error) {
	masters, err := b.awaitMasters(ctx)
	if err != nil {
		return nil, err
	}
	stream := new(backup.Stream)
	if b.cfg.ClusterDir != "" {
		shared, err := datadir.SharedFiles(b.cfg.ClusterDir)
		if err != nil {
			return nil, err
		}
		stream.AddFiles("", "", shared)
	}
	_ = masters[0].catchUp.Refresh(ctx) // the other brokers may know the deferred changes too
	for _, master := range masters {
		var slaves []*replication.Replica
		for _, other := range b.cluster() {
			if other != master && other.env.Name == master.env.Name && !other.stopped() {
				slaves = append(slaves, other.replica)
			}
		}
		if err := cmp.Or(master.catchUp.AwaitEntry(ctx, master.listEntry(nil)), master.replica.PrepareBackup(ctx, slaves)); err != nil {
			return nil, err
		}
		stream.AddFiles(master.env.Name, "config", b.cfg.Access.BackupFiles())
		stream.AddFiles(master.env.Name, "config", master.catchUp.BackupFiles())
	}
	return stream, betweenDeletions(ctx, masters, func() error { return addMasters(stream, masters) })
}

// addMasters adds the masters' data. Offsets of all masters precede the snapshots of all logs: a
// message that counts as consumed then has its effects on other broker groups in the backup.
func addMasters(stream *backup.Stream, masters []*Broker) error {
	stores := make([]*store.Store, len(masters))
	for i, m := range masters {
		stores[i] = m.storage.Store()
		stream.AddFiles(m.env.Name, "config", m.meta.ProgressFiles())
	}
	snapshots, err := store.Snapshots(stores...)
	if err != nil {
		return err
	}
	for i, m := range masters {
		end, epoch := snapshots[i].End()
		stream.AddFiles(m.env.Name, "config", m.meta.ConfigFiles(end, epoch))
		stream.AddFiles(m.env.Name, "config", replication.BackupFiles(end))
	}
	for i, m := range masters {
		stream.AddStore(m.env.Name, snapshots[i])
	}
	return nil
}

// betweenDeletions runs f while none of the masters deletes a topic or a group.
func betweenDeletions(ctx context.Context, masters []*Broker, f func() error) (err error) {
	if len(masters) == 0 {
		return f()
	}
	if waitErr := masters[0].meta.BetweenDeletions(ctx, func() { err = betweenDeletions(ctx, masters[1:], f) }); waitErr != nil {
		return waitErr
	}
	return err
}

// cluster returns the brokers of this broker's Cluster, or else only this one.
func (b *Broker) cluster() []*Broker {
	if b.cfg.Siblings == nil {
		return []*Broker{b}
	}
	return b.cfg.Siblings()
}

// awaitMasters returns the master of each broker group, sorted by name. It waits out an election.
func (b *Broker) awaitMasters(ctx context.Context) ([]*Broker, error) {
	changed, unsubscribe := cmp.Or(b.env.Watch, new(node.Watch)).Subscribe(node.Roles) // no elections outside a Cluster
	defer unsubscribe()
	for began := time.Now(); ; {
		all := b.cluster()
		masters := mastersOf(all)
		i := slices.IndexFunc(all, func(m *Broker) bool {
			master := masters[m.env.Name] // a paused one may have been replaced by one that has stopped since
			return master == nil || m.replica.Failover() && m.replica.Role().Epoch > master.replica.Role().Epoch
		})
		if i < 0 {
			return slices.SortedFunc(maps.Values(masters), func(x, y *Broker) int { return cmp.Compare(x.env.Name, y.env.Name) }), nil
		}
		cfg := all[i].cfg.Replication
		wait := time.Until(began.Add(min(cfg.LeaseExpire, time.Hour) + 2*min(cfg.LeaseRenew, time.Hour)))
		if !all[i].replica.Failover() || wait <= 0 {
			return nil, fmt.Errorf("broker group %s has no running master, and any slave may lack acknowledged messages; start the master: %w",
				all[i].env.Name, protocol.ErrNotMaster)
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (b *Broker) readBackup(ctx context.Context, s *node.Session, q *protocol.ReadBackupRequest) (*protocol.ReadBackupResponse, error) {
	data, last, err := b.backups.Read(s, "backup", q.Offset, func() (*node.Stream, error) {
		stream, err := b.openBackup(ctx)
		if err != nil {
			return nil, protocol.Errorf(protocol.SystemError, "%v", err)
		}
		return &node.Stream{Reader: stream, PageSize: backup.ChunkSize, Close: stream.Close}, nil
	})
	if errors.Is(err, store.ErrClosed) {
		return nil, protocol.Errorf(protocol.SystemError, "a master has stopped or stepped down during the backup; start it again")
	} else if err != nil {
		return nil, err
	}
	return &protocol.ReadBackupResponse{Data: data, Last: last}, nil
}
