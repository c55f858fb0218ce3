package controller

import (
	"context"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Elect makes a member the master, and returns when the name servers know it. With unclean,
// the member may lack acknowledged messages, and a request that fails is withdrawn. The
// group must have a Controller.
func (g *Group) Elect(ctx context.Context, id int64, unclean bool) error {
	server := g.Controller.Running()
	if server == nil {
		return fmt.Errorf("the controller of %s is not running: %w", g.Name, protocol.ErrUnreachable)
	}
	if err := server.Gate.Pass(ctx); err != nil {
		return protocol.Tagged(fmt.Sprintf("the controller of %s is paused and did not receive the request: %v", g.Name, err), protocol.ErrUnreachable, err)
	}
	abort := g.beginHandover(ctx, id)
	epoch, err := server.Designate(ctx, id, unclean)
	if err != nil {
		abort()
		return g.cannotElect(id, err)
	}
	err = g.awaitElected(ctx, server, id, epoch, unclean)
	if !unclean || err == nil || errors.Is(err, protocol.ErrNotMaster) {
		return err
	}
	// An unclean election must not happen after the caller has seen an error.
	taken, withdrawErr := server.Withdraw(context.WithoutCancel(ctx), id, epoch)
	switch {
	case taken:
		return nil // it has just become master
	case withdrawErr != nil && !errors.Is(withdrawErr, ha.ErrStopped): // else the request ended with the controller
		return errors.Join(err, fmt.Errorf("controller of %s: %w", g.Name, withdrawErr))
	}
	return fmt.Errorf("broker %s has not become master, so the election request is withdrawn: %w", g.node(id), err)
}

// beginHandover prepares the current master for the election of another member.
// abort undoes it if the election does not begin.
func (g *Group) beginHandover(ctx context.Context, id int64) (abort func()) {
	master := g.Master()
	if master == nil || master.Replica().ID() == id || master.Gate().Paused() {
		return func() {}
	}
	return master.Replica().BeginHandover(ctx)
}

// cannotElect adds the member and the remedy to the error of a refused election.
func (g *Group) cannotElect(id int64, err error) error {
	var why *ha.NotDesignatedError
	switch {
	case errors.Is(err, ha.ErrStopped):
		return fmt.Errorf("the controller of %s is not running: %w", g.Name, protocol.ErrUnreachable)
	case !errors.As(err, &why):
		return err
	case why.Why == ha.RefusedEarly:
		return fmt.Errorf("broker %s %s: check that all of them are running and reachable: %w", g.node(id), why.Why.Reason(), protocol.ErrUnreachable)
	case why.Why == ha.RefusedAbsent:
		return fmt.Errorf("broker %s %s: check that it is running and reachable: %w", g.node(id), why.Why.Reason(), protocol.ErrUnreachable)
	}
	return fmt.Errorf("broker %s %s (Cluster.ElectUnclean elects it anyway): %w", g.node(id), why.Why.Reason(), protocol.ErrNotMaster)
}

// awaitElected waits for the outcome of the election of an epoch.
func (g *Group) awaitElected(ctx context.Context, server *Instance, id, epoch int64, unclean bool) error {
	var failed error
	var missing string
	err := g.await(ctx, func() bool {
		b := g.member(id)
		switch {
		case b == nil:
			missing = "run"
		case !b.Replica().Role().Master || b.Replica().Role().Epoch < epoch:
			missing = "become master"
		case !b.Replica().Announced():
			missing = "register as master with the name servers"
		default:
			return true
		}
		if node.IsClosed(server.Stopped()) {
			failed = fmt.Errorf("the controller of %s has stopped: %w", g.Name, protocol.ErrUnreachable)
			return true
		}
		switch s := server.State(); {
		case s.MasterEpoch >= epoch && s.Master != id:
			failed = fmt.Errorf("broker %s did not respond in time, and another was elected in epoch %d: %w", g.node(id), s.MasterEpoch, protocol.ErrNotMaster)
		case unclean && s.Epoch > epoch && s.MasterEpoch != epoch:
			failed = fmt.Errorf("broker %s did not become master in epoch %d, and the election request has ended: "+
				"the broker disconnected or failed (see its log): %w", g.node(id), epoch, protocol.ErrNotMaster)
		}
		return failed != nil
	})
	if err != nil {
		return fmt.Errorf("elected in epoch %d, but %s has yet to %s: %w", epoch, g.node(id), missing, err)
	}
	return failed
}
