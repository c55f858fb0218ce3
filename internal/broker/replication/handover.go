package replication

import (
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// A planned change of master preserves the metadata as well as the log:
//
//	old master  BeginHandover refuses writes and freezes the master services
//	old master  is fenced, so its metadata no longer changes
//	new master  fetchSnapshot copies the metadata
//	new master  imports it before its first write
//
// BeginHandover and fetchSnapshot each take at most LeaseRenew. After a timeout
// they log a warning, and the outcome is that of an unplanned failover.

// BeginHandover makes a master refuse writes for the rest of its epoch, and waits
// until its slaves have the whole log. abort undoes it.
func (r *Replica) BeginHandover(ctx context.Context) (abort func()) {
	role := r.Role()
	if !r.Failover() || !role.Master {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, r.cfg.LeaseRenew)
	defer cancel()
	r.handoverEpoch.Store(role.Epoch)
	r.writes.Wait(ctx)
	var undo node.Undo
	err := ctx.Err()
	for _, s := range r.hooks.Services {
		if err != nil {
			break
		}
		var thaw func()
		thaw, err = s.Freeze(ctx)
		undo.Add(thaw)
	}
	if err != nil && !r.stopping() {
		r.env.Log.Warn("hands over although its slaves may lack the end of its log: the latest delayed messages may be delivered twice", "err", err)
	}
	undo.Add(func() { r.handoverEpoch.CompareAndSwap(role.Epoch, 0) })
	return undo.Run
}

// Resign hands the master role to an in-sync slave and waits for the election, at
// most LeaseExpire. Without such a slave it does nothing.
func (r *Replica) Resign(ctx context.Context) {
	_, slaves := r.Slaves()
	electable := func(s ha.SlaveStatus) bool { return s.InSync && s.Connected && s.ID != r.env.ID }
	if !r.Failover() || ctx.Err() != nil || !slices.ContainsFunc(slaves, electable) {
		return
	}
	r.handOver(ctx)
}

// handOver resigns and waits for the election, at most LeaseExpire.
func (r *Replica) handOver(ctx context.Context) {
	oldEpoch := r.Role().Epoch
	r.BeginHandover(ctx)
	changed, unsubscribe := r.env.Watch.Subscribe(node.Roles)
	defer unsubscribe()
	timeout := time.After(r.cfg.LeaseExpire)
	r.elections.Resign()
	for role := r.Role(); role.Epoch <= oldEpoch || role.Fenced; role = r.Role() {
		select {
		case <-changed:
		case <-timeout:
			r.env.Log.Warn("no other member has become master in time")
			return
		case <-ctx.Done():
			return
		case <-r.env.Tasks.Context().Done():
			return
		}
	}
}

// fetchSnapshot copies the former master's metadata. The import waits for promote,
// because another member may still be elected.
func (r *Replica) fetchSnapshot(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.LeaseRenew)
	defer cancel()
	r.snapshot = snapshot.Snapshot{}
	conn, err := r.dialBroker(ctx, addr)
	if err != nil {
		return err
	}
	q := protocol.ReadSnapshotRequest{Settings: true, Progress: true, Digest: r.meta.Offsets.Digest()}
	r.snapshot, err = snapshot.Fetch(ctx, conn, q, r.cfg.LeaseRenew)
	_ = conn.Close() // no request is pending
	return err
}
