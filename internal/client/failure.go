package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

// ErrNoMaster means that the routes have no master address for a broker group.
var ErrNoMaster = fmt.Errorf("no known master: %w", protocol.ErrUnreachable)

// Cause is a set of the reasons for a failed call that can end without a change of the request.
// An error that joins several calls can have several.
type Cause uint16

const (
	NotMaster      Cause = 1 << iota // the broker is a slave, starts, stops or has lost its lease
	NoKnownMaster                    // ErrNoMaster; it implies Unreachable
	TooFewReplicas                   // the master lacks in-sync slaves
	Unreachable                      // the request was not sent
	ResponseLost                     // the request was sent
	TimedOut
	NoRoute
	Overloaded
	DiskFull

	// Outage is what a restart or a failover causes.
	Outage = NotMaster | Unreachable | ResponseLost
)

// Failure classifies the error of a call. Each caller has its own retry loop, because their deadlines differ.
type Failure struct {
	Causes Cause
	// MayHaveEffect is false if the request is known to have changed nothing, so that a repeat stores no duplicate.
	MayHaveEffect bool

	origin origin
}

// origin says what has produced an error.
type origin uint8

const (
	noError       origin = iota
	noResponse           // the transport or the client
	brokerFault          // a broker that cannot serve now
	brokerRefusal        // a broker whose settings or load exclude the request
	finalRefusal         // a broker whose response no other one would change
)

// Classify returns the zero Failure for nil. A send that is stored but not flushed or replicated in
// time has a result, and is no failed call.
func Classify(err error) Failure {
	if err == nil {
		return Failure{}
	}
	f := Failure{Causes: causesOf(err)}
	response, responded := errors.AsType[*protocol.Error](err)
	if !responded {
		f.origin = noResponse
		f.MayHaveEffect = !f.Has(Unreachable) || f.Has(ResponseLost)
		return f
	}
	f.origin = originOf(response)
	f.MayHaveEffect = f.origin == brokerFault && !f.Has(TooFewReplicas|DiskFull) && !refusedBeforeServing(response)
	return f
}

func causesOf(err error) Cause {
	var causes Cause
	add := func(cause Cause, sentinel error) {
		if errors.Is(err, sentinel) {
			causes |= cause
		}
	}
	add(NotMaster, protocol.ErrNotMaster)
	add(NoKnownMaster, ErrNoMaster)
	add(TooFewReplicas, protocol.ErrNotEnoughReplicas)
	add(Unreachable, protocol.ErrUnreachable)
	add(ResponseLost, protocol.ErrUnknownOutcome)
	add(TimedOut, protocol.ErrTimeout)
	add(TimedOut, context.DeadlineExceeded)
	add(NoRoute, protocol.ErrNoRoute)
	add(Overloaded, protocol.ErrBrokerBusy)
	add(DiskFull, protocol.ErrDiskFull)
	return causes
}

// originOf lists Java's retryResponseCodes. Differs: a denial by access control is final.
func originOf(response *protocol.Error) origin {
	if response.Is(protocol.ErrAccessDenied) {
		return finalRefusal
	}
	switch response.Code {
	case protocol.SystemError, protocol.ServiceNotAvailable, protocol.GoAway:
		return brokerFault
	case protocol.TopicNotExist, protocol.SystemBusy, protocol.NoPermission, protocol.NoBuyerID, protocol.NotInCurrentUnit:
		return brokerRefusal
	}
	return finalRefusal
}

// refusedBeforeServing excludes a master that has lost its lease while it served the request.
func refusedBeforeServing(response *protocol.Error) bool {
	switch response.Code {
	case protocol.ServiceNotAvailable:
		return strings.HasPrefix(response.Remark, protocol.RemarkRole)
	case protocol.SystemError:
		return strings.HasPrefix(response.Remark, protocol.RemarkStarting)
	}
	return response.Code == protocol.GoAway
}

// Has reports whether the failure has any of the causes.
func (f Failure) Has(causes Cause) bool { return f.Causes&causes != 0 }

// FailingOver reports whether the request had no effect because its broker group lacks a serving
// master or in-sync slaves.
func (f Failure) FailingOver() bool {
	return f.Has(NotMaster|NoKnownMaster|TooFewReplicas) && !f.MayHaveEffect
}

// MasterMayHaveChanged reports whether the broker did not respond as a master.
func (f Failure) MasterMayHaveChanged() bool { return f.origin == noResponse || f.Has(NotMaster) }

// BrokerFailed reports whether the broker did not respond, or cannot serve now. Its routes may be stale.
func (f Failure) BrokerFailed() bool { return f.origin == noResponse || f.origin == brokerFault }

// OtherBrokerMayAccept reports whether the failure is particular to the broker.
func (f Failure) OtherBrokerMayAccept() bool { return f.BrokerFailed() || f.origin == brokerRefusal }
