package ha

import "time"

// Event is a replication event: [SlaveConnected], [SlaveDisconnected] or [HigherEpoch] on a
// master, and [MasterConnected], [MasterDisconnected], [Truncated] or [Restarted] on a
// slave.
type Event interface{ event() }

// SlaveConnected reports that a slave has started to follow this master.
type SlaveConnected struct {
	ID       int64
	Addr     string
	Position int64 // the slave's log matches the master's up to here
	Anew     bool  // the slave has discarded its log and starts again
}

// SlaveDisconnected reports that a slave has disconnected or was refused.
type SlaveDisconnected struct {
	ID   int64 // -1 if the peer did not identify itself
	Addr string
	Err  error
}

// HigherEpoch reports that a slave knows an epoch above this master's, so another master
// has been or is being elected. This is only a peer's claim: check it with the controller.
type HigherEpoch struct {
	Epoch int64 // the slave's epoch
	ID    int64 // the slave's id
}

// MasterConnected reports that this slave has started to follow a master.
type MasterConnected struct {
	ID       int64
	Addr     string
	Epoch    int64
	Position int64 // the slave's log matches the master's up to here
}

// MasterDisconnected reports that this slave has lost its master or was refused. It is not
// repeated until the slave has followed again or the error changes.
type MasterDisconnected struct {
	Addr  string // "" if the dial failed
	Err   error
	Retry time.Duration // until the next attempt
}

// Truncated reports that this slave has removed records that its master does not have from
// the end of its log.
type Truncated struct {
	From, To int64 // last position before and after the truncation
	Epoch    int64 // the master's epoch
	// Confirmed is the number of removed records that had been confirmed. It is 0 except
	// after an unclean election.
	Confirmed int64
}

// Restarted reports that this slave has discarded its log and restarted it at Position.
type Restarted struct {
	From     int64 // last position of the discarded log
	Position int64 // first position of the new log
	Epoch    int64 // the master's epoch
	Err      error // why the old records were unusable; nil if there was nothing to keep
}

func (SlaveConnected) event()     {}
func (SlaveDisconnected) event()  {}
func (HigherEpoch) event()        {}
func (MasterConnected) event()    {}
func (MasterDisconnected) event() {}
func (Truncated) event()          {}
func (Restarted) event()          {}
