package ha

// A guard is a safety check that mutation tests can disable. A build with the tag "mutate"
// disables one at a time, to verify that the simulator detects the resulting violation.
type guard int

const (
	guardNone         guard = iota
	guardAckBound           // an ack beyond the sent position is refused
	guardAckEpoch           // an ack under another epoch is refused
	guardDistinct           // two connections from one replica count once
	guardUnion              // a leaving replica is required until the smaller set is stored
	guardUnknown            // a requested set is required until the outcome is known
	guardJoinOrder          // a joining replica is required before its target position is read
	guardSecondMin          // MinInSync is checked again before the response
	guardFence              // a replica and its receiver follow no epoch below the promised one
	guardPersist            // a promise is durable before it is sent
	guardReport             // the log is reported after the receiver has stopped
	guardIncarnation        // messages from an earlier incarnation are ignored
	guardClean              // an unclean replica cannot be elected
	guardResume             // a restart ends a master's term
	guardMembers            // only replicas in the in-sync set can be elected
	guardLongest            // the respondent with the longest log is elected
	guardPending            // the old set stays until the candidate confirms
	guardStored             // the controller stores its state before it announces it
	guardAlterEpoch         // a set change from a former master is refused
	guardSetEpoch           // a set change must name the stored version
	guardLease              // the lease is checked just before each response
	guardLeaseSent          // a lease counts from before its renewal was sent
	guardLeaseWait          // no master is elected while a lease may be valid
	guardRestartWait        // a restarted controller waits for leases that it may have granted
	guardConfirmFirst       // a candidate serves only after its confirmation is stored
	guardRollCall           // a controller without state waits for all replicas to register
	guardLife               // a registration counts only for the controller incarnation that requested it
	guardBehind             // the first master's log is at least as long as the others
	guardAdopt              // after state loss, new epochs exceed every promised one
	guardCount              // number of guards
)
