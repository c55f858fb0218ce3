package replication

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// watchHealth makes a master with failover resign when it has been unable to take messages,
// or to register, for LeaseExpire, and the other replicas would do better.
func (r *Replica) watchHealth(ctx context.Context) {
	var (
		seen     int64        // how far the log was stored at the last tick
		waiting  time.Time    // since when appends have waited for more; zero = none do
		impaired time.Time    // of the first refusal or stall since a timely write
		stalled  bool         // at the last tick
		listed   = time.Now() // when a name server last had this master, or it was none
	)
	node.Every(ctx, r.cfg.LeaseRenew, func(ctx context.Context, _ time.Time) {
		now := time.Now()
		if !r.Role().Master || !r.registrar.Unlisted() {
			listed = now
		} else if now.Sub(listed) >= r.cfg.LeaseExpire {
			r.resignIfReplaceable(ctx, errUnlisted)
			listed = time.Now()
			return
		}
		stored, pending := r.progress()
		if stored != seen && !stalled || !r.Role().Master {
			impaired = time.Time{}
		}
		if stored != seen || !pending {
			waiting = time.Time{}
		}
		if pending && waiting.IsZero() {
			waiting = now
		}
		seen, stalled = stored, pending && now.Sub(waiting) >= r.cfg.AckTimeout/2
		cause := r.storage.Err()
		if cause == nil && stalled {
			cause = errSlowDisk
		}
		if _, err := r.checkReplicas(r.slaves.Load()); cause == nil && err != nil && r.Role().Master {
			cause = errNoSlaves
		}
		switch {
		case cause == nil:
		case impaired.IsZero():
			impaired = now
		case now.Sub(impaired) >= r.cfg.LeaseExpire:
			r.resignIfReplaceable(ctx, cause)
			impaired = time.Time{}
		}
	})
}

// progress returns how far the log is stored as sends require, and whether more waits.
func (r *Replica) progress() (stored int64, pending bool) {
	st := r.store()
	at := st.Positions()
	stored = at.Written
	if r.cfg.SyncFlush || st.Behind() != nil {
		stored = at.Synced
	}
	return stored, st.Assigned() > stored
}

var (
	errSlowDisk = errors.New("writes to its disk take too long")
	errNoSlaves = errors.New("too few slaves are connected")
	errUnlisted = errors.New("it reaches no name server, so clients cannot find it")
)

func (r *Replica) resignIfReplaceable(ctx context.Context, cause error) {
	others, electable := r.cfg.Controller.Others(r.env.ID)
	if !electable {
		return
	}
	partitioned, unlisted := errors.Is(cause, errNoSlaves), errors.Is(cause, errUnlisted)
	responding, _ := r.dialPeers(ctx, protocol.ReadReplicaRequest{ProbeDisk: !partitioned, ProbeNameServers: unlisted})
	closePeers(responding)
	replaceable := len(responding) > 0 // replicas often share a disk
	if partitioned {
		replaceable = len(responding) == 0 && len(others) >= r.cfg.MinInSyncReplicas
	}
	if replaceable && unlisted { // after the peers, or a name server that has just returned would cost an election
		_, reached := r.listedSlaves(ctx)
		replaceable = !reached
	}
	// Without a lease the controller replaces it anyway, and as a slave it would serve stale reads.
	if role := r.Role(); replaceable && role.Master && r.CheckLease(role) == nil {
		r.env.Log.Warn("the master cannot accept messages: resigning", "err", cause)
		r.handOver(ctx)
	}
}
