package ha

import "time"

// SlavesStatus is a master's snapshot of replication progress.
type SlavesStatus struct {
	Epoch     int64
	End       int64    // last position of the master's log
	Confirmed int64    // position that every replica in the in-sync set has reached
	Set       []Member // the stored in-sync set, sorted by id
	SetEpoch  int64    // version of Set
	Slaves    []SlaveStatus
}

// SlaveStatus is the progress of one slave that is or was connected, or is in the in-sync
// set. Java: HAConnectionRuntimeInfo.
type SlaveStatus struct {
	ID, Incarnation int64
	Addr            string // "" if not connected
	Connected       bool
	Since           time.Time // when it connected or disconnected
	Sent, Acked     int64     // last positions sent and acknowledged
	Lacks           int64     // first position that it is not known to have
	LagRecords      int64     // records from Lacks to the end of the master's log
	LagBytes        int64     // estimated size of those records
	// Lag is an upper bound on the time since the slave last had the whole log, or 0 if it
	// has it now. It is compared with [InSyncConfig.MaxLag].
	Lag    time.Duration
	InSync bool // it is in the stored in-sync set

	SentRecords, SentBytes int64 // on this connection
	// BytesPerSecond is the send rate over the last one or two seconds.
	BytesPerSecond float64
}

// Status returns the progress of all slaves.
func (s *Slaves) Status() SlavesStatus {
	now := time.Now()
	st := SlavesStatus{Epoch: s.cfg.InSync.Epoch}
	s.mu.Lock()
	states := s.core.Slaves()
	set, setEpoch := s.core.Set()
	st.End, st.Confirmed = s.core.End(), s.core.Confirmed()
	senders := *s.senders.Load()
	s.mu.Unlock()
	st.Set, st.SetEpoch = append(st.Set, set...), setEpoch
	for _, f := range states {
		one := SlaveStatus{
			ID: f.ID, Incarnation: f.Incarnation, Connected: f.Connected, Since: f.Since,
			Sent: f.Sent, Acked: f.Acked, InSync: f.InSync, Lacks: max(f.Acked, f.Kept) + 1,
		}
		one.LagRecords = st.End - one.Lacks + 1
		if one.LagRecords > 0 {
			one.LagBytes = s.cfg.Log.BytesBetween(one.Lacks-1, st.End)
			one.Lag = max(0, now.Sub(f.CaughtUp))
		}
		for _, p := range senders {
			if f.Connected && p.hello.id == f.ID {
				one.Addr, one.SentRecords, one.SentBytes = p.wire.peer(), p.records.Load(), p.bytes.Load()
				one.BytesPerSecond = p.rate.perSecond(now)
			}
		}
		st.Slaves = append(st.Slaves, one)
	}
	return st
}
