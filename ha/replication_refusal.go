package ha

import (
	"errors"
	"fmt"
)

// ErrWrongGroup reports that a slave and a master belong to different groups, or have the
// same id.
var ErrWrongGroup = errors.New("wrong replication group")

// ErrStopped reports that replication has stopped on one side, because the broker is
// closing or changing its role.
var ErrStopped = errors.New("replication was stopped")

// ErrSilent reports an unresponsive peer: it sent nothing, or read nothing, for the
// Housekeeping timeout.
var ErrSilent = errors.New("the peer is unresponsive")

// ErrConfirmedMissing reports that the master lacks records that were confirmed to the
// slave, or has different ones at their positions. Producers may have received
// acknowledgements for them. The slave keeps its log, and an operator must choose between
// the two logs.
var ErrConfirmedMissing = errors.New("confirmed records are missing on the master")

// reason is the wire code of a sentinel error.
type reason uint8

const (
	reasonNone reason = iota
	reasonDiverged
	reasonTooFarBehind
	reasonBadEpochs
	reasonOldEpoch
	reasonWrongGroup
	reasonStale
	reasonStopped
	reasonSilent
	reasonBadFrame
	reasonImpossibleAck
	reasonVersion
	reasonFrameTooLarge
	reasonConfirmedMissing
	reasonOther
)

// errOther stands for a peer's reason that has no wire code.
var errOther = errors.New("refused")

func (r reason) sentinel() error {
	switch r {
	case reasonDiverged:
		return ErrDiverged
	case reasonTooFarBehind:
		return ErrTooFarBehind
	case reasonBadEpochs:
		return ErrBadEpochs
	case reasonOldEpoch:
		return ErrOldEpoch
	case reasonWrongGroup:
		return ErrWrongGroup
	case reasonStale:
		return ErrStaleConnection
	case reasonStopped:
		return ErrStopped
	case reasonSilent:
		return ErrSilent
	case reasonBadFrame:
		return ErrBadFrame
	case reasonImpossibleAck:
		return ErrImpossibleAck
	case reasonVersion:
		return ErrVersion
	case reasonFrameTooLarge:
		return ErrFrameTooLarge
	case reasonConfirmedMissing:
		return ErrConfirmedMissing
	}
	return errOther
}

// reasonOf returns the wire code of the sentinel that err matches.
func reasonOf(err error) reason {
	for r := reasonDiverged; r < reasonOther; r++ {
		if errors.Is(err, r.sentinel()) {
			return r
		}
	}
	return reasonOther
}

// RefusedError is the reason that a peer sent before it closed the connection. It wraps the
// sentinel for that reason, so errors.Is(err, ErrDiverged) works on both sides.
type RefusedError struct {
	Peer string // the peer's address
	Text string // the peer's error message
	err  error
}

// Error implements error.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("ha: %s closed the connection: %s", e.Peer, e.Text)
}

// Unwrap returns the sentinel for the peer's reason.
func (e *RefusedError) Unwrap() error { return e.err }

// refusedBy converts a goodbye frame to an error. A goodbye without a reason means that the
// peer is stopping.
func refusedBy(peer string, g goodbye) error {
	if g.reason == reasonNone {
		g.reason = reasonStopped
	}
	text := g.text
	if text == "" {
		text = g.reason.sentinel().Error()
	}
	return &RefusedError{Peer: peer, Text: text, err: g.reason.sentinel()}
}
