package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// firstRetry is the first back-off after a failed metadata sync or registration.
const firstRetry = 50 * time.Millisecond

// What a slave has done with its tables since its start.
const (
	tablesLoaded  = iota
	tablesRewound // to the start of a new log; see prepareTablesForLog
	tablesCopied  // from a whole snapshot
)

// LacksTables reports whether a slave has lost a table or begun a log, and not saved a whole snapshot since.
func (r *Replica) LacksTables() bool {
	return r.tables.Load() == tablesRewound || r.state.saved.Load().LostTables != 0
}

// metadataLink is a slave's request connection to its master.
type metadataLink struct {
	addr   string
	conn   protocol.Conn // nil = not connected
	syncer *metadata.Syncer
}

// close also drops the tables that were fetched and not yet imported.
func (l *metadataLink) close() {
	if l.conn != nil {
		_ = l.conn.Close() // no request is pending
	}
	*l = metadataLink{}
}

// syncMetadata runs at a slave. It syncs when the log connects and then every
// SyncInterval, and imports pending tables as the log advances.
func (r *Replica) syncMetadata(ctx context.Context) {
	var link metadataLink
	defer link.close()
	timer := time.NewTimer(r.cfg.SyncInterval)
	defer timer.Stop()
	var backoff time.Duration
	for failing := false; ; {
		full := true
		var advanced <-chan struct{}
		if link.conn != nil && link.syncer.Pending() {
			advanced = r.advanced
		}
		select {
		case <-ctx.Done():
			return
		case <-advanced:
			full = false
		case <-r.syncNow:
		case <-timer.C:
		}
		starting := r.groupStarting()
		err := r.syncOnce(ctx, &link, full, false)
		if _, responded := errors.AsType[*protocol.Error](err); err != nil && !responded {
			link.close()
			r.registrar.ForgetMaster()
		}
		if full && !r.metaSynced.Swap(true) {
			r.env.Watch.Changed(node.Roles)
		}
		switch {
		case err != nil:
			backoff = min(max(2*backoff, firstRetry), r.cfg.SyncRetry, r.cfg.SyncInterval)
			timer.Reset(backoff)
		case full:
			backoff = 0
			timer.Reset(r.cfg.SyncInterval)
		}
		if starting && errors.Is(err, protocol.ErrNoRoute) {
			continue
		}
		if err != nil && !failing && ctx.Err() == nil {
			r.logLostPeer("metadata sync from master failed", "err", err)
		}
		failing = err != nil
	}
}

// prepareTablesForLog precedes a log whose queues start at the given offsets. The tables may lack changes that
// are in none of its records. With failover the slave copies them, because it may be elected. Otherwise
// they count as lost until the next sync, for which replication does not wait.
func (r *Replica) prepareTablesForLog(ctx context.Context, queues []store.QueueStart) (err error) {
	if r.Failover() {
		var link metadataLink
		defer link.close()
		err = r.syncOnce(ctx, &link, true, true)
	} else if r.env.ID != protocol.MasterID { // restoreFrom knows what a master has lost
		err = r.store().WithReserve(func() error { return r.state.setLost(metadata.AllTables, 0) })
	}
	if err != nil {
		return fmt.Errorf("metadata of the master: %w", err)
	}
	if err := cmp.Or(r.meta.Rewind(queues), r.store().WithReserve(r.Persist)); err != nil {
		return err
	}
	r.tables.Store(tablesRewound)
	return nil
}

// masterClientAddr returns where the master serves requests. serving means that it has accepted
// this slave's connection, so its tables are final even if no name server knows it.
func (r *Replica) masterClientAddr(ctx context.Context, serving bool) (string, error) {
	if role := r.Role(); serving && role.MasterHA != "" {
		if addr := r.cfg.Controller.ClientAddr(role.MasterID); addr != "" {
			return addr, nil
		}
	}
	master, err := r.registrar.FindMaster(ctx)
	if err != nil {
		return "", err
	}
	return master.Client, nil
}

// syncOnce connects if necessary. Unless full, it only imports pending tables. first is
// for prepareTablesForLog, whose master has accepted this slave's connection.
func (r *Replica) syncOnce(ctx context.Context, link *metadataLink, full, first bool) error {
	status, _ := r.MasterLink()
	if errors.Is(status.Err, ha.ErrConfirmedMissing) || errors.Is(status.Err, ha.ErrDiverged) || errors.Is(status.Err, ha.ErrOldEpoch) {
		return status.Err // the tables belong to the log that the slave keeps
	}
	if r.storage.ReadOnly() {
		return r.store().Err() // so do these, until the log is copied again
	}
	addr, err := r.masterClientAddr(ctx, first || status.Connected)
	if err != nil {
		return err
	}
	if err := r.restoring.LockContext(ctx); err != nil { // a second copy then omits what the first has brought
		return err
	}
	defer r.restoring.Unlock()
	timeout := max(r.cfg.SyncInterval, time.Second)
	if link.conn == nil || link.addr != addr {
		link.close()
		ctx, cancel := context.WithTimeout(ctx, timeout)
		conn, err := r.dialBroker(ctx, addr)
		cancel()
		if err != nil {
			return err
		}
		*link = metadataLink{addr, conn, r.meta.NewSyncer(conn, timeout, r.noteCopy)}
	}
	if !full {
		return link.syncer.InstallPending(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start, end, err := r.readMasterLog(limited, link.conn) // before the tables, which then are as new as its deletions
	if _, responded := errors.AsType[*protocol.Error](err); err != nil && !responded {
		return err
	}
	syncErr := link.syncer.Sync(ctx, status.MasterEnd, first)
	if store.IsDiskFull(syncErr) && start > r.store().Positions().Min { // a restart with old tables would keep the disk full
		syncErr = r.store().WithReserve(r.meta.Persist)
	}
	if err := errors.Join(err, syncErr); err != nil {
		return err
	}
	r.masterEnd.Store(end)
	if r.masterFirst.Swap(start) != start && start > r.store().Positions().Min {
		r.store().DeleteExpired()
	}
	return nil
}

// noteCopy follows the installation of a whole snapshot. Lost or rewound tables are restored once it is saved.
func (r *Replica) noteCopy() error {
	if r.LacksTables() || r.storage.Written() == 0 {
		if err := r.store().WithReserve(func() error { return cmp.Or(r.meta.Persist(), r.Persist()) }); err != nil {
			return err
		}
		defer r.env.Watch.Changed(node.Roles)
	}
	r.tables.Store(tablesCopied)
	return r.state.setLost(0, metadata.AllTables)
}

// readMasterLog copies the pauses of the master's log, and returns its first and last position.
func (r *Replica) readMasterLog(ctx context.Context, master protocol.Handler) (first, end int64, _ error) {
	log, err := protocol.Call(ctx, master, &protocol.ReadReplicaRequest{})
	switch {
	case errors.Is(err, protocol.ErrNotSupported): // an old master or a custom transport: the slave's rules decide
		return math.MaxInt64, math.MaxInt64, nil
	case err != nil:
		return 0, 0, fmt.Errorf("start of the master's log: %w", err)
	}
	r.store().AddPauses(log.Pauses)
	return log.First, log.End, nil
}

// MasterFirst returns the position at which the master's log began at a slave's last metadata
// sync, or 0. If that blocks a deletion for lack of space, the next sync starts at once.
func (r *Replica) MasterFirst(wanted store.Deletion) int64 {
	first := r.masterFirst.Load()
	if first <= wanted.Last && wanted.Reason == store.DeletedForSpace {
		node.Signal(r.syncNow)
	}
	return first
}

// Released is the store's hook of that name. A subscription that began after the master's deletion would
// keep those records here, and with them all later files, because only a master moves records.
func (r *Replica) Released() int64 {
	first := r.masterFirst.Load()
	role, at := r.Role(), r.store().Positions()
	hasMastersCopies := min(at.Dispatched, at.Synced) >= r.masterEnd.Load()
	if role.Master || role.Fenced || !hasMastersCopies {
		return 0
	}
	return first
}
