package replication

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// A slave whose log opens read-only does not follow: the master would see only the readable
// part. It truncates the rest once the master is known to have it, and copies it again.

// dialWhenWritable returns a dial that first repairs a read-only log. The repair may read much
// of the master's log, so it runs under the role's context. lossEpoch is ha.ReceiverConfig's.
func (r *Replica) dialWhenWritable(
	role context.Context, dial func(context.Context) (net.Conn, error), lossEpoch int64,
) func(context.Context) (net.Conn, error) {
	renounced := r.renounced.Load()
	return func(ctx context.Context) (net.Conn, error) {
		if !r.storage.ReadOnly() {
			return dial(ctx)
		}
		end, damage := r.storage.Written(), r.store().Err()
		if err := r.checkMasterCopy(role, end, lossEpoch); err != nil {
			return nil, fmt.Errorf("this slave's log is corrupt, and is not copied again: %v; "+
				"to discard its records, stop the slave, move its directory away and start it again; to keep them: %w", err, damage)
		}
		if r.Failover() && !renounced { // the shorter log must not win an election
			r.renounce()
			return nil, fmt.Errorf("this slave's log is corrupt, and is copied again after it has left the in-sync set: %w", damage)
		}
		if err := (replicaLog{r}).Cut(role, end); err != nil {
			return nil, fmt.Errorf("remove the corrupt end of this slave's log: %w", err)
		}
		r.renounced.Store(false)
		r.forgetLostRecords()
		r.env.Log.Warn("a corrupt log is truncated and copied again from the master", "after", end, "err", damage)
		ctx, cancel := context.WithTimeout(role, r.cfg.Housekeeping)
		defer cancel()
		return dial(ctx)
	}
}

// checkMasterCopy fails unless the master has the records that this read-only log holds after end.
func (r *Replica) checkMasterCopy(ctx context.Context, end, lossEpoch int64) error {
	var short interface {
		LastHeld() (position, epoch int64)
	}
	if !errors.As(r.store().Err(), &short) {
		return errors.New("the extent of the corruption is unknown")
	}
	held, epoch := short.LastHeld()
	p, err := r.dialMasterPeer(ctx)
	if err != nil {
		return fmt.Errorf("request the master's copy: %w", err)
	}
	defer p.conn.Close()
	if p.log, err = r.readPeer(ctx, p, held); err != nil {
		return fmt.Errorf("read the master's copy at %s: %w", p.addr, err)
	}
	switch {
	case held <= end || held < p.log.First:
		return nil // nothing follows end, or the master's retention has passed all of it
	case len(p.log.Records) > 0 && p.log.Epoch == epoch:
		// The logs are equal up to a record of the same position and epoch.
	case r.Failover() && lossEpoch <= epoch && p.log.LastEpoch == r.Role().Epoch:
		held = min(held, p.log.End) // what a cleanly elected master lacks was never confirmed
	default:
		return fmt.Errorf("the master at %s lacks its record at position %d of epoch %d", p.addr, held, epoch)
	}
	if !r.hasIntact(ctx, p, end+1, held) {
		return fmt.Errorf("the master at %s cannot provide all of positions %d..%d", p.addr, end+1, held)
	}
	return nil
}

func (r *Replica) dialMasterPeer(ctx context.Context) (peer, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Housekeeping)
	defer cancel()
	r.registrar.ForgetMaster()
	at, err := r.registrar.FindMaster(ctx)
	if err != nil {
		return peer{}, err
	}
	conn, err := r.dialBroker(ctx, at.Client)
	return peer{addr: at.Client, conn: conn}, err
}

// renounce begins a new incarnation, which may drop acknowledged records because it has to
// rejoin the in-sync set before it can be elected.
func (r *Replica) renounce() {
	r.renounced.Store(true)
	r.elections.Renounce(newIncarnation())
}
