package txn

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// run scans every ScanInterval, and on each Advance.
func (s *Service) run(ctx context.Context) {
	next := *s.nextScan.Load()
	timer := time.NewTimer(s.ScanInterval)
	defer timer.Stop()
	var joined <-chan struct{} // nil from the first scan without orphans on
	if s.orphansEnd.Load() > 0 {
		_ = s.Log.CatchUp(ctx) // after an error, orphans may wait for the first scan
	}
	if s.hasOverdue() {
		joined = s.joined
	}
	for {
		select {
		case <-joined:
			s.scan(ctx, true)
		case <-timer.C:
			next = next.Add(s.ScanInterval)
			s.scan(ctx, false)
			if !s.mayHaveOrphans() {
				joined = nil
			}
		case step := <-s.advance:
			if next = next.Add(-step.by); time.Until(next) > 0 {
				s.scan(ctx, true)
			} else {
				next = time.Now().Add(s.ScanInterval)
				s.scan(ctx, false)
			}
			s.nextScan.Store(new(next))
			close(step.done)
		case <-ctx.Done():
			return
		}
		if time.Until(next) <= 0 { // the scan took longer than the interval
			next = time.Now().Add(s.ScanInterval)
		}
		s.nextScan.Store(new(next))
		timer.Reset(time.Until(next))
	}
}

// hasOverdue reports whether an open transaction would have been checked by a master without downtime.
func (s *Service) hasOverdue() bool {
	for e := range s.State.after(0) {
		if v, err := s.read(e.Position); err == nil && time.Since(s.immuneUntil(e, v)) >= s.ScanInterval {
			return true
		}
	}
	return false
}

// advanceRequest makes run move the next scan earlier.
type advanceRequest struct {
	by   time.Duration
	done chan struct{} // closed after the checks are sent
}

// Advance moves the next scan d earlier, and sends the checks that are due then. A first
// check does not wait for a scan. It returns once the checks have responses, or after 1 s.
func (s *Service) Advance(ctx context.Context, d time.Duration) error {
	s.answered.Store(s.sent.Load()) // earlier checks may never get a response
	step := advanceRequest{d, make(chan struct{})}
	select {
	case s.advance <- step:
	case <-*s.stopped.Load():
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s is no longer master", s.Log.Env.Name)
	case <-ctx.Done():
		return ctx.Err()
	}
	<-step.done
	const patience, poll = time.Second, time.Millisecond
	for waited := time.Duration(0); s.answered.Load() < s.sent.Load() && waited < patience; waited += poll {
		if err := node.Sleep(ctx, poll); err != nil {
			return err
		}
	}
	return s.Log.CatchUp(ctx)
}

// NextDue returns when an open transaction is checked next, or the zero time.
func (s *Service) NextDue() (next time.Time) {
	now := time.Now()
	for e := range s.State.after(0) {
		at := *s.nextScan.Load()
		if v, err := s.read(e.Position); err == nil {
			if end := s.immuneUntil(e, v); end.After(now) {
				at = end
			}
		}
		if next.IsZero() || at.Before(next) {
			next = at
		}
	}
	return next
}

// immuneUntil returns the earliest time of a transaction's first check.
func (s *Service) immuneUntil(e logstate.Entry, v message.View) time.Time {
	immunity, own := ownImmunity(v)
	if !own {
		immunity = s.Immunity.Get()
	}
	isDefault := !own && immunity == s.Log.Env.Policy.TransactionImmunity
	if isDefault && s.isOrphan(e, v) {
		return time.UnixMilli(v.StoreTime()).Add(-s.ScanInterval) // overdue
	}
	began := time.UnixMilli(v.StoreTime())
	if time.Until(began) > storage.ClockSlack { // the clock was set back, and store times do not follow it
		if began = time.UnixMilli(v.BornTime()); time.Until(began) > storage.ClockSlack {
			return time.Now().Add(-s.ScanInterval) // it was sent before that
		}
	}
	return began.Add(immunity).Add(-time.Duration(s.shift(e.Position)) * time.Millisecond)
}
