package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/controller"
	"github.com/pocketmq/pocketmq/internal/datadir"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Elect makes a member the master of its group, provided that it has every
// acknowledged message. The current master refuses writes and hands over its
// metadata, which takes at most two LeaseRenew. Elect returns when every reachable
// name server knows the new master. Sends succeed once enough of its slaves are in
// sync. Java: ELECT_MASTER with designateElect.
//
// Errors: ErrNotMaster if the member is not eligible, or did not respond and another
// was elected; ErrUnreachable if the controller is down or the member is not
// connected to it; ErrNotFound for an unknown group or ID; that of ctx, naming the
// missing step, after which the member may still become master.
func (c *Cluster) Elect(ctx context.Context, group string, id int64) error {
	if err := c.life.Check(); err != nil {
		return err
	}
	return c.elect(ctx, group, id, false)
}

// ElectUnclean makes a member the master of its group even if acknowledged messages
// are lost. Use it when the members that have them will not return. An eligible
// member is elected as by Elect; otherwise the UncleanElection event and an error in
// the log report it. If the controller has lost its state, all members must be
// connected to it. Java: enableElectUncleanMaster.
//
// The errors are those of Elect, but after any error the request is withdrawn. To
// withdraw it, ElectUnclean waits beyond ctx for a controller that is paused or
// whose disk hangs.
func (c *Cluster) ElectUnclean(ctx context.Context, group string, id int64) error {
	if err := c.life.Check(); err != nil {
		return err
	}
	return c.elect(ctx, group, id, true)
}

func (c *Cluster) elect(ctx context.Context, group string, id int64, unclean bool) error {
	ctl := c.controllerOf(group)
	if ctl == nil {
		return noController(group)
	}
	if c.Broker(group, id) == nil {
		return fmt.Errorf("group %s has no broker %d: %w", group, id, ErrNotFound)
	}
	server := ctl.Running()
	if server == nil {
		return fmt.Errorf("the controller of %s is not running: %w", group, ErrUnreachable)
	}
	if err := server.Gate.Pass(ctx); err != nil {
		return protocol.Tagged(fmt.Sprintf("the controller of %s is paused, and was not asked: %v", group, err), ErrUnreachable, err)
	}
	abort := c.beginHandover(ctx, group, id)
	epoch, err := server.Designate(ctx, id, unclean)
	if err != nil {
		abort()
		return cannotElect(group, id, err)
	}
	err = c.awaitElected(ctx, server, group, id, epoch, unclean)
	if !unclean || err == nil || errors.Is(err, ErrNotMaster) {
		return err
	}
	// An unclean election must not happen after the caller has seen an error.
	taken, withdrawErr := server.Withdraw(context.WithoutCancel(ctx), id, epoch)
	switch {
	case taken:
		return nil // it has just become master
	case withdrawErr != nil && !errors.Is(withdrawErr, ha.ErrStopped): // else the request ended with the controller
		return errors.Join(err, fmt.Errorf("controller of %s: %w", group, withdrawErr))
	}
	return fmt.Errorf("broker %s has not become master, and the order is withdrawn: %w", node.BrokerName(group, id), err)
}

// beginHandover prepares the current master for the election of another member.
// abort undoes it if the election does not begin.
func (c *Cluster) beginHandover(ctx context.Context, group string, id int64) (abort func()) {
	master := c.Master(group)
	if master == nil || master.ID() == id || master.run.Load().Gate().Paused() {
		return func() {}
	}
	return master.replica().BeginHandover(ctx)
}

// cannotElect adds the member and the remedy to the error of a refused election.
func cannotElect(group string, id int64, err error) error {
	var why *ha.NotDesignatedError
	switch {
	case errors.Is(err, ha.ErrStopped):
		return fmt.Errorf("the controller of %s is not running: %w", group, ErrUnreachable)
	case !errors.As(err, &why):
		return err
	case why.Why == ha.RefusedEarly:
		return fmt.Errorf("broker %s %s: are all of them running, and not cut off? %w", node.BrokerName(group, id), why.Why.Reason(), ErrUnreachable)
	case why.Why == ha.RefusedAbsent:
		return fmt.Errorf("broker %s %s: is it running, and not cut off? %w", node.BrokerName(group, id), why.Why.Reason(), ErrUnreachable)
	}
	return fmt.Errorf("broker %s %s (Cluster.ElectUnclean elects it nevertheless): %w", node.BrokerName(group, id), why.Why.Reason(), ErrNotMaster)
}

// awaitElected waits for the outcome of the election of an epoch.
func (c *Cluster) awaitElected(ctx context.Context, server *controller.Instance, group string, id, epoch int64, unclean bool) error {
	var failed error
	var missing string
	err := c.awaitRole(ctx, func() bool {
		b := c.Broker(group, id)
		switch {
		case b == nil || b.life.Check() != nil:
			missing = "run"
		case b.Role() != RoleMaster || b.Epoch() < epoch:
			missing = "become master"
		case !b.replica().Announced():
			missing = "register as master with the name servers"
		default:
			return true
		}
		select {
		case <-server.Stopped():
			failed = fmt.Errorf("the controller of %s has stopped: %w", group, ErrUnreachable)
			return true
		default:
		}
		switch s := server.State(); {
		case s.MasterEpoch >= epoch && s.Master != id:
			failed = fmt.Errorf("broker %s did not answer in time, and another one was elected, under epoch %d: %w", node.BrokerName(group, id), s.MasterEpoch, ErrNotMaster)
		case unclean && s.Epoch > epoch && s.MasterEpoch != epoch:
			failed = fmt.Errorf("broker %s did not become master under epoch %d, and the order is over: it was lost, or could not (see its log): %w", node.BrokerName(group, id), epoch, ErrNotMaster)
		}
		return failed != nil
	})
	if err != nil {
		return fmt.Errorf("elected under epoch %d, but %s has yet to %s: %w", epoch, node.BrokerName(group, id), missing, err)
	}
	return failed
}

// awaitGroup waits until a group with failover serves. It fails if no member can be
// elected, or if storage errors outlast an election.
func (c *Cluster) awaitGroup(ctx context.Context, g BrokerGroup) error {
	t := g.Config.Timings.over(c.cfg.Timings)
	waitCtx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	watch := node.NewTasks(ctx)
	defer watch.Stop(nil)
	watch.Every(t.LeaseExpire+2*t.LeaseRenew, func(context.Context, time.Time) {
		if err := c.storageBlocks(g); err != nil {
			fail(err)
		}
		c.wire.watch.Changed(node.Roles) // a member's write error may end the wait for it
	})
	if err := c.awaitServing(waitCtx, g); err != nil {
		if ctx.Err() == nil && waitCtx.Err() != nil {
			return context.Cause(waitCtx)
		}
		return err
	}
	joinCtx, cancel := context.WithTimeout(ctx, t.LeaseExpire)
	defer cancel()
	_ = c.awaitRole(joinCtx, func() bool { return c.joined(g.Name) }) // a slower slave does not fail the start
	return nil
}

// storageBlocks returns an error if a group that does not serve yet depends on a
// controller or member that cannot write.
func (c *Cluster) storageBlocks(g BrokerGroup) error {
	who, cause := controller.NodeName(g.Name), c.controllerOf(g.Name).Err()
	if cause == nil {
		healthy := 0
		for r := range c.replicas(g.Name) {
			if err := c.writeErr(g.Name, r); err != nil {
				who, cause = r.Node(), err
			} else {
				healthy++
			}
		}
		if cause == nil || c.Master(g.Name) != nil && healthy >= max(g.Config.MinInSyncReplicas, 2) {
			return nil
		}
	}
	kind, remedy := ErrFenced, "repair the directory"
	if store.IsDiskFull(cause) {
		kind, remedy = ErrDiskFull, "free disk space"
	}
	return protocol.Tagged(fmt.Sprintf("broker group %s cannot serve because %s cannot write: %v; %s and start again", g.Name, who, cause, remedy), kind, cause)
}

// writeErr returns why a running member cannot write its state or its log, or nil.
func (c *Cluster) writeErr(group string, r *replication.Replica) error {
	return cmp.Or(r.StateErr(), c.Broker(group, r.ID()).run.Load().Storage().Err())
}

// awaitServing waits for the group's first master, and holds an unclean election if
// that is configured and necessary.
func (c *Cluster) awaitServing(ctx context.Context, g BrokerGroup) error {
	var why error
	electUnclean := false
	serves := func() bool { return c.serves(g.Name) }
	err := c.awaitRole(ctx, func() bool {
		if serves() {
			return true
		}
		blocked, known := c.electionsBlocked(g.Name), true
		if blocked == nil {
			blocked, known = c.noCleanCandidate(g.Name), c.allRegistered(g.Name)
		}
		if g.Config.ElectUncleanMaster {
			electUnclean = blocked != nil && known
			return electUnclean
		}
		why = blocked
		return why != nil
	})
	if electUnclean {
		if err = c.elect(ctx, g.Name, c.longestLog(g.Name), true); err == nil {
			err = c.awaitRole(ctx, serves)
		}
	}
	if why != nil {
		return why
	}
	if err != nil {
		return fmt.Errorf("no broker of %s has become a master that takes messages: %w", g.Name, err)
	}
	return nil
}

// joined reports whether each running slave is in sync, has a backlog to catch up
// on, or has failed to connect.
func (c *Cluster) joined(group string) bool {
	var slaves []ha.SlaveStatus
	if master := c.Master(group); master != nil {
		_, slaves = master.replica().Slaves()
	}
	for r := range c.replicas(group) {
		if link, isSlave := r.MasterLink(); !isSlave || link.Err != nil {
			continue
		}
		if !r.MetadataSynced() || !slices.ContainsFunc(slaves, func(s ha.SlaveStatus) bool {
			return s.ID == r.ID() && (s.Connected || r.Failover()) && (s.InSync || s.LagRecords > 0)
		}) {
			return false
		}
	}
	return true
}

// awaitSlaves waits for the slaves of a group without failover. Until they have
// joined, a send would find too few replicas and a slave would lack the topics.
func (c *Cluster) awaitSlaves(ctx context.Context, g BrokerGroup) error {
	if err := c.awaitRole(ctx, func() bool { return c.joined(g.Name) }); err != nil {
		return fmt.Errorf("the slaves of %s do not follow their master: %w", g.Name, err)
	}
	return nil
}

// awaitRole waits until done returns true. It checks again whenever a broker starts,
// stops or changes its role, and when a slave acknowledges records.
func (c *Cluster) awaitRole(ctx context.Context, done func() bool) error {
	changed, unsubscribe := c.wire.watch.Subscribe(node.Roles)
	defer unsubscribe()
	for !done() {
		select {
		case <-changed:
		case <-c.ctx.Done():
			return c.life.ErrClosed()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// replicas yields the running members of a group.
func (c *Cluster) replicas(group string) iter.Seq[*replication.Replica] {
	return func(yield func(*replication.Replica) bool) {
		for b := range c.Brokers() {
			if b.Name() == group && b.life.Check() == nil && !yield(b.replica()) {
				return
			}
		}
	}
}

// serves reports whether a group has a writable master and all its running members
// have registered in their roles, except those that cannot write.
func (c *Cluster) serves(group string) (master bool) {
	for r := range c.replicas(group) {
		if !r.Announced() && c.writeErr(group, r) == nil {
			return false
		}
		tooFewReplicas, err := r.CheckAppend()
		master = master || err == nil && !tooFewReplicas
	}
	return master
}

// electionsBlocked returns an error if the controller needs an operator's decision:
// its state is lost, or failover is new and broker 0 is behind. That is known only
// after all members have registered.
func (c *Cluster) electionsBlocked(group string) error {
	ctl := c.controllerOf(group)
	server := ctl.Running()
	if server == nil || server.Stuck() == "" {
		return nil
	}
	best := c.longestLog(group)
	epoch, end := c.Broker(group, best).replica().LogEnd()
	if server.Stuck() == ha.RefusedBehind {
		master := c.Broker(group, protocol.MasterID).replica()
		hasEpoch, has := master.LogEnd()
		return fmt.Errorf("nobody of %s can be elected: %s is its master until somebody was elected, but its log, at %d of epoch %d, lacks what %s has, whose log is at %d of epoch %d: its folder is gone, empty, or an older one, or its end was lost with power. Put it back; without it, %s: %w",
			group, master.Node(), has, hasEpoch, node.BrokerName(group, best), end, epoch, controller.LostStateRemedy, ErrNotMaster)
	}
	return fmt.Errorf("nobody of %s can be elected: the state of its controller is lost, or an old one: the members know of epochs of which it does not, %s has a log of epoch %d. Put the newest copy of %s back; without one, %s: %w",
		group, node.BrokerName(group, best), epoch, ctl.Path(), controller.LostStateRemedy, ErrNotMaster)
}

// noCleanCandidate returns an error if every member of the in-sync set may have lost
// acknowledged messages.
func (c *Cluster) noCleanCandidate(group string) error {
	server := c.controllerOf(group).Running()
	if server == nil {
		return nil
	}
	var unclean []string
	s := server.State()
	for _, e := range s.Replicas {
		switch {
		case !slices.Contains(s.Set, e.ID):
		case !e.Unclean:
			return nil
		default:
			unclean = append(unclean, node.BrokerName(group, e.ID))
		}
	}
	if len(unclean) == 0 {
		return nil
	}
	return fmt.Errorf("nobody of %s can be elected: %s may lack what was acknowledged, since power was lost, or its folder replaced, before that was synced, or the controller's state was; the others were behind, or lost theirs, too. BrokerConfig.ElectUncleanMaster (pocketmq serve -elect-unclean) elects the one with the longest log; groups that have SyncFlush from the beginning do not come to this: %w",
		group, strings.Join(unclean, ", "), ErrNotMaster)
}

// allRegistered reports whether the controller knows the current incarnation of
// every running member.
func (c *Cluster) allRegistered(group string) bool {
	server := c.controllerOf(group).Running()
	if server == nil {
		return false
	}
	s := server.State()
	for r := range c.replicas(group) {
		if !slices.ContainsFunc(s.Replicas, func(e ha.ReplicaEntry) bool { return e.ID == r.ID() && e.Incarnation == r.Incarnation() }) {
			return false
		}
	}
	return true
}

// longestLog returns the running member with the latest epoch and, among those, the
// most records.
func (c *Cluster) longestLog(group string) (id int64) {
	var epoch, end int64 = -1, -1
	for r := range c.replicas(group) {
		if e, n := r.LogEnd(); e > epoch || e == epoch && n > end {
			id, epoch, end = r.ID(), e, n
		}
	}
	return id
}

// Master returns the running master of a broker group, or nil. If two members claim
// the role, as after a partition, it returns the one with the later epoch.
// BrokerStatus.Writable says whether it accepts sends. Master does not block.
func (c *Cluster) Master(group string) *Broker {
	var master *Broker
	var epoch int64
	for b := range c.Brokers() {
		if b.Name() != group || b.life.Check() != nil {
			continue
		}
		if role := b.replica().Role(); role.Master && (master == nil || role.Epoch > epoch) {
			master, epoch = b, role.Epoch
		}
	}
	return master
}

// WaitInSync returns the master of a broker group once every other running member is
// in sync and has the records that the master had when the wait began. After Kill it
// waits for the election; after Restart, until it is safe to stop the next member.
//
// With Failover the controller must be running and agree. A paused or partitioned
// member counts with its last known state. Topics and offsets may lag by
// Timings.SlaveSync.
//
// Errors: ErrNotFound for an unknown group; that of ctx, naming the unmet condition;
// ErrClosed.
func (c *Cluster) WaitInSync(ctx context.Context, group string) (*Broker, error) {
	if err := c.life.Check(); err != nil {
		return nil, err
	}
	if !c.hasGroup(group) {
		return nil, fmt.Errorf("the cluster has no group %s: %w", group, ErrNotFound)
	}
	var master *Broker
	var epoch, end int64
	var missing string
	err := c.awaitRole(ctx, func() bool {
		now := c.Master(group)
		if now == nil {
			missing = "it has no master"
			return false
		}
		r := now.replica()
		if now != master || now.Epoch() != epoch {
			master, epoch = now, now.Epoch()
			_, end = r.LogEnd()
		}
		missing = c.outOfSync(group, r, end)
		return missing == ""
	})
	if err != nil {
		return nil, fmt.Errorf("wait for group %s: %s: %w", group, missing, err)
	}
	return master, nil
}

// outOfSync returns why a group is not in sync with its master up to end, or "".
func (c *Cluster) outOfSync(group string, master *replication.Replica, end int64) string {
	_, slaves := master.Slaves()
	for r := range c.replicas(group) {
		if r.Failover() && !r.Announced() {
			return r.Node() + " has not registered in a role"
		}
		if r == master {
			continue
		}
		// The master may still report the slave's previous incarnation.
		if link, _ := r.MasterLink(); !link.Connected || !r.MetadataSynced() {
			return r.Node() + " does not follow " + master.Node()
		}
		if !slices.ContainsFunc(slaves, func(s ha.SlaveStatus) bool { return s.ID == r.ID() && s.Connected && s.InSync && s.Acked >= end }) {
			return fmt.Sprintf("%s is not in sync with %s up to position %d", r.Node(), master.Node(), end)
		}
	}
	return c.notElectable(group, master)
}

// notElectable returns why the controller could not elect each running member, or
// "". The master's view is not enough: it learns that it was deposed, or that a
// slave left the in-sync set, only with its next lease.
func (c *Cluster) notElectable(group string, master *replication.Replica) string {
	ctl := c.controllerOf(group)
	if ctl == nil {
		return ""
	}
	server := ctl.Running()
	if server == nil {
		return "its controller does not run"
	}
	state := server.State()
	if state.Epoch != master.Role().Epoch {
		return "the epoch of " + master.Node() + " is over"
	}
	for r := range c.replicas(group) {
		if !slices.Contains(state.Set, r.ID()) {
			return r.Node() + " is not in the controller's in-sync set"
		}
	}
	return ""
}

// startController starts the controller of a group with failover.
func (c *Cluster) startController(ctx context.Context, g BrokerGroup) error {
	t, name := g.Config.Timings.over(c.cfg.Timings), controller.NodeName(g.Name)
	election := ha.ControllerConfig{Lease: t.LeaseExpire, Renew: t.LeaseRenew, First: protocol.MasterID}
	for id := range int64(1 + g.Slaves) {
		election.Members = append(election.Members, id)
	}
	ctl := controller.New(controller.Config{
		Group: g.Name, Path: datadir.Controller(c.dir, g.Name), NoSync: c.wire.ephemeral,
		Transport: access.Transport(c.transport, c.cfg.Credentials, access.NewPolicy(c.cfg.ACL)),
		Election:  election, Watch: c.wire.watch, Log: c.log.With("node", name),
		UncleanElection: func(id, epoch int64) {
			c.wire.events.emit(name, func(b EventBase) Event { return UncleanElection{b, g.Name, id, epoch} })
		},
	})
	if g.Config.ElectUncleanMaster {
		if err := ctl.SetAsideCorruptState(); err != nil {
			return err
		}
	}
	if err := ctl.Start(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.controllers[g.Name] = ctl
	return nil
}

// controllerOf returns a group's controller, or nil without failover.
func (c *Cluster) controllerOf(group string) *controller.Controller {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.controllers[group]
}

func noController(group string) error {
	return fmt.Errorf("group %s has no controller (BrokerConfig.Failover): %w", group, ErrNotFound)
}
