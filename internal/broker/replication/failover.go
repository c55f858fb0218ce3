package replication

import (
	"context"
	"fmt"
	"net"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/registrar"
	"github.com/pocketmq/pocketmq/internal/broker/snapshot"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// joinElections connects to the controller. The broker stays fenced until the
// controller assigns it a role.
func (r *Replica) joinElections() error {
	lastEpoch, end := r.LogEnd()
	state, stored, err := r.state.nextIncarnation(r.cfg.SyncFlush, end)
	if store.IsDiskFull(err) {
		return fmt.Errorf("%s has a new log, and must save its replication state to join elections: free disk space and restart it: %w", r.env.Node(), err)
	}
	if err != nil {
		return err
	}
	// The first config is in no log record, and this replica may be elected before it has copied a
	// master's tables. The master logs what a later config changes.
	if end == 0 {
		if err := r.meta.ApplyConfig(); err != nil {
			r.env.Log.Error("configured topics not created until the next metadata sync", "err", err)
		}
	}
	r.meta.Follow()
	r.elections = ha.NewParticipant(ha.ParticipantConfig{
		Replica: ha.ReplicaConfig{
			ID: r.env.ID, Addr: r.HAAddr(), ClientAddr: r.addr.String(),
			Lease: r.cfg.LeaseExpire, Renew: r.cfg.LeaseRenew, Unelected: localEpochs{r.state}.Highest(),
		},
		State: state, Unstored: !stored, LastEpoch: lastEpoch, End: end, Duties: transitions{r},
		Dial: func(ctx context.Context) (net.Conn, error) { return r.dialStream(ctx, r.cfg.Controller.Addr()) },
		Unsaved: func(err error) {
			r.env.Log.Error("cannot join elections yet", "err", err)
			r.stateErr.Store(&err)
			r.events.StoreFenced(protocol.Tagged(err.Error(), protocol.ErrFenced, err))
		},
		Connected: func(err error) {
			if err != nil {
				r.logLostPeer("controller unreachable", "err", err)
			}
		},
	})
	r.env.Tasks.Go(r.elections.Run)
	r.env.Tasks.Go(r.watchHealth)
	return nil
}

// transitions implements ha.Duties. The participant calls it from one goroutine.
type transitions struct{ *Replica }

// errFenced, as the cause of a cancellation, makes replication links break off
// without a closing message. The election is waiting.
var errFenced = fmt.Errorf("%w: no role yet", protocol.ErrNotMaster)

// Fence ends the current role. When it returns, the old role writes and
// acknowledges nothing more. The order of the steps is a safety rule.
func (r transitions) Fence() {
	old := r.Role()
	r.role.Store(&Role{Fenced: true, Epoch: old.Epoch, RouteID: old.RouteID})
	slaves := r.slaves.Swap(nil)
	r.confirmed.Changed(node.Everything)
	r.roleTasks.Stop(errFenced) // releases the sends that wait for slaves
	if r.nextListener != nil {
		r.nextListener.close()
	}
	r.announced.Store(false)
	r.roleTasks = nil
	r.nextListener = nil
	r.snapshot = snapshot.Snapshot{}
	for _, s := range r.hooks.Services {
		s.Stop()
	}
	r.receiver.Store(nil)
	if slaves != nil || old.Master {
		r.meta.Offsets.Follow() // later commits are kept for the next master
		r.hooks.Recheck()
		r.writes.Wait(r.env.Tasks.Context())
		r.meta.Follow()
		r.hooks.Demoted()
	}
}

// Follow begins the slave role under an epoch that the broker has promised.
func (r transitions) Follow(epoch, master int64, addr string, lossEpoch int64) {
	first, end := replicaLog(r).Bounds()
	err := r.startSlave(&Role{Epoch: epoch, RouteID: slaveRouteID(r.env.ID, master), MasterHA: addr, MasterID: master}, ha.ReceiverConfig{
		Incarnation: r.Incarnation(), Promises: controllerEpochs{r.elections}, LossEpoch: lossEpoch,
		KeepOld: end >= first && !r.renounced.Load(), // only a new incarnation may drop acknowledged records
		Dial:    func(ctx context.Context) (net.Conn, error) { return r.dialStream(ctx, addr) },
	})
	if err != nil {
		r.env.Log.Error("cannot follow the master", "err", err)
	}
}

// Prepare performs one step of a promotion that the controller has not stored yet.
func (r transitions) Prepare(ctx context.Context, step ha.Do, epoch int64) (err error) {
	switch step {
	case ha.DoCutTail:
		// The store holds whole records only, so there is nothing to cut. Slaves may
		// learn of the election first; their connections wait for Serve.
		r.nextListener = r.listener.open()
	case ha.DoBeginEpoch:
		r.meta.ClampOffsets() // from now on they are reported as offsets of the new epoch
		err = r.store().BeginEpoch(ctx, epoch)
	case ha.DoDispatch, ha.DoClamp:
		// Left to Serve. A member with a shorter log may still be elected, and a
		// dispatched record must never be truncated.
	default:
		err = fmt.Errorf("a promotion has no step %d", step)
	}
	if err != nil {
		r.env.Log.Error("cannot become master", "epoch", epoch, "err", err)
	}
	return err
}

// Serve begins the master role after the controller has stored the election. The
// order of the steps is a safety rule.
func (r transitions) Serve(epoch int64, set []ha.Member, setEpoch int64) error {
	slaves, err := r.promote(epoch, set, setEpoch)
	if err != nil {
		r.env.Log.Error("cannot serve as master", "epoch", epoch, "err", err)
		return err
	}
	r.role.Store(&Role{Master: true, Epoch: epoch})
	if _, err := r.meta.LogChanges(); err != nil {
		r.env.Log.Warn("configured topics are not replicated yet", "err", err)
	}
	r.hooks.Recheck()
	tasks, l := r.newRoleTasks(), r.nextListener
	r.nextListener = nil
	tasks.Go(func(ctx context.Context) { r.serveReplicas(ctx, slaves, l) })
	r.startServices(tasks) // may restore topics
	tasks.Go(r.announceRole)
	r.env.Log.Info("became master", "epoch", epoch)
	r.events.Elected(epoch)
	return nil
}

// promote makes the broker's whole log the group's log and fits the metadata to it.
func (r *Replica) promote(epoch int64, set []ha.Member, setEpoch int64) (*ha.Slaves, error) {
	r.state.markElected()
	r.handoverEpoch.Store(0)
	if err := r.store().SetConfirmed(r.storage.Written()); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.env.Tasks.Context(), r.cfg.LeaseRenew)
	defer cancel()
	if err := r.meta.Install(ctx, r.snapshot); err != nil {
		r.env.Log.Warn("metadata of the former master was not imported", "err", err, risk.Unprotected())
	}
	r.snapshot = snapshot.Snapshot{}
	if err := r.meta.Promote(epoch, r.state.saved.Load().LostTables); err != nil {
		return nil, err
	}
	if err := r.store().SetConfirmed(r.storage.Written()); err != nil { // also the deletions that Promote has finished
		return nil, err
	}
	if err := r.suspectUncleanElection(); err != nil {
		return nil, err
	}
	if !r.cfg.Controller.GroupStarted() { // later this would undo an administrator's changes
		if err := r.meta.CreateConfiguredTopics(); err != nil {
			return nil, err
		}
	}
	in := ha.InSyncConfig{Epoch: epoch, Set: set, SetEpoch: setEpoch, Controlled: true, MaxGone: r.cfg.LeaseExpire}
	if r.cfg.Sync {
		in.Acks, in.AckWithin = ha.AckAll, r.cfg.AckTimeout/2
	}
	return r.trackSlaves(in)
}

// suspectUncleanElection guards readers against the last unclean election, unless retention
// has passed it. A clean election loses nothing that was readable.
func (r *Replica) suspectUncleanElection() error {
	loss := r.elections.LossEpoch()
	if loss == 0 || loss < r.lastEpoch() && r.meta.SuspectsEpoch(loss-1) {
		return nil
	}
	for i, e := range r.store().Epochs() {
		if e.Number >= loss {
			if i == 0 && e.First > 1 && e.Number < r.lastEpoch() {
				return nil
			}
			r.meta.SuspectLostTail(e.First, loss-1)
			return r.meta.PersistLostTail()
		}
	}
	return nil
}

func (r transitions) Inherit(ctx context.Context, _ int64, addr string) {
	if err := r.fetchSnapshot(ctx, addr); err != nil && !r.stopping() {
		r.env.Log.Warn("metadata of the former master was not fetched: its latest changes are lost", "addr", addr, "err", err, risk.Unprotected())
	}
}

func (r transitions) Save(s ha.ReplicaState) error {
	err := r.state.saveElection(s)
	if err == nil {
		r.stateErr.Store(nil)
	}
	return err
}

func (r transitions) Report() (lastEpoch, end int64) { return r.LogEnd() }

func (r transitions) Stored(set []ha.Member, setEpoch int64) {
	if slaves := r.slaves.Load(); slaves != nil {
		slaves.Stored(set, setEpoch)
		r.env.Watch.Changed(node.Roles)
	}
}

func (r transitions) Refused(base int64) {
	if slaves := r.slaves.Load(); slaves != nil {
		slaves.Refused(base)
	}
}

func (r transitions) Asked() (ha.Change, bool) {
	if slaves := r.slaves.Load(); slaves != nil {
		return slaves.Asked()
	}
	return ha.Change{}, false
}

// announceRole registers the broker in its new role until every name server has it.
func (r *Replica) announceRole(ctx context.Context) {
	r.awaitTables(ctx)
	r.registrar.ResetVersions(ctx)
	for backoff := firstRetry; ; backoff = min(2*backoff, r.cfg.LeaseRenew) {
		err := r.registrar.Register(ctx, registrar.Timeout)
		if ctx.Err() != nil {
			return
		}
		first := !r.announced.Swap(true) // an unreachable name server must not block the group
		if (first || err == nil) && r.slaves.Load() != nil {
			r.hooks.MasterAnnounced()
		}
		r.env.Watch.Changed(node.Roles)
		if err == nil || node.Sleep(ctx, backoff) != nil {
			return
		}
	}
}
