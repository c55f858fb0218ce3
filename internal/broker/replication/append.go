package replication

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/concurrency/deadline"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Wait selects what Append waits for.
type Wait int

const (
	// WaitConfigured waits as the flush and replication modes require.
	WaitConfigured Wait = iota
	// WaitIfFailover is WaitConfigured, but waits for slaves only if one of them
	// could be elected, and not after a flush timeout.
	WaitIfFailover
	// NoWait returns after the local write.
	NoWait
)

// Appended describes a stored batch.
type Appended struct {
	Position, QueueOffset int64 // of its first record
	StoreTime             time.Time
	FlushTimedOut         bool
	ReplicaErr            error // why too few slaves have acknowledged it
}

// Options are those of one Append. The other fields are those of store.AppendOptions.
type Options struct {
	Wait      Wait
	SyncLater bool
	Purpose   store.Purpose
	Serves    int64
	Callers   int
}

// Append writes a batch to the master's log. Its errors are wire errors.
func (r *Replica) Append(ctx context.Context, batch *store.Batch, opts Options) (Appended, error) {
	if r.meta.Topics.HasUnlogged() { // the next master must have the topic of each message
		if _, err := r.meta.LogChanges(); err != nil {
			return Appended{}, err
		}
	}
	return r.append(ctx, batch, opts)
}

func (r *Replica) append(ctx context.Context, batch *store.Batch, opts Options) (_ Appended, err error) {
	wait := opts.Wait
	role, slaves := r.Role(), r.slaves.Load() // once: the broker may be fenced during the write
	tooFewReplicas, noWait := false, wait == NoWait
	if !noWait {
		if tooFewReplicas, err = r.checkReplicas(slaves); err != nil {
			return Appended{}, err
		}
	}
	_ = r.saveStaticRun() // Persist reports the error; on a full disk the append fails too
	records, bytes := int64(batch.Len()), int64(batch.Bytes())
	at, err := r.store().Append(ctx, batch, store.AppendOptions{
		NoWait: noWait, SyncLater: opts.SyncLater, Purpose: opts.Purpose, Serves: opts.Serves, Callers: opts.Callers,
	})
	if err != nil && !errors.Is(err, store.ErrFlushTimeout) {
		return Appended{}, r.writeError(err)
	}
	if opts.Purpose == store.ForMessage {
		r.sentBytes.Add(bytes)
	}
	a := Appended{Position: at.Position, QueueOffset: at.QueueOffset, StoreTime: at.StoreTime, FlushTimedOut: err != nil}
	switch {
	case !r.cfg.Sync, noWait, wait == WaitIfFailover && (!r.Failover() || a.FlushTimedOut):
	case wait == WaitConfigured && tooFewReplicas:
		a.ReplicaErr = r.slaveNotAvailable()
	default:
		a.ReplicaErr = r.awaitAcks(ctx, role, slaves, at.Position+records-1)
	}
	return a, nil
}

// SentBytes returns the size of the new messages that this run has appended.
func (r *Replica) SentBytes() int64 { return r.sentBytes.Load() }

// writeError is Storage.WriteError, with the reason for a missing epoch.
func (r *Replica) writeError(err error) error {
	if cause := r.noEpoch.Load(); cause != nil && errors.Is(err, store.ErrNoEpoch) {
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s does not accept messages yet: %v; reads continue", r.env.Node(), *cause)
	}
	return r.storage.WriteError(err)
}

// CheckAppend returns the error with which a send would be refused now. With
// tooFewReplicas it would be stored, but not acknowledged by enough slaves.
func (r *Replica) CheckAppend() (tooFewReplicas bool, err error) {
	role := r.Role()
	if !role.Master {
		return false, r.notMaster(protocol.CodeSendMessage)
	}
	if err := r.CheckLease(role); err != nil {
		return false, err
	}
	if r.LacksRecords() != nil {
		return false, r.writeError(store.ErrNoEpoch)
	}
	return r.checkReplicas(r.slaves.Load())
}

// checkReplicas enforces MinInSyncReplicas. Java: IN_SYNC_REPLICAS_NOT_ENOUGH.
func (r *Replica) checkReplicas(slaves *ha.Slaves) (tooFewReplicas bool, err error) {
	minimum := r.cfg.MinInSyncReplicas
	switch {
	case !r.cfg.Sync:
		return false, nil
	case slaves == nil && r.Failover():
		return false, r.notMaster(protocol.CodeSendMessage)
	case slaves == nil && minimum > 1:
		return false, protocol.Errorf(protocol.SystemError, "%s: slaves are not served, see the log (BrokerConfig.MinInSyncReplicas is %d); nothing is stored",
			protocol.RemarkInSync, minimum)
	case slaves == nil:
		return r.cfg.InSyncReplicas > 1, nil
	}
	if err = slaves.MayAppend(); err == nil {
		return false, nil
	}
	if few, ok := errors.AsType[*ha.TooFewError](err); minimum > 1 && !(ok && few.Enough) {
		return false, protocol.Errorf(protocol.SystemError, "%s: %v (BrokerConfig.MinInSyncReplicas is %d); nothing is stored; check the slaves",
			protocol.RemarkInSync, err, minimum)
	}
	return true, nil
}

// awaitAcks waits until enough slaves have acknowledged a position and, with failover,
// until that has made it readable here.
func (r *Replica) awaitAcks(ctx context.Context, role *Role, slaves *ha.Slaves, position int64) error {
	if slaves == nil {
		return nil // no epoch has begun, and checkReplicas needs no slave
	}
	now := time.Now()
	limit := beforeDeadline(ctx, now, r.cfg.AckTimeout)
	var limited deadline.Context
	limited.Set(ctx, now.Add(limit))
	defer limited.End()
	err := slaves.Wait(&limited, position)
	switch {
	case err == nil:
		_ = r.awaitConfirmed(&limited, role, position) // the record is safe whether or not this master serves it
		return nil
	case errors.Is(err, ha.ErrStopped):
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s is no longer the master of %s, or is closed; the message may or may not be kept",
			r.env.Node(), r.env.Name)
	case errors.Is(err, context.Canceled):
		return context.Canceled
	}
	return protocol.Errorf(protocol.FlushSlaveTimeout, "stored at %s, but not acknowledged by its slaves within %v: %v",
		r.env.Name, limit.Round(time.Millisecond), err)
}

// beforeDeadline shortens a wait so that the caller gets the cause instead of a timeout, after
// which a producer's retry would create a duplicate.
func beforeDeadline(ctx context.Context, now time.Time, limit time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return min(limit, end.Sub(now)*9/10)
	}
	return limit
}

// Limited runs a step that waits in Sync or AwaitDispatched while it blocks other requests.
// With failover, those wait for as long as a required slave is down.
func (r *Replica) Limited(ctx context.Context, step func(context.Context) error) error {
	if !r.Failover() {
		return step(ctx)
	}
	limit := beforeDeadline(ctx, time.Now(), r.cfg.FlushTimeout+r.cfg.AckTimeout)
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := step(limited)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return protocol.Errorf(protocol.FlushSlaveTimeout, "the change is incomplete, because the log of %s was not flushed and replicated within %v: "+
			"check its slaves, and repeat the change", r.env.Name, limit.Round(time.Millisecond))
	}
	return err
}

func (r *Replica) slaveNotAvailable() error {
	return protocol.Errorf(protocol.SlaveNotAvailable, "stored on the master of %s, but too few slaves are connected "+
		"(BrokerConfig.InSyncReplicas is %d, including the master)", r.env.Name, r.cfg.InSyncReplicas)
}

// AwaitDurable waits for everything written so far, as the flush and replication modes
// require of a send. Its errors are wire errors.
func (r *Replica) AwaitDurable(ctx context.Context) error {
	role := r.Role()
	slaves := r.slaves.Load()
	written := r.storage.Written()
	if r.cfg.SyncFlush {
		limited, cancel := context.WithTimeout(ctx, r.cfg.FlushTimeout)
		defer cancel()
		switch err := r.store().Sync(limited); {
		case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
			return protocol.Errorf(protocol.FlushDiskTimeout, "stored at %s, but not flushed within %v", r.env.Name, r.cfg.FlushTimeout)
		case err != nil:
			return r.storage.WriteError(err)
		}
	}
	if !r.cfg.Sync {
		return nil
	}
	if tooFewReplicas, err := r.checkReplicas(slaves); tooFewReplicas || err != nil {
		return r.slaveNotAvailable()
	}
	return r.awaitAcks(ctx, role, slaves, written)
}

// Sync makes the master's log durable and, with failover, waits until every
// electable member has it.
func (r *Replica) Sync(ctx context.Context) error {
	role, written := r.Role(), r.storage.Written()
	if err := r.store().Sync(ctx); err != nil {
		return err
	}
	return r.awaitConfirmed(ctx, role, written)
}

// AwaitDispatched waits until the records of all finished appends are dispatched. It
// fails if the broker stops being master first.
func (r *Replica) AwaitDispatched(ctx context.Context) error {
	if r.cfg.SyncFlush {
		return r.storage.WriteError(r.Sync(ctx))
	}
	return r.awaitConfirmed(ctx, r.Role(), r.storage.Written())
}

// AwaitOtherSync gives other requests some time to sync a position. It starts no fsync, and returns
// at once if records are dispatched without one.
func (r *Replica) AwaitOtherSync(ctx context.Context, position int64, limit time.Duration) {
	if !r.cfg.SyncFlush || r.cfg.Ephemeral {
		return
	}
	synced, unsubscribe := r.synced.Subscribe(node.Everything)
	defer unsubscribe()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for r.store().Positions().Synced < position {
		select {
		case <-synced:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// awaitConfirmed waits, with failover, until a position is confirmed and dispatched.
func (r *Replica) awaitConfirmed(ctx context.Context, role *Role, position int64) error {
	if !r.Failover() {
		return nil
	}
	var changed <-chan struct{}
	for {
		dispatched := r.store().Positions().Dispatched // first: a slave's log may hold other records
		switch {
		case r.Role() != role || !role.Master:
			return protocol.Errorf(protocol.ServiceNotAvailable, "%s %s is no longer the master of %s", protocol.RemarkRole, r.env.Node(), r.env.Name)
		case dispatched >= position:
			return nil
		case changed == nil:
			var unsubscribe func()
			changed, unsubscribe = r.confirmed.Subscribe(node.Everything)
			defer unsubscribe()
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
