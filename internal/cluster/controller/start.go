package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// AwaitStart waits until a group whose members have just started accepts messages.
func (g *Group) AwaitStart(ctx context.Context) error {
	if g.Controller != nil {
		defer g.Controller.groupStarted.Store(true)
		return g.awaitElection(ctx)
	}
	// Until the slaves have joined, a send would find too few replicas and a slave would
	// lack the topics.
	if err := g.await(ctx, g.joined); err != nil {
		return fmt.Errorf("the slaves of %s are not replicating from their master: %w", g.Name, err)
	}
	return nil
}

// awaitElection waits until a group with failover serves. It fails if no member can be
// elected, or if storage errors outlast an election.
func (g *Group) awaitElection(ctx context.Context) error {
	t := g.Controller.cfg.Election
	waitCtx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	watch := node.NewTasks(ctx)
	defer watch.Stop(nil)
	watch.Every(t.Lease+2*t.Renew, func(context.Context, time.Time) {
		if err := g.storageBlocks(); err != nil {
			fail(err)
		}
		g.Watch.Changed(node.Roles) // a member's write error may end the wait for it
	})
	if err := g.awaitServing(waitCtx); err != nil {
		if ctx.Err() == nil && waitCtx.Err() != nil {
			return context.Cause(waitCtx)
		}
		return err
	}
	joinCtx, cancel := context.WithTimeout(ctx, t.Lease)
	defer cancel()
	_ = g.await(joinCtx, g.joined) // a slower slave does not fail the start
	return nil
}

// storageBlocks returns an error if a group that does not serve yet depends on a
// controller or member that cannot write.
func (g *Group) storageBlocks() error {
	source, cause := NodeName(g.Name), g.Controller.Err()
	if cause == nil {
		healthy := 0
		for b := range g.Running {
			if err := writeErr(b); err != nil {
				source, cause = b.Replica().Node(), err
			} else {
				healthy++
			}
		}
		if cause == nil || g.Master() != nil && healthy >= max(g.Controller.cfg.MinInSync, 2) {
			return nil
		}
	}
	kind, remedy := protocol.ErrFenced, "repair the directory"
	if store.IsDiskFull(cause) {
		kind, remedy = protocol.ErrDiskFull, "free disk space"
	}
	return protocol.Tagged(fmt.Sprintf("broker group %s cannot serve because %s cannot write: %v; %s and start again",
		g.Name, source, cause, remedy), kind, cause)
}

// writeErr returns why a running member cannot write its state or its log, or nil.
func writeErr(b *broker.Broker) error {
	return cmp.Or(b.Replica().StateErr(), b.Storage().Err())
}

// awaitServing waits for the group's first master, and holds an unclean election if
// that is configured and necessary.
func (g *Group) awaitServing(ctx context.Context) error {
	var why error
	electUnclean := false
	err := g.await(ctx, func() bool {
		if g.serves() {
			return true
		}
		blocked, known := g.electionsBlocked(), true
		if blocked == nil {
			blocked, known = g.noCleanCandidate(), g.allRegistered()
		}
		if g.Controller.cfg.ElectUnclean {
			electUnclean = blocked != nil && known
			return electUnclean
		}
		why = blocked
		return why != nil
	})
	if electUnclean {
		if err = g.Elect(ctx, g.longestLog().id, true); err == nil {
			err = g.await(ctx, g.serves)
		}
	}
	if why != nil {
		return why
	}
	if err != nil {
		return fmt.Errorf("no broker of %s has become a writable master: %w", g.Name, err)
	}
	return nil
}

// joined reports whether each running slave is in sync, has a backlog to catch up
// on, or has failed to connect.
func (g *Group) joined() bool {
	var slaves []ha.SlaveStatus
	if master := g.Master(); master != nil {
		_, slaves = master.Replica().Slaves()
	}
	for r := range g.replicas() {
		if link, isSlave := r.MasterLink(); !isSlave || link.Err != nil {
			continue
		}
		hasJoined := func(s ha.SlaveStatus) bool {
			replicates := s.InSync || s.LagRecords > 0
			return s.ID == r.ID() && (s.Connected || r.Failover()) && replicates
		}
		if !r.MetadataSynced() || !slices.ContainsFunc(slaves, hasJoined) {
			return false
		}
	}
	return true
}

// serves reports whether a group has a writable master and all its running members
// have registered in their roles, except those that cannot write.
func (g *Group) serves() (master bool) {
	for b := range g.Running {
		r := b.Replica()
		if !r.Announced() && writeErr(b) == nil {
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
func (g *Group) electionsBlocked() error {
	ctl := g.Controller
	server := ctl.Running()
	if server == nil || server.Stuck() == "" {
		return nil
	}
	best := g.longestLog()
	if server.Stuck() == ha.RefusedBehind {
		var epoch, end int64
		if first := g.member(protocol.MasterID); first != nil {
			epoch, end = first.Replica().LogEnd()
		}
		return fmt.Errorf("elect master of %s: the initial master %s (log at %d of epoch %d) lacks records of %s (log at %d of epoch %d), "+
			"because its directory is missing, empty or outdated, or it lost power; restore the directory, or else %s: %w",
			g.Name, g.node(protocol.MasterID), end, epoch, g.node(best.id), best.end, best.epoch, LostStateRemedy, protocol.ErrNotMaster)
	}
	return fmt.Errorf("elect master of %s: controller state is missing or outdated (%s has epoch %d); restore the newest copy of %s, or else %s: %w",
		g.Name, g.node(best.id), best.epoch, ctl.cfg.Path, LostStateRemedy, protocol.ErrNotMaster)
}

// noCleanCandidate returns an error if every member of the in-sync set may have lost
// acknowledged messages.
func (g *Group) noCleanCandidate() error {
	server := g.Controller.Running()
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
			unclean = append(unclean, g.node(e.ID))
		}
	}
	if len(unclean) == 0 {
		return nil
	}
	return fmt.Errorf("elect master of %s: %s may lack acknowledged messages after a power loss, a replaced directory or unsynced controller state, "+
		"and no other member is in sync; %s (SyncFlush from the first start prevents this): %w",
		g.Name, strings.Join(unclean, ", "), LostStateRemedy, protocol.ErrNotMaster)
}

// allRegistered reports whether the controller knows the current incarnation of
// every running member.
func (g *Group) allRegistered() bool {
	server := g.Controller.Running()
	if server == nil {
		return false
	}
	s := server.State()
	for r := range g.replicas() {
		if !slices.ContainsFunc(s.Replicas, func(e ha.ReplicaEntry) bool { return e.ID == r.ID() && e.Incarnation == r.Incarnation() }) {
			return false
		}
	}
	return true
}

// logEnd is the end of one member's log.
type logEnd struct{ id, epoch, end int64 }

// longestLog returns the log with the latest epoch and, among those, the most records.
func (g *Group) longestLog() logEnd {
	best := logEnd{epoch: -1, end: -1}
	for r := range g.replicas() {
		if epoch, end := r.LogEnd(); epoch > best.epoch || epoch == best.epoch && end > best.end {
			best = logEnd{r.ID(), epoch, end}
		}
	}
	return best
}
