package replication

import (
	"context"
	"net"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/protocol"
)

// startStaticSlave begins the slave role in a group without failover.
func (r *Replica) startStaticSlave() error {
	return r.startSlave(&Role{Epoch: r.lastEpoch(), RouteID: r.env.ID}, ha.ReceiverConfig{
		Incarnation: newIncarnation(), Promises: localEpochs{r.state}, Dial: r.dialRegisteredMaster, FromLastFile: r.cfg.FromLastFile,
	})
}

// startSlave completes cfg and starts replicating the log and the metadata.
func (r *Replica) startSlave(role *Role, cfg ha.ReceiverConfig) error {
	cfg.Cluster = r.env.Cluster
	cfg.Group = r.env.Name
	cfg.ID = r.env.ID
	cfg.Heartbeat = r.cfg.Heartbeat
	cfg.Housekeeping = r.cfg.Housekeeping
	cfg.Redial = r.cfg.Redial
	cfg.Log, cfg.OnEvent = replicaLog{r}, r.onLinkEvent
	r.forgetLostRecords()
	tasks := r.newRoleTasks()
	cfg.Dial = r.dialWhenWritable(tasks.Context(), cfg.Dial, cfg.LossEpoch)
	receiver, err := ha.NewReceiver(cfg)
	if err != nil {
		return err
	}
	r.role.Store(role)
	r.receiver.Store(receiver)
	r.metaSynced.Store(false)
	r.masterFirst.Store(0)
	r.meta.Demote()
	if r.Failover() {
		tasks.Go(r.announceRole)
	}
	tasks.Go(receiver.Run)
	tasks.Go(r.syncMetadata)
	return nil
}

// forgetLostRecords lowers the confirmed position to the end of the log. A power loss or corruption
// may have removed confirmed records, which the master must send again. With failover,
// nextIncarnation does this.
func (r *Replica) forgetLostRecords() {
	if end := r.storage.Written(); !r.Failover() && !r.storage.ReadOnly() && r.state.confirmed.Load() > end {
		if err := r.state.lowerConfirmed(end); err != nil {
			r.env.Log.Error("confirmed position not persisted", "err", err)
		}
	}
}

// dialRegisteredMaster dials the cached address of the master, and queries the
// name servers again if that fails.
func (r *Replica) dialRegisteredMaster(ctx context.Context) (net.Conn, error) {
	select {
	case <-r.hooks.Started: // else a master that has lost its log could not query this slave's epochs
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if at := r.registrar.Master(); at != nil {
		if conn, err := r.dialStream(ctx, at.HA); err == nil {
			return conn, nil
		}
	}
	r.registrar.ForgetMaster()
	at, err := r.registrar.FindMaster(ctx)
	if err != nil {
		return nil, err
	}
	return r.dialStream(ctx, at.HA)
}

// RedialMaster makes a disconnected slave without failover look for its master now.
func (r *Replica) RedialMaster() {
	if receiver := r.receiver.Load(); receiver != nil && !r.Failover() && !receiver.Status().Connected {
		r.registrar.ForgetMaster()
		receiver.Hurry()
	}
}

// OnTopicDropped is the store's hook for a topic deletion in the log. With failover a restart
// dispatches old deletions again. At a master the request handler updates the metadata.
func (r *Replica) OnTopicDropped(topic string, position int64) {
	if !r.Role().Master {
		r.meta.TopicDropped(topic, position, !r.Failover() || position > max(r.state.confirmed.Load(), r.state.saved.Load().DropsApplied))
	}
}

// slaveRouteID returns a slave's ID in the routes. The master always registers as
// 0, so member 0 takes the master's own ID while it is a slave.
func slaveRouteID(member, master int64) int64 {
	if member == protocol.MasterID {
		return master
	}
	return member
}
