package registrar

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/protocol"
)

// Master returns the cached addresses of the group's master, or nil. With
// failover, name servers may still report a former master, which does not count.
func (r *Registrar) Master() *Addrs {
	named := r.cfg.Self().MasterHA
	if at := r.master.Load(); at != nil && (named == "" || at.HA == named) {
		return at
	}
	return nil
}

// FindMaster is Master, but queries the name servers when nothing is cached.
func (r *Registrar) FindMaster(ctx context.Context) (*Addrs, error) {
	if at := r.Master(); at != nil {
		return at, nil
	}
	err := r.Register(ctx, Timeout)
	if at := r.Master(); at != nil {
		return at, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up the master of %s: %w", r.env.Name, err)
	}
	return nil, fmt.Errorf("no name server knows the master of %s: %w", r.env.Name, protocol.ErrNoRoute)
}

// ForgetMaster drops the cached addresses, because the master may have moved.
func (r *Registrar) ForgetMaster() { r.master.Store(nil) }

// updateMaster caches the master that the controller named or, without a
// controller, the one reported by a responsive name server. If there is none, the
// cache stays. The caller holds turn.
func (r *Registrar) updateMaster() {
	named := r.cfg.Self().MasterHA
	for _, l := range r.links {
		if at := l.master; at.HA != "" && (at.HA == named || named == "" && l.acked != unknownVersion) {
			r.master.Store(&at)
			return
		}
	}
}
