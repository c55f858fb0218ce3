package pocketmq

import (
	"context"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/cluster/controller"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/protocol"
)

// Elect makes a member the master of its broker group, provided that it has every
// acknowledged message. The current master refuses writes and hands over its
// metadata, which takes at most two LeaseRenew. Elect returns when every reachable
// name server knows the new master. Sends succeed once enough of its slaves are in
// sync. Java: ELECT_MASTER with designateElect.
//
// Errors: ErrNotMaster if the member is not eligible, or did not respond and another
// was elected; ErrUnreachable if the controller is down or the member is not
// connected to it; ErrNotFound for an unknown group or ID; ctx's error, naming the
// missing step, after which the member may still become master.
func (c *Cluster) Elect(ctx context.Context, group string, id int64) error {
	return c.elect(ctx, group, id, false)
}

// ElectUnclean makes a member the master of its broker group even if acknowledged messages
// are lost. Use it when the members that have them will not return. An eligible
// member is elected as by Elect; otherwise the UncleanElection event and an error in
// the log report it. If the controller has lost its state, all members must be
// connected to it. Java: enableElectUncleanMaster.
//
// The errors are those of Elect, but after any error the request is withdrawn. To
// withdraw it, ElectUnclean waits beyond ctx for a controller that is paused or
// whose disk hangs.
func (c *Cluster) ElectUnclean(ctx context.Context, group string, id int64) error {
	return c.elect(ctx, group, id, true)
}

func (c *Cluster) elect(ctx context.Context, group string, id int64, unclean bool) error {
	if err := c.life.Check(); err != nil {
		return err
	}
	g := c.brokerGroup(group)
	if g.Controller == nil {
		return noController(group)
	}
	if c.Broker(group, id) == nil {
		return fmt.Errorf("group %s has no broker %d: %w", group, id, ErrNotFound)
	}
	return g.Elect(ctx, id, unclean)
}

// Master returns the running master of a broker group, or nil. If two members claim
// the role, as after a partition, it returns the one with the later epoch.
// BrokerStatus.Writable reports whether it accepts sends. Master does not block.
func (c *Cluster) Master(group string) *Broker {
	if master := c.brokerGroup(group).Master(); master != nil {
		return c.Broker(group, master.Replica().ID())
	}
	return nil
}

// WaitInSync returns the master of a broker group once every other running member is
// in sync and has the records that the master had when the wait began. After Kill it
// waits for the election; after Restart, until it is safe to stop the next member.
//
// With Failover the controller must be running and agree. A paused or partitioned
// member counts with its last known state. A new slave has saved the topics and offsets.
// Later changes of them may lag by Timings.SlaveSync.
//
// Errors: ErrNotFound for an unknown group; ctx's error, naming the unmet condition;
// ErrClosed.
func (c *Cluster) WaitInSync(ctx context.Context, group string) (*Broker, error) {
	if err := c.life.Check(); err != nil {
		return nil, err
	}
	if !c.hasGroup(group) {
		return nil, fmt.Errorf("the cluster has no group %.150s: %w", group, ErrNotFound)
	}
	id, err := c.brokerGroup(group).WaitInSync(ctx)
	if err != nil {
		return nil, err
	}
	return c.Broker(group, id), nil
}

// Lease is a master's right to serve, as the controller of its broker group sees it.
type Lease struct {
	Master, Epoch int64         // the last master's ID, and its epoch
	End           time.Time     // an election begins then, unless the master renews the lease
	Length        time.Duration // Timings.LeaseExpire; the controller waits a tenth longer
	Electing      bool          // that master is being replaced
}

// Lease returns the lease of a broker group, or false without a running controller.
func (c *Cluster) Lease(group string) (Lease, bool) {
	lease, ok := c.controllerOf(group).Lease()
	return Lease(lease), ok
}

// brokerGroup returns a view of a broker group, which need not exist.
func (c *Cluster) brokerGroup(name string) *controller.Group {
	return &controller.Group{
		Name: name, Controller: c.controllerOf(name), Watch: c.wire.watch, Closing: c.wire.closing, ErrClosed: c.life.ErrClosed,
		Running: func(yield func(*broker.Broker) bool) {
			for b := range c.Brokers() {
				if b.Name() == name && b.life.Check() == nil && !yield(b.run.Load()) {
					return
				}
			}
		},
	}
}

// newController returns the stopped controller of a broker group with failover.
func (c *Cluster) newController(g BrokerGroup) *controller.Controller {
	t, name := g.Config.Timings.over(c.cfg.Timings), controller.NodeName(g.Name)
	election := ha.ControllerConfig{Lease: t.LeaseExpire, Renew: t.LeaseRenew, First: protocol.MasterID}
	for id := range int64(1 + g.Slaves) {
		election.Members = append(election.Members, id)
	}
	return controller.New(controller.Config{
		Group: g.Name, Path: datadir.Controller(c.dir, g.Name), NoSync: c.wire.ephemeral,
		Transport: access.Transport(c.transport, c.cfg.Credentials, access.NewPolicy(c.cfg.ACL)),
		Election:  election, Watch: c.wire.watch, Log: c.nodeLog(name),
		MinInSync: g.Config.MinInSyncReplicas, ElectUnclean: g.Config.ElectUncleanMaster,
		ElectionStarted: func(former, epoch int64, expired bool) {
			c.wire.events.emit(name, func(b EventBase) Event { return ElectionStarted{b, g.Name, former, epoch, expired} })
		},
		UncleanElection: func(id, epoch int64) {
			c.wire.events.emit(name, func(b EventBase) Event { return UncleanElection{b, g.Name, id, epoch} })
		},
	})
}

// controllerOf returns a group's controller, or nil without failover.
func (c *Cluster) controllerOf(group string) *controller.Controller {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.controllers[group]
}

func noController(group string) error {
	return fmt.Errorf("group %.150s has no controller (BrokerConfig.Failover): %w", group, ErrNotFound)
}
