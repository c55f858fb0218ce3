package replication

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
)

// OnWritten is the store's hook for each write, in order. It does not block.
func (r *Replica) OnWritten(position int64) {
	if slaves := r.slaves.Load(); slaves != nil {
		slaves.Written(position)
	}
}

// OnSynced is the store's hook for each fsync of the log. It does not block.
func (r *Replica) OnSynced(position int64) {
	if slaves := r.slaves.Load(); slaves != nil {
		slaves.Durable(position)
	}
	r.synced.Changed(node.Everything)
}

// startStaticMaster begins the master role in a group without failover.
func (r *Replica) startStaticMaster(ctx context.Context) error {
	saved := r.state.saved.Load()
	replaced := r.state.fromBackup || r.storage.Written() == 0 && min(r.lastEpoch(), saved.Epoch) == 0 // a backup has promised no epoch
	mayLackData := replaced || saved.LostTables != 0
	hadSlave := r.cfg.SlaveHasLog || saved.Restoring
	if !hadSlave && mayLackData && r.cfg.GroupSize == 0 {
		hadSlave = r.hooks.HadSlave(ctx)
	}
	r.noTableSource.Store(!hadSlave)
	if saved.Restoring || replaced && hadSlave {
		r.logCopy.Store(mustCopy)
	} else if replaced {
		r.logCopy.Store(mayCopy)
	}
	interrupted := r.meta.Interrupted(saved.LostTables) // before the config creates their topics again
	if r.state.topicsLost && !saved.Restoring {
		if err := r.meta.InferTopicsAfter(0); err != nil {
			r.env.Log.Error("topics were not restored from their messages: create them again", "err", err, risk.Stalled())
		}
	}
	if err := r.meta.CreateConfiguredTopics(); err != nil {
		return err
	}
	tasks := r.newRoleTasks()
	if r.Standalone() {
		r.role.Store(&Role{Master: true, Epoch: r.lastEpoch()})
		r.beginStaticRun()
		r.meta.Begin(r.lastEpoch(), interrupted)
		r.startServices(tasks)
		return nil
	}
	l := r.listener.open()
	slaves, err := r.prepareEpoch(ctx, false, func() {})
	if err != nil {
		// Serve reads meanwhile. Appends must wait: a slave may hold records of the old
		// epoch that this log has lost.
		r.store().AwaitEpoch()
	}
	r.meta.Begin(r.lastEpoch(), interrupted)
	if slaves != nil {
		r.startServices(tasks)
		tasks.Go(func(ctx context.Context) { r.serveReplicas(ctx, slaves, l) })
		return nil
	}
	r.role.Store(&Role{Master: true, Epoch: r.lastEpoch()})
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		r.noteNoEpoch(err)
	}
	services := node.NewTasks(tasks.Context())
	r.startServices(services)
	tasks.Go(func(ctx context.Context) { r.serveReplicasLater(ctx, l, services, err != nil) })
	return nil
}

var (
	errAwaitsSlave = errors.New("it may have lost synchronously replicated messages and waits to restore them: " +
		"start its slaves, or restart it with AsyncReplication to discard them")
	errAwaitsLog = errors.New("its directory is empty or a backup, and it waits to restore its log: " +
		"start its slaves, with empty directories to discard their messages")
)

// AwaitsLog returns a wire error until the master has restored the log of a slave, whose tables it lacks until then.
func (r *Replica) AwaitsLog() error {
	if !r.awaitsLog() {
		return nil
	}
	return protocol.Errorf(protocol.ServiceNotAvailable, "%s: %v", r.env.Node(), *cmp.Or(r.noEpoch.Load(), &errAwaitsLog))
}

// LacksRecords returns a wire error while the master waits for records that only its slaves may have.
func (r *Replica) LacksRecords() error {
	if cause := r.noEpoch.Load(); cause != nil && errors.Is(*cause, errAwaitsSlave) {
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s: %v", r.env.Node(), *cause)
	}
	return r.AwaitsLog()
}

// prepareEpoch restores what the master has lost and begins an epoch, which costs a log
// file. It begins none for a log that was never replicated, unless a slave has connected or
// sends wait for one. It calls beforeRestore ahead of any change of the log.
func (r *Replica) prepareEpoch(ctx context.Context, connected bool, beforeRestore func()) (*ha.Slaves, error) {
	asked, err := r.restoreFromSlaves(ctx, beforeRestore)
	switch {
	case err != nil:
		return nil, err
	case r.storage.ReadOnly():
		return nil, r.store().Err()
	case !asked && r.awaitsLog():
		return nil, errAwaitsLog
	case !asked && r.mustAsk():
		return nil, errAwaitsSlave
	}
	r.beginStaticRun()
	// A new log may replace a lost one, whose epochs only a slave knows.
	neverSawSlave := !asked && !connected && r.lastEpoch() == 0
	if neverSawSlave && (!r.cfg.Sync || r.state.newLog) {
		return nil, nil
	}
	return r.beginStaticEpoch(ctx)
}

// The values of Replica.staticRun, in their order.
const (
	runNotBegun int32 = iota
	runUnsaved        // see saveStaticRun
	runSaved
)

// beginStaticRun precedes the first append of a master without failover.
func (r *Replica) beginStaticRun() {
	r.logCopy.CompareAndSwap(mustCopy, noCopy)
	if r.staticRun.Load() != runNotBegun {
		return
	}
	if r.state.tailLost || r.meta.OffsetsLowered {
		r.meta.SuspectLostTail(r.storage.Written()+1, r.lastEpoch())
	}
	r.staticRun.Store(runUnsaved)
	if err := r.saveStaticRun(); err != nil { // a full disk must not prevent reads
		r.env.Log.Error("replication state not persisted", "err", err)
	}
}

// saveStaticRun saves the start of this run unless it is saved. Until then the file may describe
// a clean shutdown, which would hide the loss of unsynced records at the next start.
func (r *Replica) saveStaticRun() error {
	if r.staticRun.Load() != runUnsaved {
		return nil
	}
	err := errors.Join(r.meta.PersistLostTail(), r.meta.SaveLowered())
	if err == nil {
		err = r.state.beginStaticRun(r.cfg.SyncFlush)
	}
	if err == nil {
		r.staticRun.Store(runSaved)
	}
	return err
}

// serveReplicasLater begins an epoch when the first slave connects. If sends are waiting for
// the epoch, it also tries every second. It owns the tasks of the master services, which
// must not run during a restore.
func (r *Replica) serveReplicasLater(ctx context.Context, l *epochListener, services *node.Tasks, waiting bool) {
	defer func() { services.Stop(nil) }()
	for {
		var retry <-chan time.Time
		if waiting {
			retry = time.After(time.Second)
		}
		var first net.Conn
		select {
		case first = <-l.conns:
		case <-retry:
		case <-ctx.Done():
			return
		}
		slaves, err := r.prepareEpoch(ctx, first != nil, func() {
			services.Stop(nil)
			services = nil
		})
		if services == nil && err == nil {
			services = node.NewTasks(ctx)
			r.startServices(services)
		}
		if slaves != nil {
			r.noEpoch.Store(nil)
			l.first = first
			r.serveReplicas(ctx, slaves, l)
			return
		}
		if first != nil {
			_ = first.Close() // the slave redials
		}
		if err != nil && ctx.Err() == nil {
			waiting = true
			r.noteNoEpoch(err)
		}
	}
}

func (r *Replica) noteNoEpoch(err error) {
	if old := r.noEpoch.Swap(&err); old == nil || (*old).Error() != err.Error() {
		r.env.Log.Error("cannot begin a log epoch: slaves are not served until it succeeds", "err", err, risk.Unprotected())
	}
}

// beginStaticEpoch begins an epoch, so that slaves can tell new records from
// those that this log held at the same positions before a crash.
func (r *Replica) beginStaticEpoch(ctx context.Context) (*ha.Slaves, error) {
	promises := localEpochs{r.state}
	epoch := max(r.lastEpoch(), promises.Highest()) + 1
	if err := promises.Promise(ctx, epoch); err != nil {
		return nil, err
	}
	if err := r.store().BeginEpoch(ctx, epoch); err != nil {
		return nil, err
	}
	r.meta.Lead(epoch)
	r.role.Store(&Role{Master: true, Epoch: epoch})
	in := ha.InSyncConfig{Epoch: epoch}
	if r.cfg.Sync {
		in.Acks = ha.AckCount
	}
	return r.trackSlaves(in)
}

// trackSlaves creates the master's side of replication for an epoch that has begun.
func (r *Replica) trackSlaves(in ha.InSyncConfig) (*ha.Slaves, error) {
	in.ID, in.End, in.MaxLag = r.env.ID, r.storage.Written(), r.cfg.MaxLag
	in.InSyncReplicas, in.MinInSync = r.cfg.InSyncReplicas, r.cfg.MinInSyncReplicas
	slaves, err := ha.NewSlaves(ha.SlavesConfig{
		Cluster: r.env.Cluster, Group: r.env.Name, Log: replicaLog{r}, InSync: in, SyncFlush: r.confirmsSynced(),
		Heartbeat: r.cfg.Heartbeat, Housekeeping: r.cfg.Housekeeping, TransferBytes: r.cfg.TransferBytes,
		OnEvent: r.onLinkEvent, OnConfirmed: r.onConfirmed,
		OnAsk: func(ha.Change) { r.elections.Ask() },
		OnAck: func() { r.env.Watch.Changed(node.Roles) },
	})
	if err != nil {
		return nil, err
	}
	r.slaves.Store(slaves)
	slaves.Written(r.storage.Written()) // covers writes that OnWritten has just missed
	return slaves, nil
}

// confirmsSynced reports whether a record is confirmed only once the master has synced it.
// That is all that an asynchronous master without failover promises, and its slaves keep it.
func (r *Replica) confirmsSynced() bool {
	return r.cfg.SyncFlush || !r.cfg.Sync && !r.Failover() && !r.cfg.Ephemeral
}

func (r *Replica) serveReplicas(ctx context.Context, slaves *ha.Slaves, l net.Listener) {
	if err := slaves.Serve(ctx, l); err != nil {
		r.env.Log.Error("replication to slaves stopped", "err", err, risk.Unprotected())
	}
}

func (r *Replica) startServices(tasks *node.Tasks) {
	for _, s := range r.hooks.Services {
		s.Start(tasks)
	}
}

// onConfirmed makes records readable once the whole in-sync set has them. Without
// failover they are readable when written.
func (r *Replica) onConfirmed(position int64) {
	if !r.Failover() {
		return
	}
	if err := r.store().SetConfirmed(position); err != nil && !r.stopping() {
		r.env.Log.Error("confirmed records are not readable: resigning", "position", position, "err", err)
		r.elections.Resign()
	}
	r.confirmed.Changed(node.Everything)
}
