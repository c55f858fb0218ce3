package catchup

import (
	"errors"

	"github.com/pocketmq/pocketmq/protocol"
)

// This file decides when a broker may serve requests and delete messages. All its functions are pure.

// registration is the progress of the broker's first contact with the name servers.
//
//	registering ---- afterResponse ----> partlyRegistered
//	     | afterAttempt                        | afterAttempt
//	     v                                     v
//	  isolated ----- afterResponse ------> registered
type registration uint8

const (
	registering      registration = iota // the first attempt is in flight, without a response so far
	partlyRegistered                     // one name server has responded to it, but another may know more
	isolated                             // it has ended, and no name server has ever responded
	registered
)

func (r registration) attemptEnded() bool { return r == isolated || r == registered }
func (r registration) hasResponse() bool  { return r == partlyRegistered || r == registered }

func (r registration) afterResponse() registration {
	if r.attemptEnded() {
		return registered
	}
	return partlyRegistered
}

func (r registration) afterAttempt() registration {
	if r.hasResponse() {
		return registered
	}
	return isolated
}

// membership distinguishes a new broker group from one that may serve with its own settings.
type membership uint8

const (
	established membership = iota
	newGroup               // until the first attempt to copy the settings of consumer groups has ended
)

// applyPhase is the state of the task that applies deferred changes. Both announcing phases return to
// applyReady when the broker has registered again.
//
//	applyReady ---- afterSuccess ----> announcing
//	     ^
//	     | phaseAfterFailure
//	     v
//	diskFailing --- afterSuccess ----> announcingRecovery
type applyPhase uint8

const (
	applyReady         applyPhase = iota // it applies changes as they arrive
	diskFailing                          // the disk has refused the next change
	announcing                           // the changes are applied, but the routes do not show the result yet
	announcingRecovery                   // likewise, without interrupting the reads that diskFailing has allowed
)

func (p applyPhase) isAnnouncing() bool { return p == announcing || p == announcingRecovery }

// drains reports whether reads are served with the old settings, so that consumers can free the disk.
func (p applyPhase) drains() bool { return p == diskFailing || p == announcingRecovery }

func (p applyPhase) afterSuccess() applyPhase {
	if p.drains() {
		return announcingRecovery
	}
	return announcing
}

// phaseAfterFailure classifies the error of an attempt. stopErr is that of the task's context.
func phaseAfterFailure(err, stopErr error) applyPhase {
	storeRefused := errors.Is(err, protocol.ErrDiskFull) || errors.Is(err, protocol.ErrFenced)
	saveFailed := !isResponse(err) && !errors.Is(err, stopErr)
	if storeRefused || saveFailed {
		return diskFailing
	}
	return applyReady
}

// role is the result of Broker.Role.
type role struct{ master, routable bool }

// requestKind is what decides how long a request waits.
type requestKind struct {
	writes       bool // only a master serves it
	ownSlaveSync bool // a slave of this broker group reads the tables
}

// state is the progress of a broker in catching up.
type state struct {
	registration   registration
	membership     membership
	phase          applyPhase
	groupChanges   int // deferred for the broker group; its master applies them
	accountChanges int // deferred for this broker, whatever its role
}

// caughtUp reports whether no request waits, in any role.
func (s state) caughtUp() bool {
	return s.registration.attemptEnded() && s.membership == established && !s.hasGroupWork() && s.accountChanges == 0
}

func (s state) hasGroupWork() bool { return s.groupChanges > 0 || s.phase.isAnnouncing() }

// behind reports whether a request must wait, because the broker's settings or accounts may be outdated.
func (s state) behind(r role, q requestKind) bool {
	switch {
	case q.ownSlaveSync && s.membership == established: // applying a change may need that slave
		return false
	case r.routable && !s.registration.attemptEnded(): // the registration may bring changes
		return true
	case s.accountChanges > 0:
		return true
	case !r.master: // a slave gets its settings from its master
		return false
	case s.membership == newGroup && s.canCopy(r):
		return true
	case s.hasGroupWork():
		return q.writes || !s.phase.drains()
	}
	return false
}

// canCopy reports whether the broker can copy settings. It learns of the other broker groups from a name server.
func (s state) canCopy(r role) bool { return r.master && s.registration.hasResponse() }

// holdsRetention reports whether a missed change may protect the messages that retention would delete.
// An isolated broker still deletes for space.
func (s state) holdsRetention(r role, forAge bool) bool {
	if s.behind(r, requestKind{}) {
		return true
	}
	return forAge && r.routable && !s.registration.hasResponse()
}
