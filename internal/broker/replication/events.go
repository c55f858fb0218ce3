package replication

import (
	"errors"
	"io"
	"log/slog"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/internal/transport/neterr"
	"github.com/pocketmq/pocketmq/protocol"
)

// Events receives replication events. Its methods must not block.
type Events interface {
	LinkEvent(ha.Event)
	Elected(epoch int64)
	StoreFenced(err error)
}

// onLinkEvent handles an event from either end of a replication link.
func (r *Replica) onLinkEvent(event ha.Event) {
	log := r.env.Log
	switch e := event.(type) {
	case ha.SlaveConnected:
		log.Info("slave connected", "slave", e.ID, "addr", e.Addr, "position", e.Position, "restarted", e.Anew)
	case ha.SlaveDisconnected:
		level := node.LostPeerLevel(r.cfg.Closing)
		if r.stopping() || r.slaves.Load() == nil {
			level = slog.LevelInfo // the master ended the link
		}
		log.Log(r.env.Tasks.Context(), level, "slave disconnected", "slave", e.ID, "addr", e.Addr, "err", e.Err)
	case ha.HigherEpoch:
		log.Warn("a slave has a later epoch", "slave", e.ID, "epoch", e.Epoch)
		if r.Failover() {
			r.elections.Observe(e.Epoch)
		}
	case ha.MasterConnected:
		if !r.Failover() { // else the controller has named the epoch
			r.role.Store(&Role{Epoch: e.Epoch, RouteID: r.env.ID})
		}
		log.Info("replicating from the master", "master", e.ID, "addr", e.Addr, "epoch", e.Epoch, "position", e.Position)
		node.Signal(r.syncNow)
	case ha.MasterDisconnected:
		if r.Failover() && errors.Is(e.Err, ha.ErrTooFarBehind) {
			log.Warn("the log is too far behind the master and is discarded", "err", e.Err)
			r.renounce()
		}
		if r.groupStarting() && (errors.Is(e.Err, io.EOF) || neterr.IsReset(e.Err) || errors.Is(e.Err, protocol.ErrUnreachable)) {
			log.Info("waiting for the master", "addr", e.Addr, "retry", e.Retry)
		} else {
			r.logLostPeer("cannot replicate from the master", "addr", e.Addr, "err", e.Err, "retry", e.Retry)
		}
	case ha.Truncated:
		if e.Confirmed > 0 {
			log.Warn("confirmed messages truncated after an unclean election", "from", e.From, "to", e.To, "epoch", e.Epoch, "confirmed", e.Confirmed,
				risk.Lost())
		} else {
			log.Warn("log truncated to match the master", "from", e.From, "to", e.To, "epoch", e.Epoch)
		}
	case ha.Restarted:
		r.renounced.Store(false)
		log.Warn("log cleared and restarted from the master", "from", e.From, "position", e.Position, "epoch", e.Epoch, "err", e.Err)
	}
	r.events.LinkEvent(event)
	r.env.Watch.Changed(node.Roles)
}
