package controller

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/node"
)

// Group is one broker group of a cluster. Safe for concurrent use.
type Group struct {
	Name       string
	Controller *Controller              // nil without failover
	Running    iter.Seq[*broker.Broker] // yields the members that are running now
	Watch      *node.Watch

	// Closing is closed when the cluster begins to close. Waits then return ErrClosed().
	Closing   <-chan struct{}
	ErrClosed func() error
}

// Master returns the running master, or nil. If two members claim the role, it returns the
// one with the later epoch.
func (g *Group) Master() (master *broker.Broker) {
	var epoch int64
	for b := range g.Running {
		if role := b.Replica().Role(); role.Master && (master == nil || role.Epoch > epoch) {
			master, epoch = b, role.Epoch
		}
	}
	return master
}

// WaitInSync returns the ID of the master once every other running member is in sync and has
// the records that the master had when the wait began.
func (g *Group) WaitInSync(ctx context.Context) (masterID int64, _ error) {
	var master *broker.Broker
	var epoch, end int64
	var missing string
	err := g.await(ctx, func() bool {
		now := g.Master()
		if now == nil {
			missing = "it has no master"
			if g.Controller != nil {
				missing += " (start its in-sync replicas; if they have lost their files, choose the master with Cluster.ElectUnclean)"
			}
			return false
		}
		r := now.Replica()
		if now != master || r.Role().Epoch != epoch {
			master, epoch = now, r.Role().Epoch
			_, end = r.LogEnd()
		}
		missing = g.outOfSync(r, end)
		return missing == ""
	})
	if err != nil {
		return 0, fmt.Errorf("wait for broker group %s: %s: %w", g.Name, missing, err)
	}
	return master.Replica().ID(), nil
}

// outOfSync returns why a group is not in sync with its master up to end, or "".
func (g *Group) outOfSync(master *replication.Replica, end int64) string {
	_, slaves := master.Slaves()
	for r := range g.replicas() {
		if r.Failover() && !r.Announced() {
			return r.Node() + " has not registered in a role"
		}
		if r == master {
			continue
		}
		// The master may still report the slave's previous incarnation.
		if link, _ := r.MasterLink(); !link.Connected || !r.MetadataSynced() {
			return r.Node() + " is not replicating from " + master.Node()
		}
		if !slices.ContainsFunc(slaves, func(s ha.SlaveStatus) bool { return s.ID == r.ID() && s.Connected && s.InSync && s.Acked >= end }) {
			return fmt.Sprintf("%s is not in sync with %s up to position %d", r.Node(), master.Node(), end)
		}
		if r.LacksTables() {
			return r.Node() + " has not copied the metadata of " + master.Node()
		}
	}
	return g.notElectable(master)
}

// notElectable returns why the controller could not elect each running member, or
// "". The master's view is not enough: it learns that it was deposed, or that a
// slave left the in-sync set, only with its next lease.
func (g *Group) notElectable(master *replication.Replica) string {
	ctl := g.Controller
	if ctl == nil {
		return ""
	}
	server := ctl.Running()
	if server == nil {
		return "its controller is not running"
	}
	state := server.State()
	if state.Epoch != master.Role().Epoch {
		return "the epoch of " + master.Node() + " has ended"
	}
	for r := range g.replicas() {
		if !slices.Contains(state.Set, r.ID()) {
			return r.Node() + " is not in the controller's in-sync set"
		}
	}
	return ""
}

// await waits until done returns true. It checks again whenever a broker starts,
// stops or changes its role, and when a slave acknowledges records.
func (g *Group) await(ctx context.Context, done func() bool) error {
	changed, unsubscribe := g.Watch.Subscribe(node.Roles)
	defer unsubscribe()
	for !done() {
		select {
		case <-changed:
		case <-g.Closing:
			return g.ErrClosed()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// replicas yields the running members.
func (g *Group) replicas() iter.Seq[*replication.Replica] {
	return func(yield func(*replication.Replica) bool) {
		g.Running(func(b *broker.Broker) bool { return yield(b.Replica()) })
	}
}

// member returns a running member, or nil.
func (g *Group) member(id int64) *broker.Broker {
	for b := range g.Running {
		if b.Replica().ID() == id {
			return b
		}
	}
	return nil
}

// node returns the node name of a member.
func (g *Group) node(id int64) string { return node.BrokerName(g.Name, id) }
