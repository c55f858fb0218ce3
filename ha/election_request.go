package ha

import (
	"errors"
	"fmt"
	"time"
)

// ErrNotDesignated reports that the controller refused an operator's request to elect a
// replica.
var ErrNotDesignated = errors.New("election request refused")

// NotDesignatedError gives the reason why the controller refused to elect a replica. It
// matches [ErrNotDesignated].
type NotDesignatedError struct {
	ID  int64
	Why Refusal
}

// Error implements error.
func (e *NotDesignatedError) Error() string {
	return fmt.Sprintf("ha: replica %d %s: %v", e.ID, e.Why.Reason(), ErrNotDesignated)
}

// Unwrap returns ErrNotDesignated.
func (e *NotDesignatedError) Unwrap() error { return ErrNotDesignated }

// Reason explains why a replica cannot become master. The phrase is meant to follow the
// replica's name, as in "is not connected to the controller".
func (r Refusal) Reason() string {
	switch r {
	case RefusedAbsent:
		return "is not connected to the controller"
	case RefusedUnclean:
		return "may have lost acknowledged messages: it lost power, or its directory was replaced or restored from an older copy"
	case RefusedOutside:
		return "is not in the in-sync set: it may lack acknowledged messages"
	case RefusedLost:
		return "cannot be elected safely: the controller's state is missing or outdated"
	case RefusedBehind:
		return "cannot be elected safely: this is the first election, and the initial master lacks records that another replica has"
	case RefusedEarly:
		return "cannot be elected yet: the controller is waiting for all replicas to register"
	}
	return "cannot be elected: " + string(r)
}

// designate starts an election at an operator's request. The request stays in memory until
// the replica is elected, so that it can be withdrawn.
func (c *Controller) designate(now time.Time, m Message, out *Output) {
	clean := c.canBeElected(m.ID)
	switch e := c.entry(m.ID); {
	case c.lost > 0 || c.state.Epoch == 0:
		c.adopt(now, m, out)
		return
	case e == nil || !c.responsive(now, m.ID):
		c.respond(out, m, RefusedAbsent)
		return
	case !clean && !m.Unclean && e.Unclean:
		c.respond(out, m, RefusedUnclean)
		return
	case !clean && !m.Unclean:
		c.respond(out, m, RefusedOutside)
		return
	}
	if m.ID == c.state.Master && c.state.Epoch == c.state.MasterEpoch {
		c.respond(out, m, "")
		return
	}
	c.elect(now, out)
	c.requestedID, c.unclean = m.ID, !clean
	delete(c.failed, m.ID) // the operator's request overrides the failure
	c.respond(out, m, "")
	c.advance(now, out)
}

// withdraw cancels an election request. That is safe until the replica confirms, because it
// has acknowledged nothing. Afterwards it is too late.
func (c *Controller) withdraw(now time.Time, m Message, out *Output) {
	switch {
	case c.state.Master == m.ID && c.state.MasterEpoch == m.Epoch:
		c.respond(out, m, RefusedTaken)
		return
	case c.state.Epoch != m.Epoch: // the request has lapsed
	case c.state.PendingUnclean && c.state.Pending == m.ID:
		c.elect(now, out)
	case c.requestedID == m.ID:
		c.requestedID, c.unclean = NoReplica, false
	}
	c.respond(out, m, "")
	c.advance(now, out)
}

// knows reports whether this controller incarnation has heard from a replica.
func (c *Controller) knows(id int64) bool {
	_, ok := c.heard[id]
	return ok
}
