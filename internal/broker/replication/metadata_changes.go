package replication

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// AppendChange is the hook that writes a metadata record.
func (r *Replica) AppendChange(body []byte) error {
	batch := r.store().NewBatch()
	if err := errors.Join(r.meta.RequireFormat(), batch.Add(&message.Record{
		Topic: r.env.Name, SysFlag: message.FlagTransactionRollback, PreparedTransactionOffset: statemark.Metadata.Closing(0),
		BornTime: time.Now().UnixMilli(), BornHost: r.addr, StoreHost: r.addr, Body: body,
	})); err != nil {
		return err
	}
	// Records that free the disk may have to follow it.
	_, err := r.append(r.env.Tasks.Context(), batch, Options{Wait: NoWait, Purpose: store.ForCleaning})
	return err
}

// ReplicateChanges makes the metadata changes so far as durable as an acknowledged message.
// Call it between BeginWrite and EndWrite. Its errors are wire errors.
func (r *Replica) ReplicateChanges(ctx context.Context) error {
	if _, err := r.meta.LogChanges(); err != nil {
		return err
	}
	return r.awaitChanges(ctx)
}

// ReplicateCommit is ReplicateChanges after a commit, most of which need no record. It does
// not fail the commit or wait for absent slaves, so that consumption continues without them.
func (r *Replica) ReplicateCommit(ctx context.Context, wait bool) {
	if !r.meta.HasUnlogged() {
		return
	}
	if _, err := r.BeginWrite(protocol.CodeUpdateConsumerOffset); err != nil {
		return // a slave passes its commits to the next master
	}
	defer r.EndWrite()
	logged, err := r.meta.LogChanges()
	if tooFew, refused := r.checkReplicas(r.slaves.Load()); logged && wait && !tooFew && refused == nil {
		err = r.awaitChanges(ctx)
	}
	if err != nil && ctx.Err() == nil {
		r.env.Log.Warn("a metadata change is not replicated yet", "err", err)
	}
}

// ConfirmChanges is ReplicateChanges outside a write. It fails at once if too few slaves are connected.
func (r *Replica) ConfirmChanges(ctx context.Context) error {
	if r.Role().Master && !r.Failover() {
		return nil // no other master follows
	}
	if err := r.confirmChanges(ctx); r.handoverEpoch.Load() == 0 {
		return err
	}
	return nil // the next master copies the tables
}

func (r *Replica) confirmChanges(ctx context.Context) error {
	if _, err := r.BeginWrite(protocol.CodeUpdateConsumerOffset); err != nil {
		return err
	}
	defer r.EndWrite()
	if _, err := r.meta.LogChanges(); err != nil {
		return err
	}
	if tooFew, refused := r.checkReplicas(r.slaves.Load()); tooFew || refused != nil {
		return r.slaveNotAvailable()
	}
	return r.awaitChanges(ctx)
}

func (r *Replica) awaitChanges(ctx context.Context) error {
	if !r.Failover() || !r.cfg.Sync {
		return nil
	}
	role, slaves := r.Role(), r.slaves.Load()
	if slaves == nil {
		return r.notMaster(protocol.CodeSendMessage)
	}
	return r.awaitAcks(ctx, role, slaves, r.storage.Written())
}

// OnStateChanged is the store's hook for state records, after the machines have applied them.
func (r *Replica) OnStateChanged(c store.StateChange) {
	if c.Record != nil && statemark.KindOf(c.Record) == statemark.Metadata {
		r.meta.Machine.Notify(c.Position, !r.Role().Master && c.Position > r.state.confirmed.Load())
	}
}
